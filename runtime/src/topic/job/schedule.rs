//! Schedules, which add a job at each occurrence.

use std::time::Duration;

use bytes::Bytes;
use ring_core::call::Failure;
use ring_core::shard::topic::job::command::JobCommand;
use ring_core::shard::topic::job::cron::{CronSpec, Moment, Recurrence};
use ring_core::shard::topic::job::expression::{doubt, mistake};
use ring_core::shard::topic::job::query::{JobAnswer, JobQuery, ScheduleStatus};

use super::calendar::Zones;
use super::{Payload, Queue, unexpected};
use crate::error::Error;
use crate::error::input::InvalidInput;
use crate::key::IntoKey;

/// When a schedule adds jobs, and their options.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Schedule(CronSpec);

impl Schedule {
    /// Occurs at the times that match a cron expression in UTC: five fields, or six with seconds.
    pub fn cron(expression: &str) -> Self {
        Self::cron_in(expression, "UTC")
    }

    /// Like [`Schedule::cron`], in a zone of the IANA database. A fixed local time that daylight
    /// saving skips occurs at the end of the gap, and one that it repeats occurs once.
    pub fn cron_in(expression: &str, time_zone: &str) -> Self {
        // Equal expressions must compare equal, or a restart would reset the schedule.
        let expression = expression.split_whitespace().collect::<Vec<_>>().join(" ");
        Self(CronSpec::new(Recurrence::Cron { expression, time_zone: time_zone.trim().into() }))
    }

    /// Occurs at the multiples of an interval since 1970. The interval is at least 1 s.
    pub fn every(interval: Duration) -> Self {
        Self(CronSpec::new(Recurrence::Every(interval.as_millis().try_into().unwrap_or(u64::MAX))))
    }

    /// Sets the key of the jobs.
    pub fn key<M>(mut self, key: impl IntoKey<M>) -> Self {
        self.0.key = Some(key.into_key());
        self
    }

    /// Sets the priority of the jobs.
    pub fn priority(mut self, priority: i8) -> Self {
        self.0.priority = priority;
        self
    }

    /// Adds a job at each occurrence, even while the previous job is unfinished.
    pub fn overlap(mut self) -> Self {
        self.0.overlap = true;
        self
    }
}

impl<T: Payload> Queue<T> {
    /// Creates or replaces the schedule `name`. An unchanged rule keeps its next occurrence, so
    /// every process may call this when it starts. An outage of any length yields one job.
    ///
    /// # Errors
    /// [`Error::Input`] for a bad expression, an unknown zone, an expression without a future
    /// occurrence, or a payload that cannot be encoded. See also [`Queue`].
    pub async fn schedule(&self, name: &str, schedule: Schedule, data: T) -> Result<(), Error> {
        let (Schedule(spec), shared) = (schedule, &self.topic.node.inner.shared);
        if let Recurrence::Cron { expression, time_zone } = &spec.rule {
            let now = Moment::at(shared.clock.wall_ms());
            Zones::of(shared).next(expression, time_zone, now)?;
            // Only a new schedule is refused: the calendar must still evaluate a stored one.
            if let Some(problem) = mistake(expression) {
                return Err(InvalidInput::Cron { expression: expression.clone(), problem }.into());
            }
            if let Some(doubt) = doubt(expression) {
                let text = format!(
                    "schedule {name:?} has the expression {expression:?}, in which {doubt}"
                );
                self.topic.node.warn_of_proc(&text);
            }
        }
        let (name, body) = (Bytes::from(name.to_owned()), data.encode()?);
        self.set_schedule(name, spec, body).await
    }

    /// A full disk refuses the command, which is no error if it would have changed nothing.
    async fn set_schedule(&self, name: Bytes, spec: CronSpec, body: Bytes) -> Result<(), Error> {
        let command = JobCommand::SetCron {
            name: name.clone(),
            spec: spec.clone().into(),
            body: body.clone(),
        };
        let result = self.write(command).await.map(drop);
        if matches!(result, Err(Error::Failed(Failure::DiskFull(_) | Failure::DirectoryLost(_))))
            && let Ok(Some(JobAnswer::Schedules { schedules, .. })) =
                self.query(JobQuery::Schedules { from: name.clone() }).await
            && schedules
                .first()
                .is_some_and(|it| it.name == name && it.spec == spec && it.payload == body)
        {
            return Ok(());
        }
        result
    }

    /// Removes a schedule, but not the jobs that it has added. Returns whether it existed.
    ///
    /// # Errors
    /// See [`Queue`].
    pub async fn unschedule(&self, name: &str) -> Result<bool, Error> {
        self.change(JobCommand::RemoveCron(Bytes::from(name.to_owned()))).await
    }

    /// Lists the queue's schedules, sorted by name.
    ///
    /// # Errors
    /// See [`Queue`].
    pub async fn schedules(&self) -> Result<Vec<ScheduleStatus>, Error> {
        let (mut all, mut from) = (Vec::new(), Some(Bytes::new()));
        while let Some(first) = from.take() {
            match self.query(JobQuery::Schedules { from: first }).await? {
                Some(JobAnswer::Schedules { schedules, next }) => {
                    all.extend(schedules);
                    from = next;
                }
                other => other.map_or(Ok(()), unexpected)?,
            }
        }
        Ok(all)
    }
}
