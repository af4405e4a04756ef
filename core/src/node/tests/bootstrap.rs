//! Bootstrap by peer discovery.

use super::*;
use crate::bootstrap::discovery::Step;
use crate::registry::genesis::Genesis;
use crate::wire::message::Gather;

/// Starts `count` members that each expect three initial members. Their seeds are the members at
/// the indexes in `join`.
fn expecting(count: usize, join: &[usize]) -> Cluster {
    let mut cluster = Cluster::start(0);
    for place in 0..count {
        let member = cluster.expects(place, join, Recovered::default());
        cluster.members.push(member);
    }
    cluster
}

impl Cluster {
    fn expects(&mut self, place: usize, join: &[usize], log: Recovered) -> Member {
        let config = Config {
            name: alloc::format!("m{place}"),
            address: alloc::format!("m{place}"),
            join: join.iter().map(|place| alloc::format!("m{place}")).collect(),
            expect: Some(3),
            shards: 4,
            gossip: Some(datagram_address(place)),
            ..Config::default()
        };
        let (worker, store) = Worker::new(MemoryStore::new(), &config.limits).unwrap();
        self.next_request += 1;
        let seed = self.next_request * 1000;
        let node =
            Node::new(config, Restored { log, store, ..Restored::default() }, seed, self.now)
                .unwrap();
        Member::new(node, worker)
    }

    /// Restarts a member from this WAL state. Its connections break.
    fn expects_again(&mut self, place: usize, join: &[usize], log: Recovered) {
        self.break_links(|_, _| true);
        self.members[place] = self.expects(place, join, log);
    }

    fn cluster_of(&self, place: usize) -> Option<(crate::ids::ClusterId, usize)> {
        let genesis = self.members[place].node.view().genesis();
        genesis.map(|genesis| (genesis.cluster, genesis.members.len()))
    }

    /// The genesis that a member holds or is writing.
    fn held(&self, place: usize) -> Option<Genesis> {
        self.members[place].node.formation.proposal().cloned()
    }

    /// The state that a member without a cluster would recover from its WAL.
    fn unborn_log_of(&self, place: usize) -> Recovered {
        let node = &self.members[place].node;
        assert!(node.cluster.genesis().is_none());
        let held = self.held(place);
        let (birth, boot, earlier) = (
            node.formation.start().birth,
            node.formation.start().boot,
            node.formation.start().earlier.clone(),
        );
        Recovered { birth, genesis: held, boot, earlier, ..Recovered::default() }
    }

    #[track_caller]
    fn assert_one_cluster(&mut self, of: usize) {
        let cluster = self.cluster_of(0);
        assert_eq!(cluster.map(|(_, founders)| founders), Some(3));
        for place in 0..of {
            assert_eq!(self.cluster_of(place), cluster, "member {place}");
            assert_eq!(self.members[place].halt, None);
        }
        self.call(0, put("k", "v")).unwrap();
        for place in 0..of {
            let value = self.call(place, get("k")).unwrap();
            assert!(matches!(&value, Reply::Value(Some((value, _))) if value == "v"), "{value:?}");
        }
    }
}

impl Cluster {
    /// Runs one turn of every member, then advances the clock by `time` and wakes all members.
    fn step(&mut self, time: Duration) {
        self.turn();
        self.now.instant = self.now.instant + time;
        for member in &mut self.members {
            member.node.handle(self.now, Input::Wakeup);
        }
    }

    /// Runs turns until the condition holds.
    #[track_caller]
    fn until(&mut self, is: impl Fn(&Self) -> bool) {
        for _ in 0..1000 {
            if is(self) {
                return;
            }
            self.step(Duration::from_millis(5));
        }
        panic!("the condition never became true");
    }
}

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn three_members_discover_each_other_and_bootstrap_one_cluster() {
    for join in [&[0, 1, 2][..], &[0], &[1, 2]] {
        let mut cluster = expecting(3, join);
        cluster.run(SECOND * 5);
        cluster.assert_one_cluster(3);
        let is_reported = cluster.members[1].events.iter().any(|event| {
            matches!(event, Event::Gathering { found, expect: 3, missing: None } if found.len() == 3)
        });
        assert!(is_reported, "the discovered members are reported");
    }
}

