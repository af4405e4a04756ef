//! Lets retention pass the jobs that may stay for long, by giving them copies of their records.
//!
//! A delayed, dead or completed job gets its copy after a minute. Since version 8, so does an
//! active job after one to two minutes, if it holds back as many finished records as the log has
//! active jobs. A backlog that is worked off in order is therefore never copied.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use super::editor::Editor;
use super::order::Seat;
use super::query::{JobDetails, JobState};
use super::rows::{CopyInfo, Job, Record, Table, number};
use super::summary::Queue;
use crate::caps::Cap;
use crate::format;
use crate::ids::len_u64;
use crate::shard::apply::{Applier, Stop};
use crate::shard::topic::ops::{POSTPONED, proc_lock};
use crate::shard::topic::proc_key::ProcKey;
use crate::shard::topic::{Head, Topics};
use crate::store::StoreError;

/// Where a queue stops retention.
#[derive(Clone, Copy)]
pub(in crate::shard::topic) struct Barrier {
    /// The first record that stays.
    pub(in crate::shard::topic) seq: u64,
    /// The shard time at which retention can continue, unless it must wait for a job to finish.
    pub(in crate::shard::topic) ends: Option<u64>,
}

/// The active jobs that one run of retention may copy. The default is none.
#[derive(Clone, Copy, Default)]
struct Passable {
    /// The jobs below it hold back enough finished records.
    sparse_end: u64,
    /// The jobs below it are old enough. It next advances at the shard time `ages_at`.
    aged_end: u64,
    ages_at: u64,
}

impl Passable {
    /// The barrier of an active job, unless the job may be copied.
    fn barrier(self, seq: u64) -> Option<Barrier> {
        let ends = (seq < self.sparse_end).then_some(self.ages_at);
        (seq >= self.sparse_end.min(self.aged_end)).then_some(Barrier { seq, ends })
    }
}

