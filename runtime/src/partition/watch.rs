//! Watches: streams of the changes to a partition.

use std::collections::VecDeque;
use std::fmt;

use bytes::Bytes;
use ring_core::call::{Action, Failure, Reply};
use ring_core::ids::Revision;
use ring_core::shard::command::{Changed, WATCH_WAIT};
use tokio::sync::oneshot;

use super::Partition;
use crate::error::Error;
use crate::shared::calls::{Answer, wrong};
use crate::sys::coop::on_any_executor;

/// A stream of the changes to a key range, in commit order, without gaps or duplicates.
/// [`Watch::next`] is cancel safe: dropping its future loses no change.
///
/// A replica keeps two sets of changes in memory. The first set holds the changes that open watches
/// have yet to fetch ([`crate::Limits::watch_bytes`]). The second set is a history for watches that
/// begin in the past or move from another replica ([`crate::Limits::history_bytes`]). A watch that
/// needs a change that is in neither set ends with [`WatchError::Compacted`]. To recover, scan the
/// range, then start a new watch after the scan's revision.
///
/// A watch waits through an outage of any length, and then resumes at its previous position.
#[derive(Debug)]
pub struct Watch {
    partition: Partition,
    from: Bytes,
    to: Option<Bytes>,
    /// All changes up to this revision have been fetched.
    fetched: Revision,
    /// All changes up to this revision have been returned.
    seen: Revision,
    /// Changes fetched but not yet returned.
    page: VecDeque<Changed>,
    /// The page request in flight.
    waiting: Option<oneshot::Receiver<Answer>>,
    /// Whether a replica has responded to this watch.
    is_open: bool,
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

impl std::error::Error for WatchError {}

impl Watch {
    pub(crate) fn new(
        partition: Partition,
        from: Bytes,
        to: Option<Bytes>,
        revision: Revision,
    ) -> Self {
        let (fetched, seen) = (revision, revision);
        Self {
            partition,
            from,
            to,
            fetched,
            seen,
            page: VecDeque::new(),
            waiting: None,
            is_open: false,
        }
    }

    /// The revision up to which all changes have been returned. To resume from this point, start a
    /// new watch after it.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.seen
    }

    /// Waits for the next change.
    ///
    /// # Errors
    /// See [`WatchError`].
    pub async fn next(&mut self) -> Result<Changed, WatchError> {
        loop {
            if let Some(changed) = self.page.pop_front() {
                // A revision may contain several changes. The revision counts as returned once its
                // last change is returned.
                match self.page.front() {
                    Some(next) if next.revision == changed.revision => {}
                    Some(_) => self.seen = changed.revision,
                    None => self.seen = self.fetched,
                }
                return Ok(changed);
            }
            match self.fetch(Some(self.fetched)).await {
                Err(WatchError::Call(error)) => {
                    self.partition.node().before_retry(error).await.map_err(WatchError::Call)?;
                }
                fetched => fetched?,
            }
        }
    }

    /// Starts at the current revision, skipping earlier changes.
    pub(crate) async fn begin_now(&mut self) -> Result<(), Error> {
        match self.fetch(None).await {
            Ok(()) => Ok(()),
            Err(WatchError::Call(error)) => Err(error),
            // Impossible with a correct replica, because no past revision was requested.
            Err(WatchError::Compacted { first: _ }) => Err(Failure::Malformed.into()),
        }
    }

    async fn fetch(&mut self, after: Option<Revision>) -> Result<(), WatchError> {
        if self.waiting.is_none() {
            let (from, to) = (self.from.clone(), self.to.clone());
            let action =
                Action::Watch { from, to, after, limit: if self.is_open { PAGE } else { 0 } };
            // A replica holds the query for up to `WATCH_WAIT` while nothing changes.
            let wait = WATCH_WAIT * u32::from(after.is_some());
            let partition =
                self.partition.with_deadline(self.partition.deadline().saturating_add(wait));
            self.waiting = Some(partition.ask(action).map_err(WatchError::Call)?);
        }
        let waiting = self.waiting.as_mut().expect("set above");
        let answer =
            on_any_executor(waiting).await.unwrap_or(Err(Failure::Closed { maybe: false }.into()));
        self.waiting = None;
        match answer {
            Ok(Reply::Changes { changes, upto }) => {
                (self.fetched, self.is_open) = (upto, true);
                if changes.is_empty() {
                    self.seen = upto;
                }
                self.page.extend(changes);
                Ok(())
            }
            Ok(Reply::Compacted { first }) => Err(WatchError::Compacted { first }),
            Ok(other) => wrong(&other).map_err(WatchError::Call),
            Err(error) => Err(WatchError::Call(error)),
        }
    }
}

/// The maximum number of changes in one response.
const PAGE: u32 = 1024;
