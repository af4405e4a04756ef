//! Keeps the background work of shards within their disks. `shard/allowance.rs` obeys the result.
//!
//! A disk is *tight* below four times its reserve. Its *spare* bytes are those above half of the
//! reserve, or a sixteenth of those above a quarter if that is more.
//!
//! 1. While a replica's disk is tight, every entry has an allowance. It is small, because many
//!    entries are in flight, and zero if a replica has less than its reserve.
//! 2. A shard that needs more gets an entry with a quarter of the least spare bytes. A member has
//!    one such entry in flight, and serves its shards in turn.
//! 3. Background work puts the member into *debt*, which it repays at an eighth of the spare bytes
//!    per second. Rule 2 waits for that, so that reports and merges keep up.
//! 4. A follower with a tight disk applies one entry at a time, and pauses while it is deep in
//!    debt. The allowances of old entries may not have considered its disk. A new leader does the
//!    same with the entries of earlier terms.
//! 5. A `Cancel` of a few bytes may rewrite a whole family. While a disk is tight, a member has
//!    only as many in flight as a quarter of the spare bytes covers, and at least one.
//! 6. A replica with a critical disk does not apply an entry whose background work may exceed its
//!    headroom. It waits for space, or for a snapshot that replaces the entry. If it leads, it
//!    transfers the group to any voter with a better level.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use super::{Space, shares};
use crate::config::Timers;
use crate::disk::{DiskLevel, DiskSpace};
use crate::ids::{GroupId, LogIndex, len_u64};
use crate::node::peers::Members;
use crate::node::replica::Group;
use crate::node::replicas::{ApplyPace, Replicas};
use crate::node::wal::Wal;
use crate::raft::message::EntryBody;
use crate::shard::command::Payload;
use crate::shard::{Allowance, SpaceNews};
use crate::time::Instant;

/// The requests of this member's shards for room.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Allowances {
    waiting: VecDeque<GroupId>,
    in_flight: Option<Granted>,
    debt_ends: Instant,
    /// The entry of each cancellation that has not been applied (rule 5).
    cancellations: Vec<(GroupId, LogIndex)>,
}

/// An entry of rule 2.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Granted {
    group: GroupId,
    index: LogIndex,
    /// When the next shard stops waiting for the entry.
    expires: Instant,
}

