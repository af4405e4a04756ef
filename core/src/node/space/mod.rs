//! Keeps a member running on a disk that fills up. [`DiskLevel`] defines the thresholds.
//!
//! Everything in the WAL may have to be written once more, to the store. So may snapshot chunks,
//! prepared transactions, and whatever an entry has written beyond its own size. The *headroom* is
//! the free space that remains after that.
//!
//! 1. A member compacts its WAL early enough that the headroom stays above the reserve, and in
//!    small steps once that is impossible. A compaction copies no entries for which it has no room.
//! 2. Members report their levels to each other. A leader refuses a command that adds data unless
//!    a majority of its voters is connected and at [`DiskLevel::Normal`]. Commands that add rows
//!    for existing jobs, or leases, may use most of the reserve. The rest is for deletions.
//! 3. The leader proposes a `Skip` in place of a refused command. If an earlier copy of the command
//!    is in the Raft log, the caller therefore gets the outcome of that copy. Otherwise no copy can
//!    apply any more. `Message::DiskFull` only tells the caller the reason for the `Skip`.
//! 4. A leader transfers its group if a majority of the voters has a better level.
//! 5. A leader suspends replication to a follower at [`DiskLevel::Critical`], unless the majority
//!    needs that follower. It offers a snapshot from time to time.
//! 6. Whatever the others do, a member stores no entry or snapshot chunk without headroom.
//! 7. Without room for a `Skip`, a call can only time out. So a leader names an exhausted disk to
//!    each caller, in a `Message::DiskFull` without commands.
//! 8. Evictable keys stop well above the reserve, at [`DiskSpace::evictable_floors`]. A cache takes
//!    writes without end, so it would otherwise fill the disk whenever the store falls behind in
//!    dropping evicted values. A member reports at once when its free space passes such a floor.
//!    They also wait for a compaction of the leader's WAL while the headroom is below both floors.
//! 9. After a snapshot has lacked room, a member receives one at a time.
//!
//! | file | what it does |
//! |---|---|
//! | `admission.rs` | decides which commands, entries and snapshots are stored |
//! | `allowance.rs` | limits the work that no command pays for |
//! | `rewrites.rs` | holds room for the values that changes of expiries write again |
//! | `shares.rs` | the thresholds, as shares of the reserve |
//! | `snapshot_turns.rs` | selects the one snapshot that is received |
//!
//! # Limits
//!
//! Votes and other small WAL records are written regardless, so a member still halts if another
//! program takes the last bytes. A write with `Expiry::Keep` counts as ordinary data, because only
//! the store knows whether its key is evictable.
//!
//! A leader lowers the bound on rewrites only for the disks that it knows. A member that was absent
//! then, and has a much smaller disk than the others, may wait for a snapshot before such an entry.

mod admission;
mod allowance;
mod rewrites;
mod shares;
mod snapshot_turns;
#[cfg(test)]
mod tests;

use alloc::boxed::Box;
use core::mem;

pub(super) use self::admission::{Verdict, exhausted_disk, flows};
use self::allowance::Allowances;
use self::rewrites::Rewrites;
pub(super) use self::rewrites::rewrite_limit;
use self::shares::Share;
use self::snapshot_turns::SnapshotTurns;
use super::peers::{Members, Peers};
use super::replica::Group;
use super::replicas::Replicas;
use super::wal::Wal;
use crate::config::Timers;
use crate::disk::{DiskFull, DiskLevel, DiskSpace, RESERVE_BYTES_MAX};
use crate::ids::{GroupId, len_usize};
use crate::ordered::OrdMap;
use crate::time::Instant;

