//! Error types. Each message gives the cause, its location and the remedy.

pub(crate) mod causes;
pub(crate) mod early_time;
pub(crate) mod failed_open;
pub(crate) mod finalize;
pub(crate) mod handle;
pub(crate) mod handler_kind;
pub(crate) mod hint;
pub(crate) mod incomplete;
pub(crate) mod input;
mod kind;
pub(crate) mod mirror;
pub(crate) mod obstacle;
pub(crate) mod open;
pub(crate) mod operation;
pub(crate) mod proc_warnings;
pub(crate) mod reader;
pub(crate) mod refusal;

use std::fmt;

use ring_core::call::{Conflict, Failure};
use ring_core::error::{ErrorKind, Refused};
use ring_core::ids::Revision;
use ring_core::node::Unready;
use ring_core::registry::ChangeRefused;
use ring_core::request;
use ring_core::rights::Denied;
use ring_core::ring::TrackError;
use ring_core::shard::kv::command::KeyError;
use ring_core::shard::semaphore::command::{Kind, SemaphoreOutcome};
use ring_core::shard::topic::command::TopicError;
use ring_core::shard::ttl::ENDING_MAX;
use tracing::level_filters::LevelFilter;

use self::failed_open::FailedOpen;
use self::handle::HandleError;
use self::incomplete::Incomplete;
use self::input::InvalidInput;
use self::mirror::MirrorError;
use self::reader::WatchError;

/// A result whose error is an [`Error`] by default.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The error of a failed call. [`Error::kind`] classifies it, and its variant has the details.
///
/// `?` converts the errors of an open, a scan, a watch, a mirror, a readiness check and a handler's
/// registration into this type, and keeps their kind.
///
/// ```
/// use libring::{Data, ErrorKind, Node, Options, Range};
///
/// async fn count_users(node: &Node) -> libring::Result<usize> {
///     node.wait_until_ready().await?;
///     let mut scan = node.partition("users").scan(Range::all());
///     let mut count = 0;
///     while scan.next().await?.is_some() {
///         count += 1;
///     }
///     Ok(count)
/// }
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await?;
/// node.clone().close().await?;
/// assert_eq!(count_users(&node).await.unwrap_err().kind(), ErrorKind::Closed);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Error {
    /// The call was rejected and had no effect.
    Refused(Refused),
    /// The call was accepted but failed.
    Failed(Failure),
    /// A request was accepted but ended without a response.
    Request(request::Failure),
    /// The registry does not allow the member to leave.
    Leave(ChangeRefused),
    /// The key cannot be tracked.
    Track(TrackError),
    /// A semaphore, lock or election rejected the call.
    Semaphore(SemaphoreError),
    /// A key differs from the state that the transaction read or expected. Nothing changed.
    Conflict(Box<Conflict>),
    /// A topic or a proc rejected the call. Nothing changed.
    Topic(TopicError),
    /// The client's certificate does not permit the call. Nothing changed.
    Denied(Denied),
    /// The shard rejected an increment or a multi-key read. Nothing changed.
    Key(KeyError),
    /// A call of several steps, such as the deletion of a range, failed after some steps had taken
    /// effect. Its outcome counts as unknown.
    Incomplete(Box<Incomplete>),
    /// A payload, JSON, a cron expression or a time zone is invalid. Nothing changed.
    Input(Box<InvalidInput>),
    /// A [`WatchError::Compacted`].
    Compacted {
        /// The oldest revision that the queried replica retains.
        first: Revision,
    },
    /// A mirror has not served a call, for a reason other than [`MirrorError::Call`].
    Mirror(Box<MirrorError>),
    /// The node is not ready.
    Unready(Unready),
    /// A request handler could not be registered.
    Handle(HandleError),
    /// A node could not start.
    Open(FailedOpen),
}