/// A proposer that returns on an old copy of its data directory has forgotten its proposal,
/// although the proposal may have been committed. The members that accepted the proposal refuse the
/// proposer, even after those members restart.
#[test]
fn a_proposer_on_a_copy_voids_nothing() {
    for restarts in [false, true] {
        let mut cluster = expecting(3, &[0, 1, 2]);
        // Let each member complete its first WAL write, because a member does not dial before that
        // write. Then stall all disks.
        cluster.until(|cluster| {
            cluster.members.iter().all(|member| member.node.wal.stored() > LogSeq(0))
        });
        for member in &mut cluster.members {
            member.disk_stalls = true;
        }
        let holder = |cluster: &Cluster| (0..3).find(|&place| cluster.held(place).is_some());
        cluster.until(|cluster| holder(cluster).is_some());
        let proposer = holder(&cluster).expect("checked above");
        cluster.members[proposer].disk_stalls = false;
        let other = (proposer + 1) % 3;
        cluster.until(|cluster| cluster.held(other).is_some());
        cluster.step(Duration::ZERO);
        let genesis = cluster.held(other).expect("checked above");
        assert_eq!(genesis.proposer(), cluster.members[proposer].node.me());
        let node = &cluster.members[proposer].node;
        let (start, copy) = (
            node.formation.start().boot,
            Recovered { birth: node.formation.start().birth, ..Recovered::default() },
        );
        if restarts {
            let mut log = cluster.unborn_log_of(other);
            let records = cluster.members[other].appended.iter().flat_map(|batch| &batch.records);
            log.peers = records
                .filter_map(|record| match record {
                    Record::PeerBoot { member, boot } => Some((*member, *boot)),
                    _ => None,
                })
                .collect();
            assert_eq!(log.peers.get(&genesis.proposer()), Some(&start));
            cluster.expects_again(other, &[0, 1, 2], log);
        }
        for member in &mut cluster.members {
            member.disk_stalls = false;
        }
        cluster.expects_again(proposer, &[0, 1, 2], copy);
        cluster.run(SECOND * 5);
        let halt = &cluster.members[proposer].halt;
        assert!(matches!(halt, Some(Halt::RolledBack { .. })), "{halt:?}");
        assert_eq!(cluster.held(other).as_ref(), Some(&genesis));
    }
}

/// If an initial member is disconnected when the genesis is persisted, that member's start counter
/// (which numbers its process runs) is taken from its next handshake. A counter that was seen
/// earlier, from a copy of that member's data directory, is discarded.
#[test]
fn an_earlier_start_of_a_disconnected_member_does_not_count() {
    let mut cluster = expecting(3, &[0, 1, 2]);
    cluster.until(|cluster| cluster.held(0).is_some());
    let genesis = cluster.held(0).expect("checked above");
    let ids: Vec<MemberId> = cluster.members.iter().map(|member| member.node.me()).collect();
    let (now, node) = (cluster.now.instant, &mut cluster.members[0].node);
    let conn = node.peers.links().conn_of(ids[1]).expect("the members are connected");
    node.on_disconnected(now, conn);
    let stray = Boot(7 << 32);
    node.peers.note_start(ids[1], stray);
    node.peers.note_start(ids[2], stray);
    node.form(now, |it, cx| it.on_discovery_step(cx, Step::Hold(genesis)));
    let seen = node
        .peers
        .links()
        .boot_of(node.peers.links().conn_of(ids[2]).expect("the members are connected"));
    assert_eq!(
        (node.peers.starts().get(&ids[1]), node.peers.starts().get(&ids[2])),
        (None, Some(&seen))
    );
}

/// An initial member sends the genesis to a client only once the genesis is durable.
#[test]
fn a_client_learns_of_a_cluster_when_its_member_has_it_durably() {
    let mut cluster = expecting(3, &[0, 1, 2]);
    cluster.until(|cluster| cluster.held(0).is_some());
    cluster.until(|cluster| cluster.members[0].appended.is_empty());
    cluster.members[0].disk_stalls = true;
    let client = cluster.client("m0", Config::default());
    cluster.run(SECOND * 5);
    assert!(cluster.cluster_of(0).is_some(), "the genesis is being persisted");
    assert_eq!(cluster.cluster_of(client), None);
    cluster.members[0].disk_stalls = false;
    cluster.run(SECOND * 10);
    assert_eq!(cluster.cluster_of(client), cluster.cluster_of(0));
}

