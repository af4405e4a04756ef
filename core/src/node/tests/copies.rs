//! Duplicate members, and the reporting of lost acknowledged writes.

use super::*;
use crate::ids::{LogIndex, Term};
use crate::raft::Loss;
use crate::raft::message::{Body, Message};
use crate::wire::message::{Message as WireMessage, Refusal};

impl Cluster {
    /// Starts a copy of member `i`'s data directory on another machine, and returns its index.
    fn start_copy(&mut self, i: usize) -> usize {
        let names: Vec<String> = (0..3).map(|i| alloc::format!("m{i}")).collect();
        let place = self.members.len();
        let gossip = Some(datagram_address(place));
        let config = Config { gossip, ..config(&names, &names[i]) };
        let (worker, store) = Worker::new(MemoryStore::new(), &config.limits).unwrap();
        let restored = Restored { log: self.log_of(i), store, ..Restored::default() };
        let node = Node::new(config, restored, 9, self.now).unwrap();
        self.members.push(Member::new(node, worker));
        place
    }

    fn has_lost(&self, i: usize, other: usize) -> bool {
        let id = self.members[other].node.view().me();
        let is_it = |event: &Event| matches!(event, Event::PeerDisconnected { member, .. } if *member == id);
        self.members[i].events.iter().any(is_it)
    }
}

/// A machine is cloned. The original keeps its links, and the copy is refused and halts.
#[test]
fn a_copy_beside_its_original_is_turned_away_and_halts() {
    for original in 0..3 {
        let mut cluster = Cluster::start(3);
        cluster.run(Duration::from_secs(3));
        let copy = cluster.start_copy(original);
        cluster.run(Duration::from_secs(9));
        assert_eq!(cluster.members[copy].halt, None, "the other start may be exiting");
        cluster.run(Duration::from_secs(6));
        assert_eq!(cluster.members[copy].halt, Some(Halt::Twin));
        for i in 0..3 {
            assert_eq!(cluster.members[i].halt, None);
            assert!(i == original || !cluster.has_lost(i, original));
        }
    }
}

/// A member restarts after a power failure that its peers have not detected. The peers admit the
/// member once their pings on the old connections have timed out.
#[test]
fn a_restart_after_a_power_failure_is_admitted() {
    let mut cluster = Cluster::start(3);
    cluster.run(Duration::from_secs(3));
    cluster.net.isolated.insert(1);
    let next = cluster.start_copy(1);
    cluster.run(Duration::from_millis(900));
    assert!(!cluster.has_lost(0, 1), "the old start is pinged first");
    cluster.run(Duration::from_secs(3));
    assert!(cluster.has_lost(0, 1) && cluster.has_lost(2, 1));
    let me = cluster.members[next].node.view().me();
    let boot = cluster.members[next].node.formation.start().boot;
    for i in [0, 2] {
        let links = &cluster.members[i].node.peers.links();
        assert_eq!(links.conn_of(me).map(|conn| links.boot_of(conn)), Some(boot));
    }
    assert_eq!(cluster.members[next].halt, None);
}

/// Delayed messages from a process that has died do not prove that it is alive.
#[test]
fn late_messages_of_a_dead_start_do_not_block_the_next() {
    let mut cluster = Cluster::start(3);
    cluster.run(Duration::from_secs(3));
    let me = cluster.members[1].node.me();
    cluster.net.isolated.insert(1);
    let next = cluster.start_copy(1);
    let boot = cluster.members[next].node.formation.start().boot;
    let is_in = |cluster: &Cluster, i: usize| {
        let links = &cluster.members[i].node.peers.links();
        links.conn_of(me).is_some_and(|conn| links.boot_of(conn) == boot)
    };
    for _ in 0..40 {
        cluster.run(Duration::from_millis(100));
        let now = cluster.now.instant;
        for i in [0, 2] {
            let node = &mut cluster.members[i].node;
            if let Some(old) = node
                .peers
                .links()
                .conn_of(me)
                .filter(|old| node.peers.links().boot_of(*old) != boot)
            {
                node.on_message(now, old, WireMessage::TableVersion(0));
            }
        }
    }
    assert!(is_in(&cluster, 0) && is_in(&cluster, 2));
}

