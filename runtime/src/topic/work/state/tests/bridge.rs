//! The rules that an adapter for another scheduler needs: bridges, and a change of the slots.

use super::*;

const BRIDGE: Plan = Plan { is_bridge: true, ..SHARED };

#[test]
fn a_bridge_runs_no_job_alone() {
    let mut it = Fixture::running(Plan { slots: 2, ..BRIDGE });
    assert_eq!(it.grant(true), ["offer 2"]);
}

#[test]
fn a_bridge_keeps_its_job_until_an_extension_is_refused() {
    let mut it = Fixture::running(BRIDGE);
    assert_eq!(it.wake_at(300), ["extend 1"]);
    assert_eq!(it.state.deadline(), Some(Instant(0) + Duration::from_secs(3600)));

    it.now = Instant(0) + Duration::from_secs(10);
    assert_eq!(it.extended(1, TIMEOUT), NOTHING);
    assert_eq!(it.wake_at(10_020), ["extend 1"]);
    assert_eq!(it.extended(1, Ok(())), NOTHING);

    assert_eq!(it.wake_at(10_320), ["extend 1"]);
    let effects = it.extended(1, Err(TopicError::Fenced.into()));
    assert_eq!(effects, ["cancel 1: Lost(Topic(Fenced))"]);
}

#[test]
fn a_busy_bridge_returns_its_offers_in_time_and_without_a_warning() {
    let mut it = Fixture::new(BRIDGE);
    assert_eq!(it.grant(false), ["offer 1"]);
    assert_eq!(it.wake_at(300), ["release 1"]);
    assert_eq!([it.ended(1, Ok(())), it.run_until(60_000)].concat(), NOTHING);

    assert_eq!(it.step(|state, now| state.on_dropped(now, RunId(1))), ["claim"]);
    assert_eq!(it.grant(false), ["offer 2"]);
    assert_eq!(it.wake_at(60_300), ["release 2"]);
}

#[test]
fn fewer_slots_cancel_claim_calls_and_no_handler() {
    let mut it = Fixture::running(Plan { slots: 4, ..SHARED });
    assert_eq!(it.step(|state, now| state.set_slots(now, 2)), ["keep 1 of the claim calls"]);
    assert_eq!(it.step(|state, now| state.set_slots(now, 0)), ["cancel claim calls"]);
    assert_eq!(it.grant(false), ["release 2"], "a claim call had completed already");
    assert_eq!([it.ended(2, Ok(())), it.grant_nothing(), it.grant_nothing()].concat(), NOTHING);

    assert_eq!(it.succeed(1), ["ack 1"]);
    assert_eq!(it.ended(1, Ok(())), ["report 1: Done"]);
    assert_eq!(it.step(|state, now| state.set_slots(now, 3)), ["claim"; 3]);
}
