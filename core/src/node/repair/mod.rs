//! Decides when a replica with unreadable data is given up, so that its leader refills it. Until
//! then the replica serves its other keys. T is the longest election timeout.
//!
//! 1. A replica is given up only while it has a *source*: another voter that is connected, works,
//!    has caught up, and reports no defect in the group.
//! 2. If only a scrub has found the damage, the other undamaged voters must also form a majority,
//!    and the snapshot must fit on the disk. The refill could otherwise stop a serving shard.
//! 3. Both must hold for a while, in which the reports of simultaneous findings arrive.
//! 4. A damaged or diverged replica campaigns 3 T late.
//! 5. A change of voters needs an undamaged majority of the new voters, one of them readable. If a
//!    present voter has no defect, so must a new one. Their predecessors keep their data until that
//!    holds.
//! 6. A replica that cannot be read *yields* to a voter without a defect: it sends no snapshot, and
//!    hands over its leadership. So does a diverged replica. It sends snapshots only while
//!    another replica needs a refill and all other voters are damaged. An operator thus chooses
//!    among diverged replicas by giving up all but one.
//! 7. After its fourth refill, a replica waits 2 T before it requests the next, and then twice as
//!    long each time, up to 1,024 T. It does not wait while the majority needs it.
//!
//! # Limits
//!
//! A follower does not know how far the other followers are, and takes them to have caught up.
//! Late reports can still stop every replica of a shard, but no readable data is deleted then.

mod backoff;
#[cfg(test)]
mod tests;

use alloc::vec::Vec;
use core::{fmt, mem};

use self::backoff::Backoff;
use super::peers::{Members, has_majority};
use super::replicas::Replicas;
use crate::config::Timers;
use crate::disk::DiskLevel;
use crate::format;
use crate::ids::{GroupId, MemberId};
use crate::ordered::{OrdMap, OrdSet};
use crate::raft::Soundness;
use crate::raft::message::{Membership, Replica};
use crate::shard::task::Flaw;
use crate::time::Instant;
use crate::wire::health::{Defect, Sickness};

/// Why a replica is not being repaired. It displays as the cause and the remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum RepairObstacle {
    /// The cluster's format has no repairs.
    NotFinalized,
    /// The group has no other voter.
    OnlyCopy,
    /// All other voters report damage too.
    NoSoundCopy,
    /// No sound voter is connected and has caught up, or the group has no leader.
    NoSource,
    /// No read needs the damaged data, and the other voters form no majority.
    NoMajority,
    /// No read needs the damaged data, and the disk has no room for a second copy.
    NoRoom,
    /// This member has no replica of the group.
    NoReplica,
    /// The refill needs the rewrite of a table, which waits for the repair of another group.
    OtherShard,
    /// The replica was refilled several times, so its next refill waits.
    TooFrequent,
    /// Voters have diverged and none is sound, so no majority shows which rows are right.
    Tied,
}

/// The defects of this member's replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Repairs {
    /// The store's flaws, each with the time since which nothing has prevented its repair.
    flaws: Vec<(Flaw, Option<Instant>)>,
    /// The damaged replicas, and those that the store is about to give up on request.
    damaged: OrdSet<GroupId>,
    diverged: OrdSet<GroupId>,
    /// The replicas that had a defect at the last tick.
    defective: OrdSet<GroupId>,
    /// The replicas that yield to a voter without a defect (rule 6).
    yielding: OrdSet<GroupId>,
    backoff: Backoff,
}

impl Repairs {
    /// The most severe defect of each replica that has one.
    pub(super) fn defects(&self) -> OrdMap<GroupId, Defect> {
        let mut defects = OrdMap::new();
        defects.extend(self.diverged.iter().map(|&id| (id, Defect::Diverged)));
        let flawed = self.flaws.iter().flat_map(|(flaw, _)| &flaw.groups);
        defects.extend(flawed.map(|&id| (id, Defect::Unreadable)));
        defects.extend(self.damaged.iter().map(|&id| (id, Defect::Damaged)));
        defects
    }

    pub(super) fn set_diverged(&mut self, id: GroupId, is_diverged: bool) {
        if is_diverged {
            self.diverged.insert(id);
        } else {
            self.diverged.remove(&id);
        }
    }

