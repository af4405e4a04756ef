//! The commands of queues, as encoded in the Raft log and on the wire. Since entry version 7; add
//! variants only at the end.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::attempt::{Attempt, Cause};
use super::cron::{CronSpec, CronStep};
use super::options::{KeySettings, QueueSettings};
use crate::bounded;
use crate::format;
use crate::ids::len_usize;
use crate::shard::partition::VALUE_BYTES_MAX;
use crate::shard::topic::command::{
    DEDUPE_KEY_BYTES_MAX, DEDUPE_WINDOW_MAX, DELAY_MS_MAX, Dedupe, Due, TopicError,
};
use crate::shard::topic::headers::{ERROR_BYTES_MAX, are_headers};
use crate::shard::topic::id::{ClaimId, LogId, is_proc, is_subscription, is_topic};
use crate::shard::ttl::LIFE_MAX;

/// A command on a queue. `Add` and `Fire` wait for the lock on the topic's end. Every command but
/// `Report` fails as `Locked` while a prepared transaction changes the queue's proc.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound(deserialize = "B: Deserialize<'de>"))]
#[non_exhaustive]
pub enum JobCommand<B> {
    /// Adds jobs, and creates the queue if necessary. Answered with `Published`, whose count omits
    /// children. A ref is refused with [`NOT_KEPT`] if the queue does not keep its ended jobs.
    Add {
        /// The jobs; at least one.
        #[serde(deserialize_with = "bounded::list::<JOBS_MAX, _, _>")]
        jobs: Vec<NewJob<B>>,
        /// As in `TopicCommand::Publish`.
        dedupe: Option<Dedupe<B>>,
    },
    /// Changes the queue's options. Answered with `Done`.
    Configure {
        /// The options.
        settings: Box<QueueSettings>,
        /// Pauses or resumes the queue.
        paused: Option<bool>,
        /// Whether a missing queue is created. A full disk refuses the command if this is set.
        creates: bool,
    },
    /// Ends the claim of a job that has not completed. Answered with `Done`, or with
    /// `Cancelled(true)` if the job was cancelled meanwhile.
    Finish {
        /// The claim.
        id: ClaimId,
        /// What happens to the job.
        failure: JobFailure,
        /// The error, in UTF-8. A postponement ignores it.
        error: B,
    },
    /// Makes a delayed, retrying or dead job wait for a worker. Answered with `Changed`.
    Retry(LogId),
    /// Removes a job that is not running. Answered with `Changed`.
    Remove(LogId),
    /// Overrides the limits of a key, and creates the queue if necessary. Answered with `Done`.
    SetKey {
        /// The key.
        key: B,
        /// The limits.
        settings: KeySettings,
        /// Pauses or resumes the key.
        paused: Option<bool>,
    },
    /// Removes the overrides and the pause of a key. Answered with `Changed`.
    ResetKey(B),
    /// Creates or replaces a schedule, and creates the queue if necessary. Answered with `Done`.
    SetCron {
        /// The schedule's name.
        name: B,
        /// When it adds jobs, and their options.
        spec: Box<CronSpec>,
        /// The payload of its jobs.
        body: B,
    },
    /// Removes a schedule. Answered with `Changed`.
    RemoveCron(B),
    /// Sets the next occurrence of a schedule. Answered with `Changed`.
    PlanCron {
        /// The schedule's name.
        name: B,
        /// The new times.
        step: CronStep,
    },
    /// Adds the job of an occurrence that has passed, and sets the next one. Answered with
    /// `Changed`.
    Fire {
        /// The schedule's name.
        name: B,
        /// The new times.
        step: CronStep,
    },
    /// Returns a claim whose handler has not begun, and delays its records. They keep their counts
    /// of attempts and of timeouts, and rates are refunded. A shared proc does not become a queue
    /// by this command. Answered with `Done`. Since entry version 8.
    #[non_exhaustive]
    Defer {
        /// The claim.
        id: ClaimId,
        /// The delay in nanoseconds.
        delay: u64,
    },
    /// Like `Fire`, if later occurrences have passed too. Since entry version 8.
    #[non_exhaustive]
    FireLate {
        /// The schedule's name.
        name: B,
        /// The new times.
        step: CronStep,
        /// The number of those occurrences.
        missed: u32,
    },
    /// Moves a schedule back to the present after a clock error. Answered with `Changed`. Since
    /// entry version 8.
    #[non_exhaustive]
    RewindCron {
        /// The schedule's name.
        name: B,
        /// The new times.
        step: CronStep,
    },
    /// Records the start of an attempt, with its progress or its result. Answered with `Done`. This
    /// and the following commands exist since entry version 8.
    #[non_exhaustive]
    Report {
        /// The attempt.
        attempt: Box<Attempt<B>>,
        /// Replaces the progress.
        progress: Option<B>,
        /// *Stages* a result: an ack of the claim publishes it, and any other end deletes it.
        result: Option<B>,
    },
    /// Acks a claim, and publishes its job's result. Answered with `Done`.
    #[non_exhaustive]
    Complete {
        /// The attempt.
        attempt: Box<Attempt<B>>,
        /// The result.
        result: B,
    },
    /// Like `Finish`, and adds a counted attempt to the job's failures.
    #[non_exhaustive]
    Fail {
        /// The attempt.
        attempt: Box<Attempt<B>>,
        /// What happens to the job.
        failure: JobFailure,
        /// The error.
        cause: Box<Cause<B>>,
    },
    /// Cancels an unfinished job with its children. Answered with `Changed`, which is also true
    /// for a job that was cancelled before.
    Cancel(JobTarget<B>),
    /// Like `Retry`, for the job with this ref.
    RetryRef(B),
    /// Like `Remove`, for the job with this ref.
    RemoveRef(B),
}

