//! Decides when a leadership moves, and to which voter.
//!
//! A leader offers a group for each reason that holds. When a voter responds with its [`Fitness`],
//! the first reason whose requirements the voter meets starts the transfer. The table of reasons is
//! in `docs/internals/architecture.md`.
//!
//! **No reason removes a leader without a successor.** A handover for sickness begins a hold, and a
//! slow member hands over only once in each. If the successor becomes slow too, load was the cause.
//! The member then accepts its offers despite the hold, or one member would collect every
//! leadership.
//!
//! | file | what it does |
//! |---|---|
//! | `offers.rs` | the protocol of offers, and those that this member has received |
//! | `successors.rs` | the voters that meet each reason's requirements |
//! | `resignation.rs` | the transfers before a clean shutdown |
//! | `hold.rs` | the backoff before a member leads again |

mod hold;
mod offers;
mod resignation;
mod successors;
#[cfg(test)]
mod tests;

use alloc::vec::Vec;
use core::time::Duration;

use self::hold::Hold;
pub(super) use self::offers::Offer;
use self::offers::Offers;
use self::resignation::{Resignation, Step};
pub(super) use self::successors::Lead;
use super::peers::{Members, has_majority};
use super::replicas::Replicas;
use crate::caps::{Cap, Caps};
use crate::config::Timers;
use crate::ids::{GroupId, MemberId, len_u64, len_usize};
use crate::ordered::OrdMap;
use crate::raft::Raft;
use crate::raft::message::Replica;
use crate::time::Instant;
use crate::wire::health::Sickness;
use crate::wire::message::Fitness;

/// The leaderships that this member is giving up, or is offered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Handover {
    offers: Offers,
    resignation: Option<Resignation>,
    hold: Hold,
    /// The groups that this member leads, each with the time until which a loss of the leadership
    /// results from its own transfer.
    led: OrdMap<GroupId, Instant>,
    /// Counts the ticks, so that the offers of a sick member go to each voter in turn.
    ticks: u64,
    /// The number of transfers to preferred leaders since [`Handover::begin_preferred`].
    preferred_transfers: usize,
    caps: Caps,
}

/// As a leader.
impl Handover {
    pub(super) fn set_caps(&mut self, caps: &Caps) {
        self.caps = caps.clone();
    }

    pub(super) fn on_tick(&mut self) {
        self.ticks += 1;
    }

    /// Handles a voter's response to an offer, and returns the reason to transfer the group to it
    /// now. For `Preferred`, the caller asks [`Handover::admit_preferred`] first.
    pub(super) fn on_response(
        &mut self,
        lead: &Lead<'_>,
        causes: Causes,
        (voter, fitness): (Replica, Fitness),
    ) -> Option<Reason> {
        // A stopping member chooses in `resign_step`, once it has all responses.
        if let Some(resignation) = &mut self.resignation {
            resignation.note_fitness(lead.id, voter.member, fitness);
            return None;
        }
        let own = causes.condition;
        let considered = if own.is_stalled() { &[Reason::Sick] } else { Reason::RANKED };
        let is_met = |reason: &Reason| self.is_met(*reason, lead, causes, (voter, fitness));
        let reason = considered.iter().copied().find(is_met)?;
        if reason == Reason::Sick {
            self.hold.begin(lead.now);
        }
        Some(reason)
    }

    /// Whether a reason holds, and a voter meets its requirements: one row of the table.
    fn is_met(
        &self,
        reason: Reason,
        lead: &Lead<'_>,
        causes: Causes,
        (voter, fitness): (Replica, Fitness),
    ) -> bool {
        let is_ready = fitness == Fitness::Ready;
        let is_able = is_ready || fitness == Fitness::Behind;
        match reason {
            Reason::Sick => {
                let own = causes.condition;
                let is_overdue = own.outage >= lead.timers.election_max * OVERDUE_TIMEOUTS;
                self.is_sick(lead.now, own, lead.timers)
                    && (is_ready || (is_able && is_overdue))
                    && lead.healthier_successors(own).contains(&voter)
            }
            Reason::Yielding => {
                let is_sound = lead.members.defect_of(voter.member, lead.id).is_none();
                causes.is_yielding && is_able && lead.is_near(voter) && is_sound
            }
            Reason::Full => causes.is_full && is_able && lead.successor_with_room() == Some(voter),
            Reason::Preferred => {
                causes.preferred == Some(voter.member) && is_ready && lead.is_near(voter)
            }
        }
    }

    /// Whether this member's health is a reason to hand over.
    pub(super) fn is_sick(&self, now: Instant, own: Condition, timers: &Timers) -> bool {
        let is_slow = own.sickness.is_some_and(Sickness::is_slowness);
        // One handover takes several ticks.
        let time = timers.election_max * 4;
        own.is_stalled() || (is_slow && self.hold.age(now).is_none_or(|it| it < time))
    }

    /// The voter to which a sick member offers a group at this tick. The choice rotates, to spread
    /// the groups.
    pub(super) fn healthier_successor(&self, lead: &Lead<'_>, own: Condition) -> Option<MemberId> {
        let successors = lead.healthier_successors(own);
        let turn = (self.ticks + u64::from(lead.id.0)).checked_rem(len_u64(successors.len()))?;
        Some(successors[len_usize(turn)].member)
    }

