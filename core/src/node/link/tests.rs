//! Tests of which addresses a node dials, and of the order of the handshake.

use super::targets::FRUITLESS;
use super::*;
use crate::ids::ClusterId;
use crate::wire::message::Refusal;
use alloc::string::ToString;

const A_MINUTE: Duration = Duration::from_secs(60);

fn me() -> Identity {
    Identity {
        cluster_name: "c".to_string(),
        cluster: Some(ClusterId(1)),
        member: MemberId::joiner(1),
        name: "m".to_string(),
        boot: Boot(1),
        earlier: Vec::new(),
        birth: 1,
        agreement: 0,
        ring: crate::ring::parameters(),
    }
}

/// The next dials and their addresses.
fn connects(links: &mut Links, now: Instant) -> Vec<(Dial, String)> {
    let mut out = Vec::new();
    links.drive(now, &mut out);
    let connects = out.into_iter().filter_map(|output| match output {
        Output::Connect { dial, address } => Some((dial, address)),
        _ => None,
    });
    connects.collect()
}

fn dials(links: &mut Links, now: Instant) -> Vec<Dial> {
    connects(links, now).into_iter().map(|(dial, _)| dial).collect()
}

fn dialled(links: &mut Links, now: Instant) -> Vec<String> {
    connects(links, now).into_iter().map(|(_, address)| address).collect()
}

/// Completes a dial as if member `peer` had answered, and brings the link up. Returns the surplus
/// connection, if there is one.
fn answered(
    links: &mut Links,
    now: Instant,
    (dial, conn): (Dial, u64),
    peer: MemberId,
) -> Option<ConnId> {
    let conn = ConnId(conn);
    links.on_connected(now, conn, Some(dial), &me(), &mut Vec::new());
    links.identify(now, conn, peer);
    links.hold(conn, (peer, Boot(1), 1), LogSeq(0), None);
    let surplus = links.set_up(MemberId::joiner(1), conn, peer);
    if let Some(surplus) = surplus {
        links.drop_conn(now, surplus);
    }
    surplus
}

/// Dials an address and reaches this node itself.
fn dial_itself(links: &mut Links, now: Instant, conn: ConnId) {
    let dial = dials(links, now).pop().expect("a dial is due");
    links.on_connected(now, conn, Some(dial), &me(), &mut Vec::new());
    links.on_dialled_itself(conn);
    links.drop_conn(now, conn);
}

/// A seed that leads to this node itself is dropped. The same address is still dialled while it is
/// registered for another member.
#[test]
fn the_own_address_may_later_belong_to_another_member() {
    let mut links = Links::new(Timers::default(), 8, 8);
    let mut now = Instant(0);
    links.add_target(now, None, "a".to_string());
    dial_itself(&mut links, now, ConnId(1));
    now = now + A_MINUTE;
    assert_eq!(dials(&mut links, now), []);
    assert_eq!(links.deadline(), None);

    links.add_target(now, Some(MemberId(3)), "a".to_string());
    dial_itself(&mut links, now, ConnId(2));
    now = now + A_MINUTE;
    assert_eq!(dials(&mut links, now).len(), 1);
}

/// A removed member that registers again under its id is dialled once, at its current address.
#[test]
fn a_member_that_was_forgotten_is_dialled_when_it_is_back() {
    let mut links = Links::new(Timers::default(), 8, 8);
    let (member, mut now) = (MemberId::joiner(3), Instant(0));
    links.add_target(now, Some(member), "a".to_string());
    let dial = dials(&mut links, now).pop().expect("a dial is due");
    links.readdress(now, member, None);
    assert_eq!(links.on_connect_failed(now, dial), None, "the dial was abandoned");
    now = now + A_MINUTE;
    assert_eq!(dials(&mut links, now), []);

    for _ in 0..2 {
        links.add_target(now, Some(member), "b".to_string());
    }
    let mut out = Vec::new();
    links.drive(now, &mut out);
    let is_there =
        |output: &Output| matches!(output, Output::Connect { address, .. } if address == "b");
    assert!(out.len() == 1 && out.iter().all(is_there), "{out:?}");
}