/// Why a call on a semaphore, lock or election failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SemaphoreError {
    /// The wait timed out before enough permits were free.
    Taken,
    /// The semaphore exists, and has never had the given number of permits.
    Exists {
        /// The existing number of permits.
        permits: u32,
    },
    /// There is no such semaphore, or it was removed while the caller waited.
    NotFound,
    /// The name is in use by an object of another kind.
    OtherKind(Kind),
    /// The holder has the lock in shared mode and must release it first.
    Upgrade,
    /// The lease expired, and another holder has since been granted a lease.
    Fenced,
    /// The holder has no lease: it was already released, or it expired.
    NotHeld,
    /// The semaphore has too many holders and waiters. For a put, the shard has too many keys with
    /// a TTL.
    Full,
    /// The lease was lost, so the work that it protected was cancelled.
    Lost,
}

impl SemaphoreError {
    /// The error that an outcome stands for, if any.
    pub(crate) fn of(outcome: &SemaphoreOutcome) -> Option<Self> {
        Some(match outcome {
            SemaphoreOutcome::Taken => Self::Taken,
            SemaphoreOutcome::Exists { permits } => Self::Exists { permits: *permits },
            SemaphoreOutcome::NotFound => Self::NotFound,
            SemaphoreOutcome::OtherKind(kind) => Self::OtherKind(*kind),
            SemaphoreOutcome::Upgrade => Self::Upgrade,
            SemaphoreOutcome::Fenced => Self::Fenced,
            SemaphoreOutcome::NotHeld => Self::NotHeld,
            SemaphoreOutcome::Full => Self::Full,
            SemaphoreOutcome::Created
            | SemaphoreOutcome::Destroyed
            | SemaphoreOutcome::Resized { .. }
            | SemaphoreOutcome::Held { .. }
            | SemaphoreOutcome::Queued { .. }
            | SemaphoreOutcome::Kept { .. }
            | SemaphoreOutcome::Released => return None,
        })
    }
}

impl fmt::Display for SemaphoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Taken => "timed out waiting for other holders to release it",
            Self::Exists { permits } => {
                return write!(
                    f,
                    "the semaphore exists with another number of permits ({permits}): give that \
                     number, or first change it with `resize` (`ring sem resize`)"
                );
            }
            Self::NotFound => {
                "there is no such semaphore: create it, or specify its number of permits"
            }
            Self::OtherKind(Kind::Semaphore) => "the name is that of a semaphore",
            Self::OtherKind(Kind::Lock) => "the name is that of a lock",
            Self::OtherKind(Kind::Election) => "the name is that of an election",
            Self::OtherKind(Kind::Life) => "the name is that of a node's ephemeral keys",
            Self::Upgrade => {
                "the holder has the lock shared: release it first, then acquire it exclusively"
            }
            Self::Fenced => "the lease had ended, and another holder has acquired it since",
            Self::NotHeld => "the holder has no lease",
            Self::Full => {
                return write!(
                    f,
                    "too many holders and waiters, or too many keys with a TTL: a shard allows \
                     {ENDING_MAX} such keys; spread them over more partitions, or shorten the TTL"
                );
            }
            Self::Lost => "the lease was lost: the work under it was cancelled",
        })
    }
}

impl std::error::Error for SemaphoreError {}

impl Error {
    /// Whether the call may have taken effect, or may still take effect. If so, a retry can apply
    /// it twice.
    #[must_use]
    pub fn is_outcome_unknown(&self) -> bool {
        self.kind() == ErrorKind::OutcomeUnknown
    }

    /// Whether the call certainly had no effect and never will.
    #[must_use]
    pub fn certainly_not(&self) -> bool {
        !self.is_outcome_unknown()
    }

