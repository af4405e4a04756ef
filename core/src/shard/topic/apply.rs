//! Applies appends, the removal of records and the deletion of topics.

use alloc::vec::Vec;

use bytes::Bytes;

use super::blocks::{Blocks, Mark};
use super::command::{
    DEDUPE_KEY_BYTES_MAX, DEDUPE_WINDOW_MAX, DELAY_MS_MAX, Dedupe, Due, PERIOD_MIN, Publish,
    Receipt, Retention, TopicCommand, TopicError, TopicOutcome,
};
use super::headers::are_headers;
use super::id::{LogId, is_subscription, is_topic};
use super::proc_key::ProcKey;
use super::{Extras, Head, JobExtras, Topics};
use crate::caps::Cap;
use crate::format;
use crate::ids::len_u64;
use crate::shard::apply::{Applier, Stop, note};
use crate::shard::key;
use crate::shard::partition::VALUE_BYTES_MAX;

/// Whether a command is within the limits that all replicas share.
pub(in crate::shard) fn is_within_limits(topic: &[u8], command: &TopicCommand<&[u8]>) -> bool {
    is_topic(topic)
        && match command {
            TopicCommand::Commit { bodies } => are_bodies(bodies),
            TopicCommand::Retain(Some(retention)) | TopicCommand::RetainFinished(retention) => {
                retention.interval >= PERIOD_MIN
            }
            TopicCommand::Publish { records, dedupe } => {
                are_records(records)
                    && dedupe.as_ref().is_none_or(|Dedupe { key, window }| {
                        (1..=DEDUPE_KEY_BYTES_MAX).contains(&key.len())
                            && (1..=DEDUPE_WINDOW_MAX).contains(window)
                    })
            }
            TopicCommand::Retain(None)
            | TopicCommand::Collect(_)
            | TopicCommand::Cancel(_)
            | TopicCommand::CancelAndFree(_)
            | TopicCommand::Delete => true,
        }
}

pub(super) fn are_bodies(bodies: &[&[u8]]) -> bool {
    !bodies.is_empty() && bodies.iter().all(|body| body.len() <= VALUE_BYTES_MAX)
}

pub(super) fn are_records(Publish { bodies, headers, due }: &Publish<&[u8]>) -> bool {
    are_bodies(bodies)
        && (headers.is_empty() || headers.len() == bodies.len())
        && headers.iter().all(|headers| are_headers(headers))
        && !matches!(*due, Some(Due::After(delay)) if delay > DELAY_MS_MAX)
}

