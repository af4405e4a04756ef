//! Membership: the members' views of each other, and the events that they emit.

use alloc::boxed::Box;

use super::*;
use crate::event::{MemberChange, Peer};
use crate::membership::{self, Effects as Gossiped, Incarnation, Membership, Profile, State};

impl Cluster {
    fn alive(&self, member: usize) -> Vec<MemberId> {
        self.members[member].node.view().alive().collect()
    }

    fn state(&self, member: usize, of: MemberId) -> Option<State> {
        self.members[member].node.view().peer(of).map(|peer| peer.state)
    }

    fn me(&self, member: usize) -> MemberId {
        self.members[member].node.view().me()
    }

    /// Returns the state changes that `member` has reported about member `of` since the last call.
    fn reported(&mut self, member: usize, of: MemberId) -> Vec<MemberChange> {
        let mut reported = Vec::new();
        self.members[member].events.retain(|event| match event {
            Event::Member { peer, change } if peer.id == of => {
                reported.push(*change);
                false
            }
            _ => true,
        });
        reported
    }

    fn incarnation(&self, member: usize, of: MemberId) -> Incarnation {
        let view = self.members[member].node.view();
        view.gossip().unwrap().thought(of).expect("known by then").0
    }

    /// Starts a cluster in which the members whose entry in `gossips` is false have no datagram
    /// address.
    fn some_gossip(gossips: &[bool]) -> Self {
        let mut cluster = Self::start(gossips.len());
        let names: Vec<String> = (0..gossips.len()).map(|i| alloc::format!("m{i}")).collect();
        for (place, gossips) in gossips.iter().enumerate() {
            let mut config = config(&names, &names[place]);
            if !gossips {
                config.gossip = None;
            }
            let (worker, store) = Worker::new(MemoryStore::new(), &config.limits).unwrap();
            let restored = Restored { store, ..Restored::default() };
            let seed = crate::ids::len_u64(place) + 100;
            let node = Node::new(config, restored, seed, cluster.now).unwrap();
            cluster.members[place] = Member::new(node, worker);
        }
        cluster
    }

    /// Creates a failure detector without a node, which joins through `member`.
    fn detector(&self, id: MemberId, member: usize) -> Membership {
        let (own, now) = (datagram_address(900), self.now.instant);
        let profile = Profile {
            name: "stranger".to_string(),
            datagram: own,
            stream: own,
            weight: 1,
            tags: Vec::new(),
        };
        let cluster = self.members[member].node.view().genesis().unwrap().cluster;
        let (config, restored) = (membership::Config::new(cluster), Incarnation::default());
        let mut detector =
            Membership::new(config, id, profile, restored, Rng::new(5), now).unwrap();
        detector.on_persisted(now, detector.incarnation());
        detector.join(now, &[datagram_address(member)]);
        detector
    }

    /// Exchanges datagrams between such a detector and `member`, whose other outputs are lost.
    /// Returns the changes that the member has reported.
    fn exchange(&mut self, detector: &mut Membership, member: usize) -> Vec<MemberChange> {
        let (own, theirs) = (datagram_address(900), datagram_address(member));
        let node = &mut self.members[member].node;
        let mut changes = Vec::new();
        for _ in 0..5 {
            let mut effects = Gossiped::default();
            detector.flush(&mut effects);
            for (_, bytes) in effects.datagrams {
                node.handle(self.now, Input::Datagram { from: own, bytes });
            }
            let mut out = Outbox::new();
            node.flush(self.now, &mut out);
            for output in out.outputs() {
                match output {
                    Output::Datagram { to, bytes } if *to == own => {
                        detector.on_datagram(self.now.instant, theirs, bytes);
                    }
                    Output::Event(Event::Member { change, .. }) => changes.push(*change),
                    _ => {}
                }
            }
        }
        changes
    }
}

const ALL: [MemberId; 3] = [MemberId(1), MemberId(2), MemberId(3)];
const SECOND: Duration = Duration::from_secs(1);

