//! What is told of promises that were lost, see [`Loss`]: one event for all shards that one cause concerns, not one
//! for each.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::Node;
use crate::event::Event;
use crate::ids::{GroupId, MemberId, ReplicaId};
use crate::membership::State;
use crate::raft::message::Replica;
use crate::raft::{Loss, Raft};
use crate::registry::genesis::Genesis;
use crate::time::Instant;

/// What was noticed and not told yet, and what was told.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Losses {
    noticed: BTreeMap<Cause, Noticed>,
    /// When each cause was told last.
    reported: BTreeMap<Cause, Instant>,
    /// Members that are connected to another start of this one: since when they say so, and when last.
    pub(super) rejected_by: BTreeMap<MemberId, (Instant, Instant)>,
}

/// What several shards may have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Cause {
    End(MemberId),
    /// See [`Node::waits`].
    Waits(MemberId),
    /// Each shard for itself: an operator must look at each.
    Forgotten(GroupId),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Noticed {
    since: Instant,
    loss: Loss,
    groups: Vec<GroupId>,
}

impl Cause {
    fn of(group: GroupId, loss: Loss) -> Self {
        match loss {
            Loss::End { member, .. } => Self::End(member),
            Loss::Waits { holder } => Self::Waits(holder),
            Loss::Forgotten { .. } => Self::Forgotten(group),
        }
    }
}

/// A member that others take for a copy of itself for this many election time-outs halts.
const REJECTED_TIMEOUTS_MAX: u32 = 10;

/// A shard without a leader for this many election time-outs is reported. Others may still be electing before.
const LEADERLESS: u32 = 10;

impl Node {
    /// The link to this member is lost, and its next start may hold less than this one had confirmed.
    pub(super) fn suspect_peer_data_loss(&mut self, now: Instant, member: MemberId) {
        if member.is_client() {
            return;
        }
        // To its next start they would say that it has what only this one had.
        self.heartbeats.remove(&member);
        self.losses.reported.remove(&Cause::End(member));
        self.with_led_groups(now, |raft| raft.on_peer_lost(member));
    }

    /// The link to this member is lost: the groups that it leads may elect early.
    pub(super) fn lose_leader(&mut self, now: Instant, member: MemberId) {
        if member.is_client() {
            return;
        }
        for id in self.group_ids() {
            self.with_group(now, id, |group, fx| group.raft.on_leader_lost(now, member, fx));
        }
    }

    pub(super) fn with_led_groups(&mut self, now: Instant, step: impl Fn(&mut Raft)) {
        for id in self.group_ids() {
            if self.groups.get(&id).is_some_and(|group| group.raft.is_leader()) {
                self.with_group(now, id, |group, _| step(&mut group.raft));
            }
        }
    }

    /// This start follows an end that was not clean: see [`crate::raft`].
    pub(super) fn suspect_own_data_loss(&mut self, now: Instant) {
        let first = self.genesis.as_ref().filter(|_| self.table.is_none()).map(Genesis::layout);
        let is_preferred = |id| self.preferred_leader(id, first.as_ref()) == Some(self.me);
        let all: Vec<(GroupId, bool)> =
            self.groups.keys().map(|&id| (id, is_preferred(id))).collect();
        for (id, is_preferred) in all {
            self.with_group(now, id, |group, _| {
                group.raft.doubt_own_log(now);
                if is_preferred {
                    group.raft.stand_early(now);
                }
            });
        }
    }

    /// An earlier start was told that its group has forgotten something, and this replica is still the same.
    pub(super) fn quarantine(&mut self, now: Instant, id: GroupId, loss: Loss) {
        let Loss::Forgotten { replica, .. } = loss else { return };
        if self.groups.get(&id).is_some_and(|group| group.raft.id() == replica) {
            self.with_group(now, id, |group, fx| group.raft.rest(loss, fx));
        }
    }

