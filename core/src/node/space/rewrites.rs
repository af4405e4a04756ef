//! Keeps the values that `expire` rewrites within the disk. A leader admits such a command by its
//! own size, so each replica protects itself when it applies the entry.
//!
//! 1. An entry has a bound on its rewrites (`shard/rewrites.rs`). A leader lowers that bound to fit
//!    the smallest reserve among the replicas.
//! 2. A replica applies only *cleared* entries. To clear one, it holds room for its bound until the
//!    store has reported what it wrote.
//! 3. That room comes from the headroom above the reserve. Without such room, a member clears one
//!    entry at a time, while [`shares::REWRITE_FLOOR`] remains.
//! 4. Shards that wait for each other's room get it in turn.
//!
//! A rewrite adds no live data, so the store's merges return the room that a replica waits for.
//! Meanwhile the leader refuses further calls, because the disks are full. Rewrites cause no debt
//! (`allowance.rs`), which would delay expiries and transactions although there is room.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::{Space, shares};
use crate::disk::{DiskSpace, RESERVE_BYTES_MAX};
use crate::ids::{GroupId, LogIndex};
use crate::node::peers::Members;
use crate::node::replica::Group;
use crate::node::replicas::{ApplyPace, Replicas};
use crate::node::wal::Wal;
use crate::ordered::OrdMap;
use crate::raft::message::EntryBody;
use crate::shard::RewriteLimit;
use crate::shard::command::Payload;

/// The room that this member holds for the rewrites of cleared entries.
///
/// Invariant: a shard waits only while some room is held, whose release resumes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Rewrites {
    /// For each shard, the runs of cleared entries: the last index, and the room that they hold.
    cleared: OrdMap<GroupId, VecDeque<(LogIndex, u64)>>,
    held_bytes: u64,
    waiting: VecDeque<GroupId>,
}

/// The decision on a shard's first entry that is not cleared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Clearance {
    Cleared,
    /// It needs room that other entries hold.
    Queued,
    /// The disk lacks room. The shard tries again with its next heartbeat.
    Paused,
}

impl Space {
    /// Clears as many of a group's committed entries as its pace and the disk allow. Returns the
    /// last index that the store may apply.
    pub(in crate::node) fn clear_entries(
        &mut self,
        (id, group): (GroupId, &Group),
        pace: ApplyPace,
        wal: &Wal,
    ) -> LogIndex {
        let last = match pace {
            ApplyPace::Batches => {
                group.raft.commit().min(LogIndex(group.applied().0 + CLEARED_MAX))
            }
            ApplyPace::OneEntry => group.raft.handed().next(),
            ApplyPace::Paused => group.raft.handed(),
        };
        if id == GroupId::DIRECTORY || self.own.is_none() {
            return last;
        }
        // On a disk with much room, assuming the worst of each entry saves decoding it.
        let count = last.0.saturating_sub(self.rewrites.last_cleared(id, group).0);
        let worst = count.saturating_mul(RewriteLimit::NONE.entry_bytes_max());
        if count > 0 && worst <= self.room_for_rewrites(wal) / 2 {
            self.rewrites.hold(id, last, worst);
        }
        while self.rewrites.last_cleared(id, group) < last {
            let has_turn = self.rewrites.waiting.is_empty();
            match self.clear_next((id, group), has_turn, wal) {
                Clearance::Cleared => continue,
                Clearance::Queued if !self.rewrites.waiting.contains(&id) => {
                    self.rewrites.waiting.push_back(id);
                }
                Clearance::Queued | Clearance::Paused => {}
            }
            break;
        }
        self.rewrites.last_cleared(id, group)
    }

    /// Passes released room to the shards that wait for it (rule 4). Returns those to be driven.
    pub(in crate::node) fn resume_rewrites(
        &mut self,
        replicas: &Replicas,
        wal: &Wal,
    ) -> Vec<GroupId> {
        let mut resumed = Vec::new();
        while let Some(&id) = self.rewrites.waiting.front() {
            if let Some(group) = replicas.get(&id)
                && self.rewrites.last_cleared(id, group) < group.raft.commit()
            {
                match self.clear_next((id, group), true, wal) {
                    Clearance::Cleared => resumed.push(id),
                    Clearance::Queued => break,
                    Clearance::Paused => {}
                }
            }
            self.rewrites.waiting.pop_front();
        }
        resumed
    }

