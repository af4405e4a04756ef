//! The error type of the C ABI.

use std::borrow::Cow;

use libring::errors::{
    ConfigError, FinalizeError, HandleError, KeyError, Refusal, RequestFailure, SemaphoreError,
    TopicError, TrackError, UnreachableCause,
};
use libring::raw::Operation;
use libring::{Error, Failure, Halt, MirrorError, OpenError, Refused, Unready};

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
        Self { text: operation.message(&self.text).into(), ..self }
    }

    pub(crate) fn closed() -> Self {
        Self::new(status::RING_CLOSED, "it is closed; nothing happened")
    }
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Self::new(code_of(&error), error.to_string())
    }
}

impl From<FinalizeError> for Fault {
    fn from(error: FinalizeError) -> Self {
        Self::new(code_of(error.error()), error.to_string())
    }
}

pub(crate) fn code_of(error: &Error) -> ring_status_t {
    match error {
        Error::Refused(refused) => code_of_refused(refused),
        Error::Failed(failure) => code_of_failure(failure),
        Error::Request(failure) => code_of_request(failure),
        Error::Leave(_) => status::RING_INVALID,
        Error::Key(error) => code_of_key(*error),
        Error::Track(TrackError::NotMine(_) | TrackError::Mine) => status::RING_CONFLICT,
        Error::Track(TrackError::Full) => status::RING_AGAIN,
        Error::Semaphore(error) => code_of_semaphore(*error),
        Error::Topic(error) => code_of_topic(*error),
        Error::Denied(_) => status::RING_DENIED,
        Error::Conflict(conflict) => conflict.increment.map_or(status::RING_CONFLICT, code_of_key),
        Error::Incomplete(_) => status::RING_OUTCOME_UNKNOWN,
        Error::Input(_) => status::RING_INVALID,
    }
}

fn code_of_key(error: KeyError) -> ring_status_t {
    match error {
        KeyError::NotAnInteger => status::RING_NOT_INTEGER,
        KeyError::Overflow => status::RING_OVERFLOW,
        KeyError::TooLarge => status::RING_TOO_LARGE,
        KeyError::OutOfBounds => status::RING_OUT_OF_BOUNDS,
    }
}

pub(crate) fn code_of_semaphore(error: SemaphoreError) -> ring_status_t {
    match error {
        SemaphoreError::Taken => status::RING_TAKEN,
        SemaphoreError::Exists { .. } | SemaphoreError::OtherKind(_) | SemaphoreError::Upgrade => {
            status::RING_CONFLICT
        }
        SemaphoreError::NotFound => status::RING_NOT_FOUND,
        SemaphoreError::Fenced => status::RING_FENCED,
        SemaphoreError::NotHeld | SemaphoreError::Lost => status::RING_NOT_HELD,
        SemaphoreError::Full => status::RING_AGAIN,
    }
}

fn code_of_topic(error: TopicError) -> ring_status_t {
    match error {
        TopicError::NoTopic => status::RING_NO_TOPIC,
        TopicError::NoProc => status::RING_NO_PROC,
        TopicError::NameTaken => status::RING_NAME_TAKEN,
        TopicError::Disabled => status::RING_DISABLED,
        TopicError::Fenced => status::RING_FENCED,
        TopicError::Acked => status::RING_ACKED,
        TopicError::NoClaim => status::RING_NO_CLAIM,
        TopicError::Full => status::RING_AGAIN,
        TopicError::Collected => status::RING_COLLECTED,
        TopicError::Deleted => status::RING_DELETED,
        TopicError::InUse => status::RING_IN_USE,
        TopicError::WrongKind => status::RING_WRONG_KIND,
        TopicError::Running => status::RING_RUNNING,
        TopicError::HasWorkers => status::RING_HAS_WORKERS,
    }
}

pub(crate) fn code_of_refused(refused: &Refused) -> ring_status_t {
    match refused {
        Refused::Full { .. } => status::RING_AGAIN,
        Refused::TooLarge { .. } | Refused::Invalid { .. } => status::RING_INVALID,
        Refused::Halted => status::RING_HALTED,
    }
}

