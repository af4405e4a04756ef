//! What the table shows about the majority of a group, and about a leave that does not finish.
//! The registry controller, the log output and the command all take their verdicts from here.

use alloc::vec::Vec;

use super::table::{Assignment, Table};
use crate::ids::{GroupId, MemberId};
use crate::ordered::OrdSet;
use crate::raft::message::Replica;

/// Whether a group has a majority among some members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Majority {
    /// It has one.
    Present,
    /// It has none, and cannot elect a leader until a member returns.
    Lost,
    /// Its replicas are moving, and some are missing. The table does not show which of them vote at
    /// the moment, so only a leader proves that the group has a majority.
    Uncertain,
}

/// Why a member's leave does not finish.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StuckLeave {
    /// The missing members that it waits for.
    pub awaited: Vec<MemberId>,
    /// The groups that have no majority without the leaving member, or may have none.
    pub at_risk: Vec<GroupId>,
    /// Whether a group has lost its majority already. Then only the return of a member or a
    /// recovery helps.
    pub is_majority_lost: bool,
}

impl Assignment {
    /// Whether this group has a majority among the members for which `is_here` holds.
    #[must_use]
    pub fn majority(&self, is_here: impl Fn(MemberId) -> bool) -> Majority {
        match self.settled {
            true if is_majority(&self.voters, &is_here) => Majority::Present,
            true => Majority::Lost,
            false if self.replicas().all(|replica| is_here(replica.member)) => Majority::Present,
            false => Majority::Uncertain,
        }
    }
}

impl Table {
    /// What a member's leave waits for, if the members for which `is_here` is false are missing.
    /// `None` if it waits for none of them.
    #[must_use]
    pub fn stuck_leave(
        &self,
        member: MemberId,
        is_here: impl Fn(MemberId) -> bool,
    ) -> Option<StuckLeave> {
        let stays = |other: MemberId| other != member && is_here(other);
        let is_held = |group: &&Assignment| group.replicas().any(|it| it.member == member);
        let runs = |other: MemberId| other == member || is_here(other);
        let (mut awaited, mut at_risk, mut is_majority_lost) = (OrdSet::new(), Vec::new(), false);
        for group in self.groups.iter().filter(is_held) {
            let able = self.active().filter(|&(id, weight)| weight > 0 && id != member);
            let free = able.map(|(id, _)| id).filter(|&id| group.on_member(id).is_none());
            let free: Vec<MemberId> = free.collect();
            let has_recipient = free.iter().any(|&id| is_here(id));
            let majority = group.majority(runs);
            is_majority_lost |= majority == Majority::Lost;
            let needs_voters = match majority {
                Majority::Lost => true,
                // The registry refuses a leave that would cost the majority.
                Majority::Present => !has_recipient && !is_majority(&group.voters, stays),
                Majority::Uncertain => !is_majority(&group.voters, runs),
            };
            if needs_voters {
                awaited.extend(group.voters.iter().map(|voter| voter.member));
            }
            if group.settled && !has_recipient && self.needs_successor(group, member) {
                awaited.extend(free);
            }
            let others = group.replicas().filter(|it| it.member != member);
            let is_at_risk = match group.majority(stays) {
                Majority::Present => false,
                Majority::Lost => true,
                Majority::Uncertain => others.map(|it| it.member).any(|other| !is_here(other)),
            };
            at_risk.extend(is_at_risk.then_some(group.group));
        }
        awaited.retain(|&other| other != member && !is_here(other));
        let awaited: Vec<MemberId> = awaited.into_iter().collect();
        (!awaited.is_empty()).then_some(StuckLeave { awaited, at_risk, is_majority_lost })
    }

    /// Whether a group keeps a leaving member until another one takes its place. The registry's
    /// shrinks instead, but not to a single voter.
    fn needs_successor(&self, group: &Assignment, leaving: MemberId) -> bool {
        let others = self.active().filter(|&(id, _)| id != leaving);
        let remaining = others.filter(|&(id, _)| group.on_member(id).is_some()).count();
        group.group != GroupId::DIRECTORY || (group.voters.len() > 1 && remaining < 3)
    }
}

/// Whether more than half of the `voters` are on members for which `counts` holds.
pub(super) fn is_majority(voters: &[Replica], counts: impl Fn(MemberId) -> bool) -> bool {
    is_majority_of(voters.iter().map(|voter| voter.member), counts)
}

/// Whether `counts` holds for more than half of the `members`.
pub(super) fn is_majority_of(
    members: impl ExactSizeIterator<Item = MemberId>,
    counts: impl Fn(MemberId) -> bool,
) -> bool {
    let total = members.len();
    members.filter(|&member| counts(member)).count() * 2 > total
}
