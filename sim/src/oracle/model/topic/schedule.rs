//! Scheduled records and deduplication keys.

use bytes::Bytes;
use ring_core::shard::topic::command::{Dedupe, Due, Publish, Receipt};
use ring_core::shard::topic::id::{LogId, ScheduleId};

use super::{Content, Parts, SECOND, State, Topics, first_number};
use crate::coverage::CoveragePoint;

impl Topics {
    /// Appends the due records of all topics. This happens at the end of each entry.
    pub(in crate::oracle::model) fn append_all_due(&mut self, parts: &Parts) {
        let waiting = self.now.topics.iter().filter(|(_, topic)| !topic.schedule.is_empty());
        for topic in waiting.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.append_due(&topic, parts);
        }
    }

    /// Appends a topic's scheduled records that are due at the current entry's wall-clock time.
    /// Does nothing while a prepared transaction locks the end of the topic.
    pub(in crate::oracle::model) fn append_due(&mut self, topic: &Bytes, parts: &Parts) {
        let wall_ms = self.wall_ms;
        if wall_ms == 0 || self.now.schedule(topic).next().is_none_or(|id| id.due_ms > wall_ms) {
            return;
        }
        if parts.locks_end(topic) {
            return self.reached.add(CoveragePoint::ScheduleLocked);
        }
        let due = self.topic(topic).schedule.extract_if(.., |id, _| id.due_ms <= wall_ms);
        let due = due.map(|(_, content)| content).collect();
        self.append(topic, None, due, true);
        self.reached.add(CoveragePoint::ScheduleAppended);
    }

    /// The id that the next scheduled record gets, if it is committed at `ms`.
    pub(super) fn next_scheduled(&self, topic: &Bytes, due: Due, ms: u64, revision: u64) -> LogId {
        LogId { ms: due_ms(due, ms), seq: self.next_number(topic, revision) }
    }

    pub(super) fn schedule(&mut self, topic: &Bytes, first: ScheduleId, records: Vec<Content>) {
        for (number, content) in (first.number..).zip(records) {
            let id = ScheduleId { number, ..first };
            self.scheduled.push((topic.clone(), content.0.clone(), id));
            self.topic(topic).schedule.insert(id, content);
            self.topic(topic).next_number = number + 1;
        }
    }

    pub(super) fn cancel(&mut self, topic: &Bytes, id: ScheduleId) -> bool {
        if !self.now.schedule(topic).any(|other| other == id) {
            self.reached.add(CoveragePoint::CancelledLate);
            return false;
        }
        self.reached.add(CoveragePoint::ScheduleCancelled);
        self.topic(topic).schedule.remove(&id).is_some()
    }

    /// Publishes records, unless an earlier commit stored the same deduplication key and that key
    /// has not expired.
    pub(super) fn publish_once(
        &mut self,
        topic: &Bytes,
        records: &Publish<Bytes>,
        dedupe: Option<&Dedupe<Bytes>>,
        revision: u64,
    ) -> Receipt {
        let seen = dedupe.and_then(|dedupe| self.topic(topic).seen.get(&dedupe.key).copied());
        if let Some((_, first)) = seen.filter(|(ends, _)| *ends > self.stamp) {
            self.reached.add(CoveragePoint::Deduplicated);
            return Receipt { is_duplicate: true, ..first };
        }
        self.reached.add_if(CoveragePoint::DedupeEnded, seen.is_some());
        let receipt = Receipt {
            first: self.publish(topic, self.wall_ms, self.next_number(topic, revision), records),
            count: u32::try_from(records.bodies.len()).expect("commits are small"),
            is_scheduled: records.due.is_some(),
            is_duplicate: false,
        };
        if let Some(Dedupe { key, window }) = dedupe {
            let (ends, topic) = (self.stamp + window, self.topic(topic));
            topic.seen.insert(key.clone(), (ends, receipt));
            topic.swept_at = Some(topic.swept_at.unwrap_or(u64::MAX).min(ends + SECOND));
        }
        receipt
    }

    /// Removes the expired deduplication keys. A sweep is due one second after the earliest expiry.
    pub(super) fn sweep(&mut self, name: &Bytes) {
        let (stamp, topic) = (self.stamp, self.topic(name));
        topic.seen.retain(|_, (ends, _)| *ends > stamp);
        topic.swept_at = topic.seen.values().map(|(ends, _)| ends + SECOND).min();
    }

    fn next_number(&self, topic: &Bytes, revision: u64) -> u64 {
        self.now.topics.get(topic).map_or(0, |topic| topic.next_number).max(first_number(revision))
    }
}

impl State {
    /// The ids of a topic's scheduled records, earliest first.
    pub(in crate::oracle) fn schedule(&self, topic: &[u8]) -> impl Iterator<Item = ScheduleId> {
        self.topics.get(topic).into_iter().flat_map(|topic| topic.schedule.keys().copied())
    }
}

/// The due time of a record that is committed at `ms`.
pub(super) fn due_ms(due: Due, ms: u64) -> u64 {
    match due {
        Due::After(delay) => ms + delay,
        Due::At(at) => at,
    }
}
