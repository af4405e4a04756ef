//! The only member of a new cluster, from the pieces of an old one.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::iter;

use crate::ids::{GroupId, MemberId};
use crate::raft::message::{Entry, Membership};
use crate::registry::genesis::{Founder, Genesis, cluster_id};
use crate::shard::backup::{Settled, restore_shards};
use crate::store::{Store, StoreError};
use crate::wal::record::{Batch, Checkpoint, GroupCheckpoint};
use crate::wal::{Log, Tail};

/// The cluster that is to be founded. A [`Config`](crate::Config) with these names and numbers
/// must be valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewCluster {
    /// Its name.
    pub cluster: String,
    /// The name of its first member.
    pub name: String,
    /// As many as the old cluster had, unless a [`Resharder`](super::Resharder) filled the store.
    pub shards: u32,
    /// Replicas of each shard, once there are enough members.
    pub replication: u32,
    /// Drawn at random. The ids of cluster and member follow from it, so no old node is let in.
    pub birth: u64,
    /// Milliseconds since 1970.
    pub wall_ms: u64,
}

/// A member that lacks only its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Founded {
    /// The whole log, for the world to write.
    pub log: Batch,
    /// What has become of each shard, in order.
    pub shards: Vec<Settled>,
}

/// Founds a cluster on a store that holds [`Piece::writes`](super::Piece::writes) and nothing else.
/// `tails` are the entries that follow the pieces. The store is durable afterwards.
///
/// # Errors
/// The store has failed, or an entry is of a later release.
#[doc(alias("restore", "bootstrap"))]
pub fn found(
    store: &mut impl Store,
    new: &NewCluster,
    tails: BTreeMap<GroupId, Vec<Entry>>,
) -> Result<Founded, StoreError> {
    let birth = new.birth.max(1);
    // With the id of one that joins, it takes shards and replication from its directory.
    let id = MemberId::joiner(birth);
    let genesis = Genesis {
        cluster: cluster_id(&new.cluster, iter::once((id, birth))),
        name: new.cluster.clone(),
        members: Vec::from([Founder { id, name: new.name.clone(), address: String::new(), birth }]),
        shards: new.shards,
        replication: new.replication,
    };
    let shards = restore_shards(store, &genesis, tails, new.wall_ms)?;
    store.sync()?;

    let cut = |group, (index, term), membership: Membership| GroupCheckpoint {
        group,
        replica: membership.voters[0].id,
        term,
        vote: None,
        commit: index,
        cut_index: index,
        cut_term: term,
        membership,
        last_index: index,
    };
    let registry = GroupId::DIRECTORY;
    let registry = cut(registry, Default::default(), genesis.membership(registry));
    let others = shards.iter().map(|Settled { state, .. }| {
        cut(state.group, (state.index, state.term), state.membership.clone())
    });
    let (genesis, groups) = (Some(genesis), iter::once(registry).chain(others).collect());
    let mut log = Log::new(&Tail::default(), u64::MAX);
    log.open_segment(Checkpoint { birth, genesis, founded: true, groups, ..Checkpoint::default() });
    Ok(Founded { log: log.seal().expect("it has a checkpoint"), shards })
}
