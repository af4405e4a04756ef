//! The model of what a worker does with its claim: reports, results and failures.

use bytes::Bytes;
use ring_core::shard::topic::command::{TopicError, TopicOutcome};
use ring_core::shard::topic::id::ClaimId;
use ring_core::shard::topic::job::attempt::{Attempt, Cause};
use ring_core::shard::topic::job::command::JobCommand;
use ring_core::shard::topic::job::view::{FailureRecord, Start};
use ring_core::shard::topic::query::LastFailure;

use super::oracle::{Oracle, is_ended};
use super::queue::{Clock, Job, Queue};
use crate::coverage::CoveragePoint;

/// What is known of the attempt that is running, or that has ended the job.
#[derive(Clone, Debug, Default)]
pub(super) struct Reported {
    /// The worker, and the time at which it began.
    pub(super) start: Option<(Bytes, u64)>,
    pub(super) progress: Option<Bytes>,
    pub(super) staged: Option<Bytes>,
}

/// A failed attempt, as a response shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Failed {
    attempt: u32,
    error: LastFailure,
    kind: Bytes,
    stack: Bytes,
    start: Option<(Bytes, u64)>,
    ended_ms: u64,
}

impl Oracle {
    /// Applies a command on the claim `id`. Returns whether its outcome is the expected one.
    #[expect(clippy::wildcard_enum_match_arm, reason = "no other command names a claim")]
    pub(super) fn on_claim(
        &mut self,
        proc: &str,
        id: ClaimId,
        command: &JobCommand<Bytes>,
        outcome: TopicOutcome,
    ) -> bool {
        let clock = self.clock;
        let is_locked = self.is_acking(id) && !matches!(command, JobCommand::Report { .. });
        let is_acked = self.grants.get(&id).is_some_and(|grant| grant.is_acked);
        let queue = self.open(proc);
        let Some(claim) = queue.claims.get(&id) else {
            return matches!(outcome, TopicOutcome::Refused(error)
                if is_ended(error) && (is_acked || error != TopicError::Acked));
        };
        let is_batch = claim.seqs.len() > 1;
        let job = queue.job(claim.seqs[0]);
        let failed = if job.is_cancelled { TopicOutcome::Cancelled(true) } else { DONE };
        let expected = match command {
            JobCommand::Defer { delay, .. } => {
                queue.defer(id, *delay, clock);
                DONE
            }
            JobCommand::Finish { failure, error, .. } => {
                queue.fail(id, *failure, Some(LastFailure::Error(error.clone())), None, clock);
                failed
            }
            JobCommand::Fail { attempt, failure, cause, .. } => {
                job.note_start(attempt, clock);
                let error = Some(LastFailure::Error(cause.error.clone()));
                queue.fail(id, *failure, error, Some(cause), clock);
                failed
            }
            _ if job.is_cancelled => TopicOutcome::Refused(TopicError::Fenced),
            _ if is_batch => TopicOutcome::Refused(TopicError::WrongKind),
            JobCommand::Report { attempt, progress, result, .. } => {
                job.note_start(attempt, clock);
                job.reported.progress = progress.clone().or(job.reported.progress.take());
                job.reported.staged = result.clone().or(job.reported.staged.take());
                DONE
            }
            JobCommand::Complete { attempt, result, .. } => {
                job.note_start(attempt, clock);
                job.reported.staged = Some(result.clone());
                queue.complete(id, clock);
                self.grants.entry(id).and_modify(|grant| grant.is_acked = true);
                DONE
            }
            _ => return false,
        };
        outcome == expected && !is_locked
    }
}

impl Queue {
    /// Adds the attempt that has just failed to its job's failures.
    pub(super) fn note_failure(&mut self, seq: u64, cause: &Cause<Bytes>, clock: Clock) {
        let job = &self.jobs[&seq];
        let failed = Failed {
            attempt: job.attempts,
            error: job.record.details.last_error.clone().expect("a cause comes with an error"),
            kind: cause.kind.clone(),
            stack: cause.stack.clone(),
            start: job.reported.start.clone(),
            ended_ms: clock.wall_ms,
        };
        self.failures.push((seq, failed));
        self.reached.push(CoveragePoint::FailureRecorded);
    }

    /// The last three failures of a job among the queue's last `most`, newest first.
    pub(super) fn failures_of(&self, seq: u64, most: usize) -> Vec<Failed> {
        let own = self.failures.iter().rev().take(most).filter(|(its, _)| *its == seq);
        own.take(3).map(|(_, failed)| failed.clone()).collect()
    }
}

impl Job {
    fn note_start(&mut self, attempt: &Attempt<Bytes>, clock: Clock) {
        let start = (attempt.worker.clone(), clock.wall_ms - attempt.elapsed_ms);
        self.reported.start.get_or_insert(start);
    }
}

impl From<&FailureRecord> for Failed {
    fn from(found: &FailureRecord) -> Self {
        let FailureRecord { attempt, error, kind, stack, start, ended_ms, .. } = found.clone();
        Self { attempt, error, kind, stack, start: start.as_ref().map(start_of), ended_ms }
    }
}

pub(super) fn start_of(start: &Start) -> (Bytes, u64) {
    (start.worker.clone(), start.ms)
}

/// The claim that a command ends or reports on.
#[expect(clippy::wildcard_enum_match_arm, reason = "no other command names a claim")]
pub(super) fn claim_of(command: &JobCommand<Bytes>) -> Option<ClaimId> {
    match command {
        JobCommand::Finish { id, .. } | JobCommand::Defer { id, .. } => Some(*id),
        JobCommand::Report { attempt, .. }
        | JobCommand::Complete { attempt, .. }
        | JobCommand::Fail { attempt, .. } => Some(attempt.id),
        _ => None,
    }
}

const DONE: TopicOutcome = TopicOutcome::Done;
