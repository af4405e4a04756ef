//! Initial members, and the former peers that dial them after they have lost their data.

use super::registry::settings;
use super::*;

/// A cluster that has grown from its first member, and holds the key `k`.
fn grown() -> Cluster {
    let mut cluster = Cluster::alone();
    cluster.join("m1");
    cluster.join("m2");
    cluster.run(Duration::from_secs(10));
    cluster.call(1, put("k", "old")).unwrap();
    cluster
}

/// The usual settings of the first member.
fn first() -> Config {
    let (name, address) = ("m0".to_string(), "m0".to_string());
    Config { name, address, gossip: Some(datagram_address(0)), ..settings() }
}

impl Cluster {
    /// Starts the first member from this WAL, with an empty store.
    fn start_first(&mut self, config: Config, log: Recovered) {
        let member = self.restored_member(config, log);
        self.replace(0, member);
    }

    fn restored_member(&mut self, config: Config, log: Recovered) -> Member {
        let (worker, store) = Worker::new(MemoryStore::new(), &config.limits).unwrap();
        self.next_request += 1;
        let restored = Restored { log, store, ..Restored::default() };
        let node = Node::new(config, restored, 500 + self.next_request, self.now).unwrap();
        Member::new(node, worker)
    }

    /// Starts the first member without data, and lets it bootstrap before any peer reaches it.
    fn start_first_unnoticed(&mut self, config: Config) {
        self.net.isolated.insert(0);
        self.start_first(config, Recovered::default());
        self.run(Duration::from_secs(5));
        assert!(self.has_come_up(0));
        self.net.isolated.clear();
    }

    /// What the first member would recover of its identity and its peers.
    fn first_log(&self) -> Recovered {
        let mut log = self.log_of(0);
        for record in self.members[0].stored.iter().flat_map(|batch| &batch.records) {
            if let Record::PeerBoot { member, boot } = record {
                log.peers.insert(*member, *boot);
            }
        }
        log
    }

    fn has_come_up(&self, member: usize) -> bool {
        self.members[member].events.iter().any(|event| matches!(event, Event::Up { .. }))
    }

    fn halt_for_old_cluster(&self) -> Option<Halt> {
        let theirs = self.members[1].node.cluster.genesis()?.cluster;
        let own = self.members[0].node.cluster.confirmed_genesis().map(|it| it.cluster);
        Some(Halt::OtherCluster { theirs, own })
    }
}

#[test]
fn a_wiped_first_member_halts_before_it_bootstraps() {
    let listed = Config { members: alloc::vec![("m0".into(), "m0".into())], ..first() };
    for config in [first(), listed] {
        // The peers' backoff has grown to its limit, and the start falls anywhere within it.
        for offset in (0..1000).step_by(250) {
            let mut cluster = grown();
            cluster.cut_off(0);
            cluster.run(Duration::from_millis(10_000 + offset));
            cluster.net.isolated.clear();

            cluster.start_first(config.clone(), Recovered::default());
            cluster.run(Duration::from_secs(2));

            assert_eq!(cluster.members[0].halt, cluster.halt_for_old_cluster());
            assert_eq!(cluster.members[0].node.cluster.genesis(), None);
            cluster.assert_reads(1, "old");
        }
    }
}

#[test]
fn a_wiped_member_that_expects_only_itself_joins_its_old_cluster() {
    let mut cluster = grown();
    cluster.start_first(Config { expect: Some(1), ..first() }, Recovered::default());
    cluster.run(Duration::from_secs(10));

    assert_eq!(cluster.members[0].halt, None);
    cluster.assert_reads(0, "old");
}

#[test]
fn former_peers_that_arrive_late_halt_the_second_cluster() {
    for config in [first(), Config { expect: Some(1), ..first() }] {
        let mut cluster = grown();
        cluster.start_first_unnoticed(config);
        cluster.run(Duration::from_secs(2));

        assert_eq!(cluster.members[0].halt, cluster.halt_for_old_cluster());
    }
}

/// A member with a slow disk would otherwise serve the second cluster while the dials continue.
#[test]
fn further_dials_do_not_postpone_the_halt() {
    let mut cluster = grown();
    cluster.start_first_unnoticed(first());
    cluster.members[0].disk_stalls = true;
    cluster.run(Duration::from_secs(3));

    let is_of_dial = |record: &Record| matches!(record, Record::PeerBoot { .. });
    let Member { appended, inputs, .. } = &mut cluster.members[0];
    let batch = appended.iter().find(|batch| batch.records.iter().any(is_of_dial)).unwrap();
    inputs.push_back(Input::Stored { upto: batch.seq });
    cluster.settle();

    assert_eq!(cluster.members[0].halt, cluster.halt_for_old_cluster());
}

