//! Group commit: a member's leaders batch their proposals in *rounds* (`replicas/`). While
//! a round is full, that member's follower replicas delay applying entries. These tests check that
//! delay.

use super::*;
use crate::ring::shard_of;

/// A partition whose shard this member leads.
fn led_by(cluster: &Cluster, member: usize) -> (String, GroupId) {
    let names = (0..100).map(|number| alloc::format!("p{number}"));
    let mut placed = names.map(|name| (name.clone(), shard_of(name.as_bytes(), 4)));
    placed.find(|(_, shard)| cluster.leaders(*shard) == [member]).expect("leaders are spread")
}

/// How many committed entries a member's replica has not applied.
fn lag(cluster: &Cluster, member: usize, shard: GroupId) -> u64 {
    let group = &cluster.members[member].node.replicas[&shard];
    group.raft.commit().0 - group.applied().0
}

#[test]
fn a_follower_applies_when_the_round_of_its_member_is_over() {
    let mut cluster = Cluster::start(3);
    cluster.run(Duration::from_secs(10));
    let ((busy, _), (other, shard)) = (led_by(&cluster, 0), led_by(&cluster, 1));
    cluster.submit(0, &busy, put("k", "v"));
    cluster.submit(1, &other, put("k", "v"));
    cluster.settle();

    cluster.members.iter_mut().for_each(|member| member.disk_stalls = true);
    for _ in 0..8 {
        cluster.submit(0, &busy, put("k", "w"));
    }
    cluster.settle();
    // The append for this put notifies the followers that the previous put is committed.
    cluster.submit(1, &other, put("k", "w"));
    cluster.settle();
    assert_eq!([0, 2].map(|member| lag(&cluster, member, shard)), [1, 0]);

    cluster.run(Duration::from_millis(5));
    assert_eq!(lag(&cluster, 0, shard), 0, "even if the round's entry never commits");
}

#[test]
fn a_leader_that_hands_over_holds_up_no_other_shard() {
    let mut cluster = Cluster::start(3);
    cluster.run(Duration::from_secs(10));
    let ((handing, shard), (other, followed)) = (led_by(&cluster, 0), led_by(&cluster, 1));
    cluster.submit(0, &handing, put("k", "v"));
    cluster.submit(1, &other, put("k", "v"));
    cluster.settle();

    cluster.net.unlinked.insert(2);
    let now = cluster.now.instant;
    cluster.members[0].node.with_group(now, shard, |group, fx| {
        let mut voters = group.raft.membership().voters.iter();
        let to = voters.find(|voter| voter.member == MemberId(3)).unwrap().id;
        group.raft.transfer(now, to, fx).unwrap();
    });
    for _ in 0..8 {
        cluster.submit(0, &handing, put("k", "w"));
    }
    cluster.settle();
    cluster.submit(1, &other, put("k", "w"));
    cluster.settle();
    assert_eq!(lag(&cluster, 0, followed), 0);
}
