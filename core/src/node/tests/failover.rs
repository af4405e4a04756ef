//! Fast failover, as callers see it when a leader's connections close.

use super::*;
use crate::ids::Term;

/// Starts a cluster in which a client has written a key. Also returns the indexes of the client and
/// of the leader of the key's shard.
fn written() -> (Cluster, usize, usize) {
    let mut cluster = Cluster::start(3);
    cluster.run(Duration::from_secs(2));
    let client = cluster.client("m0", Config::default());
    cluster.run(Duration::from_secs(1));
    assert!(ends_within(&mut cluster, client, put("k", "v"), 100));
    let leader = cluster.leaders(crate::ring::shard_of(b"p", 4))[0];
    (cluster, client, leader)
}

fn ends_within(cluster: &mut Cluster, member: usize, action: Action, millis: u64) -> bool {
    let request = cluster.submit(member, "p", action);
    cluster.run(Duration::from_millis(millis));
    matches!(cluster.members[member].replies.remove(&request), Some(Ok(_)))
}

fn terms(cluster: &Cluster) -> Vec<Term> {
    let groups = cluster.members.iter().flat_map(|member| member.node.replicas.values());
    groups.map(|group| group.raft.term()).collect()
}

#[test]
fn calls_go_on_soon_after_the_end_of_a_leader() {
    for action in [put("k", "w"), get("k")] {
        let (mut cluster, client, leader) = written();
        cluster.net.isolated.insert(leader);
        cluster.break_links(|from, _| from == leader);
        assert!(ends_within(&mut cluster, client, action, 150));
    }
}

/// The follower that first notices the leader's failure lacks an entry. The other follower must be
/// elected, and without delay.
#[test]
fn the_longer_log_is_elected_soon_whichever_is_first_in_turn() {
    for offset in [1, 2] {
        let (mut cluster, client, leader) = written();
        cluster.net.unlinked.insert((leader + offset) % 3);
        assert!(ends_within(&mut cluster, client, put("k", "w"), 0));
        cluster.net.unlinked.clear();

        cluster.net.isolated.insert(leader);
        cluster.break_links(|from, to| from == leader && to == (leader + offset) % 3);
        cluster.run(Duration::from_millis(160));
        cluster.break_links(|from, _| from == leader);
        assert!(ends_within(&mut cluster, client, put("k", "x"), 200));
    }
}

/// The former leader is still connected, and is the shard's preferred leader.
#[test]
fn the_first_write_of_a_member_avoids_a_silent_former_leader() {
    let (mut cluster, _, leader) = written();
    cluster.net.isolated.insert(leader);
    cluster.run(Duration::from_millis(2_500));
    for member in [(leader + 1) % 3, (leader + 2) % 3] {
        assert!(ends_within(&mut cluster, member, put("k", "w"), 100));
    }
}

#[test]
fn a_leader_in_contact_with_a_majority_stays() {
    let (mut cluster, _, leader) = written();
    let before = terms(&cluster);
    cluster.net.loses = Some(|message| matches!(message, Message::Hello(_)));
    cluster.break_links(|from, to| from == leader && to == (leader + 1) % 3);
    cluster.run(Duration::from_secs(2));
    assert_eq!(terms(&cluster), before);
}

#[test]
fn a_leader_that_connects_again_at_once_stays() {
    let (mut cluster, _, leader) = written();
    let before = terms(&cluster);
    cluster.break_links(|from, _| from == leader);
    cluster.run(Duration::from_secs(2));
    assert_eq!(terms(&cluster), before);
}

#[test]
fn a_lost_link_is_dialled_at_once_unless_it_keeps_breaking() {
    let (mut cluster, ..) = written();
    for is_up_at_once in [true, false] {
        cluster.break_links(|from, to| from == 0 && to == 1);
        cluster.settle();
        let is_up = cluster.members[0].node.peers.is_linked(MemberId(2));
        assert_eq!(is_up, is_up_at_once);
    }
}

/// The peers of a member that was down have backed off, and would not dial it for up to a second.
#[test]
fn a_member_dials_all_peers_at_once_after_a_clean_shutdown() {
    for closed in [true, false] {
        let mut cluster = Cluster::start(3);
        cluster.run(Duration::from_secs(2));
        cluster.net.unlinked.insert(2);
        cluster.break_links(|from, _| from == 2);
        cluster.run(Duration::from_millis(2_500));

        cluster.net.unlinked.clear();
        cluster.restart_from(2, Restored { log: cluster.log_of(2), closed, ..Restored::default() });
        cluster.settle();

        let links = &cluster.members[2].node.peers.links();
        assert_eq!([1, 2].map(|peer| links.conn_of(MemberId(peer)).is_some()), [closed; 2]);
    }
}
