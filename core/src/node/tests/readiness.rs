//! Tests of readiness, which is checked on every heartbeat as in the runtime.

use super::*;
use crate::raft::message::Body;

impl Cluster {
    /// Runs for `millis`, and returns the successive distinct results of a node's readiness check.
    fn readiness(&mut self, member: usize, millis: u64) -> Vec<Result<(), Unready>> {
        let mut results = Vec::new();
        for _ in 0..millis / 100 {
            results.push(self.members[member].node.check_readiness(self.now));
            self.run(Duration::from_millis(100));
        }
        results.dedup();
        results
    }

    fn becomes_ready(&mut self, member: usize) -> bool {
        self.readiness(member, 3000).last() == Some(&Ok(()))
    }
}

/// Starts three members, and checks that the first member is ready.
fn ready_cluster() -> Cluster {
    let mut cluster = Cluster::start(3);
    assert_eq!(cluster.members[0].node.check_readiness(cluster.now), Err(Unready::Starting));
    cluster.run(Duration::from_secs(5));
    assert!(cluster.becomes_ready(0));
    cluster
}

fn is_append(message: &Message) -> bool {
    matches!(message, Message::Raft(raft) if matches!(raft.body, Body::Append { .. }))
}

/// The replicas that were created at bootstrap have the lower ids.
fn is_append_to_new_replica(message: &Message) -> bool {
    is_append(message) && matches!(message, Message::Raft(raft) if raft.to.0 > 15)
}

#[test]
fn elections_do_not_change_readiness_but_the_loss_of_the_majority_does() {
    let mut cluster = ready_cluster();
    let silent = if cluster.leads(1) { 1 } else { 2 };
    assert!(cluster.leads(silent));

    // The connections stay open at first, so the elections take a whole timeout.
    cluster.net.isolated.insert(silent);
    assert_eq!(cluster.readiness(0, 40_000), [Ok(())]);

    cluster.cut_off(3 - silent);
    cluster.settle();
    let alone = Err(Unready::NoMajority { connected: 1, registered: 3 });
    assert_eq!(cluster.readiness(0, 1000), [alone]);
}

#[test]
fn a_client_is_ready_with_a_majority() {
    let mut cluster = ready_cluster();
    let client = cluster.client("m0", Config::default());
    assert_eq!(cluster.members[client].node.check_readiness(cluster.now), Err(Unready::Starting));
    assert!(cluster.becomes_ready(client));

    cluster.cut_off(1);
    assert_eq!(cluster.readiness(client, 1000), [Ok(())]);
    cluster.cut_off(2);
    cluster.settle();
    let alone = Err(Unready::NoMajority { connected: 1, registered: 3 });
    assert_eq!(cluster.readiness(client, 1000), [alone]);
}

#[test]
fn a_member_that_returns_is_ready_only_with_the_writes_that_it_missed() {
    let mut cluster = ready_cluster();
    cluster.cut_off(0);
    cluster.readiness(0, 1000);
    cluster.call(1, put("k", "v")).unwrap();

    cluster.net.loses = Some(is_append);
    cluster.net.isolated.clear();
    let results = cluster.readiness(0, 8000);
    assert!(results.iter().all(Result::is_err), "{results:?}");
    assert!(matches!(results.last(), Some(Err(Unready::CatchingUp { .. }))), "{results:?}");

    cluster.net.loses = None;
    assert!(cluster.becomes_ready(0));
    let shard = crate::ring::shard_of(b"p", 4);
    let applied = |member: usize| cluster.members[member].node.replicas[&shard].applied();
    assert_eq!(applied(0), applied(1));
}

#[test]
fn a_group_without_a_leader_makes_its_members_unready() {
    let mut cluster = ready_cluster();
    cluster.net.loses = Some(|message| matches!(message, Message::Beats(_) | Message::Raft(_)));
    let results = cluster.readiness(0, 6000);
    assert!(matches!(results[..], [Ok(()), .., Err(Unready::NoLeader { .. })]), "{results:?}");

    cluster.net.loses = None;
    assert!(cluster.becomes_ready(0));
}

#[test]
fn a_replica_that_cannot_confirm_its_progress_makes_its_member_unready() {
    let mut cluster = ready_cluster();
    cluster.net.loses = Some(
        |message| matches!(message, Message::Raft(raft) if matches!(raft.body, Body::ReadIndexAnswer { .. })),
    );
    let results = cluster.readiness(0, 40_000);
    assert!(matches!(results[..], [Ok(()), .., Err(Unready::CatchingUp { .. })]), "{results:?}");
}

#[test]
fn a_new_member_waits_for_its_replicas_but_a_ready_member_does_not() {
    let mut cluster = ready_cluster();
    let new = cluster.join("m3");
    cluster.net.loses = Some(is_append_to_new_replica);
    cluster.run(Duration::from_secs(3));
    let results = cluster.readiness(new, 3000);
    assert!(matches!(results.last(), Some(Err(Unready::CatchingUp { .. }))), "{results:?}");

    let mut was_ready = cluster.members[new].node.clone();
    was_ready.lifecycle.note_ready();
    assert_eq!(was_ready.check_readiness(cluster.now), Ok(()));

    cluster.net.loses = None;
    cluster.run(Duration::from_secs(5));
    assert!(cluster.becomes_ready(new));
}

#[test]
fn a_member_that_stops_is_not_ready() {
    let mut cluster = ready_cluster();
    cluster.members[0].node.resign(cluster.now);
    assert_eq!(cluster.readiness(0, 1000), [Err(Unready::Stopping)]);
}

#[test]
fn a_new_member_becomes_ready_while_its_moves_wait_for_a_member_that_is_down() {
    let mut cluster = ready_cluster();
    let [new, failing] = ["m3", "m4"].map(|name| cluster.join(name));
    // One order gives both members a replica of the registry.
    cluster.net.loses = Some(is_append_to_new_replica);
    cluster.run(Duration::from_secs(1));
    cluster.net.loses = None;
    cluster.cut_off(failing);
    assert_eq!(cluster.readiness(new, 1500).last(), Some(&Ok(())));
    let mut replicas = cluster.members[new].node.replicas.values();
    assert!(replicas.any(|group| !group.raft.is_voter()), "a move is waiting");
}
