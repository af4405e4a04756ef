//! Shares this member's disk, memory and connections among the catch-ups of its groups.
//!
//! 1. All spools together take at most half of the space that would be free without them, and are
//!    dropped once the disk is tight. Without a spool, a replica's entries stay in memory, up to
//!    the limit of the Raft logs.
//! 2. The catch-ups of one peer share one maximum window.
//! 3. A follower whose store is far behind withholds the acknowledgements that no commit waits for.
//!    The leader's window then fills, and its next probe asks again.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::Node;
use crate::format;
use crate::ids::{GroupId, MemberId, len_u64};
use crate::io::Output;
use crate::raft::message::Body;
use crate::raft::{Pace, SpoolTask};
use crate::shard::task::StoreTask;
use crate::time::Instant;

impl Node {
    /// Lets this member keep entries in its store for replicas that are behind, so that they catch
    /// up whatever the size of their shard. Call it only if the store is on disk, and implements
    /// [`Store::approximate_bytes`](crate::store::Store::approximate_bytes).
    pub fn enable_spools(&mut self) {
        self.transfers.has_spools = true;
    }

    /// Rule 1: whether the entries in memory may be spooled.
    pub(super) fn has_room_to_spool(&self) -> bool {
        let added = len_u64(self.persist.memory_bytes);
        self.may_keep_spools()
            && self.spare_bytes() >= added
            && self.headroom() >= self.spooled_bytes() + 2 * added
    }

    pub(super) fn spooled_bytes(&self) -> u64 {
        self.groups.values().map(|group| group.raft.spooled_bytes()).sum()
    }

    pub(super) fn run_spool_task(&mut self, group: GroupId, task: SpoolTask) {
        if let SpoolTask::Append(blocks) = &task {
            self.disks.owe(len_u64(blocks.iter().flatten().map(|it| it.body.size()).sum()));
        }
        self.outputs.0.push(Output::Store(StoreTask::Spool { group, task }));
    }

    /// Rules 1 and 2. Runs on each tick.
    pub(super) fn catch_up_tick(&mut self, now: Instant) {
        let lagging = self.groups.iter().filter(|(_, group)| group.raft.has_laggards());
        let mut by_peer: BTreeMap<MemberId, Vec<(GroupId, bool)>> = BTreeMap::new();
        for id in lagging.map(|(&id, _)| id).collect::<Vec<GroupId>>() {
            let (may_keep, needs_slots) = (self.may_keep_spools(), self.transfers.has_waiting());
            let absence_max = self.config.timers.replace_after;
            self.with_group(now, id, |group, fx| {
                if needs_slots {
                    group.raft.end_silent_snapshots(now, fx);
                }
                match may_keep {
                    true => group.raft.trim_spool(now, absence_max, fx),
                    false => group.raft.drop_spool(fx),
                }
                for (member, is_spooled) in group.raft.catch_ups() {
                    by_peer.entry(member).or_default().push((id, is_spooled));
                }
            });
        }
        for (peer, catch_ups) in by_peer {
            self.share_window(peer, &catch_ups);
        }
    }

    /// Rule 3, for a message to the group `id`.
    pub(super) fn withholds_acknowledgement(&self, id: GroupId, body: &Body) -> bool {
        let Body::Append { prev_index, commit, entries, .. } = body else { return false };
        let unapplied = self.groups.values().map(|group| group.raft.bytes_after(group.applied));
        self.persist.memory_bytes / 2 > self.log_memory_max()
            && entries.last().map_or(*prev_index, |last| last.index) < *commit
            && self.groups.get(&id).is_some_and(|group| group.applying > 0)
            && unapplied.sum::<u64>() > len_u64(self.log_memory_max())
    }

    fn may_keep_spools(&self) -> bool {
        self.transfers.has_spools && self.spare_bytes() > 0 && !self.health.has_lost_directory()
    }

    fn share_window(&mut self, peer: MemberId, catch_ups: &[(GroupId, bool)]) {
        let bytes = self.config.limits.chunk_bytes.saturating_mul(WINDOW_CHUNKS);
        let bytes = bytes.min(WINDOW_BYTES_MAX).min(self.disks.proposal_bytes_max());
        let mut pace = Pace {
            window_bytes_max: bytes / catch_ups.len(),
            heartbeat: self.config.timers.heartbeat,
            has_probes: self.links.conn_of(peer).is_some()
                && self.decodes(peer, format::SNAPSHOT_PROBES),
            may_read: true,
        };
        let mut readers = 0;
        for &(id, is_spooled) in catch_ups {
            pace.may_read = readers < READERS_MAX;
            readers += usize::from(is_spooled);
            self.groups.get_mut(&id).expect("listed by the caller").raft.set_pace(peer, pace);
        }
    }
}

/// The maximum window of one peer, in chunks and in bytes.
const WINDOW_CHUNKS: usize = 32;
const WINDOW_BYTES_MAX: usize = 8 << 20;
/// The number of spools that are read for one peer at a time. Each has at least two appends in
/// flight, whatever its window.
const READERS_MAX: usize = 16;
