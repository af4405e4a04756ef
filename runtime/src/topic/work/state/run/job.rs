//! What only the run of a queue's job has: progress, a result, a stack, and cancellation.

use std::sync::Arc;

use bytes::Bytes;
use ring_core::shard::topic::command::TopicError;
use ring_core::shard::topic::id::{ClaimToken, LogId};
use ring_core::shard::topic::job::attempt::Cause;
use ring_core::time::Instant;

use super::{Claim, Context, Ending, Gate, Handler, Run};
use crate::error::Error;
use crate::topic::work::staging::JobResult;
use crate::topic::work::state::progress::Progress;
use crate::topic::work::state::{Effect, RunId, State};

/// What a handler has set. Most handlers set nothing, so a run allocates this on demand.
#[derive(Default)]
pub(super) struct Notes {
    progress: Progress,
    result: Option<Arc<JobResult>>,
    cause: Cause<Bytes>,
}

/// Only `on_reported` has effects.
impl<C> State<C> {
    pub(in crate::topic::work) fn set_progress(&mut self, now: Instant, id: RunId, value: Bytes) {
        let Some(run) = self.runs.get_mut(&id).filter(|run| run.is_handling()) else { return };
        run.notes.get_or_insert_default().progress.set(now, value);
        Self::set_timer(&mut self.timers, run, run.next_due(&self.plan));
    }

    /// Returns the run's first result, or `None` unless its handler is running.
    pub(in crate::topic::work) fn result_or_insert(
        &mut self,
        id: RunId,
        new: impl FnOnce(ClaimToken, Instant) -> Arc<JobResult>,
    ) -> Option<Bytes> {
        let run = self.runs.get_mut(&id).filter(|run| run.is_handling())?;
        let began_at = run.began_at?;
        let result = &mut run.notes.get_or_insert_default().result;
        Some(result.get_or_insert_with(|| new(run.terms.token.clone(), began_at)).value.clone())
    }

    pub(in crate::topic::work) fn describe_failure(&mut self, id: RunId, cause: Cause<Bytes>) {
        if let Some(run) = self.runs.get_mut(&id).filter(|run| run.expects_outcome()) {
            run.notes.get_or_insert_default().cause = cause;
        }
    }

    pub(in crate::topic::work) fn cause(&self, id: RunId) -> Option<Cause<Bytes>> {
        Some(self.runs.get(&id)?.notes.as_ref()?.cause.clone())
    }

    pub(in crate::topic::work) fn began_at(&self, id: RunId) -> Option<Instant> {
        self.runs.get(&id)?.began_at
    }

    /// The job to read after `Fenced`, if a host still has to learn whether it was cancelled.
    pub(in crate::topic::work) fn job_to_check(&self, id: RunId) -> Option<LogId> {
        let run = self.runs.get(&id).filter(|run| !run.is_cancelled)?;
        let is_releasing = matches!(run.claim, Claim::Ending { ending: Ending::Release, .. });
        run.terms.job.filter(|_| run.expects_outcome() || (run.report.is_some() && !is_releasing))
    }

    /// Must precede the result of the call that has revealed the cancellation.
    pub(in crate::topic::work) fn on_job_cancelled(&mut self, id: RunId) {
        if let Some(run) = self.runs.get_mut(&id) {
            run.is_cancelled = true;
        }
    }

    pub(in crate::topic::work) fn on_reported(
        &mut self,
        now: Instant,
        id: RunId,
        result: Result<(), Error>,
    ) {
        self.change(now, id, |run, context| run.on_reported(context, result));
        self.proceed(now);
    }
}

impl<C> Run<C> {
    /// The result that the completion must carry.
    pub(super) fn unstaged_result(&self) -> Option<Bytes> {
        let result = self.notes.as_ref()?.result.as_ref()?;
        (!result.is_staged()).then(|| result.value.clone())
    }

    /// Whether the run is completing its job with a result, which a full disk may refuse. It keeps
    /// its slot and its claim meanwhile, so that finished work neither piles up nor runs again.
    pub(super) fn is_completing(&self) -> bool {
        self.terms.job.is_some()
            && matches!(&self.claim,
                Claim::Ending { ending: Ending::Ack { output, .. }, .. } if !output.is_empty())
    }

    /// The stage of a claim whose extension was refused.
    pub(super) fn lost_claim(&self, error: &Error) -> Claim {
        let may_be_open = self.terms.job.is_some() && *error == TopicError::Fenced.into();
        if may_be_open { Claim::Fenced } else { Claim::Ended }
    }

    pub(super) fn progress_due(&self) -> Option<Instant> {
        self.notes.as_ref()?.progress.due()
    }

    pub(super) fn advance_job(&mut self, context: &mut Context<C>) {
        if let (Claim::Fenced, Handler::Ended) = (&self.claim, &self.handler) {
            self.start_ending(context, Ending::Release);
        } else if let (Claim::Open { .. }, Some(notes)) = (&self.claim, &mut self.notes)
            && let value @ Some(_) = notes.progress.take_due(context.now)
        {
            let token = self.terms.token.clone();
            context.effects.push_back(Effect::Progress { id: self.id, token, value });
        }
    }

    fn on_reported(&mut self, context: &mut Context<C>, result: Result<(), Error>) {
        if let Handler::Waiting(_, gate @ Gate::Report) = &mut self.handler {
            *gate = Gate::Open;
        } else if let Some(notes) = &mut self.notes {
            notes.progress.on_reported(context.now, &result);
        }
        if let (Err(error @ Error::Topic(TopicError::Fenced)), Claim::Open { .. }) =
            (result, &self.claim)
        {
            self.on_extended(context, Err(error));
        }
    }
}
