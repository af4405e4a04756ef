//! Applies what workers report: starts, progress, results and failures.

use core::mem;

use bytes::Bytes;

use super::attempt::{Attempt, Cause};
use super::command::JobFailure;
use super::editor::Editor;
use super::rows::{Job, Report, Rows, Table};
use super::view::{FailureRecord, JOB_FAILURES_MAX, Start};
use crate::caps::Cap;
use crate::format;
use crate::shard::apply::{Applier, Stop};
use crate::shard::topic::Topics;
use crate::shard::topic::command::{Ending, ProcOp, TopicError, TopicOutcome};
use crate::shard::topic::deliveries::Open;
use crate::shard::topic::id::ClaimId;
use crate::shard::topic::proc::Proc;
use crate::shard::topic::proc_key::ProcKey;
use crate::shard::topic::query::LastFailure;
use crate::store::StoreError;

/// What a `Fail` has beyond a `Finish`.
pub(super) struct FailureDetails<'a> {
    pub(super) attempt: &'a Attempt<&'a [u8]>,
    pub(super) cause: &'a Cause<&'a [u8]>,
}

impl Attempt<&[u8]> {
    pub(super) fn start(&self, wall_ms: u64) -> Start {
        let ms = wall_ms.saturating_sub(self.elapsed_ms);
        Start { worker: Bytes::copy_from_slice(self.worker), ms }
    }
}

impl Topics {
    /// Returns the claim of a single job that can still complete.
    fn claim_of_job(
        &self,
        proc_key: &ProcKey,
        proc: &Proc,
        id: ClaimId,
    ) -> Result<Open, TopicError> {
        self.check_uncancelled(proc_key, proc, id)?;
        let claim = self.deliveries.claim(&(proc_key.clone(), id.number));
        claim.filter(|claim| claim.count == 1).ok_or(TopicError::WrongKind)
    }
}

impl Applier<'_> {
    /// Applies a `Report`. It changes nothing that a transaction has checked, so it waits for no
    /// lock. It uses no editor, which would wake the queue's workers.
    pub(super) fn report(
        &mut self,
        proc_key: &ProcKey,
        attempt: &Attempt<&[u8]>,
        progress: Option<&[u8]>,
        result: Option<&[u8]>,
    ) -> Result<TopicOutcome, StoreError> {
        let topics = &mut self.state.topics;
        let found = topics.procs.get(proc_key).ok_or(TopicError::NoProc).and_then(|proc| {
            let queue = topics.jobs.queue(proc_key).ok_or(TopicError::WrongKind)?;
            Ok((queue.space, topics.claim_of_job(proc_key, proc, attempt.id)?))
        });
        let (space, claim) = match found {
            Ok(found) => found,
            Err(error) => return Ok(TopicOutcome::Refused(error)),
        };
        let key = (proc_key.clone(), attempt.id.number);
        topics.deliveries.mark(key, |marks| marks.has_report = true);
        let start = attempt.start(self.wall_ms);
        let mut rows = Rows { blocks: self.blocks(proc_key.topic()), space };
        let earlier = rows.report(claim)?;
        let report = Report {
            start: earlier.start.or(Some(start)),
            progress: progress.map(Bytes::copy_from_slice).or(earlier.progress),
            result: result.map(Bytes::copy_from_slice).or(earlier.result),
        };
        rows.put(Table::Reports, &claim.first.to_be_bytes(), Some(&report));
        Ok(TopicOutcome::Done)
    }
}

impl Rows<'_> {
    pub(super) fn report(&mut self, claim: Open) -> Result<Report, StoreError> {
        if !claim.trailer.marks.has_report {
            return Ok(Report::default());
        }
        Ok(self.get(Table::Reports, &claim.first.to_be_bytes())?.unwrap_or_default())
    }
}

