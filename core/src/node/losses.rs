//! Reports lost acknowledged writes (see [`Loss`]). All shards that share a cause share one event.
//! Also notes when peers take this member for a duplicate, whose writes would be lost likewise.

use alloc::vec::Vec;

use super::cluster::Cluster;
use super::liveness::Liveness;
use super::peers::Peers;
use super::replicas::Replicas;
use crate::config::Timers;
use crate::event::Event;
use crate::ids::{GroupId, MemberId, ReplicaId};
use crate::io::Output;
use crate::membership::State;
use crate::ordered::{OrdMap, OrdSet};
use crate::raft::Loss;
use crate::raft::message::Replica;
use crate::time::Instant;

/// The losses that await reporting, and the losses that were reported recently.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Losses {
    noticed: OrdMap<Cause, Noticed>,
    /// When each cause was last reported.
    reported: OrdMap<Cause, Instant>,
    /// The peers that reject this member as a duplicate, each with the times of its first and
    /// latest rejection.
    rejected_by: OrdMap<MemberId, (Instant, Instant)>,
}

/// A cause that several shards can share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Cause {
    End(MemberId),
    /// The shard cannot elect a leader without the given member; see [`waits`].
    Waits(MemberId),
    /// Reported per shard, because an operator must inspect each shard.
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

/// A member halts after peers have rejected it as a duplicate for this number of election timeouts.
const REJECTED_TIMEOUTS_MAX: u32 = 10;

/// A shard is reported after it has had no leader for this number of election timeouts. During that
/// time an election may still be in progress.
const LEADERLESS: u32 = 10;

/// A cause that lasts is reported again after this number of election timeouts.
const REPEAT_TIMEOUTS: u32 = 60;

impl Losses {
    /// A member that has restarted may have lost writes again, so its next loss is news.
    pub(super) fn on_link_lost(&mut self, member: MemberId) {
        self.reported.remove(&Cause::End(member));
    }

    /// Runs when a peer has admitted this member, and so does not take it for a duplicate.
    pub(super) fn on_admitted_by(&mut self, member: MemberId) {
        self.rejected_by.remove(&member);
    }

    /// Handles a peer's report that it is connected to another process with this member's id.
    /// Returns true once these reports have continued for `REJECTED_TIMEOUTS_MAX` election
    /// timeouts. The delay gives that process time to exit.
    ///
    /// `by` is only the member expected at the dialled address; the responder is not identified. A
    /// copy of this member that runs at a dead member's address would send the same report. A
    /// report is therefore ignored if gossip does not consider `by` alive and this node is
    /// connected to other members. Reports before bootstrap are ignored too, because two members
    /// may have been given the same name by mistake.
    pub(super) fn is_rejected_for_too_long(
        &mut self,
        now: Instant,
        by: Option<MemberId>,
        (cluster, liveness, peers): (&Cluster, &Liveness, &Peers),
        timers: &Timers,
    ) -> bool {
        let Some(by) = by.filter(|by| *by != peers.me()) else { return false };
        let is_gone = liveness.gossip().is_some()
            && liveness.peer(by).is_some_and(|peer| peer.state != State::Alive)
            && peers.addresses().keys().any(|member| peers.is_linked(*member));
        if is_gone || !cluster.is_bootstrapped() {
            self.rejected_by.remove(&by);
            return false;
        }
        let timeout = timers.election_max * REJECTED_TIMEOUTS_MAX;
        let (since, last) = self.rejected_by.entry(by).or_insert((now, now));
        if now.since(*last) >= timeout {
            *since = now;
        }
        *last = now;
        now.since(*since) >= timeout
    }

    pub(super) fn note(&mut self, now: Instant, group: GroupId, loss: Loss) {
        let noticed = self.noticed.entry(Cause::of(group, loss));
        let noticed = noticed.or_insert(Noticed { since: now, loss, groups: Vec::new() });
        if !noticed.groups.contains(&group) {
            noticed.groups.push(group);
        }
    }

    /// Emits the pending loss events. Runs on each tick, and delays each event briefly, because a
    /// member's shards detect the same cause at slightly different times.
    pub(super) fn report(
        &mut self,
        now: Instant,
        (peers, replicas): (&Peers, &Replicas),
        timers: &Timers,
        out: &mut Vec<Output>,
    ) {
        let timeout = timers.election_max;
        let again = timeout * REPEAT_TIMEOUTS;
        self.noticed.retain(|cause, noticed| {
            if let Cause::Waits(holder) = cause {
                // A holder that is connected runs already, and only its entries do not arrive.
                let is_absent = !peers.is_linked(*holder);
                noticed.groups.retain(|&group| is_absent && waits(peers, replicas, group));
            }
            !noticed.groups.is_empty()
        });
        let ripe = |cause: &Cause, noticed: &Noticed| {
            let gather = if matches!(cause, Cause::Waits(_)) { LEADERLESS } else { 1 };
            now.since(noticed.since) >= timeout * gather
        };
        let due = self.noticed.iter().filter(|(cause, noticed)| ripe(cause, noticed));
        let due: Vec<Cause> = due.map(|(&cause, _)| cause).collect();
        self.reported.retain(|_, reported| now.since(*reported) < again);
        for cause in due {
            let Some(Noticed { loss, groups, .. }) = self.noticed.remove(&cause) else {
                continue;
            };
            if self.reported.contains_key(&cause) {
                continue;
            }
            self.reported.insert(cause, now);
            out.push(Output::Event(Event::PromiseLost { loss, groups }));
        }
    }
}

/// Whether this shard has no leader although a quorum of its voters is connected. Without a
/// connected quorum, the cause may simply be that this replica is isolated.
fn waits(peers: &Peers, replicas: &Replicas, id: GroupId) -> bool {
    replicas.get(&id).is_some_and(|group| {
        let membership = group.raft.membership();
        let here = |voter: &Replica| peers.is_reached(voter.member);
        let here: OrdSet<ReplicaId> =
            membership.replicas().into_iter().filter(here).map(|voter| voter.id).collect();
        group.raft.leader().is_none() && membership.has_quorum(|id| here.contains(&id))
    })
}