/// How a call names a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum JobTarget<B> {
    /// By its id.
    Id(LogId),
    /// By its *ref*: a name that is unique among a queue's unfinished and kept jobs.
    Ref(B),
}

/// A job to add.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct NewJob<B> {
    /// The payload.
    pub body: B,
    /// The [encoded](crate::shard::topic::headers::Headers::encoded) headers.
    pub headers: B,
    /// The key, if any.
    pub key: Option<B>,
    /// The priority; higher runs first.
    pub priority: i8,
    /// When the job begins to wait for a worker; `None`: at once.
    pub due: Option<Due>,
    /// The ref. Since entry version 8.
    pub reference: Option<B>,
    /// Makes the job the parent of this number of jobs, which follow it. Since entry version 8.
    pub children: Option<u32>,
}

/// How an attempt ends without completing its job. Times are nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum JobFailure {
    /// Counts an attempt. The job is retried after this delay, or else after the backoff.
    Retry(Option<u64>),
    /// Counts an attempt, and makes the job dead.
    Permanent,
    /// Counts nothing. The job is retried after this delay.
    Postponed(u64),
}

impl<B> JobCommand<B> {
    /// Creates a [`JobCommand::Defer`].
    #[must_use]
    pub fn defer(id: ClaimId, delay: u64) -> Self {
        Self::Defer { id, delay }
    }

    /// The lowest entry version that supports the command.
    pub(crate) fn since(&self) -> u8 {
        match self {
            Self::Add { jobs, .. } => jobs_since(jobs),
            Self::Configure { .. }
            | Self::Finish { .. }
            | Self::Retry(_)
            | Self::Remove(_)
            | Self::SetKey { .. }
            | Self::ResetKey(_)
            | Self::SetCron { .. }
            | Self::RemoveCron(_)
            | Self::PlanCron { .. }
            | Self::Fire { .. } => format::QUEUES,
            Self::Defer { .. } => format::DEFERS_CLAIMS,
            Self::FireLate { .. } | Self::RewindCron { .. } => format::REWINDS_SCHEDULES,
            Self::Report { .. } | Self::Complete { .. } | Self::Fail { .. } => format::JOB_REPORTS,
            Self::Cancel(_) => format::CANCELS_JOBS,
            Self::RetryRef(_) | Self::RemoveRef(_) => format::JOB_RELATIONS,
        }
    }

