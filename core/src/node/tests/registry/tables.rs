//! The validation of registry tables, and the tracking of unregistered members. A *start* is one
//! run of a member on its data directory.

use super::*;
use crate::wire::message::Refusal;

/// A registry controller that was deposed and leads again must not mistake the reply to an earlier
/// write for the reply to its current write. Otherwise it would adopt a table that was never
/// written.
#[test]
fn a_stale_reply_is_not_taken_for_the_current_write() {
    let mut cluster = Cluster::start(4);
    cluster.run(Duration::from_secs(30));
    let leader = cluster.leaders(GroupId::DIRECTORY)[0];
    let others: Vec<usize> = (0..4).filter(|&member| member != leader).collect();
    for &other in &others {
        cluster.members[other].disk_stalls = true;
    }
    let leaves = |cluster: &mut Cluster, member: usize| {
        let change = Change::Leave { member: cluster.id(member), force: false };
        let node = &mut cluster.members[leader].node;
        node.controller.director_mut().ask(change);
        cluster.settle();
    };
    leaves(&mut cluster, others[0]);
    cluster.members[leader].node.controller.director_mut().on_lead(None);
    cluster.run(Duration::from_millis(150));
    leaves(&mut cluster, others[1]);
    for &other in &others {
        cluster.members[other].disk_stalls = false;
        let last = cluster.members[other].appended.last().map(|batch| batch.seq);
        let stored = last.map(|upto| Input::Stored { upto });
        cluster.members[other].inputs.extend(stored);
        cluster.members[other].appended.clear();
    }
    cluster.run(Duration::from_secs(10));
    let first = cluster.id(others[0]);
    let shows_first = |event: &Event| match event {
        Event::DirectoryChanged { table } => {
            table.member(first).is_some_and(|listed| listed.standing == Standing::Leaving)
        }
        _ => false,
    };
    let seen = cluster.members[leader].events.iter().any(shows_first);
    assert!(seen, "the controller adopted the stored table, not the unwritten one");
}

/// A registered member that lost its genesis in a crash ignores a table that arrives before the
/// genesis.
#[test]
fn a_table_before_the_genesis_is_ignored() {
    let mut cluster = Cluster::alone();
    let place = cluster.join("m1");
    cluster.net.isolated.insert(place);
    cluster.run(Duration::from_secs(1));
    let id = cluster.id(place);
    let mut table = Table::of_genesis(cluster.members[0].node.view().genesis().unwrap());
    let registration = Registration {
        id,
        name: "m1".to_string(),
        address: "m1".to_string(),
        birth: cluster.members[place].node.formation.start().birth,
        weight: 1,
    };
    table = table.with(&Change::Register(registration), 10, |_, _| false).unwrap().unwrap();
    let now = cluster.now.instant;
    cluster.members[place].node.on_peer_message(now, MemberId(1), Message::Table(table));
    cluster.net.isolated.clear();
    cluster.run(Duration::from_secs(10));
    assert!(cluster.members[place].events.iter().any(|event| matches!(event, Event::Up { .. })));
    assert_eq!(cluster.table(place), cluster.table(0));
}

/// A registration with an invalid name or an overlong address is rejected.
#[test]
fn names_and_addresses_are_bounded() {
    let mut cluster = Cluster::alone();
    let well = cluster.join("m1");
    let bad = cluster.join("m2");
    // No configuration allows this name, but another implementation could present it.
    cluster.members[bad].node.config.name = "\u{0}1".to_string();
    cluster.run(Duration::from_secs(10));
    assert!(cluster.table(0).member(cluster.id(well)).is_some());
    assert_eq!(cluster.table(0).member(cluster.id(bad)), None);
    let (now, id) = (cluster.now.instant, cluster.id(well));
    let address = "a".repeat(10 << 20);
    let message = Message::Register { address, weight: 1 };
    cluster.members[0].node.on_peer_message(now, id, message);
    cluster.run(Duration::from_secs(5));
    assert_eq!(cluster.table(0).member(id).unwrap().address, "m1");
    assert!(cluster.members[0].node.view().peer_faults() > 0);
}

/// A member records the latest start of an unregistered peer, and checks the peer's later
/// handshakes against that start.
#[test]
fn the_latest_start_of_an_unregistered_member_counts() {
    let mut cluster = Cluster::alone();
    cluster.join("m1");
    let connected_peer = cluster.join("m1");
    cluster.run(Duration::from_secs(5));
    let node = &cluster.members[connected_peer].node;
    let log = Recovered {
        birth: node.formation.start().birth,
        boot: node.formation.start().boot,
        ..Recovered::default()
    };
    cluster.rejoin(connected_peer, "m1", log);
    cluster.run(Duration::from_secs(5));
    let (id, boot) =
        (cluster.id(connected_peer), cluster.members[connected_peer].node.formation.start().boot);
    assert_eq!(boot.count(), 2);
    assert_eq!(cluster.members[0].node.peers.starts().get(&id), Some(&boot));
}