    /// Begins a round of offers to the preferred leaders.
    pub(super) fn begin_preferred(&mut self) {
        self.preferred_transfers = 0;
    }

    /// Whether one more of `groups` groups may go to its preferred leader in this round. Each
    /// transfer pauses its group's writes, and would restart its snapshots.
    pub(super) fn admit_preferred(&mut self, now: Instant, raft: &Raft, groups: usize) -> bool {
        let most = TRANSFERS_MAX.max(groups / TRANSFERRED_SHARE);
        let is_admitted = !raft.is_feeding(now)
            && !self.caps.is_reached(Cap::LeaderTransfers, self.preferred_transfers, most);
        self.preferred_transfers += usize::from(is_admitted);
        is_admitted
    }

    pub(super) fn on_transfer(&mut self, now: Instant, id: GroupId, timers: &Timers) {
        self.led.entry(id).and_modify(|until| *until = now + timers.election_max * 2);
    }

    /// Counts the leaderships that this member loses without a transfer or its own removal.
    pub(super) fn on_leader_changed(
        &mut self,
        now: Instant,
        id: GroupId,
        raft: &Raft,
        timers: &Timers,
    ) {
        if raft.is_leader() {
            self.led.insert(id, now);
        } else if self.led.remove(&id).is_some_and(|until| now > until)
            && raft.is_voter()
            && !raft.is_damaged()
        {
            self.hold.on_leadership_lost(now, timers.election_max);
        }
    }
}

/// As a member that stops.
impl Handover {
    pub(super) fn resign(&mut self, now: Instant, timers: &Timers) {
        self.resignation.get_or_insert_with(|| Resignation::begin(now, timers));
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.resignation.is_some()
    }

    /// Whether the shutdown still waits for successors.
    pub(super) fn is_resigning(&self) -> bool {
        self.resignation.as_ref().is_some_and(Resignation::is_waiting)
    }

    pub(super) fn resign_step(&mut self, lead: &Lead<'_>) -> Step {
        self.resignation.as_mut().map(|it| it.step(lead)).unwrap_or_default()
    }

    /// Call it after the steps of all groups.
    pub(super) fn end_resign_steps(&mut self, now: Instant, is_awaited: bool) {
        self.resignation.iter_mut().for_each(|it| it.end_turn(now, is_awaited));
    }
}

/// As a successor.
impl Handover {
    pub(super) fn on_offer(
        &mut self,
        now: Instant,
        offer: Offer,
        replicas: &Replicas,
        timers: &Timers,
    ) {
        self.offers.add(now, offer, replicas, timers);
    }

    /// The offers that get their responses now, and whether the store still has a backlog.
    pub(super) fn take_offers(
        &mut self,
        now: Instant,
        replicas: &Replicas,
    ) -> Option<(Vec<Offer>, bool)> {
        self.offers.take_due(now, replicas)
    }

    /// This member's response to an offer. `is_behind` is whether its store, its disk or its data
    /// would make it a poor leader.
    pub(super) fn fitness(
        &self,
        now: Instant,
        offer: Offer,
        (own, is_behind): (Condition, bool),
        (members, replicas): (Members<'_>, &Replicas),
    ) -> Fitness {
        let group = replicas.get(&offer.group).filter(|group| !group.is_diverged);
        let could_win = group.map(|group| &group.raft).is_some_and(|raft| {
            let is_reached =
                |it: &Replica| it.member == members.me() || members.is_linked(it.member);
            raft.term() == offer.term
                && raft.would_take_over(now, offer.leader)
                && has_majority(raft.membership(), is_reached)
        });
        let is_leader_slow = members.sickness_of(offer.leader).is_some_and(Sickness::is_slowness);
        let is_held = self.hold.age(now).is_some() && !is_leader_slow;
        if self.is_stopping() {
            Fitness::Stopping
        } else if own.is_stalled() || !could_win {
            Fitness::Unable
        } else if is_behind || is_held || own.sickness.is_some() {
            Fitness::Behind
        } else {
            Fitness::Ready
        }
    }
}

/// Why a leader that keeps running gives a group up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    Sick,
    Yielding,
    Full,
    Preferred,
}

impl Reason {
    /// The most urgent first.
    const RANKED: &[Self] = &[Self::Sick, Self::Yielding, Self::Full, Self::Preferred];
}

/// What the other policies report about a group that this member leads.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Causes {
    pub(super) condition: Condition,
    /// Whether the replica needs a refill, or has diverged.
    pub(super) is_yielding: bool,
    pub(super) is_full: bool,
    pub(super) preferred: Option<MemberId>,
}

/// This member's health.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Condition {
    pub(super) sickness: Option<Sickness>,
    /// For how long its disk has been silent, or its directory has been lost.
    pub(super) outage: Duration,
}

impl Condition {
    fn is_stalled(self) -> bool {
        self.sickness.is_some_and(Sickness::is_stall)
    }
}

/// After a stall of this many election timeouts, a successor with a backlog will do.
const OVERDUE_TIMEOUTS: u32 = 3;
/// The maximum number of transfers to preferred leaders in one round. A member with many groups may
/// transfer one in `TRANSFERRED_SHARE` of them instead.
const TRANSFERS_MAX: usize = 4;
const TRANSFERRED_SHARE: usize = 16;
