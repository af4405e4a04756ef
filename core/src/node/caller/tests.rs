use core::time::Duration;

use super::*;
use crate::call::{Action, Call};
use crate::format;
use crate::node::fixture::Fixture;
use crate::node::fixture::Is::Sound;
use crate::shard::kv::command::Expiry;
use crate::shard::transaction::command::Op;

const REQUEST: RequestId = RequestId(1);

struct Setup {
    fixture: Fixture,
    cluster: Cluster,
    caller: Caller,
    rng: Rng,
}

impl Setup {
    /// A caller in a cluster of this version, with a call that needs a greater one.
    fn with_early_call(version: u8) -> (Self, Vec<Output>) {
        let fixture = Fixture::leader([Sound; 3]);
        let mut cluster = fixture.cluster(true);
        cluster.set_version(version);
        let mut rng = Rng::new(1);
        let router =
            Router::new(fixture.config.timers.clone(), &fixture.config.limits, rng.fork(1));
        let caller = Caller::new(router, &mut rng);
        let deadline = fixture.now + Duration::from_secs(1);
        let call =
            Call { partition: "".into(), action: Action::SetReplication { replicas: 5 }, deadline };
        let mut setup = Self { fixture, cluster, caller, rng };
        let out = setup.run(|caller, cx| caller.submit(cx, REQUEST, call).unwrap());
        (setup, out)
    }

    fn run(&mut self, act: impl FnOnce(&mut Caller, &mut Context<'_>)) -> Vec<Output> {
        let Self { fixture: Fixture { now, config, peers, replicas, .. }, cluster, caller, rng } =
            self;
        let mut out = Vec::new();
        act(
            caller,
            &mut Context { now: *now, config, cluster, replicas, peers, rng, out: &mut out },
        );
        out
    }
}

fn failed(failure: Failure) -> [Output; 1] {
    [Output::Reply { request: REQUEST, result: Err(failure) }]
}

#[test]
fn a_call_waits_for_its_version_and_is_then_routed() {
    let (mut setup, out) = Setup::with_early_call(format::BASE);
    assert_eq!((out, setup.caller.router().len()), (Vec::new(), 0));

    assert!(setup.cluster.raise_version(format::AUTOMATIC, &setup.fixture.peers));
    assert_eq!(setup.run(Caller::on_version), []);
    assert_eq!(setup.caller.router().len(), 1);
}

#[test]
fn a_waiting_call_ends_at_its_deadline_with_an_older_member_or_with_a_halt() {
    type End = fn(&mut Caller, &mut Context<'_>);
    const ROLE: Role = Role { may_send: true, leads_registry: false };
    let table: [(End, Failure); 3] = [
        (|caller, cx| caller.drive_waiting(cx, ROLE), Failure::Deadline),
        (|caller, cx| caller.fail_calls_above(format::BASE, cx.out), Failure::Older),
        (|caller, cx| caller.close(cx.cluster, cx.peers, cx.out), Failure::Closed { maybe: false }),
    ];
    for (end, failure) in table {
        let (mut setup, _) = Setup::with_early_call(format::BASE);
        setup.fixture.now = setup.caller.deadline().unwrap();
        assert_eq!(setup.run(end), failed(failure));
        assert_eq!(setup.caller.deadline(), None);
    }
}

#[test]
fn the_bounds_of_an_increment_may_be_equal_but_not_reversed() {
    for expiry in [Expiry::Never, Expiry::After(Duration::from_secs(1))] {
        for (min, is_valid) in [(4, true), (5, true), (6, false)] {
            let op = Op::increment(("p".into(), "k".into()), 1, (Some(min), Some(5)), expiry);
            let result = transaction::check(&[op], &Config::default().limits);
            assert_eq!(result.is_ok(), is_valid, "{min} {expiry:?}");
        }
    }
}
