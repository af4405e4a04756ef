//! The store interface: an ordered map with atomic batches and consistent snapshots. The world
//! provides the implementation. The node never accesses the store from its own thread. It emits
//! `StoreTask`s, and the world runs them in order on its store thread through
//! [`crate::shard::Worker`].

mod damage;
mod error;
mod map;
mod memory;

use alloc::vec::Vec;

use bytes::Bytes;

use crate::ids::{Epoch, GroupId, LogIndex, Term};
use crate::raft::message::Membership;

pub use damage::{Damage, Finding, KeyRange};
pub use error::{StoreError, StoreErrorKind};
pub use map::{Map, Range};
pub use memory::MemoryStore;

/// Read access to a store or to a snapshot of it.
pub trait View {
    /// Returns the value of a key.
    ///
    /// # Errors
    /// The disk could not be read, or its contents are damaged.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Visits every key in `from..to` (from inclusive, to exclusive) in ascending or descending
    /// order, until `visit` returns false.
    ///
    /// # Errors
    /// The disk could not be read, or its contents are damaged.
    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError>;

    /// As [`View::scan`], but pauses after skipping `tombstones_max` tombstones; a limit of 0
    /// counts as 1. A paused scan returns the key of the last tombstone skipped. That key is in the
    /// range, and the scan is complete up to and including it. Returns `None` if the scan reached
    /// the end of the range or `visit` stopped it.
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
    /// value. A store that keeps large values separately from their keys does not read those
    /// values.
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
/// `write` is atomic, and batches become durable in write order. After a crash or a power cut, a
/// prefix of the batches survives. That prefix ends with a [whole](WriteBatch::whole) batch and
/// extends at least to the last successful `sync`. `write` itself need not reach the disk, because
/// the member's WAL holds everything that no `sync` has covered.
pub trait Store: View {
    /// A view that later writes do not change.
    type Snapshot: View;

    /// Applies all writes of a batch, or none.
    ///
    /// # Errors
    /// The batch was not applied. The member stops using the store.
    fn write(&mut self, batch: WriteBatch) -> Result<(), StoreError>;

    /// Whether the next batch should be whole, because enough writes have been buffered in memory
    /// since the last whole batch. A store that always returns true can be recovered after any
    /// batch.
    fn wants_whole(&self) -> bool {
        true
    }

    /// Hints that many new keys are about to be written and will not be read yet, as during a
    /// snapshot installation.
    fn expect_bulk(&mut self) {}

    /// Makes everything written so far durable. The last batch must have been whole.
    ///
    /// # Errors
    /// It is unknown which writes are durable. The member stops using the store.
    fn sync(&mut self) -> Result<(), StoreError>;

    /// Starts making everything written so far durable; later writes are not covered. A store may
    /// sync in the background and report completion through [`Store::synced`]. The default
    /// implementation syncs before it returns.
    ///
    /// # Errors
    /// As `sync`.
    fn start_sync(&mut self) -> Result<SyncNumber, StoreError> {
        self.sync()?;
        Ok(SyncNumber(0))
    }

    /// Returns the number of the last completed sync; all earlier ones are complete too. It is
    /// called after each round of tasks, so it must be cheap.
    ///
    /// # Errors
    /// As `sync`, and also after any other background failure.
    fn synced(&mut self) -> Result<SyncNumber, StoreError> {
        Ok(SyncNumber(0))
    }

    /// Estimates the uncompressed bytes of the keys and values in `from..to`, without a scan. The
    /// result may include dead data. `None` if the store has no estimate.
    fn approximate_bytes(&self, from: &[u8], to: &[u8]) -> Option<u64> {
        let _ = (from, to);
        None
    }

    /// The store's findings and holes, if it has any. It is called after each round of tasks, so it
    /// must be cheap on a sound store.
    fn damage(&self) -> Option<Damage> {
        None
    }

    /// Whether the store is marked with a format that has holes. Otherwise only a readable state
    /// can show that the cluster has such a format.
    fn allows_holes(&self) -> bool {
        false
    }

    /// Replaces the holes. They are durable on return, whether or not the earlier writes are.
    ///
    /// # Errors
    /// Either set of holes may be durable. The member stops using the store.
    fn set_holes(&mut self, holes: Vec<KeyRange>) -> Result<(), StoreError> {
        let _ = holes;
        Err(StoreError::new(StoreErrorKind::Corruption, "this store cannot be repaired"))
    }

    /// Undoes the latest writes in `from..to`, as a crash would: the range returns to its state
    /// after a whole batch that is not before the start of the last sync. Other keys and existing
    /// snapshots do not change. Another batch follows before the next sync.
    ///
    /// Returns false, and changes nothing, if the store cannot do this.
    fn roll_back_range(&mut self, from: &[u8], to: &[u8]) -> bool {
        let _ = (from, to);
        false
    }

    /// Returns a snapshot of the current state.
    fn snapshot(&self) -> Self::Snapshot;

    /// Returns a snapshot that will be read only within `from..to`, so it need not retain any other
    /// data.
    fn snapshot_range(&self, from: &[u8], to: &[u8]) -> Self::Snapshot {
        let _ = (from, to);
        self.snapshot()
    }
}

/// The sequence number of a sync. Numbers never decrease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct SyncNumber(pub u64);

/// Writes that are applied atomically. A later write of a key overrides an earlier write. Many
/// writes may share one buffer, so a store should copy any key or value that it retains for a long
/// time.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct WriteBatch {
    /// Keys with their new values; `None` removes the key.
    pub writes: Vec<(Bytes, Option<Bytes>)>,
    /// Whether the state after this batch is consistent, so that a crash may leave the store in
    /// that state. If false, some of the data still lacks its metadata, and a crash must roll back
    /// to an earlier whole batch.
    pub whole: bool,
}

/// The applied state of one group in the store.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct StoreState {
    /// The group.
    pub group: GroupId,
    /// The index of the last applied entry.
    pub index: LogIndex,
    /// The term of that entry.
    pub term: Term,
    /// The membership in force at `index`.
    pub membership: Membership,
    /// The shard's replicated clock in nanoseconds, from the last applied entry that records one.
    pub stamp: u64,
    /// A hash of all applied entries and their effects.
    pub digest: u64,
    /// The number in the prefix of the group's keys. Each installed snapshot gets a new one.
    pub epoch: Epoch,
    /// The greatest entry version among the applied entries.
    pub version: u8,
    /// Whether a prepared transaction changes an expiry, so that its commit needs disk space.
    pub has_prepared_rewrites: bool,
    /// Whether this stands for a state that cannot be loaded; see [`StoreState::damaged`].
    pub is_damaged: bool,
}
