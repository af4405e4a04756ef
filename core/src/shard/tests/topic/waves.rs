//! Tests of which long polls the records of a shared proc wake.

use super::*;
use crate::ids::MemberId;

const READY: TopicAnswer = TopicAnswer::Shared(None);

/// An idle shared proc, for which the nodes 1 to 10 wait with the reads of the same numbers.
fn with_waiters() -> Bench {
    let mut bench = Bench::with_shared();
    bench.grant(3, 1);
    assert_eq!(run(&mut bench.worker, (1..=10).map(|node| long_poll(node, node))), []);
    bench
}

fn long_poll(read: u64, node: u64) -> StoreTask {
    let query = Query::Topic { topic: bytes("t"), query: poll(Some(Idle::Nothing)).into() };
    StoreTask::Read {
        read: ReadId(read),
        group: GROUP,
        peer: Some(MemberId(node)),
        query,
        wall_ms: 0,
        stamp: 0,
    }
}

fn ready(read: u64) -> StoreDone {
    StoreDone::Read { read: ReadId(read), answer: Answer::Topic(READY.into()), expiries: None }
}

#[test]
fn heartbeats_double_the_woken_nodes_from_the_oldest() {
    let mut bench = with_waiters();
    bench.commit(&["d"]);
    assert_eq!(bench.woken, [READY]);
    for reads in [2..2, 2..3, 3..5, 5..9] {
        let expected: Vec<_> = reads.map(ready).chain([StoreDone::PollsHeld]).collect();
        assert_eq!(run(&mut bench.worker, [StoreTask::WakePolls]), expected);
    }
    assert_eq!(run(&mut bench.worker, [StoreTask::WakePolls]), [ready(9), ready(10)]);
}

#[test]
fn a_grant_wakes_two_nodes_but_no_more_than_there_are_records() {
    let mut bench = with_waiters();
    bench.commit(&["d"; 4]);
    for (claims, woken) in [(1, 2), (2, 1), (1, 0)] {
        bench.grant(claims, 1);
        assert_eq!(bench.woken, vec![READY; woken]);
    }
    assert_eq!(run(&mut bench.worker, [StoreTask::WakePolls]), []);
}

#[test]
fn a_new_poll_is_held_unless_its_node_was_woken() {
    let mut bench = with_waiters();
    bench.commit(&["d"]);
    assert_eq!(run(&mut bench.worker, [long_poll(11, 11), long_poll(12, 1)]), [ready(12)]);
}

#[test]
fn a_held_poll_times_out_when_the_record_is_taken() {
    let mut bench = with_waiters();
    bench.commit(&["d"]);
    assert_eq!(
        run(&mut bench.worker, [StoreTask::CloseWatch { read: ReadId(5), group: GROUP }]),
        []
    );
    bench.grant(1, 1);
    assert_eq!(bench.woken, [TopicAnswer::Again]);
}

#[test]
fn the_end_of_a_proc_or_a_replica_answers_all_held_polls() {
    for op in [ProcOp::Disable, ProcOp::Destroy] {
        let mut bench = with_waiters();
        bench.commit(&["d"]);
        bench.change(op).unwrap();
        assert_eq!(bench.woken.len(), 9);
    }
    let mut bench = with_waiters();
    bench.commit(&["d"]);
    let done = run(&mut bench.worker, [StoreTask::Drop { group: GROUP }, StoreTask::WakePolls]);
    assert_eq!(done.iter().filter(|done| matches!(done, StoreDone::Read { .. })).count(), 9);
}
