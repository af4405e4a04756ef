//! The kind of each cause of an [`Error`].

use ring_core::call::Failure;
use ring_core::error::{ErrorKind, Refused};
use ring_core::request::Failure as RequestFailure;
use ring_core::ring::TrackError;
use ring_core::shard::kv::command::KeyError;
use ring_core::shard::topic::command::TopicError;

use super::{Error, SemaphoreError};

impl Error {
    /// The class of the error. Several variants can have the same kind: a closed node, for example,
    /// is [`ErrorKind::Closed`] for a put, a request and a mirror alike.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Refused(refused) => of_refused(refused),
            Self::Failed(failure) => of_failure(failure),
            Self::Request(failure) => of_request(failure),
            Self::Leave(_) | Self::Input(_) => ErrorKind::Invalid,
            Self::Track(TrackError::NotMine(_) | TrackError::Mine) => ErrorKind::Conflict,
            Self::Track(TrackError::Full) => ErrorKind::Busy,
            Self::Semaphore(error) => of_semaphore(*error),
            Self::Conflict(conflict) if conflict.is_stale_read => ErrorKind::Contention,
            Self::Conflict(conflict) => conflict.increment.map_or(ErrorKind::Conflict, of_key),
            Self::Topic(error) => of_topic(*error),
            Self::Denied(_) => ErrorKind::Denied,
            Self::Key(error) => of_key(*error),
            Self::Incomplete(_) => ErrorKind::OutcomeUnknown,
            Self::Compacted { .. } => ErrorKind::Compacted,
            Self::Mirror(error) => error.kind(),
            Self::Unready(reason) => reason.kind(),
            Self::Handle(error) => error.kind(),
            Self::Open(error) => error.kind(),
        }
    }
}

fn of_refused(refused: &Refused) -> ErrorKind {
    match refused {
        Refused::Full { .. } => ErrorKind::Busy,
        Refused::TooLarge { .. } | Refused::Invalid { .. } => ErrorKind::Invalid,
        Refused::Halted => ErrorKind::Halted,
        Refused::OverBudget { .. } => ErrorKind::TooLarge,
    }
}

fn of_failure(failure: &Failure) -> ErrorKind {
    match failure {
        Failure::Deadline => ErrorKind::Timeout,
        Failure::OutcomeUnknown | Failure::Closed { maybe: true } => ErrorKind::OutcomeUnknown,
        Failure::Interrupted => ErrorKind::Interrupted,
        Failure::Older => ErrorKind::OldCluster,
        Failure::Locked => ErrorKind::Locked,
        Failure::DiskFull(_) => ErrorKind::DiskFull,
        Failure::DirectoryLost(_) => ErrorKind::DirectoryLost,
        Failure::Malformed => ErrorKind::Invalid,
        Failure::Closed { maybe: false } => ErrorKind::Closed,
    }
}

fn of_request(failure: &RequestFailure) -> ErrorKind {
    match failure {
        RequestFailure::OutcomeUnknown
        | RequestFailure::Cancelled { maybe: true }
        | RequestFailure::Closed { maybe: true } => ErrorKind::OutcomeUnknown,
        RequestFailure::Deadline { .. } => ErrorKind::Timeout,
        RequestFailure::Closed { maybe: false } => ErrorKind::Closed,
        RequestFailure::Handler { .. } => ErrorKind::HandlerError,
        RequestFailure::NoRoute => ErrorKind::NoHandler,
        RequestFailure::Cancelled { maybe: false } => ErrorKind::Cancelled,
        RequestFailure::TooLarge { .. } => ErrorKind::Invalid,
    }
}

fn of_semaphore(error: SemaphoreError) -> ErrorKind {
    match error {
        SemaphoreError::Taken => ErrorKind::Taken,
        SemaphoreError::Exists { .. } | SemaphoreError::OtherKind(_) | SemaphoreError::Upgrade => {
            ErrorKind::Conflict
        }
        SemaphoreError::NotFound => ErrorKind::NotFound,
        SemaphoreError::Fenced => ErrorKind::Fenced,
        SemaphoreError::NotHeld | SemaphoreError::Lost => ErrorKind::NotHeld,
        SemaphoreError::Full => ErrorKind::Busy,
    }
}

fn of_key(error: KeyError) -> ErrorKind {
    match error {
        KeyError::NotAnInteger => ErrorKind::NotInteger,
        KeyError::Overflow => ErrorKind::Overflow,
        KeyError::TooLarge => ErrorKind::TooLarge,
        KeyError::OutOfBounds => ErrorKind::OutOfBounds,
    }
}

fn of_topic(error: TopicError) -> ErrorKind {
    match error {
        TopicError::NoTopic => ErrorKind::NoTopic,
        TopicError::NoProc => ErrorKind::NoProc,
        TopicError::NameTaken => ErrorKind::NameTaken,
        TopicError::Disabled => ErrorKind::Disabled,
        TopicError::Fenced => ErrorKind::Fenced,
        TopicError::Acked => ErrorKind::Acked,
        TopicError::NoClaim => ErrorKind::NoClaim,
        TopicError::Full => ErrorKind::Busy,
        TopicError::Collected => ErrorKind::Collected,
        TopicError::Deleted => ErrorKind::Deleted,
        TopicError::InUse => ErrorKind::InUse,
        TopicError::WrongKind => ErrorKind::WrongKind,
        TopicError::Running => ErrorKind::Running,
        TopicError::HasWorkers => ErrorKind::HasWorkers,
    }
}
