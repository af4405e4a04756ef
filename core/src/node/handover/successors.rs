//! The voters to which a group may go, for each reason.

use alloc::vec::Vec;
use core::time::Duration;

use super::Condition;
use crate::config::Timers;
use crate::disk::DiskLevel;
use crate::ids::{GroupId, MemberId, len_usize};
use crate::node::peers::{Members, has_majority};
use crate::node::replica::Group;
use crate::raft::message::Replica;
use crate::time::Instant;
use crate::wire::health::Sickness;

/// This member's replica of a group whose leadership may move, and what is known of the members.
#[derive(Clone, Copy)]
pub(in crate::node) struct Lead<'a> {
    pub(in crate::node) now: Instant,
    pub(in crate::node) id: GroupId,
    pub(in crate::node) group: &'a Group,
    pub(in crate::node) members: Members<'a>,
    pub(in crate::node) timers: &'a Timers,
}

impl Lead<'_> {
    /// Whether a voter is *near*: it responds and has caught up, and the voters are not changing.
    pub(super) fn is_near(&self, voter: Replica) -> bool {
        self.group.raft.is_in_contact(self.now, voter.id)
            && self.group.has_caught_up(voter.id)
            && !self.group.raft.membership().is_joint()
    }

    /// The preferred member's replica, if it is another one and has all committed entries.
    pub(in crate::node) fn preferred_successor(&self, preferred: MemberId) -> Option<Replica> {
        let raft = &self.group.raft;
        let replica = raft.membership().on_member(preferred)?;
        let is_reachable = preferred != self.members.me() && self.members.is_linked(preferred);
        (is_reachable && raft.could_hand_over(replica.id)).then_some(replica)
    }

    /// The near voter with the best disk level, if that is better than this member's. The choice
    /// among equal voters depends on the group, to spread the load.
    pub(in crate::node) fn successor_with_room(&self) -> Option<Replica> {
        let with_room = self.members.voters_with_room(self.id, self.group.raft.membership());
        let mut able: Vec<(DiskLevel, Replica)> =
            with_room.filter(|&(_, voter)| self.is_near(voter)).collect();
        let first = len_usize(self.id.0.into()).checked_rem(able.len())?;
        able.rotate_left(first);
        able.into_iter().min_by_key(|&(level, _)| level).map(|(_, replica)| replica)
    }

    /// The voters that could take over from a sick member. There are none unless the healthier
    /// voters can elect one: if all members are equally slow, an election makes matters worse.
    pub(super) fn healthier_successors(&self, own: Condition) -> Vec<Replica> {
        let Self { now, group, members, .. } = *self;
        let is_better = |voter: &Replica| {
            voter.member != members.me()
                && group.raft.is_in_contact(now, voter.id)
                && self.is_healthier(voter.member, own)
        };
        // A vote needs the WAL, but not the store.
        let has_vote = own.sickness == Some(Sickness::StoreStalled);
        let elects =
            |voter: &Replica| is_better(voter) || (voter.member == members.me() && has_vote);
        if !has_majority(group.raft.membership(), elects) {
            return Vec::new();
        }
        let better = group.raft.membership().voters.iter().copied().filter(is_better);
        let able =
            better.filter(|it| members.sickness_of(it.member).is_none_or(Sickness::is_slowness));
        able.filter(|it| members.is_linked(it.member) && group.has_caught_up(it.id)).collect()
    }

    fn is_healthier(&self, peer: MemberId, own: Condition) -> bool {
        let report = self.members.health_of(peer).cloned().unwrap_or_default();
        if own.is_stalled() {
            return self.members.is_linked(peer)
                && report.sickness != Some(Sickness::WalStalled)
                && Duration::from_millis(report.wait_ms) <= own.outage / 4;
        }
        self.members.is_reached(peer) && !report.is_strained
    }
}
