//! Retries, removes and cancels single jobs.

use super::command::{JobCommand, JobTarget};
use super::editor::Editor;
use super::query::{JobDetails, JobState};
use super::read::Place;
use super::refs::Owner;
use super::rows::Job;
use crate::format;
use crate::shard::apply::{Applier, Stop};
use crate::shard::topic::command::{TopicError, TopicOutcome};
use crate::shard::topic::id::LogId;
use crate::shard::topic::ops::end_lock;
use crate::shard::topic::proc::Proc;
use crate::shard::topic::proc_key::ProcKey;
use crate::store::StoreError;

impl Applier<'_> {
    /// Applies a command that names a job. Returns `None` if it must be repeated later.
    pub(super) fn manage_job(
        &mut self,
        proc_key: &ProcKey,
        target: JobTarget<&[u8]>,
        command: &JobCommand<&[u8]>,
    ) -> Result<Option<TopicOutcome>, Stop> {
        let (topic, name) = proc_key.names();
        let id = match target {
            JobTarget::Id(id) => Some(id),
            JobTarget::Ref(reference) => match self.owner(proc_key, reference)? {
                Owner::Job(id) => Some(id),
                Owner::None => None,
                Owner::Unknown => return Ok(None),
            },
        };
        if self.has(format::LOCKS_PREPARED_JOBS) && self.is_in_doubt(proc_key, id) {
            return Ok(None);
        }
        if let Err(error) = self.state.topics.check_queue(topic, name, false) {
            return Ok(Some(TopicOutcome::Refused(error)));
        }
        self.open_queue(topic, name)?;
        let Some(id) = id else { return Ok(Some(TopicOutcome::Changed(false))) };
        let outcome = self.edit_queue(proc_key, |editor| {
            if matches!(command, JobCommand::Cancel(_)) {
                editor.cancel(id)
            } else if matches!(command, JobCommand::Retry(_) | JobCommand::RetryRef(_)) {
                editor.retry(id)
            } else {
                editor.remove(id)
            }
        })?;
        Ok(outcome.flatten())
    }

    /// Whether a prepared transaction, which may have committed already, adds or acks a job. `id`
    /// is `None` for a ref that no job has.
    fn is_in_doubt(&self, proc_key: &ProcKey, id: Option<LogId>) -> bool {
        let topics = &self.state.topics;
        let Some(id) = id.filter(|id| id.seq < topics.head(proc_key.topic()).next) else {
            return self.has_writer(|| end_lock(proc_key.topic()));
        };
        topics.procs.get(proc_key).is_some_and(|proc| self.is_being_acked(proc_key, proc, id.seq))
    }

    fn is_being_acked(&self, proc_key: &ProcKey, proc: &Proc, seq: u64) -> bool {
        let claim = self.state.topics.deliveries.claim_of_record(proc_key, seq);
        claim.is_some_and(|(number, _)| self.is_claim_locked(&(proc_key.clone(), number), proc))
    }
}

/// The commands that return `None` must be repeated later.
impl Editor<'_, '_> {
    fn retry(&mut self, id: LogId) -> Result<Option<TopicOutcome>, Stop> {
        let job = match self.find(id)? {
            Some(Place::Log) if self.queue.round.is_behind => return Ok(None),
            Some(Place::Row(job)) if job.can_be_retried() => job,
            Some(_) | None => return Ok(Some(TopicOutcome::Changed(false))),
        };
        if let Some(seq) = job.extras.relations.parent
            && let Some(parent) = self.parent(Some(seq))?
            // An active parent relies on the outcomes that it has seen.
            && (parent.state.is_active() || parent.extras.is_cancelled)
        {
            let is_known = !self.applier.is_being_acked(self.proc_key, self.proc, seq);
            return Ok(is_known.then_some(TopicOutcome::Changed(false)));
        }
        self.make_waiting(id.seq, *job)?;
        Ok(Some(TopicOutcome::Changed(true)))
    }