/// A joining member sends the genesis to a peer in discovery only once the genesis is durable.
#[test]
fn a_member_passes_on_the_genesis_only_once_it_is_durable() {
    let mut cluster = expecting(3, &[0, 1, 2]);
    cluster.run(SECOND * 5);
    let joiner = cluster.join("m3");
    // The joining member starts dialling once its first WAL batch is durable.
    cluster.until(|cluster| cluster.net.dials.contains_key("nobody"));
    cluster.until(|cluster| cluster.members[joiner].appended.is_empty());
    cluster.members[joiner].disk_stalls = true;
    let seeker = cluster.expects(4, &[joiner], Recovered::default());
    cluster.members.push(seeker);
    let client = cluster.client("m3", Config::default());
    cluster.run(SECOND * 5);
    assert!(cluster.cluster_of(joiner).is_some(), "the genesis is being persisted");
    assert_eq!((cluster.cluster_of(4), cluster.cluster_of(client)), (None, None));
    cluster.members[joiner].disk_stalls = false;
    cluster.run(SECOND * 10);
    for place in [4, client] {
        assert_eq!(cluster.cluster_of(place), cluster.cluster_of(0));
    }
}

/// Later members join the existing cluster, even if they are numerous enough to bootstrap their own
/// cluster. A member that lost its disk also joins.
#[test]
fn later_members_join() {
    let mut cluster = expecting(2, &[0, 1, 2]);
    cluster.run(SECOND * 60);
    assert_eq!(
        (cluster.cluster_of(0), cluster.cluster_of(1)),
        (None, None),
        "one member is missing"
    );
    let third = cluster.expects(2, &[0, 1, 2], Recovered::default());
    cluster.members.push(third);
    cluster.run(SECOND * 5);
    cluster.assert_one_cluster(3);

    for place in 3..6 {
        let member = cluster.expects(place, &[0, 1, 2], Recovered::default());
        cluster.members.push(member);
    }
    cluster.run(SECOND * 20);
    cluster.assert_one_cluster(6);

    cluster.expects_again(1, &[0, 1, 2], Recovered::default());
    cluster.run(SECOND * 30);
    cluster.assert_one_cluster(6);
    let table = cluster.members[0].node.view().directory().unwrap().clone();
    let me = cluster.members[1].node.view().me();
    assert_eq!(table.member(me).map(|member| member.name.as_str()), Some("m1"));
    assert_eq!(table.members.len(), 6, "the new member replaced the lost one");
}

/// All members lose power at each step of bootstrap, and continue from their durable state.
#[test]
fn a_crash_at_any_moment_only_delays_bootstrap() {
    for turns in (0..36).step_by(3) {
        let mut cluster = expecting(3, &[0, 1, 2]);
        // Run until all members are connected, then step one turn at a time.
        cluster.run(Duration::from_millis(60));
        for _ in 0..turns {
            cluster.step(Duration::from_millis(20));
        }
        if (0..3).all(|place| cluster.cluster_of(place).is_none()) {
            for place in 0..3 {
                let log = cluster.unborn_log_of(place);
                cluster.expects_again(place, &[0, 1, 2], log);
            }
        }
        cluster.run(SECOND * 30);
        cluster.assert_one_cluster(3);
    }
}

/// An initial member keeps its id after a restart, even without `join` addresses. A restart with a
/// `members` list is refused.
#[test]
fn initial_members_restart() {
    let mut cluster = expecting(3, &[0, 1, 2]);
    cluster.run(SECOND * 5);
    let before = cluster.members[1].node.view().me();
    let log = cluster.log_of(1);
    cluster.expects_again(1, &[], log.clone());
    cluster.run(SECOND * 5);
    assert_eq!(cluster.members[1].node.view().me(), before);
    assert_eq!(cluster.cluster_of(1), cluster.cluster_of(0));
    assert!(cluster.members.iter().all(|member| member.halt.is_none()));

    let config = Config { members: alloc::vec![("m1".into(), "m1".into())], ..Config::default() };
    let config = Config { name: "m1".into(), shards: 4, ..config };
    let restored = Restored { log, ..Restored::default() };
    let refused = Node::new(config, restored, 1, cluster.now).unwrap_err();
    assert!(matches!(&refused, StartError::Config(e) if e.field == "members"), "{refused}");
}

/// If two members expect different numbers of initial members, at least one halts. A member that
/// only joins keeps waiting.
#[test]
fn all_must_expect_the_same() {
    let mut cluster = expecting(3, &[0, 1, 2]);
    for (place, expect) in [(1, Some(4)), (2, None)] {
        let mut config = cluster.members[place].node.config.clone();
        config.expect = expect;
        let (worker, store) = Worker::new(MemoryStore::new(), &config.limits).unwrap();
        let restored = Restored { store, ..Restored::default() };
        let node = Node::new(config, restored, 7, cluster.now).unwrap();
        cluster.members[place] = Member::new(node, worker);
    }
    cluster.run(SECOND * 10);
    let halts: Vec<Option<Halt>> = cluster.members.iter().map(|m| m.halt.clone()).collect();
    assert!(halts[..2].contains(&Some(Halt::Agreement)), "{halts:?}");
    assert_eq!(halts[2], None);
    assert!((0..3).all(|place| cluster.cluster_of(place).is_none()));
}

