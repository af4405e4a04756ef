//! Applies `JobCommand::Defer`, to a queue or to any other shared proc.

use super::order::Seat;
use super::rows::Job;
use crate::shard::apply::{Applier, Stop};
use crate::shard::command::Outcome;
use crate::shard::topic::command::TopicOutcome;
use crate::shard::topic::deliveries::Retry;
use crate::shard::topic::id::ClaimId;
use crate::shard::topic::proc_key::ProcKey;

impl Applier<'_> {
    /// Returns a claim, and delays its records. The proc must exist and be shared.
    pub(super) fn defer(
        &mut self,
        topic: &[u8],
        name: &[u8],
        id: ClaimId,
        delay: u64,
    ) -> Result<Outcome, Stop> {
        let proc_key = ProcKey::new(topic, name);
        let key = (proc_key.clone(), id.number);
        let proc = &self.state.topics.procs[&proc_key];
        if let Err(error) = self.state.topics.check_claim(&proc_key, proc, id) {
            return Ok(Outcome::Topic(TopicOutcome::Refused(error)));
        }
        if self.is_claim_locked(&key, proc) {
            return Ok(Outcome::Skipped);
        }
        let claim = self.state.topics.deliveries.claim(&key).expect("the claim is open");
        let mut proc = self.state.topics.take_proc(&proc_key).expect("the proc exists");
        self.release_claim(key, &mut proc)?;
        let retry_key = (proc_key.clone(), claim.first);
        if let Some(retry) = self.state.topics.deliveries.take_retry(&retry_key) {
            let due = self.state.meta.stamp.saturating_add(delay);
            self.state.topics.deliveries.put_retry(retry_key, Retry { due, ..retry });
        } else if delay > 0 && !claim.is_cancelled() {
            self.edit(&proc_key, &mut proc, |editor| {
                let job = editor.existing_job(claim.first)?;
                // The job holds its key meanwhile, or a later job of the key would overtake it.
                let started = Job { has_started: true, ..job.clone().seated(Seat::Back) };
                let deferred = editor.after_attempt(started, Some(delay));
                Ok(editor.move_job(claim.first, Some(job), Some(deferred))?)
            })?;
        }
        self.keep_proc(topic, self.state.topics.head(topic), proc_key, Some(proc));
        Ok(Outcome::Topic(TopicOutcome::Done))
    }
}
