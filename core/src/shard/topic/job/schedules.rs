//! Applies the commands of schedules.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::CronKey;
use super::command::{NewJob, problem_of_options, problem_of_schedule};
use super::cron::{CronSpec, CronStep, Moment, Timing};
use super::fired::Fired;
use super::rows::Table;
use crate::format;
use crate::shard::apply::{Applier, Stop, note};
use crate::shard::state::COUNTER_MAX;
use crate::shard::topic::command::{TopicError, TopicOutcome};
use crate::shard::topic::id::LogId;
use crate::shard::topic::{RECORDS_MAX, or_default};

/// A schedule. Its payload is a row in the store.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::shard) struct Cron {
    pub(super) timing: Timing,
    key: Option<Bytes>,
    priority: i8,
    overlap: bool,
    pub(super) last_job: Option<LogId>,
    pub(super) added: u64,
    pub(super) skipped: u64,
    #[serde(skip_serializing_if = "Fired::is_empty", deserialize_with = "or_default")]
    fired: Fired,
}

impl Cron {
    pub(super) fn spec(&self) -> CronSpec {
        let Self { priority, overlap, .. } = *self;
        CronSpec { rule: self.timing.rule.clone(), key: self.key.clone(), priority, overlap }
    }

    pub(in crate::shard::topic) fn is_sound(&self, name: &[u8]) -> bool {
        problem_of_schedule(name)
            .or(problem_of_options(self.key.as_deref(), self.priority))
            .is_none()
            && self.added.max(self.skipped) < COUNTER_MAX
            && self.fired.is_sound()
    }
}

impl Applier<'_> {
    /// An unchanged rule keeps its times, so that every process may set the schedule at startup.
    pub(super) fn set_cron(
        &mut self,
        key: CronKey,
        spec: &CronSpec,
        body: &[u8],
    ) -> Result<TopicOutcome, Stop> {
        let CronSpec { rule, key: job_key, priority, overlap } = spec.clone();
        let crons = &self.state.topics.jobs.crons;
        let topic = key.0.topic();
        let cron = match crons.get(&key).cloned() {
            Some(mut cron) => {
                if cron.timing.rule != rule {
                    cron.timing.change_rule(&rule, self.next_serial(topic), self.wall_ms);
                    cron.fired.forget_offsets();
                }
                Cron { key: job_key, priority, overlap, ..cron }
            }
            None if crons.len() >= RECORDS_MAX => {
                return Ok(TopicOutcome::Refused(TopicError::Full));
            }
            None => {
                let (revision, after) = (self.next_serial(topic), Moment::at(self.wall_ms));
                let timing = Timing { rule, revision, after, due: None };
                Cron {
                    timing,
                    key: job_key,
                    priority,
                    overlap,
                    last_job: None,
                    added: 0,
                    skipped: 0,
                    fired: Fired::default(),
                }
            }
        };
        self.put_template(&key, Some(Bytes::copy_from_slice(body)))?;
        self.keep_cron(key, cron);
        Ok(TopicOutcome::Done)
    }

    pub(super) fn remove_cron(&mut self, key: &CronKey) -> Result<TopicOutcome, Stop> {
        let existed = self.state.topics.jobs.take_cron(key).is_some();
        if existed {
            self.put_template(key, None)?;
        }
        Ok(TopicOutcome::Changed(existed))
    }

    pub(super) fn plan_cron(&mut self, key: CronKey, step: CronStep) -> TopicOutcome {
        let Some(cron) = self.cron_at(&key, step) else { return TopicOutcome::Changed(false) };
        self.advance_cron(key, cron, step)
    }

    /// Continues at the step, or after the span of fired occurrences that it leads into.
    pub(super) fn rewind_cron(&mut self, key: CronKey, step: CronStep) -> TopicOutcome {
        let Some(mut cron) = self.cron_at(&key, step) else { return TopicOutcome::Changed(false) };
        let end = cron.fired.end_of(step.due);
        let after = end.unwrap_or(step.after);
        if after.ms >= cron.timing.after.ms {
            return TopicOutcome::Changed(false);
        }
        cron.timing.after = after;
        cron.timing.due = end.is_none().then_some(step.due);
        cron.timing.revision = self.next_serial(key.0.topic());
        self.keep_cron(key, cron);
        TopicOutcome::Changed(true)
    }

    pub(super) fn fire(
        &mut self,
        key: CronKey,
        step: CronStep,
        missed: u32,
    ) -> Result<TopicOutcome, Stop> {
        let due = |cron: &Cron| cron.timing.due.filter(|due| due.ms <= self.wall_ms);
        let Some((due, mut cron)) = self.cron_at(&key, step).and_then(|it| Some((due(&it)?, it)))
        else {
            return Ok(TopicOutcome::Changed(false));
        };
        if self.has(format::REWINDS_SCHEDULES) {
            cron.fired.insert(cron.timing.after, due);
        }
        cron.skipped += u64::from(missed);
        let body = self.edit_queue(&key.0, |editor| {
            editor.queue.totals.skipped += u64::from(missed);
            let last = cron.last_job.filter(|_| !cron.overlap);
            let place = last.map(|id| editor.locate(id.seq)).transpose()?.flatten();
            if place.is_some_and(|place| !place.state().is_finished()) {
                editor.queue.totals.skipped += 1;
                return Ok(None);
            }
            Ok(Some(editor.rows().existing::<Bytes>(Table::Templates, &key.1)?))
        })?;
        if let Some(body) = body.flatten() {
            let (job_key, priority) = (cron.key.as_deref(), cron.priority);
            let job = NewJob { body: &body[..], key: job_key, priority, ..NewJob::default() };
            let id = self.add(&key.0, self.wall_ms, &[job], Some((key.1.clone(), due.ms)))?;
            (cron.last_job, cron.added) = (Some(id), cron.added + 1);
        } else {
            cron.skipped += 1;
        }
        Ok(self.advance_cron(key, cron, step))
    }

    /// The schedule, unless it has changed since the leader computed the step.
    fn cron_at(&self, key: &CronKey, step: CronStep) -> Option<Cron> {
        let cron = self.state.topics.jobs.crons.get(key);
        let mut cron = cron.filter(|cron| cron.timing.revision == step.revision).cloned()?;
        // After an upgrade or a reset, any earlier occurrence may have fired.
        if self.has(format::REWINDS_SCHEDULES) && cron.fired.is_empty() && cron.added > 0 {
            cron.fired = Fired::until(cron.timing.after);
        }
        Some(cron)
    }

    fn advance_cron(&mut self, key: CronKey, mut cron: Cron, step: CronStep) -> TopicOutcome {
        let before = cron.timing.after;
        cron.timing.advance(step, self.next_serial(key.0.topic()), self.wall_ms);
        if cron.timing.after < before {
            // A job that ran over a day early is no substitute for the one at the right time.
            cron.fired = Fired::default();
        }
        if let Some(end) = cron.fired.end_of(step.due).filter(|end| end.ms != cron.timing.after.ms)
        {
            cron.timing.after = end;
            cron.timing.due = None;
        }
        self.keep_cron(key, cron);
        TopicOutcome::Changed(true)
    }

    fn keep_cron(&mut self, key: CronKey, cron: Cron) {
        note(&mut self.trail, &cron);
        self.state.topics.jobs.put_cron(key, cron);
    }

    fn put_template(
        &mut self,
        (proc_key, name): &CronKey,
        body: Option<Bytes>,
    ) -> Result<(), Stop> {
        let written = self.edit_queue(proc_key, |editor| {
            editor.rows().put(Table::Templates, name, body.as_ref());
            Ok(())
        });
        written.map(drop)
    }
}