#[test]
fn a_restart_after_the_halt_does_not_come_up_beside_the_old_members() {
    let mut cluster = grown();
    cluster.start_first_unnoticed(first());
    cluster.run(Duration::from_secs(2));

    for _ in 0..3 {
        cluster.start_first(first(), cluster.first_log());
        cluster.run(Duration::from_secs(2));
        assert_eq!(cluster.members[0].halt, cluster.halt_for_old_cluster());
        assert!(!cluster.has_come_up(0));
    }

    cluster.net.isolated.extend([1, 2]);
    cluster.start_first(first(), cluster.first_log());
    cluster.run(Duration::from_secs(2));
    assert!(cluster.has_come_up(0), "the old members have stopped");

    cluster.start_first(first(), cluster.first_log());
    cluster.settle();
    assert!(cluster.has_come_up(0), "only the start after a halt waits");
}

#[test]
fn a_new_cluster_that_has_grown_keeps_serving() {
    let mut cluster = grown();
    cluster.net.aside.extend([0, 3]);
    cluster.start_first(first(), Recovered::default());
    cluster.join("m3");
    cluster.run(Duration::from_secs(10));

    cluster.net.aside.clear();
    cluster.call(0, put("k", "new")).unwrap();

    assert_eq!(cluster.members[0].halt, None);
    cluster.assert_reads(3, "new");
}

#[test]
fn old_clients_and_other_names_stop_nothing() {
    let mut cluster = Cluster::alone();
    let client = cluster.client("m0", settings());
    cluster.run(Duration::from_secs(1));
    cluster.call(client, put("k", "old")).unwrap();
    cluster.start_first(first(), Recovered::default());
    cluster.run(Duration::from_secs(5));
    assert!(cluster.has_come_up(0));
    assert_eq!(cluster.members[0].halt, None);

    let mut cluster = grown();
    cluster.start_first(Config { cluster: "other".into(), ..first() }, Recovered::default());
    cluster.run(Duration::from_secs(5));
    assert!(cluster.has_come_up(0));
    assert_eq!(cluster.members[0].halt, None);
}

#[test]
fn a_restored_cluster_keeps_serving_beside_old_members() {
    let mut cluster = grown();
    let mut log = Recovered { birth: 7, founded: true, ..Recovered::default() };
    let mut genesis = cluster.members[0].node.cluster.genesis().unwrap().clone();
    genesis.cluster.0 += 1;
    let founder = &mut genesis.members[0];
    (founder.id, founder.birth, founder.address) = (MemberId::joiner(7), 7, String::new());
    log.genesis = Some(genesis);

    cluster.start_first(first(), log);
    cluster.run(Duration::from_secs(5));

    let is_refusal = |event: &Event| matches!(event, Event::PeerRefused { by_us: true, .. });
    assert!(cluster.members[0].events.iter().any(is_refusal));
    assert_eq!(cluster.members[0].halt, None);
}

#[test]
fn a_member_that_has_joined_a_restored_cluster_dials_join() {
    let mut cluster = grown();
    let mut log = cluster.log_of(1);
    let founder = &mut log.genesis.as_mut().unwrap().members[0];
    (founder.id, founder.birth, founder.address) = (MemberId::joiner(7), 7, String::new());
    let (name, address) = ("m1".to_string(), "m1".to_string());
    let join = alloc::vec!["elsewhere".to_string()];
    let config = Config { name, address, join, gossip: Some(datagram_address(1)), ..settings() };

    cluster.net.isolated.insert(1);
    let member = cluster.restored_member(config, log);
    cluster.replace(1, member);
    cluster.run(Duration::from_secs(1));

    assert!(cluster.net.dials.contains_key("elsewhere"), "{:?}", cluster.net.dials);
}

#[test]
fn a_member_without_a_known_address_bootstraps_at_once() {
    let mut cluster = Cluster::start(1);
    cluster.start_first(settings(), Recovered::default());
    cluster.settle();
    assert!(cluster.has_come_up(0));

    let mut cluster = grown();
    cluster.start_first(first(), Recovered::default());
    cluster.members[0].node.expect_former_peers(false);
    cluster.settle();
    assert!(cluster.has_come_up(0));
    cluster.run(Duration::from_secs(5));
    assert_eq!(cluster.members[0].halt, None);
}

#[test]
fn a_member_that_joins_during_the_wait_is_not_refused() {
    let mut cluster = Cluster::start(1);
    cluster.start_first(first(), Recovered::default());
    let new = cluster.join("m1");
    cluster.run(Duration::from_secs(3));

    assert!(cluster.has_come_up(new));
    let mut events = cluster.members.iter().flat_map(|member| &member.events);
    assert!(!events.any(|event| matches!(event, Event::PeerRefused { .. })));
}

