//! Requests in a whole cluster: the owner handles them, and another member takes over when the
//! owner fails.

use super::*;
use crate::request::{Effect, Failure, Handle, Kind, Request, Response, Target};
use crate::ring::shard_of;

fn me(cluster: &Cluster, member: usize) -> MemberId {
    cluster.members[member].node.view().me()
}

fn start() -> Cluster {
    let mut cluster = Cluster::start(3);
    for member in &mut cluster.members {
        member.node.serve_requests();
    }
    cluster.run(Duration::from_secs(3));
    cluster
}

/// A key that this member owns.
fn key_of(cluster: &mut Cluster, owner: usize) -> Bytes {
    let owner = me(cluster, owner);
    let ring = cluster.members[0].node.ring();
    let keys = (0..).map(|n: u32| alloc::format!("key {n}"));
    let mut mine = keys.filter(|key| ring.owner(key.as_bytes()) == Some(owner));
    Bytes::from(mine.next().unwrap())
}

fn ask(cluster: &mut Cluster, member: usize, target: Target, kind: Kind) -> RequestId {
    let request = RequestId(cluster.next_request);
    cluster.next_request += 1;
    let what = Request {
        target,
        kind,
        route: "echo".to_string(),
        headers: Vec::new(),
        body: Bytes::from("body"),
        streams: Vec::new(),
        deadline: cluster.now.instant + Duration::from_secs(10),
    };
    cluster.members[member].node.request(cluster.now, request, what).unwrap();
    cluster.settle();
    request
}

/// The requests that await this member's response.
fn handles(cluster: &mut Cluster, member: usize) -> Vec<Handle> {
    let effects = core::mem::take(&mut cluster.members[member].effects);
    let handles = effects.into_iter().filter_map(|effect| match effect {
        Effect::Handle(handle) => Some(*handle),
        _ => None,
    });
    handles.collect()
}

fn respond(cluster: &mut Cluster, member: usize, handle: &Handle) {
    let response = Response { body: handle.body.clone(), ..Response::default() };
    cluster.members[member].node.respond(handle.handle, Ok(response));
    cluster.settle();
}

fn answers(cluster: &Cluster, member: usize) -> Vec<(RequestId, Result<Bytes, Failure>)> {
    let effects = cluster.members[member].effects.iter();
    let answers = effects.filter_map(|effect| match effect {
        Effect::Answered { request, result } => {
            Some((*request, result.clone().map(|response| response.body)))
        }
        _ => None,
    });
    answers.collect()
}

#[test]
fn the_owner_responds_to_every_caller() {
    let mut cluster = start();
    for owner in 0..3 {
        let key = key_of(&mut cluster, owner);
        for caller in 0..3 {
            let request = ask(&mut cluster, caller, Target::Key(key.clone()), Kind::Retried);
            let handles = handles(&mut cluster, owner);
            let [handle] = &handles[..] else { panic!("{handles:?}") };
            assert_eq!((handle.id.caller, handle.attempt), (me(&cluster, caller), 1));
            respond(&mut cluster, owner, handle);
            assert_eq!(answers(&cluster, caller), [(request, Ok(Bytes::from("body")))]);
            cluster.members[caller].effects.clear();
        }
    }
}

#[test]
fn when_the_owner_falls_silent_the_next_in_line_answers() {
    let mut cluster = start();
    let key = key_of(&mut cluster, 2);
    let request = ask(&mut cluster, 0, Target::Key(key.clone()), Kind::Retried);
    assert_eq!(handles(&mut cluster, 2).len(), 1);
    cluster.net.isolated.insert(2);
    cluster.run(Duration::from_secs(6));
    let next = (0..2).find(|&member| {
        let is_handle = |effect: &Effect| matches!(effect, Effect::Handle(_));
        cluster.members[member].effects.iter().any(is_handle)
    });
    let next = next.expect("another member gets the request");
    let handles = handles(&mut cluster, next);
    let [handle] = &handles[..] else { panic!("{handles:?}") };
    assert_eq!((handle.id.number, handle.attempt), (request.0, 2));
    respond(&mut cluster, next, handle);
    assert_eq!(answers(&cluster, 0), [(request, Ok(Bytes::from("body")))]);
}

#[test]
fn a_partitions_leader_answers() {
    let mut cluster = start();
    let target = Target::Partition(Bytes::from("p"));
    let group = shard_of(b"p", 4);
    let leader = cluster.leaders(group)[0];
    for caller in 0..3 {
        let request = ask(&mut cluster, caller, target.clone(), Kind::Retried);
        let handles = handles(&mut cluster, leader);
        let [handle] = &handles[..] else { panic!("{handles:?}") };
        respond(&mut cluster, leader, handle);
        assert_eq!(answers(&cluster, caller), [(request, Ok(Bytes::from("body")))]);
        cluster.members[caller].effects.clear();
    }
}

