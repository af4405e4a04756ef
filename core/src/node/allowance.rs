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
//!    debt. The allowances of old entries may not have considered its disk.
//! 5. A `Cancel` of a few bytes may rewrite a whole family. While a disk is tight, a member has
//!    only as many in flight as a quarter of the spare bytes covers, and at least one.
//! 6. A replica with a critical disk does not apply an entry whose background work may exceed its
//!    headroom. It waits for space, or for a snapshot that replaces the entry. If it leads, it
//!    transfers the group to any voter with a better level.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use super::Node;
use super::replicas::ApplyPace;
use crate::disk::{DiskLevel, DiskSpace};
use crate::ids::{GroupId, LogIndex, len_u64};
use crate::raft::message::EntryBody;
use crate::shard::command::Payload;
use crate::shard::{Allowance, Growth, SpaceNews};
use crate::time::{Instant, Now};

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

impl Allowances {
    pub(super) fn on_cancellation_staged(&mut self, id: GroupId, next_index: LogIndex) {
        self.cancellations.push((id, next_index));
    }
}

impl Node {
    /// Rule 1.
    pub(super) fn ordinary_allowance(&self, id: GroupId) -> Option<Allowance> {
        if !self.has_tight_disks() {
            return None;
        }
        let bytes = |disk: DiskSpace| match disk.free_bytes >= disk.reserve_bytes() {
            true => disk.reserve_bytes() / 1024,
            false => 0,
        };
        self.tight_disks(id).map(bytes).min().map(|bytes| Allowance::new(bytes, false))
    }

    /// Rule 2. Runs in each turn.
    pub(super) fn drive_allowances(&mut self, now: Instant) {
        self.allowances.in_flight.take_if(|granted| granted.expires <= now);
        while self.allowances.in_flight.is_none()
            && self.allowances.debt_ends <= now
            && let Some(id) = self.allowances.waiting.pop_front()
        {
            let is_leader = self.replicas.get(&id).is_some_and(|group| group.raft.is_leader());
            let spare = self.tight_disks(id).map(spare_bytes).min();
            let bytes = spare.map_or(u64::MAX, |spare| spare / 4);
            if is_leader && bytes >= len_u64(Allowance::ROW_BYTES) {
                self.grant_allowance(now, id, Allowance::new(bytes, true));
            }
        }
    }

    /// Whether rule 5 applies to a command.
    pub(super) fn is_paced(&self, id: GroupId, command: &[u8]) -> bool {
        self.replicas[&id].allowance.is_some() && Growth::of(command) == Growth::Cancellation
    }

    /// Rule 5.
    pub(super) fn has_room_for_cancellation(&mut self, id: GroupId) -> bool {
        let spare = self.tight_disks(id).map(spare_bytes).min().unwrap_or(u64::MAX);
        let in_flight = &mut self.allowances.cancellations;
        in_flight.retain(|(id, _)| self.replicas.get(id).is_some_and(|it| it.raft.is_leader()));
        len_u64(in_flight.len()) * FAMILY_BYTES <= spare / 4
    }

    /// Notes what a group's entries up to `index` have written, and whether it needs room.
    pub(super) fn on_space_news(
        &mut self,
        now: Instant,
        id: GroupId,
        index: LogIndex,
        news: SpaceNews,
    ) {
        self.disks.owe(news.excess_bytes);
        self.disks.set_prepared(id, news.prepared_bytes);
        self.allowances.cancellations.retain(|&(group, at)| group != id || at > index);
        if news.background_bytes > 0
            && let Some(spare) = self.tight_disks(id).map(spare_bytes).min()
        {
            let micros = news.background_bytes.saturating_mul(8_000_000) / spare.max(1);
            let debt = self.allowances.debt_ends.since(now) + Duration::from_micros(micros);
            self.allowances.debt_ends = now + debt.min(DEBT_MAX);
        }
        let Allowances { waiting, in_flight, .. } = &mut self.allowances;
        let granted = in_flight.take_if(|granted| granted.group == id && granted.index <= index);
        // The shard asks again after its deferral.
        let was_in_vain = granted.is_some() && news.background_bytes == 0;
        let is_leader = self.replicas[&id].raft.is_leader();
        if news.needs_room && is_leader && !was_in_vain && !waiting.contains(&id) {
            waiting.push_back(id);
        }
    }

    /// Rules 4 and 6.
    pub(super) fn apply_pace(&self, now: Instant, id: GroupId) -> ApplyPace {
        let group = &self.replicas[&id];
        let is_follower = !group.raft.is_leader();
        if !group.has_background_work
            || self.own_tight_disk().is_none()
            || !(is_follower || self.lacks_room_for_work())
        {
            ApplyPace::Batches
        } else if group.applying > 0
            || (is_follower && self.allowances.debt_ends > now + DEBT_MAX / 2)
            || self.may_overfill_disk(id)
        {
            ApplyPace::Paused
        } else {
            ApplyPace::OneEntry
        }
    }

    /// Rule 6, for the next entry of a group. `has_background_work` is true until a replica has
    /// applied an entry, also in the registry, which has no such work.
    pub(super) fn may_overfill_disk(&self, id: GroupId) -> bool {
        let has_work = id != GroupId::DIRECTORY && self.replicas[&id].has_background_work;
        if !(has_work && self.lacks_room_for_work()) {
            return false;
        }
        let raft = &self.replicas[&id].raft;
        let next = raft.log().entry(raft.handed().next()).map(|entry| &entry.body);
        let Some(EntryBody::Data(data)) = next else { return false };
        let Some((_, _, allowance)) = Payload::<&[u8]>::decode_with_allowance(data) else {
            return false;
        };
        match allowance {
            // The row of a job with a long error has four times the size that an allowance assumes.
            Some(Allowance { bytes, is_requested }) => is_requested && bytes > self.headroom() / 4,
            // Such an entry seldom has any work. A shard that needs this replica takes the risk,
            // because the replica could otherwise never apply a deletion.
            None => {
                self.has_majority_below(raft.membership(), DiskLevel::Critical)
                    && (!raft.is_leader() || self.voters_with_room(id).next().is_some())
            }
        }
    }

    fn lacks_room_for_work(&self) -> bool {
        self.disks.level() >= DiskLevel::Critical && self.headroom() < WORK_BYTES_MAX
    }

    fn grant_allowance(&mut self, now: Instant, id: GroupId, allowance: Allowance) {
        let clocks = Now { instant: now, wall_ms: self.wall_ms };
        let version = self.version_for(id);
        let mut index = LogIndex(0);
        self.with_group(now, id, |group, fx| {
            let ordinary = group.allowance.replace(allowance);
            group.tick(clocks, version, fx);
            group.allowance = ordinary;
            index = group.raft.log().last_index();
        });
        let expires = now + self.config.timers.election_max;
        self.allowances.in_flight = Some(Granted { group: id, index, expires });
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