/// A former member that returns on a copy of its data directory is refused by peers that saw a
/// later start, even after those peers restart. On its original directory, the member is admitted.
#[test]
fn a_former_member_does_not_come_back_on_a_copy() {
    for is_rolled_back in [true, false] {
        let mut cluster = Cluster::alone();
        let second = cluster.join("m1");
        cluster.run(Duration::from_secs(5));
        let id = cluster.id(second);
        let copy = cluster.log_of(second);
        cluster.rejoin(second, "m1", copy.clone());
        cluster.run(Duration::from_secs(5));
        let left = cluster.log_of(second);
        cluster.members[second].node.leave(false);
        cluster.run(Duration::from_secs(20));
        assert!(cluster.table(0).member(id).is_none(), "the member has left");

        cluster.rejoin(second, "m1", if is_rolled_back { copy } else { left });
        cluster.run(Duration::from_secs(20));
        let halt = cluster.members[second].halt.clone();
        assert_eq!(matches!(halt, Some(Halt::RolledBack { .. })), is_rolled_back, "{halt:?}");
        assert_eq!(cluster.table(0).member(id).is_none(), is_rolled_back);
    }
}

/// A joining member records an initial member's start, even if it saw that start before it learned
/// the genesis. It then refuses a copy of the initial member's data directory that lacks this
/// start.
#[test]
fn a_new_member_tracks_the_start_of_the_peer_that_admitted_it() {
    let mut cluster = Cluster::alone();
    let founder = &cluster.members[0].node;
    let (id, boot, config) = (founder.me(), founder.formation.start().boot, founder.config.clone());
    let copy = Recovered { boot: Boot(0), ..cluster.log_of(0) };
    let newcomer = cluster.join("m1");
    while cluster.members[newcomer].node.wal.stored() == LogSeq(0) {
        cluster.turn();
    }
    cluster.members[newcomer].disk_stalls = true;
    cluster.run(Duration::from_secs(1));
    let records = cluster.members[newcomer].appended.iter().flat_map(|batch| &batch.records);
    let at = |expected: Record| records.clone().position(|record| *record == expected);
    let (start, belongs) = (at(Record::PeerBoot { member: id, boot }), at(Record::Founded));
    assert!(start.is_some() && start < belongs, "{start:?}, {belongs:?}");

    cluster.members[newcomer].disk_stalls = false;
    cluster.run(Duration::from_secs(1));
    let (worker, store) = Worker::new(MemoryStore::new(), &config.limits).unwrap();
    let node =
        Node::new(config, Restored { log: copy, store, ..Restored::default() }, 9, cluster.now)
            .unwrap();
    assert_eq!(node.formation.start().boot.count(), boot.count(), "the start counts are equal");
    cluster.replace(0, Member::new(node, worker));
    cluster.run(Duration::from_secs(5));
    assert_eq!(cluster.members[0].halt, Some(Halt::RolledBack { seen: boot }));
}

/// If another data directory has used an initial member's id, its starts are not attributed to that
/// member.
#[test]
fn starts_on_another_directory_do_not_count() {
    for (birth, counts) in [(0, true), (1, false)] {
        let mut cluster = Cluster::alone();
        let genesis = cluster.members[0].node.cluster.genesis().cloned().unwrap();
        let newcomer = cluster.join("m1");
        let (now, founder) = (cluster.now.instant, &genesis.members[0]);
        let node = &mut cluster.members[newcomer].node;
        let (member, boot) = (founder.id, Boot(7 << 32));
        let own = node.with_formation(now, |it, cx| it.identity(cx));
        let peer =
            crate::wire::message::Identity { member, birth: founder.birth ^ birth, boot, ..own };
        node.peers.note_admitted((&peer, 1), None, false, &mut node.wal);
        node.form(now, |it, cx| it.on_genesis(cx, member, genesis.clone()));
        assert_eq!(node.peers.starts().get(&founder.id), counts.then_some(&boot));
    }
}

