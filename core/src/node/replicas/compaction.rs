//! Compacts the Raft logs after a sync of the store.

use alloc::vec::Vec;
use core::time::Duration;

use super::Replicas;
use crate::config::Limits;
use crate::ids::{GroupId, LogIndex, len_u64};
use crate::node::replica::Group;
use crate::node::wal::{Wal, log_memory_max};
use crate::ordered::OrdMap;
use crate::raft::Effects;
use crate::store::StoreState;
use crate::time::Instant;

/// The budgets of one compaction, which all groups share.
pub(in crate::node) struct LogCompaction {
    tail_bytes: usize,
    memory_max: usize,
    is_requested: bool,
    /// The groups whose remaining entries move to the end of the WAL, and the room left for them.
    rewritten: Vec<GroupId>,
    copy_bytes_left: u64,
    /// The bytes that one group may keep for replicas that are behind, and those left for all.
    retained_max: usize,
    retained_left: u64,
    /// If entries are spooled, how long that lasts for an absent replica.
    spooled_absence_max: Option<Duration>,
}

impl LogCompaction {
    /// `retained_bytes` and `copy_bytes` are what the disk allows, over all groups.
    pub(in crate::node) fn new(
        (replicas, wal, limits): (&Replicas, &Wal, &Limits),
        (retained_bytes, copy_bytes): (usize, u64),
        spooled_absence_max: Option<Duration>,
    ) -> Self {
        let tail_bytes = limits.log_tail_bytes;
        let share = retained_bytes / replicas.len().max(1);
        Self {
            tail_bytes,
            memory_max: log_memory_max(limits),
            is_requested: wal.is_syncing_on_request(),
            rewritten: wal.groups_to_rewrite(limits),
            copy_bytes_left: copy_bytes,
            retained_max: if spooled_absence_max.is_some() { share.min(tail_bytes) } else { share },
            retained_left: limits.log_bytes,
            spooled_absence_max,
        }
    }

    /// Compacts the Raft log of a group whose store is durable up to `index`.
    pub(in crate::node) fn compact(
        &mut self,
        now: Instant,
        (id, index): (GroupId, LogIndex),
        group: &mut Group,
        fx: &mut Effects,
    ) {
        let (pins, spools) = (self.rewritten.contains(&id), self.spooled_absence_max.is_some());
        group.on_persisted(index);
        let mut target = group.compaction_target(if pins { 0 } else { self.tail_bytes });
        // Keep the entries that a replica needs to catch up, as long as they fit in memory and on
        // the disk. With a spool, memory keeps only a short tail of them.
        let bytes = group.raft.log().bytes();
        if let Some(floor) = group.raft.needed_index(now, self.is_requested || spools)
            && floor < target
            && (spools || (bytes < self.memory_max && self.retained_left > 0))
        {
            self.retained_left = self.retained_left.saturating_sub(len_u64(bytes));
            target = target.min(floor.max(group.compaction_target(self.retained_max)));
        }
        let compacts = target > group.raft.log().cut_index();
        if pins {
            // Without room for the copy, the old segment stays.
            self.copy_bytes_left -= group.raft.rewrite(target, self.copy_bytes_left, fx);
        }
        if let Some(absence_max) = self.spooled_absence_max {
            group.raft.spool_up_to(now, target, absence_max, fx);
        }
        if compacts {
            group.raft.cut(target, fx);
        }
    }
}

impl Replicas {
    /// The groups to compact after a sync, each with the index up to which its store is durable.
    pub(in crate::node) fn durable_indexes(
        &self,
        states: &[StoreState],
    ) -> OrdMap<GroupId, LogIndex> {
        // A damaged replica has no state, but its entries must move too.
        let damaged = self.groups.iter().filter(|(_, group)| group.raft.is_damaged());
        let mut durable: OrdMap<GroupId, LogIndex> =
            damaged.map(|(&id, _)| (id, LogIndex(0))).collect();
        let held = states.iter().filter(|state| self.groups.contains_key(&state.group));
        durable.extend(held.map(|state| (state.group, state.index)));
        durable
    }
}
