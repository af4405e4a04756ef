//! Grants and ends the claims of a queue.

use alloc::vec::Vec;

use bytes::Bytes;

use super::command::JobFailure;
use super::editor::Editor;
use super::order::{Seat, Seated};
use super::query::JobState;
use super::reports::FailureDetails;
use super::rows::{Job, Report};
use super::summary::{Queue, Source};
use super::view::ChildOutcome;
use crate::caps::Cap;
use crate::format;
use crate::shard::apply::{Applier, Stop};
use crate::shard::topic::Topics;
use crate::shard::topic::command::{Ending, Grant};
use crate::shard::topic::deliveries::{Open, RowKey, Trailer};
use crate::shard::topic::ops::POSTPONED;
use crate::shard::topic::proc::Proc;
use crate::shard::topic::proc_key::ProcKey;
use crate::shard::topic::query::LastFailure;
use crate::shard::topic::shared::is_dead;
use crate::store::StoreError;

impl Topics {
    /// Whether a queue would grant a claim at the shard time `now`.
    pub(in crate::shard::topic) fn has_job(
        &self,
        queue: (&ProcKey, &Queue),
        proc: &Proc,
        now: u64,
    ) -> bool {
        self.next_source(queue, proc, now).is_some()
    }

    pub(super) fn next_source(
        &self,
        (proc_key, queue): (&ProcKey, &Queue),
        proc: &Proc,
        now: u64,
    ) -> Option<Source> {
        let is_in_log = !queue.round.is_behind && proc.next < self.head(proc_key.topic()).next;
        let has_new =
            (is_in_log || queue.round.first_range.is_some()) && self.room_for_new(proc_key) > 0;
        let new = has_new.then(|| queue.first_ranged().unwrap_or(proc.next));
        let plain = new.into_iter().chain(self.deliveries.due_retry(proc_key, now)).min();
        queue.next_source(plain).filter(|_| self.room(proc_key, proc) > 0)
    }
}

impl Applier<'_> {
    /// Applies a `Take` to a shared proc that may be a queue.
    pub(in crate::shard::topic) fn take_jobs(
        &mut self,
        proc_key: &ProcKey,
        proc: &mut Proc,
        (holder, claims, count): (u64, u32, u32),
    ) -> Result<Grant, Stop> {
        let grant = self.edit(proc_key, proc, |editor| editor.take(holder, claims, count))?;
        grant.map_or_else(|| self.take(proc_key, proc, holder, claims, count), Ok)
    }

    /// Ends an open claim of a shared proc that may be a queue.
    pub(in crate::shard::topic) fn end_shared_claim(
        &mut self,
        key: RowKey,
        proc: &mut Proc,
        ending: Ending,
        is_timeout: bool,
    ) -> Result<(), Stop> {
        let error = is_timeout.then_some(LastFailure::TimedOut);
        let ended = self.edit(&key.0, proc, |editor| match ending {
            Ending::Fail { delay } => {
                Ok(editor.fail(key.1, JobFailure::Retry(delay), error, None)?)
            }
            Ending::Return => Ok(editor.put_back(key.1, true)?),
            Ending::Ack | Ending::Bury => Ok(editor.end(key.1, ending)?),
        })?;
        if ended.is_none() {
            self.state.topics.end_claim(key, proc, ending, self.state.meta.stamp, is_timeout);
        }
        Ok(())
    }

    /// Returns an open claim that has reached no handler, of a shared proc that may be a queue.
    pub(in crate::shard::topic) fn release_claim(
        &mut self,
        key: RowKey,
        proc: &mut Proc,
    ) -> Result<(), Stop> {
        if self.has(format::REFUNDS_RATES)
            && self.edit(&key.0, proc, |it| Ok(it.withdraw(key.1)?))?.is_some()
        {
            return Ok(());
        }
        self.end_shared_claim(key, proc, Ending::Return, false)
    }

    /// Returns the claimed jobs of all queues without counting an attempt, for a restore. Programs
    /// may have received them.
    pub(in crate::shard) fn return_jobs(&mut self) -> Result<(), Stop> {
        for proc_key in self.state.topics.jobs.queues.keys().cloned().collect::<Vec<ProcKey>>() {
            let open: Vec<_> = self.state.topics.deliveries.claims_of(&proc_key, 0).collect();
            self.edit_queue(&proc_key, |editor| {
                Ok(open.iter().try_for_each(|(number, _)| editor.put_back(*number, true))?)
            })?;
        }
        Ok(())
    }
}

