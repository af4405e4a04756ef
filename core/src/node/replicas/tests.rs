use alloc::vec::Vec;

use super::*;
use crate::node::fixture::{SHARD, genesis};

/// Invariant 1 of `Raft`: the compacted entries could never be applied.
#[test]
fn a_store_behind_the_compaction_point_halts_the_member() {
    let (genesis, config) = (genesis(), Config::default());
    let membership = genesis.membership(SHARD);
    let replica = membership.voters[0].id;
    let durable = Durable {
        term: Term(1),
        vote: None,
        commit: LogIndex(5),
        cut_index: LogIndex(5),
        cut_term: Term(1),
        membership,
        entries: Vec::new(),
    };
    let new = NewReplica { group: SHARD, replica, durable, rng: Rng::new(1), is_preferred: false };
    let mut replicas = Replicas::new(&[], &config.limits);
    let result = replicas.add(Instant(0), new, (&config, &genesis.layout()), &mut Vec::new());
    assert!(matches!(result, Err(Halt::Contradiction { .. })), "{result:?}");
}
