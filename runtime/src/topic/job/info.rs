//! What a queue reports about a job.

use std::marker::PhantomData;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use ring_core::shard::command::show_name;
use ring_core::shard::topic::headers::Headers;
use ring_core::shard::topic::id::LogId;
use ring_core::shard::topic::job::query::{JobRecord, JobState};
use ring_core::shard::topic::job::view::{ChildCounts, FailureRecord, JobView};
use ring_core::shard::topic::query::LastFailure;

use super::Payload;
use crate::error::input::InvalidInput;

/// A job as its queue has stored it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobInfo<T = Bytes> {
    /// The id.
    pub id: LogId,
    /// The state.
    pub state: JobState,
    /// The number of failed attempts.
    pub attempts: u32,
    /// The first KiB of the error of the last failed attempt.
    pub last_error: Option<String>,
    /// The key.
    pub key: Option<Bytes>,
    /// The priority.
    pub priority: i8,
    /// When a delayed or retrying job is due.
    pub due_at: Option<SystemTime>,
    /// The schedule that added the job.
    pub schedule: Option<String>,
    /// The occurrence of that schedule.
    pub scheduled_at: Option<SystemTime>,
    /// The headers.
    pub headers: Headers,
    /// The encoded payload, which [`JobInfo::data`] decodes.
    pub payload: Bytes,
    /// The [ref](crate::JobOptions::reference).
    pub reference: Option<Bytes>,
    /// The parent, while the queue has it.
    pub parent: Option<LogId>,
    /// The outcomes of a parent's children.
    pub children: Option<ChildCounts>,
    /// Whether the job was cancelled. It is then dead, or running until its handler has ended.
    pub is_cancelled: bool,
    /// The node of the attempt that is running or has ended the job. It is known if that attempt
    /// has set progress or a result, has failed, or follows a stall.
    pub worker: Option<String>,
    /// When that attempt began.
    pub started_at: Option<SystemTime>,
    /// When the job completed or died.
    pub ended_at: Option<SystemTime>,
    /// The progress of the running attempt.
    pub progress: Option<Bytes>,
    /// The result of the attempt that completed the job. Lists omit it.
    pub result: Option<Bytes>,
    /// The last three failed attempts, oldest first. Lists omit them.
    pub failures: Vec<FailedAttempt>,
    data: PhantomData<fn() -> T>,
}

/// A failed attempt of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailedAttempt {
    /// The number of the attempt, from 1.
    pub attempt: u32,
    /// The name of the error's type, or `stall` if the claim timed out.
    #[doc(alias = "type")]
    pub kind: Option<String>,
    /// The first KiB of the error.
    pub error: String,
    /// The stack, with the error's causes. It loses its middle above 4 KiB.
    pub stack: Option<String>,
    /// The name of the worker's node. A first stall may lack it.
    pub worker: Option<String>,
    /// When the handler began. A first stall may lack it.
    pub started_at: Option<SystemTime>,
    /// When the attempt ended.
    pub ended_at: SystemTime,
}

impl<T: Payload> JobInfo<T> {
    /// Decodes the payload.
    ///
    /// # Errors
    /// The payload is not of type `T`.
    pub fn data(&self) -> Result<T, InvalidInput> {
        T::decode(self.payload.clone())
    }

    pub(super) fn new(view: JobView) -> Self {
        let JobRecord { id, state, attempts, details, headers, payload, .. } = view.record;
        Self {
            id,
            state,
            attempts,
            last_error: details.last_error.map(|error| error.to_string()),
            key: details.key,
            priority: details.priority,
            due_at: details.due_ms.map(system_time),
            schedule: details.schedule.as_ref().map(|(name, _)| show_name(name)),
            scheduled_at: details.schedule.map(|(_, ms)| system_time(ms)),
            headers,
            payload,
            reference: view.relations.reference,
            parent: view.relations.parent.map(|seq| LogId { seq, ..id }),
            children: view.relations.children,
            is_cancelled: view.is_cancelled,
            worker: view.start.as_ref().map(|start| show_name(&start.worker)),
            started_at: view.start.map(|start| system_time(start.ms)),
            ended_at: view.ended_ms.map(system_time),
            progress: view.progress,
            result: view.result,
            failures: view.failures.into_iter().map(FailedAttempt::new).collect(),
            data: PhantomData,
        }
    }
}

impl FailedAttempt {
    fn new(record: FailureRecord) -> Self {
        let text = |bytes: &[u8]| (!bytes.is_empty()).then(|| show_name(bytes));
        let is_stall = record.error == LastFailure::TimedOut;
        Self {
            attempt: record.attempt,
            kind: text(if is_stall { b"stall" } else { &record.kind }),
            error: record.error.to_string(),
            stack: text(&record.stack),
            worker: record.start.as_ref().map(|start| show_name(&start.worker)),
            started_at: record.start.map(|start| system_time(start.ms)),
            ended_at: system_time(record.ended_ms),
        }
    }
}

pub(super) fn system_time(ms: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(ms)
}
