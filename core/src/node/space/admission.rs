//! Decides what may be stored: commands on a leader (rules 2, 3, 7 and 8), and entries and
//! snapshots on a follower (rules 5 and 6).

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;

use super::Space;
use super::shares::{self, Share};
use crate::disk::{DiskFull, DiskLevel, DiskSpace};
use crate::encoding::encode;
use crate::ids::{GroupId, MemberId, ReplicaId, len_u64};
use crate::node::peers::{Members, has_majority};
use crate::node::replica::Group;
use crate::node::replicas::Replicas;
use crate::node::wal::Wal;
use crate::raft::Flow;
use crate::raft::message::{Body, Membership, Replica};
use crate::shard::{Growth, failure_without_details};
use crate::wire::health::Sickness;

/// A leader's decision on a command.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::node) enum Verdict {
    Accept,
    /// A compaction or a leadership transfer will make room.
    Delay,
    /// As `Delay`, after a compaction is requested with this minimum size.
    Compact(u64),
    /// The leader proposes a `Skip` in place of the command.
    Refuse(Box<DiskFull>),
}

/// A shard that this member leads, with all that an admission reads.
#[derive(Clone, Copy)]
struct Shard<'a> {
    id: GroupId,
    group: &'a Group,
    members: Members<'a>,
    wal: &'a Wal,
}

