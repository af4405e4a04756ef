//! Queries about queues and their responses, as encoded on the wire. Since version 7; add variants
//! only at the end.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::str::FromStr;
use core::{fmt, mem};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::command::{JobTarget, problem_of_key};
use super::cron::{CronSpec, Timing};
use super::options::{KeyLimits, KeySettings, QueueOptions};
use super::view::{Child, ChildPage, JobView, Relations};
use crate::bounded;
use crate::error::Refused;
use crate::extensions::Extensions;
use crate::format;
use crate::shard::topic::headers::Headers;
use crate::shard::topic::id::LogId;
use crate::shard::topic::query::{LISTED_MAX, LastFailure, OpenClaim, Timeouts};

/// A query about the queue that [`TopicQuery::Job`](crate::shard::topic::query::TopicQuery::Job)
/// names. *Retired* queries are refused, like those of a topic.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum JobQuery {
    /// Retired for `Measure`.
    Status,
    /// Retired for `MeasureAll`.
    Queues,
    /// Retired for `Inspect`.
    Get(LogId),
    /// Retired for `List`.
    Jobs {
        /// Only jobs in this state.
        state: Option<JobState>,
        /// Only jobs with this key.
        key: Option<Bytes>,
        /// Where the page begins.
        from: JobCursor,
        /// The `now` of an earlier response. Jobs that died or completed after it are left out.
        until: Option<u64>,
        /// The maximum number of jobs. A replica may return fewer.
        limit: u32,
    },
    /// One page of the keys that have jobs or overrides. Answered with `Keys`.
    Keys {
        /// The first key.
        from: Bytes,
        /// The maximum number of keys. A replica may return fewer.
        limit: u32,
    },
    /// One page of schedules. Answered with `Schedules`.
    Schedules {
        /// The first name.
        from: Bytes,
    },
    /// One page of the schedules of all queues of the shard, ordered by their next occurrence.
    /// Answered with `Due`.
    Due {
        /// The last schedule of the previous page.
        after: Option<Box<DueSchedule>>,
        /// Later occurrences, in milliseconds since 1970, are left out.
        until_ms: u64,
    },
    /// The queue's status. Answered with `Measured`. This and the following queries exist since
    /// version 8.
    Measure,
    /// Lists the shard's queues that follow the named one. Answered with `Measured`.
    MeasureAll,
    /// One page of the dead jobs, without their payloads. Answered with `Jobs`.
    #[non_exhaustive]
    Dead {
        /// Where the page begins.
        from: JobCursor,
        /// The `now` of an earlier response. Jobs that died after it are left out.
        until: Option<u64>,
    },
    /// The queue's status. Answered with `Queues`, or with `LeftTopic` if that applies.
    Remains,
    /// One job. Answered with `Views`. While the queue is indexing, each query for a ref is
    /// answered with `TopicAnswer::Again`.
    Inspect(JobTarget<Bytes>),
    /// One page of jobs. Answered with `Views`.
    #[non_exhaustive]
    List {
        /// Only jobs in this state.
        state: Option<JobState>,
        /// Only jobs with this key.
        key: Option<Bytes>,
        /// Where the page begins.
        from: JobCursor,
        /// The maximum number of jobs.
        limit: u32,
    },
    /// A long poll that is answered like `Inspect` once the job has ended or is missing, and
    /// otherwise with `TopicAnswer::Again`. See also [`NOT_KEPT`](super::command::NOT_KEPT).
    Wait(JobTarget<Bytes>),
    /// One page of a job's children. Answered with `Children`.
    #[non_exhaustive]
    Children {
        /// The job.
        parent: JobTarget<Bytes>,
        /// The index of the first child.
        from: u32,
    },
    /// Notifies the local node that a worker of the queue has started. It replies with `Noted`.
    WorkerStarted,
    /// Likewise for a worker that has stopped.
    WorkerStopped,
    /// All workers that the sender runs for the shard's queues. The leader answers with `Noted`.
    Workers(#[serde(deserialize_with = "bounded::list::<WORKERS_MAX, _, _>")] Vec<QueueWorkers>),
    /// As `List` for dead or completed jobs, beginning with the one that ended last. Since version
    /// 9.
    #[non_exhaustive]
    Newest {
        /// The state.
        state: JobState,
        /// Only jobs with this key.
        key: Option<Bytes>,
        /// Where the page begins.
        from: JobCursor,
        /// The maximum number of jobs.
        limit: u32,
        /// Later fields.
        extensions: Extensions,
    },
    /// The priority of the job that a `Take` would grant now. Answered at once with `Next`. Since
    /// version 12.
    #[non_exhaustive]
    Next {
        /// Later fields.
        extensions: Extensions,
    },
}