#[test]
fn expectations_that_cannot_be_met_are_refused() {
    let good = Config { expect: Some(2), address: "m0".into(), ..Config::default() };
    let limits = crate::config::Limits { members: 1, ..good.limits.clone() };
    let named = alloc::vec![("one".to_string(), "m0".to_string())];
    let wrong = [
        ("expect", Config { expect: Some(0), ..good.clone() }),
        ("expect", Config { expect: Some(256), ..good.clone() }),
        ("expect", Config { members: named, ..good.clone() }),
        ("address", Config { address: String::new(), ..good.clone() }),
        ("expect", Config { limits, ..good.clone() }),
    ];
    let now = Now { instant: Instant(1), wall_ms: 0 };
    assert!(Node::new(good, Restored::default(), 1, now).is_ok());
    for (field, config) in wrong {
        let error = Node::new(config, Restored::default(), 1, now).unwrap_err();
        assert!(matches!(&error, StartError::Config(e) if e.field == field), "{field}: {error}");
    }
}

#[test]
fn a_member_that_finds_a_cluster_accepts_any_number_of_addresses() {
    let mut cluster = expecting(3, &[0, 1, 2]);
    cluster.run(SECOND * 5);
    let fourth = cluster.expects(3, &[0, 1, 2, 3, 4], Recovered::default());
    cluster.members.push(fourth);
    cluster.run(SECOND * 10);
    cluster.assert_one_cluster(4);
}

#[test]
fn the_conditions_of_a_bootstrap_do_not_apply_to_a_member_that_has_a_cluster() {
    let mut cluster = expecting(3, &[0, 1, 2]);
    cluster.run(SECOND * 5);
    let before = cluster.members[0].node.config.clone();
    let join = ["m0", "m1", "m2", "m3"].map(String::from).into();
    let changed = [
        Config { join, ..before.clone() },
        Config { expect: Some(1), ..before.clone() },
        Config {
            expect: Some(5),
            limits: crate::config::Limits { members: 3, ..before.limits.clone() },
            ..before.clone()
        },
        Config { shards: 7, replication: 1, ..before },
    ];
    for config in changed {
        let restored = Restored { log: cluster.log_of(0), ..Restored::default() };
        Node::new(config, restored, 1, cluster.now).unwrap();
    }
}

/// The address that has not answered may belong to a cluster that exists.
#[test]
fn a_bootstrap_waits_for_every_address_and_includes_its_member() {
    let mut cluster = expecting(3, &[0, 1, 2, 3]);
    cluster.run(SECOND * 10);
    assert!((0..3).all(|place| cluster.cluster_of(place).is_none()));

    let fourth = cluster.expects(3, &[0, 1, 2, 3], Recovered::default());
    cluster.members.push(fourth);
    cluster.run(SECOND * 10);
    let (id, _) = cluster.cluster_of(0).unwrap();
    assert!((0..4).all(|place| cluster.cluster_of(place) == Some((id, 4))));
}

/// Discovery messages with invalid addresses are dropped, and the number of addresses learned from
/// peers is limited.
#[test]
fn introductions_are_bounded() {
    let mut cluster = expecting(2, &[0, 1]);
    cluster.run(SECOND * 2);
    let from = cluster.members[1].node.view().me();
    let node = &mut cluster.members[0].node;
    let conn = node.peers.links().conn_of(from).unwrap();
    let before = node.formation.introduced();
    for address in ["x\n".to_string(), "x".repeat(256)] {
        let others = alloc::vec![(MemberId(9), address)];
        let message = Message::Gather(Box::new(Gather { others, ..Gather::default() }));
        node.handle(cluster.now, Input::Message { conn, message });
    }
    assert_eq!((node.formation.introduced(), node.peers.faults()), (before, 2));
    let others = (0..2000).map(|k| (MemberId(k), alloc::format!("x{k}"))).collect();
    let message = Message::Gather(Box::new(Gather { others, ..Gather::default() }));
    node.handle(cluster.now, Input::Message { conn, message });
    assert_eq!(node.formation.introduced(), crate::bounded::MEMBERS_MAX);
}
