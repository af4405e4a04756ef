//! Tests that the unsent responses to a peer stay within that peer's budget, and that small reads
//! overtake large ones.

use super::*;

const BUDGET: usize = 64 << 10;
const LARGE: usize = 40 << 10;
const PEER: MemberId = MemberId(7);

fn shard_with(limits: &Limits, large: usize) -> Shard {
    let mut shard = Shard::with_limits(limits);
    shard.command(1, &put("large", &"x".repeat(large)));
    shard.command(2, &put("small", "y"));
    shard
}

fn shard() -> Shard {
    shard_with(&Limits { response_bytes: BUDGET, ..Limits::default() }, LARGE)
}

fn get_for(peer: Option<MemberId>, read: u64, key: &str) -> StoreTask {
    let query = Query::Get { partition: bytes("p"), key: bytes(key) };
    StoreTask::Read { read: ReadId(read), group: GROUP, peer, query, wall_ms: 0, stamp: 0 }
}

fn gets(reads: core::ops::Range<u64>, key: &str) -> Vec<StoreTask> {
    reads.map(|read| get_for(Some(PEER), read, key)).collect()
}

fn answered(done: &[StoreDone]) -> Vec<u64> {
    reported(done).into_iter().map(|(read, _)| read).collect()
}

#[test]
fn large_reads_wait_until_earlier_responses_are_sent() {
    let worker = &mut shard().worker;
    let done = run(worker, gets(0..5, "large"));
    assert_eq!(answered(&done), [0, 1], "one response may exceed the budget");
    let deferred = (2..5).map(|read| StoreDone::Deferred { read: ReadId(read) });
    assert_eq!(
        done[2..],
        deferred.chain([StoreDone::AwaitSent { peer: PEER }]).collect::<Vec<_>>()
    );
    assert_eq!(run(worker, [StoreTask::Step]), []);

    assert_eq!(answered(&run(worker, [StoreTask::Sent { peer: PEER }])), [2, 3]);
    assert_eq!(answered(&run(worker, [StoreTask::Sent { peer: PEER }])), [4]);
    assert_eq!(run(worker, [StoreTask::Sent { peer: PEER }]), []);
}

#[test]
fn small_reads_and_other_peers_pass() {
    let worker = &mut shard().worker;
    run(worker, gets(0..5, "large"));
    let passing = [
        get_for(Some(PEER), 5, "small"),
        get_for(Some(PEER), 6, "absent"),
        get_for(Some(MemberId(8)), 7, "large"),
        get_for(None, 8, "large"),
    ];
    assert_eq!(answered(&run(worker, passing)), [5, 6, 7, 8]);
}

#[test]
fn small_responses_have_a_budget_too() {
    let worker = &mut shard().worker;
    let mut count = answered(&run(worker, gets(0..2000, "small"))).len();
    assert_eq!(count, BUDGET.div_ceil(size_of::<crate::wire::Message>() + 1));
    for _ in 0..4 {
        count += answered(&run(worker, [StoreTask::Sent { peer: PEER }])).len();
    }
    assert_eq!(count, 2000);
}

#[test]
fn one_run_reads_a_bounded_number_of_bytes() {
    let worker = &mut shard_with(&Limits::default(), 1 << 20).worker;
    let done = run(worker, (0..10).map(|read| get_for(None, read, "large")));
    assert_eq!((answered(&done), done.last()), (vec![0, 1, 2, 3, 4], Some(&StoreDone::Unfinished)));
    let done = run(worker, [get_for(None, 10, "small"), StoreTask::Step]);
    assert_eq!(answered(&done), [10, 5, 6, 7, 8]);
    let done = run(worker, [StoreTask::Step]);
    assert_eq!((answered(&done), done.len()), (vec![9], 1));
}

#[test]
fn many_small_reads_do_not_starve_a_large_one() {
    let mut shard = shard_with(&Limits::default(), 1 << 20);
    shard.command(3, &put("small", &"y".repeat(16 << 10)));
    let small = (0..300).map(|read| get_for(None, read, "small"));
    let done = run(&mut shard.worker, small.chain([get_for(None, 300, "large")]));
    assert_eq!(answered(&done).last(), Some(&300));
}

#[test]
fn deferred_reads_are_cancelled_on_request_and_with_their_group() {
    let worker = &mut shard().worker;
    run(worker, gets(0..4, "large"));
    let cancel = |read| StoreTask::CancelRead { read: ReadId(read), group: GROUP };
    let cancelled = |read| StoreDone::Cancelled { read: ReadId(read) };
    assert_eq!(run(worker, [cancel(0), cancel(2), cancel(2)]), [cancelled(2)]);
    assert!(run(worker, [StoreTask::Drop { group: GROUP }]).contains(&cancelled(3)));
    assert_eq!(run(worker, [StoreTask::Sent { peer: PEER }]), []);
}

/// One large change reaches 50 watches, two at a time as the response budget allows. The change is
/// evicted from the shard's history long before the last watch is resumed.
#[test]
fn a_change_reaches_many_watches_within_the_budget() {
    let limits = Limits { response_bytes: BUDGET, history_bytes: 0, ..Limits::default() };
    let mut shard = Shard::with_limits(&limits);
    let watch = |read| {
        let query = super::watch::watch(Some(0), true);
        StoreTask::Read {
            read: ReadId(read),
            group: GROUP,
            peer: Some(PEER),
            query,
            wall_ms: 0,
            stamp: 0,
        }
    };
    assert_eq!(run(&mut shard.worker, (0..50).map(watch)), []);
    let mut count =
        reported(&shard.done(0, vec![item(1, 1, 1, &put("k", &"x".repeat(LARGE)))])).len();
    shard.command(2, &put("elsewhere", "y"));
    for _ in 0..24 {
        let reported = reported(&run(&mut shard.worker, [StoreTask::Sent { peer: PEER }]));
        assert!(reported.len() == 2 && reported.iter().all(|(_, answer)| answer.size() > LARGE));
        count += reported.len();
    }
    assert_eq!(count, 50);
}
