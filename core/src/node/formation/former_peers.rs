//! Keeps initial members that have lost their data from serving a second cluster.
//!
//! If all of them have lost it, their first start looks like any later one on empty directories.
//! Only their former peers can tell the two apart: they keep dialling the addresses.
//!
//! 1. Before a bootstrap, a member accepts connections for longer than the peers' backoff. Each
//!    initial member waits, because the peers may dial only one of them. The wait begins with the
//!    member's start, so it overlaps those of the others, and the search for them.
//! 2. If a member of another cluster of the same name dials it, it halts. With peer discovery it
//!    joins that cluster instead, unless it has already bootstrapped its own. One of several listed
//!    members halts only when it would bootstrap, because a peer may yet refuse it as wiped.
//! 3. After the bootstrap, rule 2 holds until another member has joined. A restored cluster is
//!    exempt, because it is meant to replace the cluster whose members may still run. For a list of
//!    several members it ends after [`NEW_TIME`] or a restart, and for several discovered ones at
//!    once. A stray `join` could otherwise halt an established cluster, or two clusters each other.
//! 4. A start that follows such a halt waits as in rule 1. A supervisor's restarts would otherwise
//!    each serve the second cluster until the next dial.
//! 5. A restored member does not dial `join` while it is alone. The trial of a backup with the
//!    settings of production would otherwise halt the sole member there.
//!
//! # Limits
//!
//! While no former peer can reach the members, they serve a new cluster. Clients prove nothing,
//! because they outlive the clusters of tests that reuse a port.

use core::time::Duration;