/// A request to a leaderless partition reaches the new leader as soon as the caller learns of that
/// leader, without waiting for the next retry.
#[test]
fn a_request_to_a_partition_goes_to_a_new_leader_at_once() {
    let (partition, group) = (Bytes::from("p"), shard_of(b"p", 4));
    let mut cluster = Cluster::start(3);
    for member in &mut cluster.members {
        member.node.serve_requests();
    }
    let step = |cluster: &mut Cluster, until: &dyn Fn(&Member) -> bool| {
        let steps = (0..10_000).take_while(|_| {
            let is_done = cluster.members.iter().all(until);
            cluster.run(Duration::from_millis(u64::from(!is_done)));
            !is_done
        });
        assert!(steps.count() < 10_000, "the condition never became true");
    };
    step(&mut cluster, &|member| member.events.iter().any(|e| matches!(e, Event::Up { .. })));
    for caller in 0..3 {
        ask(&mut cluster, caller, Target::Partition(partition.clone()), Kind::Once);
    }
    assert_eq!(cluster.leaders(group), []);
    let is_led = |event: &Event| matches!(event, Event::LeaderChanged { group: of, leader: Some(_), .. } if *of == group);
    step(&mut cluster, &|member| member.events.iter().any(is_led));
    let leader = cluster.leaders(group)[0];
    assert_eq!(handles(&mut cluster, leader).len(), 3, "no request waits for a retry");
}

#[test]
fn a_request_to_a_member_waits_for_it() {
    let mut cluster = start();
    let target = Target::Member(me(&cluster, 1));
    cluster.net.isolated.insert(1);
    cluster.run(Duration::from_secs(6));
    let request = ask(&mut cluster, 0, target, Kind::Once);
    cluster.run(Duration::from_secs(2));
    assert_eq!(answers(&cluster, 0), []);
    cluster.net.isolated.clear();
    cluster.run(Duration::from_secs(3));
    let handles = handles(&mut cluster, 1);
    let [handle] = &handles[..] else { panic!("{handles:?}") };
    respond(&mut cluster, 1, handle);
    assert_eq!(answers(&cluster, 0), [(request, Ok(Bytes::from("body")))]);
}

#[test]
fn a_member_alone_asks_itself() {
    let mut cluster = Cluster::start(1);
    cluster.members[0].node.serve_requests();
    cluster.run(Duration::from_secs(2));
    let request = ask(&mut cluster, 0, Target::Key(Bytes::from("k")), Kind::Retried);
    let handles = handles(&mut cluster, 0);
    respond(&mut cluster, 0, &handles[0]);
    assert_eq!(answers(&cluster, 0), [(request, Ok(Bytes::from("body")))]);
}

#[test]
fn a_closing_owner_finishes_its_requests_and_passes_on_the_others() {
    for (kind, no_datagrams) in [(Kind::Retried, false), (Kind::Once, false), (Kind::Once, true)] {
        let mut cluster = start();
        // Without datagrams, the other members never learn that the owner has left the ring.
        cluster.net.no_datagrams = no_datagrams;
        let key = key_of(&mut cluster, 2);
        let [running, unbegun] =
            [(); 2].map(|()| ask(&mut cluster, 0, Target::Key(key.clone()), kind));
        let begun = handles(&mut cluster, 2);
        cluster.members[2].node.drain_requests(cluster.now);
        cluster.members[2].node.respond(begun[1].handle, Err(crate::wire::request::Fault::NoRoute));
        // The caller has not learned yet that the owner has left the ring.
        let late = ask(&mut cluster, 0, Target::Key(key), kind);
        cluster.run(Duration::from_millis(200));
        assert!(cluster.members[2].node.is_draining() && handles(&mut cluster, 2).is_empty());

        let taken = [0, 1].map(|member| (member, handles(&mut cluster, member)));
        for (member, handles) in &taken {
            handles.iter().for_each(|handle| respond(&mut cluster, *member, handle));
        }
        respond(&mut cluster, 2, &begun[0]);
        assert!(!cluster.members[2].node.is_draining());
        let mut answers = answers(&cluster, 0);
        answers.sort_by_key(|(request, _)| *request);
        assert_eq!(answers, [running, unbegun, late].map(|it| (it, Ok(Bytes::from("body")))));
    }
}

