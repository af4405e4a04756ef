//! Offers of leadership, which precede a transfer (Raft dissertation, section 3.10).
//!
//! A leader accepts no proposals during a transfer. A target that ignores `TimeoutNow` therefore
//! stalls the group for an election timeout, and a target with a backlog stalls it until the
//! backlog is applied. An offer blocks nothing:
//!
//! 1. The leader sends `Offer` to the voters that its reason allows.
//! 2. The voter's member responds with a [`Fitness`]. It is `Ready` if the replica would campaign
//!    now, and the store applies the committed entries of all groups within a heartbeat interval.
//!    All groups count because they share the store's thread. A sick member is never `Ready`.
//! 3. The leader starts the transfer when it receives a fitness that its reason accepts.
//! 4. A replica that does not campaign on `TimeoutNow` responds with the reason, which ends the
//!    transfer.
//!
//! No guarantee depends on these messages. A lost one is repeated with the next offer, and a late
//! one at worst starts or ends a transfer.
//!
//! # Limits
//!
//! A leader that has removed itself from its group sends `TimeoutNow` without an offer, because it
//! must step down anyway. So does a leader that has lost its state (`raft/refill.rs`).

use alloc::vec::Vec;
use core::mem;

use crate::config::Timers;
use crate::ids::{GroupId, LogIndex, MemberId, Term};
use crate::node::replicas::Replicas;
use crate::ordered::OrdMap;
use crate::time::Instant;

/// The offers that wait for this member's store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Offers {
    /// Each with its leader and term.
    received: OrdMap<GroupId, (MemberId, Term)>,
    /// The commit indexes that the store had yet to apply when the first of them arrived.
    backlog: Vec<(GroupId, LogIndex)>,
    /// The end of the wait for the store.
    until: Instant,
}

impl Offers {
    pub(super) fn add(&mut self, now: Instant, offer: Offer, replicas: &Replicas, timers: &Timers) {
        if !replicas.contains_key(&offer.group) {
            return;
        }
        if self.received.is_empty() {
            let behind = replicas.iter().filter(|(_, it)| it.applied() < it.raft.commit());
            self.backlog = behind.map(|(&id, group)| (id, group.raft.commit())).collect();
            self.until = now + timers.heartbeat;
        }
        self.received.insert(offer.group, (offer.leader, offer.term));
    }

    /// Takes the offers once the store has caught up, or has failed to do so in time (rule 2). The
    /// flag is true in the second case.
    pub(super) fn take_due(
        &mut self,
        now: Instant,
        replicas: &Replicas,
    ) -> Option<(Vec<Offer>, bool)> {
        if self.received.is_empty() {
            return None;
        }
        self.backlog.retain(|(id, at)| {
            replicas.get(id).is_some_and(|it| it.applied() < *at && !it.raft.is_damaged())
        });
        let has_backlog = !self.backlog.is_empty();
        if has_backlog && now < self.until {
            return None;
        }
        let received = mem::take(&mut self.received).into_iter();
        let offers = received.map(|(group, (leader, term))| Offer { group, leader, term });
        Some((offers.collect(), has_backlog))
    }
}

/// A leader's offer to this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::node) struct Offer {
    pub(in crate::node) group: GroupId,
    pub(in crate::node) leader: MemberId,
    pub(in crate::node) term: Term,
}
