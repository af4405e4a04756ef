//! Large responses, repeated queries and mass expiry through a whole cluster.

use super::*;
use crate::call::put_action;
use crate::shard::kv::command::Expiry;

const MIB: usize = 1 << 20;

/// Starts three members and a client, and writes a value of 1 MiB. Also returns the client's index.
fn with_large_value() -> (Cluster, usize) {
    let mut cluster = Cluster::start(3);
    let client = cluster.client("m0", Config::default());
    cluster.run(Duration::from_secs(3));
    let value = Bytes::from(alloc::vec![7; MIB]);
    cluster.call(0, Action::Put { key: Bytes::from("large"), value }).unwrap();
    (cluster, client)
}

fn get_of(key: &'static str) -> Action {
    Action::Get { key: Bytes::from(key), consistency: Consistency::Linearizable }
}

/// Confirms all queued messages as sent, and makes connections send immediately from now on.
fn drain(cluster: &mut Cluster) {
    for (member, conn) in cluster.net.unconfirmed.take().unwrap() {
        cluster.members[member].inputs.push_back(Input::Sent { conn });
    }
}

#[test]
fn a_slow_connection_gets_each_response_once_from_one_replica() {
    let (mut cluster, client) = with_large_value();
    cluster.net.unconfirmed = Some(Vec::new());
    let before = cluster.net.response_bytes;
    let gets: Vec<_> = (0..20).map(|_| cluster.submit(client, "p", get_of("large"))).collect();
    cluster.run(Duration::from_secs(5));
    assert_eq!(cluster.net.response_bytes - before, 8 * MIB, "retries stay within the budget");

    let small = cluster.submit(client, "p", get_of("absent"));
    cluster.run(Duration::from_millis(1));
    assert_eq!(cluster.members[client].replies[&small], Ok(Reply::Value(None)));

    drain(&mut cluster);
    cluster.run(Duration::from_secs(1));
    assert!(gets.iter().all(|get| cluster.members[client].replies[get].is_ok()));
    assert_eq!(cluster.net.response_bytes - before, 20 * MIB);
}

#[test]
fn a_broken_connection_frees_its_budget() {
    let (mut cluster, client) = with_large_value();
    cluster.net.unconfirmed = Some(Vec::new());
    let gets: Vec<_> = (0..40).map(|_| cluster.submit(client, "p", get_of("large"))).collect();
    cluster.run(Duration::from_secs(1));
    cluster.net.unconfirmed = None;
    cluster.break_links(|from, _| from == client);
    cluster.run(Duration::from_secs(5));
    assert!(gets.iter().all(|get| cluster.members[client].replies[get].is_ok()));
}

#[test]
fn reads_whose_caller_has_timed_out_are_not_run() {
    let (mut cluster, client) = with_large_value();
    cluster.net.unconfirmed = Some(Vec::new());
    let before = cluster.net.response_bytes;
    for _ in 0..20 {
        cluster.submit(client, "p", get_of("large"));
    }
    cluster.run(Duration::from_secs(15));
    drain(&mut cluster);
    cluster.run(Duration::from_secs(1));
    assert_eq!(cluster.net.response_bytes - before, 8 * MIB);
    assert!(cluster.members.iter().all(|member| member.node.reads.len() == 0));
}

#[test]
fn a_scan_may_take_time_for_each_key_of_its_page() {
    let mut cluster = Cluster::start(1);
    cluster.run(Duration::from_secs(3));
    let change = |n: u8| crate::shard::command::Change {
        key: Bytes::from(alloc::vec![n]),
        value: Some(Bytes::new()),
    };
    cluster.call(0, Action::Batch { changes: (0..200).map(change).collect() }).unwrap();
    let (from, consistency) = (Bytes::new(), Consistency::Linearizable);
    let scan = Action::Scan { from, to: None, reverse: false, limit: 128, consistency };
    let Ok(Reply::Page { cursor: Some(cursor), .. }) = cluster.call(0, scan) else { panic!() };

    cluster.run(Duration::from_secs(128));
    let next = cluster.call(0, Action::ScanNext { cursor, limit: 1 });
    assert!(matches!(next, Ok(Reply::Page { cursor: Some(_), .. })), "{next:?}");

    cluster.run(Duration::from_secs(30));
    assert_eq!(
        cluster.members[0].node.reads.open_scans(),
        0,
        "one key earns only the base timeout"
    );
}

#[test]
fn expired_keys_are_removed_without_waiting_for_heartbeats() {
    let mut cluster = Cluster::start(1);
    cluster.run(Duration::from_secs(3));
    for n in 0..7000_u32 {
        let (key, life) = (n.to_be_bytes().to_vec().into(), Expiry::After(Duration::from_secs(1)));
        cluster.submit(0, "p", put_action(key, Bytes::new(), life));
    }
    cluster.run(Duration::from_millis(1110));
    let info = cluster.submit(0, "p", Action::Info);
    cluster.settle();
    let reply = cluster.members[0].replies.remove(&info);
    let Some(Ok(Reply::Info { info, .. })) = reply else { panic!("{reply:?}") };
    assert_eq!((info.keys, info.revision), (0, Revision(14_000)));
}