impl Editor<'_, '_> {
    fn take(&mut self, holder: u64, claims: u32, count: u32) -> Result<Grant, Stop> {
        // Completed rows and rates count single jobs, so such a claim holds only one.
        let is_single = self.queue.keep_completed > 0 || self.queue.rate.is_some();
        let count = if is_single { 1 } else { count };
        if self.queue.grants_from_log() {
            let grant = self.applier.take(self.proc_key, self.proc, holder, claims, count)?;
            if grant.claims > 0 {
                self.queue.round.extras.seats.served_postponed.remove(&0);
            }
            return Ok(grant);
        }
        let timeout = self.proc.rules.reclaim_timeout.unwrap_or(u64::MAX);
        let mut grant = Grant { first: self.proc.next_claim(), claims: 0, timeout };
        let mut skips = self.applier.state.caps.get(Cap::ScheduledRecords, SKIPPED_KEYS_MAX);
        let stamp = self.applier.state.meta.stamp;
        while grant.claims < claims
            && skips > 0
            && let Some(source) =
                self.applier.state.topics.next_source((self.proc_key, self.queue), self.proc, stamp)
        {
            let claim = self.metered_claim();
            match &source {
                Source::Key(_, name) | Source::Turn(_, name) => {
                    if !self.start_from_key(name, holder)? {
                        skips -= 1;
                        continue;
                    }
                }
                Source::Line(_, seq)
                | Source::Returned(_, Seated { seq, .. })
                | Source::ByAge(_, seq)
                | Source::Postponed(_, seq) => self.start(*seq, holder)?,
                Source::Plain => self.start_plain(holder, count)?,
            }
            self.queue.round.note_start(&source);
            grant.claims += 1;
            let Queue { rate, round, .. } = &mut *self.queue;
            round.set_meter(round.meter().after_start(*rate, self.now, claim));
            self.settle_rate();
        }
        Ok(grant)
    }

    /// Blocks or unblocks the queue as its rate requires.
    pub(super) fn settle_rate(&mut self) {
        let Queue { rate, round, .. } = &mut *self.queue;
        round.set_meter(round.meter().settled(*rate, self.now));
        round.rate_ends = Some(round.meter().allows_at(*rate)).filter(|&at| at > self.now);
    }

    /// The number of the next claim, if meters keep it.
    fn metered_claim(&self) -> Option<u64> {
        self.applier.has(format::REFUNDS_RATES).then(|| self.proc.next_claim().number)
    }

    /// Returns a claim that has reached no handler, and refunds its start to the rates.
    fn withdraw(&mut self, number: u64) -> Result<(), StoreError> {
        self.refund(number)?;
        self.put_back(number, false)
    }

    /// Refunds the start of an open claim to the rates. Its end then settles the key.
    pub(super) fn refund(&mut self, number: u64) -> Result<(), StoreError> {
        let row = self.claim(number).filter(|claim| claim.trailer.has_row);
        let job = row.map(|claim| self.existing_job(claim.first)).transpose()?;
        if let Some(name) = job.and_then(|job| job.details.key) {
            let mut key = self.key(&name)?;
            key.set_meter(key.meter().refunded(number));
            self.put_key(&name, Some(key));
        }
        self.queue.round.set_meter(self.queue.round.meter().refunded(number));
        self.settle_rate();
        Ok(())
    }

    /// Returns a claim without counting an attempt. A claim of several records, which only the
    /// consumer of a proc takes, returns as in any shared proc.
    fn put_back(&mut self, number: u64, is_received: bool) -> Result<(), StoreError> {
        let keeps_place = self.applier.has(format::RETURNS_KEEP_PLACES);
        let claim = self.claim(number).filter(|it| it.count == 1 && !it.is_cancelled());
        let Some(claim) = claim.filter(|_| keeps_place) else {
            return self.end(number, Ending::Return);
        };
        self.take_report(claim)?;
        let (old, mut job) = self.close_with_row(number, claim, false)?;
        let (number, had_started) = match old.as_ref().map(|old| old.extras.standing.seat) {
            Some(Seat::Claimed { number, had_started }) => (number, had_started),
            Some(Seat::Back | Seat::ByAge | Seat::Postponed | Seat::Returned { .. }) | None => {
                (number, true)
            }
        };
        job.state = JobState::Waiting;
        job.has_started = had_started || is_received;
        job.extras.standing.was_delivered |= is_received;
        let is_plain = old.is_none();
        let job = job.seated(Seat::Returned { number, keeps_turn: !is_received });
        self.move_job(claim.first, old, Some(job))?;
        if is_plain { self.backdate(claim.first) } else { Ok(()) }
    }