impl Applier<'_> {
    pub(in crate::shard) fn apply_topic(
        &mut self,
        topic: &[u8],
        command: &TopicCommand<&[u8]>,
    ) -> Result<TopicOutcome, Stop> {
        self.load_head(topic)?;
        let topics = &mut self.state.topics;
        Ok(match *command {
            TopicCommand::Collect(excess) => {
                let before = topics.head(topic);
                if !before.exists() {
                    return Ok(TopicOutcome::Refused(TopicError::NoTopic));
                }
                self.collect(topic, Retention { excess, interval: 0 })?;
                TopicOutcome::Collected(self.state.topics.head(topic).first - before.first)
            }
            TopicCommand::Commit { .. }
            | TopicCommand::Retain(_)
            | TopicCommand::RetainFinished(_)
            | TopicCommand::Publish { .. }
                if !topics.has_room_for(topic) =>
            {
                TopicOutcome::Refused(TopicError::Full)
            }
            TopicCommand::Commit { ref bodies } => {
                TopicOutcome::Appended(self.append(topic, self.wall_ms, bodies, &[]))
            }
            TopicCommand::Publish { ref records, ref dedupe } => {
                TopicOutcome::Published(self.publish_once(topic, records, dedupe.as_ref())?)
            }
            TopicCommand::Cancel(id) => TopicOutcome::Cancelled(self.cancel(topic, id, false)?),
            TopicCommand::CancelAndFree(id) => {
                TopicOutcome::Cancelled(self.cancel(topic, id, true)?)
            }
            TopicCommand::Delete => topics.delete(topic),
            TopicCommand::Retain(retention) => self.retain(topic, retention, false),
            TopicCommand::RetainFinished(retention) => self.retain(topic, Some(retention), true),
        })
    }

    pub(super) fn retain(
        &mut self,
        topic: &[u8],
        retention: Option<Retention>,
        removes_only_finished: bool,
    ) -> TopicOutcome {
        let mut head = Head { retention, ..self.state.topics.head(topic) };
        head.extras.jobs.removes_only_finished = removes_only_finished;
        head.due = head.due.filter(|_| retention.is_some());
        head.arm(self.state.meta.stamp);
        self.state.topics.set_head(topic, head);
        TopicOutcome::Done
    }

    /// Publishes records, unless their deduplication key was seen within its window.
    fn publish_once(
        &mut self,
        topic: &[u8],
        records: &Publish<&[u8]>,
        dedupe: Option<&Dedupe<&[u8]>>,
    ) -> Result<Receipt, Stop> {
        if let Some(dedupe) = dedupe
            && let Some(receipt) = self.duplicate(topic, dedupe.key)?
        {
            return Ok(receipt);
        }
        let number = self.state.topics.head(topic).next_scheduled(self.state.meta.revision);
        let key = dedupe.map(|dedupe| dedupe.key).filter(|_| self.has(format::FREES_DEDUPE_KEYS));
        let receipt = Receipt {
            first: self.publish(topic, (self.wall_ms, number), records, key),
            count: u32::try_from(records.bodies.len()).expect("at most `LOGS_MAX`"),
            is_scheduled: records.due.is_some(),
            is_duplicate: false,
        };
        if let Some(dedupe) = dedupe {
            self.remember(topic, dedupe, receipt);
        }
        Ok(receipt)
    }

    /// Appends records, or schedules them with consecutive numbers starting at `number`. Returns
    /// the id of the first record. Scheduled records keep `dedupe_key`, for their cancellation.
    pub(super) fn publish(
        &mut self,
        topic: &[u8],
        (ms, number): (u64, u64),
        records: &Publish<&[u8]>,
        dedupe_key: Option<&[u8]>,
    ) -> LogId {
        let Some(due) = records.due else {
            return self.append(topic, ms, &records.bodies, &records.headers);
        };
        let first = LogId { ms: due.at(ms), seq: number };
        self.schedule(topic, first.into(), records, dedupe_key);
        first
    }

    /// Appends records with the timestamp `ms`. If the topic's last timestamp is later than `ms`,
    /// that timestamp is used instead. `headers` is either empty or has one element per record.
    /// Returns the id of the first record.
    pub(super) fn append(
        &mut self,
        topic: &[u8],
        ms: u64,
        bodies: &[&[u8]],
        headers: &[&[u8]],
    ) -> LogId {
        let (mut head, stamp) = (self.state.topics.head(topic), self.state.meta.stamp);
        let id = LogId { ms: head.ms.max(ms), seq: head.next };
        let caps = self.state.caps.clone();
        self.blocks(topic).write(Mark { id, stamp, before: head.bytes }, bodies, headers, &caps);
        head.ms = id.ms;
        head.next += len_u64(bodies.len());
        head.bytes += len_u64(bodies.iter().chain(headers).map(|part| part.len()).sum());
        head.arm(stamp);
        let topics = &mut self.state.topics;
        topics.set_head(topic, head);
        if !topics.early.is_empty() {
            topics.move_early_procs(topic, id, head.next);
        }
        let ahead = id.ms.saturating_sub(self.wall_ms);
        if ahead >= AHEAD_MS && stamp >= topics.quiet_until {
            topics.ahead = Some((Bytes::copy_from_slice(topic), ahead));
            topics.quiet_until = stamp.saturating_add(AHEAD_EVENT_INTERVAL);
        }
        id
    }

    /// Applies the retention policies that are due. A policy is scheduled again only if a remaining
    /// record will become old enough to remove, so an idle topic causes no further Raft entries.
    pub(in crate::shard) fn collect_due(&mut self) -> Result<(), Stop> {
        let now = self.state.meta.stamp;
        if self.budget.resumes_copies {
            self.state.topics.resume_copies(now);
        }
        for done in 0_usize.. {
            let due = self.state.topics.heads_due.first().filter(|&&(at, _)| at <= now);
            let Some((_, topic)) = due.cloned() else { break };
            if self.state.caps.is_reached(Cap::Retentions, done, COLLECTIONS_MAX) {
                break;
            }
            let mut due = None;
            if let Some(retention) = self.state.topics.effective_retention(&topic) {
                due = self.collect(&topic, retention)?;
            }
            let head = Head { due, ..self.state.topics.head(&topic) };
            note(&mut self.trail, &head);
            self.state.topics.set_head(&topic, head);
        }
        Ok(())
    }

    /// Removes excess records. If the oldest remaining record is kept only because it is not old
    /// enough, or because a queue must copy it first, returns the time of the next run.
    fn collect(&mut self, topic: &[u8], retention: Retention) -> Result<Option<u64>, Stop> {
        let Retention { excess, interval } = retention;
        let (head, now) = (self.state.topics.head(topic), self.state.meta.stamp);
        let topics = &self.state.topics;
        let needed =
            topics.procs_of(topic).map(|(proc_key, proc)| match topics.jobs.queue(proc_key) {
                // `pass_jobs` protects the earlier jobs.
                Some(_) if self.has(format::COPIES_ACTIVE_JOBS) => proc.next,
                Some(_) | None => topics.oldest(proc_key, proc),
            });
        let needed = needed.min();
        if needed == Some(head.first) {
            return Ok(None);
        }
        let is_needed = |mark: &Mark| needed.is_some_and(|needed| mark.id.seq >= needed);
        // Age is in shard time, or a leader whose clock is ahead would remove recent records.
        let is_excess = |mark: &Mark| {
            excess.age.is_some_and(|age| now.saturating_sub(mark.stamp) >= age)
                || excess.bytes.is_some_and(|bytes| head.bytes.saturating_sub(mark.before) > bytes)
                || excess.count.is_some_and(|count| head.next - mark.id.seq > count)
        };
        let stays = |mark: &Mark| is_needed(mark) || !is_excess(mark);
        let mut oldest = self.blocks(topic).search(head.kept(), stays)?;
        let barrier =
            self.pass_jobs(topic, head.first..oldest.map_or(head.next, |it| it.id.seq))?;
        if let Some(barrier) = barrier {
            oldest = Some(self.blocks(topic).mark(barrier.seq)?);
        }
        let (first, removed_bytes) = oldest
            .map_or((head.next, head.bytes), |mark| (mark.id.seq, mark.before.min(head.bytes)));
        if first > head.first {
            self.state.topics.garbage.push((Bytes::copy_from_slice(topic), head.first..first));
            self.state.topics.drop_attributes(topic, &head, first);
            self.state.topics.set_head(topic, Head { first, removed_bytes, ..head });
        }
        if let Some(barrier) = barrier {
            return Ok(barrier.ends);
        }
        let free = oldest.filter(|mark| !is_needed(mark));
        let aged = free.zip(excess.age).map(|(mark, age)| mark.stamp.saturating_add(age));
        Ok(aged.map(|at| at.max(now.saturating_add(interval))))
    }

    pub(super) fn blocks<'a>(&'a mut self, topic: &'a [u8]) -> Blocks<'a> {
        Blocks { prefix: &self.state.prefix, topic, view: self.view, pending: self.pending }
    }
}

