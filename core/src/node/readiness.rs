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
//! 4. *The replica may vote.* After a crash it does not vote for one election timeout.
//!
//! Until a member is ready for the first time, it also waits for the replicas that the registry has
//! assigned to it to catch up. It does not wait for their promotion to voters, which may depend on
//! a third member. After that, a new replica affects readiness only once it is a voter. Otherwise,
//! when one member fails, all the members that take over its replicas would become unready at the
//! same time.

use alloc::format;
use alloc::string::String;
use core::fmt;
use core::hash::Hash;
use core::time::Duration;

use super::health::READY_TIME;
use super::reads::CONFIRM_EVERY;
use super::replica::{CatchUp, Group};
use super::{Departure, Node};
use crate::ids::GroupId;
use crate::registry::is_called;
use crate::time::{Instant, Now};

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

impl Node {
    /// Checks whether this node is ready. To report readiness, call this once per heartbeat
    /// interval, before [`Node::flush`]. The call requests a read index for each replica that has
    /// not caught up, so that a later call can succeed.
    ///
    /// # Errors
    /// The first reason why the node is not ready.
    pub fn check_readiness(&mut self, now: Now) -> Result<(), Unready> {
        if let Err(reason) = self.check_standing() {
            self.replicas.values_mut().for_each(|group| group.catch_up = CatchUp::default());
            return Err(reason);
        }
        let mut result = self.check_stall(now.instant, READY_TIME);
        for id in self.replicas.ids() {
            result = result.and(self.check_replica(now.instant, id));
        }
        if !self.has_been_ready {
            result = result.and_then(|()| self.check_assignments());
            self.has_been_ready = result.is_ok();
        }
        result
    }

    /// Checks the readiness conditions that apply to the node as a whole.
    fn check_standing(&self) -> Result<(), Unready> {
        if self.halted {
            return Err(Unready::Halted);
        }
        if self.handover.is_stopping() {
            return Err(Unready::Stopping);
        }
        if self.departure == Departure::Left {
            return Err(Unready::Left);
        }
        let is_admitted = self.config.client
            || (self.is_up && self.cluster.table().is_none_or(|t| t.member(self.me).is_some()))
            || self.departure != Departure::Stays;
        let counts = self.count_connected().filter(|_| is_admitted && !self.wal.is_starting());
        match counts.ok_or(Unready::Starting)? {
            (connected, registered) if connected * 2 > registered => Ok(()),
            (connected, registered) => Err(Unready::NoMajority { connected, registered }),
        }
    }

    fn check_replica(&mut self, now: Instant, id: GroupId) -> Result<(), Unready> {
        let timeout = self.config.timers.election_max * 2;
        let group = self.replicas.get_mut(&id).expect("the caller lists this member's groups");
        if group.raft.is_cast_off() {
            return Err(Unready::Quarantined { group: id });
        }
        if self.has_been_ready && !group.raft.is_voter() {
            // The leader promotes only a learner that has caught up.
            let contact = Some((now, now));
            group.catch_up = CatchUp { contact, current_until: now + LAG_MAX, applying: None };
            return Ok(());
        }
        if group.raft.is_damaged() {
            return Err(Unready::CatchingUp { group: id });
        }
        let rejoined = group.note_contact(now, timeout).ok_or(Unready::NoLeader { group: id })?;
        let is_current = now < group.note_applied(rejoined);
        if is_current && now >= group.raft.quiet_until() {
            return Ok(());
        }
        if !is_current && group.catch_up.applying.is_none() {
            self.confirm(now, id);
        }
        Err(Unready::CatchingUp { group: id })
    }

    /// Checks that this member has a replica in each group in which the registry has made it a
    /// voter. If this member has lost an earlier data directory, also checks that the replicas in
    /// that directory have been replaced.
    fn check_assignments(&self) -> Result<(), Unready> {
        let Some(table) = self.cluster.table() else { return Ok(()) };
        let is_predecessor = |member| {
            member != self.me
                && table.member(member).is_some_and(|m| is_called(&m.name, &self.config.name))
        };
        for assignment in &table.groups {
            if assignment.replicas().any(|replica| is_predecessor(replica.member)) {
                return Err(Unready::CatchingUp { group: assignment.group });
            }
            let mut voters = assignment.voters.iter();
            let Some(replica) = voters.find(|voter| voter.member == self.me) else { continue };
            let raft = self.replicas.get(&assignment.group).map(|group| &group.raft);
            // A joint configuration still needs a majority of the outgoing voters.
            let has_joined = raft.filter(|raft| raft.id() == replica.id).is_some_and(|raft| {
                let membership = raft.membership();
                !membership.is_joint() && membership.on_member(self.me) == Some(*replica)
            });
            if !has_joined {
                return Err(Unready::CatchingUp { group: assignment.group });
            }
        }
        Ok(())
    }
}

impl Group {
    /// Returns when this replica rejoined, or `None` if it has had no leader for `timeout`.
    fn note_contact(&mut self, now: Instant, timeout: Duration) -> Option<Instant> {
        let state = &mut self.catch_up;
        if state.contact.is_some_and(|(_, last)| now.since(last) > timeout) {
            *state = CatchUp::default();
        }
        if self.raft.has_leader_contact(now) {
            state.contact = Some((state.contact.map_or(now, |(rejoined, _)| rejoined), now));
        }
        state.contact.map(|(rejoined, _)| rejoined)
    }

    /// Updates and returns `current_until`. Only a read index that was requested at or after
    /// `rejoined` counts.
    fn note_applied(&mut self, rejoined: Instant) -> Instant {
        let state = &mut self.catch_up;
        if let Some(known) = self.freshness.known().filter(|&at| at >= rejoined) {
            let until = known + LAG_MAX;
            if until > state.current_until && state.applying.is_none() {
                state.applying = Some((until, self.raft.handed()));
            }
        }
        if let Some((until, _)) = state.applying.take_if(|(_, index)| *index <= self.applied) {
            state.current_until = until;
        }
        state.current_until
    }
}

impl Unready {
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

pub(super) fn name_of(group: GroupId) -> String {
    match group {
        GroupId::DIRECTORY => String::from("the registry"),
        GroupId(shard) => format!("shard {shard}"),
    }
}

/// How far a ready replica may fall behind. This is long enough to tolerate the failure of two
/// consecutive periodic read index requests.
const LAG_MAX: Duration = Duration::from_secs(CONFIRM_EVERY.as_secs() * 7 / 2);