use super::{Context, Formation, Milestone, Origin};
use crate::config::{Config, Timers};
use crate::ids::{ClusterId, LogSeq};
use crate::node::cluster::Cluster;
use crate::registry::genesis::Genesis;
use crate::time::Instant;
use crate::wal::Recovered;
use crate::wal::record::Record;
use crate::wire::message::Identity;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct FormerPeers {
    /// Whether former peers may know this member's address. No rule applies otherwise.
    has_known_address: bool,
    stage: Stage,
    /// The cluster whose member has last dialled this one, and until when that prevents a
    /// bootstrap.
    objection: Option<(ClusterId, Instant)>,
    /// Until when a cluster that this start has bootstrapped counts as new (rule 3).
    new_until: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Stage {
    /// The member does not accept connections yet, and will wait once it does.
    Starting,
    Waiting {
        until: Instant,
    },
    Running,
    /// The member halts once the WAL batch `at` has recorded that it was dialled.
    Halting {
        at: LogSeq,
        theirs: ClusterId,
    },
}

impl FormerPeers {
    pub(super) fn new(origin: &Origin, config: &Config, recovered: &Recovered) -> Self {
        let is_initial = origin.me.is_founder() || config.expect.is_some();
        let waits = match recovered.founded {
            true => recovered.peers.get(&origin.me) == Some(&recovered.boot),
            false => is_initial && recovered.genesis.is_none(),
        };
        let has_known_address =
            !config.address.is_empty() || !config.members.is_empty() || config.gossip.is_some();
        let stage = if waits { Stage::Starting } else { Stage::Running };
        Self { has_known_address, stage, objection: None, new_until: Instant(0) }
    }

    /// The member has found a cluster, so it needs to wait no longer.
    pub(super) fn end_wait(&mut self) {
        self.stage = Stage::Running;
    }

    /// The existing cluster that prevents a bootstrap now, if any.
    pub(super) fn objection(&self, now: Instant) -> Option<ClusterId> {
        self.objection.filter(|&(_, until)| now < until).map(|(theirs, _)| theirs)
    }

    pub(super) fn on_genesis(&mut self, now: Instant) {
        self.new_until = now + NEW_TIME;
    }
}

impl Formation {
    /// See [`Node::expect_former_peers`](crate::Node::expect_former_peers).
    pub(in crate::node) fn expect_former_peers(&mut self, is_expected: bool) {
        self.former_peers.has_known_address = is_expected;
    }

    /// Whether this member must neither bootstrap nor come up yet.
    pub(in crate::node) fn awaits_former_peers(&self) -> bool {
        let FormerPeers { has_known_address, stage, .. } = self.former_peers;
        has_known_address && matches!(stage, Stage::Starting | Stage::Waiting { .. })
    }

    /// Begins or ends the wait. Runs on each tick.
    pub(in crate::node) fn drive_wait(&mut self, cx: &mut Context<'_>) -> Option<Milestone> {
        if !self.awaits_former_peers() {
            return None;
        }
        match self.former_peers.stage {
            Stage::Starting => {
                self.former_peers.stage =
                    Stage::Waiting { until: cx.now + wait_time(&cx.config.timers) };
                None
            }
            Stage::Waiting { until } if until <= cx.now => {
                self.former_peers.stage = Stage::Running;
                cx.cluster.is_bootstrapped().then_some(Milestone::Resumed)
            }
            Stage::Waiting { .. } | Stage::Running | Stage::Halting { .. } => None,
        }
    }

    /// Applies rules 2 and 3 to a peer that has dialled this member.
    pub(in crate::node) fn on_dialled_by(
        &mut self,
        cx: &mut Context<'_>,
        peer: &Identity,
    ) -> Option<Milestone> {
        let own = cx.cluster.genesis().map(|genesis| genesis.cluster);
        let theirs = peer.cluster.filter(|&theirs| Some(theirs) != own)?;
        // A peer with an id from this member's own list is an initial member of another list, and
        // has a stray address. If it shares the list, it refuses this member as wiped.
        let me = cx.peers.me();
        let is_listed = me.is_founder() && cx.peers.addresses().contains_key(&peer.member);
        let is_other_member = !peer.member.is_client() && peer.member != me && !is_listed;
        let is_former_peer = is_other_member && peer.cluster_name == cx.config.cluster;
        let is_halting = matches!(self.former_peers.stage, Stage::Halting { .. });
        if !is_former_peer || !self.former_peers.has_known_address || is_halting {
            return None;
        }
        if own.is_none() {
            self.former_peers.objection = Some((theirs, cx.now + wait_time(&cx.config.timers) * 2));
            let is_lone = me.is_founder() && cx.peers.addresses().len() == 1;
            return is_lone.then_some(Milestone::Superfluous { theirs });
        }
        let is_new = cx.now < self.former_peers.new_until || self.awaits_former_peers();
        let is_new_list = me.is_founder() && is_new && is_unchanged(cx.cluster);
        if is_new_list || (has_stayed_alone(cx.cluster) && !is_restored(cx.cluster)) {
            // Nothing else records a start under this member's own id, and every release reads it.
            let at = cx.wal.append(Record::PeerBoot { member: cx.peers.me(), boot: self.own.boot });
            cx.peers.note_start(cx.peers.me(), self.own.boot);
            self.former_peers.stage = Stage::Halting { at, theirs };
        }
        None
    }

    /// Halts the member once the WAL batches up to `upto` tell its next start to wait.
    pub(in crate::node) fn on_dial_stored(&self, upto: LogSeq) -> Option<Milestone> {
        let Stage::Halting { at, theirs } = self.former_peers.stage else { return None };
        (at <= upto).then_some(Milestone::Superfluous { theirs })
    }
}

/// Whether this member has bootstrapped its cluster alone, and that is unchanged.
fn has_stayed_alone(cluster: &Cluster) -> bool {
    let is_own = |genesis: &Genesis| matches!(&genesis.members[..], [it] if it.id == cluster.me());
    cluster.genesis().is_some_and(is_own) && is_unchanged(cluster)
}

/// Whether no member but the initial ones is registered, or has ever had a replica.
fn is_unchanged(cluster: &Cluster) -> bool {
    let Some(genesis) = cluster.genesis() else { return false };
    cluster.table().is_none_or(|table| {
        table.members.len() <= genesis.members.len() && table.next_replica == genesis.next_replica()
    })
}

fn is_restored(cluster: &Cluster) -> bool {
    cluster.genesis().is_some_and(Genesis::is_restored)
}

/// Applies rule 5.
pub(super) fn may_dial_join(cluster: &Cluster) -> bool {
    !(is_restored(cluster) && has_stayed_alone(cluster))
}

/// The peers' longest backoff, and a quarter more for the dial itself.
fn wait_time(timers: &Timers) -> Duration {
    timers.redial_max + timers.redial_max / 4
}

/// How long the cluster of a list of several members yields to former peers (rule 3).
const NEW_TIME: Duration = Duration::from_secs(600);