impl Topics {
    /// The retention policy, unless it removes only finished records and no named proc can have
    /// finished any. Creating a proc schedules the policy again.
    fn effective_retention(&self, topic: &[u8]) -> Option<Retention> {
        let head = self.head(topic);
        let has_proc =
            || self.procs_of(topic).any(|(proc_key, _)| !is_subscription(proc_key.proc()));
        head.retention.filter(|_| !head.extras.jobs.removes_only_finished || has_proc())
    }

    /// Deletes a topic. Its head is kept: see `dormant.rs`.
    fn delete(&mut self, topic: &[u8]) -> TopicOutcome {
        let head = self.head(topic);
        if self.procs_of(topic).next().is_some() {
            return TopicOutcome::Refused(TopicError::InUse);
        }
        let has_rows = head.extras.scheduled > 0 || head.extras.first_dedupe.is_some();
        if !head.exists() && !has_rows && head.retention.is_none() {
            return TopicOutcome::Refused(TopicError::NoTopic);
        }
        // The counters outlast the deletion, so that a topic of the same name reuses no id.
        let extras = Extras {
            generation: head.extras.generation + 1,
            born: head.next,
            schedule_numbers: head.extras.schedule_numbers,
            jobs: JobExtras { serial: head.extras.jobs.serial, ..JobExtras::default() },
            ..Extras::default()
        };
        let name = Bytes::copy_from_slice(topic);
        self.garbage.push((name.clone(), head.kept()));
        self.deleted.push((name, extras.generation));
        self.drop_attributes(topic, &head, head.next);
        self.jobs.forget_destroyed(topic, &head);
        let (first, removed_bytes) = (head.next, head.bytes);
        self.set_head(
            topic,
            Head { first, removed_bytes, retention: None, due: None, extras, ..head },
        );
        TopicOutcome::Done
    }

    /// Marks the attribute rows of the records from `head.first` up to `end` as garbage.
    fn drop_attributes(&mut self, topic: &[u8], head: &Head, end: u64) {
        if head.first < head.extras.jobs.attributed_end {
            self.jobs
                .garbage
                .push((key::attributes(topic, head.first), key::attributes(topic, end)));
        }
    }

    /// Advances the procs whose starting offset lay beyond the end of the topic (see
    /// `Proc::is_early`). Call it after the records `first..end` were appended.
    fn move_early_procs(&mut self, topic: &[u8], first: LogId, end: u64) {
        let begin = ProcKey::prefix(topic);
        let early = self
            .early
            .range::<ProcKey, _>(&begin..)
            .take_while(|proc_key| proc_key.starts_with(&begin));
        for proc_key in early.cloned().collect::<Vec<ProcKey>>() {
            let mut proc = self.take_proc(&proc_key).expect("a proc in `early` exists");
            proc.pass_over(first, end);
            self.put_proc(proc_key, proc);
        }
    }
}

/// The maximum number of retention policies that one entry applies. Each policy needs a search in
/// the store. The value is frozen, because it determines which entry removes a record.
const COLLECTIONS_MAX: usize = 64;
/// An event is emitted if a topic's timestamps are at least this number of milliseconds ahead of
/// the leader's wall clock.
const AHEAD_MS: u64 = 60_000;
/// The minimum interval in nanoseconds between two `AHEAD_MS` events of a shard.
const AHEAD_EVENT_INTERVAL: u64 = 600_000_000_000;
