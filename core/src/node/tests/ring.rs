//! Key ownership in a whole cluster as members join and fail.

use super::*;
use crate::event::Event;
use crate::node::Awaited;
use crate::ring::{RingEvent, TrackError};

/// Long enough for all members to declare a silent member dead, or to see that it has returned.
const LOST: Duration = Duration::from_secs(45);

fn owners(cluster: &mut Cluster, keys: &[String]) -> Vec<Vec<Option<MemberId>>> {
    let of = |member: &mut Member| {
        let ring = member.node.ring();
        keys.iter().map(|key| ring.owner(key.as_bytes())).collect()
    };
    cluster.members.iter_mut().map(of).collect()
}

fn keys() -> Vec<String> {
    (0..200).map(|n| alloc::format!("key {n}")).collect()
}

fn me(cluster: &Cluster, member: usize) -> MemberId {
    cluster.members[member].node.view().me()
}

fn ring_events(cluster: &mut Cluster, member: usize) -> Vec<RingEvent> {
    let events = core::mem::take(&mut cluster.members[member].events);
    events
        .into_iter()
        .filter_map(|event| if let Event::Ring(event) = event { Some(event) } else { None })
        .collect()
}

#[test]
fn all_members_give_the_same_answers_and_each_owns_some() {
    let mut cluster = Cluster::start(3);
    cluster.run(Duration::from_secs(3));
    let answers = owners(&mut cluster, &keys());
    assert_eq!(answers[0], answers[1]);
    assert_eq!(answers[0], answers[2]);
    for member in 0..3 {
        assert!(answers[0].contains(&Some(me(&cluster, member))));
    }
}

#[test]
fn the_ring_is_known_when_a_member_is_up() {
    let mut cluster = Cluster::start(1);
    cluster.run(Duration::from_secs(2));
    let up = |event: &Event| matches!(event, Event::Up { .. });
    let ring = |event: &Event| matches!(event, Event::RingChanged { .. });
    let events = &cluster.members[0].events;
    assert!(events.iter().position(ring).unwrap() < events.iter().position(up).unwrap());
}

/// The other members report taking over the keys of a lost member, and all keys move back when the
/// lost member returns.
#[test]
fn keys_of_a_lost_member_go_to_others_and_come_back() {
    let mut cluster = Cluster::start(3);
    cluster.run(Duration::from_secs(3));
    let before = owners(&mut cluster, &keys());
    let lost = me(&cluster, 2);
    ring_events(&mut cluster, 0);
    cluster.net.isolated.insert(2);
    cluster.run(LOST);
    let after = owners(&mut cluster, &keys());
    assert_eq!(after[0], after[1]);
    for (old, new) in before[0].iter().zip(&after[0]) {
        assert!(if *old == Some(lost) { *new != Some(lost) } else { new == old });
    }
    let steals = ring_events(&mut cluster, 0);
    assert!(matches!(&steals[..], [RingEvent::Steal { from, .. }] if *from == Some(lost)));
    cluster.net.isolated.clear();
    cluster.run(LOST);
    assert_eq!(owners(&mut cluster, &keys()), before);
    let moves = ring_events(&mut cluster, 0);
    assert!(matches!(&moves[..], [RingEvent::Move { to, .. }] if *to == Some(lost)));
}

#[test]
fn a_track_fires_once_when_its_key_leaves_or_arrives() {
    let mut cluster = Cluster::start(3);
    cluster.run(Duration::from_secs(3));
    let (first, last) = (me(&cluster, 0), me(&cluster, 2));
    let of_last = |cluster: &mut Cluster, key: &String| {
        let ring = cluster.members[0].node.ring();
        ring.owner(key.as_bytes()) == Some(last) && ring.next(key.as_bytes(), &[]) == Some(first)
    };
    let key = keys().into_iter().find(|key| of_last(&mut cluster, key)).unwrap();
    let node = &mut cluster.members[0].node;
    assert_eq!(node.track(key.as_bytes(), Awaited::Leaving), Err(TrackError::NotMine(Some(last))));
    let coming = node.track(key.as_bytes(), Awaited::Coming).unwrap();
    let leaving = cluster.members[2].node.track(key.as_bytes(), Awaited::LeavingOrNext).unwrap();
    cluster.settle();
    let reported = ring_events(&mut cluster, 2);
    let next = RingEvent::NextChanged { track: leaving, new: first, old: None };
    assert!(reported.contains(&next), "{reported:?}");
    ring_events(&mut cluster, 0);

    // Each side declares the other dead, so the isolated member keeps its own keys.
    cluster.net.isolated.insert(2);
    cluster.run(LOST);
    assert!(ring_events(&mut cluster, 0).contains(&RingEvent::Came { track: coming }));
    let reported = ring_events(&mut cluster, 2);
    assert!(!reported.iter().any(|event| matches!(event, RingEvent::Left { .. })), "{reported:?}");

    // Member 0 owns the key during the split, and now tracks when it loses the key.
    let again = cluster.members[0].node.track(key.as_bytes(), Awaited::Leaving).unwrap();
    cluster.net.isolated.clear();
    cluster.run(LOST);
    let left = RingEvent::Left { track: again, to: Some(last) };
    assert_eq!(ring_events(&mut cluster, 0).iter().filter(|event| **event == left).count(), 1);
    assert!(!cluster.members[0].node.untrack(again), "tracking ended with the event");
}