/// A member that is refused as a duplicate halts only if the refusals continue for ten election
/// timeouts and come from another member.
#[test]
fn only_persistent_rejection_halts_a_member() {
    let mut cluster = Cluster::start(3);
    cluster.run(Duration::from_secs(3));
    let (other, me) = (cluster.members[1].node.me(), cluster.members[0].node.me());
    let node = &mut cluster.members[0].node;
    let at = |seconds: u64| Instant(seconds * 1_000_000_000);
    assert!(!node.is_rejected_for_too_long(at(10), Some(other)));
    assert!(!node.is_rejected_for_too_long(at(19), Some(other)));
    assert!(node.is_rejected_for_too_long(at(20), Some(other)));
    assert!(!node.is_rejected_for_too_long(at(90), Some(other)), "earlier refusals have expired");
    assert!(!node.is_rejected_for_too_long(at(100), None), "the refuser may be a copy");
    assert!(!node.is_rejected_for_too_long(at(100), Some(me)));
}

/// A copy of this member answers at a dead member's address. The copy's refusals do not halt a
/// member that is connected to others. Refusals before bootstrap halt no member either, because the
/// duplicate may be a naming mistake.
#[test]
fn a_copy_at_a_dead_members_address_does_not_halt_the_original() {
    let mut cluster = Cluster::start(3);
    let refused_for_long = |cluster: &mut Cluster, by| {
        let node = &mut cluster.members[0].node;
        let at = |seconds: u64| Instant((1_000 + seconds) * 1_000_000_000);
        (0..20).any(|second| node.is_rejected_for_too_long(at(second), Some(by)))
    };
    let dead = cluster.members[1].node.me();
    assert!(!refused_for_long(&mut cluster, dead), "there is no cluster yet");
    cluster.run(Duration::from_secs(5));
    cluster.net.isolated.insert(1);
    cluster.run(Duration::from_secs(60));
    assert!(!refused_for_long(&mut cluster, dead));
    let lives = cluster.members[2].node.me();
    assert!(refused_for_long(&mut cluster, lives));
    // A node without any connection may itself be the copy, so the refusals now count.
    cluster.net.cut = true;
    cluster.run(Duration::from_secs(5));
    assert!(refused_for_long(&mut cluster, dead));
}

/// The refusals from before a member was known to be dead may have come from a copy too.
#[test]
fn an_ignored_rejection_restarts_the_time_until_the_halt() {
    let mut cluster = Cluster::start(3);
    let dead = cluster.members[1].node.me();
    let halts_at = |cluster: &mut Cluster, second: u64| {
        let now = Instant(0) + Duration::from_secs(1_000 + second);
        cluster.members[0].node.is_rejected_for_too_long(now, Some(dead))
    };
    cluster.run(Duration::from_secs(5));
    assert!(!halts_at(&mut cluster, 0));

    cluster.net.isolated.insert(1);
    cluster.run(Duration::from_secs(60));
    assert!(!halts_at(&mut cluster, 5));

    cluster.net.cut = true;
    cluster.run(Duration::from_secs(5));
    assert_eq!((6..20).find(|&second| halts_at(&mut cluster, second)), Some(16));
}

/// When a member is refused as a duplicate, the refusal counts only if it is known to come from
/// another member. Otherwise the member's own copy, running at a seed address, could halt it.
#[test]
fn the_refusal_of_its_own_copy_halts_no_original() {
    let mut cluster = Cluster::start(3);
    cluster.run(Duration::from_secs(3));
    let node = &mut cluster.members[0].node;
    for second in 10..40 {
        let now = Instant(second * 1_000_000_000);
        node.on_refused(now, ConnId(u64::MAX), (None, None), Refusal::Twin, false);
    }
    assert!(!node.halted);
}

/// If a member loses the tail of its log, a single event covers all shards. The event is emitted
/// once per restart of that member.
#[test]
fn a_lost_log_tail_is_reported_once() {
    let mut cluster = Cluster::start(3);
    cluster.run(Duration::from_secs(3));
    let member = cluster.members[1].node.me();
    let loss = Loss::End { member, had: LogIndex(9), has: LogIndex(7) };
    let reported = |cluster: &mut Cluster| {
        cluster.run(Duration::from_secs(2));
        let events = core::mem::take(&mut cluster.members[0].events).into_iter();
        let lost = events.filter_map(|event| match event {
            Event::PromiseLost { loss, groups } => Some((loss, groups)),
            _ => None,
        });
        lost.collect::<Vec<_>>()
    };
    for round in 0..2 {
        let now = cluster.now.instant;
        let node = &mut cluster.members[0].node;
        for group in [2, 1, 2] {
            node.losses.note(now, GroupId(group), loss);
        }
        let expected = alloc::vec![(loss, alloc::vec![GroupId(2), GroupId(1)])];
        assert_eq!(reported(&mut cluster), if round == 0 { expected } else { Vec::new() });
    }
    let now = cluster.now.instant;
    cluster.members[0].node.suspect_peer_data_loss(now, member);
    cluster.members[0].node.losses.note(now, GroupId(1), loss);
    assert_eq!(reported(&mut cluster).len(), 1, "its next start has lost something, too");
}

