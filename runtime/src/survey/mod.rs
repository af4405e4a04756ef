//! A cluster's health, as its members report it. [`Node::verdict`](crate::Node::verdict), `ring
//! status` and the console all use this module. Public only for the command.
//!
//! | module | contents |
//! |---|---|
//! | `queries` | the queries that fill a [`Survey`] |
//! | `diagnosis` | derives the level and the problems from it, without I/O or text |
//! | `problem` | the results of that diagnosis |
//! | `wording` | their sentences, with the remedies |
//! | `notes` | the advice that does not affect the level |
//! | `growth` | the notes for a service that grows or shrinks |
//! | `integrity`, `transfers` | damage and repairs; the replicas that are catching up |
//! | `space` | disks that are too full for evictable keys |
//! | `procs`, `queues` | disabled and full procs; overdue schedules |
//! | `zones`, `replacement` | the loss of a zone; members that have replaced themselves |

mod diagnosis;
mod growth;
mod integrity;
mod notes;
mod problem;
mod procs;
mod queries;
mod queues;
mod replacement;
mod space;
mod transfers;
mod wording;
mod zones;

use std::sync::Arc;
use std::time::Duration;

use ring_core::ids::{GroupId, MemberId, Term};
use ring_core::ordered::OrdMap;
use ring_core::registry::{Assignment, Table, Zones};
use ring_core::ring::Placement;
use ring_core::wire::message::MemberStatus;

pub use self::diagnosis::holders;
pub use self::procs::{Procs, is_full};
pub use self::queries::{Scope, await_registry, statuses};
pub use self::queues::Queues;
pub use self::wording::{BLIND, RECOVER, describe_damage, describe_stuck_leave};
use crate::error::Error;
use crate::node::activity::Activity;
use crate::node::compaction::DiskUsage;
use crate::node::report::{IntegrityReport, Replacement, SharingReport};
use crate::node::view::Member;
use crate::text::Names;

/// The statuses of all members.
#[derive(Debug)]
pub struct Survey {
    pub vantage: Vantage,
    /// Whether this node lacks the secret, and has lost the member through which it reaches the
    /// others. The survey then says nothing about them.
    pub is_blind: bool,
    pub members: Vec<(Member, Result<MemberStatus, Absence>)>,
    pub directory: Option<Arc<Table>>,
    /// The hash ring, as this node sees it.
    pub ring: Arc<Placement>,
    pub replication: usize,
    pub shards: Vec<Shard>,
    /// For each lagging member, the shards in which its replica lags. The function `behind`
    /// computes this map.
    pub behind: OrdMap<MemberId, Vec<GroupId>>,
    pub procs: Option<Procs>,
    pub queues: Option<Queues>,
    /// The disk usage of each member that reports it.
    pub disk: OrdMap<MemberId, DiskUsage>,
    /// The counters, the sickness and the transfers of each member that reports them.
    pub activity: OrdMap<MemberId, Activity>,
    pub integrity: OrdMap<MemberId, IntegrityReport>,
    pub replacements: OrdMap<MemberId, Replacement>,
    /// Another cluster of the same name, for each member that has had contact with one.
    pub other_clusters: OrdMap<MemberId, String>,
    /// The host and the clients of each shared member.
    pub sharing: OrdMap<MemberId, SharingReport>,
    pub zones: Arc<Zones>,
    pub format: u8,
    /// The newest format that all members support.
    pub format_available: u8,
    pub names: Names,
}

/// The kind of node that makes a survey. It selects the remedy if only that node is cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Vantage {
    Command,
    Client,
    /// A member or a shared node, which must reach each member directly.
    Member,
}

/// The combined status of one shard's replicas.
#[derive(Debug, PartialEq, Eq)]
pub struct Shard {
    pub group: GroupId,
    pub leader: Option<MemberId>,
    pub term: Term,
    /// The leader's commit index or, without a leader, the highest commit index of any replica.
    pub commit: u64,
    /// Every replica that was reached, with the lag of its applied index behind `commit`.
    pub lag: OrdMap<MemberId, u64>,
}

/// Why a survey lacks a member's status.
#[derive(Debug)]
pub enum Absence {
    /// The member runs, but this node cannot connect to it, for this reason.
    Rejected(String),
    NotConnected,
    TimedOut(Duration),
    Failed(Error),
}

impl Survey {
    /// A survey with only the members' statuses, and the shards that these list.
    pub fn new(
        vantage: Vantage,
        ring: Arc<Placement>,
        members: Vec<(Member, Result<MemberStatus, Absence>)>,
    ) -> Self {
        let mut shards = queries::shards(members.iter().filter_map(|(_, it)| it.as_ref().ok()));
        shards.retain(|shard| shard.group != GroupId::DIRECTORY);
        Self {
            vantage,
            is_blind: false,
            names: Names(members.iter().map(|(it, _)| (it.id, it.name.clone())).collect()),
            members,
            directory: None,
            ring,
            replication: 0,
            shards,
            behind: OrdMap::new(),
            procs: None,
            queues: None,
            disk: OrdMap::new(),
            activity: OrdMap::new(),
            integrity: OrdMap::new(),
            replacements: OrdMap::new(),
            other_clusters: OrdMap::new(),
            sharing: OrdMap::new(),
            zones: Arc::default(),
            format: 0,
            format_available: 0,
        }
    }

    pub fn answering(&self) -> impl Iterator<Item = MemberId> + '_ {
        let here = self.members.iter().filter(|(_, status)| status.is_ok());
        here.map(|(member, _)| member.id)
    }

    /// All members except those of weight 0 without replicas, on which no shard depends.
    pub fn storing(&self) -> impl Iterator<Item = &(Member, Result<MemberStatus, Absence>)> {
        let skipped = self.directory.as_deref().map(Table::non_storing).unwrap_or_default();
        self.members.iter().filter(move |(member, _)| !skipped.contains(&member.id))
    }

    /// The storing members that do not answer.
    fn silent(&self) -> impl Iterator<Item = &Member> {
        self.storing().filter(|(_, status)| status.is_err()).map(|(member, _)| member)
    }

    fn statuses(&self) -> impl Iterator<Item = &MemberStatus> {
        self.members.iter().filter_map(|(_, status)| status.as_ref().ok())
    }

    /// The placement of each group. There is none without the registry.
    pub fn assignments(&self) -> impl Iterator<Item = &Assignment> {
        self.directory.iter().flat_map(|table| &table.groups)
    }

    fn shard_count(&self) -> usize {
        let listed =
            self.directory.as_ref().map_or(0, |table| table.groups.len().saturating_sub(1));
        listed.max(self.shards.len())
    }
}

#[cfg(test)]
mod tests;