/// This member's disk, and all that is still to be written to it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Space {
    /// The last measurement, less the WAL batches sealed and the unlogged bytes synced since, and
    /// its level.
    own: Option<(DiskSpace, DiskLevel)>,
    /// The level at the end of the last turn.
    earlier_level: Option<DiskLevel>,
    /// Which floors of evictable keys the free space was below then.
    was_below_floors: [bool; 2],
    /// The bytes that the store may not have written yet, apart from those in the WAL, and the part
    /// of them that the store sync in progress covers.
    unlogged_bytes: u64,
    syncing_unlogged_bytes: u64,
    /// The bytes that store syncs may have written for entries since the last measurement.
    unmeasured_bytes: u64,
    /// Whether a compaction is repeated after the next measurement, for the copies that it omitted.
    has_deferred_copies: bool,
    /// The size of each shard's prepared transactions, and their sum. A small entry commits them.
    prepared: OrdMap<GroupId, u64>,
    prepared_bytes: u64,
    /// The size of the entries that leaders have sent in this turn. The WAL gets them at its end.
    admitted_bytes: u64,
    next_report: Instant,
    next_snapshot: Instant,
    /// Whether this member counts as full whatever its free space.
    refuses_data: bool,
    /// The last disk that a leader has named (rule 7), and when it is forgotten.
    notice: Option<(Box<DiskFull>, Instant)>,
    allowances: Allowances,
    rewrites: Rewrites,
    pub(super) snapshot_turns: SnapshotTurns,
}

/// Accounting.
impl Space {
    /// Takes a measurement, which does not include the batches that are not yet durable.
    pub(super) fn on_measured(&mut self, disk: DiskSpace, wal: &Wal) {
        self.own = Some((disk, self.level()));
        self.unmeasured_bytes = 0;
        self.spend(wal.unstored_bytes());
    }

    pub(super) fn refuse_data(&mut self) {
        self.refuses_data = true;
        self.spend(0);
    }

    /// Accounts for written bytes that the last measurement may not include.
    pub(super) fn spend(&mut self, bytes: u64) {
        if let Some((disk, level)) = &mut self.own {
            disk.free_bytes = disk.free_bytes.saturating_sub(bytes);
            *level = disk.level_after(*level);
            if self.refuses_data {
                *level = DiskLevel::Full.max(*level);
            }
        }
    }

    /// Accounts for bytes that the store will write, and that the WAL does not hold.
    pub(super) fn owe(&mut self, bytes: u64) {
        if self.own.is_some() {
            self.unlogged_bytes += bytes;
        }
    }

    /// Notes the size of a shard's prepared transactions.
    pub(super) fn set_prepared(&mut self, id: GroupId, bytes: u64) {
        let earlier = match bytes {
            0 => self.prepared.remove(&id),
            _ => self.prepared.insert(id, bytes),
        };
        self.prepared_bytes = self.prepared_bytes - earlier.unwrap_or(0) + bytes;
    }

    /// Forgets the replicas that were dropped, which report nothing more.
    pub(super) fn forget_dropped(&mut self, replicas: &Replicas) {
        self.prepared.retain(|id, _| replicas.contains_key(id));
        self.prepared_bytes = self.prepared.values().sum();
        self.rewrites.release_abandoned(replicas);
    }

    /// The turn's records have gone to the WAL, which accounts for them from now on.
    pub(super) fn on_sealed(&mut self) {
        self.admitted_bytes = 0;
    }

    pub(super) fn on_sync_begun(&mut self) {
        self.syncing_unlogged_bytes = self.unlogged_bytes;
    }

    pub(super) fn on_synced(&mut self, wal: &Wal) {
        if self.own.is_some() {
            self.unmeasured_bytes += wal.grown_bytes();
        }
        let bytes = mem::take(&mut self.syncing_unlogged_bytes);
        self.unlogged_bytes -= bytes;
        self.spend(bytes);
    }

    pub(super) fn own(&self) -> Option<(DiskSpace, DiskLevel)> {
        self.own
    }

    pub(super) fn level(&self) -> DiskLevel {
        self.own.map_or(DiskLevel::Normal, |(_, level)| level)
    }