    /// Returns false if the key's limits were lowered, and the pass over the keys has not yet
    /// removed it from the ready list.
    fn start_from_key(&mut self, name: &Bytes, holder: u64) -> Result<bool, StoreError> {
        let ((limits, is_paused), mut key) = (self.limits(name)?, self.key(name)?);
        let meter = key.meter().settled(limits.rate, self.now);
        let is_allowed = !is_paused && meter.allows_at(limits.rate) <= self.now;
        let Some(job) = key.next_job(limits).filter(|_| is_allowed) else {
            return self.settle(name, key).map(|()| false);
        };
        key.set_meter(meter.after_start(limits.rate, self.now, self.metered_claim()));
        // Keys take turns: `start` settles this one, which puts it at the back of the list.
        self.leave_ready(name, &mut key)?;
        self.put_key(name, Some(key));
        self.start(job.row.seq, holder).map(|()| true)
    }

    fn start(&mut self, seq: u64, holder: u64) -> Result<(), StoreError> {
        let job = self.existing_job(seq)?;
        let is_doomed = job.is_doomed && self.proc.dead_letter_topic().is_some();
        let claim = Open {
            attempts: job.attempts,
            is_dead: is_doomed || is_dead(self.proc, job.attempts),
            trailer: Trailer { timeouts: job.timeouts, has_row: true, ..Trailer::default() },
            ..self.claim_of(seq, holder)
        };
        let mut running = Job { state: JobState::Running, has_started: true, ..job.clone() };
        if self.applier.has(format::RETURNS_KEEP_PLACES) {
            let number = match job.extras.standing.seat {
                Seat::Returned { number, .. } => number,
                Seat::Back | Seat::ByAge | Seat::Postponed | Seat::Claimed { .. } => {
                    self.proc.next_claim().number
                }
            };
            running = running.seated(Seat::Claimed { number, had_started: job.has_started });
        }
        self.open(claim);
        self.move_job(seq, Some(job), Some(running))
    }

    fn start_plain(&mut self, holder: u64, count: u32) -> Result<(), Stop> {
        let state = &*self.applier.state;
        let has_retry =
            state.topics.deliveries.due_retry(self.proc_key, state.meta.stamp).is_some();
        let Some(range) = self.queue.round.first_range.clone().filter(|_| !has_retry) else {
            return self.applier.take(self.proc_key, self.proc, holder, 1, count).map(drop);
        };
        self.open(self.claim_of(range.start, holder));
        Ok(self.split_range(range.clone(), range.start)?)
    }

    fn claim_of(&self, first: u64, holder: u64) -> Open {
        let timeout = self.proc.rules.reclaim_timeout.unwrap_or(u64::MAX);
        let (ends, trailer) =
            (self.applier.state.meta.stamp.saturating_add(timeout), Trailer::default());
        Open { first, count: 1, attempts: 0, is_dead: false, holder, ends, trailer }
    }

    fn open(&mut self, claim: Open) {
        let number = self.proc.issue(self.applier.wall_ms);
        self.applier.state.topics.deliveries.put_claim((self.proc_key.clone(), number), claim);
    }

    /// Ends a claim by an ack, a return, or a move to the dead-letter topic.
    fn end(&mut self, number: u64, ending: Ending) -> Result<(), StoreError> {
        let Some(claim) = self.claim(number) else { return Ok(()) };
        let report = self.take_report(claim)?;
        self.end_reported(number, claim, ending, report)
    }

    /// As `end`, once the claim's report has been taken.
    pub(super) fn end_reported(
        &mut self,
        number: u64,
        claim: Open,
        ending: Ending,
        report: Report,
    ) -> Result<(), StoreError> {
        let totals = &mut self.queue.totals;
        totals.completed += if ending == Ending::Ack { claim.count.into() } else { 0 };
        totals.dead += u64::from(ending == Ending::Bury);
        let is_kept = ending == Ending::Ack && self.queue.keep_completed > 0 && claim.count == 1;
        if !claim.trailer.has_row && !is_kept && !claim.is_cancelled() {
            self.close(number, ending, false);
            self.wake_waiters(claim.seqs());
            return Ok(());
        }
        let (old, mut job) = self.close_with_row(number, claim, ending == Ending::Ack)?;
        let has_reader = is_kept || self.parent(job.extras.relations.parent)?.is_some();
        let result = report.result.filter(|_| ending == Ending::Ack && has_reader);
        job.extras.start = report.start;
        job.extras.has_result = result.is_some();
        let job = match ending {
            // A cancelled claim gets here only by an ack that was prepared before its mark.
            Ending::Ack => Job { state: JobState::Completed, ..job },
            Ending::Bury => Job { state: JobState::Dead, is_doomed: true, ..job },
            Ending::Return | Ending::Fail { .. } if claim.is_cancelled() => job.cancelled(),
            Ending::Return | Ending::Fail { .. } => Job { state: JobState::Waiting, ..job },
        };
        self.move_job(claim.first, old, Some(job))?;
        if result.is_some() {
            self.put_outcome(claim.first, ChildOutcome::Completed, result);
        }
        Ok(())
    }