/// A removed member that stayed connected and registers again is redialled when its link is lost.
#[test]
fn a_removed_member_that_stayed_connected_is_redialled_later() {
    let mut links = Links::new(Timers::default(), 8, 8);
    let (member, mut now) = (MemberId::joiner(3), Instant(0));
    links.add_target(now, Some(member), "a".to_string());
    let dial = dials(&mut links, now).pop().expect("a dial is due");
    assert_eq!(answered(&mut links, now, (dial, 1), member), None);

    links.readdress(now, member, None);
    links.add_target(now, Some(member), "a".to_string());
    now = now + A_MINUTE;
    assert_eq!(dials(&mut links, now), [], "the member is connected");
    links.drop_conn(now, ConnId(1));
    now = now + A_MINUTE;
    assert_eq!(dials(&mut links, now).len(), 1);
}

/// Two members used one address one after the other. The connected member is not dialled again in
/// an attempt to reach the other member.
#[test]
fn a_connected_member_is_not_dialled_on_behalf_of_another() {
    let (gone, here) = (MemberId::joiner(3), MemberId::joiner(4));
    let up = |links: &mut Links, now: Instant, conn: ConnId| {
        links.on_connected(now, conn, None, &me(), &mut Vec::new());
        links.hold(conn, (here, Boot(1), 1), LogSeq(0), None);
        assert_eq!(links.set_up(MemberId::joiner(1), conn, here), None);
    };
    for knows_both in [false, true] {
        let mut links = Links::new(Timers::default(), 8, 8);
        let mut now = Instant(0);
        links.add_target(now, Some(gone), "a".to_string());
        if knows_both {
            links.add_target(now, Some(here), "b".to_string());
            links.readdress(now, here, Some(&"a".to_string()));
        }
        up(&mut links, now, ConnId(1));
        for _ in 0..3 {
            now = now + A_MINUTE;
            links.add_target(now, Some(here), "a".to_string());
            links.add_target(now, Some(gone), "a".to_string());
            assert_eq!(dials(&mut links, now), []);
        }
        // When the link is lost, the address is dialled again, once.
        links.drop_conn(now, ConnId(1));
        now = now + A_MINUTE;
        assert_eq!(dials(&mut links, now).len(), 1);
    }
}

/// A member was first found at a seed. After each disconnection it is dialled at its registered
/// address, and at the seed only when dials of the registered address keep failing.
#[test]
fn a_member_is_dialled_at_its_registered_address_then_at_its_seed() {
    let mut links = Links::new(Timers::default(), 8, 8);
    let (member, mut now) = (MemberId::joiner(3), Instant(0));
    links.add_target(now, None, "seed".to_string());
    links.add_target(now, Some(member), "a".to_string());
    let [seed, named] = dials(&mut links, now)[..] else { panic!("both dials are due") };
    answered(&mut links, now, (named, 1), member);
    answered(&mut links, now, (seed, 2), member);
    for conn in [2, 3] {
        links.drop_conn(now, ConnId(conn));
        now = now + A_MINUTE;
        let [dial] = dials(&mut links, now)[..] else { panic!("expected exactly one dial") };
        answered(&mut links, now, (dial, conn + 1), member);
    }
    links.drop_conn(now, ConnId(4));
    for _ in 0..FRUITLESS {
        now = now + A_MINUTE;
        let [(dial, address)] = &connects(&mut links, now)[..] else {
            panic!("expected exactly one dial")
        };
        assert_eq!(address, "a", "the registered address is dialled");
        links.on_connect_failed(now, *dial);
    }
    now = now + A_MINUTE;
    let mut addresses = dialled(&mut links, now);
    addresses.sort_unstable();
    assert_eq!(addresses, ["a", "seed"]);
}

/// One host name resolves to several members. After one of them is found at that name, each member
/// is still dialled at its registered address.
#[test]
fn a_name_shared_by_several_members_displaces_none() {
    let mut links = Links::new(Timers::default(), 8, 8);
    let (one, two, mut now) = (MemberId::joiner(3), MemberId::joiner(4), Instant(0));
    links.add_target(now, None, "ring".to_string());
    let ring = dials(&mut links, now)[0];
    answered(&mut links, now, (ring, 1), one);
    links.add_target(now, Some(one), "a".to_string());
    links.add_target(now, Some(two), "b".to_string());
    let b = dials(&mut links, now)[0];
    answered(&mut links, now, (b, 2), two);
    for (conn, address) in [(1, "a"), (2, "b")] {
        links.drop_conn(now, ConnId(conn));
        now = now + A_MINUTE;
        assert_eq!(dialled(&mut links, now), [address], "member {} is connected", 3 - conn);
        let dial = Dial(links.next_dial - 1);
        answered(&mut links, now, (dial, conn + 2), if conn == 1 { one } else { two });
    }
}

