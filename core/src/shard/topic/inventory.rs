//! Finds the topics that damage has left inconsistent, for a recovery.

use alloc::vec::Vec;

use super::{CLAIM, CRON, HEAD, Head, NAME, PROC, QUEUE, TopicRecord, Topics};
use crate::encoding::{self, encode};
use crate::ordered::OrdMap;
use crate::shard::key::{self, ATTRIBUTES, BLOCK, DEDUPE, DORMANT, JOB, SCHEDULE, TOPIC};

/// The topics that the readable rows of one shard name.
#[derive(Debug, Default)]
pub(in crate::shard) struct Inventory(OrdMap<Vec<u8>, Seen>);

#[derive(Debug, Default)]
struct Seen {
    /// The head, if its newest version is readable.
    head: Option<Head>,
    has_dormant_head: bool,
    is_queue: bool,
    /// The shard times and the wall-clock times of its earliest background work.
    due: Option<u64>,
    wall_due: Option<u64>,
}

/// Whether rows may be missing in a range of suffixes.
pub(in crate::shard) type HasGap<'a> = &'a dyn Fn(&[u8], &[u8]) -> bool;

impl Inventory {
    /// Notes a row of any kind.
    pub(in crate::shard) fn note(&mut self, suffix: &[u8], value: &[u8], is_newest: bool) {
        let Some(topic) = topic_of(suffix) else { return };
        let seen = self.0.entry(topic.to_vec()).or_default();
        seen.is_queue |= matches!(suffix, [TOPIC, QUEUE, ..] | [JOB, ..]);
        seen.has_dormant_head |= is_newest && suffix[0] == DORMANT;
        let Some(record) = TopicRecord::decode(suffix, value).filter(|_| is_newest) else { return };
        if let TopicRecord::Head(_, head) = record {
            seen.head = Some(head);
        }
        let mut alone = Topics::default();
        alone.restore(record);
        let scheduled = alone.schedules_due.first().map(|&(ms, _)| ms);
        seen.due = seen.due.into_iter().chain(alone.due(0)).min();
        seen.wall_due =
            [seen.wall_due, scheduled, alone.jobs.wall_due()].into_iter().flatten().min();
    }

    pub(in crate::shard) fn is_queue(&self, topic: &[u8]) -> bool {
        self.0.get(topic).is_some_and(|seen| seen.is_queue)
    }

    pub(in crate::shard) fn all(&self) -> Vec<Vec<u8>> {
        self.0.keys().cloned().collect()
    }

    /// The topics that an entry with these clocks may change without a command.
    pub(in crate::shard) fn due(&self, stamp: u64, wall_ms: u64) -> Vec<Vec<u8>> {
        self.select(|_, seen| {
            seen.due.is_some_and(|at| at <= stamp) || seen.wall_due.is_some_and(|at| at <= wall_ms)
        })
    }

    /// The topics that may lack a row that is in use.
    pub(in crate::shard) fn incomplete(&self, has_gap: HasGap<'_>) -> Vec<Vec<u8>> {
        let lacks = |prefix: &[u8]| has_gap(prefix, &key::after(prefix));
        // These rows are ordered by the length of two names, so any topic may have one in a gap.
        let lacks_procs = lacks(&[TOPIC, PROC]) || has_gap(&[TOPIC, CLAIM], &[TOPIC, CRON + 1]);
        self.select(|topic, seen| {
            let Some(Head { first, next, procs_made, extras, .. }) = seen.head else {
                return seen.may_lack_head(topic, has_gap);
            };
            let lacks_kind = |kind: u8| lacks(&[&[kind], &key::name(topic, &[])[..]].concat());
            let [first_block, end] = [first, next].map(|seq| key::generation(BLOCK, topic, seq));
            has_gap(&first_block, &end)
                || (procs_made > 0 && lacks_procs)
                || (extras.scheduled > 0 && lacks_kind(SCHEDULE))
                || (extras.first_dedupe.is_some() && lacks_kind(DEDUPE))
                || (extras.jobs.attributed_end > first && lacks_kind(ATTRIBUTES))
                || ((seen.is_queue || extras.jobs.serial > 0) && lacks_kind(JOB))
        })
    }

    /// Whether no readable row names this topic, although it may exist.
    pub(in crate::shard) fn may_lack_whole(&self, topic: &[u8], has_gap: HasGap<'_>) -> bool {
        !self.0.contains_key(topic) && Seen::default().may_lack_head(topic, has_gap)
    }

    /// Whether all rows of a topic may be in gaps.
    pub(in crate::shard) fn may_lack_topics(has_gap: HasGap<'_>) -> bool {
        has_gap(&[TOPIC, HEAD], &[TOPIC, HEAD + 1])
    }

    pub(in crate::shard) fn may_lack_proc_names(has_gap: HasGap<'_>) -> bool {
        has_gap(&[TOPIC, NAME], &[TOPIC, NAME + 1])
    }

    fn select(&self, is_selected: impl Fn(&[u8], &Seen) -> bool) -> Vec<Vec<u8>> {
        let selected = self.0.iter().filter(|(topic, seen)| is_selected(topic, seen));
        selected.map(|(topic, _)| topic.clone()).collect()
    }
}

impl Seen {
    fn may_lack_head(&self, topic: &[u8], has_gap: HasGap<'_>) -> bool {
        let lacks_row = |suffix: Vec<u8>| has_gap(&suffix, &key::next(suffix.clone()));
        lacks_row(encode(&(TOPIC, HEAD, topic)))
            || (!self.has_dormant_head && lacks_row([&[DORMANT], topic].concat()))
    }
}

/// The topic to which a row belongs. The name of a proc belongs to none.
pub(in crate::shard) fn topic_of(suffix: &[u8]) -> Option<&[u8]> {
    let name = |encoded| encoding::take_from_bytes::<&[u8]>(encoded).ok().map(|(name, _)| name);
    let topic = match suffix {
        [TOPIC, NAME, ..] => None,
        [TOPIC, HEAD, encoded @ ..] => name(encoded),
        [TOPIC, _, encoded @ ..] => Some(key::split_name(name(encoded)?)?.0),
        [DORMANT, topic @ ..] => Some(topic),
        [BLOCK | SCHEDULE | DEDUPE | ATTRIBUTES | JOB, joined @ ..] => {
            Some(key::split_name(joined)?.0)
        }
        _ => None,
    };
    topic.filter(|topic| topic.len() <= key::NAME_MAX)
}

/// The suffix of the row that registers a proc's name.
pub(in crate::shard) fn proc_name_row(name: &[u8]) -> Vec<u8> {
    encode(&(TOPIC, NAME, name))
}