    /// The view of all members, with this disk as this member's.
    pub(super) fn members<'a>(&self, peers: &'a Peers) -> Members<'a> {
        Members::new(peers, self.own)
    }

    /// The bytes that the store may have to write for the entries that this member has stored.
    pub(super) fn owed_bytes(&self, wal: &Wal) -> u64 {
        // More is held only on a disk with much room, where it must not keep merges from running.
        let rewrites = self.rewrites.held_bytes().min(RESERVE_BYTES_MAX);
        wal.bytes() + self.unlogged_bytes + self.prepared_bytes + rewrites
    }

    pub(super) fn headroom(&self, wal: &Wal) -> u64 {
        self.room_for_entries(wal).saturating_sub(self.prepared_bytes)
    }

    /// The headroom that can be used before the disk is tight.
    pub(super) fn spare_bytes(&self, wal: &Wal) -> u64 {
        self.headroom(wal).saturating_sub(self.own.map_or(0, |(disk, _)| disk.tight_bytes()))
    }

    /// The headroom without prepared transactions, which would block the entries that resolve them.
    fn room_for_entries(&self, wal: &Wal) -> u64 {
        let free = self.own.map_or(u64::MAX, |(disk, _)| disk.free_bytes);
        free.saturating_sub(wal.bytes() + self.unlogged_bytes)
    }

    fn reserve(&self) -> u64 {
        self.own.map_or(0, |(disk, _)| disk.reserve_bytes())
    }

    fn share(&self, share: Share) -> u64 {
        self.own.map_or(0, |(disk, _)| share.of(disk))
    }
}

/// Compactions, reports and leaderships.
impl Space {
    /// Decides how early the WAL is compacted (rule 1). Runs in each turn, and returns `None`
    /// without a measurement.
    pub(super) fn on_turn(&mut self, wal: &Wal) -> Option<Turn> {
        let (disk, level) = self.own?;
        let before = self.earlier_level.replace(level).unwrap_or(DiskLevel::Normal);
        let headroom = self.headroom(wal);
        let small_step = (headroom / 2)
            .clamp(shares::COMPACTION_STEP_MIN.of(disk), shares::COMPACTION_STEP_MAX.of(disk));
        let step = headroom.saturating_sub(disk.reserve_bytes()).max(small_step).max(1);
        // An earlier compaction may have kept entries for which there is no room now.
        let has_worsened = level > before && wal.bytes() > step;
        let has_unlogged = self.unlogged_bytes >= step && !wal.is_compacting();
        let may_repeat = self.unmeasured_bytes == 0 && !wal.is_compacting();
        let repeats = may_repeat && mem::take(&mut self.has_deferred_copies);
        let compaction_bytes_min = if has_worsened || has_unlogged || repeats { 0 } else { step };
        let is_below = disk.evictable_floors().map(|floor| disk.free_bytes < floor);
        let has_passed_floor = mem::replace(&mut self.was_below_floors, is_below) != is_below;
        Some(Turn { compaction_bytes_min, has_new_level: level != before || has_passed_floor })
    }

    /// The bytes of applied entries that a compaction may keep for replicas that are behind.
    pub(super) fn retained_bytes_max(&self, wal: &Wal) -> usize {
        let headroom = self.headroom(wal);
        let bytes = headroom.saturating_sub(self.reserve()).max(headroom / 4);
        usize::try_from(bytes).unwrap_or(usize::MAX)
    }

    /// The bytes of entries that a compaction may copy within the WAL. It leaves room for the
    /// writes of the entries that the store has not applied yet.
    pub(super) fn room_for_copies(&self, replicas: &Replicas) -> u64 {
        let Some((disk, _)) = self.own else { return u64::MAX };
        disk.free_bytes.saturating_sub(replicas.unapplied_bytes() + self.unlogged_bytes) / 2
    }