/// All members may share one address list, so a member that dials itself reports nothing. If a
/// duplicate runs on a copy of the member's data directory, both processes report the conflict, and
/// the duplicate keeps dialling the member's address.
#[test]
fn a_member_that_dials_itself_is_no_twin() {
    let mut cluster = Cluster::alone();
    let second = cluster.join("m1");
    cluster.run(Duration::from_secs(5));
    assert!(cluster.net.dials["m1"] > 0, "its own address is in its list");
    let refused = |member: &Member| {
        let reason = |event: &Event| match event {
            Event::PeerRefused { reason, by_us, .. } => Some((reason.clone(), *by_us)),
            _ => None,
        };
        member.events.iter().filter_map(reason).collect::<Vec<_>>()
    };
    assert_eq!(refused(&cluster.members[second]), []);

    let log = cluster.log_of(second);
    let twin = cluster.join("m1");
    let config = Config { join: alloc::vec!["m1".to_string()], ..joining(twin, "m1") };
    let (worker, store) = Worker::new(MemoryStore::new(), &config.limits).unwrap();
    let node =
        Node::new(config, Restored { log, store, ..Restored::default() }, 9, cluster.now).unwrap();
    cluster.members[twin] = Member::new(node, worker);
    let dialled = cluster.net.dials["m1"];
    cluster.run(Duration::from_secs(5));
    assert!(refused(&cluster.members[twin]).contains(&(Refusal::Twin, false)));
    assert!(refused(&cluster.members[second]).contains(&(Refusal::Twin, true)));
    assert!(cluster.net.dials["m1"] > dialled + 2);
}

/// A table is accepted only from a member that is registered in that table or in the previous
/// table, and only if the table can belong to this cluster.
#[test]
fn a_table_is_accepted_only_from_members() {
    let mut cluster = Cluster::alone();
    cluster.join("m1");
    let connected_peer = cluster.join("m1");
    cluster.run(Duration::from_secs(10));
    let (now, me, connected_peer) =
        (cluster.now.instant, cluster.id(1), cluster.id(connected_peer));
    let node = &mut cluster.members[1].node;
    let table = node.cluster.table().cloned().unwrap();
    assert_eq!(table.member(connected_peer), None);
    let later = |by: u64| Table { version: table.version + by, ..table.clone() };
    let mut adopts = |from: MemberId, table: &Table| {
        let faults = node.peers.faults();
        node.on_peer_message(now, from, Message::Table(table.clone()));
        let is_taken = node.cluster.table() == Some(table);
        assert_ne!(is_taken, node.peers.faults() > faults, "either adopted or counted as a fault");
        is_taken
    };

    assert!(!adopts(connected_peer, &later(1)), "a member that is in neither table");
    assert!(adopts(MemberId(1), &later(1)), "an initial member");
    let listed = later(1).with(
        &Change::Register(Registration {
            id: connected_peer,
            name: "m2".to_string(),
            address: "m2".to_string(),
            birth: 1,
            weight: 1,
        }),
        10,
        |_, _| false,
    );
    let listed = listed.unwrap().unwrap();
    assert!(adopts(connected_peer, &listed), "a member that this table registers");
    let without = Table { version: listed.version + 1, ..table.clone() };
    assert!(adopts(connected_peer, &without), "a member that was registered until now");
    assert!(!adopts(connected_peer, &later(9)));

    let lacks_a_group = Table { groups: table.groups[1..].to_vec(), ..later(10) };
    assert!(!adopts(MemberId(1), &lacks_a_group));
    let mut has_another = later(10);
    has_another.groups.push(has_another.groups[1].clone());
    has_another.groups[5].group = GroupId(9);
    assert!(!adopts(MemberId(1), &has_another));
    let mut other_founder = later(10);
    other_founder.members[0].birth ^= 1;
    assert!(!adopts(MemberId(1), &other_founder));
    let used = crate::ids::ReplicaId(1);
    assert!(!adopts(MemberId(1), &Table { next_replica: used, ..later(10) }));
    assert!(table.member(me).is_some());
}

/// A member that does not lead the registry responds to a request with its table version, not the
/// whole table.
#[test]
fn a_follower_responds_to_a_change_with_its_table_version() {
    let mut cluster = Cluster::alone();
    cluster.join("m1");
    cluster.join("m2");
    cluster.run(Duration::from_secs(20));
    let leader = cluster.leaders(GroupId::DIRECTORY)[0];
    let (asked, asks) = ((leader + 1) % 3, (leader + 2) % 3);
    let (now, from) = (cluster.now, cluster.id(asks));
    let node = &mut cluster.members[asked].node;
    node.on_peer_message(now.instant, from, Message::Leave { force: false });
    let mut out = Outbox::new();
    node.flush(now, &mut out);
    let (conn, version) = (node.peers.links().conn_of(from).unwrap(), node.cluster.table_version());
    let reported = Output::Send { conn, message: Message::TableVersion(version) };
    assert!(out.outputs().contains(&reported));
    let is_table =
        |output: &&Output| matches!(output, Output::Send { message: Message::Table(_), .. });
    assert_eq!(out.outputs().iter().filter(is_table).count(), 0);
}

