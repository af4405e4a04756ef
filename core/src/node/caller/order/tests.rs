use alloc::string::ToString;
use alloc::{format, vec};

use super::*;
use crate::call::{Consistency, Reply};
use crate::shard::command::Change;

fn call(partition: &str, action: Action) -> Call {
    Call { deadline: Instant(100), partition: partition.to_string(), action }
}

fn put(key: &'static str) -> Call {
    call("p", Action::Put { key: key.into(), value: Bytes::new() })
}

fn get(key: &'static str) -> Call {
    call("p", Action::Get { key: key.into(), consistency: Consistency::Linearizable })
}

/// Submits the calls with the ids 1, 2 and so on, and returns the ids of those that wait.
fn submit(calls: Vec<Call>) -> (ProgramOrder, Vec<u64>) {
    let mut order = ProgramOrder::default();
    order.keep();
    let held =
        (1..).zip(calls).filter(|(id, it)| order.admit(RequestId(*id), it.clone()).is_none());
    let held = held.map(|(id, _)| id).collect();
    (order, held)
}

/// Ends a write, and returns the ids of the reads that start.
fn end(order: &mut ProgramOrder, write: u64) -> Vec<u64> {
    let reply = Output::Reply { request: RequestId(write), result: Ok(Reply::Committed) };
    order.on_replies(&[reply]).iter().map(|(request, _)| request.0).collect()
}

#[test]
fn a_read_waits_for_all_earlier_writes_of_its_keys_and_for_no_others() {
    let many = call("p", Action::Key(KeyAction::GetMany { keys: vec!["a".into(), "b".into()] }));
    let local = call("p", Action::Get { key: "a".into(), consistency: Consistency::Local });
    let elsewhere = call("q", get("a").action);
    let calls = vec![put("a"), put("b"), get("a"), many, put("a"), get("c"), local, elsewhere];
    let (mut order, held) = submit(calls);
    assert_eq!(held, [3, 4]);
    assert_eq!(end(&mut order, 2), [0; 0]);
    assert_eq!(end(&mut order, 1), [3, 4]);
    assert_eq!(end(&mut order, 5), [0; 0]);
    assert!(order.by_key.is_empty() && order.deadline().is_none());
}

#[test]
fn a_read_waits_for_the_last_key_of_a_large_batch() {
    let change = |n: u32| Change { key: format!("{n}").into(), value: None };
    let batch = call("p", Action::Batch { changes: (0..1000).map(change).collect() });
    let (mut order, held) = submit(vec![batch, get("0"), get("999")]);
    assert_eq!(held, [2, 3]);
    assert_eq!(end(&mut order, 1), [2, 3]);
}

#[test]
fn a_waiting_read_ends_once_at_its_deadline() {
    let ((mut order, _), mut out) = (submit(vec![put("a"), get("a")]), Vec::new());
    order.fail(Instant(99), &Failure::Deadline, &mut out);
    assert_eq!((order.deadline(), out.len()), (Some(Instant(100)), 0));
    order.fail(Instant(100), &Failure::Deadline, &mut out);
    assert_eq!(out, [Output::Reply { request: RequestId(2), result: Err(Failure::Deadline) }]);
    assert_eq!(end(&mut order, 1), [0; 0]);
}
