use ring_core::call::{Conflict, Failure};
use ring_core::ids::SessionId;

use self::Act::{Decide, Forget, Get, Pass, Prepare, Receive, Resolve};
use super::*;
use crate::oracle::{Health, Oracle};
use crate::plan::partition_of;

const PARTICIPANT: GroupId = GroupId(1);
const DECIDER: GroupId = GroupId(2);
const SECOND: Nanos = 1_000_000_000;

/// One step of the test's transaction, which puts a key in each of two shards. The number
/// identifies the attempt.
enum Act {
    Prepare(u64),
    Decide(u64),
    Resolve(u64, bool),
    Forget(u64),
    Receive(Result<Reply, Failure>),
    /// A get of the participant's key finds nothing.
    Get,
    /// This number of seconds passes. The flag says whether the cluster is healthy.
    Pass(u64, bool),
}

fn play(acts: impl IntoIterator<Item = Act>) -> Oracle {
    let mut oracle = Oracle::new(1);
    oracle.expect_shards(2);
    let put =
        |n| Op::Put { partition: partition_of(n, 2).into(), key: "k".into(), value: "v".into() };
    let mut ops = vec![put(0), put(1)];
    let call = oracle.on_transaction(0, 20 * SECOND, &mut ops);
    let part = |n: usize| vec![ops[n].clone(), ops[n + 2].clone()];
    let id = |number| TxnId { group: DECIDER, session: SessionId(1), number };
    let mut now = 0;
    for act in acts {
        now += 1;
        let mut step = |group, command, outcome| {
            oracle.on_step(group, &Step { command, outcome, revision: 1, sums: Vec::new() })
        };
        match act {
            Prepare(n) => {
                let command = TransactionCommand::Prepare { txn: id(n), patience: 0, ops: part(0) };
                step(PARTICIPANT, command, TransactionOutcome::Prepared);
            }
            Decide(n) => {
                let others = vec![PARTICIPANT];
                let command = TransactionCommand::Decide { txn: id(n), others, ops: part(1) };
                step(DECIDER, command, TransactionOutcome::Committed);
            }
            Resolve(n, commits) => {
                let command = TransactionCommand::Resolve { txn: id(n), commits };
                step(PARTICIPANT, command, TransactionOutcome::Done);
            }
            Forget(n) => {
                let command = TransactionCommand::Forget { txns: vec![id(n)] };
                step(DECIDER, command, TransactionOutcome::Done);
            }
            Receive(result) => oracle.on_transaction_ended(call, &Ended::Answered(result), now),
            Get => {
                let key = Key::new(&partition_of(0, 2), "k");
                let question = oracle.on_question(key.partition(), now);
                let get = history::Op::Get { key, local: false };
                oracle.on_answer(&get, question, &history::Done::Value(None), None);
            }
            Pass(seconds, well) => {
                now += seconds * SECOND;
                oracle.watch_transactions(now, &Health { well, runs: vec![true], election: 0 });
            }
        }
    }
    oracle
}

fn broken(acts: impl IntoIterator<Item = Act>) -> Option<&'static str> {
    play(acts).violation().map(|violation| violation.check)
}

#[test]
fn a_second_try_may_commit_and_leaves_nothing() {
    let acts = || [Prepare(1), Resolve(1, false), Prepare(2), Decide(2), Get, Resolve(2, true)];
    assert!(play(acts()).transactions.open_attempt().is_some());
    let oracle = play(acts().into_iter().chain([Receive(Ok(Reply::Committed)), Forget(2)]));
    assert_eq!((oracle.violation(), oracle.transactions.open_attempt()), (None, None));
}

#[test]
fn half_a_transaction_is_noticed() {
    assert_eq!(broken([Prepare(1), Resolve(1, true)]), Some("ATOM"));
    assert_eq!(broken([Prepare(1), Resolve(1, false), Decide(1)]), Some("ATOM"));
    assert_eq!(broken([Prepare(1), Decide(1), Resolve(1, false)]), Some("ATOM"));
    assert_eq!(broken([Prepare(1), Decide(1), Forget(1)]), Some("ATOM"));
}

#[test]
fn a_second_commit_is_noticed() {
    let twice = [Prepare(1), Decide(1), Resolve(1, true), Prepare(2), Decide(2)];
    assert_eq!(broken(twice), Some("ATOM"));
}

#[test]
fn a_false_answer_is_noticed() {
    assert_eq!(broken([Prepare(1), Receive(Ok(Reply::Committed))]), Some("TXN"));
    assert_eq!(broken([Prepare(1), Decide(1), Receive(Err(Failure::Locked))]), Some("TXN"));
    assert_eq!(broken([Prepare(1), Receive(Err(Failure::Deadline)), Decide(1)]), Some("ATOM"));
    assert_eq!(broken([Prepare(1), Receive(Err(Failure::OutcomeUnknown)), Decide(1)]), None);
    let conflict = Conflict {
        op: 0,
        partition: partition_of(0, 2),
        key: "k".into(),
        increment: None,
        is_stale_read: false,
    };
    assert_eq!(broken([Receive(Ok(Reply::Conflict(conflict.into())))]), Some("TXN"));
    assert_eq!(broken([Prepare(1), Decide(1), Receive(Ok(Reply::Committed)), Get]), Some("ANSWER"));
}

#[test]
fn a_long_wait_is_noticed() {
    assert_eq!(broken([Prepare(1), Pass(4, true), Pass(9, false), Pass(4, true)]), None);
    assert_eq!(broken([Prepare(1), Pass(4, true), Pass(2, true)]), Some("DOUBT"));
    assert_eq!(broken([Pass(21, false)]), Some("TXN"));
}

#[test]
fn lost_money_and_a_double_booking_are_noticed() {
    let mut transactions = Transactions::default();
    let bank = transactions.on_balances(&[5, -4]);
    let room = transactions.on_bookings(&[Key::new("p", "a"), Key::new("q", "b")]);
    assert_eq!([bank, room].map(|checked| checked.unwrap_err().check), ["BANK", "SKEW"]);
}
