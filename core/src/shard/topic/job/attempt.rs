//! What a worker reports about one attempt of a job. Since entry version 8.

use alloc::boxed::Box;

use serde::{Deserialize, Serialize};

use super::command::{JobCommand, JobFailure};
use crate::shard::topic::headers::ERROR_BYTES_MAX;
use crate::shard::topic::id::ClaimId;

/// An attempt, as its worker knows it. The shard's leader supplies the clock.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Attempt<B> {
    /// The claim.
    pub id: ClaimId,
    /// The name of the worker's node.
    pub worker: B,
    /// The time since the handler began.
    pub elapsed_ms: u64,
}

/// Why an attempt has failed, in UTF-8.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Cause<B> {
    /// The name of the error's type; empty if unknown.
    pub kind: B,
    /// The error's message.
    pub error: B,
    /// The stack, with the error's causes; empty if unknown.
    pub stack: B,
}

impl<B> Attempt<B> {
    /// Describes the attempt that holds the claim `id`.
    pub fn new(id: ClaimId, worker: B, elapsed_ms: u64) -> Self {
        Self { id, worker, elapsed_ms }
    }

    /// Creates a [`JobCommand::Report`].
    pub fn report(self, progress: Option<B>, result: Option<B>) -> JobCommand<B> {
        JobCommand::Report { attempt: Box::new(self), progress, result }
    }

    /// Creates a [`JobCommand::Complete`].
    pub fn complete(self, result: B) -> JobCommand<B> {
        JobCommand::Complete { attempt: Box::new(self), result }
    }

    /// Creates a [`JobCommand::Fail`].
    pub fn fail(self, failure: JobFailure, cause: Cause<B>) -> JobCommand<B> {
        JobCommand::Fail { attempt: Box::new(self), failure, cause: Box::new(cause) }
    }
}

impl<B: AsRef<[u8]>> Attempt<B> {
    pub(super) fn problem(&self, progress: Option<&B>, result: Option<&B>) -> Option<&'static str> {
        above(Some(&self.worker), NAME_BYTES_MAX, "a worker's name above 255 bytes")
            .or(above(progress, PROGRESS_BYTES_MAX, "a job's progress above 1 KiB"))
            .or(above(result, RESULT_BYTES_MAX, "a job's result above 64 KiB"))
    }
}

impl<B: AsRef<[u8]>> Cause<B> {
    /// Creates a cause from its parts.
    pub fn new(kind: B, error: B, stack: B) -> Self {
        Self { kind, error, stack }
    }

    pub(super) fn problem(&self) -> Option<&'static str> {
        above(Some(&self.kind), NAME_BYTES_MAX, "an error's type above 255 bytes")
            .or(above(Some(&self.error), ERROR_BYTES_MAX, "an error above 1 KiB"))
            .or(above(Some(&self.stack), STACK_BYTES_MAX, "a stack above 4 KiB"))
    }
}

fn above(data: Option<&impl AsRef<[u8]>>, most: usize, what: &'static str) -> Option<&'static str> {
    data.is_some_and(|data| data.as_ref().len() > most).then_some(what)
}

/// The maximum size of a job's result.
pub const RESULT_BYTES_MAX: usize = 64 << 10;
/// The maximum size of a job's progress.
pub const PROGRESS_BYTES_MAX: usize = 1 << 10;
/// The maximum size of a failure's stack.
pub const STACK_BYTES_MAX: usize = 4 << 10;
/// The maximum length of a worker's name, and of the name of an error's type.
pub const NAME_BYTES_MAX: usize = 255;
