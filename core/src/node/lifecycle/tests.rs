use super::*;
use crate::node::fixture::Is::{Absent, Sound};
use crate::node::fixture::{Fixture, Is};
use crate::wal::record::Checkpoint;

/// The events of one step of a member that is up.
fn events(fixture: &mut Fixture, act: impl FnOnce(&mut Context<'_>)) -> Vec<Event> {
    let cluster = fixture.cluster(true);
    let Fixture { now, config, replicas, peers, .. } = fixture;
    let mut out = Vec::new();
    act(&mut Context { now: *now, config, cluster: &cluster, replicas, peers, out: &mut out });
    let event = |output| if let Output::Event(event) = output { Some(event) } else { None };
    out.into_iter().filter_map(event).collect()
}

#[test]
fn a_member_is_ready_with_a_connected_majority() {
    let no_majority = Err(Unready::NoMajority { connected: 1, registered: 3 });
    let table: [([Is; 3], _); 3] = [
        ([Sound, Sound, Sound], Ok(())),
        ([Sound, Absent, Sound], Ok(())),
        ([Sound, Absent, Absent], no_majority),
    ];
    for (states, expected) in table {
        let mut fixture = Fixture::leader(states);
        let mut lifecycle = Lifecycle::new(false, true);
        let result = lifecycle.check_standing(&fixture.cluster(true), &fixture.peers, &fixture.wal);
        assert_eq!(result, expected);
        let reported = events(&mut fixture, |cx| lifecycle.report_majority(cx));
        assert_eq!(reported, Vec::from_iter(expected.ok().map(|()| Event::Ready)));
    }
}

#[test]
fn a_connected_member_is_starting_until_it_is_up_and_its_first_batch_is_durable() {
    for (is_up, is_durable) in [(false, true), (true, false), (true, true)] {
        let mut fixture = Fixture::leader([Sound; 3]);
        fixture.wal.start(Checkpoint::default());
        let first = fixture.wal.seal().unwrap().seq;
        if is_durable {
            fixture.wal.on_stored(first);
        }
        let lifecycle = Lifecycle::new(false, is_up);
        let result = lifecycle.check_standing(&fixture.cluster(true), &fixture.peers, &fixture.wal);
        let expected = if is_up && is_durable { Ok(()) } else { Err(Unready::Starting) };
        assert_eq!(result, expected, "{is_up} {is_durable}");
    }
}

#[test]
fn a_leave_ends_only_with_a_refusal_that_can_refer_to_it() {
    let table = [
        (false, ChangeRefused::LastMember, true),
        (true, ChangeRefused::LastMember, true),
        (false, ChangeRefused::NoMajority, true),
        (true, ChangeRefused::NoMajority, false),
        (false, ChangeRefused::Full, false),
    ];
    for (force, reason, ends) in table {
        let mut lifecycle = Lifecycle::new(false, true);
        lifecycle.leave(force, &mut Vec::new());
        lifecycle.on_refused(reason, &mut Vec::new());
        assert_eq!(lifecycle.refusal(), ends.then_some(reason), "{force} {reason:?}");
        assert_eq!(lifecycle.departure == Departure::Stays, ends);
    }
}

#[test]
fn an_isolated_member_abandons_its_leave_after_two_election_timeouts() {
    let mut fixture = Fixture::leader([Sound, Absent, Absent]);
    let mut lifecycle = Lifecycle::new(false, true);
    lifecycle.leave(false, &mut Vec::new());
    let refused = Event::ChangeRefused { reason: ChangeRefused::NoMajority };
    for expected in [None, None, Some(refused)] {
        assert_eq!(events(&mut fixture, |cx| lifecycle.on_tick(cx)), Vec::from_iter(expected));
        fixture.now = fixture.now + fixture.config.timers.election_max;
    }
}