/// Members need no configured datagram addresses of their peers. The addresses are exchanged over
/// the links.
#[test]
fn members_find_each_other_over_their_links() {
    let mut cluster = Cluster::start(3);
    cluster.run(SECOND * 5);
    for (member, me) in ALL.into_iter().enumerate() {
        assert_eq!(cluster.alive(member), ALL);
        let view = cluster.members[member].node.view();
        let gossip = view.gossip().unwrap();
        assert_eq!(gossip.present_len(), 3, "all members are known through gossip");
        assert_eq!(gossip.digest(), cluster.members[0].node.view().gossip().unwrap().digest());
        for other in ALL.into_iter().filter(|other| *other != me) {
            assert_eq!(cluster.reported(member, other)[0], MemberChange::Joined);
        }
    }
    cluster.run(SECOND * 60);
    for member in 0..3 {
        for other in ALL {
            assert_eq!(cluster.reported(member, other), [], "no member is suspected");
        }
    }
}

/// An isolated member becomes suspect, which still counts as alive, and then dead. When it returns,
/// all members consider it alive.
#[test]
fn a_member_that_is_cut_off_fails_and_returns() {
    let mut cluster = Cluster::start(3);
    cluster.run(SECOND * 10);
    for member in &mut cluster.members[..3] {
        member.events.clear();
    }
    let version = cluster.members[0].node.view().alive_version();
    cluster.net.isolated.insert(2);
    cluster.run(SECOND * 4);
    assert_eq!(cluster.reported(0, MemberId(3)), [MemberChange::Suspect]);
    assert_eq!(cluster.alive(0), ALL, "a suspect keeps its slots");
    assert_eq!(cluster.members[0].node.view().alive_version(), version);

    cluster.run(SECOND * 40);
    for member in [0, 1] {
        assert_eq!(cluster.alive(member), ALL[..2]);
        assert_eq!(cluster.state(member, MemberId(3)), Some(State::Dead));
        assert_eq!(cluster.reported(member, MemberId(3)).last(), Some(&MemberChange::Failed));
        let other = MemberId(2 - crate::ids::len_u64(member));
        assert_eq!(cluster.reported(member, other), []);
    }
    assert_eq!(cluster.alive(2), [MemberId(3)]);
    assert!(cluster.members[0].node.view().alive_version() > version);

    cluster.net.isolated.clear();
    cluster.run(SECOND * 20);
    for member in 0..3 {
        assert_eq!(cluster.alive(member), ALL);
    }
    assert_eq!(cluster.reported(0, MemberId(3)).first(), Some(&MemberChange::Joined));
    assert_eq!(cluster.state(0, MemberId(3)), Some(State::Alive));
}

/// A restarted member overrides all earlier gossip about it, although the failure detector persists
/// nothing.
#[test]
fn a_restart_begins_with_a_greater_incarnation() {
    let mut cluster = Cluster::start(3);
    cluster.run(SECOND * 5);
    cluster.net.isolated.insert(2);
    cluster.run(SECOND * 40);
    assert_eq!(cluster.state(0, MemberId(3)), Some(State::Dead));
    let buried = cluster.incarnation(0, MemberId(3));

    let log = cluster.log_of(2);
    cluster.net.isolated.clear();
    cluster.restart(2, log);
    cluster.run(SECOND * 5);
    assert!(cluster.incarnation(2, MemberId(3)) > buried);
    for member in 0..3 {
        assert_eq!(cluster.alive(member), ALL);
    }
}

/// The start counter, which numbers a member's process runs, is durable before the first datagram
/// is sent, so an incarnation is never reused.
#[test]
fn nothing_is_gossiped_before_the_start_is_durable() {
    let mut cluster = Cluster::start(3);
    cluster.run(SECOND * 5);
    let log = cluster.log_of(2);
    cluster.restart(2, log);
    cluster.members[2].disk_stalls = true;
    cluster.run(SECOND * 5);
    assert_eq!(cluster.members[2].node.view().gossip(), None);
    let upto = cluster.members[2].appended.last().unwrap().seq;
    cluster.members[2].disk_stalls = false;
    cluster.members[2].inputs.push_back(Input::Stored { upto });
    cluster.run(SECOND);
    let gossip = cluster.members[2].node.view().gossip().unwrap();
    assert_eq!(gossip.incarnation().0 >> 40, 2, "the second start");
}

