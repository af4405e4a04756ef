//! The kind of a libring error with which a request handler has failed.
//!
//! A handler's error is a code and a text, on the wire and in the API. The application owns the
//! codes, and 0 stands for any error without one. Such a text therefore begins with the name of the
//! status, as in `RING_CONFLICT: ...`. The request's own kind stays `HandlerError`, because the
//! handler has run: a handler's timeout must not look like a request that is safe to repeat.

use std::cell::Cell;

use ring_core::error::ErrorKind;
use ring_core::request::Failure as RequestFailure;

use super::Error;
use super::causes::with_causes;

impl Error {
    /// If a request's handler has failed with an error of libring, the kind of that error.
    ///
    /// It describes the handler's call, not the request: the handler has run, and may have had
    /// other effects. Kinds that share a status in C arrive as one: `NotReady` as `Busy`, and
    /// `Contention` as `Conflict`.
    #[must_use]
    pub fn handler_kind(&self) -> Option<ErrorKind> {
        let Self::Request(RequestFailure::Handler { code, text }) = self else { return None };
        let status = handler_status(*code, text)?;
        STATUSES.iter().find(|(_, name)| *name == status).map(|(kind, _)| *kind)
    }
}

/// The word with which a handler's error begins, if that may be the name of a status.
#[must_use]
pub fn handler_status(code: u32, text: &str) -> Option<&str> {
    let (status, _) = text.split_once(": ").filter(|_| code == 0)?;
    status.starts_with("RING_").then_some(status)
}

/// The text of a handler's error: its causes, after the status of the first one from libring.
pub(crate) fn handler_text(error: &dyn std::error::Error) -> String {
    FIRST_KIND.set(None);
    let text = with_causes(error);
    let kind = FIRST_KIND.take();
    match STATUSES.iter().find(|(known, _)| Some(*known) == kind) {
        Some((_, status)) => format!("{status}: {text}"),
        None => text,
    }
}

/// Each error with a kind calls this from `source`. A downcast could not find it: `?` accepts
/// errors that are not `'static`, and wrappers such as `anyhow::Error` hide the type, but forward
/// `source`.
pub(super) fn reveal(kind: ErrorKind) {
    FIRST_KIND.set(FIRST_KIND.get().or(Some(kind)));
}

thread_local! {
    static FIRST_KIND: Cell<Option<ErrorKind>> = const { Cell::new(None) };
}

/// The first kind of a status is the one that a caller sees.
const STATUSES: &[(ErrorKind, &str)] = &[
    (ErrorKind::OutcomeUnknown, "RING_OUTCOME_UNKNOWN"),
    (ErrorKind::HandlerError, "RING_HANDLER_ERROR"),
    (ErrorKind::Timeout, "RING_TIMEOUT"),
    (ErrorKind::Busy, "RING_AGAIN"),
    (ErrorKind::NotReady, "RING_AGAIN"),
    (ErrorKind::Locked, "RING_LOCKED"),
    (ErrorKind::DiskFull, "RING_DISK_FULL"),
    (ErrorKind::Taken, "RING_TAKEN"),
    (ErrorKind::Closed, "RING_CLOSED"),
    (ErrorKind::Halted, "RING_HALTED"),
    (ErrorKind::Forked, "RING_FORKED"),
    (ErrorKind::Cancelled, "RING_CANCELLED"),
    (ErrorKind::Denied, "RING_DENIED"),
    (ErrorKind::OldCluster, "RING_OLD_CLUSTER"),
    (ErrorKind::Io, "RING_IO"),
    (ErrorKind::DirectoryLost, "RING_DIRECTORY_LOST"),
    (ErrorKind::Conflict, "RING_CONFLICT"),
    (ErrorKind::Contention, "RING_CONFLICT"),
    (ErrorKind::NotFound, "RING_NOT_FOUND"),
    (ErrorKind::NotInteger, "RING_NOT_INTEGER"),
    (ErrorKind::Overflow, "RING_OVERFLOW"),
    (ErrorKind::OutOfBounds, "RING_OUT_OF_BOUNDS"),
    (ErrorKind::TooLarge, "RING_TOO_LARGE"),
    (ErrorKind::Interrupted, "RING_INTERRUPTED"),
    (ErrorKind::Compacted, "RING_COMPACTED"),
    (ErrorKind::NoHandler, "RING_NO_HANDLER"),
    (ErrorKind::NotHeld, "RING_NOT_HELD"),
    (ErrorKind::Fenced, "RING_FENCED"),
    (ErrorKind::NoTopic, "RING_NO_TOPIC"),
    (ErrorKind::NoProc, "RING_NO_PROC"),
    (ErrorKind::NameTaken, "RING_NAME_TAKEN"),
    (ErrorKind::WrongKind, "RING_WRONG_KIND"),
    (ErrorKind::Disabled, "RING_DISABLED"),
    (ErrorKind::Acked, "RING_ACKED"),
    (ErrorKind::NoClaim, "RING_NO_CLAIM"),
    (ErrorKind::Collected, "RING_COLLECTED"),
    (ErrorKind::Deleted, "RING_DELETED"),
    (ErrorKind::InUse, "RING_IN_USE"),
    (ErrorKind::Running, "RING_RUNNING"),
    (ErrorKind::HasWorkers, "RING_HAS_WORKERS"),
    (ErrorKind::Invalid, "RING_INVALID"),
];
