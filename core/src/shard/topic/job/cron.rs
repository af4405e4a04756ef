//! Schedules, and the rules by which a shard's leader moves them from one *occurrence* to the next.
//! Applying an entry treats an expression and its zone as opaque text, so replicas agree even if
//! their zone rules differ.

use alloc::string::String;
use core::iter::successors;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::command::{JobCommand, problem_of_options};
use crate::shard::topic::command::DELAY_MS_MAX;

/// Returns the first occurrence after a moment, given a cron expression and a time zone. An error
/// describes why there is none.
pub type Calendar = fn(&str, &str, Moment) -> Result<Moment, String>;

/// When a schedule adds jobs, and their options.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CronSpec {
    /// The occurrences.
    pub rule: Recurrence,
    /// The key of its jobs.
    pub key: Option<Bytes>,
    /// The priority of its jobs.
    pub priority: i8,
    /// Whether an occurrence adds a job even while the previous one is unfinished.
    pub overlap: bool,
}

/// The occurrences of a schedule.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Recurrence {
    /// The times that match a cron expression.
    Cron {
        /// Five fields, or six with seconds.
        expression: String,
        /// The name of a zone of the IANA database.
        time_zone: String,
    },
    /// The multiples of this number of milliseconds since 1970; at least 1,000.
    Every(u64),
}

/// A time by the wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Moment {
    /// Milliseconds since 1970.
    pub ms: u64,
    /// For an occurrence of a fixed local time, the seconds by which that time was ahead of UTC. A
    /// leader with other zone rules needs it, or it would repeat the occurrence.
    pub offset: Option<i32>,
}

/// A schedule's rule and times.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Timing {
    /// The occurrences.
    pub rule: Recurrence,
    /// Changes with the rule and with `due`, and is never reused within a topic.
    pub revision: u64,
    /// The last time that was handled.
    pub after: Moment,
    /// The next occurrence, once the leader has computed it.
    pub due: Option<Moment>,
}

/// New times for a schedule. They apply only if its revision is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CronStep {
    pub(super) revision: u64,
    pub(super) after: Moment,
    pub(super) due: Moment,
}

impl CronSpec {
    /// Creates a schedule whose jobs have no key and priority 0, and do not overlap.
    #[must_use]
    pub fn new(rule: Recurrence) -> Self {
        Self { rule, key: None, priority: 0, overlap: false }
    }

    pub(super) fn problem(&self) -> Option<&'static str> {
        match &self.rule {
            Recurrence::Every(ms) if !(1000..=DELAY_MS_MAX).contains(ms) => {
                Some("a schedule's interval below 1 s or above 10 years")
            }
            Recurrence::Cron { expression, time_zone }
                if expression.len().max(time_zone.len()) > TEXT_BYTES_MAX =>
            {
                Some("a cron expression or time zone of more than 255 bytes")
            }
            Recurrence::Every(_) | Recurrence::Cron { .. } => {
                problem_of_options(self.key.as_deref(), self.priority)
            }
        }
    }
}

impl Recurrence {
    /// Returns the first occurrence after a moment.
    ///
    /// # Errors
    /// The calendar cannot evaluate the expression.
    pub fn next(&self, after: Moment, calendar: Calendar) -> Result<Moment, String> {
        let next = match self {
            Self::Cron { expression, time_zone } => calendar(expression, time_zone, after)?,
            &Self::Every(ms) => {
                Moment::at((after.ms / ms.max(1)).saturating_add(1).saturating_mul(ms))
            }
        };
        if next.ms > after.ms { Ok(next) } else { Err("it has no further occurrence".into()) }
    }

    /// Counts the occurrences after a moment, up to `until_ms`. The count of a cron expression ends
    /// at `count_max`, because each occurrence takes an evaluation.
    fn count(&self, after: Moment, until_ms: u64, calendar: Calendar, count_max: usize) -> u32 {
        match *self {
            _ if until_ms <= after.ms => Ok(0),
            Self::Every(ms) => u32::try_from(until_ms / ms.max(1) - after.ms / ms.max(1)),
            Self::Cron { .. } => {
                let all = successors(Some(after), |last| self.next(*last, calendar).ok()).skip(1);
                u32::try_from(all.take(count_max).take_while(|it| it.ms <= until_ms).count())
            }
        }
        .unwrap_or(u32::MAX)
    }
}

