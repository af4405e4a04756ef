//! Shares this member's disk, memory and connections among the catch-ups of its groups.
//!
//! 1. All spools together take at most half of the space that would be free without them, and are
//!    dropped once the disk is tight. Without a spool, a replica's entries stay in memory, up to
//!    the limit of the Raft logs.
//! 2. The catch-ups of one peer share one maximum window.
//! 3. A follower whose store is far behind withholds the acknowledgements that no commit waits for.
//!    The leader's window then fills, and its next probe asks again.

#[cfg(test)]
mod tests;

use alloc::vec::Vec;
use core::time::Duration;

use super::replicas::Replicas;
use super::wal::log_memory_max;
use crate::config::{Config, Limits, Timers};
use crate::ids::{GroupId, len_u64, len_usize};
use crate::raft::Pace;
use crate::raft::message::Body;
use crate::time::{Instant, nanos};

/// What decides how much is spooled (rule 1). All sizes are in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct SpoolRoom {
    /// Whether the store can keep spools at all.
    pub(super) is_enabled: bool,
    /// The disk's headroom, and the part of it that can be used before the disk is tight.
    pub(super) headroom: u64,
    pub(super) spare: u64,
    pub(super) spooled: u64,
    /// The entries in memory, which the next compaction might add.
    pub(super) memory: u64,
    /// Whether a compaction is meant to free all that it can.
    pub(super) is_freeing_space: bool,
}

impl SpoolRoom {
    pub(super) fn may_keep(self) -> bool {
        self.is_enabled && self.spare > 0
    }

    /// Whether the entries in memory may be spooled too.
    pub(super) fn may_grow(self) -> bool {
        self.may_keep()
            && self.spare >= self.memory
            && self.headroom >= self.spooled + 2 * self.memory
    }

    /// How long entries are spooled for an absent replica. Such spools yield to those of catch-ups
    /// well before the limit, because deleted rows free their space only later.
    pub(super) fn absence_max(self, timers: &Timers) -> Duration {
        let is_crowded = self.spooled > self.spare.min(self.headroom / 2);
        if is_crowded || self.is_freeing_space { Duration::ZERO } else { timers.replace_after }
    }
}

/// The connection that the catch-ups of one peer share (rule 2).
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    /// Whether the peer is connected.
    pub(super) is_linked: bool,
    /// The bytes in flight of its spooled catch-ups.
    pub(super) flight_bytes: usize,
    /// The most bytes in flight that the disks allow.
    pub(super) bytes_max: usize,
}

impl Window {
    /// The pace of each catch-up until the next tick. Each has a flag if it reads a spool.
    pub(super) fn share(
        self,
        now: Instant,
        mut catch_ups: Vec<(GroupId, bool)>,
        config: &Config,
    ) -> Vec<(GroupId, Pace)> {
        let (heartbeat, is_linked) = (config.timers.heartbeat, self.is_linked);
        let mut readers = READERS_MAX;
        let ticks = len_usize(now.0 / nanos(heartbeat).max(1) % len_u64(catch_ups.len()));
        let first = ticks * READERS_MAX % catch_ups.len();
        catch_ups.rotate_left(first);
        let spooled = catch_ups.iter().filter(|(_, is_spooled)| *is_spooled).count();
        let bytes = config.limits.chunk_bytes.saturating_mul(WINDOW_CHUNKS);
        let bytes = bytes.min(WINDOW_BYTES_MAX).min(self.bytes_max);
        let window_bytes_max = bytes / (catch_ups.len() - spooled.saturating_sub(readers));
        // On a slow link, the readers of earlier ticks still have appends in flight.
        if self.flight_bytes > 2 * WINDOW_BYTES_MAX {
            readers = 0;
        }
        let mut paces = Vec::with_capacity(catch_ups.len());
        for (id, is_spooled) in catch_ups {
            let pace = Pace { window_bytes_max, heartbeat, is_linked, may_read: readers > 0 };
            readers = readers.saturating_sub(is_spooled.into());
            paces.push((id, pace));
        }
        paces
    }
}

/// Whether a follower withholds its acknowledgement of a message to the group `id` (rule 3).
pub(super) fn withholds_acknowledgement(
    id: GroupId,
    body: &Body,
    replicas: &Replicas,
    limits: &Limits,
) -> bool {
    let Body::Append { prev_index, commit, entries, .. } = body else { return false };
    let applying = replicas.values().filter(|group| !group.raft.is_damaged());
    let unapplied = applying.map(|group| group.raft.bytes_after(group.applied()));
    replicas.memory_bytes() / 2 > log_memory_max(limits)
        && entries.last().map_or(*prev_index, |last| last.index) < *commit
        && replicas.get(&id).is_some_and(|group| group.applying() > 0)
        && unapplied.sum::<u64>() > len_u64(log_memory_max(limits))
}

/// The maximum window of one peer, in chunks and in bytes.
const WINDOW_CHUNKS: usize = 32;
const WINDOW_BYTES_MAX: usize = 8 << 20;
/// The number of spools that are read for one peer in one tick; they take turns. Each has at least
/// two appends in flight, whatever its window.
const READERS_MAX: usize = 16;
