//! The error type of the C ABI.

use std::borrow::Cow;

use libring::errors::{ConfigError, FinalizeError, HandleError, Refusal, UnreachableCause};
use libring::raw::Operation;
use libring::{Error, ErrorKind, Halt, MirrorError, OpenError, Unready};

use crate::header::status::{self, ring_status_t};

/// A call's failure, which becomes a `ring_error_t` or an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) code: ring_status_t,
    pub(crate) text: Cow<'static, str>,
    /// The value of `ring_error_t.detail`.
    pub(crate) detail: u64,
}

impl Fault {
    pub(crate) fn new(code: ring_status_t, text: impl Into<Cow<'static, str>>) -> Self {
        Self { code, text: text.into(), detail: 0 }
    }

    pub(crate) fn invalid(text: impl Into<Cow<'static, str>>) -> Self {
        Self::new(status::RING_INVALID, text)
    }

    pub(crate) fn forked() -> Self {
        Self::new(status::RING_FORKED, "made before fork(): open another one in this process")
    }

    /// The failure for a panic with this message.
    pub(crate) fn panicked(what: &str) -> Self {
        Self::new(status::RING_PANICKED, format!("a defect of libring: {what}"))
    }

    /// Prefixes the message with the name of the call and of the object that it acted on.
    pub(crate) fn of(self, operation: &Operation) -> Self {
        Self { text: message(operation, self.code, &self.text).into(), ..self }
    }

    pub(crate) fn cancelled() -> Self {
        Self::new(status::RING_CANCELLED, "cancelled")
    }

    pub(crate) fn closed() -> Self {
        Self::new(status::RING_CLOSED, "it is closed; nothing happened")
    }
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Self::new(code_of(error.kind()), error.to_string())
    }
}

impl From<FinalizeError> for Fault {
    fn from(error: FinalizeError) -> Self {
        Self::new(code_of(error.error().kind()), error.to_string())
    }
}

/// The status for an error. `ErrorKind` is not exhaustive, so the compiler does not report a new
/// kind that lacks an arm.
pub(crate) fn code_of(kind: ErrorKind) -> ring_status_t {
    match kind {
        ErrorKind::OutcomeUnknown => status::RING_OUTCOME_UNKNOWN,
        ErrorKind::HandlerError => status::RING_HANDLER_ERROR,
        ErrorKind::Timeout => status::RING_TIMEOUT,
        ErrorKind::Busy | ErrorKind::NotReady => status::RING_AGAIN,
        ErrorKind::Locked => status::RING_LOCKED,
        ErrorKind::DiskFull => status::RING_DISK_FULL,
        ErrorKind::Taken => status::RING_TAKEN,
        ErrorKind::Closed => status::RING_CLOSED,
        ErrorKind::Halted => status::RING_HALTED,
        ErrorKind::Forked => status::RING_FORKED,
        ErrorKind::Cancelled => status::RING_CANCELLED,
        ErrorKind::Denied => status::RING_DENIED,
        ErrorKind::OldCluster => status::RING_OLD_CLUSTER,
        ErrorKind::Io => status::RING_IO,
        ErrorKind::DirectoryLost => status::RING_DIRECTORY_LOST,
        ErrorKind::Conflict | ErrorKind::Contention => status::RING_CONFLICT,
        ErrorKind::NotFound => status::RING_NOT_FOUND,
        ErrorKind::NotInteger => status::RING_NOT_INTEGER,
        ErrorKind::Overflow => status::RING_OVERFLOW,
        ErrorKind::OutOfBounds => status::RING_OUT_OF_BOUNDS,
        ErrorKind::TooLarge => status::RING_TOO_LARGE,
        ErrorKind::Interrupted => status::RING_INTERRUPTED,
        ErrorKind::Compacted => status::RING_COMPACTED,
        ErrorKind::NoHandler => status::RING_NO_HANDLER,
        ErrorKind::NotHeld => status::RING_NOT_HELD,
        ErrorKind::Fenced => status::RING_FENCED,
        ErrorKind::NoTopic => status::RING_NO_TOPIC,
        ErrorKind::NoProc => status::RING_NO_PROC,
        ErrorKind::NameTaken => status::RING_NAME_TAKEN,
        ErrorKind::WrongKind => status::RING_WRONG_KIND,
        ErrorKind::Disabled => status::RING_DISABLED,
        ErrorKind::Acked => status::RING_ACKED,
        ErrorKind::NoClaim => status::RING_NO_CLAIM,
        ErrorKind::Collected => status::RING_COLLECTED,
        ErrorKind::Deleted => status::RING_DELETED,
        ErrorKind::InUse => status::RING_IN_USE,
        ErrorKind::Running => status::RING_RUNNING,
        ErrorKind::HasWorkers => status::RING_HAS_WORKERS,
        ErrorKind::Invalid | _ => status::RING_INVALID,
    }
}