/// Tables that arrive in one batch of inputs share one WAL record. That record precedes the WAL
/// records of the resulting changes.
#[test]
fn a_batch_holds_one_table() {
    let mut cluster = Cluster::start(3);
    cluster.run(Duration::from_secs(10));
    let node = &mut cluster.members[0].node;
    let (me, group) = (node.me(), GroupId(1));
    let mut table = node.cluster.table().cloned().unwrap();
    // Each call of this closure returns a table that gives this member's replica a new id.
    let mut moves = |by: u64| {
        table.version += by;
        let assignment = &mut table.groups[1];
        let place = assignment.voters.iter().position(|voter| voter.member == me).unwrap();
        assignment.voters[place].id = table.next_replica;
        assignment.order = table.version;
        table.next_replica = table.next_replica.next();
        table.clone()
    };
    let now = cluster.now;
    for table in [moves(1), moves(1)] {
        node.on_peer_message(now.instant, MemberId(2), Message::Table(table));
    }
    node.on_dropped(now.instant, group);
    let mut out = Outbox::new();
    node.flush(now, &mut out);
    let batch = out.outputs().iter().find_map(|output| match output {
        Output::Append(batch) => Some(batch),
        _ => None,
    });
    let records: Vec<&Record> = batch.unwrap().records.iter().collect();
    let tables: Vec<&Record> =
        records.iter().copied().filter(|record| matches!(record, Record::Table(_))).collect();
    assert_eq!(tables, [&Record::Table(Box::new(table.clone()))]);
    let at = |expected: &Record| records.iter().position(|record| *record == expected).unwrap();
    let dropped = at(&Record::Dropped { group });
    let made = at(&Record::Replica { group, replica: table.groups[1].on_member(me).unwrap().id });
    assert!(at(tables[0]) < dropped && dropped < made);
}

/// Dropping a replica closes its snapshots, so that a queued snapshot of another group starts.
#[test]
fn a_dropped_replica_makes_room_for_other_snapshots() {
    use crate::ids::SnapshotId;

    let mut cluster = Cluster::alone();
    let node = &mut cluster.members[0].node;
    for number in 0..8 {
        node.replicas.transfers_mut().want_chunk(GroupId(1), SnapshotId(number), 0);
    }
    node.replicas.transfers_mut().want_chunk(GroupId(1), SnapshotId(98), 0);
    node.replicas.transfers_mut().want_chunk(GroupId(2), SnapshotId(99), 0);
    node.drop_replica(Instant(0), GroupId(1));
    for number in 0..8 {
        let task = StoreTask::CloseSnapshot { id: SnapshotId(number) };
        assert!(node.outputs.0.contains(&Output::Store(task)));
    }
    node.replicas.load_next_chunk(Instant(0), &node.config.limits, &mut node.outputs.0);
    let task = StoreTask::Load { group: GroupId(2), id: SnapshotId(99), chunk: 0 };
    assert_eq!(node.outputs.0.last(), Some(&Output::Store(task)));
    assert_eq!(node.replicas.transfers().deadline(), None, "nothing else waits");
}

/// A member whose `join` list contains its own address detects that it has reached itself, and
/// stops dialling the address.
#[test]
fn a_member_stops_dialling_its_own_address() {
    let mut cluster = Cluster::alone();
    let place = cluster.join("m1");
    cluster.run(Duration::from_secs(20));
    assert!(cluster.table(0).member(cluster.id(place)).is_some());
    let dials = cluster.net.dials["m1"];
    cluster.run(Duration::from_secs(60));
    assert_eq!(cluster.net.dials["m1"], dials);
    assert!(cluster.net.dials["nobody"] > 20, "an unused address is still dialled");
}