impl Space {
    /// Decides on a command for a group that this member leads, and may shorten the command. The
    /// flag is true if the command is a paced cancellation: call [`Space::on_cancellation_staged`]
    /// for it.
    pub(in crate::node) fn admit(
        &mut self,
        id: GroupId,
        command: &mut Bytes,
        (members, wal, replicas): (Members<'_>, &Wal, &Replicas),
    ) -> (Verdict, bool) {
        let shard = Shard { id, group: &replicas[&id], members, wal };
        shard.drop_failure_details(command);
        let is_paced = shard.group.has_allowance() && Growth::of(command) == Growth::Cancellation;
        let verdict = match self.judge(shard, command) {
            Verdict::Accept
                if is_paced && !self.has_room_for_cancellation(id, (members, wal, replicas)) =>
            {
                Verdict::Delay
            }
            Verdict::Refuse(_) if !self.has_room_for_item(id, shard.group, wal) => Verdict::Delay,
            verdict @ (Verdict::Accept
            | Verdict::Delay
            | Verdict::Compact(_)
            | Verdict::Refuse(_)) => verdict,
        };
        (verdict, is_paced)
    }

    /// Whether a leader may stage an item without data (rule 6). A shard that cannot commit would
    /// otherwise collect sessions and `Skip`s until the disk is full.
    pub(in crate::node) fn has_room_for_item(&self, id: GroupId, group: &Group, wal: &Wal) -> bool {
        id == GroupId::DIRECTORY || self.has_room_for_entries(wal, len_u64(group.staged().1))
    }

    /// Whether a Raft message may be handled (rule 6). An append loses the entries from the first
    /// that does not fit. The leader repeats whatever is dropped.
    pub(in crate::node) fn admit_message(
        &mut self,
        body: &mut Body,
        group: Option<&Group>,
        wal: &Wal,
    ) -> bool {
        if let Body::Append { entries, commit, .. } = body {
            let backlog = group.map_or(0, |group| self.margin_for_backlog(group, wal));
            let first_without_room = |margin: u64| {
                let mut bytes = margin + backlog;
                entries.iter().position(|entry| {
                    bytes += len_u64(entry.body.size());
                    !self.has_room_for_entries(wal, bytes)
                })
            };
            let mut first_dropped = first_without_room(0);
            // A part that ends before the commit index completes no majority.
            if first_dropped.is_some_and(|first| entries[first].index <= *commit) {
                first_dropped = first_without_room(self.share(shares::CATCH_UP_ENTRIES));
            }
            entries.truncate(first_dropped.unwrap_or(usize::MAX));
            self.admitted_bytes += len_u64(entries.iter().map(|it| it.body.size()).sum());
            return first_dropped != Some(0);
        }
        let Body::Snapshot { chunk, data, last, .. } = body else { return true };
        // The snapshot of an emptied shard is how a member without room learns of the deletions.
        let (bytes, is_whole) = (len_u64(data.len()), *chunk == 0 && *last);
        let has_room = self.level() < DiskLevel::Exhausted
            && self.headroom(wal)
                >= self.share(shares::SNAPSHOT_FLOOR) + self.rewrites.held_bytes() + bytes;
        let fits = has_room || (is_whole && self.has_room_for_entries(wal, bytes));
        if fits {
            self.owe(bytes);
        }
        fits
    }

    /// The room that a replica leaves for the committed entries that it has yet to apply. Only then
    /// does it learn how much larger their rows are. Entries count twice, so this leaves a quarter.
    fn margin_for_backlog(&self, group: &Group, wal: &Wal) -> u64 {
        if self.own_tight_disk(wal).is_none() {
            return 0;
        }
        let uncommitted = group.bytes_after(group.raft.commit());
        len_u64(group.unapplied_bytes().saturating_sub(uncommitted)) / 8
    }

    fn judge(&self, shard: Shard<'_>, command: &[u8]) -> Verdict {
        let Shard { id, group, members, wal } = shard;
        let staged = len_u64(command.len() + group.staged().1);
        let is_plentiful = self.headroom(wal) >= self.reserve() + 2 * staged;
        if id == GroupId::DIRECTORY {
            return Verdict::Accept;
        }
        if let Some(verdict) = self.stop_evictable(shard, command) {
            return verdict;
        }
        if is_plentiful && members.are_disks_normal() {
            return Verdict::Accept;
        }
        let fits = self.has_room_for_entries(wal, staged);
        let has_queues = group.news().jobs.queues > 0;
        let growth = Growth::of(command);
        let level = match growth {
            Growth::Claims if has_queues => {
                return self.judge_rows(shard, staged, shares::CLAIM_FLOOR);
            }
            Growth::JobError | Growth::Cancellation => {
                return self.judge_rows(shard, staged, shares::FAILURE_FLOOR);
            }
            Growth::Lease => {
                return self.judge_rows(shard, staged, shares::LEASE_FLOOR);
            }
            Growth::Bounded | Growth::Claims if fits => return Verdict::Accept,
            Growth::Bounded | Growth::Claims => return Verdict::Delay,
            Growth::DeadLetter | Growth::JobResult => DiskLevel::Critical,
            // A delay would hold up the extensions that follow it in its session.
            Growth::Progress => {
                let is_short = self.headroom(wal) < self.share(shares::PROGRESS_FLOOR);
                let own = self.own.filter(|_| is_short).map(|(disk, _)| shard.own_full(disk));
                let full = shard.shortage(|_, its| its >= DiskLevel::Full).or(own);
                return full.map_or(Verdict::Accept, Verdict::Refuse);
            }
            Growth::Data | Growth::SmallEvictable | Growth::Evictable => DiskLevel::Full,
        };
        if !is_plentiful && self.is_compaction_worth_waiting(wal) {
            return Verdict::Delay;
        }
        match (shard.shortage(|_, its| its >= level), self.own) {
            (Some(full), _) => Verdict::Refuse(full),
            (None, Some((disk, own))) if own >= DiskLevel::Critical => {
                match shard.has_successor() {
                    true => Verdict::Delay,
                    false => Verdict::Refuse(shard.own_full(disk)),
                }
            }
            // The headroom is no reason to refuse: a compaction raises it to the free space.
            (None, Some((disk, _)))
                if disk.free_bytes < self.room_needed(len_u64(command.len())) =>
            {
                Verdict::Refuse(shard.own_full(disk))
            }
            // A result must leave the room for deletions, however large it is.
            (None, Some((disk, _))) if growth == Growth::JobResult => {
                if disk.free_bytes < shares::CLAIM_FLOOR.of(disk) + 2 * len_u64(command.len()) {
                    return Verdict::Refuse(shard.own_full(disk));
                }
                self.judge_rows(shard, staged, shares::CLAIM_FLOOR)
            }
            (None, _) if fits => Verdict::Accept,
            (None, _) => Verdict::Compact(self.share(shares::COMPACTION_STEP_MIN).max(1)),
        }
    }

    /// The verdict on a command with evictable keys that must stop before other data (rule 8). A
    /// delay holds up the other writes of its session, so it waits only for a running compaction.
    fn stop_evictable(&self, shard: Shard<'_>, command: &[u8]) -> Option<Verdict> {
        let Shard { members, wal, .. } = shard;
        // However large the command is, it must leave the reserve.
        let is_below = |disk: DiskSpace, floor: u64| {
            disk.free_bytes < floor.max(disk.resume_bytes() + 2 * len_u64(command.len()))
        };
        let waits = self.is_compaction_worth_waiting(wal)
            && self.own.is_some_and(|(disk, _)| self.headroom(wal) < disk.evictable_floors()[1]);
        let mut disks = self.own.into_iter().chain(members.other_disks());
        if !waits && !disks.any(|(disk, _)| is_below(disk, disk.evictable_floors()[0])) {
            return None;
        }
        let growth = Some(Growth::of(command)).filter(|it| *it >= Growth::SmallEvictable)?;
        let full = shard.shortage(|disk, level| {
            let [large, small] = disk.evictable_floors();
            let floor = if growth == Growth::Evictable { large } else { small };
            level >= DiskLevel::Full || is_below(disk, floor)
        });
        full.map(Verdict::Refuse).or(waits.then_some(Verdict::Delay))
    }

    fn is_compaction_worth_waiting(&self, wal: &Wal) -> bool {
        wal.is_compacting() && wal.bytes() > self.share(shares::WAL_WORTH_WAITING)
    }

    /// Decides on a command that adds rows to what exists, and may use the reserve down to `floor`.
    fn judge_rows(&self, shard: Shard<'_>, staged_bytes: u64, floor: Share) -> Verdict {
        if let Some(full) = shard.shortage(|disk, _| disk.free_bytes < floor.of(disk)) {
            return Verdict::Refuse(full);
        }
        let Some((disk, _)) = self.own else { return Verdict::Accept };
        let room = self.headroom(shard.wal) + shares::FLOOR_MARGIN.of(disk);
        if room >= floor.of(disk) + 2 * staged_bytes {
            return Verdict::Accept;
        }
        if disk.free_bytes < floor.of(disk) && !shard.has_successor() {
            return Verdict::Refuse(shard.own_full(disk));
        }
        Verdict::Compact(shares::COMPACTION_STEP_MIN.of(disk).max(1))
    }

    fn has_room_for_entries(&self, wal: &Wal, bytes: u64) -> bool {
        self.room_for_entries(wal)
            >= self.room_needed(self.admitted_bytes + bytes) + self.rewrites.held_bytes()
    }

    /// The space that entries of this size need, in the WAL and then in the store.
    fn room_needed(&self, entry_bytes: u64) -> u64 {
        self.share(shares::ENTRY_FLOOR) + 2 * entry_bytes
    }
}

impl Shard<'_> {
    /// A job's failure loses its details while the shard refuses data. Copies of a command may then
    /// differ, but its session applies only the first.
    fn drop_failure_details(self, encoded: &mut Bytes) {
        if !self.members.are_disks_normal()
            && let Some(command) = failure_without_details(encoded)
            && self.shortage(|_, level| level >= DiskLevel::Full).is_some()
        {
            *encoded = encode(&command).into();
        }
    }