pub(crate) fn code_of_request(failure: &RequestFailure) -> ring_status_t {
    if failure.is_outcome_unknown() {
        return status::RING_OUTCOME_UNKNOWN;
    }
    match failure {
        RequestFailure::Deadline { .. } => status::RING_TIMEOUT,
        RequestFailure::Closed { .. } => status::RING_CLOSED,
        RequestFailure::Handler { .. } => status::RING_HANDLER_ERROR,
        RequestFailure::NoRoute => status::RING_NO_HANDLER,
        RequestFailure::Cancelled { .. } => status::RING_CANCELLED,
        RequestFailure::TooLarge { .. } | RequestFailure::OutcomeUnknown => status::RING_INVALID,
    }
}

pub(crate) fn code_of_failure(failure: &Failure) -> ring_status_t {
    match failure {
        Failure::Deadline => status::RING_TIMEOUT,
        Failure::OutcomeUnknown | Failure::Closed { maybe: true } => status::RING_OUTCOME_UNKNOWN,
        Failure::Interrupted => status::RING_INTERRUPTED,
        Failure::Older => status::RING_OLD_CLUSTER,
        Failure::Locked => status::RING_LOCKED,
        Failure::DiskFull(_) => status::RING_DISK_FULL,
        Failure::DirectoryLost(_) => status::RING_IO,
        Failure::Malformed => status::RING_INVALID,
        Failure::Closed { maybe: false } => status::RING_CLOSED,
    }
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
        Self { detail, ..Self::new(status::RING_AGAIN, reason.to_string()) }
    }
}

impl From<MirrorError> for Fault {
    #[expect(clippy::wildcard_enum_match_arm, reason = "`MirrorError` is not exhaustive")]
    fn from(error: MirrorError) -> Self {
        let (code, detail) = match &error {
            MirrorError::TooLarge { .. } => {
                (status::RING_TOO_LARGE, status::RING_CAUSE_MIRROR_TOO_LARGE)
            }
            MirrorError::Stale { .. } => (status::RING_TIMEOUT, status::RING_CAUSE_MIRROR_STALE),
            MirrorError::Replaced => (status::RING_CLOSED, status::RING_CAUSE_MIRROR_REPLACED),
            MirrorError::Forked => (status::RING_FORKED, status::RING_CAUSE_MIRROR_FORKED),
            MirrorError::OutOfRange => {
                (status::RING_INVALID, status::RING_CAUSE_MIRROR_OUT_OF_RANGE)
            }
            MirrorError::Call(error) => (code_of(error), 0),
            _ => (status::RING_CLOSED, status::RING_CAUSE_MIRROR_CLOSED),
        };
        Self { detail, ..Self::new(code, error.to_string()) }
    }
}

impl From<HandleError> for Fault {
    fn from(error: HandleError) -> Self {
        let code = match error {
            HandleError::Length(_) => status::RING_INVALID,
            HandleError::Taken => status::RING_CONFLICT,
        };
        Self::new(code, error.to_string())
    }
}

impl From<ConfigError> for Fault {
    fn from(error: ConfigError) -> Self {
        Self::invalid(error.to_string())
    }
}

impl From<OpenError> for Fault {
    #[expect(clippy::wildcard_enum_match_arm, reason = "`OpenError` is not exhaustive")]
    fn from(error: OpenError) -> Self {
        let code = match &error {
            OpenError::Config(_) | OpenError::NotLoopback { .. } => status::RING_INVALID,
            OpenError::Unreachable { .. } | OpenError::Host { .. } | OpenError::TimedOut { .. } => {
                status::RING_TIMEOUT
            }
            OpenError::Cancelled => status::RING_CANCELLED,
            OpenError::NotLeft => status::RING_OUTCOME_UNKNOWN,
            OpenError::Halted(_) => status::RING_HALTED,
            OpenError::Closed => status::RING_CLOSED,
            _ => status::RING_IO,
        };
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
    } else if matches!(halt, Halt::OtherCluster { .. }) {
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
