//! Keys that expire by the wall clock, and TTLs while leadership moves.

use super::*;
use crate::call::{KeyAction, put_action};
use crate::ring::shard_of;
use crate::shard::kv::command::{Expiry, KeyCommand};
use crate::shard::kv::query::{BudgetUse, Ttl};

const SECOND: Duration = Duration::from_secs(1);
const START_MS: u64 = 1_800_000_000_000;

/// Starts a cluster whose wall clocks agree, and returns it with the leader of partition `p`.
fn start() -> (Cluster, usize) {
    let mut cluster = Cluster::start(3);
    set_clocks(&mut cluster, START_MS);
    cluster.run(SECOND * 6);
    let leader = cluster.leaders(shard_of(b"p", 4))[0];
    (cluster, leader)
}

/// Sets all clocks, and lets the members read each other's.
fn set_clocks(cluster: &mut Cluster, wall_ms: u64) {
    cluster.members.iter_mut().for_each(|member| member.wall_ms = wall_ms);
    cluster.settle();
}

fn put_until(key: &'static str, ms: u64) -> Action {
    let (key, value) = (Bytes::from(key), Bytes::from("v"));
    Action::Key(KeyAction::Write(KeyCommand::Put { key, value, expiry: Expiry::At(ms) }))
}

/// Makes a call that must end without waiting for a timer.
fn call_now(cluster: &mut Cluster, member: usize, action: Action) -> Reply {
    let request = cluster.submit(member, "p", action);
    cluster.settle();
    cluster.members[member].replies.remove(&request).expect("the call has ended").unwrap()
}

fn has(cluster: &mut Cluster, member: usize, key: &'static str) -> bool {
    cluster.call(member, get(key)) != Ok(Reply::Value(None))
}

fn ttl(cluster: &mut Cluster, member: usize) -> Option<Ttl> {
    let reply = call_now(cluster, member, Action::Key(KeyAction::Ttl { key: Bytes::from("k") }));
    let Reply::Ttl(found) = reply else { panic!("{reply:?}") };
    found.map(|lifetime| lifetime.ttl)
}

#[test]
fn a_ttl_must_be_above_zero_and_at_most_ten_years() {
    let mut cluster = Cluster::start(1);
    cluster.run(SECOND * 3);
    let (now, ten_years) = (cluster.now, SECOND * 86_400 * 3650);
    let table = [(Duration::ZERO, false), (ten_years, true), (ten_years + SECOND, false)];
    for (request, (ttl, is_valid)) in (1..).zip(table) {
        let action = put_action("k".into(), "v".into(), Expiry::After(ttl));
        let call = Call { deadline: now.instant + SECOND, partition: "p".into(), action };
        let result = cluster.members[0].node.submit(now, RequestId(request), call);
        assert_eq!(result.is_ok(), is_valid, "{ttl:?}: {result:?}");
    }
}

#[test]
fn each_member_reports_an_evictable_key_and_its_budget() {
    let (mut cluster, leader) = start();
    let (key, expiry) = (Bytes::from("k"), Expiry::After(SECOND * 3600).evictable(5000));
    cluster.call(leader, put_action(key.clone(), "v".into(), expiry)).unwrap();
    cluster.call(leader, put_until("session", START_MS + 3_600_000)).unwrap();
    for member in 0..3 {
        let reply = cluster.call(member, Action::Key(KeyAction::Ttl { key: key.clone() }));
        assert!(matches!(reply, Ok(Reply::Ttl(Some(it))) if it.is_evictable), "{reply:?}");

        let keys = Vec::from(["absent".into(), "session".into(), key.clone()]);
        let reply = cluster.call(member, Action::Key(KeyAction::GetExpiring { keys }));
        let Ok(Reply::Expiring { evictable, .. }) = reply else { panic!("{reply:?}") };
        assert_eq!(evictable, [2]);

        let reply = cluster.call(member, Action::Info);
        let Ok(Reply::Info { info, .. }) = reply else { panic!("{reply:?}") };
        let budget = BudgetUse { max_bytes: 5000, bytes: 1024, keys: 1, evictions: 0 };
        assert_eq!((info.keys, info.budget), (2, Some(budget)));

        let reply = cluster.call(member, Action::Key(KeyAction::GetExpiring { keys: Vec::new() }));
        let Ok(Reply::Expiring { budget: alone, .. }) = reply else { panic!("{reply:?}") };
        assert_eq!(alone.as_deref(), Some(&budget));
    }
}

#[test]
fn no_read_sees_a_key_once_the_leaders_clock_has_reached_its_time() {
    for offset in 0..3 {
        let (mut cluster, leader) = start();
        let reader = (leader + offset) % 3;
        cluster.call(reader, put_until("k", START_MS + 2_000)).unwrap();
        set_clocks(&mut cluster, START_MS + 1_999);
        assert!(has(&mut cluster, reader, "k"));
        assert_eq!(ttl(&mut cluster, reader), Some(Ttl::Left(SECOND / 1000)));

        set_clocks(&mut cluster, START_MS + 2_000);
        assert!(!has(&mut cluster, reader, "k"));
        set_clocks(&mut cluster, START_MS);
        assert!(!has(&mut cluster, reader, "k"), "a clock that goes back revives no key");
    }
}

#[test]
fn the_clock_of_a_follower_neither_expires_a_key_nor_blocks_its_reads() {
    let (mut cluster, leader) = start();
    let follower = (leader + 1) % 3;
    cluster.call(leader, put_until("k", START_MS + 2_000)).unwrap();
    cluster.members[follower].wall_ms += 86_400_000;
    assert!(matches!(call_now(&mut cluster, follower, get("k")), Reply::Value(Some(_))));
}

#[test]
fn a_clock_that_was_ahead_does_not_affect_later_keys() {
    let (mut cluster, leader) = start();
    cluster.call(leader, put_until("early", START_MS + 2_000)).unwrap();
    set_clocks(&mut cluster, START_MS + 86_400_000);
    assert!(!has(&mut cluster, leader, "early"));
    set_clocks(&mut cluster, START_MS);
    cluster.call(leader, put_until("later", START_MS + 2_000)).unwrap();
    assert!(has(&mut cluster, leader, "later"));
}

#[test]
fn a_planned_transfer_does_not_prolong_a_ttl() {
    let (mut cluster, leader) = start();
    let (key, value) = (Bytes::from("k"), Bytes::from("v"));
    call_now(&mut cluster, leader, put_action(key, value, Expiry::After(SECOND * 60)));
    cluster.run(SECOND * 9 / 10);
    let now = cluster.now;
    cluster.members[leader].node.resign(now);
    cluster.settle();
    assert!(!cluster.leads(leader));
    let Some(Ttl::Left(left)) = ttl(&mut cluster, leader) else { panic!("no TTL") };
    assert!(left < SECOND * 59 + SECOND / 5, "{left:?}");
}

#[test]
fn a_corrected_clock_is_not_taken_for_a_stop_by_the_next_leader() {
    let (mut cluster, leader) = start();
    let (key, value, life) = (Bytes::from("k"), Bytes::from("v"), Expiry::After(SECOND * 3600));
    call_now(&mut cluster, leader, put_action(key, value, life));
    set_clocks(&mut cluster, START_MS + 7_200_000);
    cluster.run(SECOND);
    cluster.cut_off(leader);
    cluster.run(SECOND * 6);
    assert!(has(&mut cluster, (leader + 1) % 3, "k"));
}
