//! Leadership transfers before a clean shutdown (Raft dissertation, section 3.10).
//!
//! 1. A stopping member no longer campaigns, so it does not win a leadership back.
//! 2. It transfers each group that it leads to a voter that has all committed entries, and waits
//!    until it hears from the new leader. Proposals wait meanwhile, and their senders then retry at
//!    the new leader.
//! 3. It skips a group whose other reachable voters are not a majority, because no successor could
//!    serve that group after the shutdown.
//! 4. It stops waiting when another member offers it the leadership of a group that it has not led
//!    during the shutdown. That member is probably stopping too, and accepts no proposals for the
//!    group until this member's connection closes.
//! 5. It waits for at most `election_min`. The remaining groups elect a leader as after a crash.
//!
//! The transfers use only messages that all releases understand.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use super::Node;
use crate::ids::{GroupId, ReplicaId};
use crate::raft::Raft;
use crate::raft::message::Replica;
use crate::time::{Instant, Now};

/// The state of a node that is about to stop.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Stopping {
    /// The end of the wait for successors. `None` once the wait is over.
    until: Option<Instant>,
    /// The groups that this member has led since it began to stop.
    led: BTreeSet<GroupId>,
}

impl Node {
    /// Starts transferring this member's leaderships. Call this before [`Node::stop`], and keep
    /// driving the node while [`Node::is_resigning`] is true. The node never campaigns again.
    pub fn resign(&mut self, now: Now) {
        let until = Some(now.instant + self.config.timers.election_min.min(WAIT_MAX));
        self.stopping.get_or_insert(Stopping { until, led: BTreeSet::new() });
        self.groups.values_mut().for_each(|group| group.raft.stop_campaigning());
    }

    /// Whether the node is still waiting for the transfers that [`Node::resign`] has started.
    #[must_use]
    pub fn is_resigning(&self) -> bool {
        let is_running = !self.halted && self.awake_at.is_none();
        is_running && self.stopping.as_ref().is_some_and(|stopping| stopping.until.is_some())
    }

    /// Rule 4: handles a `TimeoutNow` for a group.
    pub(super) fn on_leadership_offered(&mut self, id: GroupId) {
        // Ignore a group that this member has just transferred. The successor may offer it back,
        // because this member is the group's preferred leader.
        if let Some(stopping) = self.stopping.as_mut().filter(|s| !s.led.contains(&id)) {
            stopping.until = None;
        }
    }

    /// Starts the transfers that have become possible, and ends the wait when none is left.
    pub(super) fn drive_resignation(&mut self, now: Instant) {
        let Some(mut stopping) = self.stopping.take() else { return };
        let mut is_waiting = false;
        for id in self.group_ids() {
            let group = self.groups.get_mut(&id).expect("the group was listed above");
            // The replica may have been created after `resign`.
            group.raft.stop_campaigning();
            let raft = &self.groups[&id].raft;
            if stopping.until.is_none() || !self.has_majority_without_me(now, raft) {
                continue;
            }
            if !raft.is_leader() {
                is_waiting |= raft.leader().is_none() && stopping.led.contains(&id);
                continue;
            }
            is_waiting = true;
            stopping.led.insert(id);
            if let Some(successor) = self.successor(now, id, raft) {
                self.transfer_leadership(now, id, successor);
            }
        }
        stopping.until = stopping.until.filter(|&until| is_waiting && now < until);
        self.stopping = Some(stopping);
    }

    /// Rule 3: whether the group's reachable voters on other members form a majority.
    fn has_majority_without_me(&self, now: Instant, raft: &Raft) -> bool {
        let membership = raft.membership();
        let mut others = membership.replicas();
        others.retain(|&replica| self.is_reachable(now, raft, replica));
        membership.has_quorum(|id| others.iter().any(|replica| replica.id == id))
    }

    /// Whether `replica` is on another member that is connected. If `raft` is the leader, `replica`
    /// must also be responding to it.
    fn is_reachable(&self, now: Instant, raft: &Raft, replica: Replica) -> bool {
        replica.member != self.me
            && self.links.conn_of(replica.member).is_some()
            && (!raft.is_leader() || raft.hears(now, replica.id))
    }

    /// Rule 2: a voter that can take over now. The choice depends on the group, to spread the load.
    fn successor(&self, now: Instant, id: GroupId, raft: &Raft) -> Option<ReplicaId> {
        let voters = raft.membership().voters.iter();
        let able: Vec<&Replica> = voters
            .filter(|&&voter| self.is_reachable(now, raft, voter) && raft.could_hand_over(voter.id))
            .collect();
        let place = usize::try_from(id.0).ok()?.checked_rem(able.len())?;
        Some(able[place].id)
    }
}

/// The longest wait for successors, whatever the election timeout.
const WAIT_MAX: Duration = Duration::from_secs(2);
