//! Transfers all leaderships before a clean shutdown (Raft dissertation, section 3.10):
//!
//! 1. A stopping member no longer campaigns, so it does not win a leadership back.
//! 2. It offers each group that it leads to the voters (`offers.rs`), transfers the group to one
//!    that has all committed entries, and waits until it hears from the new leader. Proposals wait
//!    during the transfer, and their senders then retry at the new leader.
//! 3. It skips a group whose other voters that are reachable and not stopping are no majority,
//!    because no successor could serve that group after the shutdown.
//! 4. It waits for at most `election_min`. The remaining groups elect a leader as after a crash.

use alloc::vec::Vec;
use core::time::Duration;

use super::Lead;
use crate::config::Timers;
use crate::ids::{GroupId, MemberId, ReplicaId};
use crate::node::peers::has_majority;
use crate::ordered::{OrdMap, OrdSet};
use crate::raft::message::Replica;
use crate::time::Instant;
use crate::wire::message::Fitness;

/// The state of a node that is about to stop.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Resignation {
    /// The end of the wait for successors. `None` once the wait is over.
    until: Option<Instant>,
    /// The groups that this member has led since it began to stop, each with the times of its first
    /// and its latest offer.
    led: OrdMap<GroupId, (Instant, Instant)>,
    /// The latest response of each voter.
    fitness: OrdMap<(GroupId, MemberId), Fitness>,
    /// The members that are stopping too.
    peers: OrdSet<MemberId>,
}

/// What a stopping member does for one group in a turn.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::node) struct Step {
    /// Whether the shutdown waits for the group.
    pub(in crate::node) is_awaited: bool,
    pub(in crate::node) offers: Vec<MemberId>,
    pub(in crate::node) successor: Option<ReplicaId>,
}

impl Resignation {
    pub(super) fn begin(now: Instant, timers: &Timers) -> Self {
        let (led, fitness, peers) = Default::default();
        Self { until: Some(now + timers.election_min.min(WAIT_MAX)), led, fitness, peers }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.until.is_some()
    }

    pub(super) fn note_fitness(&mut self, id: GroupId, member: MemberId, fitness: Fitness) {
        self.fitness.insert((id, member), fitness);
        if fitness == Fitness::Stopping {
            self.peers.insert(member);
        }
    }

    pub(super) fn step(&mut self, lead: &Lead<'_>) -> Step {
        let raft = &lead.group.raft;
        if self.until.is_none() || !self.has_majority_without_me(lead) {
            return Step::default();
        }
        if !raft.is_leader() {
            let is_awaited = raft.leader().is_none() && self.led.contains_key(&lead.id);
            return Step { is_awaited, ..Step::default() };
        }
        Step { is_awaited: true, offers: self.due_offers(lead), successor: self.successor(lead) }
    }

    /// Ends the wait if no group is awaited, or its time is over (rule 4).
    pub(super) fn end_turn(&mut self, now: Instant, is_awaited: bool) {
        self.until = self.until.filter(|&until| is_awaited && now < until);
    }

    /// A group is offered to all voters, once per heartbeat interval (rule 2).
    fn due_offers(&mut self, lead: &Lead<'_>) -> Vec<MemberId> {
        let Lead { now, id, group, members, timers } = *lead;
        let offered = self.led.get(&id).copied();
        if offered.is_some_and(|(_, last)| now.since(last) < timers.heartbeat) {
            return Vec::new();
        }
        self.led.insert(id, (offered.map_or(now, |(first, _)| first), now));
        let voters = group.raft.membership().voters.iter().map(|voter| voter.member);
        voters.filter(|&member| members.is_linked(member)).collect()
    }

    /// Whether the group's reachable voters on other members form a majority (rule 3).
    fn has_majority_without_me(&self, lead: &Lead<'_>) -> bool {
        let stays = |it: &Replica| is_reachable(lead, *it) && !self.peers.contains(&it.member);
        has_majority(lead.group.raft.membership(), stays)
    }

    /// A voter that can take over now (rule 2). The order of preference depends on the group, to
    /// spread the load. A voter that is behind is still better than an election after the shutdown.
    fn successor(&self, lead: &Lead<'_>) -> Option<ReplicaId> {
        let Lead { now, id, group, timers, .. } = *lead;
        let voters = group.raft.membership().voters.iter();
        let mut able: Vec<&Replica> = voters
            .filter(|&&voter| is_reachable(lead, voter) && group.raft.could_hand_over(voter.id))
            .collect();
        let first = usize::try_from(id.0).ok()?.checked_rem(able.len())?;
        able.rotate_left(first);
        let fitness = |voter: &Replica| self.fitness.get(&(id, voter.member)).copied();
        let may_wait = now.since(self.led.get(&id)?.0) < timers.heartbeat;
        for voter in &able {
            match fitness(voter) {
                Some(Fitness::Ready) => return Some(voter.id),
                None if may_wait => return None,
                Some(Fitness::Behind | Fitness::Unable | Fitness::Stopping) | None => {}
            }
        }
        able.into_iter().find(|voter| fitness(voter) == Some(Fitness::Behind)).map(|voter| voter.id)
    }
}

/// Whether `replica` is on another member that is connected. If this member leads, `replica` must
/// also be responding to it.
fn is_reachable(lead: &Lead<'_>, replica: Replica) -> bool {
    let raft = &lead.group.raft;
    replica.member != lead.members.me()
        && lead.members.is_linked(replica.member)
        && (!raft.is_leader() || raft.is_in_contact(lead.now, replica.id))
}

/// The longest wait for successors, whatever the election timeout.
const WAIT_MAX: Duration = Duration::from_secs(2);
