//! Watches: streams of the changes to a partition.

use std::collections::VecDeque;

use futures_core::Stream;
use ring_core::call::{Failure, Reply};
use ring_core::error::Refused;
use ring_core::ids::Revision;
use ring_core::reader::WatchReader;
use ring_core::shard::command::Changed;

use super::Partition;
use super::scan::Range;
use crate::error::Error;
use crate::error::reader::WatchError;
use crate::node::fetch::Fetch;
use crate::state::calls::wrong;
use crate::sys::stream::try_unfold;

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
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
/// # let node = libring::Node::open(options).await?;
/// let users = node.partition("users");
/// let mut watch = users.watch(libring::Range::all()).await?;
///
/// users.put("ada", "countess").await?;
/// assert_eq!(watch.next().await?.key, "ada");
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Watch {
    partition: Partition,
    reader: WatchReader,
    fetch: Fetch,
    /// All changes up to this revision have been returned.
    seen: Revision,
    /// Changes fetched but not yet returned.
    page: VecDeque<Changed>,
}

impl Watch {
    pub(super) fn new(
        partition: Partition,
        range: Range,
        after: Option<Revision>,
    ) -> Result<Self, Error> {
        if range.reverse || range.limit.is_some() {
            let what = "a watch of a range that is reversed or limited";
            return Err(Refused::Invalid { what }.into());
        }
        let reader = WatchReader::new(range.from, range.to, after);
        let seen = after.unwrap_or_default();
        Ok(Self { partition, reader, fetch: Fetch::default(), seen, page: VecDeque::new() })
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
                    None => self.on_page_end(),
                }
                return Ok(changed);
            }
            self.fetch_page().await?;
        }
    }

    /// Converts the watch to a [`Stream`], which ends after its first error.
    pub fn into_stream(
        self,
    ) -> impl Stream<Item = Result<Changed, WatchError>> + Send + Unpin + 'static {
        try_unfold(self, |mut watch| async move { (Some(watch.next().await), watch) })
    }

    /// Starts at the current revision, skipping earlier changes.
    pub(crate) async fn begin_now(&mut self) -> Result<(), Error> {
        match self.fetch_page().await {
            Ok(()) => Ok(()),
            Err(WatchError::Call(error)) => Err(error),
            // Impossible with a correct replica, because no past revision was requested.
            Err(WatchError::Compacted { first: _ }) => Err(Failure::Malformed.into()),
        }
    }

    async fn fetch_page(&mut self) -> Result<(), WatchError> {
        let Partition { node, name, deadline, .. } = &self.partition;
        let reply = self.fetch.reply(node, name, *deadline, &self.reader).await;
        match self.reader.on_reply(reply.map_err(WatchError::Call)?).map_err(|other| *other) {
            Ok(changes) if changes.is_empty() => self.on_page_end(),
            Ok(changes) => self.page = changes.into(),
            Err(Reply::Compacted { first }) => return Err(WatchError::Compacted { first }),
            Err(other) => return wrong(&other).map_err(WatchError::Call),
        }
        Ok(())
    }

    fn on_page_end(&mut self) {
        self.seen = self.reader.revision().unwrap_or(self.seen);
    }
}