/// A queue's topic and proc, and the number of its workers on one node.
pub type QueueWorkers = ((Bytes, Bytes), u32);

/// The response to a [`JobQuery`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum JobAnswer {
    /// One page of queues.
    Queues {
        /// The queues.
        #[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")]
        queues: Vec<QueueStatus>,
        /// Whether more queues follow.
        has_more: bool,
    },
    /// One page of jobs.
    Jobs {
        /// The jobs.
        #[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")]
        jobs: Vec<JobRecord>,
        /// Where the next page begins, unless this is the last.
        next: Option<JobCursor>,
        /// The queue's clock.
        now: u64,
    },
    /// One page of keys.
    Keys {
        /// The keys.
        #[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")]
        keys: Vec<KeyStatus>,
        /// Where the next page begins, unless this is the last.
        next: Option<Bytes>,
    },
    /// One page of schedules.
    Schedules {
        /// The schedules.
        #[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")]
        schedules: Vec<ScheduleStatus>,
        /// Where the next page begins, unless this is the last.
        next: Option<Bytes>,
    },
    /// One page of the shard's schedules.
    Due {
        /// The schedules.
        #[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")]
        schedules: Vec<DueSchedule>,
        /// The occurrence of the first schedule after this page.
        next_ms: Option<u64>,
    },
    /// A queue's response to `TopicQuery::Granted`. Other shared procs use it to set `has_rate`.
    Granted {
        /// The claims, by number. A plain job has no details.
        #[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")]
        claims: Vec<(OpenClaim, Timeouts, Option<Box<JobDetails>>)>,
        /// The number of the first claim that the page does not cover.
        next: u64,
        /// Whether claims must not be read ahead: the queue or a key has a rate, so that an unused
        /// claim would waste a start, or the page holds a last attempt, which a crash would use up.
        has_rate: bool,
    },
    /// As `Queues`, with the usage of each queue. [`JobAnswer::into_queues`] reads both.
    #[non_exhaustive]
    Measured {
        /// The queues.
        #[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")]
        queues: Vec<(QueueStatus, Usage)>,
        /// Whether more queues follow.
        has_more: bool,
    },
    /// The queue is destroyed, but its topic remains, and has received no record since.
    LeftTopic,
    /// As `Jobs`, with the fields of version 8. [`JobAnswer::into_views`] reads both.
    #[non_exhaustive]
    Views {
        /// The jobs.
        #[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")]
        jobs: Vec<JobView>,
        /// Where the next page begins, unless this is the last.
        next: Option<JobCursor>,
        /// The queue's clock.
        now: u64,
    },
    /// One page of children, unless the parent is missing.
    Children(Option<ChildPage>),
    /// As `Granted`, if a job has relations. A node of an earlier version gets `Granted`.
    #[non_exhaustive]
    GrantedRelated {
        /// As in `Granted`.
        #[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")]
        claims: Vec<(OpenClaim, Timeouts, Option<Box<JobDetails>>)>,
        /// As in `Granted`.
        next: u64,
        /// As in `Granted`.
        has_rate: bool,
        /// The relations, by the number of the claim.
        #[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")]
        relations: Vec<(u64, Relations)>,
    },
    /// The response to a notice about workers.
    Noted,
    /// The response to `Next`.
    #[non_exhaustive]
    Next {
        /// The priority at which the queue would grant its next job, if it would grant one.
        priority: Option<i8>,
        /// Later fields.
        extensions: Extensions,
    },
    /// As `GrantedRelated`, if a job is marked as delivered. A node before version 12 gets
    /// `GrantedRelated`.
    #[non_exhaustive]
    GrantedMarked {
        /// As in `Granted`.
        #[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")]
        claims: Vec<(OpenClaim, Timeouts, Option<Box<JobDetails>>)>,
        /// As in `Granted`.
        next: u64,
        /// As in `Granted`.
        has_rate: bool,
        /// As in `GrantedRelated`.
        #[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")]
        relations: Vec<(u64, Relations)>,
        /// The numbers of the claims whose jobs a program has received before.
        #[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")]
        delivered: Vec<u64>,
        /// Later fields.
        extensions: Extensions,
    },
}

/// The state of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum JobState {
    /// Its due time has not come, or it is *blocked*: it has children that have not ended.
    Delayed,
    /// It waits for a worker, or for its key.
    Waiting,
    /// A worker has claimed it.
    Running,
    /// It has failed or was postponed, and waits for its delay to end.
    Retrying,
    /// It has no attempts left, or was cancelled.
    Dead,
    /// It has succeeded.
    Completed,
}

