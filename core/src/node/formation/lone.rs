//! Keeps a member that bootstraps alone from serving a second cluster after it has lost its data.
//!
//! Such a member has no address of a peer, so its first start looks like any later one on an empty
//! directory. Only its former peers can tell the two apart: they keep dialling its address.
//!
//! 1. Before it bootstraps, the member accepts connections for longer than the peers' backoff.
//! 2. If a member of another cluster of the same name dials it, it halts. With peer discovery it
//!    joins that cluster instead, unless it has already bootstrapped its own.
//! 3. Rule 2 holds until another member has joined. A restored cluster is exempt, because it is
//!    meant to replace the cluster whose members may still run.
//! 4. A start that follows such a halt waits as in rule 1. A supervisor's restarts would otherwise
//!    each serve the second cluster until the next dial.
//! 5. A restored member does not dial `join` while it is alone. The trial of a backup with the
//!    settings of production would otherwise halt the sole member there.
//!
//! # Limits
//!
//! While no former peer can reach the member, it serves a new cluster. Clients prove nothing,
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
pub(super) struct Lone {
    /// Whether former peers may know this member's address. No rule applies otherwise.
    has_known_address: bool,
    stage: Stage,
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

impl Lone {
    pub(super) fn new(origin: &Origin, config: &Config, recovered: &Recovered) -> Self {
        let waits = match recovered.founded {
            true => recovered.peers.get(&origin.me) == Some(&recovered.boot),
            false if origin.me.is_founder() => origin.members.len() == 1,
            false => config.expect == Some(1),
        };
        let has_known_address =
            !config.address.is_empty() || !config.members.is_empty() || config.gossip.is_some();
        Self { has_known_address, stage: if waits { Stage::Starting } else { Stage::Running } }
    }

    /// The member has found a cluster, so it needs to wait no longer.
    pub(super) fn on_joined(&mut self) {
        self.stage = Stage::Running;
    }
}

impl Formation {
    /// See [`Node::expect_former_peers`](crate::Node::expect_former_peers).
    pub(in crate::node) fn expect_former_peers(&mut self, is_expected: bool) {
        self.lone.has_known_address = is_expected;
    }

    /// Whether this member must neither bootstrap nor come up yet.
    pub(in crate::node) fn awaits_former_peers(&self) -> bool {
        let Lone { has_known_address, stage } = self.lone;
        has_known_address && matches!(stage, Stage::Starting | Stage::Waiting { .. })
    }

    /// Begins or ends the wait. Runs on each tick.
    pub(in crate::node) fn drive_wait(&mut self, cx: &mut Context<'_>) -> Option<Milestone> {
        if !self.awaits_former_peers() {
            return None;
        }
        match self.lone.stage {
            Stage::Starting => {
                self.lone.stage = Stage::Waiting { until: cx.now + wait_time(&cx.config.timers) };
                None
            }
            Stage::Waiting { until } if until <= cx.now => {
                self.lone.stage = Stage::Running;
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
        // A peer with this member's own id has bootstrapped alone too, and has a stray `join`.
        let is_other_member = !peer.member.is_client() && peer.member != cx.peers.me();
        let is_former_peer = is_other_member && peer.cluster_name == cx.config.cluster;
        let is_halting = matches!(self.lone.stage, Stage::Halting { .. });
        if !is_former_peer || !self.lone.has_known_address || is_halting {
            return None;
        }
        if own.is_none() {
            let is_lone = self.awaits_former_peers() && !self.is_discovering();
            return is_lone.then_some(Milestone::Superfluous { theirs });
        }
        if has_stayed_alone(cx.cluster) && !is_restored(cx.cluster) {
            // Nothing else records a start under this member's own id, and every release reads it.
            let at = cx.wal.append(Record::PeerBoot { member: cx.peers.me(), boot: self.own.boot });
            cx.peers.note_start(cx.peers.me(), self.own.boot);
            self.lone.stage = Stage::Halting { at, theirs };
        }
        None
    }

    /// Halts the member once the WAL batches up to `upto` tell its next start to wait.
    pub(in crate::node) fn on_dial_stored(&self, upto: LogSeq) -> Option<Milestone> {
        let Stage::Halting { at, theirs } = self.lone.stage else { return None };
        (at <= upto).then_some(Milestone::Superfluous { theirs })
    }
}

/// Whether this member has bootstrapped its cluster alone, and no other member is registered or has
/// ever had a replica.
fn has_stayed_alone(cluster: &Cluster) -> bool {
    let Some(genesis) = cluster.genesis() else { return false };
    let is_unchanged = cluster.table().is_none_or(|table| {
        table.members.len() <= 1 && table.next_replica == genesis.next_replica()
    });
    let is_own = matches!(&genesis.members[..], [founder] if founder.id == cluster.me());
    is_own && is_unchanged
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