    pub(super) fn on_refilled(&mut self, now: Instant, id: GroupId, timers: &Timers) {
        self.forget(id);
        self.backoff.on_refilled(now, id, timers.election_max);
    }

    /// Ends the pause of rule 7, at an operator's request.
    pub(super) fn end_pause(&mut self, id: GroupId) {
        self.backoff.reset(id);
    }

    /// Whether a damaged replica may ask for its refill. Earlier formats lack that request.
    pub(super) fn may_request_refill(&self, id: GroupId, sources: &Sources<'_>) -> bool {
        sources.format >= format::REPAIRS && !self.is_paused(id, sources)
    }

    pub(super) fn forget(&mut self, id: GroupId) {
        self.damaged.remove(&id);
        self.diverged.remove(&id);
    }

    /// Notes that a replica has no state, or is about to lose it. Returns false if that was known.
    pub(super) fn note_damaged(&mut self, id: GroupId) -> bool {
        self.damaged.insert(id)
    }

    pub(super) fn damaged(&self) -> impl Iterator<Item = GroupId> {
        self.damaged.iter().copied()
    }

    pub(super) fn diverged(&self) -> impl Iterator<Item = GroupId> {
        self.diverged.iter().copied()
    }

    pub(super) fn is_yielding(&self, id: GroupId) -> bool {
        self.yielding.contains(&id)
    }

    pub(super) fn on_flaws(&mut self, flaws: Vec<Flaw>) {
        let before = mem::take(&mut self.flaws);
        for flaw in flaws {
            let known = before.iter().find(|(known, _)| known.groups == flaw.groups);
            self.flaws.push((flaw, known.and_then(|&(_, since)| since)));
        }
    }

    /// The groups to give up at this tick, for each flaw that nothing has kept from its repair for
    /// long enough (rule 3). A flaw that blocks reads waits only for the next reports.
    pub(super) fn take_due(
        &mut self,
        sources: &Sources<'_>,
        is_out_of_service: bool,
        timers: &Timers,
    ) -> Vec<Vec<GroupId>> {
        let (now, mut due) = (sources.now, Vec::new());
        for (flaw, since) in &mut self.flaws {
            let is_free = sources.check_flaw(flaw).is_ok() && !is_out_of_service;
            *since = is_free.then(|| since.unwrap_or(now));
            let wait =
                if flaw.is_blocking { timers.heartbeat * 2 } else { timers.election_max * 2 };
            if since.take_if(|since| now.since(*since) >= wait).is_some() {
                due.push(flaw.groups.clone());
            }
        }
        due
    }

    pub(super) fn obstacle(&self, id: GroupId, sources: &Sources<'_>) -> Option<RepairObstacle> {
        if self.damaged.contains(&id) {
            let mut holding = self.flaws.iter().filter(|(flaw, _)| flaw.holds_up.contains(&id));
            let is_held_up = holding.any(|(flaw, _)| sources.check_flaw(flaw).is_err());
            return (sources.check_refill(id).err())
                .or(is_held_up.then_some(RepairObstacle::OtherShard))
                .or(self.is_paused(id, sources).then_some(RepairObstacle::TooFrequent));
        }
        if self.diverged.contains(&id) && self.flaws_of(id).next().is_none() {
            let Sources { members, replicas, .. } = *sources;
            let mut voters = replicas.get(&id)?.raft.membership().voters.iter();
            let is_tied = voters.all(|it| {
                it.member == members.me()
                    || members.defect_of(it.member, id) == Some(Defect::Diverged)
            });
            return is_tied.then_some(RepairObstacle::Tied);
        }
        self.flaws_of(id).find_map(|flaw| sources.check_flaw(flaw).err())
    }

