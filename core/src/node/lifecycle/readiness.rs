//! Readiness: whether this node can serve calls, and whether its replicas can be relied on while
//! another member restarts.
//!
//! A client is ready while it is connected to a majority of the storing members. A member must
//! also have caught up in each of its groups:
//!
//! 1. *The group has a leader.* An interruption of up to two election timeouts is tolerated, so
//!    that an ordinary election does not change readiness.
//! 2. *The replica has applied all entries that were committed when it rejoined its group.* A
//!    replica rejoins at startup, and after any loss of the majority or the leader. To prove this
//!    condition, it requests a read index after rejoining (see `reads/local.rs`). A new request
//!    replaces the old request after one election timeout, so a replica that is far behind becomes
//!    ready only when it is nearly up to date.
//! 3. *The replica does not fall behind by more than [`LAG_MAX`].* The periodic read index requests
//!    prove this, so a ready member sends no additional messages.
//! 4. *The replica may vote.* After a crash it does not vote for one election timeout, and it may
//!    be in doubt about its WAL.
//!
//! Until a member is ready for the first time, it also waits for the replicas that the registry has
//! assigned to it to catch up. It does not wait for their promotion to voters, which may depend on
//! a third member. After that, a new replica affects readiness only once it is a voter. Otherwise,
//! when one member fails, all the members that take over its replicas would become unready at the
//! same time.

use core::fmt;
use core::time::Duration;

use super::{Context, Departure, Lifecycle};
use crate::config::Timers;
use crate::error::ErrorKind;
use crate::ids::GroupId;
use crate::node::cluster::Cluster;
use crate::node::peers::Peers;
use crate::node::reads::CONFIRM_EVERY;
use crate::node::replica::{Group, name_of};
use crate::node::wal::Wal;
use crate::registry::is_called;
use crate::time::Instant;

/// The reason why a node is not ready. It displays as a sentence for an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Unready {
    /// The cluster has not formed yet, or has not admitted this node yet.
    Starting,
    /// The node is not connected to a majority of the registered members. Those of weight 0 without
    /// replicas are not counted.
    NoMajority {
        /// The number of registered members that the node is connected to, including itself.
        connected: usize,
        /// The number of registered members.
        registered: usize,
    },
    /// One of this member's replicas does not hear from a leader.
    NoLeader {
        /// The group of the first replica that has no leader.
        group: GroupId,
    },
    /// One of this member's replicas has not caught up, or cannot vote yet.
    CatchingUp {
        /// The group of the first replica that is catching up.
        group: GroupId,
    },
    /// One of this member's replicas is quarantined, because its group has lost committed entries.
    Quarantined {
        /// The group of the first quarantined replica.
        group: GroupId,
    },
    /// The member has left the cluster.
    Left,
    /// The node is shutting down, or is closed.
    Stopping,
    /// The node has halted because it cannot continue safely.
    Halted,
    /// The thread that runs the node's protocols makes no progress. Or the member's disk makes
    /// none, or its data directory is lost, and the cluster can do without it.
    Stalled,
}

/// The readiness of one replica.
pub(in crate::node) struct ReplicaCheck {
    pub(in crate::node) result: Result<(), Unready>,
    /// Whether only a new read index can show that it has caught up.
    pub(in crate::node) needs_read_index: bool,
}

impl Lifecycle {
    /// Checks the conditions that apply to the node as a whole.
    pub(in crate::node) fn check_standing(
        &self,
        cluster: &Cluster,
        peers: &Peers,
        wal: &Wal,
    ) -> Result<(), Unready> {
        if self.has_left() {
            return Err(Unready::Left);
        }
        let is_registered = cluster.table().is_none_or(|it| it.member(peers.me()).is_some());
        // A leaving member serves until its replicas have moved, although it is removed earlier.
        let is_admitted = peers.me().is_client()
            || (self.is_up && is_registered)
            || self.departure != Departure::Stays;
        let counts = self.count_connected(cluster, peers);
        match counts.filter(|_| is_admitted && !wal.is_starting()).ok_or(Unready::Starting)? {
            (connected, registered) if connected * 2 > registered => Ok(()),
            (connected, registered) => Err(Unready::NoMajority { connected, registered }),
        }
    }

    pub(in crate::node) fn check_replica(
        &self,
        now: Instant,
        (id, group): (GroupId, &mut Group),
        timers: &Timers,
    ) -> ReplicaCheck {
        let verdict = |result| ReplicaCheck { result, needs_read_index: false };
        if group.raft.is_quarantined() {
            return verdict(Err(Unready::Quarantined { group: id }));
        }
        if self.has_been_ready && !group.raft.is_voter() {
            // The leader promotes only a learner that has caught up.
            group.assume_current(now, LAG_MAX);
            return verdict(Ok(()));
        }
        if group.raft.is_damaged() {
            // A sole voter never catches up, and an unready member would get no calls at all.
            let is_final = group.raft.is_sole_voter();
            return verdict(is_final.then_some(()).ok_or(Unready::CatchingUp { group: id }));
        }
        let Some(rejoined) = group.note_contact(now, timers.election_max * 2) else {
            return verdict(Err(Unready::NoLeader { group: id }));
        };
        let is_current = now < group.note_applied(rejoined, LAG_MAX);
        if is_current && now >= group.raft.quiet_until() && !group.raft.is_in_doubt() {
            return verdict(Ok(()));
        }
        let needs_read_index = !is_current && !group.is_applying_read_index();
        ReplicaCheck { result: Err(Unready::CatchingUp { group: id }), needs_read_index }
    }