impl Moment {
    /// A moment without an offset.
    #[must_use]
    pub fn at(ms: u64) -> Self {
        Self { ms, offset: None }
    }
}

impl Timing {
    /// Returns the command that the schedule `name` needs from a leader whose clock shows
    /// `wall_ms`, if any.
    ///
    /// # Errors
    /// The calendar cannot evaluate the expression.
    pub fn next_command(
        &self,
        name: Bytes,
        wall_ms: u64,
        calendar: Calendar,
    ) -> Result<Option<JobCommand<Bytes>>, String> {
        let step_from = |after| {
            self.rule.next(after, calendar).map(|due| CronStep {
                revision: self.revision,
                after,
                due,
            })
        };
        let present = Moment::at(wall_ms);
        if let Some(due) = self.due.filter(|due| due.ms <= wall_ms) {
            let step = step_from(self.after.max(due))?;
            // An outage of any length yields one job.
            let step = if step.due.ms <= wall_ms { step_from(present)? } else { step };
            return Ok(Some(JobCommand::Fire { name, step }));
        }
        let step = step_from(if self.is_far_ahead(wall_ms) { present } else { self.after })?;
        Ok((Some(step.due) != self.due).then_some(JobCommand::PlanCron { name, step }))
    }

    /// Like [`Timing::next_command`], with the commands of entry version 8. It counts up to
    /// `missed_max` missed occurrences of a cron expression.
    ///
    /// # Errors
    /// The calendar cannot evaluate the expression.
    pub fn next_command_with_recovery(
        &self,
        name: Bytes,
        wall_ms: u64,
        calendar: Calendar,
        missed_max: usize,
    ) -> Result<Option<JobCommand<Bytes>>, String> {
        let command = self.next_command(name.clone(), wall_ms, calendar)?;
        if let Some(JobCommand::Fire { step, .. }) = command
            && let Some(fired) = self.due.max(Some(self.after))
            && let missed @ 1.. = self.rule.count(fired, step.after.ms, calendar, missed_max)
        {
            return Ok(Some(JobCommand::FireLate { name, step, missed }));
        }
        let rewind = |step| JobCommand::RewindCron { name, step };
        Ok(command.or_else(|| self.step_back(wall_ms, calendar).map(rewind)))
    }

    /// The step to the present, if a clock error has moved the schedule past a future occurrence.
    pub(crate) fn step_back(&self, wall_ms: u64, calendar: Calendar) -> Option<CronStep> {
        let after = self.is_ahead_by(CLOCK_SKEW_MS, wall_ms).then_some(Moment::at(wall_ms))?;
        let due = self.rule.next(after, calendar).ok().filter(|due| due.ms <= self.after.ms)?;
        Some(CronStep { revision: self.revision, after, due })
    }

    /// Adopts a step. Only the correction of a clock error lowers `after`: an occurrence would
    /// otherwise fire again under a leader whose clock is slower.
    pub(super) fn advance(&mut self, step: CronStep, revision: u64, wall_ms: u64) {
        self.after =
            if self.is_far_ahead(wall_ms) { step.after } else { self.after.max(step.after) };
        (self.due, self.revision) = (Some(step.due), revision);
    }

    /// Replaces the rule. An occurrence that has passed stays due.
    pub(super) fn change_rule(&mut self, rule: &Recurrence, revision: u64, wall_ms: u64) {
        self.after = self.after.max(Moment::at(wall_ms));
        self.due = self.due.filter(|due| due.ms <= wall_ms);
        (self.rule, self.revision) = (rule.clone(), revision);
    }

    /// When the leader must next act on the schedule.
    pub(super) fn due_ms(&self) -> u64 {
        self.due.map_or(0, |due| due.ms)
    }

    fn is_far_ahead(&self, wall_ms: u64) -> bool {
        self.is_ahead_by(CLOCK_ERROR_MS, wall_ms)
    }

    fn is_ahead_by(&self, ms: u64, wall_ms: u64) -> bool {
        self.after.ms > wall_ms.saturating_add(ms)
    }
}

/// A schedule that is at most this far ahead of the leader's clock waits for that clock.
pub(crate) const CLOCK_SKEW_MS: u64 = 60_000;
const TEXT_BYTES_MAX: usize = 255;
/// A handled time that is further ahead of the leader's clock is reset, so occurrences may repeat.
const CLOCK_ERROR_MS: u64 = 24 * 3600 * 1000;