#[test]
fn a_stray_join_of_another_sole_member_stops_nothing() {
    for is_restored in [false, true] {
        let mut cluster = Cluster::alone();
        cluster.call(0, put("k", "old")).unwrap();
        let mut genesis = cluster.members[0].node.cluster.genesis().unwrap().clone();
        genesis.cluster.0 += 1;
        let founder = &mut genesis.members[0];
        (founder.name, founder.birth, founder.address) = ("m1".into(), 7, String::new());
        if is_restored {
            founder.id = MemberId::joiner(7);
        }
        let genesis = Some(genesis);
        let log = Recovered { birth: 7, founded: true, genesis, ..Recovered::default() };
        let (name, address, join) = ("m1".into(), "m1".into(), alloc::vec!["m0".into()]);
        let config = Config { name, address, join, ..settings() };

        let stray = cluster.restored_member(config, log);
        cluster.members.push(stray);
        cluster.run(Duration::from_secs(5));

        let is_refusal = |event: &Event| matches!(event, Event::PeerRefused { .. });
        assert_eq!(cluster.members[0].events.iter().any(is_refusal), !is_restored);
        assert_eq!(cluster.members[0].halt, None);
        cluster.assert_reads(0, "old");
    }
}

#[test]
fn a_client_soon_knows_that_another_cluster_has_the_addresses_of_its_members() {
    let mut cluster = Cluster::alone();
    let client = cluster.client("m0", settings());
    cluster.run(Duration::from_secs(2));
    assert!(!cluster.members[client].node.is_replaced(cluster.now.instant));

    cluster.start_first_unnoticed(first());
    cluster.run(Duration::from_secs(5));

    assert!(cluster.members[client].node.is_replaced(cluster.now.instant));
}

/// The address is not a seed, and the other two members may return.
#[test]
fn another_cluster_at_one_of_three_addresses_is_not_a_replacement() {
    let mut cluster = grown();
    let client = cluster.client("m0", settings());
    cluster.run(Duration::from_secs(2));

    cluster.net.isolated.extend([0, 1]);
    let config = Config { name: "m2".into(), address: "m2".into(), ..settings() };
    let other = cluster.restored_member(config, Recovered::default());
    cluster.replace(2, other);
    cluster.run(Duration::from_secs(30));

    let Member { node, events, .. } = &cluster.members[client];
    assert!(events.iter().any(|event| matches!(event, Event::PeerRefused { .. })));
    assert!(!node.is_replaced(cluster.now.instant));
}

#[test]
fn a_client_that_expects_a_cluster_accepts_no_other() {
    let mut cluster = Cluster::alone();
    let found = cluster.members[0].node.cluster.genesis().unwrap().cluster;
    let expected = crate::ids::ClusterId(found.0 ^ 1);
    let client = cluster.client("m0", settings());
    cluster.members[client].node.expect_cluster(expected);
    cluster.run(Duration::from_secs(5));
    assert!(!cluster.has_come_up(client));

    cluster.members[client].node.expect_cluster(found);
    cluster.run(Duration::from_secs(2));
    assert!(cluster.has_come_up(client));

    cluster.members[client].node.expect_cluster(expected);
    cluster.settle();
    assert_eq!(cluster.members[client].halt, Some(Halt::WrongCluster { expected, found }));
}

#[test]
fn a_member_ignores_an_expected_cluster() {
    let mut cluster = Cluster::alone();
    let own = cluster.members[0].node.cluster.genesis().unwrap().cluster;
    cluster.members[0].node.expect_cluster(crate::ids::ClusterId(own.0 ^ 1));
    cluster.settle();
    assert_eq!(cluster.members[0].halt, None);
}

/// The settings of one of the initial members `m0` and `m1`, by a list or by peer discovery.
fn of_two(place: usize, discovers: bool) -> Config {
    let names = ["m0", "m1"].map(String::from);
    let listed = Config { timers: settings().timers, ..config(&names, &names[place]) };
    if !discovers {
        return listed;
    }
    let (address, join) = (names[place].clone(), names.into());
    Config { members: Vec::new(), address, join, expect: Some(2), ..listed }
}

impl Cluster {
    /// Starts one of two initial members without data.
    fn start_of_two(&mut self, place: usize, discovers: bool) {
        let mut member = self.restored_member(of_two(place, discovers), Recovered::default());
        member.node.expect_former_peers(true);
        match place < self.members.len() {
            true => self.replace(place, member),
            false => self.members.push(member),
        }
    }