    /// True when no promise of an earlier start can matter that its disk has lost: see rule 4 of [`crate::raft`].
    #[must_use]
    pub fn is_sure_of_its_log(&self, now: Instant) -> bool {
        self.groups.values().all(|group| group.raft.is_cast_off() || group.raft.is_sure(now))
    }

    /// Another member is connected to another start of this one, and says so. True when it has said so for long: until
    /// then the other one may be about to end.
    ///
    /// Only whose address was dialled is known, not who answers there. On the machine of a member that is dead a copy of
    /// this one may have been started, which says the same: so a member that gossip calls dead turns nobody away who is
    /// connected to others. Nor does anybody before there is a cluster: two members may have been given one name by
    /// mistake.
    pub(super) fn is_rejected_for_too_long(&mut self, now: Instant, by: Option<MemberId>) -> bool {
        let Some(by) = by.filter(|by| *by != self.me) else { return false };
        let is_gone = self.alive.gossip().is_some()
            && self.alive.peer(by).is_some_and(|peer| peer.state != State::Alive)
            && self.members.keys().any(|member| self.links.conn_of(*member).is_some());
        if is_gone || !self.bootstrap.is_bootstrapped() {
            self.losses.rejected_by.remove(&by);
            return false;
        }
        let patience = self.config.timers.election_max * REJECTED_TIMEOUTS_MAX;
        let (since, last) = self.losses.rejected_by.entry(by).or_insert((now, now));
        if now.since(*last) >= patience {
            *since = now;
        }
        *last = now;
        now.since(*since) >= patience
    }

    pub(super) fn note_loss(&mut self, now: Instant, group: GroupId, loss: Loss) {
        let noticed = self.losses.noticed.entry(Cause::of(group, loss));
        let noticed = noticed.or_insert(Noticed { since: now, loss, groups: Vec::new() });
        if !noticed.groups.contains(&group) {
            noticed.groups.push(group);
        }
    }

    /// Whether nobody can be elected in this shard: enough of its voters are connected, and still it has no leader.
    /// A replica that is cut off, or while others elect, knows nothing of the kind.
    fn waits(&self, id: GroupId) -> bool {
        self.groups.get(&id).is_some_and(|group| {
            let membership = group.raft.membership();
            let here = |voter: &Replica| {
                voter.member == self.me || self.links.conn_of(voter.member).is_some()
            };
            let here: BTreeSet<ReplicaId> =
                membership.replicas().into_iter().filter(here).map(|voter| voter.id).collect();
            group.raft.leader().is_none() && membership.has_quorum(|id| here.contains(&id))
        })
    }

    /// With each tick. The shards of one member notice the same cause within a moment of each other.
    pub(super) fn emit_losses(&mut self, now: Instant) {
        let patience = self.config.timers.election_max;
        let again = patience * 60;
        let mut noticed = core::mem::take(&mut self.losses.noticed);
        noticed.retain(|cause, noticed| {
            if matches!(cause, Cause::Waits(_)) {
                noticed.groups.retain(|&group| self.waits(group));
            }
            !noticed.groups.is_empty()
        });
        self.losses.noticed = noticed;
        let ripe = |cause: &Cause, noticed: &Noticed| {
            let gather = if matches!(cause, Cause::Waits(_)) { LEADERLESS } else { 1 };
            now.since(noticed.since) >= patience * gather
        };
        let due = self.losses.noticed.iter().filter(|(cause, noticed)| ripe(cause, noticed));
        let due: Vec<Cause> = due.map(|(&cause, _)| cause).collect();
        self.losses.reported.retain(|_, reported| now.since(*reported) < again);
        for cause in due {
            let Some(Noticed { loss, groups, .. }) = self.losses.noticed.remove(&cause) else {
                continue;
            };
            if self.losses.reported.contains_key(&cause) {
                continue;
            }
            self.losses.reported.insert(cause, now);
            self.event(Event::PromiseLost { loss, groups });
        }
    }
}