/// What a job has besides its record and its state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobDetails {
    /// The key.
    pub key: Option<Bytes>,
    /// The priority; higher runs first.
    pub priority: i8,
    /// When a delayed or retrying job is due, in milliseconds since 1970.
    pub due_ms: Option<u64>,
    /// The name of the schedule that added the job, and the occurrence in milliseconds since 1970.
    pub schedule: Option<(Bytes, u64)>,
    /// Why the last failed attempt failed.
    pub last_error: Option<LastFailure>,
}

/// A job with its payload.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobRecord {
    /// The id.
    pub id: LogId,
    /// The state.
    pub state: JobState,
    /// The number of failed attempts.
    pub attempts: u32,
    /// The key, priority, due time, schedule and last error.
    pub details: JobDetails,
    /// The headers.
    pub headers: Headers,
    /// The payload.
    pub payload: Bytes,
}

/// A position in a list of jobs. The default is the start. Its text form is opaque.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct JobCursor {
    pub(super) time: u64,
    pub(super) seq: u64,
}

/// The state of a queue.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct QueueStatus {
    /// The name of the queue, which is that of its topic.
    pub name: Bytes,
    /// The name of its proc.
    pub proc: Bytes,
    /// The options.
    pub options: QueueOptions,
    /// Whether the queue is paused.
    pub is_paused: bool,
    /// The number of jobs in each state.
    pub counts: JobCounts,
    /// Counters since the queue was created.
    pub totals: JobTotals,
    /// When the longest wait for a worker began, in milliseconds since 1970. It ignores jobs that
    /// wait for their key, and is `None` during a pause.
    pub waiting_since_ms: Option<u64>,
    /// The number of schedules.
    pub schedules: u32,
    /// The earliest occurrence that a schedule has not handled, in milliseconds since 1970.
    pub next_occurrence_ms: Option<u64>,
    /// The size of the payloads and headers that the queue and its topic keep, without results.
    #[serde(skip)]
    pub bytes: Option<u64>,
    /// The oldest job that is waiting, running or retrying. A job behind over
    /// 1,000 other retained records may be missed until retention has passed those.
    #[serde(skip)]
    pub oldest_job: Option<LogId>,
    /// How many of the dead jobs in `counts` were cancelled.
    #[serde(skip)]
    pub cancelled: u64,
    /// The number of workers. One that has crashed counts for up to 30 s. `None` for 15 s after an
    /// election, and if the shard's leader knows too many.
    #[serde(skip)]
    pub workers: Option<u32>,
}

/// The fields of a [`QueueStatus`] that version 8 added, as encoded on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Usage {
    pub(super) bytes: u64,
    pub(super) oldest_job: Option<LogId>,
    pub(super) cancelled: u64,
    /// The leader's node sets it.
    pub(crate) workers: Option<u32>,
}

/// A number of jobs for each [`JobState`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
#[expect(missing_docs, reason = "`JobState` describes each field")]
pub struct JobCounts {
    pub delayed: u64,
    pub waiting: u64,
    pub running: u64,
    pub retrying: u64,
    pub dead: u64,
    pub completed: u64,
}

/// The counters of a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobTotals {
    /// The jobs that have completed.
    pub completed: u64,
    /// The attempts that have failed or timed out.
    pub failed: u64,
    /// The jobs that have died.
    pub dead: u64,
    /// The occurrences that added no job: they were missed, or the last job was unfinished.
    pub skipped: u64,
}

/// The state of a key.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyStatus {
    /// The key.
    pub key: Bytes,
    /// The number of its waiting jobs.
    pub waiting: u64,
    /// The number of its running jobs.
    pub running: u64,
    /// The number of its retrying jobs.
    pub retrying: u64,
    /// The limits in force.
    pub limits: KeyLimits,
    /// The limits that the key overrides.
    pub overrides: KeySettings,
    /// Whether the key is paused.
    pub is_paused: bool,
}

/// The state of a schedule.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ScheduleStatus {
    /// The name.
    pub name: Bytes,
    /// When it adds jobs, and their options.
    pub spec: CronSpec,
    /// The payload of its jobs.
    pub payload: Bytes,
    /// The next occurrence in milliseconds since 1970; `None` until the leader has computed it.
    pub next_ms: Option<u64>,
    /// The job that it added last.
    pub last_job: Option<LogId>,
    /// The number of jobs that it has added.
    pub added: u64,
    /// The occurrences that added no job: they were missed, or the last job was unfinished.
    pub skipped: u64,
}

