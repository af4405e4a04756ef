//! The error of a [`Mirror`](crate::Mirror).

use std::fmt;
use std::time::Duration;

use ring_core::error::ErrorKind;

use super::Error;

/// Why a mirror has not served a call. Unless a variant says otherwise, the mirror has ended, and
/// every later call returns the same error.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MirrorError {
    /// The mirror is staler than its options allow. It serves again once it reaches its shard.
    #[non_exhaustive]
    Stale {
        /// The present [staleness](crate::Mirror::staleness).
        staleness: Duration,
        /// The bound.
        max_staleness: Duration,
    },
    /// The key, or the whole of a scan, is outside the mirrored range. The mirror still works.
    OutOfRange,
    /// The range has outgrown [`MirrorOptions::max_bytes`](crate::MirrorOptions::max_bytes).
    #[non_exhaustive]
    TooLarge {
        /// The limit.
        max_bytes: u64,
    },
    /// Another cluster has taken over the members' addresses, as after a restore.
    Replaced,
    /// The mirror or its node was closed.
    Closed,
    /// The mirror belongs to the parent of this process.
    Forked,
    /// A call has failed, for example because the node has halted. A refresh that reaches its
    /// deadline does not end the mirror.
    Call(Error),
}

impl MirrorError {
    /// The class of the error.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Stale { .. } => ErrorKind::Timeout,
            Self::OutOfRange => ErrorKind::Invalid,
            Self::TooLarge { .. } => ErrorKind::TooLarge,
            Self::Replaced | Self::Closed => ErrorKind::Closed,
            Self::Forked => ErrorKind::Forked,
            Self::Call(error) => error.kind(),
        }
    }

    /// Whether the cause is transient, as in [`Error::is_retryable`].
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        self.kind().is_retryable()
    }
}

impl fmt::Display for MirrorError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stale { staleness, max_staleness } => write!(
                f,
                "the mirror was last confirmed {staleness:.1?} ago, and its maximum staleness is \
                 {max_staleness:?}: check that a majority of the members is reachable"
            ),
            Self::OutOfRange => {
                f.write_str("outside the mirrored range: mirror a range that has these keys")
            }
            Self::TooLarge { max_bytes } => write!(
                f,
                "the range has outgrown the mirror's maximum of {max_bytes} bytes: open a new \
                 mirror with a higher maximum, or of a smaller range"
            ),
            Self::Replaced => f.write_str(
                "another cluster has replaced this node's cluster: open a new node and a new mirror",
            ),
            Self::Closed => f.write_str("the mirror or its node is closed"),
            Self::Forked => f.write_str(
                "the mirror was made before fork(): open a new node and a new mirror in this process",
            ),
            Self::Call(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for MirrorError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        super::handler_kind::reveal(self.kind());
        if let Self::Call(error) = self { error.source() } else { None }
    }
}

impl From<Error> for MirrorError {
    fn from(error: Error) -> Self {
        Self::Call(error)
    }
}

impl From<MirrorError> for Error {
    fn from(error: MirrorError) -> Self {
        if let MirrorError::Call(error) = error { error } else { Self::Mirror(Box::new(error)) }
    }
}
