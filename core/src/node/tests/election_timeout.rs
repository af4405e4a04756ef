//! Clusters at the ends of the election timeout's range, and nodes that disagree on the timeout.

use super::*;
use crate::call::SemaphoreAction;
use crate::config::Timers;
use crate::shard::semaphore::command::Want;

const SECOND: Duration = Duration::from_secs(1);

fn timers(millis: u64) -> Timers {
    let mut timers = Timers::default();
    timers.set_election_timeout(Duration::from_millis(millis)).unwrap();
    timers
}

/// Starts one member for each timeout, and runs until the preferred leaders have taken over.
fn start(millis: [u64; 3]) -> Cluster {
    let names = ["m0", "m1", "m2"].map(String::from);
    let mut cluster = Cluster::start(0);
    for ((name, millis), seed) in names.iter().zip(millis).zip(100..) {
        let config = Config { timers: timers(millis), ..config(&names, name) };
        let (worker, store) = Worker::new(MemoryStore::new(), &config.limits).unwrap();
        let restored = Restored { store, ..Restored::default() };
        let node = Node::new(config, restored, seed, cluster.now).unwrap();
        cluster.members.push(Member::new(node, worker));
    }
    cluster.run(Duration::from_millis(millis.into_iter().max().unwrap()) * 20);
    cluster
}

/// Removes all events, and returns those that report a change of leader or a lost connection.
fn take_disruptions(cluster: &mut Cluster) -> Vec<Event> {
    let events = cluster.members.iter_mut().flat_map(|member| member.events.drain(..));
    events
        .filter(|e| matches!(e, Event::LeaderChanged { .. } | Event::PeerDisconnected { .. }))
        .collect()
}

/// Runs an idle cluster in which every fourth heartbeat of the slowest member is lost, with those
/// that other members send during the same interval. Returns the disruptions.
fn run_with_lost_heartbeats(millis: [u64; 3]) -> Vec<Event> {
    let mut cluster = start(millis);
    take_disruptions(&mut cluster);
    let heartbeat = timers(millis.into_iter().max().unwrap()).heartbeat;
    for _ in 0..25 {
        cluster.net.loses = Some(|message| matches!(message, Message::Beats(_)));
        cluster.run(heartbeat);
        cluster.net.loses = None;
        cluster.run(heartbeat * 3);
    }
    assert!((0..3).all(|member| cluster.leads(member)), "each timeout must occur in a leader");
    take_disruptions(&mut cluster)
}

#[test]
fn members_that_differ_by_a_factor_of_two_keep_their_leaders_and_links() {
    for (short, long) in [(100, 200), (500, 1000), (2500, 5000)] {
        for millis in [[short, short, long], [short, long, long]] {
            assert_eq!(run_with_lost_heartbeats(millis), [], "{millis:?}");
        }
    }
}

#[test]
fn at_a_factor_of_three_one_lost_heartbeat_can_cost_a_follower_its_leader() {
    let disruptions = run_with_lost_heartbeats([500, 1500, 1500]);
    assert!(disruptions.iter().any(|e| matches!(e, Event::LeaderChanged { leader: None, .. })));
}

/// The members with the short timeout depose the third, and return its shards to it because it is
/// their preferred leader. Its holds interrupt that cycle.
#[test]
fn at_a_factor_of_ten_leaders_change_after_each_hold_on_a_perfect_network() {
    let mut cluster = start([100, 100, 1000]);
    let mut elections = Vec::new();
    for _ in 0..10 {
        take_disruptions(&mut cluster);
        cluster.run(SECOND * 2);
        let disruptions = take_disruptions(&mut cluster);
        let is_elected = |e: &Event| matches!(e, Event::LeaderChanged { leader: Some(_), .. });
        elections.push(disruptions.iter().any(is_elected));
        assert!(disruptions.iter().all(|e| matches!(e, Event::LeaderChanged { .. })));
    }
    elections.dedup();
    assert!(elections.ends_with(&[false, true, false]), "{elections:?}");
}

/// Each end of a link sends pings at its own pace, and the other end responds at once.
#[test]
fn an_idle_client_keeps_its_connections_with_any_timeout() {
    for (of_members, of_client) in [(100, 5000), (5000, 100)] {
        for single_connection in [false, true] {
            let mut cluster = start([of_members; 3]);
            let config = Config { timers: timers(of_client), ..Config::default() };
            let client = cluster.client("m0", Config { single_connection, ..config });
            cluster.run(SECOND * 3);
            assert_eq!(cluster.members[client].node.view().connected().count(), 3);
            take_disruptions(&mut cluster);
            let connections = cluster.net.ends.clone();

            // The longest timeout closes a silent link after 40 s.
            cluster.run(SECOND * 45);
            let request = cluster.submit(client, "p", put("k", "v"));
            cluster.run(SECOND);

            let case = (of_members, of_client, single_connection);
            assert_eq!(take_disruptions(&mut cluster), [], "{case:?}");
            assert_eq!(cluster.net.ends, connections, "{case:?}");
            assert!(cluster.members[client].replies[&request].is_ok(), "{case:?}");
        }
    }
}

/// Whether a client keeps its lease if its leader falls silent just before the first renewal.
fn lease_survives_a_silent_leader(millis: u64, lease: Duration) -> bool {
    let mut cluster = start([millis; 3]);
    let client = cluster.client("m0", Config::default());
    cluster.run(SECOND);
    let acquire = SemaphoreAction::Acquire {
        holder: Bytes::from("a"),
        want: Want::Exclusive,
        lease,
        wait: SECOND,
        keep: true,
        value: Bytes::new(),
    };
    let request = cluster.submit(client, "l", Action::Semaphore(acquire));
    cluster.run(lease / 3 - Duration::from_millis(10));
    assert!(matches!(cluster.members[client].replies[&request], Ok(Reply::Held { .. })));

    let leader = cluster.leaders(crate::ring::shard_of(b"l", 4))[0];
    cluster.net.isolated.insert(leader);
    cluster.run(SECOND * 15);
    !cluster.members[client].events.iter().any(|event| matches!(event, Event::LeaseLost { .. }))
}

#[test]
fn a_lease_of_five_timeouts_survives_a_silent_leader() {
    assert!(lease_survives_a_silent_leader(2000, SECOND * 10));
    assert!(lease_survives_a_silent_leader(5000, SECOND * 25));
    assert!(!lease_survives_a_silent_leader(5000, SECOND * 5));
}