    /// Converts a `Fail` to a `Finish`, for a full disk.
    pub(crate) fn without_details(self) -> Self {
        let Self::Fail { attempt, failure, cause } = self else { return self };
        Self::Finish { id: attempt.id, failure, error: cause.error }
    }

    /// Whether the command may append a record.
    #[must_use]
    pub fn appends(&self) -> bool {
        matches!(self, Self::Add { .. } | Self::Fire { .. } | Self::FireLate { .. })
    }

    /// Whether the command moves a schedule, which only a shard's leader may do.
    #[must_use]
    pub fn is_cron_step(&self) -> bool {
        matches!(
            self,
            Self::PlanCron { .. }
                | Self::Fire { .. }
                | Self::FireLate { .. }
                | Self::RewindCron { .. }
        )
    }

    /// Whether the command creates a missing queue.
    #[must_use]
    pub fn creates(&self) -> bool {
        if let Self::SetKey { settings, paused, .. } = self {
            return *settings != KeySettings::new() || *paused == Some(true);
        }
        matches!(
            self,
            Self::Add { .. } | Self::Configure { creates: true, .. } | Self::SetCron { .. }
        )
    }
}

impl<B: AsRef<[u8]>> JobCommand<B> {
    /// The approximate size of the command's data in bytes.
    #[must_use]
    pub fn weight(&self) -> usize {
        match self {
            Self::Add { jobs, .. } => jobs.iter().map(NewJob::weight).sum(),
            Self::Finish { error: data, .. }
            | Self::SetCron { body: data, .. }
            | Self::Complete { result: data, .. } => data.as_ref().len(),
            Self::Report { progress, result, .. } => {
                progress.iter().chain(result).map(|data| data.as_ref().len()).sum()
            }
            Self::Fail { cause, .. } => cause.error.as_ref().len() + cause.stack.as_ref().len(),
            Self::Configure { .. }
            | Self::Cancel(_)
            | Self::RetryRef(_)
            | Self::RemoveRef(_)
            | Self::Defer { .. }
            | Self::Retry(_)
            | Self::Remove(_)
            | Self::SetKey { .. }
            | Self::ResetKey(_)
            | Self::RemoveCron(_)
            | Self::PlanCron { .. }
            | Self::Fire { .. }
            | Self::FireLate { .. }
            | Self::RewindCron { .. } => 0,
        }
    }

    /// The job that the command retries, removes or cancels.
    #[expect(clippy::wildcard_enum_match_arm, reason = "no other command names a job")]
    pub(super) fn target(&self) -> Option<JobTarget<&[u8]>> {
        match self {
            Self::Retry(id) | Self::Remove(id) => Some(JobTarget::Id(*id)),
            Self::RetryRef(name) | Self::RemoveRef(name) => Some(JobTarget::Ref(name.as_ref())),
            Self::Cancel(target) => Some(target.borrowed()),
            _ => None,
        }
    }

