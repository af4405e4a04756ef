//! The hash ring: key ownership, and notifications when it changes.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures_core::Stream;
use ring_core::ids::MemberId;
use ring_core::node::Awaited;
use ring_core::ring::{Placement, TrackId, slot_of};
use tokio::sync::oneshot;

use crate::error::Error;
use crate::node::{Inner, Node};
use crate::state::inbox::Item;
pub use crate::state::tracks::Tracked;
use crate::state::tracks::{Queue, Tracking};
use crate::sys::coop::on_any_executor;
use crate::sys::stream::unfold;

/// The hash ring of the members that this node considers alive. Nodes that agree on the live
/// members agree on ownership; they may disagree while a change propagates. None of these calls
/// needs a majority.
///
/// The members *in line* for a key are its owner, followed by the members that would take it over,
/// in order.
impl Node {
    /// Returns an immutable snapshot of the ring, for consistent lookups of many keys.
    #[must_use]
    pub fn ring(&self) -> Arc<Placement> {
        self.inner.shared().events.placement()
    }

    /// The *slot* of a key: its position on the ring, in `0..`[`SLOTS`](crate::SLOTS). It is the
    /// same on every member and in every language.
    #[must_use]
    pub fn slot(&self, key: impl AsRef<[u8]>) -> u32 {
        u32::from(slot_of(key.as_ref()))
    }

    /// The owner of a key, or `None` if no eligible member is alive.
    #[must_use]
    pub fn owner(&self, key: impl AsRef<[u8]>) -> Option<MemberId> {
        self.ring().owner_of(key.as_ref())
    }

    /// The first `count` members in line for a key, starting with its owner. Returns fewer members
    /// if fewer than `count` are in line.
    #[must_use]
    pub fn owners(&self, key: impl AsRef<[u8]>, count: usize) -> Vec<MemberId> {
        self.ring().owners(slot_of(key.as_ref()), count)
    }

    /// The first member in line for a key, skipping the owner and the members in `skip`.
    #[must_use]
    pub fn next(&self, key: impl AsRef<[u8]>, skip: &[MemberId]) -> Option<MemberId> {
        self.ring().next(slot_of(key.as_ref()), skip)
    }

    /// Whether this member owns the key.
    #[must_use]
    pub fn is_mine(&self, key: impl AsRef<[u8]>) -> bool {
        self.owner(key) == Some(self.whoami())
    }

    /// Tracks a key that this member owns, to report when it moves to another member.
    ///
    /// # Errors
    /// [`Error::Track`] if this member does not own the key or too many keys are tracked. Also
    /// fails if the node has stopped.
    pub async fn track(&self, key: impl AsRef<[u8]>) -> Result<Track, Error> {
        self.await_change(key.as_ref(), Awaited::Leaving).await
    }

    /// Like [`Node::track`], but also reports the next member in line: first the member that is
    /// currently next, if any, and then each change.
    ///
    /// # Errors
    /// The same as [`Node::track`].
    pub async fn track_with_replica(&self, key: impl AsRef<[u8]>) -> Result<Track, Error> {
        self.await_change(key.as_ref(), Awaited::LeavingOrNext).await
    }

    /// Tracks a key that this member does not own, to report when this member becomes the owner.
    ///
    /// # Errors
    /// [`Error::Track`] if this member already owns the key or too many keys are tracked. Also
    /// fails if the node has stopped.
    pub async fn replica(&self, key: impl AsRef<[u8]>) -> Result<Track, Error> {
        self.await_change(key.as_ref(), Awaited::Coming).await
    }

    async fn await_change(&self, key: &[u8], awaited: Awaited) -> Result<Track, Error> {
        let queue = Arc::new(Queue::default());
        let (answer, answered) = oneshot::channel();
        let tracking = Tracking {
            key: Bytes::copy_from_slice(key),
            awaited,
            queue: Arc::clone(&queue),
            answer,
        };
        let shared = self.inner.shared();
        shared.inbox.put(Item::Track(tracking), key.len()).map_err(|_| closed())?;
        let id = on_any_executor(answered).await.map_err(|_| closed())?.map_err(Error::Track)?;
        Ok(Track { id, awaited, queue, inner: Arc::clone(&self.inner), over: false })
    }
}

fn closed() -> Error {
    Error::Failed(ring_core::call::Failure::Closed { maybe: false })
}

/// A tracked key. Dropping it stops the tracking.
///
/// # Examples
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
/// # let node = libring::Node::open(options).await?;
/// let mut track = node.track("room-7").await?;
///
/// // A member that closes loses its keys. Here no other member takes them.
/// node.close().await?;
/// assert_eq!(track.next().await, Some(libring::Tracked::Left { to: None }));
/// # Ok(()) }
/// ```
pub struct Track {
    id: TrackId,
    awaited: Awaited,
    queue: Arc<Queue>,
    inner: Arc<Inner>,
    over: bool,
}

impl Track {
    /// Waits for the next notification. Returns `None` when no more can follow. Cancel safe.
    pub async fn next(&mut self) -> Option<Tracked> {
        while !self.over {
            // Register before checking the queue, so that no notification is lost in between.
            let more = self.queue.more();
            let (tracked, ended) = self.queue.take();
            if let Some(tracked) = tracked {
                self.over = !matches!(tracked, Tracked::Next { .. });
                return Some(tracked);
            }
            if ended {
                self.over = true;
                return (self.awaited != Awaited::Coming).then_some(Tracked::Left { to: None });
            }
            more.await;
        }
        None
    }

    /// Converts the notifications to a [`Stream`].
    pub fn into_stream(self) -> impl Stream<Item = Tracked> + Send + Unpin + 'static {
        unfold(self, |mut track| async move { (track.next().await, track) })
    }
}

impl fmt::Debug for Track {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Track")
            .field("id", &self.id)
            .field("awaited", &self.awaited)
            .finish_non_exhaustive()
    }
}

impl Drop for Track {
    fn drop(&mut self) {
        if !self.over {
            // This fails only if the node has stopped, which ends all tracking.
            let _ = self.inner.shared().inbox.put(Item::Untrack(self.id), 0);
        }
    }
}