/// The number of unregistered members is limited, and they do not lock out members or clients.
#[test]
fn unregistered_members_are_bounded() {
    let mut config = settings();
    config.limits.strangers = 2;
    let mut cluster = Cluster::alone_with(config);
    cluster.join("m1");
    cluster.run(Duration::from_secs(10));
    for _ in 0..4 {
        cluster.join("m1");
        cluster.run(Duration::from_secs(3));
    }
    let connected = |cluster: &Cluster, place: usize| {
        cluster.members[0].node.peers.is_linked(cluster.id(place))
    };
    let let_in: Vec<bool> =
        (2..6).map(|connected_peer| connected(&cluster, connected_peer)).collect();
    assert_eq!(let_in, [true, true, false, false]);
    let is_refused = |event: &Event| {
        matches!(event, Event::PeerRefused { reason: Refusal::Full, by_us: false, .. })
    };
    assert!(cluster.members[5].events.iter().any(is_refused));
    assert!(connected(&cluster, 1));

    // When an unregistered member disconnects, there is room for another.
    cluster.net.isolated.insert(2);
    cluster.run(Duration::from_secs(20));
    assert_eq!((2..6).filter(|&connected_peer| connected(&cluster, connected_peer)).count(), 2);
}

/// A removed replica that returns with its old state gets no vote and deposes no leader. A new
/// replica is accepted before the table that lists it arrives.
#[test]
fn a_removed_replica_is_not_listened_to() {
    use crate::ids::ReplicaId;
    use crate::raft::message::{Body, Message as RaftMessage, Replica};

    let mut cluster = Cluster::alone();
    for name in ["m1", "m2", "m3"] {
        cluster.join(name);
    }
    cluster.run(Duration::from_secs(30));
    let group = GROUPS.into_iter().skip(1).find(|group| {
        let voters = cluster.voters(*group);
        voters.contains(&cluster.id(1)) && voters.contains(&cluster.id(0))
    });
    let group = group.expect("two of four members share one of four groups");
    let was = cluster.membership(group).on_member(cluster.id(1)).unwrap();
    cluster.members[1].node.leave(false);
    cluster.run(Duration::from_secs(30));
    assert!(cluster.members[1].events.contains(&Event::Left));

    let (now, node) = (cluster.now.instant, &mut cluster.members[0].node);
    let to = node.replicas[&group].raft.id();
    let term = node.replicas[&group].raft.term();
    let mut stands = |from: Replica, term| {
        // Deliver the request long after the leader's last message, so that recent contact with the
        // leader cannot be the reason for a refusal.
        let later = now + Duration::from_secs(60);
        let (last_index, last_term) = (crate::ids::LogIndex(1 << 40), term);
        let body = Body::Vote { last_index, last_term, transfer: true };
        let message = RaftMessage { group, from: from.id, to, term, body };
        node.on_peer_message(later, from.member, Message::Raft(message));
        node.replicas[&group].raft.term() == term
    };
    assert!(!stands(was, term.next()));
    let next = Replica { id: ReplicaId(1 << 40), member: MemberId::joiner(7) };
    assert!(stands(next, term.next()));
}

/// A member that is removed while connected registers again over its existing link.
#[test]
fn a_removed_member_registers_again_over_its_link() {
    let mut cluster = Cluster::alone();
    cluster.join("m1");
    cluster.run(Duration::from_secs(5));
    let id = cluster.id(1);
    let node = &mut cluster.members[0].node;
    assert!(node.cluster.table().is_some_and(|table| table.member(id).is_some()));
    node.cluster.table_mut().unwrap().members.retain(|member| member.id != id);
    let registration = node
        .with_controller(Instant(0), |_, cx| {
            crate::node::controller::registration(cx, id, "m1".to_string(), 1)
        })
        .expect("the member is known");
    assert_eq!((registration.id, &*registration.name), (id, "m1"));
}

/// Members that never register are forgotten when they disconnect.
#[test]
fn unregistered_members_are_forgotten() {
    let mut cluster = Cluster::alone();
    cluster.join("m1");
    cluster.run(Duration::from_secs(5));
    let connected_peer = cluster.join("m1");
    for _ in 0..5 {
        cluster.rejoin(connected_peer, "m1", Recovered::default());
        cluster.run(Duration::from_secs(10));
    }
    let node = &cluster.members[0].node;
    assert!(node.peers.handshakes() <= 2, "{:?}", node.peers);
    assert!(node.peers.starts().len() <= 3, "{:?}", node.peers.starts());
}

impl Cluster {
    /// Restarts a joining member from this WAL state. Its connections break.
    fn rejoin(&mut self, place: usize, name: &str, log: Recovered) {
        let config = joining(place, name);
        let (worker, store) = Worker::new(MemoryStore::new(), &config.limits).unwrap();
        self.next_request += 1;
        let node = Node::new(
            config,
            Restored { log, store, ..Restored::default() },
            self.next_request,
            self.now,
        )
        .unwrap();
        self.break_links(|one, _| one == place);
        self.members[place] = Member::new(node, worker);
    }
}
