//! What a member gives up before a clean shutdown.

use super::*;
use crate::raft::message::Body;

/// Starts a cluster, and returns it with the index of the leader of partition `p`.
fn started(count: usize) -> (Cluster, usize) {
    let mut cluster = Cluster::start(count);
    cluster.run(Duration::from_secs(6));
    let leader = cluster.leaders(crate::ring::shard_of(b"p", 4))[0];
    (cluster, leader)
}

fn resign(cluster: &mut Cluster, member: usize) {
    cluster.members[member].node.resign(cluster.now);
}

fn is_resigning(cluster: &Cluster, member: usize) -> bool {
    cluster.members[member].node.is_resigning()
}

fn is_timeout_now(message: &Message) -> bool {
    matches!(message, Message::Raft(raft) if matches!(raft.body, Body::TimeoutNow))
}

/// No time passes in this test, so nothing in it waits for a timeout.
#[test]
fn leaderships_move_at_once_and_a_write_in_flight_succeeds() {
    for turns in 0..6 {
        let (mut cluster, leader) = started(3);
        let other = (leader + 1) % 3;
        let request = cluster.submit(other, "p", put("k", "v"));
        for _ in 0..turns {
            cluster.turn();
        }

        resign(&mut cluster, leader);
        assert!(is_resigning(&cluster, leader));
        while is_resigning(&cluster, leader) {
            assert!(cluster.turn(), "the transfers wait for a timeout");
        }
        assert!(!cluster.leads(leader));
        assert!((0..=4).all(|group| cluster.leaders(GroupId(group)).len() == 1));

        cluster.cut_off(leader);
        cluster.settle();
        assert!(matches!(cluster.members[other].replies.remove(&request), Some(Ok(_))));
    }
}

#[test]
fn a_stopping_member_takes_no_leadership_back_and_blocks_no_write() {
    let (mut cluster, leader) = started(3);
    resign(&mut cluster, leader);
    cluster.settle();
    for _ in 0..50 {
        let request = cluster.submit((leader + 1) % 3, "p", put("k", "v"));
        cluster.settle();
        assert!(matches!(cluster.members[(leader + 1) % 3].replies.remove(&request), Some(Ok(_))));
        assert!(!cluster.leads(leader));
        cluster.run(Duration::from_millis(100));
    }
}

#[test]
fn a_member_without_a_useful_successor_does_not_wait() {
    for (count, absent) in [(1, 0), (2, 0), (3, 1), (3, 2)] {
        let (mut cluster, leader) = started(count);
        (1..=absent).for_each(|offset| cluster.cut_off((leader + offset) % count));
        resign(&mut cluster, leader);
        cluster.turn();
        assert!(!is_resigning(&cluster, leader), "{absent} of {count} are absent");
    }
}

#[test]
fn members_that_all_stop_do_not_wait_for_each_other() {
    let (mut cluster, _) = started(3);
    (0..3).for_each(|member| resign(&mut cluster, member));
    for _ in 0..4 {
        cluster.turn();
        for member in 0..3 {
            if !is_resigning(&cluster, member) {
                cluster.cut_off(member);
            }
        }
    }
    assert!((0..3).all(|member| !is_resigning(&cluster, member)));
}

#[test]
fn the_wait_for_a_successor_is_bounded() {
    let (mut cluster, leader) = started(3);
    cluster.net.loses = Some(is_timeout_now);
    resign(&mut cluster, leader);
    cluster.run(Duration::from_millis(400));
    assert!(is_resigning(&cluster, leader));
    cluster.run(Duration::from_millis(200));
    assert!(!is_resigning(&cluster, leader) && cluster.leads(leader));
}

#[test]
fn a_voter_that_lags_is_not_the_successor() {
    for offset in [1, 2] {
        let (mut cluster, leader) = started(3);
        let lagging = (leader + offset) % 3;
        cluster.members[lagging].disk_stalls = true;
        cluster.submit(leader, "p", put("k", "v"));
        cluster.settle();

        resign(&mut cluster, leader);
        cluster.settle();
        assert_eq!(cluster.leaders(crate::ring::shard_of(b"p", 4)), [3 - leader - lagging]);
    }
}

#[test]
fn a_sole_member_that_stops_before_its_first_election_still_serves_calls() {
    let mut cluster = Cluster::start(1);
    resign(&mut cluster, 0);
    assert!(matches!(cluster.call(0, put("k", "v")), Ok(Reply::Written { .. })));
}

#[test]
fn a_new_cluster_records_its_format_before_it_stops() {
    for count in [1, 3] {
        let mut cluster = Cluster::start(count);
        let is_up = |member: &Member| member.events.iter().any(|it| matches!(it, Event::Up { .. }));
        while !cluster.members.iter().all(is_up) {
            if !cluster.turn() {
                cluster.now.instant = cluster.now.instant + Duration::from_millis(10);
            }
        }

        (0..count).for_each(|member| resign(&mut cluster, member));
        while (0..count).any(|member| is_resigning(&cluster, member)) {
            cluster.run(Duration::from_millis(10));
        }

        for member in &cluster.members {
            let logged = member.node.replicas.values().map(|group| group.logged_version()).max();
            assert_eq!(logged, Some(crate::shard::PAYLOAD_VERSION), "{count} members");
        }
    }
}

/// A simulated process is always killed before its successor starts, so no seed checks this.
#[test]
fn a_member_that_stops_or_halts_withdraws_its_cache_generation() {
    let ends: [fn(&mut Member, Now); 3] = [
        |member, now| member.node.stop(now),
        |member, now| member.node.note_lost_directory(now.instant),
        |member, _| member.inputs.push_back(Input::LogFailed { problem: "full".into() }),
    ];
    for end in ends {
        let mut cluster = Cluster::alone();
        assert_eq!(cluster.members[0].node.view().cache_generation(), 1);
        end(&mut cluster.members[0], cluster.now);
        cluster.run(Duration::from_secs(1));
        assert_eq!(cluster.members[0].node.view().cache_generation(), 0);
    }
}
