//! Queries about topics and procs and their responses, as encoded on the wire. Frozen since version
//! 4; add variants only at the end.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;
use core::ops::{Bound, Range};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::command::{LOGS_MAX, ProcRules, Retention, TopicError};
use super::headers::Headers;
use super::id::{ClaimId, LogId, Offset, Position};
use super::job::query::{JobAnswer, JobQuery};
use super::options::Backoff;
use crate::bounded;

/// A query about the topic that [`Query::Topic`](crate::shard::command::Query::Topic) names.
///
/// A long poll is answered when an applied entry satisfies it, or with `Again` after a few seconds.
/// A long poll does not wait for prepared transactions, so it may miss a very recent commit.
///
/// No supported release sends a *retired* query. It only keeps its position, and is refused with
/// `WrongKind`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TopicQuery {
    /// Retired for `Page`.
    Range {
        /// The bound on the side of older records.
        from: Bound<Position>,
        /// The bound on the side of newer records.
        to: Bound<Position>,
        /// Whether to return the newest record first.
        reverse: bool,
        /// The maximum number of records on the page. A replica may return fewer.
        limit: u32,
    },
    /// Retired for `Follow`.
    Tail {
        /// The `seq` of the first record to return.
        from: u64,
        /// The maximum number of records on the page.
        limit: u32,
    },
    /// The statistics of the topic. Answered with `Topic`.
    Info,
    /// Retired for `Poll`.
    Next {
        /// The name of the proc.
        name: Bytes,
        /// The maximum number of records.
        count: u32,
        /// If set, the query is a long poll. It waits while the proc's `Idle` state equals this
        /// value.
        known: Option<Idle>,
    },
    /// The state of a proc. Answered with `Proc`.
    Proc {
        /// The name of the proc.
        name: Bytes,
        /// Whether the query waits until [`ProcInfo::is_done`].
        waits: bool,
    },
    /// Finds the topic of a proc. The query's `topic` field holds the proc's name. Answered with
    /// `Found`.
    Find,
    /// Retired for `DescribeAll`.
    Topics,
    /// Retired for `InspectAll`.
    Procs {
        /// The name of the last proc received; empty to start at the topic's first proc.
        after: Bytes,
    },
    /// One page of a range. Answered with `Records`.
    Page {
        /// The bound on the side of older records.
        from: Bound<Position>,
        /// The bound on the side of newer records.
        to: Bound<Position>,
        /// Whether to return the newest record first.
        reverse: bool,
        /// The maximum number of records on the page.
        limit: u32,
    },
    /// Reads records starting at `from`. Waits until the first of them is appended, even if the
    /// topic does not exist yet. Answered with `Records`, or refused with `Deleted`.
    Follow {
        /// The `seq` of the first record to return.
        from: u64,
        /// The maximum number of records on the page.
        limit: u32,
        /// The `generation` from the previous response. If it is `None`, the query does not wait.
        generation: Option<u64>,
    },
    /// The next records of a proc. A serial proc answers with `Offered` or `Idle`, and a shared
    /// proc with `Shared`.
    Poll {
        /// The name of the proc.
        name: Bytes,
        /// The maximum number of records.
        count: u32,
        /// If set, the query waits while the proc's `Idle` state equals this value.
        known: Option<Idle>,
    },
    /// As `Proc`, without waiting. Answered with `Status`.
    Inspect {
        /// The name of the proc.
        name: Bytes,
    },
    /// Lists the shard's procs, starting after the proc `after` of the topic named in the query.
    /// Answered with `Statuses`.
    InspectAll {
        /// The name of the last proc received; empty to start at the topic's first proc.
        after: Bytes,
    },
    /// Retired for `Granted`.
    Claims {
        /// The name of the proc.
        name: Bytes,
        /// The first claim.
        first: ClaimId,
        /// The number of claims.
        claims: u32,
    },
    /// Reads the record of an open claim if one more failure would move the record to the
    /// dead-letter topic. Answered with `Claims`. In any other case the list of claims is empty.
    LastAttempt {
        /// The name of the proc.
        name: Bytes,
        /// The claim.
        id: ClaimId,
    },
    /// The statistics of the topic's schedule. Answered with `Schedule`.
    Schedule,
    /// The records of the claims that a `Take` granted. Answered with `Granted`.
    Granted {
        /// The name of the proc.
        name: Bytes,
        /// The first claim.
        first: ClaimId,
        /// The number of claims.
        claims: u32,
    },
    /// As `Inspect`. Answered with `Diagnosis`.
    Diagnose {
        /// The name of the proc.
        name: Bytes,
    },
    /// As `Info`, also for a topic that has only scheduled records. Answered with `Described`.
    Describe,
    /// Lists the shard's topics whose names sort after the topic named in the query, including
    /// those that have only scheduled records. Answered with `Described`.
    DescribeAll,
    /// Whether a record of the commit that holds a deduplication key was cancelled. Answered with
    /// `WasCancelled`.
    WasCancelled {
        /// The deduplication key.
        key: Bytes,
    },
    /// The shard's procs that most need attention. Answered with `Worst`.
    WorstProcs {
        /// The maximum number of disabled or stalled procs, and also of other lagging procs.
        limit: u32,
    },
    /// A query about a queue. Answered with `Job`.
    Job {
        /// The name of the queue's proc.
        name: Bytes,
        /// The query.
        query: JobQuery,
    },
}