/// What the shard's leader needs to know of a schedule.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DueSchedule {
    /// The queue's topic.
    pub topic: Bytes,
    /// The queue's proc.
    pub proc: Bytes,
    /// The schedule's name.
    pub name: Bytes,
    /// Its rule and its times.
    pub timing: Timing,
}

impl JobQuery {
    /// Returns the query [`JobQuery::Dead`].
    #[must_use]
    pub fn dead(from: JobCursor, until: Option<u64>) -> Self {
        Self::Dead { from, until }
    }

    /// Returns the query [`JobQuery::List`].
    #[must_use]
    pub fn list(state: Option<JobState>, key: Option<Bytes>, from: JobCursor, limit: u32) -> Self {
        Self::List { state, key, from, limit }
    }

    /// Returns the query [`JobQuery::Newest`].
    #[must_use]
    pub fn newest(state: JobState, key: Option<Bytes>, from: JobCursor, limit: u32) -> Self {
        Self::Newest { state, key, from, limit, extensions: Extensions::default() }
    }

    /// Returns the query [`JobQuery::Children`].
    #[must_use]
    pub fn children(parent: JobTarget<Bytes>, from: u32) -> Self {
        Self::Children { parent, from }
    }

    /// The query for the priority of the next job.
    #[must_use]
    pub fn next() -> Self {
        Self::Next { extensions: Extensions::default() }
    }

    /// The cluster version that this query needs.
    pub(crate) fn since(&self) -> u8 {
        if let Self::Next { extensions } = self {
            return extensions.since(&[]).max(format::TAKING);
        }
        let Self::Newest { extensions, .. } = self else { return format::AUTOMATIC };
        extensions.since(&[]).max(format::AUTOMATIC)
    }

    /// Describes why an application may not send the query.
    #[expect(clippy::wildcard_enum_match_arm, reason = "all other queries take any argument")]
    pub(crate) fn problem(&self) -> Option<&'static str> {
        match self {
            Self::Newest { state, .. } if !state.is_finished() => {
                Some("a list of the newest jobs without the state dead or completed: select one")
            }
            Self::List { key, .. } | Self::Newest { key, .. } => problem_of_key(key.as_ref()?),
            Self::Workers(_) => Some("a list of workers, which is reserved for internal use"),
            _ => self.target()?.problem(),
        }
    }

    pub(super) fn target(&self) -> Option<JobTarget<&[u8]>> {
        let (Self::Inspect(target) | Self::Wait(target) | Self::Children { parent: target, .. }) =
            self
        else {
            return None;
        };
        Some(target.borrowed())
    }

    /// Whether the query involves the counts of workers, which only the leader has.
    pub(crate) fn needs_leader(&self) -> bool {
        matches!(self, Self::Measure | Self::MeasureAll | Self::Workers(_))
    }

    /// Whether the response may carry payloads.
    pub(crate) fn reads_payloads(&self) -> bool {
        matches!(self, Self::List { .. } | Self::Newest { .. } | Self::Schedules { .. })
            || self.target().is_some()
    }

    /// Whether no supported release sends the query.
    pub(super) fn is_retired(&self) -> bool {
        matches!(self, Self::Status | Self::Queues | Self::Get(_) | Self::Jobs { .. })
    }

    /// Whether the query is about all queues of a shard.
    pub(crate) fn is_of_shard(&self) -> bool {
        matches!(self, Self::MeasureAll | Self::Due { .. })
    }
}

impl JobAnswer {
    /// Converts `Measured` into `Queues`, whose statuses then have their usage.
    #[must_use]
    pub fn into_queues(self) -> Self {
        let Self::Measured { queues, has_more } = self else { return self };
        let queues = queues.into_iter().map(|(status, usage)| QueueStatus {
            bytes: Some(usage.bytes),
            oldest_job: usage.oldest_job,
            cancelled: usage.cancelled,
            workers: usage.workers,
            ..status
        });
        Self::Queues { queues: queues.collect(), has_more }
    }

    /// Converts `Jobs` into `Views`.
    #[must_use]
    pub fn into_views(self) -> Self {
        let Self::Jobs { jobs, next, now } = self else { return self };
        Self::Views { jobs: jobs.into_iter().map(JobView::from).collect(), next, now }
    }

    /// Converts `GrantedMarked` into `GrantedRelated`, and returns the marked claims.
    pub fn take_marks(&mut self) -> Vec<u64> {
        let Self::GrantedMarked { claims, next, has_rate, relations, delivered, .. } = self else {
            return Vec::new();
        };
        let delivered = mem::take(delivered);
        let (claims, relations) = (mem::take(claims), mem::take(relations));
        *self = Self::GrantedRelated { claims, next: *next, has_rate: *has_rate, relations };
        delivered
    }