    /// A cluster that has grown from two members to five, and holds the key `k`.
    fn grown_from_two(discovers: bool) -> Self {
        let mut cluster = Self::start(0);
        (0..2).for_each(|place| cluster.start_of_two(place, discovers));
        cluster.run(Duration::from_secs(3));
        for name in ["m2", "m3", "m4"] {
            cluster.join(name);
        }
        cluster.run(Duration::from_secs(5));
        cluster.call(2, Action::SetReplication { replicas: 5 }).unwrap();
        cluster.call(2, put("k", "old")).unwrap();
        cluster
    }

    fn has_yielded(&self, member: usize) -> bool {
        matches!(self.members[member].halt, Some(Halt::OtherCluster { .. }))
    }
}

#[test]
fn a_wiped_list_of_two_bootstraps_nothing_beside_its_former_peers() {
    for delay in [0, 700, 5000] {
        let mut cluster = Cluster::grown_from_two(false);
        cluster.cut_off(1);
        cluster.start_of_two(0, false);
        cluster.run(Duration::from_millis(delay));
        cluster.net.isolated.clear();
        cluster.start_of_two(1, false);
        cluster.run(Duration::from_secs(5));

        assert!(cluster.has_yielded(0), "{:?}", cluster.members[0].halt);
        assert!(!cluster.has_come_up(0) && !cluster.has_come_up(1));
        cluster.assert_reads(2, "old");
    }
}

#[test]
fn one_wiped_member_of_a_list_is_still_refused_as_wiped() {
    for place in 0..2 {
        let mut cluster = Cluster::grown_from_two(false);
        cluster.start_of_two(place, false);
        cluster.run(Duration::from_secs(5));
        assert_eq!(cluster.members[place].halt, Some(Halt::Wiped));
    }
}

#[test]
fn wiped_members_that_discover_each_other_join_their_old_cluster() {
    let mut cluster = Cluster::grown_from_two(true);
    (0..2).for_each(|place| cluster.cut_off(place));
    cluster.run(Duration::from_secs(10));
    cluster.net.isolated.clear();
    for place in 0..2 {
        // `replace` would break the other links too, and so end the former peers' backoff.
        let mut member = cluster.restored_member(of_two(place, true), Recovered::default());
        member.node.expect_former_peers(true);
        cluster.members[place] = member;
    }
    cluster.run(Duration::from_secs(10));

    (0..2).for_each(|place| cluster.assert_reads(place, "old"));
}

#[test]
fn late_former_peers_halt_the_cluster_of_a_list_only_while_it_is_new() {
    for (seconds, yields) in [(5, true), (610, false)] {
        let mut cluster = Cluster::grown_from_two(false);
        cluster.net.aside.extend([0, 1]);
        (0..2).for_each(|place| cluster.start_of_two(place, false));
        cluster.run(Duration::from_secs(seconds));
        assert!(cluster.has_come_up(0) && cluster.has_come_up(1));

        cluster.net.aside.clear();
        cluster.run(Duration::from_secs(3));
        assert_eq!([0, 1].map(|place| cluster.has_yielded(place)), [yields; 2]);
    }
}

#[test]
fn a_listed_member_that_restarts_after_the_halt_halts_again() {
    let mut cluster = Cluster::grown_from_two(false);
    cluster.net.aside.extend([0, 1]);
    (0..2).for_each(|place| cluster.start_of_two(place, false));
    cluster.run(Duration::from_secs(5));
    cluster.net.aside.clear();
    cluster.run(Duration::from_secs(3));
    assert!(cluster.has_yielded(0));

    cluster.start_first(of_two(0, false), cluster.first_log());
    cluster.members[0].node.expect_former_peers(true);
    cluster.run(Duration::from_secs(3));
    assert!(cluster.has_yielded(0) && !cluster.has_come_up(0));
}

#[test]
fn a_list_bootstraps_once_the_former_peers_have_stopped() {
    let mut cluster = Cluster::grown_from_two(false);
    cluster.cut_off(1);
    cluster.start_of_two(0, false);
    cluster.run(Duration::from_secs(3));

    cluster.net.isolated = [2, 3, 4].into();
    cluster.cut_off(1);
    cluster.run(Duration::from_secs(3));
    cluster.net.isolated.remove(&1);
    cluster.start_of_two(1, false);
    cluster.run(Duration::from_secs(3));
    assert!(cluster.has_come_up(0) && cluster.has_come_up(1));
}

/// The former peers may dial only the member that starts last.
#[test]
fn each_initial_member_waits_once_from_its_own_start() {
    for discovers in [false, true] {
        let mut cluster = Cluster::start(0);
        cluster.start_of_two(0, discovers);
        cluster.run(Duration::from_secs(5));

        cluster.start_of_two(1, discovers);
        cluster.run(Duration::from_millis(1200));
        assert!(!cluster.has_come_up(0) && !cluster.has_come_up(1));
        cluster.run(Duration::from_millis(600));
        assert!(cluster.has_come_up(0) && cluster.has_come_up(1));
    }
}