/// The response to a query about a topic or a proc.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TopicAnswer {
    /// The response to a retired query.
    Logs {
        /// The records, in the requested order.
        #[serde(deserialize_with = "bounded::list::<LOGS_MAX, _, _>")]
        logs: Vec<Log>,
        /// The `seq`s of the range that are still to be read.
        rest: Range<u64>,
    },
    /// Statistics of a topic.
    Topic(TopicInfo),
    /// The response to a retired query.
    Offer(Offer),
    /// Why no records can be claimed.
    Idle(Idle),
    /// The state of a proc.
    Proc(ProcInfo),
    /// The topic of a proc.
    Found(Bytes),
    /// The response to a retired query.
    Topics(#[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")] Vec<TopicInfo>),
    /// The response to a retired query.
    Procs(#[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")] Vec<ProcInfo>),
    /// The long poll timed out.
    Again,
    /// There is no such topic or proc.
    Refused(TopicError),
    /// One page of records, with their headers.
    Records {
        /// The records, in the requested order.
        page: RecordPage,
        /// The `seq`s of the range that are still to be read.
        rest: Range<u64>,
        /// The number of times that the topic was deleted.
        generation: u64,
    },
    /// Records of a serial proc that can be claimed.
    Offered {
        /// The records.
        offer: Offer,
        /// As in [`RecordPage`].
        #[serde(deserialize_with = "bounded::list::<LOGS_MAX, _, _>")]
        headers: Vec<Headers>,
        /// Whether the proc has a backoff.
        has_backoff: bool,
    },
    /// Why a shared proc has nothing to grant, or `None` if it has records to grant.
    Shared(Option<Idle>),
    /// The state of a proc.
    Status(ProcStatus),
    /// Up to [`LISTED_MAX`] procs, grouped by topic.
    Statuses(#[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")] Vec<ProcStatus>),
    /// One page of claims. It omits the claims that have ended.
    Claims {
        /// The claims, by number.
        #[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")]
        claims: Vec<OpenClaim>,
        /// The number of the first claim that the page does not cover.
        next: u64,
    },
    /// Statistics of a topic's schedule.
    Schedule(ScheduleInfo),
    /// As `Claims`, with the earlier timeouts of each claim's records.
    Granted {
        /// The claims, by number.
        #[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")]
        claims: Vec<(OpenClaim, Timeouts)>,
        /// The number of the first claim that the page does not cover.
        next: u64,
    },
    /// The state of a proc, and the cause of a serial proc's last failure.
    Diagnosis(ProcStatus, Option<LastFailure>),
    /// Up to [`LISTED_MAX`] topics.
    Described(#[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")] Vec<TopicStatus>),
    /// Whether a record of the commit that holds the deduplication key was cancelled.
    WasCancelled(bool),
    /// The procs that most need attention.
    Worst {
        /// Some procs that are disabled or stalled by retries, and those with the largest lags.
        #[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")]
        procs: Vec<ProcStatus>,
        /// The number of disabled procs in the shard.
        disabled: u32,
        /// The number of procs in the shard that have unfinished records.
        behind: u32,
    },
    /// The response to a query about a queue, and a queue's response to `Granted`.
    Job(Box<JobAnswer>),
}

/// How the earlier claims of a shared proc's records timed out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Timeouts {
    /// The number of consecutive claims that timed out.
    pub count: u32,
    /// Whether the records may have killed their workers. They must then run alone, so that another
    /// crash costs no other record an attempt.
    pub runs_alone: bool,
}

/// Why the last claim of a proc failed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum LastFailure {
    /// The claim timed out.
    TimedOut,
    /// The claim's holder reported this error, in UTF-8.
    Error(Bytes),
}

/// The state of a topic that has records or scheduled records.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TopicStatus {
    /// The statistics of the appended records. `last` is `0-0` if no record was ever appended.
    pub info: TopicInfo,
    /// The number of scheduled records.
    pub scheduled: u64,
    /// Whether the retention policy removes only finished records.
    pub removes_only_finished: bool,
}