impl Space {
    /// The allowance of a group's next entries, or `None` if they need none (rule 1).
    pub(in crate::node) fn ordinary_allowance(
        &self,
        id: GroupId,
        (members, wal, replicas): (Members<'_>, &Wal, &Replicas),
    ) -> Option<Allowance> {
        if !self.has_tight_disks(members, wal) {
            return None;
        }
        let bytes = |disk: DiskSpace| match disk.free_bytes >= disk.reserve_bytes() {
            true => shares::ENTRY_ALLOWANCE.of(disk),
            false => 0,
        };
        let least = self.tight_disks(replicas.led(id), members, wal).map(bytes).min();
        least.map(|bytes| Allowance::new(bytes, false))
    }

    /// The shard whose turn it is to get a large allowance, if one may get it now (rule 2). The
    /// caller proposes an entry with it, and calls [`Space::on_granted`].
    pub(in crate::node) fn next_grant(
        &mut self,
        now: Instant,
        (members, wal, replicas): (Members<'_>, &Wal, &Replicas),
    ) -> Option<(GroupId, Allowance)> {
        self.allowances.in_flight.take_if(|granted| granted.expires <= now);
        if self.allowances.in_flight.is_some() || self.allowances.debt_ends > now {
            return None;
        }
        while let Some(id) = self.allowances.waiting.pop_front() {
            let led = replicas.led(id);
            let bytes = self.least_spare(led, members, wal).map_or(u64::MAX, |spare| spare / 4);
            if led.is_some() && bytes >= len_u64(Allowance::ROW_BYTES) {
                return Some((id, Allowance::new(bytes, true)));
            }
        }
        None
    }

    pub(in crate::node) fn on_granted(
        &mut self,
        now: Instant,
        (group, index): (GroupId, LogIndex),
        timers: &Timers,
    ) {
        let expires = now + timers.election_max;
        self.allowances.in_flight = Some(Granted { group, index, expires });
    }

    pub(in crate::node) fn on_cancellation_staged(&mut self, id: GroupId, next_index: LogIndex) {
        self.allowances.cancellations.push((id, next_index));
    }

    /// Whether one more cancellation may be in flight (rule 5).
    pub(super) fn has_room_for_cancellation(
        &mut self,
        id: GroupId,
        (members, wal, replicas): (Members<'_>, &Wal, &Replicas),
    ) -> bool {
        let spare = self.least_spare(replicas.led(id), members, wal).unwrap_or(u64::MAX);
        let in_flight = &mut self.allowances.cancellations;
        in_flight.retain(|&(id, _)| replicas.led(id).is_some());
        len_u64(in_flight.len()) * FAMILY_BYTES <= spare / 4
    }

    /// Notes what a group's entries up to `index` have written, and whether it needs room.
    pub(in crate::node) fn on_applied(
        &mut self,
        now: Instant,
        (id, index): (GroupId, LogIndex),
        news: SpaceNews,
        (members, wal, replicas): (Members<'_>, &Wal, &Replicas),
    ) {
        let led = replicas.led(id);
        self.owe(news.excess_bytes);
        self.rewrites.release(id, index);
        self.set_prepared(id, news.prepared_bytes);
        self.allowances.cancellations.retain(|&(group, at)| group != id || at > index);
        if news.background_bytes > 0
            && let Some(spare) = self.least_spare(led, members, wal)
        {
            let micros = news.background_bytes.saturating_mul(8_000_000) / spare.max(1);
            let debt = self.allowances.debt_ends.since(now) + Duration::from_micros(micros);
            self.allowances.debt_ends = now + debt.min(DEBT_MAX);
        }
        let Allowances { waiting, in_flight, .. } = &mut self.allowances;
        let granted = in_flight.take_if(|granted| granted.group == id && granted.index <= index);
        // The shard asks again after its deferral.
        let was_in_vain = granted.is_some() && news.background_bytes == 0;
        if news.needs_room && led.is_some() && !was_in_vain && !waiting.contains(&id) {
            waiting.push_back(id);
        }
    }

    /// How fast a replica may apply its committed entries (rules 4 and 6).
    pub(in crate::node) fn apply_pace(
        &self,
        now: Instant,
        (id, group): (GroupId, &Group),
        members: Members<'_>,
        wal: &Wal,
    ) -> ApplyPace {
        if !group.has_background_work() || self.own_tight_disk(wal).is_none() {
            return ApplyPace::Batches;
        }
        let raft = &group.raft;
        let next = raft.log().entry(raft.handed().next());
        let is_inherited = !raft.is_leader() || next.is_some_and(|entry| entry.term < raft.term());
        if !(is_inherited || self.lacks_room_for_work(wal)) {
            ApplyPace::Batches
        } else if group.applying() > 0
            || (is_inherited && self.allowances.debt_ends > now + DEBT_MAX / 2)
            || self.may_overfill_disk(id, group, members, wal)
        {
            ApplyPace::Paused
        } else {
            ApplyPace::OneEntry
        }
    }

    /// Whether a group's next entry may write more than fits (rule 6). `has_background_work` is
    /// true until a replica has applied an entry, also in the registry, which has no such work.
    pub(super) fn may_overfill_disk(
        &self,
        id: GroupId,
        group: &Group,
        members: Members<'_>,
        wal: &Wal,
    ) -> bool {
        let has_work = id != GroupId::DIRECTORY && group.has_background_work();
        if !(has_work && self.lacks_room_for_work(wal)) {
            return false;
        }
        let raft = &group.raft;
        let next = raft.log().entry(raft.handed().next()).map(|entry| &entry.body);
        let Some(EntryBody::Data(data)) = next else { return false };
        let Some((_, _, allowance)) = Payload::<&[u8]>::decode_with_allowance(data) else {
            return false;
        };
        match allowance {
            // The row of a job with a long error has four times the size that an allowance assumes.
            Some(Allowance { bytes, is_requested }) => {
                is_requested && bytes > self.headroom(wal) / 4
            }
            // Such an entry seldom has any work. A shard that needs this replica takes the risk,
            // because the replica could otherwise never apply a deletion.
            None => {
                let has_successor =
                    || members.voters_with_room(id, raft.membership()).next().is_some();
                members.has_majority_below(raft.membership(), DiskLevel::Critical)
                    && (!raft.is_leader() || has_successor())
            }
        }
    }

    fn lacks_room_for_work(&self, wal: &Wal) -> bool {
        self.level() >= DiskLevel::Critical && self.headroom(wal) < WORK_BYTES_MAX
    }

    /// The least spare bytes of [`Space::tight_disks`].
    fn least_spare(&self, led: Option<&Group>, members: Members<'_>, wal: &Wal) -> Option<u64> {
        self.tight_disks(led, members, wal).map(spare_bytes).min()
    }

    /// The tight disks that a group's entries reach. `led` is the group if this member leads it. A
    /// follower considers only its own disk.
    fn tight_disks(
        &self,
        led: Option<&Group>,
        members: Members<'_>,
        wal: &Wal,
    ) -> impl Iterator<Item = DiskSpace> {
        let membership = led.map(|group| group.raft.membership());
        let peers = membership.filter(|_| self.has_tight_disks(members, wal)).into_iter();
        let peers = peers.flat_map(move |membership| {
            let others =
                membership.replicas().into_iter().filter(move |it| it.member != members.me());
            let disks = others.filter_map(move |replica| members.disk_of(replica.member));
            disks.filter(move |&(disk, level)| {
                let is_suspended = level >= DiskLevel::Critical
                    && members.has_majority_below(membership, DiskLevel::Critical);
                disk.is_tight() && !is_suspended
            })
        });
        peers.map(|(disk, _)| disk).chain(self.own_tight_disk(wal))
    }

    /// Whether this member knows of any tight disk.
    fn has_tight_disks(&self, members: Members<'_>, wal: &Wal) -> bool {
        self.own_tight_disk(wal).is_some() || members.other_disks().any(|(disk, _)| disk.is_tight())
    }

    /// This member's disk with its headroom as the free space, if that is tight.
    pub(super) fn own_tight_disk(&self, wal: &Wal) -> Option<DiskSpace> {
        let (disk, _) = self.own?;
        Some(DiskSpace { free_bytes: self.headroom(wal), ..disk }).filter(|disk| disk.is_tight())
    }
}

fn spare_bytes(disk: DiskSpace) -> u64 {
    let above = |part: u64| disk.free_bytes.saturating_sub(disk.reserve_bytes() / part);
    above(2).max(above(4) / 16)
}

/// The most debt that a member has. One entry of rule 2 causes half of it.
const DEBT_MAX: Duration = Duration::from_secs(4);
/// About the most background work of one entry: a MiB of payloads, and the rows of 1,000 jobs.
const WORK_BYTES_MAX: u64 = 2 << 20;
/// The size of the rows of 1,000 jobs with long errors.
const FAMILY_BYTES: u64 = 1 << 20;