/// A member without a registered address is dialled where it was found.
#[test]
fn an_unknown_address_does_not_replace_a_known_one() {
    let mut links = Links::new(Timers::default(), 8, 8);
    let (member, mut now) = (MemberId::joiner(3), Instant(0));
    links.add_target(now, None, "a".to_string());
    let dial = dials(&mut links, now)[0];
    answered(&mut links, now, (dial, 1), member);
    for address in ["b", ""] {
        links.readdress(now, member, Some(&address.to_string()));
    }
    links.drop_conn(now, ConnId(1));
    now = now + A_MINUTE;
    assert_eq!(dialled(&mut links, now), ["a"]);
    links.add_target(now, Some(member), "a".to_string());
    links.readdress(now, member, Some(&String::new()));
    now = now + A_MINUTE;
    assert_eq!(dialled(&mut links, now), [""; 0], "a dial is in progress");
}

/// Member `here` also answers at the registered address of member `gone`. That address is not
/// dialled again, even after new registry tables, until `here` moves or disconnects.
#[test]
fn a_member_at_another_members_address_is_not_redialled() {
    for moves in [false, true] {
        let mut links = Links::new(Timers::default(), 8, 8);
        let (gone, here, mut now) = (MemberId::joiner(3), MemberId::joiner(4), Instant(0));
        links.add_target(now, Some(gone), "a".to_string());
        links.add_target(now, Some(here), "b".to_string());
        let [a, b] = dials(&mut links, now)[..] else { panic!("both") };
        answered(&mut links, now, (b, 1), here);
        answered(&mut links, now, (a, 2), here);
        for _ in 0..3 {
            for (member, address) in [(gone, "a"), (here, "b")] {
                links.readdress(now, member, Some(&address.to_string()));
                links.add_target(now, Some(member), address.to_string());
            }
            now = now + A_MINUTE;
            assert_eq!(dials(&mut links, now), []);
        }
        if moves {
            links.readdress(now, here, Some(&"c".to_string()));
            now = now + A_MINUTE;
            assert_eq!(dialled(&mut links, now), ["a"]);
        } else {
            links.drop_conn(now, ConnId(2));
            now = now + A_MINUTE;
            assert_eq!(dialled(&mut links, now), ["a", "b"]);
        }
        assert_eq!(links.targets(), 2);
    }
}

/// A member changes its address during a dial. A late answer from the old address is not attributed
/// to that member.
#[test]
fn a_dial_under_way_does_not_outlive_its_address() {
    let mut links = Links::new(Timers::default(), 8, 8);
    let (member, now) = (MemberId::joiner(3), Instant(0));
    links.add_target(now, Some(member), "a".to_string());
    let late = dials(&mut links, now)[0];
    links.readdress(now, member, Some(&"b".to_string()));
    assert_eq!(dialled(&mut links, now), ["b"]);
    let mut out = Vec::new();
    links.on_connected(now, ConnId(1), Some(late), &me(), &mut out);
    assert!(matches!(out[..], [Output::Disconnect { conn: ConnId(1) }]), "{out:?}");
}

/// A member's link still seems up when another member takes its address. The address is dialled
/// once the member with the stale link is removed.
#[test]
fn a_reused_address_is_dialled_once_its_old_member_is_removed() {
    let mut links = Links::new(Timers::default(), 8, 8);
    let (last, next, mut now) = (MemberId::joiner(3), MemberId::joiner(4), Instant(0));
    links.add_target(now, Some(last), "a".to_string());
    let dial = dials(&mut links, now)[0];
    answered(&mut links, now, (dial, 1), last);
    links.add_target(now, Some(next), "a".to_string());
    now = now + A_MINUTE;
    assert_eq!(dials(&mut links, now), [], "the member at that address is connected");
    links.readdress(now, last, None);
    now = now + A_MINUTE;
    assert_eq!(dialled(&mut links, now), ["a"]);
}