    /// Checks what a member needs only to become ready for the first time. Call it when all other
    /// checks have passed.
    pub(in crate::node) fn check_first_readiness(
        &mut self,
        cx: &Context<'_>,
    ) -> Result<(), Unready> {
        if !self.has_been_ready {
            check_assignments(cx)?;
            self.note_ready();
        }
        Ok(())
    }

    pub(in crate::node) fn note_ready(&mut self) {
        self.has_been_ready = true;
    }
}

/// Checks that this member has a replica in each group in which the registry has made it a
/// voter. If this member has lost an earlier data directory, also checks that the replicas in
/// that directory have been replaced.
fn check_assignments(cx: &Context<'_>) -> Result<(), Unready> {
    let Some(table) = cx.cluster.table() else { return Ok(()) };
    let is_predecessor = |member| {
        member != cx.peers.me()
            && table.member(member).is_some_and(|m| is_called(&m.name, &cx.config.name))
    };
    for assignment in &table.groups {
        if assignment.replicas().any(|replica| is_predecessor(replica.member)) {
            return Err(Unready::CatchingUp { group: assignment.group });
        }
        let mut voters = assignment.voters.iter();
        let Some(replica) = voters.find(|voter| voter.member == cx.peers.me()) else { continue };
        let raft = cx.replicas.get(&assignment.group).map(|group| &group.raft);
        // A joint configuration still needs a majority of the outgoing voters.
        let has_joined = raft.filter(|raft| raft.id() == replica.id).is_some_and(|raft| {
            let membership = raft.membership();
            !membership.is_joint() && membership.on_member(cx.peers.me()) == Some(*replica)
        });
        if !has_joined {
            return Err(Unready::CatchingUp { group: assignment.group });
        }
    }
    Ok(())
}

impl Unready {
    /// The class of the error.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Starting
            | Self::NoMajority { .. }
            | Self::NoLeader { .. }
            | Self::CatchingUp { .. }
            | Self::Quarantined { .. }
            | Self::Stalled => ErrorKind::NotReady,
            Self::Left | Self::Stopping => ErrorKind::Closed,
            Self::Halted => ErrorKind::Halted,
        }
    }

    /// Whether the node may still become ready.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        self.kind().is_retryable()
    }

    /// A stable name for the kind of reason, such as `no_majority`.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::NoMajority { .. } => "no_majority",
            Self::NoLeader { .. } => "no_leader",
            Self::CatchingUp { .. } => "catching_up",
            Self::Quarantined { .. } => "quarantined",
            Self::Left => "left",
            Self::Stopping => "stopping",
            Self::Halted => "halted",
            Self::Stalled => "stalled",
        }
    }
}

impl fmt::Display for Unready {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Starting => {
                f.write_str("this node is waiting for its cluster to form, or to be admitted to it")
            }
            Self::NoMajority { connected, registered } => write!(
                f,
                "this node reaches {connected} of {registered} members, which is not a majority: \
                 start the other members, or check the network"
            ),
            Self::NoLeader { group } => write!(
                f,
                "this member hears from no leader of {}: an election is in progress, or most of \
                 its replicas are unreachable",
                name_of(*group)
            ),
            Self::CatchingUp { group } => {
                write!(f, "this member's replica of {} is still catching up", name_of(*group))
            }
            Self::Quarantined { group } => write!(
                f,
                "this member's replica of {} is quarantined, because the other replicas have lost \
                 committed writes: see the guide to disaster recovery",
                name_of(*group)
            ),
            Self::Left => f.write_str("this member has left the cluster"),
            Self::Stopping => f.write_str("this node is shutting down or closed"),
            Self::Halted => f.write_str(
                "this node has halted because it cannot continue safely: see its log for the cause",
            ),
            Self::Stalled => f.write_str(
                "this node's core thread or disk makes no progress, or its files were removed: \
                 follow its log output; if that names no cause, check whether the machine is \
                 overloaded, and otherwise restart the process",
            ),
        }
    }
}

impl core::error::Error for Unready {}

/// How far a ready replica may fall behind. This is long enough to tolerate the failure of two
/// consecutive periodic read index requests.
const LAG_MAX: Duration = Duration::from_secs(CONFIRM_EVERY.as_secs() * 7 / 2);
