//! Applies `JobCommand::Defer`, to a queue or to any other shared proc.

use super::editor::Editor;
use crate::format;
use crate::shard::apply::{Applier, Stop};
use crate::shard::command::Outcome;
use crate::shard::topic::command::TopicOutcome;
use crate::shard::topic::deliveries::{Open, Retry, RowKey};
use crate::shard::topic::id::ClaimId;
use crate::shard::topic::proc::Proc;
use crate::shard::topic::proc_key::ProcKey;
use crate::store::StoreError;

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
        // A job that waited for a moment would move its key out of the ready list.
        let skips_wait = self.has(format::RETURNS_KEEP_PLACES)
            && delay > 0
            && claim.count == 1
            && !claim.is_cancelled();
        let delay_job = |editor: &mut Editor<'_, '_>| Ok(editor.delay(id.number, claim, delay)?);
        if !skips_wait || self.edit(&proc_key, &mut proc, delay_job)?.is_none() {
            self.release_and_delay(key, claim, &mut proc, delay)?;
        }
        self.keep_proc(topic, self.state.topics.head(topic), proc_key, Some(proc));
        Ok(Outcome::Topic(TopicOutcome::Done))
    }

    fn release_and_delay(
        &mut self,
        key: RowKey,
        claim: Open,
        proc: &mut Proc,
        delay: u64,
    ) -> Result<(), Stop> {
        let proc_key = key.0.clone();
        self.release_claim(key, proc)?;
        let retry_key = (proc_key.clone(), claim.first);
        if let Some(retry) = self.state.topics.deliveries.take_retry(&retry_key) {
            let due = self.state.meta.stamp.saturating_add(delay);
            self.state.topics.deliveries.put_retry(retry_key, Retry { due, ..retry });
        } else if delay > 0 && !claim.is_cancelled() {
            self.edit(&proc_key, proc, |editor| {
                let job = editor.existing_job(claim.first)?;
                let deferred = editor.after_attempt(job.clone(), Some(delay));
                Ok(editor.move_job(claim.first, Some(job), Some(deferred))?)
            })?;
        }
        Ok(())
    }
}

impl Editor<'_, '_> {
    /// Ends the claim of one job, which runs again after `delay`. It holds its key meanwhile.
    fn delay(&mut self, number: u64, claim: Open, delay: u64) -> Result<(), StoreError> {
        self.refund(number)?;
        self.take_report(claim)?;
        let (old, job) = self.close_with_row(number, claim, false)?;
        let job = self.after_attempt(job, Some(delay));
        self.move_job(claim.first, old, Some(job))
    }
}