    /// Converts `GrantedRelated` into `Granted`, and returns the relations.
    pub fn take_relations(&mut self) -> Vec<(u64, Relations)> {
        let Self::GrantedRelated { claims, next, has_rate, relations } = self else {
            return Vec::new();
        };
        let relations = mem::take(relations);
        *self = Self::Granted { claims: mem::take(claims), next: *next, has_rate: *has_rate };
        relations
    }

    /// Estimates the memory that the response holds.
    pub(crate) fn size(&self) -> usize {
        match self {
            Self::Queues { queues, .. } => {
                queues.iter().map(|it| size_of_val(it) + it.name.len() + it.proc.len()).sum()
            }
            Self::Measured { queues, .. } => {
                queues.iter().map(|it| size_of_val(it) + it.0.name.len() + it.0.proc.len()).sum()
            }
            Self::LeftTopic | Self::Noted | Self::Next { .. } | Self::Children(None) => 0,
            Self::Children(Some(page)) => page.children.iter().map(Child::size).sum(),
            Self::Views { jobs, .. } => jobs.iter().map(JobView::size).sum(),
            Self::Jobs { jobs, .. } => jobs.iter().map(JobRecord::size).sum(),
            Self::Keys { keys, .. } => keys.iter().map(|it| size_of_val(it) + it.key.len()).sum(),
            Self::Schedules { schedules, .. } => {
                schedules.iter().map(|it| size_of_val(it) + it.payload.len()).sum()
            }
            Self::Due { schedules, .. } => size_of_val(&**schedules),
            Self::Granted { claims, .. }
            | Self::GrantedRelated { claims, .. }
            | Self::GrantedMarked { claims, .. } => {
                let size = |it: &(OpenClaim, _, Option<Box<JobDetails>>)| {
                    size_of_val(it) + it.0.page.size() + it.2.as_ref().map_or(0, |it| it.size())
                };
                claims.iter().map(size).sum()
            }
        }
    }
}

impl JobState {
    /// All states, in the order of a job's life.
    pub const ALL: [Self; 6] =
        [Self::Delayed, Self::Waiting, Self::Running, Self::Retrying, Self::Dead, Self::Completed];

    /// The state's name in lower case.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Delayed => "delayed",
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Retrying => "retrying",
            Self::Dead => "dead",
            Self::Completed => "completed",
        }
    }

    pub(super) fn is_active(self) -> bool {
        matches!(self, Self::Waiting | Self::Running | Self::Retrying)
    }

    /// Whether the job is dead or completed.
    #[must_use]
    pub fn is_finished(self) -> bool {
        matches!(self, Self::Dead | Self::Completed)
    }
}

impl JobCounts {
    /// The number of jobs in a state.
    #[must_use]
    pub fn of(mut self, state: JobState) -> u64 {
        *self.of_mut(state)
    }

    pub(super) fn of_mut(&mut self, state: JobState) -> &mut u64 {
        match state {
            JobState::Delayed => &mut self.delayed,
            JobState::Waiting => &mut self.waiting,
            JobState::Running => &mut self.running,
            JobState::Retrying => &mut self.retrying,
            JobState::Dead => &mut self.dead,
            JobState::Completed => &mut self.completed,
        }
    }
}

impl JobDetails {
    fn size(&self) -> usize {
        let error =
            if let Some(LastFailure::Error(text)) = &self.last_error { text.len() } else { 0 };
        size_of_val(self) + self.key.as_ref().map_or(0, Bytes::len) + error
    }
}

impl JobRecord {
    pub(super) fn size(&self) -> usize {
        size_of_val(self) + self.details.size() + self.headers.encoded().len() + self.payload.len()
    }
}

impl fmt::Display for JobState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for JobState {
    type Err = Refused;

    fn from_str(text: &str) -> Result<Self, Refused> {
        let what = "a job's state: write delayed, waiting, running, retrying, dead or completed";
        Self::ALL.into_iter().find(|state| state.name() == text).ok_or(Refused::Invalid { what })
    }
}

impl fmt::Display for JobCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.time, self.seq)
    }
}

impl FromStr for JobCursor {
    type Err = Refused;

    fn from_str(text: &str) -> Result<Self, Refused> {
        let numbers = text.split_once('.').and_then(|(a, b)| a.parse().ok().zip(b.parse().ok()));
        let what = "a cursor: pass the one that the previous page returned";
        numbers.map(|(time, seq)| Self { time, seq }).ok_or(Refused::Invalid { what })
    }
}

/// The maximum number of pairs of a node and a queue whose workers one member counts.
pub(crate) const WORKERS_MAX: usize = 65_536;
