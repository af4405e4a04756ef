//! Tests of the coordinator and the resolver with replies that fail or arrive late.

use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use super::coordinator::{self, Coordinator};
use super::resolver::{CallPurpose, Resolver};
use crate::call::{Failure, Reply};
use crate::ids::{GroupId, RequestId, SessionId};
use crate::rng::Rng;
use crate::shard::transaction::Chore;
use crate::shard::transaction::command::{Op, TransactionCommand, TransactionOutcome, TxnId};
use crate::time::Instant;

const TXN: TxnId = TxnId { group: GroupId(1), session: SessionId(1), number: 1 };

/// Invariant 1 of the coordinator. A participant that appends records replies with their ids.
#[test]
fn the_record_ids_of_an_earlier_attempt_prepare_no_participant() {
    let mut coordinator = Coordinator::new(Rng::new(1));
    let put = Op::Put { partition: Bytes::new(), key: Bytes::new(), value: Bytes::new() };
    let ops = [1, 2].map(|group| (GroupId(group), put.clone()));
    let mut now = Instant(1);
    coordinator.commit(now, RequestId(1), now + Duration::from_secs(60), ops.into_iter());
    let mut prepares = Vec::new();
    while prepares.len() < 2 {
        now = coordinator.deadline().unwrap();
        coordinator.drive(now);
        prepares.extend(calls(&mut coordinator, now));
    }

    let placed = || Ok(Reply::Placed { wall_ms: 1, ids: Vec::new() });
    let before = coordinator.clone();
    coordinator.on_reply(now, prepares[0], placed());
    assert_eq!(coordinator, before);
    coordinator.on_reply(now, prepares[1], placed());
    assert_eq!(calls(&mut coordinator, now), [coordinator::CallPurpose::Decide(RequestId(1))]);
}

#[test]
fn the_pause_after_many_lock_conflicts_can_outlast_a_slow_attempt() {
    let mut coordinator = Coordinator::new(Rng::new(1));
    let put = Op::Put { partition: Bytes::new(), key: Bytes::new(), value: Bytes::new() };
    let ops = [1, 2].map(|group| (GroupId(group), put.clone()));
    let (start, attempt) = (Instant(1), Duration::from_millis(300));
    coordinator.commit(start, RequestId(1), start + Duration::from_secs(60), ops.into_iter());
    let mut pauses = Vec::new();
    for _ in 0..30 {
        let begun = coordinator.deadline().unwrap();
        coordinator.drive(begun);
        let (prepare, now) = (calls(&mut coordinator, begun)[0], begun + attempt);
        coordinator.on_reply(now, prepare, Ok(Reply::Step(TransactionOutcome::Locked)));
        pauses.push(coordinator.deadline().unwrap().since(now));
    }
    assert!(pauses[..8].iter().all(|pause| *pause < attempt), "{pauses:?}");
    let longest = pauses.iter().max().unwrap();
    assert!((attempt * 2..=Duration::from_secs(1)).contains(longest), "{pauses:?}");
}

/// Invariant 1 of the resolver.
#[test]
fn an_inquiry_without_an_outcome_resolves_nothing() {
    let table = [
        (Ok(TransactionOutcome::Committed), Some(true)),
        (Ok(TransactionOutcome::Aborted), Some(false)),
        (Err(Failure::OutcomeUnknown), None),
        (Err(Failure::Deadline), None),
    ];
    for (result, commits) in table {
        let (mut resolver, now) = (Resolver::default(), Instant(1));
        resolver.on_task(now, GroupId(2), true, Chore::Inquire { txn: TXN, is_late: false });
        assert_eq!(commands(&mut resolver), [TransactionCommand::Inquire { txn: TXN }]);
        resolver.on_answer(now, CallPurpose::Inquire(GroupId(2), TXN), &result);
        let resolve = commits.map(|commits| TransactionCommand::Resolve { txn: TXN, commits });
        assert_eq!(commands(&mut resolver), Vec::from_iter(resolve), "{result:?}");
    }
}

/// Invariant 2 of the resolver. The participant would otherwise inquire, and learn of an abort.
#[test]
fn a_decision_is_kept_if_one_delivery_fails() {
    let forget = TransactionCommand::Forget { txns: vec![TXN] };
    let table = [(Ok(TransactionOutcome::Done), vec![forget]), (Err(Failure::Deadline), vec![])];
    for (first, expected) in table {
        let (mut resolver, now) = (Resolver::default(), Instant(1));
        let others = vec![GroupId(2), GroupId(3)];
        resolver.on_task(now, TXN.group, true, Chore::Deliver { txn: TXN, others });
        assert_eq!(commands(&mut resolver).len(), 2);
        resolver.on_answer(now, CallPurpose::Deliver(TXN), &first);
        resolver.on_answer(now, CallPurpose::Deliver(TXN), &Ok(TransactionOutcome::Done));
        resolver.drive(now + Duration::from_secs(1));
        assert_eq!(commands(&mut resolver), expected, "{first:?}");
    }
}

/// Answers the coordinator's probes, and returns its other calls apart from aborts.
fn calls(coordinator: &mut Coordinator, now: Instant) -> Vec<coordinator::CallPurpose> {
    use coordinator::CallPurpose::{Abort, Decide, Prepare, Probe};
    let mut found = Vec::new();
    for step in coordinator.take_steps() {
        let coordinator::Step::Write { what, .. } = step else { panic!("{step:?}") };
        match what {
            Probe(_) => {
                let here = TransactionOutcome::Here { session: TXN.session };
                coordinator.on_reply(now, what, Ok(Reply::Step(here)));
                found.extend(calls(coordinator, now));
            }
            Prepare { .. } | Decide(_) => found.push(what),
            Abort => {}
        }
    }
    found
}

fn commands(resolver: &mut Resolver) -> Vec<TransactionCommand<Bytes>> {
    resolver.take_steps().into_iter().map(|step| step.command).collect()
}