    /// Decides which replicas yield (rule 6). Returns the soundness of each replica that has a
    /// defect, or had one at the last tick. That of a yielding one is `Suspect`.
    pub(super) fn assess(
        &mut self,
        members: Members<'_>,
        replicas: &Replicas,
    ) -> Vec<(GroupId, Soundness)> {
        let defective = self.defects().into_keys().collect();
        let mut affected = mem::replace(&mut self.defective, defective);
        affected.extend(&self.defective);
        self.yielding.clear();
        let mut assessed = Vec::new();
        for id in affected {
            let Some(membership) = replicas.get(&id).map(|it| it.raft.membership()) else {
                continue;
            };
            let is_other = |it: &&Replica| it.member != members.me();
            let is_damaged = |it: &Replica| members.is_damaged_on(it.member, id);
            let is_last_source = membership.voters.iter().filter(is_other).all(is_damaged)
                && membership.replicas().iter().filter(is_other).any(is_damaged);
            let yields = (self.diverged.contains(&id) && !is_last_source)
                || self.flaws_of(id).any(|flaw| flaw.is_blocking);
            self.yielding.extend(yields.then_some(id));
            assessed.push((id, if yields { Soundness::Suspect } else { Soundness::Sound }));
        }
        assessed
    }

    /// Rule 7.
    fn is_paused(&self, id: GroupId, sources: &Sources<'_>) -> bool {
        self.backoff.holds(sources.now, id) && sources.check(id, true).is_ok()
    }

    fn flaws_of(&self, id: GroupId) -> impl Iterator<Item = &Flaw> {
        self.flaws.iter().map(|(flaw, _)| flaw).filter(move |flaw| flaw.groups.contains(&id))
    }
}

/// What decides whether another replica could refill one of this member's.
pub(super) struct Sources<'a> {
    pub(super) now: Instant,
    pub(super) members: Members<'a>,
    pub(super) replicas: &'a Replicas,
    /// The cluster's format.
    pub(super) format: u8,
    /// The room for a second copy on this member's disk.
    pub(super) headroom: u64,
}

impl Sources<'_> {
    /// Checks that a group has a source (rule 1), and if required a majority without this member's
    /// replica (rule 2).
    pub(super) fn check(&self, id: GroupId, needs_majority: bool) -> Result<(), RepairObstacle> {
        let Self { now, members, .. } = *self;
        let group = self.replicas.get(&id).ok_or(RepairObstacle::NoReplica)?;
        let raft = &group.raft;
        let others = || raft.membership().voters.iter().filter(|voter| voter.id != raft.id());
        let is_sound = |voter: &&Replica| members.defect_of(voter.member, id).is_none();
        let is_current = |voter: &Replica| {
            let is_near = raft.is_in_contact(now, voter.id) && group.has_caught_up(voter.id);
            members.level_of(voter.member).is_some_and(|level| level < DiskLevel::Critical)
                && members.sickness_of(voter.member).is_none_or(Sickness::is_slowness)
                && !members.is_damaged_on(voter.member, id)
                && if raft.is_leader() { is_near } else { raft.has_leader_contact(now) }
        };
        let counts = |voter: &Replica| others().any(|it| it.id == voter.id && is_current(it));
        if others().next().is_none() {
            Err(RepairObstacle::OnlyCopy)
        } else if self.format < format::REPAIRS {
            Err(RepairObstacle::NotFinalized)
        } else if others().find(is_sound).is_none() {
            Err(RepairObstacle::NoSoundCopy)
        } else if !others().filter(is_sound).any(is_current) {
            Err(RepairObstacle::NoSource)
        } else if needs_majority && !has_majority(raft.membership(), counts) {
            Err(RepairObstacle::NoMajority)
        } else {
            Ok(())
        }
    }

    /// Checks that an operator may give up a replica. Without a sound voter, a diverged one will
    /// do.
    pub(super) fn check_request(&self, id: GroupId) -> Result<(), RepairObstacle> {
        match self.check_refill(id) {
            Err(RepairObstacle::Tied) => Ok(()),
            checked => checked,
        }
    }

    /// Checks that a damaged replica has a source, which may be the last diverged one (rule 6).
    fn check_refill(&self, id: GroupId) -> Result<(), RepairObstacle> {
        let checked = self.check(id, false);
        let members = self.members;
        let (Err(RepairObstacle::NoSoundCopy), Some(group)) = (checked, self.replicas.get(&id))
        else {
            return checked;
        };
        let voters = group.raft.membership().voters.iter().map(|voter| voter.member);
        let kept: Vec<MemberId> =
            voters.filter(|&it| it != members.me() && !members.is_damaged_on(it, id)).collect();
        let is_diverged = |it: &MemberId| members.defect_of(*it, id) == Some(Defect::Diverged);
        if !kept.iter().any(is_diverged) {
            checked
        } else if !kept.iter().any(|it| is_diverged(it) && members.is_linked(*it)) {
            Err(RepairObstacle::NoSource)
        } else if kept.len() > 1 {
            Err(RepairObstacle::Tied)
        } else {
            Ok(())
        }
    }

    fn check_flaw(&self, flaw: &Flaw) -> Result<(), RepairObstacle> {
        if self.format < format::REPAIRS {
            return Err(RepairObstacle::NotFinalized);
        }
        flaw.groups.iter().try_for_each(|&id| self.check(id, !flaw.is_blocking))?;
        let fits = flaw.is_blocking || flaw.bytes <= self.headroom;
        fits.then_some(()).ok_or(RepairObstacle::NoRoom)
    }
}

