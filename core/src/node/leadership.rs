//! Moves leaderships: collects the policies' reasons, and carries out what `handover` decides.

use alloc::vec::Vec;

use super::Node;
use super::handover::{Causes, Condition, Lead, Offer, Reason};
use crate::disk::DiskLevel;
use crate::format;
use crate::ids::{GroupId, MemberId, ReplicaId, Term};
use crate::ordered::OrdSet;
use crate::time::{Instant, Now};
use crate::wire::message::{Fitness, Message};

impl Node {
    /// Leaves the hash ring, and sends new requests on to other members. Call this first in a clean
    /// shutdown, and keep driving the node while [`Node::is_draining`] is true, for as long as
    /// running handlers may take. From now on, a response of [`Fault::NoRoute`] also sends its
    /// request on, so use it for the requests that no handler has begun.
    ///
    /// [`Fault::NoRoute`]: crate::wire::request::Fault::NoRoute
    pub fn drain_requests(&mut self, now: Now) {
        if self.halted || self.config.client {
            return;
        }
        self.requests.drain();
        self.liveness.announce_departure(now.instant);
        // Requests to a partition would wait for as long as this member leads it. Before format 7,
        // that is the lesser evil: the successor would stall writes by transferring the group back.
        if self.is_draining() && self.cluster.version() >= format::RESIGNS_WHILE_DRAINING {
            self.resign(now);
        }
    }