/// Three members and a client, which is the node 3.
fn with_client() -> Cluster {
    let mut cluster = start();
    cluster.client("m0", Config::default());
    cluster.run(Duration::from_secs(3));
    cluster
}

/// Breaks the links of these pairs of members, but lets their datagrams pass.
fn sever(cluster: &mut Cluster, pairs: &[(usize, usize)]) {
    cluster.net.severed.extend(pairs.iter().copied());
    cluster.break_links(|from, to| pairs.contains(&(from, to)));
    cluster.run(Duration::from_secs(2));
}

/// The members that handle a new request.
fn handlers(cluster: &mut Cluster, caller: usize, target: Target, kind: Kind) -> Vec<usize> {
    ask(cluster, caller, target, kind);
    (0..cluster.members.len()).filter(|&member| !handles(cluster, member).is_empty()).collect()
}

#[test]
fn a_client_bypasses_an_owner_without_a_majority_until_it_has_one_again() {
    for has_datagrams in [true, false] {
        let mut cluster = with_client();
        let (key, owner) = (Target::Key(key_of(&mut cluster, 2)), me(&cluster, 2));
        cluster.net.no_datagrams = !has_datagrams;
        sever(&mut cluster, &[(0, 2), (1, 2)]);

        for seconds in [0, 20] {
            cluster.run(Duration::from_secs(seconds));
            for kind in [Kind::Retried, Kind::OneWay] {
                let found = handlers(&mut cluster, 3, key.clone(), kind);
                assert!(found == [0] || found == [1], "{kind:?} after {seconds} s: {found:?}");
            }
        }
        assert_eq!(handlers(&mut cluster, 3, Target::Member(owner), Kind::Retried), [2]);
        assert_eq!(handlers(&mut cluster, 2, key.clone(), Kind::Retried), [2]);

        cluster.net.severed.clear();
        cluster.run(Duration::from_secs(3));
        assert_eq!(handlers(&mut cluster, 3, key, Kind::Retried), [2]);
    }
}

#[test]
fn a_new_client_bypasses_an_isolated_owner_at_once() {
    let mut cluster = start();
    let key = Target::Key(key_of(&mut cluster, 2));
    sever(&mut cluster, &[(0, 2), (1, 2)]);

    let client = cluster.client("m0", Config::default());
    cluster.settle();
    assert!(cluster.members[client].node.peers.is_linked(me(&cluster, 2)));
    assert!(matches!(handlers(&mut cluster, client, key, Kind::Retried)[..], [0 | 1]));
}

#[test]
fn an_isolated_owner_keeps_its_keys_if_the_caller_reaches_no_majority() {
    for pairs in [[(0, 2), (1, 2), (0, 1)], [(0, 2), (1, 2), (0, 3)]] {
        let mut cluster = with_client();
        let key = Target::Key(key_of(&mut cluster, 2));
        sever(&mut cluster, &pairs);
        // The client's ring may have lost the member 0, but none of the owner's keys.
        assert_eq!(handlers(&mut cluster, 3, key, Kind::Retried), [2], "{pairs:?}");
    }
}

#[test]
fn a_member_bypasses_an_owner_that_only_it_reaches() {
    let mut cluster = Cluster::start(5);
    cluster.members.iter_mut().for_each(|member| member.node.serve_requests());
    cluster.run(Duration::from_secs(3));
    let key = Target::Key(key_of(&mut cluster, 4));
    sever(&mut cluster, &[(1, 4), (2, 4), (3, 4)]);

    assert!(matches!(handlers(&mut cluster, 0, key, Kind::Retried)[..], [0..=3]));
}

#[test]
fn a_report_of_isolation_expires_if_its_end_is_lost() {
    let mut cluster = with_client();
    let key = Target::Key(key_of(&mut cluster, 2));
    sever(&mut cluster, &[(0, 2), (1, 2)]);

    cluster.net.loses = Some(|message| matches!(message, Message::Isolation { .. }));
    cluster.net.severed.clear();
    cluster.run(Duration::from_secs(4));
    assert_eq!(handlers(&mut cluster, 3, key, Kind::Retried), [2]);
}

#[test]
fn a_client_of_the_previous_release_gets_no_report_of_isolation() {
    let mut cluster = start();
    let key = Target::Key(key_of(&mut cluster, 2));
    let client = cluster.client("m0", Config::default());
    cluster.net.old = ([client].into(), crate::wire::message::VERSION_MIN);
    cluster.run(Duration::from_secs(3));
    sever(&mut cluster, &[(0, 2), (1, 2)]);

    assert_eq!(handlers(&mut cluster, client, key, Kind::Retried), [2]);
}