/// Whether a group's data is safe with these voters in place of the `present` ones (rule 5).
pub(super) fn can_keep_data(
    members: Members<'_>,
    id: GroupId,
    present: &Membership,
    voters: &[Replica],
) -> bool {
    let undamaged = voters.iter().filter(|it| !members.is_damaged_on(it.member, id));
    let is_sound = |voter: &Replica| members.defect_of(voter.member, id).is_none();
    let has_sound_copy = present.all_voters().any(is_sound);
    undamaged.count() * 2 > voters.len()
        && voters.iter().any(|voter| members.is_readable_on(voter.member, id))
        && (!has_sound_copy || voters.iter().any(is_sound))
}

impl RepairObstacle {
    /// All obstacles.
    pub const ALL: &[Self] = &[
        Self::NotFinalized,
        Self::OnlyCopy,
        Self::NoSoundCopy,
        Self::NoSource,
        Self::NoMajority,
        Self::NoRoom,
        Self::NoReplica,
        Self::OtherShard,
        Self::TooFrequent,
        Self::Tied,
    ];

    /// A stable name for the obstacle, such as `only_copy`.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Self::NotFinalized => "not_finalized",
            Self::OnlyCopy => "only_copy",
            Self::NoSoundCopy => "no_sound_copy",
            Self::NoSource => "no_source",
            Self::NoMajority => "no_majority",
            Self::NoRoom => "no_room",
            Self::NoReplica => "no_replica",
            Self::OtherShard => "other_shard",
            Self::TooFrequent => "too_frequent",
            Self::Tied => "tied",
        }
    }
}

impl fmt::Display for RepairObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotFinalized => {
                "repairs need format 9: upgrade the other members, or replace this one"
            }
            Self::OnlyCopy => {
                "there is no other copy: stop the member, and save its readable data with \
                 `ring recover DIR --data NEW`, or restore a backup"
            }
            Self::NoSoundCopy => {
                "all copies are damaged: keep the data directories, and restore a backup"
            }
            Self::NoSource => {
                "no sound copy is reachable and up to date: start the other members, or check the \
                 network"
            }
            Self::NoMajority => {
                "a refill would pause the shard's writes: start the other members, or request it \
                 with `ring verify --refill`"
            }
            Self::NoRoom => {
                "the disk has no room for a second copy: enlarge it, or replace the member"
            }
            Self::NoReplica => "the member has no replica of this shard: see `ring status`",
            Self::OtherShard => {
                "its file also has damage in another shard, which must be repaired first: follow \
                 the advice for that shard in `ring status`"
            }
            Self::TooFrequent => {
                "it is damaged again and again, so its refills pause: replace the member's disk, \
                 or end the pause with `ring verify --refill`"
            }
            Self::Tied => {
                "no replica is in the majority, so the shard serves no calls: check the data, and \
                 then run `ring verify --refill MEMBER --shard N` for all but one right replica"
            }
        })
    }
}

impl core::error::Error for RepairObstacle {}

/// How much later than the others a damaged replica campaigns (rule 4), in election timeouts.
pub(super) const CAMPAIGN_DELAY: u32 = 3;
