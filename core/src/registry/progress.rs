//! Tracks the unsettled orders, and finds those that cannot settle.
//!
//! # Limits
//!
//! The table does not show which voters of an unsettled order are new. A controller knows it only
//! if it has seen the group settled. Otherwise it takes all for new ones, and may replace a voter
//! that was only restarting. That costs one copy for each order that it has inherited.

use alloc::vec::Vec;
use core::time::Duration;

use super::majority::is_majority;
use super::table::{Assignment, Table};
use crate::ids::{GroupId, MemberId};
use crate::ordered::{OrdMap, OrdSet};
use crate::raft::message::Replica;
use crate::time::Instant;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Progress {
    /// The version of the table that was seen last.
    version: u64,
    /// Its unsettled orders, each with the time at which this controller first saw it.
    under_way: OrdMap<GroupId, (u64, Instant)>,
    /// Each group's voters when it was last seen settled.
    established: OrdMap<GroupId, Vec<Replica>>,
    obstacles: Obstacles,
}

/// What keeps replicas from moving.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Obstacles {
    /// The members to which the controller has no link.
    pub(super) absent: OrdSet<MemberId>,
    /// The groups whose orders cannot settle now, and so do not count towards `moving_max`.
    pub(super) blocked: OrdSet<GroupId>,
    /// The new voters whose members have been absent for so long that others should replace them.
    pub(super) overdue: OrdSet<(GroupId, MemberId)>,
}

/// How long an order may wait.
#[derive(Clone, Copy)]
pub(super) struct Timeouts {
    /// For an absent new voter, before it gets another.
    pub(super) recipient: Duration,
    /// For an unknown reason, before it counts as blocked. Its group may have lost its majority.
    pub(super) order: Duration,
}

impl Progress {
    pub(super) fn obstacles(&self) -> &Obstacles {
        &self.obstacles
    }

    /// Finds the obstacles, and returns whether they have changed. `presence` has the time since
    /// which each member has been absent.
    pub(super) fn update(
        &mut self,
        now: Instant,
        table: &Table,
        presence: &OrdMap<MemberId, Option<Instant>>,
        timeouts: Timeouts,
    ) -> bool {
        if self.version != table.version {
            self.follow(now, table);
        }
        let absence = |member| presence.get(&member).copied().flatten().map(|at| now.since(at));
        let is_here = |member| absence(member).is_none();
        let absent = presence.keys().copied().filter(|&member| !is_here(member)).collect();
        let mut found = Obstacles { absent, ..Obstacles::default() };
        for (&id, &(_, since)) in &self.under_way {
            let Some(Assignment { voters, .. }) = table.group(id) else { continue };
            let established = self.established.get(&id).map_or(&[][..], Vec::as_slice);
            let mut is_blocked = now.since(since) >= timeouts.order
                || !is_majority(voters, is_here)
                || (!established.is_empty() && !is_majority(established, is_here));
            for voter in voters.iter().filter(|voter| !established.contains(voter)) {
                let Some(absence) = absence(voter.member) else { continue };
                is_blocked = true;
                found.overdue.extend((absence >= timeouts.recipient).then_some((id, voter.member)));
            }
            found.blocked.extend(is_blocked.then_some(id));
        }
        let has_changed = found != self.obstacles;
        self.obstacles = found;
        has_changed
    }

    /// Notes the voters of the settled groups. A group may get its next order in the same table
    /// that settles it, so this also runs before each plan.
    pub(super) fn note_settled(&mut self, table: &Table) {
        for group in table.groups.iter().filter(|group| group.settled) {
            self.established.entry(group.group).or_default().clone_from(&group.voters);
        }
    }

    fn follow(&mut self, now: Instant, table: &Table) {
        self.version = table.version;
        self.note_settled(table);
        let before = core::mem::take(&mut self.under_way);
        for &Assignment { group, order, .. } in table.groups.iter().filter(|it| !it.settled) {
            let known = before.get(&group).filter(|&&(known, _)| known == order);
            self.under_way.insert(group, known.copied().unwrap_or((order, now)));
        }
    }
}

impl Obstacles {
    pub(super) fn is_here(&self, member: MemberId) -> bool {
        !self.absent.contains(&member)
    }

    /// Whether a voter of this order should be replaced.
    pub(super) fn is_overdue(&self, group: &Assignment, member: MemberId) -> bool {
        !group.settled && self.overdue.contains(&(group.group, member))
    }
}