/// A joining member counts as alive once it is registered. A leaving member announces its
/// departure.
#[test]
fn joins_and_departures_are_reported() {
    let mut cluster = Cluster::start(3);
    cluster.run(SECOND * 20);
    let place = cluster.join("m3");
    cluster.run(SECOND * 20);
    let id = cluster.me(place);
    assert_eq!(cluster.alive(0), [ALL[0], ALL[1], ALL[2], id]);
    assert_eq!(cluster.alive(place), cluster.alive(0));
    assert_eq!(cluster.reported(0, id), [MemberChange::Joined]);

    cluster.members[place].node.leave(false);
    cluster.run(SECOND * 20);
    assert!(cluster.members[place].events.contains(&Event::Left));
    for member in 0..3 {
        assert_eq!(cluster.alive(member), ALL);
        assert_eq!(cluster.reported(member, id).last(), Some(&MemberChange::Left));
        let gossip = cluster.members[member].node.view().gossip().unwrap();
        assert_eq!(gossip.state(id), Some(State::Left), "the member announced its departure");
    }
}

/// The other members learn of a clean shutdown, and of the following restart, without waiting for a
/// timeout.
#[test]
fn a_clean_shutdown_is_announced() {
    let mut cluster = Cluster::start(3);
    cluster.run(SECOND * 10);
    let id = cluster.me(2);
    cluster.reported(0, id);
    let now = cluster.now;
    cluster.members[2].node.stop(now);
    cluster.turn();
    cluster.net.isolated.insert(2);
    cluster.run(SECOND);
    for member in [0, 1] {
        assert_eq!(cluster.reported(member, id).last(), Some(&MemberChange::Left));
        assert_eq!(cluster.alive(member), ALL[..2]);
    }
    let log = cluster.log_of(2);
    cluster.restart(2, log);
    cluster.net.isolated.clear();
    cluster.run(SECOND * 5);
    assert_eq!(cluster.reported(0, id), [MemberChange::Joined]);
    assert_eq!(cluster.alive(0), ALL);
}

/// Any node that knows the cluster id can gossip. An unregistered node owns nothing and causes no
/// event.
#[test]
fn a_stranger_that_gossips_does_not_count() {
    let mut cluster = Cluster::start(3);
    cluster.run(SECOND * 5);
    let id = MemberId::joiner(77);
    let mut stranger = cluster.detector(id, 0);
    assert_eq!(cluster.exchange(&mut stranger, 0), []);
    assert_eq!(
        cluster.members[0].node.view().gossip().unwrap().state(id),
        Some(State::Alive),
        "the detector accepted the gossip"
    );
    assert_eq!(cluster.alive(0), ALL);
    assert_eq!(cluster.state(0, id), None);
}

/// A member that is unaware of its removal keeps gossiping, but no longer counts as alive.
#[test]
fn a_former_member_does_not_count() {
    let mut cluster = Cluster::start(4);
    cluster.run(SECOND * 30);
    let gone = cluster.me(3);
    // The member accepts no connections, but its datagrams are delivered.
    cluster.net.unlinked.insert(3);
    cluster.run(SECOND * 400);
    assert_eq!(cluster.members[0].node.view().directory().unwrap().member(gone), None);
    let gossip = cluster.members[0].node.view().gossip().unwrap();
    assert_eq!(gossip.state(gone), Some(State::Alive), "it answers every probe");
    assert_eq!(cluster.alive(0), ALL);
    assert_eq!(cluster.reported(0, gone).last(), Some(&MemberChange::Left));
}

/// Lost links do not affect liveness while datagrams are delivered.
#[test]
fn gossip_outlives_links() {
    let mut cluster = Cluster::start(3);
    cluster.run(SECOND * 10);
    let events = cluster.reported(0, MemberId(3));
    assert_eq!(events, [MemberChange::Joined]);
    cluster.net.unlinked.insert(2);
    cluster.run(SECOND * 60);
    assert_eq!(cluster.alive(0), ALL);
    assert_eq!(cluster.reported(0, MemberId(3)), []);
}