/// Consecutive records with their headers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RecordPage {
    /// The records.
    #[serde(deserialize_with = "bounded::list::<LOGS_MAX, _, _>")]
    pub logs: Vec<Log>,
    /// The headers of each record. The list is empty if no record has headers.
    #[serde(deserialize_with = "bounded::list::<LOGS_MAX, _, _>")]
    pub headers: Vec<Headers>,
}

/// An open claim with its records.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct OpenClaim {
    /// The claim's number.
    pub number: u64,
    /// The number of failed attempts. In the response to `LastAttempt`, the number also counts this
    /// claim as failed.
    pub attempts: u32,
    /// Set if the record has no attempts left and must move to this dead-letter topic.
    pub dead_letter: Option<Bytes>,
    /// The records; at least one.
    pub page: RecordPage,
}

/// Statistics of a topic's schedule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ScheduleInfo {
    /// The number of scheduled records.
    pub records: u64,
    /// When the first scheduled record is due, in milliseconds since 1970.
    pub next_due_ms: Option<u64>,
}

/// The state of a serial or a shared proc.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ProcStatus {
    /// The state that serial and shared procs have in common.
    pub info: ProcInfo,
    /// Whether the proc is shared.
    pub is_shared: bool,
    /// The maximum value of `pending`; `None` for a serial proc.
    pub max_pending: Option<u32>,
    /// The delay after a failure.
    pub backoff: Backoff,
    /// The number of records in open claims.
    pub pending: u64,
    /// The number of records of a shared proc that wait to be delivered again.
    pub retries: u64,
    /// The oldest unfinished record. Its `ms` gives its age.
    pub oldest: Option<LogId>,
}

/// One record of a topic.
#[doc(alias = "Record")]
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Log {
    /// The record's id.
    pub id: LogId,
    /// The record's payload.
    pub body: Bytes,
}

/// The next records of a proc. If several callers receive the offer, the first caller to claim it
/// gets the records.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Offer {
    /// The id that the claim will have.
    pub id: ClaimId,
    /// The records; at least one.
    #[serde(deserialize_with = "bounded::list::<LOGS_MAX, _, _>")]
    pub logs: Vec<Log>,
    /// The number of consecutive failed claims.
    pub reclaims: u32,
    /// The claim's timeout in nanoseconds.
    pub timeout: Option<u64>,
    /// Set if the record has failed too often and must move to this dead-letter topic.
    pub dead_letter: Option<Bytes>,
}

/// Why a proc offers nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Idle {
    /// All records are acked, or a claim is open.
    Nothing,
    /// The proc is disabled.
    Disabled,
}

/// Statistics of a topic.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TopicInfo {
    /// The topic.
    pub topic: Bytes,
    /// The number of retained records, which are the newest ones.
    pub length: u64,
    /// The total size of the bodies of the retained records in bytes.
    pub bytes: u64,
    /// The id of the last appended record, even if it was removed.
    pub last: LogId,
    /// The retention policy.
    pub retention: Option<Retention>,
}

/// The state of a proc.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ProcInfo {
    /// The topic that the proc consumes.
    pub topic: Bytes,
    /// The proc's name. The name of a subscription (a temporary proc) begins with `~`.
    pub name: Bytes,
    /// The starting position.
    pub offset: Offset,
    /// The rules for the proc's claims.
    pub rules: ProcRules<Bytes>,
    /// Whether delivery is disabled.
    pub is_disabled: bool,
    /// The `seq` of the first unfinished record.
    pub next: u64,
    /// The number of unfinished records, including those in open claims and retries.
    pub lag: u64,
    /// The open claim of a serial proc, and the number of claimed records. They start at `next`.
    pub claim: Option<(ClaimId, u32)>,
    /// The number of consecutive failed claims.
    pub reclaims: u32,
    /// When the proc was created, in milliseconds since 1970.
    pub created_ms: u64,
    /// When records were last claimed, in milliseconds since 1970.
    pub claimed_ms: Option<u64>,
    /// When records were last acked, in milliseconds since 1970.
    pub acked_ms: Option<u64>,
}