    /// Whether the call certainly had no effect, and its cause is transient: an outage, load, a
    /// full disk, a lock that another holder has, or [contention](ErrorKind::Contention) between
    /// transactions. Repeating the same call after a pause is safe even if it is not idempotent,
    /// and may succeed.
    ///
    /// This is false for an [unknown outcome](Self::is_outcome_unknown), for a closed node, and for
    /// a condition that does not hold.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use libring::{Data, Node, Options};
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await?;
    /// let orders = node.topic("orders");
    /// while let Err(error) = orders.commit("one pizza").await {
    ///     if !error.is_retryable() {
    ///         return Err(error.into());
    ///     }
    ///     tokio::time::sleep(Duration::from_secs(1)).await;
    /// }
    /// assert_eq!(orders.length().await?, 1);
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        self.kind().is_retryable()
    }

    /// Whether the library's own loops wait for the cause to end: an outage, load, a full disk or a
    /// lost directory. Otherwise a worker would count these against its records.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Refused(Refused::Full { .. })
                | Self::Failed(
                    Failure::Deadline
                        | Failure::OutcomeUnknown
                        | Failure::Locked
                        | Failure::DiskFull(_)
                        | Failure::DirectoryLost(_)
                )
        )
    }

    /// Whether a member's disk or directory takes no more data.
    pub(crate) fn is_storage_refusal(&self) -> bool {
        matches!(self, Self::Failed(Failure::DiskFull(_) | Failure::DirectoryLost(_)))
    }

    /// Whether the error is logged at level `warn`, because the cluster did not serve the call. An
    /// ordinary outcome, such as a conflict or a held lock, is logged at level `debug`.
    pub(crate) fn is_warning(&self) -> bool {
        matches!(
            self,
            Self::Denied(_)
                | Self::Incomplete(_)
                | Self::Failed(
                    Failure::Deadline
                        | Failure::OutcomeUnknown
                        | Failure::Older
                        | Failure::Locked
                        | Failure::Malformed
                        | Failure::DiskFull(_)
                        | Failure::DirectoryLost(_)
                )
                | Self::Request(
                    request::Failure::Deadline { .. }
                        | request::Failure::OutcomeUnknown
                        | request::Failure::NoRoute
                )
        )
    }

    /// Whether any `tracing` subscriber in the process enables this error's log level. If not,
    /// formatting can be skipped.
    pub(crate) fn is_logged(&self) -> bool {
        LevelFilter::current()
            >= if self.is_warning() { LevelFilter::WARN } else { LevelFilter::DEBUG }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(refused) => refused.fmt(f),
            Self::Failed(failure) => failure.fmt(f),
            Self::Request(failure) => failure.fmt(f),
            Self::Leave(reason) => write!(f, "the member cannot leave: {reason}"),
            Self::Track(error) => error.fmt(f),
            Self::Semaphore(error) => error.fmt(f),
            Self::Conflict(conflict) => conflict.fmt(f),
            Self::Topic(error) => error.fmt(f),
            Self::Denied(denied) => denied.fmt(f),
            Self::Key(error) => error.fmt(f),
            Self::Incomplete(incomplete) => incomplete.fmt(f),
            Self::Input(error) => error.fmt(f),
            &Self::Compacted { first } => WatchError::Compacted { first }.fmt(f),
            Self::Mirror(error) => error.fmt(f),
            Self::Unready(reason) => reason.fmt(f),
            Self::Handle(error) => error.fmt(f),
            Self::Open(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        handler_kind::reveal(self.kind());
        if let Self::Open(error) = self {
            return error.source();
        }
        self.is_storage_refusal().then_some(&causes::StorageRefusal)
    }
}

impl From<Refused> for Error {
    fn from(refused: Refused) -> Self {
        Self::Refused(refused)
    }
}

impl From<SemaphoreError> for Error {
    fn from(error: SemaphoreError) -> Self {
        Self::Semaphore(error)
    }
}

impl From<TopicError> for Error {
    fn from(error: TopicError) -> Self {
        Self::Topic(error)
    }
}

impl From<request::Failure> for Error {
    fn from(failure: request::Failure) -> Self {
        Self::Request(failure)
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<Unready> for Error {
    fn from(reason: Unready) -> Self {
        Self::Unready(reason)
    }
}