    /// Describes the first violation of the limits that all replicas share.
    pub(crate) fn problem(&self) -> Option<&'static str> {
        let unless = |holds: bool, what| (!holds).then_some(what);
        match self {
            Self::Add { jobs, dedupe } => {
                let is_valid = dedupe.as_ref().is_none_or(|Dedupe { key, window }| {
                    (1..=DEDUPE_KEY_BYTES_MAX).contains(&key.as_ref().len())
                        && (1..=DEDUPE_WINDOW_MAX).contains(window)
                });
                let what = "a deduplication key: give 1 to 255 bytes, and a window of up to 24 h";
                let relations = || problem_of_addition(jobs, dedupe.is_some());
                problem_of_jobs(jobs).or(unless(is_valid, what)).or_else(relations)
            }
            Self::Configure { settings, .. } => settings.problem(),
            Self::Finish { failure, error, .. } => failure
                .problem()
                .or(unless(error.as_ref().len() <= ERROR_BYTES_MAX, "an error above 1 KiB")),
            Self::Defer { delay, .. } => {
                unless(*delay <= LIFE_MAX, "a delay of more than 10 years")
            }
            Self::Report { attempt, progress, result } => {
                attempt.problem(progress.as_ref(), result.as_ref())
            }
            Self::Complete { attempt, result } => attempt.problem(None, Some(result)),
            Self::Fail { attempt, failure, cause } => {
                attempt.problem(None, None).or(failure.problem()).or(cause.problem())
            }
            Self::Retry(_) | Self::Remove(_) => None,
            Self::Cancel(target) => target.problem(),
            Self::RetryRef(name) | Self::RemoveRef(name) => problem_of_ref(name.as_ref()),
            Self::SetKey { key, settings, .. } => {
                problem_of_key(key.as_ref()).or(settings.problem())
            }
            Self::ResetKey(key) => problem_of_key(key.as_ref()),
            Self::SetCron { name, spec, body } => {
                let fits = body.as_ref().len() <= TEMPLATE_BYTES_MAX;
                let size = unless(fits, "a schedule's payload of more than 64 KiB");
                problem_of_schedule(name.as_ref()).or(spec.problem()).or(size)
            }
            Self::RemoveCron(name) => problem_of_schedule(name.as_ref()),
            Self::PlanCron { name, step }
            | Self::Fire { name, step }
            | Self::FireLate { name, step, .. }
            | Self::RewindCron { name, step } => {
                let order = unless(step.after.ms < step.due.ms, "an occurrence in the past");
                problem_of_schedule(name.as_ref()).or(order)
            }
        }
    }
}

impl JobFailure {
    fn problem(self) -> Option<&'static str> {
        matches!(self, Self::Retry(Some(time)) | Self::Postponed(time) if time > LIFE_MAX)
            .then_some("a delay of more than 10 years")
    }
}

impl<B: AsRef<[u8]>> JobTarget<B> {
    pub(super) fn borrowed(&self) -> JobTarget<&[u8]> {
        match self {
            Self::Id(id) => JobTarget::Id(*id),
            Self::Ref(name) => JobTarget::Ref(name.as_ref()),
        }
    }

    pub(crate) fn problem(&self) -> Option<&'static str> {
        if let Self::Ref(name) = self { problem_of_ref(name.as_ref()) } else { None }
    }
}

impl<B> NewJob<B> {
    /// Whether the job has a field of version 8.
    pub(super) fn is_extended(&self) -> bool {
        self.reference.is_some() || self.children.is_some()
    }
}

impl<B: AsRef<[u8]>> NewJob<B> {
    /// The approximate size in bytes.
    #[must_use]
    pub fn weight(&self) -> usize {
        let parts = [&self.body, &self.headers].into_iter().chain(&self.key).chain(&self.reference);
        parts.map(|part| part.as_ref().len() + 1).sum()
    }
}

/// The name of a queue's proc, unless the application has chosen another.
#[must_use]
pub fn default_proc(topic: &[u8]) -> Vec<u8> {
    [DEFAULT_PREFIX.as_bytes(), topic].concat()
}

pub(crate) fn problem_of_names(topic: &[u8], proc: &[u8]) -> Option<&'static str> {
    let what = "a queue's name: use up to 249 letters, digits and _-.:, perhaps after {partition}";
    if !is_topic(topic) || (!is_proc(proc) && proc.starts_with(DEFAULT_PREFIX.as_bytes())) {
        return Some(what);
    }
    (!is_proc(proc) || is_subscription(proc))
        .then_some("a proc's name: use 1 to 255 bytes, without @, control characters or a first ~")
}

/// The lowest entry version that supports these jobs.
pub(crate) fn jobs_since<B>(jobs: &[NewJob<B>]) -> u8 {
    if jobs.iter().any(NewJob::is_extended) { format::JOB_RELATIONS } else { format::QUEUES }
}

