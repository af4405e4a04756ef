//! A replica that a comparison has found to differ serves no call.

use super::*;
use crate::extensions::Extensions;
use crate::ids::{Epoch, LogIndex, SnapshotId};
use crate::raft::Effects;
use crate::raft::message::{Body, Message as RaftMessage};
use crate::ring::shard_of;
use crate::shard::HASH_VERSION;
use crate::store::StoreState;
use crate::wire::comparison::{ComparisonMessage, ComparisonStep};

const SECOND: Duration = Duration::from_secs(1);

fn shard() -> GroupId {
    shard_of(b"p", 4)
}

/// A cluster that holds the keys `j` and `k`.
fn filled(members: usize) -> Cluster {
    let mut cluster = Cluster::start(members);
    cluster.run(SECOND * 5);
    for key in ["j", "k"] {
        cluster.call(0, put(key, "v")).unwrap();
    }
    cluster
}

fn scan() -> Action {
    let consistency = Consistency::Linearizable;
    Action::Scan { from: Bytes::new(), to: None, reverse: false, limit: 1, consistency }
}

fn watch(after: u64) -> Action {
    Action::Watch { from: Bytes::new(), to: None, after: Some(Revision(after)), limit: 10.into() }
}

impl Cluster {
    /// Delivers a comparison's verdict to a member.
    fn judge(&mut self, member: usize, is_diverged: bool) {
        let message = ComparisonMessage {
            group: shard(),
            index: LogIndex(1),
            hash_version: HASH_VERSION,
            step: ComparisonStep::End { is_diverged: Some(is_diverged) },
            extensions: Extensions::default(),
        };
        let node = &mut self.members[member].node;
        node.on_comparison(self.now.instant, node.me(), message);
        self.settle();
    }

    fn calls_served(&self, member: usize) -> u64 {
        self.members[member].node.replicas[&shard()].calls()
    }
}

#[test]
fn other_replicas_serve_every_kind_of_call() {
    let stale = Action::Get { key: "k".into(), consistency: Consistency::Local };
    for is_leader in [true, false] {
        let mut cluster = filled(3);
        let diverged = (cluster.leaders(shard())[0] + usize::from(!is_leader)) % 3;
        cluster.judge(diverged, true);
        let before = cluster.calls_served(diverged);

        for action in [put("k", "w"), get("k"), stale.clone(), scan(), watch(1), Action::Info] {
            for caller in 0..3 {
                cluster.call(caller, action.clone()).unwrap();
            }
        }
        assert_eq!(cluster.calls_served(diverged), before);
        assert_ne!(cluster.leaders(shard()), [diverged], "not even as the preferred leader");

        cluster.judge(diverged, false);
        cluster.call(diverged, stale.clone()).unwrap();
        assert!(cluster.calls_served(diverged) > before);
    }
}

#[test]
fn an_open_scan_ends_and_a_waiting_watch_moves() {
    let mut cluster = filled(3);
    let leader = cluster.leaders(shard())[0];
    let (first, watching) =
        (cluster.submit(leader, "p", scan()), cluster.submit(leader, "p", watch(2)));
    cluster.run(SECOND / 10);
    let page = cluster.members[leader].replies.remove(&first);
    let Some(Ok(Reply::Page { cursor: Some(cursor), .. })) = page else { panic!("{page:?}") };
    assert_eq!(cluster.members[leader].node.reads.len(), 1);

    cluster.judge(leader, true);
    assert_eq!(cluster.members[leader].node.reads.len(), 0);
    cluster.submit(leader, "p", put("k", "w"));
    cluster.run(SECOND * 2);
    let changes = cluster.members[leader].replies.remove(&watching);
    assert!(matches!(&changes, Some(Ok(Reply::Changes { changes, .. })) if changes.len() == 1));
    assert!(cluster.call(leader, Action::ScanNext { cursor, limit: 1 }).is_err());
}

#[test]
fn a_local_read_that_awaits_its_bound_leaves_nothing_behind() {
    let mut cluster = filled(3);
    let follower = (cluster.leaders(shard())[0] + 1) % 3;
    cluster.net.isolated.insert(follower);
    cluster.submit(follower, "p", Action::Get { key: "k".into(), consistency: Consistency::Local });
    cluster.settle();
    assert_eq!(cluster.members[follower].node.reads.len(), 1);

    cluster.judge(follower, true);

    assert!(cluster.members[follower].node.replicas[&shard()].confirming().is_empty());
}

#[test]
fn the_verdict_ends_with_its_replica() {
    let mut cluster = filled(3);
    let follower = (cluster.leaders(shard())[0] + 1) % 3;
    cluster.judge(follower, true);

    cluster.call(0, Action::SetReplication { replicas: 1 }).unwrap();
    cluster.run(SECOND * 20);

    let node = &cluster.members[follower].node;
    assert!(node.replicas.get(&shard()).is_none());
    assert_eq!(node.repairs.diverged().count(), 0);
}

/// It may have the longest log, and must then pass that on.
#[test]
fn a_shard_continues_with_a_diverged_replica_in_its_majority() {
    let mut cluster = filled(3);
    let leader = cluster.leaders(shard())[0];
    let (diverged, behind) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.judge(diverged, true);
    cluster.cut_off(behind);
    cluster.call(leader, put("k", "w")).unwrap();

    cluster.net.isolated.clear();
    cluster.cut_off(leader);
    cluster.assert_reads(diverged, "w");
    assert_eq!(cluster.leaders(shard()), [behind]);
}

/// For a duplicate chunk of an earlier snapshot, the store reports the state that it already has.
#[test]
fn a_snapshot_that_replaces_no_rows_leaves_a_replica_diverged() {
    let mut cluster = filled(3);
    let follower = (cluster.leaders(shard())[0] + 1) % 3;
    cluster.judge(follower, true);
    let node = &mut cluster.members[follower].node;
    let group = &node.replicas[&shard()];
    let state = StoreState {
        group: shard(),
        index: group.applied(),
        term: group.raft.term(),
        membership: group.raft.membership().clone(),
        stamp: 0,
        digest: group.digest(),
        epoch: Epoch(0),
        version: 1,
        has_prepared_rewrites: false,
        is_damaged: false,
    };
    let (leader, term, index) = (group.raft.leader().unwrap(), state.term, LogIndex(100));
    let (id, data) = (SnapshotId(1), Bytes::new());
    let body = Body::Snapshot { id, index, last_term: term, chunk: 0, data, last: true };
    let chunk = RaftMessage { group: shard(), from: leader.id, to: group.raft.id(), term, body };
    let raft = &mut node.replicas.get_mut(&shard()).unwrap().raft;
    raft.on_message(cluster.now.instant, leader.member, chunk, &mut Effects::default());

    node.on_installed(cluster.now.instant, &state);
    assert!(node.replicas[&shard()].is_diverged);
}

/// Also the state after a restart, which a stale mark can give to a sole replica.
#[test]
fn a_marked_replica_has_no_read_cache_until_a_comparison_clears_it() {
    let mut cluster = filled(1);
    assert_ne!(cluster.members[0].node.view().cache_generation(), 0);

    cluster.judge(0, true);
    assert_eq!(cluster.members[0].node.view().cache_generation(), 0);
    assert_eq!(cluster.call(0, get("k")), Err(Failure::Deadline));
    assert!(cluster.call(0, put("k", "w")).is_err());

    assert!(cluster.members[0].node.compare_replicas(shard(), true));
    cluster.run(SECOND * 3);
    cluster.assert_reads(0, "v");
    assert_ne!(cluster.members[0].node.view().cache_generation(), 0);
}