/// The commands that return `None` must be repeated later.
impl Editor<'_, '_> {
    pub(super) fn complete(
        &mut self,
        attempt: &Attempt<&[u8]>,
        result: &[u8],
    ) -> Result<Option<TopicOutcome>, Stop> {
        let id = attempt.id;
        if self.applier.is_claim_locked(&(self.proc_key.clone(), id.number), self.proc) {
            return Ok(None);
        }
        let claim = match self.applier.state.topics.claim_of_job(self.proc_key, self.proc, id) {
            Ok(claim) => claim,
            Err(error) => return Ok(Some(TopicOutcome::Refused(error))),
        };
        let mut report = self.take_report(claim)?;
        report.start.get_or_insert_with(|| attempt.start(self.applier.wall_ms));
        report.result = Some(Bytes::copy_from_slice(result));
        self.end_reported(id.number, claim, Ending::Ack, report)?;
        let ack = ProcOp::End { id, ending: Ending::Ack };
        let proc = mem::take(self.proc).change(&ack, self.applier.clocks());
        *self.proc = proc.expect("an ack destroys no proc");
        Ok(Some(TopicOutcome::Done))
    }

    pub(super) fn finish(
        &mut self,
        id: ClaimId,
        failure: JobFailure,
        error: &[u8],
        details: Option<FailureDetails<'_>>,
    ) -> Result<Option<TopicOutcome>, Stop> {
        if let Err(error) = self.applier.state.topics.check_claim(self.proc_key, self.proc, id) {
            return Ok(Some(TopicOutcome::Refused(error)));
        }
        if self.applier.is_claim_locked(&(self.proc_key.clone(), id.number), self.proc) {
            return Ok(None);
        }
        let is_cancelled = self.claim(id.number).is_some_and(Open::is_cancelled);
        let error = LastFailure::Error(Bytes::copy_from_slice(error));
        self.fail(id.number, failure, Some(error), details)?;
        Ok(Some(if is_cancelled { TopicOutcome::Cancelled(true) } else { TopicOutcome::Done }))
    }

    /// Removes the report of a claim that ends.
    pub(super) fn take_report(&mut self, claim: Open) -> Result<Report, StoreError> {
        let report = self.rows().report(claim)?;
        if claim.trailer.marks.has_report {
            self.rows().delete(Table::Reports, &claim.first.to_be_bytes());
        }
        Ok(report)
    }

    /// Adds the attempt that has just failed to a job's failures. A `Finish` adds nothing, because
    /// it stands for a `Fail` on a full disk.
    pub(super) fn record_failure(&mut self, job: &mut Job, details: Option<FailureDetails<'_>>) {
        let is_recorded = |error: &LastFailure| {
            details.is_some()
                || (*error == LastFailure::TimedOut && self.applier.has(format::JOB_REPORTS))
        };
        let Some(error) = job.details.last_error.clone().filter(is_recorded) else { return };
        let cause = details.map(|details| details.cause.clone()).unwrap_or_default();
        let record = FailureRecord {
            attempt: job.attempts,
            error,
            kind: Bytes::copy_from_slice(cause.kind),
            stack: Bytes::copy_from_slice(cause.stack),
            start: job.extras.start.clone(),
            ended_ms: self.applier.wall_ms,
        };
        let number = self.queue.round.extras.next_failure;
        self.queue.round.extras.next_failure += 1;
        self.rows().put(Table::Failures, &number.to_be_bytes(), Some(&record));

        let failures = &mut job.extras.failures;
        failures.push(number);
        let oldest_of_job = (failures.len() > JOB_FAILURES_MAX).then(|| failures.remove(0));
        let caps = &self.applier.state.caps;
        let oldest_of_queue = number.checked_sub(caps.get(Cap::QueueFailures, QUEUE_FAILURES_MAX));
        caps.note(Cap::QueueFailures, oldest_of_queue.is_some());
        for evicted in oldest_of_job.into_iter().chain(oldest_of_queue) {
            self.rows().delete(Table::Failures, &evicted.to_be_bytes());
        }
    }
}

/// A failure is evicted once its queue has recorded this number of later ones.
pub(super) const QUEUE_FAILURES_MAX: u64 = 10_000;