impl TopicQuery {
    /// Whether the response may carry records.
    pub(crate) fn reads_logs(&self) -> bool {
        matches!(
            self,
            Self::Page { .. }
                | Self::Follow { .. }
                | Self::Poll { .. }
                | Self::LastAttempt { .. }
                | Self::Granted { .. }
        ) || matches!(self, Self::Job { query, .. } if query.reads_payloads())
    }

    /// Whether this is a long poll, whose response may wait for a future change.
    #[must_use]
    pub fn may_wait(&self) -> bool {
        matches!(
            self,
            Self::Follow { .. }
                | Self::Poll { known: Some(_), .. }
                | Self::Proc { waits: true, .. }
                | Self::Job { query: JobQuery::Wait(_), .. }
        )
    }

    /// Returns the name of the queried proc, or an empty slice.
    #[must_use]
    pub fn proc(&self) -> &[u8] {
        match self {
            Self::Next { name, .. }
            | Self::Proc { name, .. }
            | Self::Procs { after: name }
            | Self::Poll { name, .. }
            | Self::Inspect { name }
            | Self::InspectAll { after: name }
            | Self::Claims { name, .. }
            | Self::LastAttempt { name, .. }
            | Self::Granted { name, .. }
            | Self::Job { name, .. }
            | Self::Diagnose { name } => name,
            Self::Range { .. }
            | Self::Tail { .. }
            | Self::Info
            | Self::Find
            | Self::Topics
            | Self::Page { .. }
            | Self::Follow { .. }
            | Self::Schedule
            | Self::Describe
            | Self::DescribeAll
            | Self::WorstProcs { .. }
            | Self::WasCancelled { .. } => &[],
        }
    }
}

impl RecordPage {
    /// Adds a record.
    pub fn push(&mut self, log: Log, headers: Headers) {
        if !headers.is_empty() || !self.headers.is_empty() {
            self.headers.resize(self.logs.len(), Headers::default());
            self.headers.push(headers);
        }
        self.logs.push(log);
    }

    /// Estimates the memory that the page holds.
    pub(crate) fn size(&self) -> usize {
        size_of_records(&self.logs, &self.headers)
    }

    /// Iterates over the records, each with its headers.
    pub fn into_records(self) -> impl Iterator<Item = (Log, Headers)> {
        let headers = self.headers.into_iter().chain(core::iter::repeat(Headers::default()));
        self.logs.into_iter().zip(headers)
    }
}

/// A topic without scheduled records.
impl From<TopicInfo> for TopicStatus {
    fn from(info: TopicInfo) -> Self {
        Self { info, scheduled: 0, removes_only_finished: false }
    }
}

impl fmt::Display for LastFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TimedOut => f.write_str(
                "the claim timed out: its worker died, hung or lost contact with the cluster",
            ),
            Self::Error(text) => f.write_str(&alloc::string::String::from_utf8_lossy(text)),
        }
    }
}

impl TopicStatus {
    /// Whether the topic exists only through its schedule: no record was ever appended.
    #[must_use]
    pub fn is_only_scheduled(&self) -> bool {
        self.scheduled > 0 && self.info.length == 0 && self.info.last == LogId::default()
    }
}

impl ProcInfo {
    /// Whether the proc has acked the last record of its topic, or is disabled.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.lag == 0 || self.is_disabled
    }
}

pub(crate) fn size_of_records(logs: &[Log], headers: &[Headers]) -> usize {
    let headers = headers.iter().map(|its| size_of_val(its) + its.encoded().len());
    logs.iter().map(|log| size_of_val(log) + log.body.len()).chain(headers).sum()
}

/// The maximum number of topics or procs in one response.
pub const LISTED_MAX: usize = 256;

#[cfg(test)]
impl TopicAnswer {
    /// The claims in either form of the response to `Granted`, and the number of the next one.
    pub(crate) fn into_granted(self) -> (Vec<OpenClaim>, u64) {
        if let Self::Granted { claims, next } = self {
            return (claims.into_iter().map(|it| it.0).collect(), next);
        }
        let Self::Job(answer) = self else { panic!("{self:?}") };
        let JobAnswer::Granted { claims, next, .. } = *answer else { panic!("{answer:?}") };
        (claims.into_iter().map(|it| it.0).collect(), next)
    }
}
