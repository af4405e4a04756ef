//! Moves the leaderships of a sick member, through the offers of `offers.rs`.
//!
//! **Health never removes a leader without a successor.** A sick leader only transfers, and only if
//! the voters in a better state can elect the successor. So if all members are equally slow,
//! nothing moves: an election on such disks would make matters worse.
//!
//! | this member is | a voter is in a better state if | the successor's fitness |
//! |---|---|---|
//! | stalled | its waits are at most a quarter of the stall | `Ready`; after 3 T also `Behind` |
//! | slow | it has had no wait above T/8 for 10 T | `Ready` |
//!
//! A handover begins a hold, and a slow member hands over only once in each. If the successor
//! becomes slow too, load was the cause. The member then accepts its offers despite the hold, or
//! one member would collect every leadership.

use alloc::vec::Vec;
use core::time::Duration;

use super::has_majority;
use crate::format;
use crate::ids::{GroupId, MemberId, len_u64, len_usize};
use crate::node::Node;
use crate::raft::message::Replica;
use crate::time::Instant;
use crate::wire::health::Sickness;
use crate::wire::message::Fitness;

impl Node {
    /// Offers each group to one successor. The choice rotates, to spread the groups.
    pub(super) fn offer_for_health(&mut self, now: Instant) {
        if !self.must_hand_over(now) {
            return;
        }
        for id in self.replicas.ids() {
            let successors = self.healthier_successors(now, id);
            let turn = (self.health.ticks + u64::from(id.0)).checked_rem(len_u64(successors.len()));
            if let Some(turn) = turn {
                self.send_offer(id, successors[len_usize(turn)].member);
            }
        }
    }

    /// Handles a voter's response to an offer. Returns whether this member's health decides on it.
    pub(in crate::node) fn hand_over_for_health(
        &mut self,
        now: Instant,
        id: GroupId,
        (voter, fitness): (Replica, Fitness),
    ) -> bool {
        let is_overdue = self.health.outage(now) >= self.config.timers.election_max * 3;
        let is_fit = fitness == Fitness::Ready || (fitness == Fitness::Behind && is_overdue);
        if is_fit && self.must_hand_over(now) && self.healthier_successors(now, id).contains(&voter)
        {
            self.health.hold.begin(now);
            self.transfer_leadership(now, id, voter.id);
            return true;
        }
        self.health.is_stalled()
    }

    /// Whether this member's health makes it respond to a leader's offer with `Behind`.
    pub(in crate::node) fn declines_offers_of(&self, now: Instant, leader: MemberId) -> bool {
        let is_leader_slow = self.sickness_of(leader).is_some_and(Sickness::is_slowness);
        let is_held = self.health.hold.age(now).is_some() && !is_leader_slow;
        is_held || self.health.own.sickness.is_some()
    }

    pub(in crate::node) fn note_transfer(&mut self, now: Instant, id: GroupId) {
        let until = now + self.config.timers.election_max * 2;
        self.health.led.entry(id).and_modify(|at| *at = until);
    }

    /// Counts the leaderships that this member loses without a transfer or its own removal.
    pub(in crate::node) fn note_leader_change(&mut self, now: Instant, id: GroupId) {
        let raft = &self.replicas[&id].raft;
        if raft.is_leader() {
            self.health.led.insert(id, now);
        } else if self.health.led.remove(&id).is_some_and(|until| now > until)
            && raft.is_voter()
            && !raft.is_damaged()
        {
            self.health.hold.on_leadership_lost(now, self.config.timers.election_max);
        }
    }

    fn must_hand_over(&self, now: Instant) -> bool {
        let is_slow = self.health.own.sickness.is_some_and(Sickness::is_slowness);
        // One handover takes several ticks.
        let time = self.config.timers.election_max * 4;
        self.health.is_stalled()
            || (is_slow && self.health.hold.age(now).is_none_or(|it| it < time))
    }

    /// The voters that could take over a group from this member.
    fn healthier_successors(&self, now: Instant, id: GroupId) -> Vec<Replica> {
        let group = &self.replicas[&id];
        let is_better = |voter: &Replica| {
            voter.member != self.me
                && group.raft.is_in_contact(now, voter.id)
                && self.is_healthier(now, voter.member)
        };
        // A vote needs the WAL, but not the store.
        let has_vote = self.health.own.sickness == Some(Sickness::StoreStalled);
        let elects = |voter: &Replica| is_better(voter) || (voter.member == self.me && has_vote);
        if !has_majority(&group.raft, elects) {
            return Vec::new();
        }
        let better = group.raft.membership().voters.iter().copied().filter(is_better);
        let able =
            better.filter(|it| self.sickness_of(it.member).is_none_or(Sickness::is_slowness));
        able.filter(|it| self.takes_offers(it.member) && group.has_caught_up(it.id)).collect()
    }

    fn is_healthier(&self, now: Instant, peer: MemberId) -> bool {
        let report = self.health.report_of(peer).cloned().unwrap_or_default();
        if self.health.is_stalled() {
            return self.peers.is_linked(peer)
                && report.sickness != Some(Sickness::WalStalled)
                && Duration::from_millis(report.wait_ms) <= self.health.outage(now) / 4;
        }
        self.peers.decodes(peer, format::HEALTH_REPORTS) && !report.is_strained
    }
}