impl Applier<'_> {
    /// Prepares the removal of the first retained records, `seqs`. Every queue gets copies of those
    /// before the barrier that it still needs.
    pub(in crate::shard::topic) fn pass_jobs(
        &mut self,
        topic: &[u8],
        mut seqs: Range<u64>,
    ) -> Result<Option<Barrier>, Stop> {
        let topics = &self.state.topics;
        let queues = topics.jobs.queues_of(topic).filter(|(proc_key, queue)| {
            match self.has(format::COPIES_ACTIVE_JOBS) {
                true => topics.holds_records(proc_key, queue),
                false => queue.has_rows_in_log(),
            }
        });
        let end = seqs.end;
        let (mut barrier, mut copies) = (None, Vec::new());
        for proc_key in queues.map(|(proc_key, _)| proc_key.clone()).collect::<Vec<ProcKey>>() {
            let found = self.edit_queue(&proc_key, |editor| Ok(editor.pass(seqs.clone(), end)?))?;
            let Some((its_copies, its_barrier)) = found else { continue };
            barrier = its_barrier.or(barrier);
            seqs.end = barrier.map_or(seqs.end, |barrier: Barrier| barrier.seq);
            copies.push((proc_key, its_copies));
        }
        for (proc_key, copies) in copies {
            self.edit_queue(&proc_key, |editor| {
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
        let has_rows =
            |topic: &Bytes| self.jobs.queues_of(topic).any(|it| self.holds_records(it.0, it.1));
        let postponed = soon.filter(|(at, topic)| *at > now && has_rows(topic));
        for topic in postponed.map(|(_, topic)| topic.clone()).collect::<Vec<Bytes>>() {
            self.set_head(&topic, Head { due: Some(now), ..self.head(&topic) });
        }
    }

    /// Whether a job below the proc's `next` may depend on a record in the log.
    fn holds_records(&self, proc_key: &ProcKey, queue: &Queue) -> bool {
        queue.has_rows_in_log() || queue.round.ranged + self.deliveries.load(proc_key).total() > 0
    }
}

type Copies = Vec<(Job, Record)>;

impl Editor<'_, '_> {
    /// Finds how far this queue lets retention go among `seqs`. Retention would stop at `end` if no
    /// queue had a job.
    fn pass(
        &mut self,
        seqs: Range<u64>,
        end: u64,
    ) -> Result<(Copies, Option<Barrier>), StoreError> {
        if !self.applier.has(format::COPIES_ACTIVE_JOBS) {
            return self.read_copies(seqs, Passable::default());
        }
        let passable = self.passable(end);
        let plain = self.give_rows(seqs.clone(), passable)?;
        self.write_rows();
        let seqs = seqs.start..plain.map_or(seqs.end, |plain| plain.seq);
        let (copies, barrier) = self.read_copies(seqs, passable)?;
        // The copies leave fewer jobs in the log, which may make the next one passable.
        let again = (!copies.is_empty()).then(|| self.applier.state.meta.stamp.saturating_add(1));
        let barrier = barrier.or(plain).map(|it| Barrier { ends: it.ends.or(again), ..it });
        Ok((copies, barrier))
    }

    fn passable(&mut self, end: u64) -> Passable {
        let held = self.applier.state.topics.deliveries.load(self.proc_key).total();
        let round = &self.queue.round;
        let active = (self.queue.backlog() + held).saturating_sub(round.extras.active_copies);
        let plain = round.ranged + held.saturating_sub(round.rows.running);
        let in_log = plain + self.queue.job_rows().saturating_sub(round.copies);
        let hold_time = self.hold_time();
        let extras = &mut self.queue.round.extras;
        if extras.sampled_at.saturating_add(hold_time) <= self.now {
            extras.aged_end = extras.sampled_next;
            extras.sampled_next = self.proc.next;
            extras.sampled_at = self.now;
        }
        Passable {
            sparse_end: (end + 1).saturating_sub(in_log + active),
            aged_end: extras.aged_end,
            ages_at: extras.sampled_at.saturating_add(hold_time).saturating_add(self.queue.origin),
        }
    }

    /// Gives rows to the passable plain jobs among `seqs`, because only a row can have a copy. No
    /// plain job precedes the returned barrier.
    fn give_rows(
        &mut self,
        mut seqs: Range<u64>,
        passable: Passable,
    ) -> Result<Option<Barrier>, StoreError> {
        let stamp = self.applier.state.meta.stamp;
        let mut rows_left = (self.applier.budget.rows / 2).max(1);
        loop {
            let held =
                self.applier.state.topics.deliveries.held_from(self.proc_key, seqs.start).next();
            let firsts = held.map(|held| held.first).into_iter().chain(self.queue.first_ranged());
            let Some(seq) = firsts.min().filter(|seq| seqs.contains(seq)) else { return Ok(None) };
            if let Some(barrier) = passable.barrier(seq) {
                return Ok(Some(barrier));
            }
            if rows_left == 0 {
                return Ok(Some(Barrier { seq, ends: Some(stamp.saturating_add(1)) }));
            }
            if self.job(seq)?.is_none()
                && let Some(barrier) = self.give_row(seq)?
            {
                return Ok(Some(barrier));
            }
            rows_left -= 1;
            self.applier.budget.rows = self.applier.budget.rows.saturating_sub(1);
            seqs.start = seq + 1;
        }
    }

    /// Gives a row to the first job of a claim, of a retry, or of the first range. Returns a
    /// barrier if that must wait.
    fn give_row(&mut self, seq: u64) -> Result<Option<Barrier>, StoreError> {
        let stamp = self.applier.state.meta.stamp;
        let topics = &mut self.applier.state.topics;
        let claim = topics.deliveries.claim_of_record(self.proc_key, seq);
        let retry = topics.deliveries.retry(&(self.proc_key.clone(), seq));
        let due = retry.map(|retry| retry.due).filter(|due| *due > stamp);
        if due.is_some() || claim.is_some_and(|(_, claim)| claim.count > 1) {
            return Ok(Some(Barrier { seq, ends: due }));
        }
        if !self.applier.budget.for_queues.take_row(0, &mut topics.space) {
            return Ok(Some(Barrier { seq, ends: Some(stamp.saturating_add(POSTPONED)) }));
        }
        let mut job = Job::new(JobState::Waiting, JobDetails::default());
        if let Some((number, mut claim)) = claim {
            claim.trailer.has_row = true;
            topics.deliveries.take_claim(&(self.proc_key.clone(), number));
            topics.deliveries.put_claim((self.proc_key.clone(), number), claim);
            job = Job::of_plain(JobState::Running, claim.attempts, claim.trailer.timeouts);
        } else if let Some(retry) = retry {
            topics.remove_from_retry((self.proc_key.clone(), seq), seq);
            job = Job::of_plain(JobState::Waiting, retry.attempts, retry.timeouts);
        } else if let Some(range) = self.queue.round.first_range.clone() {
            self.split_range(range, seq)?;
            job.extras.standing.seat = self.seat_without_key(&job, Seat::ByAge);
        }
        self.move_job(seq, None, Some(job))?;
        self.backdate(seq).map(|()| None)
    }

    /// Keeps the new row of a plain job from hiding how long the job has waited.
    pub(super) fn backdate(&mut self, seq: u64) -> Result<(), StoreError> {
        let since_ms = self.rows().blocks.mark(seq)?.id.ms;
        let job = Job { since_ms, ..self.existing_job(seq)? };
        self.put_job(seq, job);
        Ok(())
    }

    fn hold_time(&self) -> u64 {
        self.applier.state.caps.get(Cap::HoldMs, HOLD_MS) * 1_000_000
    }

    /// Reads the jobs among `seqs` with their records, up to the first that holds the log or
    /// exceeds the entry's budget or allowance.
    fn read_copies(
        &mut self,
        seqs: Range<u64>,
        passable: Passable,
    ) -> Result<(Copies, Option<Barrier>), StoreError> {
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
        let hold_time = self.hold_time();
        // A prepared seek was allowed for the copies that existed then.
        let is_locked = self.applier.has_writer(|| proc_lock(self.topic, self.proc_key.proc()));
        let bounds = [from, to].map(u64::to_be_bytes);
        self.rows().visit(Table::Jobs, (&bounds[0], Some(&bounds[1])), |seq, job: Job| {
            let seq = number(seq);
            let is_active = job.state.is_active();
            let free_at = if is_active { 0 } else { job.since.saturating_add(hold_time) };
            barrier = Some(if let Some(barrier) = passable.barrier(seq).filter(|_| is_active) {
                barrier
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

    pub(super) fn put_copy(&mut self, job: Job, record: &Record) {
        let (seq, round) = (record.0.id.seq, &mut self.queue.round);
        self.applier.state.caps.note(Cap::HoldMs, true);
        round.copies += 1;
        round.unfinished_copies += u64::from(!job.state.is_finished());
        let mut copied = Job { is_copied: true, ..job };
        if self.applier.has(format::MEASURES_COPIES) {
            let bytes = len_u64(record.0.body.len() + record.1.encoded().len());
            copied.extras.copy = Some(CopyInfo { ms: record.0.id.ms, bytes });
            round.extras.last_copy = record.0.id;
            self.track_copy(seq, None, Some(&copied));
        }
        self.rows().put(Table::Copies, &seq.to_be_bytes(), Some(record));
        self.put_job(seq, copied);
    }

    /// Updates the sizes and the index of copies when a job's row changes.
    pub(super) fn track_copy(&mut self, seq: u64, old: Option<&Job>, new: Option<&Job>) {
        let extras = &mut self.queue.round.extras;
        let bytes =
            |job: Option<&Job>| job.and_then(|job| job.extras.copy).map_or(0, |copy| copy.bytes);
        extras.copy_bytes = extras.copy_bytes.saturating_add(bytes(new)).saturating_sub(bytes(old));
        match (old.and_then(Job::active_copy), new.and_then(Job::active_copy)) {
            (None, Some(copy)) => {
                extras.active_copies = extras.active_copies.saturating_add(1);
                extras.active_copy_bytes = extras.active_copy_bytes.saturating_add(copy.bytes);
                self.rows().put(Table::ActiveCopies, &seq.to_be_bytes(), Some(&copy.ms));
            }
            (Some(copy), None) => {
                extras.active_copies = extras.active_copies.saturating_sub(1);
                extras.active_copy_bytes = extras.active_copy_bytes.saturating_sub(copy.bytes);
                self.rows().delete(Table::ActiveCopies, &seq.to_be_bytes());
            }
            (None, None) | (Some(_), Some(_)) => {}
        }
    }
}

/// How long a job holds its record at least. Most delays are shorter, and their jobs are never
/// copied.
const HOLD_MS: u64 = 60_000;
/// The maximum number of `seq`s that one step searches for job rows. The row of every finished job
/// among them is a deleted row to pass.
const SPAN_MAX: u64 = 65_536;
