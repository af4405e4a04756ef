//! Compaction of the WAL on request, before it reaches `limits.log_bytes`.
//!
//! 1. A new segment is opened, so that all older segments can be removed, and the store is synced.
//! 2. Each Raft log is compacted, as when the WAL is too long. The remaining entries move to the
//!    new segment.
//! 3. The old segments are discarded when those records are durable.
//!
//! A segment begins with a checkpoint, which takes space. While the unapplied entries are too large
//! to copy, a compaction is *partial*, and is repeated once they fit. Further partial compactions
//! keep the current segment, because a new one would free nothing.

use super::Node;
use crate::ids::LogSeq;
use crate::io::Output;
use crate::shard::task::StoreTask;

/// The state of a requested compaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct WalCompaction {
    is_requested: bool,
    /// Whether the request had no minimum size.
    is_unconditional: bool,
    /// Whether the store sync in progress belongs to this compaction.
    is_syncing: bool,
    /// Whether the last compaction was partial.
    is_partial: bool,
    /// The WAL batch that completes the compaction, until it is durable.
    ends_at: Option<LogSeq>,
    /// The smallest size of the WAL since the last compaction. This is the size of the data that
    /// the compaction could not remove.
    left_bytes: u64,
}

impl WalCompaction {
    pub(super) fn is_running(&self) -> bool {
        self.is_requested || self.is_syncing || self.ends_at.is_some()
    }

    pub(super) fn is_syncing(&self) -> bool {
        self.is_syncing
    }

    /// Whether the compaction in progress keeps nothing for absent replicas.
    pub(super) fn frees_space(&self) -> bool {
        self.is_syncing && self.is_unconditional
    }
}

impl Node {
    /// Removes all applied entries from the WAL, if the WAL has grown by at least `bytes_min` since
    /// the last compaction. With a `bytes_min` of 0, no spool is kept for an absent member,
    /// which then needs a snapshot.
    pub fn compact_wal(&mut self, bytes_min: u64) {
        let wal = &mut self.persist.compaction;
        let grown = self.log.bytes().saturating_sub(wal.left_bytes);
        let is_due = bytes_min == 0 || (grown >= bytes_min && !wal.is_running());
        wal.is_requested |= is_due && !self.config.client;
        wal.is_unconditional |= bytes_min == 0;
    }

    /// Starts a requested compaction (step 1). If a store sync is in progress, the compaction waits
    /// for that sync and then requests another, because the earlier sync may miss recently applied
    /// entries.
    pub(super) fn begin_wal_compaction(&mut self) {
        let wal = &mut self.persist.compaction;
        wal.left_bytes = wal.left_bytes.min(self.log.bytes());
        if !wal.is_requested || self.persist.under_way {
            return;
        }
        let is_partial = !self.has_room_for_copies();
        let wal = &mut self.persist.compaction;
        if !(is_partial && wal.is_partial) || self.log.holds_segments_until_next() {
            self.log.end_segment();
        }
        (wal.is_requested, wal.is_syncing, wal.is_partial) = (false, true, is_partial);
        self.sync_store();
    }

    /// Repeats a partial compaction once it has room. Runs on each tick.
    pub(super) fn repeat_partial_compaction(&mut self) {
        if self.persist.compaction.is_partial && self.has_room_for_copies() {
            self.persist.compaction.is_requested = true;
        }
    }

    pub(super) fn sync_store(&mut self) {
        self.persist.under_way = true;
        self.disks.on_sync_begun();
        self.outputs.0.push(Output::Store(StoreTask::Persist));
    }

    /// Notes which WAL batch completes the compaction, after the Raft logs have been compacted
    /// (step 2).
    pub(super) fn on_wal_compacted(&mut self) {
        let wal = &mut self.persist.compaction;
        if core::mem::take(&mut wal.is_syncing) {
            wal.is_unconditional &= wal.is_requested;
            let next = self.log.next_seq();
            wal.ends_at = Some(if self.records.is_empty() { next.prev() } else { next });
            self.end_wal_compaction();
        }
    }

    /// Ends the compaction if its last WAL batch is durable (step 3).
    pub(super) fn end_wal_compaction(&mut self) {
        let wal = &mut self.persist.compaction;
        if wal.ends_at.take_if(|at| *at <= self.log.stored()).is_some() {
            wal.left_bytes = self.log.bytes();
        }
    }
}
