//! The messages with which a member in doubt about its WAL learns what it may have lost. Since
//! version 12. `node/doubt` describes the protocol.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::bounded::{self, GROUPS_MAX};
use crate::extensions::Extensions;
use crate::ids::{Boot, GroupId, LogIndex, ReplicaId, Term};
use crate::raft::message::Membership;

/// Asks a member for the state of its replicas.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RollCall {
    /// The sender's start.
    pub(crate) boot: Boot,
    /// Counts the calls of that start.
    pub(crate) number: u64,
    #[serde(deserialize_with = "bounded::list::<GROUPS_MAX, _, _>")]
    pub(crate) groups: Vec<GroupId>,
    /// Later fields.
    pub extensions: Extensions,
}

/// The response to a [`RollCall`]. It omits the groups of which the sender has no replica.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RollCallResponse {
    /// As in the call.
    pub(crate) boot: Boot,
    /// As in the call.
    pub(crate) number: u64,
    #[serde(deserialize_with = "bounded::list::<GROUPS_MAX, _, _>")]
    pub(crate) replicas: Vec<ReplicaReport>,
    /// Later fields.
    pub extensions: Extensions,
}

/// The state of one replica, including what is not durable yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct ReplicaReport {
    pub(crate) group: GroupId,
    pub(crate) replica: ReplicaId,
    pub(crate) term: Term,
    /// The term and the index of its last entry.
    pub(crate) last: (Term, LogIndex),
    /// The last membership in its Raft log.
    pub(crate) membership: Membership,
    pub(crate) is_in_doubt: bool,
}

impl RollCall {
    /// The memory that the lists take, in bytes.
    #[must_use]
    pub fn weight(&self) -> usize {
        size_of_val(&self.groups[..]) + self.extensions.weight()
    }
}

impl RollCallResponse {
    /// The memory that the lists take, in bytes.
    #[must_use]
    pub fn weight(&self) -> usize {
        let weight = |report: &ReplicaReport| {
            let Membership { voters, outgoing, learners, .. } = &report.membership;
            let lists = [voters, outgoing, learners].map(|list| size_of_val(&list[..]));
            size_of_val(report) + lists.iter().sum::<usize>()
        };
        self.replicas.iter().map(weight).sum::<usize>() + self.extensions.weight()
    }
}
