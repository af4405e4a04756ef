//! What the queries of version 8 report about a job, as encoded on the wire and in rows.

use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::query::JobRecord;
use crate::bounded;
use crate::shard::topic::headers::ERROR_BYTES_MAX;
use crate::shard::topic::id::LogId;
use crate::shard::topic::query::LastFailure;

/// All that a queue knows of a job. Lists omit `result` and `failures`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobView {
    /// The fields of version 7.
    pub record: JobRecord,
    /// The ref, the parent and the children.
    pub relations: Relations,
    /// Whether the job was cancelled. It is then dead, or running until its claim ends.
    pub is_cancelled: bool,
    /// The attempt that is running or has ended the job, if it has reported anything.
    pub start: Option<Start>,
    /// When the job completed or died, in milliseconds since 1970.
    pub ended_ms: Option<u64>,
    /// The progress of the running attempt.
    pub progress: Option<Bytes>,
    /// The result of the attempt that completed the job.
    pub result: Option<Bytes>,
    /// The last failed attempts, oldest first.
    #[serde(deserialize_with = "bounded::list::<JOB_FAILURES_MAX, _, _>")]
    pub failures: Vec<FailureRecord>,
}

/// How a job is named, and tied to other jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Relations {
    /// The ref.
    pub reference: Option<Bytes>,
    /// The `seq` of the parent, whose id has the same `ms`. Responses omit a parent that is gone.
    pub parent: Option<u64>,
    /// The children, which have the `seq`s that follow the job's own.
    pub children: Option<ChildCounts>,
}

/// The number of a job's children with each [`ChildOutcome`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
#[expect(missing_docs, reason = "`ChildOutcome` describes each field")]
pub struct ChildCounts {
    pub pending: u32,
    pub completed: u32,
    pub dead: u32,
    pub cancelled: u32,
    pub removed: u32,
}

/// What has become of a child. An ended child keeps its outcome after its removal or expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ChildOutcome {
    /// It has not ended.
    Pending,
    /// It has succeeded.
    Completed,
    /// It has no attempts left.
    Dead,
    /// It was cancelled, alone or with its parent.
    Cancelled,
    /// It was removed before it ended, or a seek has dropped it.
    Removed,
}

/// One child of a job.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Child {
    /// The id.
    pub id: LogId,
    /// The outcome.
    pub outcome: ChildOutcome,
    /// The result, if the child has completed with one.
    pub result: Option<Bytes>,
}

/// One page of a job's children.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChildPage {
    /// The parent's id.
    pub parent: LogId,
    /// The children, in the order in which they were added.
    #[serde(deserialize_with = "bounded::list::<{ super::command::JOBS_MAX }, _, _>")]
    pub children: Vec<Child>,
    /// The index of the next page's first child, unless this page is the last.
    pub next: Option<u32>,
}

/// Where and when an attempt began.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Start {
    /// The name of the worker's node.
    pub worker: Bytes,
    /// Milliseconds since 1970.
    pub ms: u64,
}

/// A failed attempt.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FailureRecord {
    /// The number of the attempt, from 1.
    pub attempt: u32,
    /// The error.
    pub error: LastFailure,
    /// The name of the error's type; empty if unknown.
    pub kind: Bytes,
    /// The stack; empty if unknown.
    pub stack: Bytes,
    /// Unknown if the claim timed out before its worker reported anything.
    pub start: Option<Start>,
    /// When the attempt ended, in milliseconds since 1970.
    pub ended_ms: u64,
}

impl JobView {
    pub(super) fn size(&self) -> usize {
        let data = [&self.relations.reference, &self.progress, &self.result].into_iter().flatten();
        let failures = self.failures.iter().map(|failure| failure.stack.len() + ERROR_BYTES_MAX);
        self.record.size() + data.map(Bytes::len).chain(failures).sum::<usize>()
    }
}

impl From<JobRecord> for JobView {
    fn from(record: JobRecord) -> Self {
        Self {
            record,
            relations: Relations::default(),
            is_cancelled: false,
            start: None,
            ended_ms: None,
            progress: None,
            result: None,
            failures: Vec::new(),
        }
    }
}

impl Relations {
    pub(super) fn has_pending_children(&self) -> bool {
        self.children.is_some_and(|counts| counts.pending > 0)
    }
}

impl ChildCounts {
    /// The number of all children.
    #[must_use]
    pub fn total(self) -> u32 {
        ChildOutcome::ALL.into_iter().map(|outcome| self.of(outcome)).fold(0, u32::saturating_add)
    }

    /// The number of children with an outcome.
    #[must_use]
    pub fn of(mut self, outcome: ChildOutcome) -> u32 {
        *self.of_mut(outcome)
    }

    pub(super) fn of_mut(&mut self, outcome: ChildOutcome) -> &mut u32 {
        match outcome {
            ChildOutcome::Pending => &mut self.pending,
            ChildOutcome::Completed => &mut self.completed,
            ChildOutcome::Dead => &mut self.dead,
            ChildOutcome::Cancelled => &mut self.cancelled,
            ChildOutcome::Removed => &mut self.removed,
        }
    }
}

impl ChildOutcome {
    /// All outcomes.
    pub const ALL: [Self; 5] =
        [Self::Pending, Self::Completed, Self::Dead, Self::Cancelled, Self::Removed];

    /// The outcome's name in lower case.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Completed => "completed",
            Self::Dead => "dead",
            Self::Cancelled => "cancelled",
            Self::Removed => "removed",
        }
    }
}

impl Child {
    pub(super) fn size(&self) -> usize {
        size_of_val(self) + self.result.as_ref().map_or(0, Bytes::len)
    }
}

impl fmt::Display for ChildOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The number of failures that a job keeps.
pub const JOB_FAILURES_MAX: usize = 3;