/// Two seeds led to a member that has since moved. One seed is also the member's registered
/// address, and is now stale. The other seed is still dialled, even if the stale seed accepts
/// connections and stays silent.
#[test]
fn a_dead_seed_does_not_block_another() {
    for answers in [false, true] {
        let mut links = Links::new(Timers::default(), 8, 8);
        let (member, mut now) = (MemberId::joiner(3), Instant(0));
        links.add_target(now, None, "a".to_string());
        links.add_target(now, None, "name".to_string());
        let [first, second] = dials(&mut links, now)[..] else { panic!("both dials are due") };
        answered(&mut links, now, (first, 1), member);
        answered(&mut links, now, (second, 2), member);
        links.add_target(now, Some(member), "a".to_string());
        links.drop_conn(now, ConnId(2));
        let mut conn = 3;
        for _ in 0..FRUITLESS {
            now = now + A_MINUTE;
            for dial in dials(&mut links, now) {
                conn += 1;
                if answers {
                    links.on_connected(now, ConnId(conn), Some(dial), &me(), &mut Vec::new());
                    links.drop_conn(now, ConnId(conn));
                } else {
                    links.on_connect_failed(now, dial);
                }
            }
        }
        now = now + A_MINUTE;
        let mut addresses = dialled(&mut links, now);
        addresses.sort_unstable();
        assert_eq!(addresses, ["a", "name"], "the stale seed accepts: {answers}");
    }
}

/// A member moves during a handshake, and another member takes its address. The handshake does not
/// affect how the member that moved is dialled.
#[test]
fn a_handshake_under_way_does_not_outlive_its_address() {
    let mut links = Links::new(Timers::default(), 8, 8);
    let (moved, here, mut now) = (MemberId::joiner(3), MemberId::joiner(4), Instant(0));
    links.add_target(now, Some(moved), "a".to_string());
    let dial = dials(&mut links, now)[0];
    links.on_connected(now, ConnId(1), Some(dial), &me(), &mut Vec::new());
    links.readdress(now, moved, Some(&"b".to_string()));
    links.identify(now, ConnId(1), here);
    links.hold(ConnId(1), (here, Boot(1), 1), LogSeq(0), None);
    assert_eq!(links.set_up(MemberId::joiner(1), ConnId(1), here), None);
    now = now + A_MINUTE;
    assert_eq!(dialled(&mut links, now), ["b"]);
}

/// A second connection would replace the member's link.
#[test]
fn the_seed_of_a_connected_member_is_not_redialled_when_the_member_moves() {
    let mut links = Links::new(Timers::default(), 8, 8);
    let (member, now) = (MemberId::joiner(3), Instant(0));
    links.add_target(now, None, "seed".to_string());
    links.add_target(now, Some(member), "a".to_string());
    let [seed, named] = dials(&mut links, now)[..] else { panic!("both dials are due") };
    answered(&mut links, now, (seed, 1), member);
    answered(&mut links, now, (named, 2), member);
    links.readdress(now, member, Some(&"b".to_string()));
    assert_eq!(dials(&mut links, now + A_MINUTE), []);
}

#[test]
fn a_seed_outlives_the_member_that_was_registered_at_its_address() {
    let mut links = Links::new(Timers::default(), 8, 8);
    let (member, now) = (MemberId::joiner(3), Instant(0));
    links.add_target(now, Some(member), "a".to_string());
    links.add_target(now, None, "a".to_string());
    links.readdress(now, member, None);
    assert_eq!(dialled(&mut links, now), ["a"]);
}

/// The peer would get a link without having validated this node.
#[test]
fn a_welcome_on_a_connection_that_was_not_dialled_is_refused() {
    let mut links = Links::new(Timers::default(), 8, 8);
    links.on_connected(Instant(0), ConnId(1), None, &me(), &mut Vec::new());
    let peer = Identity { member: MemberId::joiner(2), ..me() };
    let welcome = Welcome { version: VERSION_MAX, who: peer, genesis: None };
    let welcome = Message::Welcome(Box::new(welcome));
    let (members, boots, former) = (&OrdMap::new(), &OrdMap::new(), &OrdSet::new());
    let state = HandshakeState { me: &me(), members, boots, former, version: 0, held: None };
    let refused = Handshake::Refused { peer: None, reason: Refusal::Stranger };
    assert_eq!(links.on_handshake(ConnId(1), &welcome, &state), Some(refused));
}
