//! What this node knows of its cluster: the genesis, the registry's table and settings, and the
//! version. Each of them only ever gives way to a newer one.
//!
//! Until the first table arrives, the genesis stands in for it. The methods here make that choice,
//! so that their callers need not.
//!
//! | file | what it does |
//! |---|---|
//! | `exchange.rs` | passes the table and the registry's settings from node to node |
//! | `version.rs` | the newest entry format that all members support |

mod exchange;
#[cfg(test)]
mod tests;
mod version;

use alloc::string::String;
use alloc::vec::Vec;

use self::version::Versions;
use super::peers::Peers;
use crate::config::{Config, SHARDS_DEFAULT};
use crate::ids::{GroupId, MemberId};
use crate::raft::message::Replica;
use crate::registry::genesis::{Genesis, Layout};
use crate::registry::{Assignment, Registered, Replication, Table, Zones};
use crate::store::StoreState;
use crate::wal::Recovered;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Cluster {
    me: MemberId,
    /// An initial member of a fixed list holds one before the others have confirmed it.
    genesis: Option<Genesis>,
    /// Whether this member knows that the cluster exists. A client does not track this.
    is_bootstrapped: bool,
    /// The number of shards that this node assumes until there is a genesis. Never 0.
    assumed_shards: u32,
    /// The replication factor that this node assumes until there is a genesis.
    assumed_replicas: u32,
    table: Option<Table>,
    zones: Zones,
    /// `None` until this node learns of a change of the replication factor.
    replication: Option<Replication>,
    versions: Versions,
}

/// The genesis.
impl Cluster {
    /// During peer discovery, the stored genesis is only a proposal, and is left out.
    pub(super) fn new(
        me: MemberId,
        config: &Config,
        (recovered, store): (&Recovered, &[StoreState]),
        is_discovering: bool,
    ) -> Self {
        Self {
            me,
            genesis: recovered.genesis.clone().filter(|_| !is_discovering),
            is_bootstrapped: recovered.founded,
            assumed_shards: shards_at_start(config, recovered),
            assumed_replicas: config.replication,
            table: recovered.table.clone().map(|table| *table),
            zones: Zones::default(),
            replication: None,
            versions: Versions::of(store),
        }
    }

    pub(super) fn me(&self) -> MemberId {
        self.me
    }

    /// The genesis that this node holds, even if the cluster does not exist yet.
    pub(super) fn genesis(&self) -> Option<&Genesis> {
        self.genesis.as_ref()
    }

    /// The genesis, once the cluster exists. A client receives none earlier.
    pub(super) fn confirmed_genesis(&self) -> Option<&Genesis> {
        self.genesis().filter(|_| self.me.is_client() || self.is_bootstrapped)
    }

    pub(super) fn set_genesis(&mut self, genesis: Genesis) {
        self.genesis = Some(genesis);
    }

    pub(super) fn is_bootstrapped(&self) -> bool {
        self.is_bootstrapped
    }

    pub(super) fn on_bootstrapped(&mut self) {
        self.is_bootstrapped = true;
    }

    /// The number of shards that the cluster has, or would have if this member bootstrapped it now.
    pub(super) fn shards(&self) -> u32 {
        self.genesis().map_or(self.assumed_shards, |genesis| genesis.shards)
    }

    /// Whether [`Self::shards`] is final.
    pub(super) fn knows_shards(&self) -> bool {
        self.genesis.is_some() || self.me.is_founder()
    }
}

/// Members.
impl Cluster {
    /// The newest table that this node has received.
    pub(super) fn table(&self) -> Option<&Table> {
        self.table.as_ref()
    }

    #[cfg(test)]
    pub(super) fn table_mut(&mut self) -> Option<&mut Table> {
        self.table.as_mut()
    }

    pub(super) fn table_version(&self) -> u64 {
        self.table().map_or(0, |table| table.version)
    }

    pub(super) fn zones(&self) -> &Zones {
        &self.zones
    }

    /// A member's entry in the table.
    pub(super) fn listed(&self, id: MemberId) -> Option<&Registered> {
        self.table()?.member(id)
    }

    /// Whether the genesis lists `id` as an initial member.
    pub(super) fn is_initial_member(&self, id: MemberId) -> bool {
        self.genesis().is_some_and(|genesis| genesis.founder(id).is_some())
    }