/// If datagrams are blocked, responses on links prove liveness. No responsive member is suspected,
/// and a member whose links are silent too is declared dead.
#[test]
fn links_vouch_where_datagrams_do_not_pass() {
    let mut cluster = Cluster::start(3);
    cluster.run(SECOND * 10);
    for member in &mut cluster.members[..3] {
        member.events.clear();
    }
    cluster.net.no_datagrams = true;
    cluster.run(SECOND * 120);
    for member in 0..3 {
        assert_eq!(cluster.alive(member), ALL);
        for other in ALL {
            assert_eq!(cluster.reported(member, other), []);
        }
    }
    // After a brief isolation, the member learns of the suspicion over its links and refutes it.
    cluster.net.isolated.insert(2);
    cluster.run(SECOND * 4);
    cluster.net.isolated.clear();
    cluster.run(SECOND * 60);
    let reported = cluster.reported(0, MemberId(3));
    assert_eq!(reported, [MemberChange::Suspect, MemberChange::Recovered]);
    assert!(!cluster.reported(1, MemberId(3)).contains(&MemberChange::Failed));

    cluster.net.isolated.insert(2);
    cluster.run(SECOND * 40);
    assert_eq!(cluster.alive(0), ALL[..2]);
    assert_eq!(cluster.reported(0, MemberId(3)), [MemberChange::Suspect, MemberChange::Failed]);
    assert_eq!(cluster.reported(0, MemberId(2)), []);
}

/// The link determines the liveness of a member that does not gossip. Gossip determines the
/// liveness of all other members.
#[test]
fn links_decide_for_members_that_do_not_gossip() {
    let mut cluster = Cluster::some_gossip(&[true, true, false]);
    cluster.run(SECOND * 10);
    for member in 0..3 {
        assert_eq!(cluster.alive(member), ALL);
    }
    assert_eq!(cluster.members[2].node.view().gossip(), None);
    cluster.net.isolated.insert(2);
    cluster.run(SECOND * 10);
    assert_eq!(cluster.alive(0), ALL[..2]);
    assert_eq!(cluster.reported(0, MemberId(3)), [MemberChange::Joined, MemberChange::Failed]);
    assert_eq!(cluster.alive(2), ALL[2..]);
    cluster.net.isolated.clear();
    cluster.run(SECOND * 10);
    assert_eq!(cluster.alive(0), ALL);
    assert_eq!(cluster.alive(2), ALL);
    assert_eq!(cluster.reported(0, MemberId(3)), [MemberChange::Joined]);
}

/// The first gossip about a connected member says that it has left.
#[test]
fn a_departure_overrides_the_link() {
    let mut cluster = Cluster::some_gossip(&[true, true, false]);
    cluster.run(SECOND * 10);
    let mut third = cluster.detector(MemberId(3), 1);
    cluster.exchange(&mut third, 1);
    third.leave(cluster.now.instant);
    cluster.exchange(&mut third, 1);
    cluster.run(SECOND * 3);
    assert_eq!(cluster.members[0].node.view().gossip().unwrap().state(ALL[2]), Some(State::Left));
    assert_eq!(cluster.alive(0), ALL[..2]);
    assert_eq!(cluster.reported(0, ALL[2]), [MemberChange::Joined, MemberChange::Left]);
}

/// A member that is known only by its link stays alive during a disconnection, until the minimum
/// suspicion timeout has passed.
#[test]
fn a_brief_disconnection_is_not_a_failure() {
    let mut cluster = Cluster::some_gossip(&[true, true, false]);
    cluster.run(SECOND * 10);
    cluster.reported(0, MemberId(3));
    let version = cluster.members[0].node.liveness.version();
    let link = |cluster: &Cluster| cluster.members[0].node.peers.links().conn_of(MemberId(3));
    let first = link(&cluster);
    assert!(first.is_some(), "the members are connected");
    cluster.break_links(|one, other| (one, other) == (0, 2));
    cluster.run(SECOND * 4);
    assert!(link(&cluster).is_some() && link(&cluster) != first, "the link was re-established");
    assert_eq!((cluster.alive(0), cluster.reported(0, MemberId(3))), (ALL.to_vec(), Vec::new()));
    assert_eq!(cluster.members[0].node.liveness.version(), version, "no slot has moved");

    cluster.net.isolated.insert(2);
    while link(&cluster).is_some() {
        cluster.run(Duration::from_millis(10));
    }
    cluster.run(SECOND * 5 - Duration::from_millis(20));
    assert_eq!(cluster.reported(0, MemberId(3)), []);
    cluster.run(Duration::from_millis(20));
    assert_eq!(cluster.reported(0, MemberId(3)), [MemberChange::Failed]);
}