    /// Whether a handler that began before [`Node::drain_requests`] has yet to respond.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        !self.halted && self.requests.is_draining()
    }

    /// Starts transferring this member's leaderships. Call this before [`Node::stop`], and keep
    /// driving the node while [`Node::is_resigning`] is true. The node never campaigns again.
    pub fn resign(&mut self, now: Now) {
        self.handover.resign(now.instant, &self.config.timers);
        self.replicas.values_mut().for_each(|group| group.raft.stop_campaigning());
    }

    /// Whether the node is still waiting for the transfers that [`Node::resign`] has started.
    #[must_use]
    pub fn is_resigning(&self) -> bool {
        !self.halted && !self.wal.is_starting() && self.handover.is_resigning()
    }

    /// On a stopping member, starts the transfers that have become possible.
    pub(super) fn drive_resignation(&mut self, now: Instant) {
        if !self.handover.is_stopping() {
            return;
        }
        let mut is_awaited = false;
        for id in self.replicas.ids() {
            let group = self.replicas.get_mut(&id).expect("the group was listed above");
            // The replica may have been created after `resign`.
            group.raft.stop_campaigning();
            let (members, timers) = (self.space.members(&self.peers), &self.config.timers);
            let step = self.handover.resign_step(&Lead { now, id, group, members, timers });
            is_awaited |= step.is_awaited;
            for voter in step.offers {
                self.send_offer(id, voter);
            }
            if let Some(successor) = step.successor {
                self.transfer_leadership(now, id, successor);
            }
        }
        self.handover.end_resign_steps(now, is_awaited);
    }

    /// On a sick member, offers each group to one successor.
    pub(super) fn offer_for_health(&mut self, now: Instant) {
        let own = self.condition(now);
        if !self.handover.is_sick(now, own, &self.config.timers) {
            return;
        }
        for id in self.replicas.ids() {
            if let Some(successor) = self.handover.healthier_successor(&self.lead(now, id), own) {
                self.send_offer(id, successor);
            }
        }
    }

    /// Offers a group whose replica yields to all voters without a defect.
    pub(super) fn offer_for_repair(&mut self, id: GroupId) {
        let Some(group) = self.replicas.led(id) else { return };
        let sound = self.members().sound_voters(id, group.raft.membership());
        for voter in sound.collect::<Vec<MemberId>>() {
            self.send_offer(id, voter);
        }
    }

    /// Offers a group to a voter with more room, if this member's disk requires it.
    pub(super) fn offer_for_space(&mut self, now: Instant, id: GroupId) {
        let lead = self.lead(now, id);
        if self.space.must_hand_over(id, lead.group, lead.members, &self.wal)
            && let Some(successor) = lead.successor_with_room()
        {
            self.send_offer(id, successor.member);
        }
    }

    /// Offers each group to the member that the placement prefers.
    pub(super) fn offer_to_preferred(&mut self, now: Instant) {
        self.handover.begin_preferred();
        let filling = self.members_being_filled();
        let first = self.cluster.initial_layout();
        let mut successors = Vec::new();
        for (&id, _) in self.replicas.iter().filter(|(_, group)| group.raft.is_leader()) {
            let preferred = self.cluster.preferred_leader(id, first.as_ref());
            let successor = preferred.and_then(|it| self.lead(now, id).preferred_successor(it));
            successors.extend(successor.map(|successor| (id, successor)));
        }
        for (id, successor) in successors {
            if self.members().takes_offers(successor.member) {
                self.send_offer(id, successor.member);
            } else if !filling.contains(&successor.member) {
                self.transfer_to_preferred(now, id, successor.id);
            }
        }
    }

    pub(super) fn on_offer_response(
        &mut self,
        now: Instant,
        from: MemberId,
        (id, term): (GroupId, Term),
        fitness: Fitness,
    ) {
        let group = self.replicas.get_mut(&id);
        let Some(group) = group.filter(|it| it.raft.is_leader() && it.raft.term() == term) else {
            return;
        };
        let Some(voter) = group.raft.membership().on_member(from) else { return };
        // A stopping leader may have chosen a voter that is behind.
        if matches!(fitness, Fitness::Unable | Fitness::Stopping) {
            group.raft.cancel_transfer(voter.id);
            self.replicas.mark_dirty(id);
        }
        let causes = self.causes(now, id);
        let (members, timers) = (self.space.members(&self.peers), &self.config.timers);
        let lead = Lead { now, id, group: &self.replicas[&id], members, timers };
        match self.handover.on_response(&lead, causes, (voter, fitness)) {
            Some(Reason::Sick | Reason::Yielding | Reason::Full) => {
                self.transfer_leadership(now, id, voter.id);
            }
            Some(Reason::Preferred) => self.transfer_to_preferred(now, id, voter.id),
            None => {}
        }
    }

    /// Starts a leadership transfer, unless one is in progress or `to` is no longer a voter.
    pub(super) fn transfer_leadership(&mut self, now: Instant, id: GroupId, to: ReplicaId) {
        self.handover.on_transfer(now, id, &self.config.timers);
        let (clocks, version) =
            (Now { instant: now, wall_ms: self.wall_ms }, self.cluster.version_for(id));
        self.with_group(now, id, |group, fx| {
            // The successor's shard time continues from the last entry. Without a new entry, each
            // transfer would prolong all leases and TTLs by the age of the last one.
            if group.news.due.is_some() {
                group.tick(clocks, version, fx);
            }
            let _: Result<(), _> = group.raft.transfer(now, to, fx);
        });
    }

    /// Responds to the offers that have waited for the store.
    pub(super) fn drive_offers(&mut self, now: Instant) {
        let Some((offers, has_backlog)) = self.handover.take_offers(now, &self.replicas) else {
            return;
        };
        let is_behind =
            self.is_being_filled(now) || has_backlog || self.space.level() != DiskLevel::Normal;
        for offer @ Offer { group, leader, term } in offers {
            let own = (self.condition(now), is_behind || self.repairs.is_yielding(group));
            let fitness = self.handover.fitness(now, offer, own, (self.members(), &self.replicas));
            self.send(leader, Message::OfferResponse { group, term, fitness });
        }
    }

    /// Runs after a replica has handled a `TimeoutNow` of this term. If it has not campaigned, the
    /// leader learns why, and ends the transfer.
    pub(super) fn on_timeout_now(&mut self, from: MemberId, id: GroupId, term: Term) {
        if !self.members().takes_offers(from) {
            return self.handover.on_transfer_without_offer(id);
        }
        if self.replicas.get(&id).is_some_and(|group| group.raft.term() <= term) {
            let fitness =
                if self.handover.is_stopping() { Fitness::Stopping } else { Fitness::Unable };
            self.send(from, Message::OfferResponse { group: id, term, fitness });
        }
    }

    fn send_offer(&mut self, id: GroupId, to: MemberId) {
        self.send(to, Message::Offer { group: id, term: self.replicas[&id].raft.term() });
    }

    fn transfer_to_preferred(&mut self, now: Instant, id: GroupId, to: ReplicaId) {
        if self.handover.admit_preferred(now, &self.replicas[&id].raft, self.replicas.len()) {
            self.transfer_leadership(now, id, to);
        }
    }

    fn lead(&self, now: Instant, id: GroupId) -> Lead<'_> {
        let (group, timers) = (&self.replicas[&id], &self.config.timers);
        Lead { now, id, group, members: self.members(), timers }
    }

    fn causes(&self, now: Instant, id: GroupId) -> Causes {
        let first = self.cluster.initial_layout();
        Causes {
            condition: self.condition(now),
            is_yielding: self.repairs.is_yielding(id),
            is_full: self.space.must_hand_over(id, &self.replicas[&id], self.members(), &self.wal),
            preferred: self.cluster.preferred_leader(id, first.as_ref()),
        }
    }

    fn condition(&self, now: Instant) -> Condition {
        Condition { sickness: self.peers.own_health().sickness, outage: self.health.outage(now) }
    }

    /// Whether a new replica of this member is still receiving its data. Requests a read index for
    /// each such replica, whose response shows when it has caught up.
    fn is_being_filled(&mut self, now: Instant) -> bool {
        let new = self.replicas.iter().filter(|(_, group)| {
            !group.raft.is_voter()
                && !group.raft.is_damaged()
                && group.raft.has_leader_contact(now)
                && group.freshness.known().is_none()
        });
        let new: Vec<GroupId> = new.map(|(&id, _)| id).collect();
        new.iter().for_each(|&id| self.confirm(now, id));
        !new.is_empty()
    }

    /// The members that are still receiving the data for a new replica of one of this member's
    /// groups. Leadership is not transferred to them, because their store is busy with snapshots
    /// and would delay callers. Only members that take no offers are judged by this list, which
    /// includes the learners that have caught up.
    fn members_being_filled(&self) -> OrdSet<MemberId> {
        let mut members = OrdSet::new();
        for assignment in self.cluster.table().into_iter().flat_map(|table| &table.groups) {
            let group = self.replicas.get(&assignment.group).filter(|_| !assignment.settled);
            let learners = group.into_iter().flat_map(|group| &group.raft.membership().learners);
            let coming = learners.filter(|learner| assignment.voters.contains(learner));
            members.extend(coming.map(|learner| learner.member));
        }
        members
    }
}
