//! The hash ring: who owns a key, and word of when that changes.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use ring_core::ids::MemberId;
use ring_core::node::Awaited;
use ring_core::ring::{Placement, TrackId, slot_of};
use tokio::sync::oneshot;

use crate::error::Error;
use crate::node::{Inner, Node};
use crate::shared::inbox::Item;
pub use crate::shared::tracks::Tracked;
use crate::shared::tracks::{Queue, Tracking};
use crate::sys::coop::on_any_executor;

/// The ring of the members that are alive, as far as this node knows. Two nodes that know the same members alive give
/// the same answers; while news of a change is under way they may differ. Nothing here needs a majority.
impl Node {
    /// The ring at this moment. It does not change any more: look many keys up in it.
    #[must_use]
    pub fn ring(&self) -> Arc<Placement> {
        self.inner.shared().events.placement()
    }

    /// The slot of a key, in `0..`[`SLOTS`](crate::SLOTS): the same on every member and in every language.
    #[must_use]
    pub fn slot(&self, key: impl AsRef<[u8]>) -> u32 {
        u32::from(slot_of(key.as_ref()))
    }

    /// The owner of a key; none when no member is alive that may own one.
    #[must_use]
    pub fn owner(&self, key: impl AsRef<[u8]>) -> Option<MemberId> {
        self.ring().owner_of(key.as_ref())
    }

    /// The first `count` members in line for a key, its owner first; all if there are fewer.
    #[must_use]
    pub fn owners(&self, key: impl AsRef<[u8]>, count: usize) -> Vec<MemberId> {
        self.ring().owners(slot_of(key.as_ref()), count)
    }

    /// The first `count` members in line for the keys of a slot, its owner first.
    #[must_use]
    pub fn slot_owners(&self, slot: u16, count: usize) -> Vec<MemberId> {
        self.ring().owners(slot, count)
    }

    /// The first in line for a key that is neither its owner nor in `skip`.
    #[must_use]
    pub fn next(&self, key: impl AsRef<[u8]>, skip: &[MemberId]) -> Option<MemberId> {
        self.ring().next(slot_of(key.as_ref()), skip)
    }

    /// True when this member owns a key.
    #[must_use]
    pub fn is_mine(&self, key: impl AsRef<[u8]>) -> bool {
        self.owner(key) == Some(self.whoami())
    }

    /// Waits for the moment when a key leaves this member.
    ///
    /// # Errors
    /// [`Error::Track`]: this member does not own the key, or too many are tracked. The node has ended.
    pub async fn track(&self, key: impl AsRef<[u8]>) -> Result<Track, Error> {
        self.await_change(key.as_ref(), Awaited::Leaving).await
    }

    /// As [`Node::track`], and also tells who is the next in line: the present one at once, if there is one, then each
    /// other that becomes it.
    ///
    /// # Errors
    /// As [`Node::track`].
    pub async fn track_with_replica(&self, key: impl AsRef<[u8]>) -> Result<Track, Error> {
        self.await_change(key.as_ref(), Awaited::LeavingOrNext).await
    }

    /// Waits for the moment when this member becomes owner of a key.
    ///
    /// # Errors
    /// [`Error::Track`]: this member owns the key already, or too many are tracked. The node has ended.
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

/// A key that is tracked. Dropped, it is tracked no more.
pub struct Track {
    id: TrackId,
    awaited: Awaited,
    queue: Arc<Queue>,
    inner: Arc<Inner>,
    over: bool,
}

impl Track {
    /// What happens next; none when nothing follows any more. To drop the future loses nothing.
    pub async fn next(&mut self) -> Option<Tracked> {
        while !self.over {
            // Before the look: a word in between is not lost.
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
            // A node that has ended tracks nothing.
            let _ = self.inner.shared().inbox.put(Item::Untrack(self.id), 0);
        }
    }
}