/// A member's tags reach the other members, including tags that were changed at a restart.
#[test]
fn tags_reach_the_others() {
    let mut cluster = Cluster::start(3);
    cluster.run(SECOND * 5);
    let log = cluster.log_of(2);
    let mut config = cluster.members[2].node.config.clone();
    config.tags = alloc::vec![("zone".to_string(), "b".to_string())];
    cluster.reported(0, MemberId(3));
    cluster.restart(2, log.clone());
    let store = Vec::new();
    let node =
        Node::new(config.clone(), Restored { log, store, ..Restored::default() }, 9, cluster.now)
            .unwrap();
    cluster.members[2].node = node;
    cluster.run(SECOND * 5);
    let expected =
        Peer { id: MemberId(3), name: "m2".to_string(), state: State::Alive, tags: config.tags };
    assert_eq!(cluster.members[0].node.view().peer(MemberId(3)), Some(&expected));
    let reported = Event::Member { peer: Box::new(expected), change: MemberChange::Updated };
    assert!(cluster.members[0].events.contains(&reported), "{:?}", cluster.members[0].events);
}

/// Tags that cannot be gossiped are refused at startup.
#[test]
fn tags_are_bounded() {
    let refused = |tags: &[(&str, &str)]| {
        let tags = tags.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
        let config = Config { tags, ..Config::default() };
        let now = Now { instant: Instant(0), wall_ms: 0 };
        match Node::new(config, Restored::default(), 1, now) {
            Err(StartError::Config(error)) => Some(error.field),
            Err(StartError::Halt(halt)) => panic!("{halt}"),
            Ok(_) => None,
        }
    };
    assert_eq!(refused(&[("a", "1"), ("b", "2")]), None);
    assert_eq!(refused(&[("b", "1"), ("a", "2")]), Some("tags"));
    assert_eq!(refused(&[("a", "1"), ("a", "2")]), Some("tags"));
    assert_eq!(refused(&[("a", &"x".repeat(500))]), Some("tags"));

    let gossip = Some("0.0.0.0:7000".parse().unwrap());
    let config = Config { gossip, ..Config::default() };
    let now = Now { instant: Instant(0), wall_ms: 0 };
    let error = Node::new(config, Restored::default(), 1, now).unwrap_err();
    assert!(matches!(error, StartError::Config(error) if error.field == "gossip"));
}

/// The same seeds and inputs give bit-identical members.
#[test]
fn gossip_is_deterministic() {
    let run = || {
        let mut cluster = Cluster::start(3);
        cluster.run(SECOND * 10);
        cluster.net.isolated.insert(1);
        cluster.run(SECOND * 20);
        cluster.members.into_iter().map(|member| member.node).collect::<Vec<Node>>()
    };
    assert!(run() == run());
}

/// A state sync from a client is ignored.
#[test]
fn a_sync_from_a_client_is_ignored() {
    let mut cluster = Cluster::start(1);
    cluster.run(SECOND * 2);
    let node = &mut cluster.members[0].node;
    let before = node.view().gossip().cloned();
    let message = Message::Sync(membership::SyncMessage::Digest { hash: 1 });
    node.on_peer_message(cluster.now.instant, MemberId::client(1), message);
    assert_eq!(node.view().peer_faults(), 1);
    assert_eq!(node.view().gossip().cloned(), before);
}

#[test]
fn a_new_gossip_address_reaches_the_other_members() {
    let mut cluster = Cluster::start(3);
    cluster.run(SECOND * 5);
    let new = SocketAddr::new(Ipv4Addr::new(127, 0, 0, 9).into(), PORT);
    let nowhere = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), PORT);
    for address in [new, nowhere] {
        cluster.members[0].node.set_gossip_address(cluster.now, address);
        cluster.run(SECOND * 5);
        for member in 1..3 {
            let profile = cluster.members[member].node.view().gossip().unwrap().profile(ALL[0]);
            assert_eq!(profile.unwrap().datagram, new);
            assert_eq!(cluster.alive(member), ALL);
        }
    }
}