/// The message of a failed call, with the names of the call and of the object that it acted on.
pub(crate) fn message(operation: &Operation, code: ring_status_t, text: &str) -> String {
    operation.message((code == status::RING_NAME_TAKEN).then_some(ErrorKind::NameTaken), text)
}

impl From<Unready> for Fault {
    fn from(reason: Unready) -> Self {
        let detail = match reason {
            Unready::Starting => status::RING_UNREADY_STARTING,
            Unready::NoMajority { .. } => status::RING_UNREADY_NO_MAJORITY,
            Unready::NoLeader { .. } => status::RING_UNREADY_NO_LEADER,
            Unready::CatchingUp { .. } => status::RING_UNREADY_CATCHING_UP,
            Unready::Quarantined { .. } => status::RING_UNREADY_QUARANTINED,
            Unready::Left => status::RING_UNREADY_LEFT,
            Unready::Stopping => status::RING_UNREADY_STOPPING,
            Unready::Halted => status::RING_UNREADY_HALTED,
            Unready::Stalled => status::RING_UNREADY_STALLED,
        };
        // A health check has one status for all reasons, including a closed or halted node.
        Self { detail, ..Self::new(status::RING_AGAIN, reason.to_string()) }
    }
}

impl From<MirrorError> for Fault {
    #[expect(clippy::wildcard_enum_match_arm, reason = "`MirrorError` is not exhaustive")]
    fn from(error: MirrorError) -> Self {
        let detail = match &error {
            MirrorError::TooLarge { .. } => status::RING_CAUSE_MIRROR_TOO_LARGE,
            MirrorError::Stale { .. } => status::RING_CAUSE_MIRROR_STALE,
            MirrorError::Replaced => status::RING_CAUSE_MIRROR_REPLACED,
            MirrorError::Forked => status::RING_CAUSE_MIRROR_FORKED,
            MirrorError::OutOfRange => status::RING_CAUSE_MIRROR_OUT_OF_RANGE,
            MirrorError::Call(_) => 0,
            _ => status::RING_CAUSE_MIRROR_CLOSED,
        };
        Self { detail, ..Self::new(code_of(error.kind()), error.to_string()) }
    }
}

impl From<HandleError> for Fault {
    fn from(error: HandleError) -> Self {
        Error::from(error).into()
    }
}

impl From<ConfigError> for Fault {
    fn from(error: ConfigError) -> Self {
        Self::invalid(error.to_string())
    }
}

impl From<OpenError> for Fault {
    fn from(error: OpenError) -> Self {
        let code = code_of(error.kind());
        Self { detail: cause_of_open(&error), ..Self::new(code, error.to_string()) }
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "`OpenError` is not exhaustive")]
fn cause_of_open(error: &OpenError) -> u64 {
    match error {
        OpenError::Halted(halt) => cause_of_halt(halt),
        OpenError::Listen { .. } => status::RING_CAUSE_CANNOT_LISTEN,
        OpenError::NotLoopback { .. } => status::RING_CAUSE_UNPROTECTED,
        OpenError::Unreachable { cause: UnreachableCause::ConnectionRefused, .. } => {
            status::RING_CAUSE_CONNECTION_REFUSED
        }
        OpenError::Unreachable { cause: UnreachableCause::ClusterName, .. } => {
            status::RING_CAUSE_CLUSTER_NAME
        }
        _ => 0,
    }
}

pub(crate) fn cause_of_halt(halt: &Halt) -> u64 {
    if matches!(halt, Halt::RolledBack { .. }) {
        status::RING_CAUSE_ROLLED_BACK
    } else if matches!(halt, Halt::OtherCluster { .. } | Halt::WrongCluster { .. }) {
        status::RING_CAUSE_OTHER_CLUSTER
    } else {
        0
    }
}

pub(crate) fn cause_of_refusal(refusal: &Refusal) -> u64 {
    if matches!(refusal, Refusal::RolledBack { .. }) {
        status::RING_CAUSE_ROLLED_BACK
    } else if matches!(refusal, Refusal::Cluster { .. }) {
        status::RING_CAUSE_OTHER_CLUSTER
    } else if matches!(refusal, Refusal::ClusterName { .. }) {
        status::RING_CAUSE_CLUSTER_NAME
    } else {
        0
    }
}
