//! Each test gives the oracle the evidence for a call, and then true and false replies.

use std::time::Duration;

use ring_core::call::Consistency;
use ring_core::shard::command::Answer;
use ring_core::{Config, Restored};

use super::*;

const SHARD: GroupId = GroupId(1);
const DEADLINE: Instant = Instant(1_000);

/// An oracle with one node, on which these calls are open. They are numbered from 0.
fn with_calls(actions: &[Action]) -> Oracle {
    let mut oracle = Oracle::new(1);
    oracle.on_process(0, (&Config::default(), &Restored::default()), Instant(0));
    for (number, action) in (0..).zip(actions.iter().cloned()) {
        let call = Call { deadline: DEADLINE, partition: String::from("p"), action };
        oracle.on_call((0, RequestId(number)), call, (Instant(0), 0));
    }
    oracle
}

fn accepts(oracle: &mut Oracle, request: u64, result: Result<Reply, Failure>) -> bool {
    oracle.on_reply((0, RequestId(request)), &result, false);
    oracle.violation.take().is_none()
}

fn delete() -> Action {
    Action::Delete { key: "k".into() }
}

fn apply_delete(oracle: &mut Oracle, existed: bool) {
    let command = Command::Delete { partition: "p".into(), key: "k".into() };
    let outcome = Outcome::Deleted { existed, revision: Revision(2) };
    oracle.on_commands((SHARD, LogIndex(1)), vec![(command, outcome)]);
}

fn deleted(existed: bool) -> Result<Reply, Failure> {
    Ok(Reply::Deleted { existed, revision: Revision(2) })
}

#[test]
fn an_outcome_serves_one_call() {
    for second_existed in [false, true] {
        let mut oracle = with_calls(&[delete(), delete()]);
        apply_delete(&mut oracle, true);
        apply_delete(&mut oracle, false);
        assert!(accepts(&mut oracle, 1, deleted(true)));
        assert_eq!(accepts(&mut oracle, 0, deleted(second_existed)), !second_existed);
    }
}

#[test]
fn a_reply_that_no_check_accepts_fails() {
    let placed = Reply::Placed { wall_ms: 0, ids: Vec::new() };
    for reply in [placed, Reply::Committed, Reply::Replication(3), Reply::Unclaimed] {
        let mut oracle = with_calls(&[delete()]);
        apply_delete(&mut oracle, true);
        assert!(!accepts(&mut oracle, 0, Ok(reply)));
    }
    assert!(!accepts(&mut with_calls(&[]), 0, deleted(true)), "no call is open");
}

#[test]
fn a_write_that_definitely_failed_is_never_applied() {
    for (failure, may_apply) in [(Failure::Deadline, false), (Failure::OutcomeUnknown, true)] {
        assert!(!accepts(&mut with_calls(&[delete()]), 0, Err(failure.clone())), "too early");
        let mut oracle = with_calls(&[delete()]);
        oracle.replies.clocks[0] = DEADLINE;
        assert!(accepts(&mut oracle, 0, Err(failure)));
        apply_delete(&mut oracle, true);
        assert_eq!(oracle.violation().is_none(), may_apply);
    }
}

#[test]
fn a_deferred_check_must_happen() {
    for is_checked in [false, true] {
        let get = Action::Get { key: "k".into(), consistency: Consistency::Local };
        let query = Query::Get { partition: "p".into(), key: "k".into() };
        let mut oracle = with_calls(&[get]);
        oracle.on_store_read(0, (SHARD, LogIndex(0), 0), &query, &Answer::Value(None));
        let reply = Reply::Local { found: None, age: Some(Duration::ZERO) };
        assert!(accepts(&mut oracle, 0, Ok(reply)));
        if is_checked {
            oracle.on_checked(Deferred::Age);
        }
        oracle.on_answers_over();
        assert_eq!(oracle.violation().is_none(), is_checked);
    }
}