/// When no leader can be elected, a replica that lacks the last committed entries reports which
/// member has them. The replica reports nothing while there is a leader, or while it is isolated.
#[test]
fn the_awaited_member_is_reported_when_no_leader_can_be_elected() {
    let mut cluster = Cluster::start(3);
    cluster.run(Duration::from_secs(5));
    let holder = cluster.members[1].node.me();
    let reported = |cluster: &mut Cluster| {
        let now = cluster.now.instant;
        let node = &mut cluster.members[0].node;
        let groups = node.replicas.ids();
        for &id in &groups {
            node.losses.note(now, id, Loss::Waits { holder });
        }
        cluster.run(Duration::from_secs(15));
        let events = core::mem::take(&mut cluster.members[0].events);
        events.iter().any(|event| matches!(event, Event::PromiseLost { .. }))
    };
    assert!(!reported(&mut cluster), "there are leaders");

    // Isolate one member and quarantine another member's replicas, so that a quorum is connected
    // but cannot elect a leader.
    cluster.net.isolated.insert(1);
    let now = cluster.now.instant;
    let node = &mut cluster.members[2].node;
    for id in node.replicas.ids() {
        node.with_group(now, id, |group, fx| {
            let (replica, first) = (group.raft.id(), LogIndex(1));
            group.raft.quarantine(Loss::Forgotten { replica, first, last: first }, fx);
        });
    }
    cluster.run(Duration::from_secs(5));
    assert!(reported(&mut cluster));
    cluster.net.cut = true;
    assert!(!reported(&mut cluster), "an isolated replica reports nothing");
}

/// A member's replicas are quarantined because they have entries that their groups have lost. Reads
/// on that member are served by other members' replicas.
#[test]
fn a_quarantined_replica_serves_no_reads() {
    let mut cluster = Cluster::start(3);
    cluster.run(Duration::from_secs(5));
    let partitions: Vec<String> = (0..16).map(|i| alloc::format!("p{i}")).collect();
    let write = |cluster: &mut Cluster, value: &'static str| {
        for partition in &partitions {
            cluster.submit(0, partition, put("k", value));
        }
        cluster.run(Duration::from_secs(1));
    };
    write(&mut cluster, "old");
    let now = cluster.now.instant;
    let node = &mut cluster.members[2].node;
    let mut forgotten = 0;
    for id in node.replicas.ids() {
        node.with_group(now, id, |group, fx| {
            let raft = &mut group.raft;
            let leader = raft.leader().expect("a leader was elected");
            if leader.id == raft.id() {
                return;
            }
            let (term, commit) = (Term(raft.term().0 + 1), raft.commit());
            let entries = Vec::new();
            let body = Body::Append { prev_index: commit, prev_term: term, commit, entries };
            let message = Message { group: id, from: leader.id, to: raft.id(), term, body };
            raft.on_message(now, leader.member, message, fx);
            assert!(raft.is_quarantined());
            forgotten += 1;
        });
    }
    assert!(forgotten > 0, "the member has no follower replica");
    write(&mut cluster, "new");
    for consistency in [Consistency::Local, Consistency::Linearizable] {
        for partition in &partitions {
            let action = Action::Get { key: Bytes::from("k"), consistency };
            let request = cluster.submit(2, partition, action);
            cluster.run(Duration::from_secs(1));
            let found = match cluster.members[2].replies.remove(&request) {
                Some(Ok(Reply::Local { found, .. } | Reply::Value(found))) => found,
                reply => panic!("{reply:?}"),
            };
            assert_eq!(found.map(|(value, _)| value), Some(Bytes::from("new")));
        }
    }
}
