//! The store: an ordered map with atomic batches and consistent snapshots, which the world brings. Core never
//! touches it from its own thread: it hands out [`StoreTask`]s, and the world runs them, in order, on its store
//! thread through [`crate::shard::Worker`].

mod map;
mod memory;

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use crate::ids::{Epoch, GroupId, LogIndex, Term};
use crate::raft::message::Membership;

pub use map::{Map, Range};
pub use memory::MemoryStore;

// Paths of releases 0.1.0 and 0.2.0.
#[doc(hidden)]
pub use crate::shard::task::{News, StoreDone, StoreTask};

/// Reading side of a store or of a snapshot of it.
pub trait View {
    /// The value of a key.
    ///
    /// # Errors
    /// The disk could not be read, or what it holds is damaged.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Shows every key in `from..to` (from inclusive, to exclusive) in order, or in reverse order, until `visit`
    /// answers false.
    ///
    /// # Errors
    /// The disk could not be read, or what it holds is damaged.
    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError>;

    /// As [`View::scan`], but stops after it has skipped `tombstones_max` tombstones, at least one.
    /// It then returns the key of the last one, which is in the range: the scan is complete up to
    /// and including that key. Returns `None` if the range or `visit` ended the scan.
    ///
    /// # Errors
    /// As `scan`.
    fn scan_step(
        &self,
        from: &[u8],
        to: &[u8],
        reverse: bool,
        tombstones_max: usize,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        let _ = tombstones_max; // A store without tombstones skips nothing.
        self.scan(from, to, reverse, visit).map(|()| None)
    }

    /// As [`View::scan_step`] in ascending order, with the length of each value in place of the
    /// value. A store that keeps large values apart does not read them.
    ///
    /// # Errors
    /// As `scan`.
    fn scan_lengths(
        &self,
        from: &[u8],
        to: &[u8],
        tombstones_max: usize,
        visit: &mut dyn FnMut(&[u8], usize) -> bool,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        self.scan_step(from, to, false, tombstones_max, &mut |key, value| visit(key, value.len()))
    }
}

/// An ordered map of byte strings. Keys are not empty.
///
/// Its contract: `write` is atomic; batches become durable in the order in which they were written; after a crash or
/// a power cut some prefix of them survives that ends with a [whole](WriteBatch::whole) batch, at least up to the
/// last `sync` that returned without an error. `write` itself need not reach the disk: the member's log holds
/// everything that no `sync` has covered.
pub trait Store: View {
    /// A view that later writes do not change.
    type Snapshot: View;

    /// Applies all writes of a batch, or none.
    ///
    /// # Errors
    /// The batch was not applied. The member stops using the store.
    fn write(&mut self, batch: WriteBatch) -> Result<(), StoreError>;

    /// Whether the next batch should be a whole one: what has been written since the last one waits in memory, and is
    /// enough. A store that says so before every batch is one that can stop after any.
    fn wants_whole(&self) -> bool {
        true
    }

    /// A hint that many new keys follow, which nobody reads yet.
    fn expect_bulk(&mut self) {}

    /// Makes everything written so far durable. The last batch was a whole one.
    ///
    /// # Errors
    /// Nothing is known about what is durable. The member stops using the store.
    fn sync(&mut self) -> Result<(), StoreError>;

    /// Begins to make everything written so far durable. Where that takes time, a store does it beside its other
    /// work and says in [`Store::synced`] when it is done; what is written meanwhile is no part of it. Without
    /// more than this a store syncs at once.
    ///
    /// # Errors
    /// As `sync`.
    fn start_sync(&mut self) -> Result<SyncNumber, StoreError> {
        self.sync()?;
        Ok(SyncNumber(0))
    }

    /// The last sync that is done: it and all before it. Cheap; asked after each round of tasks.
    ///
    /// # Errors
    /// As `sync`, also when something failed beside a sync.
    fn synced(&mut self) -> Result<SyncNumber, StoreError> {
        Ok(SyncNumber(0))
    }

    /// The present state, kept apart from later writes.
    fn snapshot(&self) -> Self::Snapshot;

    /// A snapshot that is read only within `from..to`, so it need not pin anything else.
    fn snapshot_range(&self, from: &[u8], to: &[u8]) -> Self::Snapshot {
        let _ = (from, to);
        self.snapshot()
    }
}

/// Counts the syncs that a store has begun. Numbers never fall.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct SyncNumber(pub u64);

/// Writes that happen together. A later one on a key wins over an earlier one. The bytes of many writes may share
/// one buffer: a store that keeps some of them for long copies them.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct WriteBatch {
    /// Keys with their new values; none removes.
    pub writes: Vec<(Bytes, Option<Bytes>)>,
    /// Whether the state after this batch makes sense by itself: the store may be found so after a crash. After any
    /// other batch it never is, since what the groups' data belongs to is not written yet.
    pub whole: bool,
}

/// The store failed: what happened and where, in the world's words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreError(pub String);

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "store: {}", self.0)
    }
}

impl core::error::Error for StoreError {}

/// Where one group's state in the store stands.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct StoreState {
    /// The group.
    pub group: GroupId,
    /// The last index applied...
    pub index: LogIndex,
    /// ... and its term.
    pub term: Term,
    /// The membership in force at `index`.
    pub membership: Membership,
    /// Shard time of the last entry that had one.
    pub stamp: u64,
    /// Hash over the group's history.
    pub digest: u64,
    /// The epoch its keys are under.
    pub epoch: Epoch,
    /// The greatest version of its entries.
    pub version: u8,
}
