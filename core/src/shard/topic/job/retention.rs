//! Lets retention pass the jobs that may stay for long. A delayed, dead or completed job holds its
//! record in the log for a minute, and then gets a copy of it. All other jobs hold the log.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use super::editor::Editor;
use super::query::JobState;
use super::rows::{Job, Record, Table, number};
use crate::caps::Cap;
use crate::shard::apply::{Applier, Stop};
use crate::shard::topic::ops::{POSTPONED, proc_lock};
use crate::shard::topic::shared::names;
use crate::shard::topic::{Head, Topics};
use crate::store::{StoreError, View};

/// Where a queue stops retention.
#[derive(Clone, Copy)]
pub(in crate::shard::topic) struct Barrier {
    /// The first record that stays.
    pub(in crate::shard::topic) seq: u64,
    /// The shard time at which retention can continue, unless it must wait for a job to finish.
    pub(in crate::shard::topic) ends: Option<u64>,
}

impl<V: View> Applier<'_, V> {
    /// Prepares the removal of the first retained records, `seqs`. Every queue gets copies of those
    /// before the barrier that it still needs.
    pub(in crate::shard::topic) fn pass_jobs(
        &mut self,
        topic: &[u8],
        mut seqs: Range<u64>,
    ) -> Result<Option<Barrier>, Stop> {
        let queues = self.state.topics.jobs.queues_of(topic).filter(|it| it.1.has_rows_in_log());
        let (mut barrier, mut copies) = (None, Vec::new());
        for both in queues.map(|(both, _)| both.clone()).collect::<Vec<Bytes>>() {
            let found = self.edit_queue(&both, |editor| Ok(editor.read_copies(seqs.clone())?))?;
            let Some((its_copies, its_barrier)) = found else { continue };
            barrier = its_barrier.or(barrier);
            seqs.end = barrier.map_or(seqs.end, |barrier: Barrier| barrier.seq);
            copies.push((both, its_copies));
        }
        for (both, copies) in copies {
            self.edit_queue(&both, |editor| {
                let passed = copies.into_iter().filter(|(_, (log, _))| log.id.seq < seqs.end);
                passed.for_each(|(job, record)| editor.put_copy(job, &record));
                Ok(())
            })?;
        }
        Ok(barrier)
    }
}

impl Topics {
    /// Makes the retention of queues due, if it may have been postponed for lack of room.
    pub(in crate::shard::topic) fn resume_copies(&mut self, now: u64) {
        let soon = self.heads_due.iter().take_while(|(at, _)| *at <= now.saturating_add(POSTPONED));
        let has_rows = |topic: &Bytes| self.jobs.queues_of(topic).any(|it| it.1.has_rows_in_log());
        let postponed = soon.filter(|(at, topic)| *at > now && has_rows(topic));
        for topic in postponed.map(|(_, topic)| topic.clone()).collect::<Vec<Bytes>>() {
            self.set_head(&topic, Head { due: Some(now), ..self.head(&topic) });
        }
    }
}

type Copies = Vec<(Job, Record)>;

impl<V: View> Editor<'_, '_, V> {
    /// Reads the jobs among `seqs` with their records, up to the first that holds the log or
    /// exceeds the entry's budget or allowance.
    fn read_copies(&mut self, seqs: Range<u64>) -> Result<(Copies, Option<Barrier>), StoreError> {
        let (stamp, from) = (self.applier.state.meta.stamp, seqs.start.max(self.queue.round.floor));
        if from >= seqs.end {
            return Ok((Vec::new(), None));
        }
        let span = self.applier.state.caps.get(Cap::ScheduledRecords, SPAN_MAX);
        let to = seqs.end.min(from.saturating_add(span));
        let next_entry = |seq| Barrier { seq, ends: Some(stamp.saturating_add(1)) };
        let mut barrier = (to < seqs.end).then(|| next_entry(to));
        let (mut jobs, most) = (Vec::new(), self.applier.budget.rows.max(1));
        let (now, origin) = (self.now, self.queue.origin);
        let hold_time = self.applier.state.caps.get(Cap::HoldMs, HOLD_MS) * 1_000_000;
        // A prepared seek was allowed because no unfinished job had a copy.
        let is_locked = self.applier.has_writer(|| proc_lock(self.topic, names(self.both).1));
        let bounds = [from, to].map(u64::to_be_bytes);
        self.rows().visit(Table::Jobs, (&bounds[0], Some(&bounds[1])), |seq, job: Job| {
            let (seq, free_at) = (number(seq), job.since.saturating_add(hold_time));
            let may_stay = job.state == JobState::Delayed || job.state.is_finished();
            barrier = Some(if !may_stay {
                Barrier { seq, ends: None }
            } else if free_at > now || is_locked {
                let ends = free_at.saturating_add(origin).max(stamp.saturating_add(POSTPONED));
                Barrier { seq, ends: Some(ends) }
            } else if jobs.len() >= most {
                next_entry(seq)
            } else {
                jobs.push((seq, job));
                return true;
            });
            false
        })?;
        let first_row = jobs.first().map(|(seq, _)| *seq).or(barrier.map(|barrier| barrier.seq));
        self.queue.round.floor = first_row.unwrap_or(to);
        let mut copies = Vec::new();
        for (seq, job) in jobs {
            if !copies.is_empty() && self.applier.budget.bytes == 0 {
                return Ok((copies, Some(next_entry(seq))));
            }
            let record = self.rows().blocks.record(seq)?;
            let budget = &mut self.applier.budget;
            let bytes = record.0.body.len() + record.1.encoded().len();
            if !budget.for_queues.take_row(bytes, &mut self.applier.state.topics.space) {
                let ends = Some(stamp.saturating_add(POSTPONED));
                return Ok((copies, Some(Barrier { seq, ends })));
            }
            budget.rows = budget.rows.saturating_sub(1);
            budget.bytes = budget.bytes.saturating_sub(record.0.body.len());
            copies.push((job, record));
        }
        Ok((copies, barrier))
    }

    fn put_copy(&mut self, job: Job, record: &Record) {
        let (seq, round) = (record.0.id.seq, &mut self.queue.round);
        self.applier.state.caps.note(Cap::HoldMs, true);
        round.copies += 1;
        round.unfinished_copies += u64::from(!job.state.is_finished());
        self.rows().put(Table::Copies, &seq.to_be_bytes(), Some(record));
        self.put_job(seq, Job { is_copied: true, ..job });
    }
}

/// How long a delayed, dead or completed job holds its record. Most delays are shorter, and their
/// jobs are never copied.
const HOLD_MS: u64 = 60_000;
/// The maximum number of `seq`s that one step searches for job rows. The row of every finished job
/// among them is a deleted row to pass.
const SPAN_MAX: u64 = 65_536;
