use bytes::Bytes;
use ring_core::call::Consistency;
use ring_core::shard::semaphore::command::Want;

use super::*;

const DEADLINE: Duration = Duration::from_secs(10);

fn calls(calls: usize, calls_bytes: usize) -> Calls {
    let limits = Limits { calls, calls_bytes, ..Limits::default() };
    Calls::new(Arc::new(Inbox::new()), Clock::start(), &limits, None, None, Arc::default())
}

fn put(bytes: usize) -> Action {
    Action::Put { key: Bytes::new(), value: Bytes::from(vec![0; bytes]) }
}

fn get() -> Action {
    Action::Get { key: Bytes::new(), consistency: Consistency::Linearizable }
}

fn full<T: std::fmt::Debug>(result: Result<T, Error>) -> u64 {
    let Err(Error::Refused(Refused::Full { limit, .. })) = result else { panic!("{result:?}") };
    limit
}

/// The id of the last call that reached the inbox.
fn last_request(calls: &Calls) -> RequestId {
    let mut items = Vec::new();
    calls.inbox.take(&mut items, None);
    let Some(Item::Call { request, .. }) = items.pop() else { panic!("a call") };
    request
}

#[test]
fn calls_are_bounded_in_number_whether_or_not_someone_waits() {
    let calls = calls(2, 100);
    let first = calls.call("p", get(), DEADLINE).unwrap();
    let request = last_request(&calls);
    drop(calls.call("p", get(), DEADLINE).unwrap());
    assert_eq!(full(calls.call("p", get(), DEADLINE)), 2);

    calls.answer(&mut vec![(request, Ok(Reply::Value(None)))]);
    assert_eq!(first.blocking_recv().unwrap(), Ok(Reply::Value(None)));
    calls.call("p", get(), DEADLINE).unwrap();
}

#[test]
fn calls_are_bounded_in_bytes_and_oversized_ones_reach_core() {
    let calls = calls(9, 100);
    let waiting = calls.call("p", put(60), DEADLINE).unwrap();
    let request = last_request(&calls);
    assert_eq!(full(calls.call("p", put(41), DEADLINE)), 100);
    calls.call("p", put(40), DEADLINE).unwrap();
    calls.call("p", put(101), DEADLINE).unwrap();
    calls.answer(&mut vec![(request, Err(Failure::Deadline.into()))]);
    assert_eq!(waiting.blocking_recv().unwrap(), Err(Failure::Deadline.into()));
    calls.call("p", put(60), DEADLINE).unwrap();
}

#[test]
fn a_result_for_an_unknown_call_is_dropped() {
    let calls = calls(9, 100);
    let mut answers = vec![(RequestId(77), Ok(Reply::Value(None)))];
    calls.answer(&mut answers);
    assert!(answers.is_empty());
}

/// A call times out even if the core thread is stuck.
#[test]
fn a_call_without_a_result_times_out_after_its_deadline() {
    let calls = calls(1, 100);
    let write = calls.call("p", put(1), Duration::ZERO).unwrap();
    calls.fail_overdue(calls.clock.instant());
    assert_eq!(full(calls.call("p", get(), DEADLINE)), 1, "the guard time has not passed");
    calls.fail_overdue(calls.clock.instant() + GUARD * 2);
    assert_eq!(write.blocking_recv().unwrap(), Err(Failure::OutcomeUnknown.into()));

    let read = calls.call("p", get(), DEADLINE).unwrap();
    calls.fail_overdue(calls.clock.instant() + DEADLINE + GUARD * 2);
    assert_eq!(read.blocking_recv().unwrap(), Err(Failure::Deadline.into()));
    assert_eq!(calls.table.lock().bytes, 0);
}

/// The action of the last call that reached the inbox.
fn last_action(calls: &Calls) -> Action {
    let mut items = Vec::new();
    calls.inbox.take(&mut items, None);
    let Some(Item::Call { call, .. }) = items.pop() else { panic!("a call") };
    call.action
}

#[test]
fn an_overdue_acquire_is_cancelled() {
    let calls = calls(1, 100);
    let acquire = Action::Semaphore(SemaphoreAction::Acquire {
        holder: Bytes::from("a"),
        want: Want::Exclusive,
        lease: DEADLINE,
        wait: DEADLINE,
        keep: true,
        value: Bytes::new(),
    });
    let result = calls.call("lock", acquire, DEADLINE).unwrap();
    let request = last_request(&calls);

    calls.fail_overdue(calls.clock.instant() + DEADLINE + GUARD * 2);

    assert_eq!(result.blocking_recv().unwrap(), Err(Failure::Deadline.into()));
    assert_eq!(last_action(&calls), Action::Semaphore(SemaphoreAction::Cancel(request)));
}

#[test]
fn calls_that_defer_their_turn_keep_their_order_and_outlive_their_futures() {
    let calls = calls(9, 100);
    for _ in 0..3 {
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        assert!(std::pin::pin!(calls.ask("p", put(1), DEADLINE)).poll(&mut context).is_pending());
    }
    assert_eq!(last_request(&calls), RequestId(3));
    calls.answer(&mut (1..=3).map(|n| (RequestId(n), Err(Failure::Deadline.into()))).collect());
    assert_eq!(calls.table.lock().quick, 0, "the next call defers nothing");
}
