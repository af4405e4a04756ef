//! Decides when the store is synced, so that the Raft logs can be compacted and old segments go.
//!
//! A sync begins when the WAL exceeds `limits.log_bytes`, when the entries in memory exceed
//! [`log_memory_max`], or on request. A start that finds many short segments makes such a request.
//! A *requested compaction* removes all that it can:
//!
//! 1. A new segment is opened, so that all older segments can be removed, and the store is synced.
//! 2. Each Raft log is compacted, as when the WAL is too long. The remaining entries move to the
//!    new segment.
//! 3. The old segments are discarded when those records are durable.
//!
//! A segment begins with a checkpoint, which takes space. While the unapplied entries are too large
//! to copy, a compaction is *partial*, and is repeated once they fit. Further partial compactions
//! keep the current segment, because a new one would free nothing.

use alloc::vec::Vec;
use core::mem;

use super::Wal;
use crate::config::Limits;
use crate::ids::{GroupId, LogSeq};
use crate::wal::Tail;

#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct Compaction {
    is_store_syncing: bool,
    /// Whether the Raft logs were compacted in this turn.
    has_compacted: bool,
    /// The size of the WAL after the last compaction, including the entries that the compaction
    /// rewrote. The next compaction waits until the WAL has grown by one more segment. If the
    /// rewritten entries counted as growth, each compaction would trigger the next.
    log_mark: u64,
    /// The bytes of entries that remained in memory after the last compaction.
    memory_mark: usize,
    request: Request,
}

/// The state of a requested compaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
struct Request {
    is_waiting: bool,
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

impl Compaction {
    /// Each start opens a segment, and reads all earlier ones. Short runs would pile them up long
    /// before their size causes a compaction.
    pub(super) fn new(tail: &Tail, segment_bytes: u64) -> Self {
        let short = tail.segments.iter().filter(|(_, len)| *len < segment_bytes / 2);
        let request =
            Request { is_waiting: short.count() >= SHORT_SEGMENTS_MAX, ..Request::default() };
        Self { request, ..Self::default() }
    }

    pub(super) fn is_store_syncing(&self) -> bool {
        self.is_store_syncing
    }
}

impl Wal {
    /// Requests a compaction if the WAL has grown by `bytes_min` since the last one. With 0, the
    /// compaction also follows one that is running, and keeps nothing for absent replicas.
    pub(in crate::node) fn request_compaction(&mut self, bytes_min: u64) {
        let is_due = bytes_min == 0 || (self.grown_bytes() >= bytes_min && !self.is_compacting());
        self.compaction.request.is_waiting |= is_due;
        self.compaction.request.is_unconditional |= bytes_min == 0;
    }

    /// The growth of the WAL since the last requested compaction.
    pub(in crate::node) fn grown_bytes(&self) -> u64 {
        self.log.bytes().saturating_sub(self.compaction.request.left_bytes)
    }

    /// Requests the rest of a partial compaction, once there is room to copy its entries.
    pub(in crate::node) fn repeat_partial_compaction(&mut self, has_room: impl FnOnce() -> bool) {
        let request = &mut self.compaction.request;
        request.is_waiting |= request.is_partial && has_room();
    }

    /// Whether the store must be synced now. `memory_bytes` is the size of the entries in memory,
    /// and `has_room` whether the disk has room to copy the unapplied ones.
    ///
    /// A request waits for a sync in progress and then begins another, because the earlier sync may
    /// miss recently applied entries.
    pub(in crate::node) fn begin_store_sync(
        &mut self,
        limits: &Limits,
        memory_bytes: usize,
        has_room: impl FnOnce() -> bool,
    ) -> bool {
        let (log_bytes, memory_max) = (self.log.bytes(), log_memory_max(limits));
        let Compaction { is_store_syncing, log_mark, memory_mark, request, .. } =
            &mut self.compaction;
        request.left_bytes = request.left_bytes.min(log_bytes);
        *log_mark = log_bytes.min(*log_mark);
        if *is_store_syncing {
            return false;
        }
        if mem::take(&mut request.is_waiting) {
            let is_partial = !has_room();
            if !(is_partial && request.is_partial) || self.log.holds_segments_until_next() {
                self.log.end_segment();
            }
            (request.is_syncing, request.is_partial) = (true, is_partial);
        }
        let is_long = log_bytes > limits.log_bytes
            && log_bytes >= log_mark.saturating_add(limits.segment_bytes);
        // As with `log_mark`, entries that the last compaction had to keep cause no further one.
        let is_large = memory_bytes > memory_max && memory_bytes >= *memory_mark + memory_max / 4;
        *is_store_syncing = request.is_syncing || is_long || is_large;
        *is_store_syncing
    }

    /// The groups whose remaining entries must move to the end of the WAL in this compaction. An
    /// idle group would otherwise keep an old segment for ever.
    pub(in crate::node) fn groups_to_rewrite(&self, limits: &Limits) -> Vec<GroupId> {
        let is_due = self.log.bytes() > limits.log_bytes || self.is_syncing_on_request();
        if is_due { self.log.pinning().collect() } else { Vec::new() }
    }

    /// Notes that the store is synced and the Raft logs are compacted, to `memory_bytes` in all.
    pub(in crate::node) fn on_compacted(&mut self, memory_bytes: usize) {
        let Compaction { is_store_syncing, has_compacted, memory_mark, request, .. } =
            &mut self.compaction;
        (*is_store_syncing, *has_compacted, *memory_mark) = (false, true, memory_bytes);
        if mem::take(&mut request.is_syncing) {
            request.is_unconditional &= request.is_waiting;
            let next = self.log.next_seq();
            request.ends_at = Some(if self.records.is_empty() { next.prev() } else { next });
            self.end_compaction();
        }
    }

    /// Call it when all batches of the turn are sealed.
    pub(in crate::node) fn end_turn(&mut self) {
        if mem::take(&mut self.compaction.has_compacted) {
            self.compaction.log_mark = self.log.bytes();
        }
    }

    /// Whether a requested compaction has yet to end.
    pub(in crate::node) fn is_compacting(&self) -> bool {
        let request = &self.compaction.request;
        request.is_waiting || request.is_syncing || request.ends_at.is_some()
    }

    pub(in crate::node) fn is_syncing_on_request(&self) -> bool {
        self.compaction.request.is_syncing
    }

    /// Whether the compaction in progress keeps nothing for absent replicas.
    pub(in crate::node) fn is_freeing_space(&self) -> bool {
        self.compaction.request.is_syncing && self.compaction.request.is_unconditional
    }

    /// Ends a requested compaction if its last batch is durable (step 3).
    pub(super) fn end_compaction(&mut self) {
        let request = &mut self.compaction.request;
        if request.ends_at.take_if(|at| *at <= self.log.stored()).is_some() {
            request.left_bytes = self.log.bytes();
        }
    }
}

/// The total size of the in-memory Raft logs, in bytes, above which they are compacted.
pub(in crate::node) fn log_memory_max(limits: &Limits) -> usize {
    usize::try_from(limits.log_bytes / 4).unwrap_or(usize::MAX)
}

const SHORT_SEGMENTS_MAX: usize = 16;