    fn shortage(self, is_short: impl Fn(DiskSpace, DiskLevel) -> bool) -> Option<Box<DiskFull>> {
        shortage(self.members, self.group.raft.membership(), &is_short)
    }

    fn has_successor(self) -> bool {
        self.members.voters_with_room(self.id, self.group.raft.membership()).next().is_some()
    }

    fn own_full(self, disk: DiskSpace) -> Box<DiskFull> {
        disk_full(self.members, self.members.me(), disk)
    }
}

/// The disk that keeps a group which this member leads from recording even a refusal (rule 7).
pub(in crate::node) fn exhausted_disk(
    members: Members<'_>,
    group: &Group,
) -> Option<Box<DiskFull>> {
    let own = members.disk_of(members.me()).filter(|(_, level)| *level == DiskLevel::Exhausted);
    let own = own.map(|(disk, _)| disk_full(members, members.me(), disk));
    let is_exhausted = |_, level| level == DiskLevel::Exhausted;
    own.or_else(|| shortage(members, group.raft.membership(), &is_exhausted))
}

/// What a leader may send to each replica (rule 5). The registry is small, and a member's part in
/// it must not depend on its disk. A damaged leader needs a successor with all entries.
pub(in crate::node) fn flows(
    members: Members<'_>,
    id: GroupId,
    membership: &Membership,
) -> Vec<(ReplicaId, Flow)> {
    let can_suspend = id != GroupId::DIRECTORY
        && members.has_majority_below(membership, DiskLevel::Critical)
        && !members.is_damaged_on(members.me(), id);
    let flow_to = |member| match members.level_of(member).filter(|_| can_suspend) {
        Some(DiskLevel::Critical) => Flow::Snapshots,
        Some(DiskLevel::Exhausted) => Flow::SmallSnapshots,
        Some(DiskLevel::Normal | DiskLevel::Full) | None => Flow::Open,
    };
    membership.replicas().iter().map(|it| (it.id, flow_to(it.member))).collect()
}

/// The fullest disk of a group that lacks a connected majority with room (rule 2).
fn shortage(
    members: Members<'_>,
    membership: &Membership,
    is_short: &dyn Fn(DiskSpace, DiskLevel) -> bool,
) -> Option<Box<DiskFull>> {
    let short_disk = |voter: &Replica| {
        let (disk, level) = members.disk_of(voter.member)?;
        is_short(disk, level).then_some((voter.member, disk))
    };
    let has_room = |it: &Replica| members.level_of(it.member).is_some() && short_disk(it).is_none();
    if has_majority(membership, has_room) {
        return None;
    }
    let disks = membership.all_voters().filter_map(short_disk);
    disks.min_by_key(|(_, disk)| disk.free_bytes).map(|(id, disk)| disk_full(members, id, disk))
}

fn disk_full(members: Members<'_>, member: MemberId, disk: DiskSpace) -> Box<DiskFull> {
    let name = members.name_of(member).cloned().unwrap_or_else(|| format!("{member}"));
    // The report of health may be late, or name a stall instead. Only a member that has lost its
    // directory counts as full although it has room.
    let has_room = disk.free_bytes >= disk.resume_bytes();
    let is_lost = members.sickness_of(member) == Some(Sickness::DirectoryLost)
        || (has_room && members.level_of(member) >= Some(DiskLevel::Full));
    let disk = if is_lost { DiskSpace::new(0, 0) } else { disk };
    Box::new(DiskFull { member: name, disk })
}