    fn clear_next(
        &mut self,
        (id, group): (GroupId, &Group),
        has_turn: bool,
        wal: &Wal,
    ) -> Clearance {
        let index = self.rewrites.last_cleared(id, group).next();
        let bytes = self.rewrites.bound_of((id, group), index);
        let clearance = if bytes == 0 || (has_turn && bytes <= self.room_for_rewrites(wal)) {
            Clearance::Cleared
        } else if self.rewrites.held_bytes > 0 {
            Clearance::Queued
        } else if self.headroom(wal) < self.share(shares::REWRITE_FLOOR) + bytes {
            Clearance::Paused
        } else {
            Clearance::Cleared
        };
        if clearance == Clearance::Cleared {
            self.rewrites.hold(id, index, bytes);
        }
        clearance
    }

    /// The headroom above the reserve that no entry holds.
    fn room_for_rewrites(&self, wal: &Wal) -> u64 {
        self.headroom(wal).saturating_sub(self.reserve() + self.rewrites.held_bytes)
    }
}

impl Rewrites {
    pub(super) fn held_bytes(&self) -> u64 {
        self.held_bytes
    }

    /// Releases the room of a group's entries up to `applied`.
    pub(super) fn release(&mut self, id: GroupId, applied: LogIndex) {
        let Some(runs) = self.cleared.get_mut(&id) else { return };
        while let Some((_, bytes)) = runs.pop_front_if(|(last, _)| *last <= applied) {
            self.held_bytes -= bytes;
        }
    }

    /// Releases the room of the entries that the store will never report: their replica was
    /// dropped, is damaged, or has installed a later snapshot.
    pub(super) fn release_abandoned(&mut self, replicas: &Replicas) {
        self.cleared.retain(|id, runs| {
            let Some(group) = replicas.get(id) else { return false };
            runs.retain(|(last, _)| *last > group.applied());
            !group.raft.is_damaged()
        });
        self.held_bytes = self.cleared.values().flatten().map(|(_, bytes)| bytes).sum();
    }

    fn hold(&mut self, id: GroupId, last: LogIndex, bytes: u64) {
        self.cleared.entry(id).or_default().push_back((last, bytes));
        self.held_bytes += bytes;
    }

    fn last_cleared(&self, id: GroupId, group: &Group) -> LogIndex {
        let last = self.cleared.get(&id).and_then(VecDeque::back);
        last.map_or(LogIndex(0), |(last, _)| *last).max(group.raft.handed())
    }

    /// The most bytes that an entry rewrites. All entries before it are cleared.
    fn bound_of(&self, (id, group): (GroupId, &Group), index: LogIndex) -> u64 {
        let body = group.raft.log().entry(index).map(|entry| &entry.body);
        let Some(EntryBody::Data(data)) = body else { return 0 };
        let Some((payload, _, _, limit)) = Payload::decode_with_limits(data) else { return 0 };
        // The store has yet to report the participants that those entries prepare.
        let may_prepare = || self.cleared.get(&id).into_iter().flatten().any(|run| run.1 > 0);
        let may_rewrite = payload.may_rewrite(true)
            && (group.has_prepared_rewrites() || payload.may_rewrite(false) || may_prepare());
        if may_rewrite { limit.entry_bytes_max() } else { 0 }
    }
}

/// The limit of the entries of a group that this member leads (rule 1).
pub(in crate::node) fn rewrite_limit(members: Members<'_>, group: &Group) -> RewriteLimit {
    let is_small = |disk: &DiskSpace| disk.reserve_bytes() < RESERVE_BYTES_MAX;
    let mut known = members.disk_of(members.me()).into_iter().chain(members.other_disks());
    if !known.any(|(disk, _)| is_small(&disk)) {
        return RewriteLimit::NONE;
    }
    let replicas = group.raft.membership().replicas().into_iter();
    let disks = replicas.filter_map(|replica| Some(members.disk_of(replica.member)?.0));
    let least = disks.filter(is_small).map(|disk| shares::REWRITE_MAX.of(disk)).min();
    least.map_or(RewriteLimit::NONE, RewriteLimit)
}

/// The most entries of a shard that are cleared and not applied. A backlog is decoded in steps.
const CLEARED_MAX: u64 = 4096;