pub(crate) fn problem_of_jobs<B: AsRef<[u8]>>(jobs: &[NewJob<B>]) -> Option<&'static str> {
    if jobs.iter().any(|job| job.children > Some(CHILDREN_MAX)) {
        return Some("more than 999 children: let the parent add the next batch");
    }
    if !(1..=JOBS_MAX).contains(&jobs.len()) {
        return Some(
            "no jobs, or more than 1,000 including children, in one call: add them in several calls",
        );
    }
    jobs.iter().enumerate().find_map(|(index, job)| {
        if job.body.as_ref().len() > VALUE_BYTES_MAX || !are_headers(job.headers.as_ref()) {
            return Some("a job's payload or headers: they are too large");
        }
        if matches!(job.due, Some(Due::After(delay)) if delay > DELAY_MS_MAX) {
            return Some("a delay of more than 10 years");
        }
        problem_of_options(job.key.as_ref().map(B::as_ref), job.priority)
            .or_else(|| problem_of_ref(job.reference.as_ref()?.as_ref()))
            .or_else(|| problem_of_family(job, &jobs[index + 1..]))
    })
}

fn problem_of_family<B>(parent: &NewJob<B>, following: &[NewJob<B>]) -> Option<&'static str> {
    let Some(children) = following.get(..len_usize(parent.children?.into())) else {
        return Some("a parent that its children do not follow");
    };
    if parent.due.is_some() {
        return Some("a delay for a job with children: delay the children");
    }
    let what = "a child with a ref or children: let the parent add such a job";
    children.iter().any(NewJob::is_extended).then_some(what)
}

/// The rules of `Add` alone, whose receipt can describe only one duplicate or one family.
fn problem_of_addition<B>(jobs: &[NewJob<B>], has_dedupe: bool) -> Option<&'static str> {
    let extended = jobs.iter().find(|job| job.is_extended())?;
    if len_usize(extended.children.unwrap_or(0).into()) + 1 < jobs.len() {
        return Some("a ref or children among several jobs: add them singly, or in a transaction");
    }
    let what = "both a ref and a deduplication key: a ref already prevents duplicates";
    (has_dedupe && extended.reference.is_some()).then_some(what)
}

pub(super) fn problem_of_ref(name: &[u8]) -> Option<&'static str> {
    (!(1..=KEY_BYTES_MAX).contains(&name.len())).then_some("a job's ref: use 1 to 255 bytes")
}

pub(super) fn problem_of_options(key: Option<&[u8]>, priority: i8) -> Option<&'static str> {
    let priority = (!PRIORITIES.contains(&priority)).then_some("a priority outside -5 to 5");
    key.and_then(problem_of_key).or(priority)
}

pub(crate) fn problem_of_key(key: &[u8]) -> Option<&'static str> {
    (!(1..=KEY_BYTES_MAX).contains(&key.len())).then_some("a job's key: use 1 to 255 bytes")
}

pub(super) fn problem_of_schedule(name: &[u8]) -> Option<&'static str> {
    let is_valid = (1..=KEY_BYTES_MAX).contains(&name.len()) && str::from_utf8(name).is_ok();
    (!is_valid).then_some("a schedule's name: use 1 to 255 bytes of UTF-8")
}

/// How a queue that does not keep its ended jobs refuses a ref or a wait. No addition or wait has
/// this error for another reason, and `TopicError` is closed.
pub const NOT_KEPT: TopicError = TopicError::Collected;
/// The maximum number of children of a job. With their parent they must fit in one `Add`
/// ([`JOBS_MAX`]).
pub const CHILDREN_MAX: u32 = 999;
/// What precedes the topic's name in the default name of a queue's proc.
pub const DEFAULT_PREFIX: &str = "queue:";
/// The maximum number of jobs in one `Add`.
pub const JOBS_MAX: usize = 1000;
/// The maximum length of a job's key or ref, and of a schedule's name, in bytes.
pub const KEY_BYTES_MAX: usize = 255;
/// The priorities of jobs.
pub const PRIORITIES: RangeInclusive<i8> = -5..=5;
/// The maximum size of a schedule's payload in bytes.
pub const TEMPLATE_BYTES_MAX: usize = 64 << 10;