    /// The registered members, sorted by id.
    pub(super) fn registered(&self) -> Vec<Registered> {
        match self.table() {
            Some(table) => table.members.clone(),
            None => self.confirmed_genesis().into_iter().flat_map(Registered::founders).collect(),
        }
    }

    /// The members that are not leaving, with their weights.
    pub(super) fn active(&self) -> Vec<(MemberId, u16)> {
        match self.table() {
            Some(table) => table.active().collect(),
            None => {
                let founders = self.genesis().into_iter().flat_map(Registered::founders);
                founders.map(|founder| (founder.id, founder.weight)).collect()
            }
        }
    }

    /// The members, except those of weight 0 without replicas, each with its address.
    pub(super) fn storing(&self) -> Vec<(MemberId, &String)> {
        match self.table() {
            Some(table) => table.storing().map(|it| (it.id, &it.address)).collect(),
            None => {
                let founders = self.genesis().into_iter().flat_map(|genesis| &genesis.members);
                founders.map(|founder| (founder.id, &founder.address)).collect()
            }
        }
    }
}

/// Replicas.
impl Cluster {
    pub(super) fn assignment(&self, group: GroupId) -> Option<&Assignment> {
        self.table()?.group(group)
    }

    /// The voters that a group has, or is moving to.
    pub(super) fn voters(&self, group: GroupId) -> Vec<Replica> {
        match self.assignment(group) {
            Some(assignment) => assignment.voters.clone(),
            None => self.genesis().map_or(Vec::new(), |genesis| genesis.membership(group).voters),
        }
    }

    /// The members that hold a replica of a group. This includes the replicas that are being
    /// removed, because they may hold entries that the new ones lack.
    pub(super) fn holders(&self, group: GroupId) -> Vec<MemberId> {
        if let Some(assignment) = self.assignment(group) {
            return assignment.replicas().map(|replica| replica.member).collect();
        }
        let Some(genesis) = self.genesis() else { return Vec::new() };
        genesis.layout().voters(group).iter().map(|replica| replica.member).collect()
    }

    /// The members that may lead the registry. Without a table, these are all connected ones.
    pub(super) fn registry_members(&self, peers: &Peers) -> Vec<MemberId> {
        let replicas = self.assignment(GroupId::DIRECTORY).into_iter().flat_map(|it| it.replicas());
        let members: Vec<MemberId> = replicas.map(|replica| replica.member).collect();
        if members.is_empty() { peers.connected_members() } else { members }
    }

    /// Whether the registry has removed this replica.
    pub(super) fn is_void(&self, group: GroupId, replica: Replica) -> bool {
        self.table().is_some_and(|table| table.is_void(group, replica))
    }

    /// The placement in the genesis, while there is no table. It is costly to compute, so a loop
    /// over groups does that once.
    pub(super) fn initial_layout(&self) -> Option<Layout<'_>> {
        self.genesis().filter(|_| self.table.is_none()).map(Genesis::layout)
    }

    /// A group's preferred leader, from the table or else from the initial layout.
    pub(super) fn preferred_leader(
        &self,
        group: GroupId,
        initial: Option<&Layout<'_>>,
    ) -> Option<MemberId> {
        match self.assignment(group) {
            Some(assignment) => assignment.preferred_leader(),
            None => initial?.preferred_leader(group),
        }
    }

    /// The newest setting of the replication factor that this node has received.
    pub(super) fn replication(&self) -> Option<Replication> {
        self.replication
    }

    /// The replication factor of `setting`, or the factor in the genesis if `setting` is `None`.
    pub(super) fn replicas_under(&self, setting: Option<Replication>) -> u32 {
        let initial = self.genesis().map_or(self.assumed_replicas, |genesis| genesis.replication);
        setting.map_or(initial, |setting| setting.replicas)
    }
}

/// The number of shards that this member, at startup, would use to bootstrap a cluster.
pub(super) fn shards_at_start(config: &Config, recovered: &Recovered) -> u32 {
    match config.shards {
        0 => recovered.genesis.as_ref().map_or(SHARDS_DEFAULT, |genesis| genesis.shards),
        given => given,
    }
}