    /// The bytes that the compaction after a store sync may copy.
    ///
    /// An unapplied entry's copy takes the room that is kept for its rows. A damaged replica also
    /// keeps applied entries, whose rows the sync has just written into that room. Their copy waits
    /// for a measurement, unless it fits whatever the sync has written. Until then their segments
    /// stay, so other copies would only take room. Segments also stay if only a part of the
    /// unapplied entries can be copied, so nothing then makes up for the rows of the sync either.
    pub(super) fn plan_copies(&mut self, replicas: &Replicas) -> u64 {
        let (room, damaged) = (self.room_for_copies(replicas), replicas.damaged_log_bytes());
        let is_partial = !self.has_room_for_copies(replicas);
        let unmeasured = if damaged == 0 && !is_partial { 0 } else { self.unmeasured_bytes };
        let certain = room.saturating_sub(unmeasured / 2);
        self.has_deferred_copies =
            (certain < damaged && damaged <= room) || (is_partial && certain < room / 2);
        if certain < damaged { 0 } else { certain }
    }

    /// Whether a compaction may copy all the entries that the store has not applied yet.
    pub(super) fn has_room_for_copies(&self, replicas: &Replicas) -> bool {
        replicas.unapplied_bytes() <= self.room_for_copies(replicas)
    }

    /// Whether the other members need to know this disk: it is tight, or so small that its reserve
    /// limits their proposals.
    pub(super) fn is_reported(&self) -> bool {
        self.refuses_data
            || self.own.is_some_and(|(disk, _)| {
                disk.is_tight() || disk.reserve_bytes() < RESERVE_BYTES_MAX
            })
    }

    pub(super) fn is_report_due(&self, now: Instant) -> bool {
        now >= self.next_report && self.is_reported()
    }

    pub(super) fn on_reported(&mut self, now: Instant, timers: &Timers) {
        self.next_report = now + timers.election_max;
    }

    /// Whether suspended followers are offered a snapshot at this tick (rule 5).
    pub(super) fn take_snapshot_turn(&mut self, now: Instant, timers: &Timers) -> bool {
        let is_due = now >= self.next_snapshot;
        if is_due {
            self.next_snapshot = now + timers.election_max * SNAPSHOT_TIMEOUTS;
        }
        is_due
    }

    /// Whether a leader should give way to a voter with more room (rule 4), also if its next entry
    /// might fill its disk.
    pub(super) fn must_hand_over(
        &self,
        id: GroupId,
        group: &Group,
        members: Members<'_>,
        wal: &Wal,
    ) -> bool {
        members.has_majority_below(group.raft.membership(), self.level())
            || self.may_overfill_disk(id, group, members, wal)
    }

    /// Whether a replica may get no entries for a long time (rule 5).
    pub(super) fn may_be_suspended(&self, group: &Group) -> bool {
        self.level() >= DiskLevel::Critical && !group.raft.is_leader()
    }

    pub(super) fn on_notice(&mut self, now: Instant, full: Box<DiskFull>, timers: &Timers) {
        // A waiting write is repeated well within this time, which renews the notice.
        self.notice = Some((full, now + timers.retry * 10));
    }

    pub(super) fn notice(&self, now: Instant) -> Option<&DiskFull> {
        self.notice.as_ref().filter(|(_, expires)| now < *expires).map(|(full, _)| &**full)
    }
}

/// The maximum bytes of proposals in flight, which must be a small part of every reserve.
pub(super) fn proposal_bytes_max(members: Members<'_>) -> usize {
    let disks = members.disk_of(members.me()).into_iter().chain(members.other_disks());
    let small = disks.filter(|(disk, _)| disk.reserve_bytes() < RESERVE_BYTES_MAX);
    small.map(|(disk, _)| len_usize(shares::PROPOSALS_MAX.of(disk))).min().unwrap_or(usize::MAX)
}

/// What the disk requires at the end of a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Turn {
    /// See [`Wal::request_compaction`].
    pub(super) compaction_bytes_min: u64,
    /// Whether the disk has passed a threshold, and must be reported at once.
    pub(super) has_new_level: bool,
}

/// The interval between snapshots for a suspended follower, in maximum election timeouts.
const SNAPSHOT_TIMEOUTS: u32 = 16;
