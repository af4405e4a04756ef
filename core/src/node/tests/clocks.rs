//! One member whose wall clock is wrong.

use super::*;
use crate::call::{KeyAction, put_action};
use crate::registry::Registered;
use crate::ring::shard_of;
use crate::shard::kv::command::{Expiry, KeyCommand};
use crate::wire::clock::{ClockMessage, ClockResponse};

const SECOND: Duration = Duration::from_secs(1);
const START_MS: u64 = 1_800_000_000_000;
const DAY_MS: u64 = 86_400_000;

fn start() -> (Cluster, usize) {
    let mut cluster = Cluster::start(3);
    cluster.members.iter_mut().for_each(|member| member.wall_ms = START_MS);
    cluster.run(SECOND * 6);
    let leader = cluster.leaders(shard_of(b"p", 4))[0];
    (cluster, leader)
}

fn put_until(key: &'static str, ms: u64) -> Action {
    let (key, value) = (Bytes::from(key), Bytes::from("v"));
    Action::Key(KeyAction::Write(KeyCommand::Put { key, value, expiry: Expiry::At(ms) }))
}

fn errors_in_days(cluster: &Cluster) -> Vec<Option<i64>> {
    let days = |ms: i64| (ms + ms.signum() * 1000) / 86_400_000;
    cluster.members.iter().map(|it| it.node.view().clock_error_ms().map(days)).collect()
}

#[test]
fn a_leader_whose_clock_is_wrong_ends_no_key_and_reports_it_until_it_is_set() {
    for (wall_ms, days) in [(START_MS + 2 * DAY_MS, 2), (START_MS - 2 * DAY_MS, -2)] {
        let (mut cluster, leader) = start();
        let (key, value, life) =
            (Bytes::from("ttl"), Bytes::from("v"), Expiry::After(SECOND * 999));
        cluster.call(leader, put_action(key, value, life)).unwrap();
        cluster.call(leader, put_until("date", START_MS + DAY_MS)).unwrap();

        cluster.members[leader].wall_ms = wall_ms;
        cluster.call(leader, put_until("past", START_MS - 1000)).unwrap();
        let expected = Vec::from_iter((0..3).map(|at| (at == leader).then_some(days)));
        assert_eq!(errors_in_days(&cluster), expected);
        for (key, exists) in [("ttl", true), ("date", true), ("past", false)] {
            assert_eq!(cluster.call(leader, get(key)) != Ok(Reply::Value(None)), exists, "{key}");
        }

        cluster.members[leader].wall_ms = START_MS;
        cluster.settle();
        assert_eq!(errors_in_days(&cluster), [None; 3]);
    }
}

#[test]
fn a_write_that_follows_a_step_of_all_clocks_has_the_new_time() {
    let (mut cluster, leader) = start();
    cluster.call(leader, put_until("k", START_MS + DAY_MS)).unwrap();
    cluster.members.iter_mut().for_each(|member| member.wall_ms -= 9 * DAY_MS);
    cluster.call(leader, put_until("k", START_MS - DAY_MS)).unwrap();
    assert_ne!(cluster.call(leader, get("k")), Ok(Reply::Value(None)));
}

#[test]
fn no_leader_writes_before_it_has_read_another_clock() {
    let mut cluster = Cluster::start(3);
    cluster.net.loses = Some(|message| matches!(message, Message::Clock(_)));
    cluster.run(SECOND * 6);
    assert_eq!(cluster.leaders(shard_of(b"p", 4)).len(), 1);
    let request = cluster.submit(0, "p", put_until("k", START_MS));
    cluster.run(SECOND * 3);
    for group in cluster.members.iter().flat_map(|member| member.node.replicas.values()) {
        assert!(group.logged_version() < AUTOMATIC, "{group:?} has a data entry");
    }
    assert!(!cluster.members[0].replies.contains_key(&request));

    cluster.net.loses = None;
    cluster.run(SECOND * 2);
    assert!(matches!(cluster.members[0].replies[&request], Ok(Reply::Written { .. })));
}

#[test]
fn members_of_the_previous_release_get_no_request_and_agree() {
    let mut cluster = Cluster::start(3);
    cluster.set_older(&[1, 2]);
    cluster.net.loses = Some(|message| {
        assert!(!matches!(message, Message::Clock(_)));
        false
    });
    for (member, days) in cluster.members.iter_mut().zip([9, 0, 0]) {
        member.wall_ms = START_MS + days * DAY_MS;
    }
    cluster.run(SECOND * 6);
    assert!(cluster.call(0, put_until("k", START_MS + 99 * DAY_MS)).is_ok());
    assert_eq!(errors_in_days(&cluster), [None; 3]);
}

/// The client would count the request as a fault of the member.
#[test]
fn a_client_gets_no_request() {
    let (mut cluster, _) = start();
    let client = cluster.client("m0", Config::default());
    cluster.run(SECOND * 2);
    let node = &cluster.members[client].node;
    assert_eq!((node.peers.links().connected().count(), node.view().peer_faults()), (3, 0));
}

/// Members that have just registered are witnesses before they get a replica.
#[test]
fn a_changed_correction_changes_the_generation_of_the_read_cache() {
    let mut cluster = Cluster::start(1);
    cluster.members[0].wall_ms = START_MS;
    cluster.run(SECOND * 6);
    let now = Now { wall_ms: START_MS, ..cluster.now };
    let node = &mut cluster.members[0].node;
    let before = node.view().cache_generation();
    let mut table = node.cluster.table().unwrap().clone();
    let witnesses = [MemberId(7), MemberId(8)];
    for id in witnesses {
        table.members.push(Registered { id, ..table.members[0].clone() });
    }
    table.version += 1;

    let response = Some(ClockResponse { requested_at: now.instant, wall_ms: START_MS - DAY_MS });
    node.with_wall_clock(|clock, cx| {
        let (replicas, peers, out) = (cx.replicas, &mut *cx.peers, &mut *cx.out);
        let cx = &mut wall_clock::Context { table: Some(&table), replicas, peers, out };
        clock.drive(cx);
        for witness in witnesses {
            clock.on_message(cx, witness, &ClockMessage { response, ..ClockMessage::default() });
        }
    });
    node.flush(now, &mut Outbox::new());
    assert!(before != 0 && node.view().cache_generation() > before);
}

#[test]
fn an_only_voter_with_a_witness_waits_for_a_reading_only_at_its_start() {
    let mut cluster = Cluster::start(1);
    cluster.run(SECOND * 6);
    let (now, node) = (cluster.now, &mut cluster.members[0].node);
    let mut table = node.cluster.table().unwrap().clone();
    table.members.push(Registered { id: MemberId(7), ..table.members[0].clone() });

    let mut clock = wall_clock::WallClock::new(now);
    let (replicas, peers, out) = (&node.replicas, &mut node.peers, &mut Vec::new());
    clock.drive(&mut wall_clock::Context { table: Some(&table), replicas, peers, out });
    for (ms, may_stamp) in [(1999, false), (2000, true)] {
        clock.set(Now { instant: now.instant + Duration::from_millis(ms), ..now });
        assert_eq!(clock.may_stamp(&replicas[&GroupId(1)]), may_stamp, "after {ms} ms");
    }
}
