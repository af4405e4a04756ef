//! The errors that end a scan or a watch.

use std::fmt;

use bytes::Bytes;
use ring_core::call::Failure;
use ring_core::error::ErrorKind;
use ring_core::ids::Revision;

use super::Error;

/// The error that ends a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScanError {
    /// The replica that held the scan's snapshot is gone or does not answer, or the scan was idle
    /// for too long. To continue, start a new scan from `resume` (or up to `resume`, for a reverse
    /// scan). The new scan sees a newer state.
    Interrupted {
        /// For a forward scan, the inclusive start of the unread range. For a reverse scan, its
        /// exclusive end.
        resume: Bytes,
    },
    /// Fetching a page failed for another reason.
    Call(Error),
}

impl ScanError {
    /// The class of the error.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Interrupted { .. } => ErrorKind::Interrupted,
            Self::Call(error) => error.kind(),
        }
    }

    /// Whether the cause is transient, as in [`Error::is_retryable`]. A new scan may then succeed.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        self.kind().is_retryable()
    }
}

impl fmt::Display for ScanError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Interrupted { resume } => write!(
                f,
                "the scan's snapshot is gone: scan again from \"{}\" (either the serving replica \
                 was lost, or the scan exceeded a limit: `cursors` on the members, or `cursor_ttl` \
                 on the members or this node)",
                resume.escape_ascii()
            ),
            Self::Call(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for ScanError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        super::handler_kind::reveal(self.kind());
        None
    }
}

/// An interruption becomes [`Failure::Interrupted`], without the key at which to resume.
impl From<ScanError> for Error {
    fn from(error: ScanError) -> Self {
        match error {
            ScanError::Interrupted { .. } => Failure::Interrupted.into(),
            ScanError::Call(error) => error,
        }
    }
}

/// The error that ends a watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchError {
    /// Some of the changes are no longer retained.
    Compacted {
        /// The oldest revision that the queried replica retains.
        first: Revision,
    },
    /// The node has stopped, the call is not permitted, or another cluster has replaced this node's
    /// cluster.
    Call(Error),
}

impl WatchError {
    /// The class of the error.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Compacted { .. } => ErrorKind::Compacted,
            Self::Call(error) => error.kind(),
        }
    }

    /// Whether the cause is transient, as in [`Error::is_retryable`].
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        self.kind().is_retryable()
    }
}

impl fmt::Display for WatchError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Compacted { first } => write!(
                f,
                "changes before revision {} are forgotten: scan the range, and watch after the \
                 scan's revision. Members keep changes only until they restart. To keep more, \
                 raise limits.history_bytes and limits.history_time (for a watch that begins in \
                 the past or loses its replica), or limits.watch_bytes (for a watch that falls \
                 behind)",
                first.0
            ),
            Self::Call(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for WatchError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        super::handler_kind::reveal(self.kind());
        None
    }
}

impl From<WatchError> for Error {
    fn from(error: WatchError) -> Self {
        match error {
            WatchError::Compacted { first } => Self::Compacted { first },
            WatchError::Call(error) => error,
        }
    }
}