    /// Ends a claim whose job has not completed.
    pub(super) fn fail(
        &mut self,
        number: u64,
        failure: JobFailure,
        error: Option<LastFailure>,
        details: Option<FailureDetails<'_>>,
    ) -> Result<(), StoreError> {
        let Some(claim) = self.claim(number) else { return Ok(()) };
        let is_timeout = error == Some(LastFailure::TimedOut);
        if claim.count > 1 {
            // It is unknown which record is at fault, so the proc delivers them one at a time.
            let delay = if let JobFailure::Retry(delay) = failure { delay } else { None };
            self.close(number, Ending::Fail { delay }, is_timeout);
            return Ok(());
        }
        let (old, mut job) = self.close_with_row(number, claim, false)?;
        let own_start = details.as_ref().map(|it| it.attempt.start(self.applier.wall_ms));
        job.extras.start = self.take_report(claim)?.start.or(own_start);
        if claim.is_cancelled() {
            return self.move_job(claim.first, old, Some(job.cancelled()));
        }
        let delay = match failure {
            // No handler has run: the move to the dead-letter topic has failed.
            _ if claim.is_dead => Some(self.proc.backoff().delay(job.attempts).max(POSTPONED)),
            JobFailure::Postponed(delay) => {
                let key = job.details.key.clone();
                let limits = key.map(|key| self.limits(&key)).transpose()?;
                job.has_started = limits.is_some_and(|(limits, _)| limits.concurrency == 1);
                job.timeouts = 0;
                job.extras.standing.seat = self.seat_without_key(&job, Seat::Postponed);
                job.extras.standing.was_delivered |= self.applier.has(format::MARKS_DELIVERIES);
                Some(delay)
            }
            JobFailure::Retry(_) | JobFailure::Permanent => {
                job.attempts = job.attempts.saturating_add(1);
                job.timeouts = if is_timeout { job.timeouts.saturating_add(1) } else { 0 };
                job.details.last_error = error;
                self.record_failure(&mut job, details);
                self.queue.totals.failed += 1;
                self.retry_delay(claim.first, job.attempts, failure)
            }
        };
        let job = self.after_attempt(job, delay);
        self.move_job(claim.first, old, Some(job))
    }

    /// The delay after a failed attempt, or `None` if it was the last.
    fn retry_delay(&self, seq: u64, attempts: u32, failure: JobFailure) -> Option<u64> {
        let JobFailure::Retry(delay) = failure else { return None };
        let has_attempts = self.queue.attempts(self.proc).is_none_or(|most| attempts < most);
        has_attempts.then(|| delay.unwrap_or_else(|| self.proc.jittered_delay(seq, attempts)))
    }

    /// The row of a job that runs again after `delay`, or that is dead.
    pub(super) fn after_attempt(&mut self, mut job: Job, delay: Option<u64>) -> Job {
        match delay {
            Some(0) => job.state = JobState::Waiting,
            Some(delay) => {
                (job.state, job.retry_at) = (JobState::Retrying, self.now.saturating_add(delay));
                let ms = delay.div_ceil(1_000_000);
                job.details.due_ms = Some(self.applier.wall_ms.saturating_add(ms));
            }
            None if self.proc.dead_letter_topic().is_some() => {
                (job.state, job.is_doomed) = (JobState::Waiting, true);
            }
            None => {
                self.queue.totals.dead += 1;
                (job.state, job.is_doomed) = (JobState::Dead, false);
            }
        }
        job
    }

    /// Ends a claim without a retry in memory. Returns the job's row, if any, and the content for
    /// its next row.
    pub(super) fn close_with_row(
        &mut self,
        number: u64,
        claim: Open,
        is_acked: bool,
    ) -> Result<(Option<Job>, Job), StoreError> {
        self.close(number, if is_acked { Ending::Ack } else { Ending::Bury }, false);
        if claim.trailer.has_row {
            return self
                .existing_job(claim.first)
                .map(|job| (Some(job.clone()), job.seated(Seat::Back)));
        }
        Ok((None, Job::of_plain(JobState::Running, claim.attempts, claim.trailer.timeouts)))
    }

    fn close(&mut self, number: u64, ending: Ending, is_timeout: bool) {
        let key = (self.proc_key.clone(), number);
        let state = &mut *self.applier.state;
        state.topics.end_claim(key, self.proc, ending, state.meta.stamp, is_timeout);
    }

    pub(super) fn claim(&self, number: u64) -> Option<Open> {
        self.applier.state.topics.deliveries.claim(&(self.proc_key.clone(), number))
    }
}

/// The maximum number of keys that one `Take` removes from the ready list without a start. The
/// value is frozen, because it can end a grant early.
const SKIPPED_KEYS_MAX: usize = 256;