    fn remove(&mut self, id: LogId) -> Result<Option<TopicOutcome>, Stop> {
        let place = match self.find(id)? {
            None => return Ok(Some(TopicOutcome::Changed(false))),
            Some(place) if place.state() == JobState::Running => {
                return Ok(Some(TopicOutcome::Refused(TopicError::Running)));
            }
            Some(Place::Log) if self.queue.round.is_behind => return Ok(None),
            Some(place) => place,
        };
        match self.detach(id.seq, place)? {
            Some(job) => self.move_job(id.seq, Some(job), None)?,
            None => self.wake_waiters(id.seq..id.seq + 1),
        }
        Ok(Some(TopicOutcome::Changed(true)))
    }

    fn cancel(&mut self, id: LogId) -> Result<Option<TopicOutcome>, Stop> {
        // The job or its children may not have their rows yet.
        if self.queue.round.is_behind {
            return Ok(None);
        }
        let Some(place) = self.find(id)? else { return Ok(Some(TopicOutcome::Changed(false))) };
        let children = match &place {
            Place::Row(job) if job.state.is_finished() => {
                return Ok(Some(TopicOutcome::Changed(job.extras.is_cancelled)));
            }
            Place::Held(held) if held.is_claimed() && held.count > 1 => {
                return Ok(Some(TopicOutcome::Refused(TopicError::Running)));
            }
            Place::Row(job) => job.extras.relations.child_seqs(id.seq),
            Place::Held(_) | Place::Range(_) | Place::Log => 0..0,
        };
        self.cancel_unfinished(id.seq, place)?;
        // This does not await prepared acks, of which a busy family always has one. A child whose
        // ack commits completes in spite of its mark.
        for seq in children {
            if let Some(child) = self.job(seq)?.filter(|child| !child.state.is_finished()) {
                self.cancel_unfinished(seq, Place::Row(child.into()))?;
            }
        }
        Ok(Some(TopicOutcome::Changed(true)))
    }

    /// A running job only has its claim marked, so that it holds its key until its handler ends.
    fn cancel_unfinished(&mut self, seq: u64, place: Place) -> Result<(), StoreError> {
        let deliveries = &mut self.applier.state.topics.deliveries;
        if let Some((number, _)) = deliveries.claim_of_record(self.proc_key, seq) {
            deliveries.mark((self.proc_key.clone(), number), |marks| marks.is_cancelled = true);
            return Ok(());
        }
        let attempts = if let Place::Held(held) = &place { held.attempts } else { 0 };
        let plain = || Job { attempts, ..Job::new(JobState::Waiting, JobDetails::default()) };
        let old = self.detach(seq, place)?;
        let cancelled = old.clone().unwrap_or_else(plain).cancelled();
        self.move_job(seq, old, Some(cancelled))
    }

    /// Returns the row of a job that is not running, or else takes the plain job from its place.
    fn detach(&mut self, seq: u64, place: Place) -> Result<Option<Job>, StoreError> {
        match place {
            Place::Row(job) => return Ok(Some(*job)),
            Place::Log => self.pass_over(seq),
            Place::Range(range) => self.split_range(range, seq)?,
            Place::Held(held) => {
                let key = (self.proc_key.clone(), held.first);
                self.applier.state.topics.remove_from_retry(key, seq);
            }
        }
        Ok(None)
    }

    /// Compares both parts of the id, because a restored cluster can reuse a `seq`.
    fn find(&mut self, id: LogId) -> Result<Option<Place>, StoreError> {
        let Some(place) = self.locate(id.seq)? else { return Ok(None) };
        let first = self.applier.state.topics.head(self.topic).first;
        let (log, _) = self.rows().record(id.seq, first)?;
        Ok((log.id == id).then_some(place))
    }
}

impl Job {
    pub(super) fn cancelled(mut self) -> Self {
        self.state = JobState::Dead;
        self.is_doomed = false;
        self.details.due_ms = None;
        self.extras.is_cancelled = true;
        self
    }

    fn can_be_retried(&self) -> bool {
        matches!(self.state, JobState::Delayed | JobState::Retrying | JobState::Dead)
            && !self.is_blocked()
            && !self.extras.is_cancelled
    }
}
