//! Tests of shared procs, and of the options that version 6 adds to all procs.

use super::*;
use crate::shard::topic::command::ProcOp::*;
use crate::shard::topic::options::UNFINISHED_MAX;

const FAIL: Ending = Ending::Fail { delay: None };
const LOCKED: Outcome = Outcome::Transaction(TransactionOutcome::Locked);
const READY: TopicAnswer = TopicAnswer::Shared(None);

/// A shard with `records` empty records and the given shared procs. It skips the usual check that
/// applies each entry to a copy built from a snapshot.
fn with_many(records: usize, procs: &[&str], max_pending: u32) -> Bench {
    let mut bench = Bench { has_twin: false, ..Bench::v6() };
    bench.all(&vec![plain(commit(&[""; 1000])); records / 1000]);
    let options = GivenOptions { max_pending: Some(max_pending), ..shared() };
    bench.transact(procs.iter().map(|name| change(name, configure(&options))).collect()).unwrap();
    bench
}

#[test]
fn claims_are_disjoint_and_retention_keeps_the_oldest_unfinished_record() {
    let mut bench = Bench::with_shared();
    let [a, b, c] = bench.take_ids(9, 1)[..] else { panic!() };
    assert_eq!(bench.open_claims(), ["a/0", "b/0", "c/0"]);
    assert_eq!(bench.grant(1, 1).claims, 0);

    bench.end(c, Ending::Ack).unwrap();
    bench.end(a, Ending::Ack).unwrap();
    bench.end(b, FAIL).unwrap();
    assert_eq!([a, b, c].map(|id| bench.end(id, Ending::Ack)), [Acked, Fenced, Acked].map(Err));
    assert_eq!(bench.end(ClaimId { number: 4, ..a }, Ending::Ack), Err(NoClaim));
    assert_eq!(bench.write(keep_last(0)), TopicOutcome::Collected(1));
    let status = bench.status();
    assert_eq!((status.info.lag, status.pending, status.retries), (1, 0, 1));
    assert_eq!((status.oldest, bench.news.procs.oldest_ms), (Some(id(100, 1)), Some(100)));
}

#[test]
fn a_due_retry_wakes_waiters_and_then_needs_no_ticks() {
    let mut bench = Bench::with_shared();
    let ids = bench.take_ids(3, 1);
    bench.transact(ids[1..].iter().map(|&id| end(id, Ending::Ack)).collect()).unwrap();
    bench.begin(poll(Some(Idle::Nothing)));
    bench.tick(SECOND);
    assert_eq!((&bench.woken[..], bench.news.due), (&[][..], Some(2 * SECOND)));
    assert_eq!(bench.end(ids[0], Ending::Ack), Err(Fenced));
    assert_eq!(bench.grant(1, 1).claims, 0);

    bench.tick(2 * SECOND);
    assert_eq!((&bench.woken[..], bench.news.due), (&[READY][..], None));
    bench.commit(&["d"]);
    bench.grant(2, 1);
    assert_eq!(bench.open_claims(), ["a/1", "d/0"]);
}

#[test]
fn the_backoff_doubles_up_to_its_maximum_unless_a_failure_gives_a_delay() {
    let mut bench = Bench::with_shared();
    let (backoff, on_max_reclaims) = (Backoff { min: 10, max: 35 }, Some(OnMaxReclaims::Continue));
    let options = GivenOptions { backoff: Some(backoff), on_max_reclaims, ..Default::default() };
    bench.change(configure(&options)).unwrap();
    for (delay, pause) in [(None, 10), (None, 20), (Some(3), 3), (None, 35)] {
        let id = bench.grant(1, 1).first;
        bench.end(id, Ending::Fail { delay }).unwrap();
        assert_eq!(bench.news.due, Some(bench.now + pause));
        bench.now += pause;
    }
}

#[test]
fn a_failed_batch_is_split_and_a_returned_one_stays_whole() {
    let mut bench = Bench::with_shared();
    let id = bench.grant(1, 9).first;
    bench.end(id, Ending::Return).unwrap();
    let id = bench.grant(9, 9).first;
    assert_eq!(bench.open_claims(), ["abc/0"]);

    bench.end(id, FAIL).unwrap();
    bench.now += SECOND;
    bench.grant(9, 9);
    assert_eq!(bench.open_claims(), ["a/0", "b/0", "c/0"]);
}

#[test]
fn a_record_without_attempts_is_granted_as_dead_until_it_is_buried() {
    let mut bench = Bench::with_shared();
    let mut id = bench.grant(1, 1).first;
    for (is_last, pause, next) in
        [(false, 1, "a/1"), (true, 0, "a/2 t-dead"), (true, 2, "a/2 t-dead")]
    {
        let answer = bench.ask(TopicQuery::LastAttempt { name: bytes("p"), id });
        assert!(
            matches!(answer, TopicAnswer::Claims { claims, .. } if claims.is_empty() != is_last)
        );
        bench.end(id, FAIL).unwrap();
        bench.now += pause * SECOND;
        id = bench.grant(1, 1).first;
        assert_eq!(bench.open_claims(), [next]);
    }
    bench.end(id, Ending::Bury).unwrap();
    assert_eq!((bench.end(id, Ending::Ack), bench.proc().next), (Err(Fenced), 1));
}

#[test]
fn a_release_returns_only_its_holders_claims_and_counts_no_attempt() {
    let mut bench = Bench::with_shared();
    bench.grant(2, 1);
    bench.step(ProcStep::Take { holder: HOLDER + 1, claims: 1, count: 1 });
    bench.step(ProcStep::Release { holder: HOLDER, from: 2 });
    assert_eq!(bench.open_claims(), ["a/0", "c/0"]);
    bench.grant(9, 1);
    assert_eq!(bench.open_claims(), ["a/0", "c/0", "b/0"]);
}

#[test]
fn an_extension_never_shortens_a_claim_of_either_kind() {
    let (mut serial, mut shared) =
        (Bench::with_proc(rules(OnMaxReclaims::Continue)), Bench::with_shared());
    serial.version = 6;
    let ids = [serial.claim(1).id, shared.grant(1, 1).first];
    for (mut bench, id) in [serial, shared].into_iter().zip(ids) {
        for time in [5 * SECOND, SECOND] {
            assert_eq!(bench.step(ProcStep::Extend { id, time }), TopicOutcome::Done);
            assert_eq!(bench.news.due, Some(5 * SECOND));
        }
        bench.now = 5 * SECOND;
        let late = bench.step(ProcStep::Extend { id, time: SECOND });
        assert_eq!((late, bench.proc().lag), (TopicOutcome::Refused(Fenced), 3));
    }
}

#[test]
fn a_serial_proc_is_idle_during_its_backoff() {
    let mut bench = Bench { version: 6, ..Bench::with_proc(ProcRules::default()) };
    let backoff = Some(Backoff::SHARED);
    bench.change(configure(&GivenOptions { backoff, ..GivenOptions::default() })).unwrap();
    let id = bench.claim(1).id;
    bench.change(Reclaim(id)).unwrap();
    assert_eq!((bench.ask(next("p", 1, None)), bench.news.due), (NOTHING, Some(SECOND)));
    bench.begin(next("p", 1, Some(Idle::Nothing)));
    bench.tick(SECOND);
    assert!(matches!(
        bench.woken[..],
        [TopicAnswer::Offered { offer: Offer { reclaims: 1, .. }, .. }]
    ));
}

#[test]
fn a_seek_fences_claims_and_offers_and_drops_retries() {
    let mut bench = Bench::with_shared();
    let ids = bench.take_ids(3, 1);
    bench.end(ids[0], FAIL).unwrap();
    bench.change(Seek(Offset::After(Position::Seq(1)))).unwrap();
    assert_eq!((bench.end(ids[1], Ending::Ack), bench.news.due), (Err(Fenced), None));
    bench.grant(9, 1);
    assert_eq!(bench.open_claims(), ["c/0"]);

    let mut bench = Bench { version: 6, ..Bench::with_proc(ProcRules::default()) };
    let offer = bench.offer(1);
    bench.change(Seek(Offset::After(Position::Seq(0)))).unwrap();
    assert_eq!(bench.change(take(&offer)), Err(Fenced));
    assert_eq!(bodies(&bench.claim(1).logs), ["b"]);
}

#[test]
fn a_prepared_ack_pins_its_own_claim_and_delays_no_other() {
    for commits in [true, false] {
        let mut bench = Bench::with_shared();
        let ids = bench.take_ids(2, 1);
        bench.one(prepare(vec![end(ids[0], Ending::Ack)]));
        for op in [end(ids[0], FAIL), change("p", Seek(Offset::All)), change("p", Destroy)] {
            assert_eq!(bench.one(transact(vec![op])), LOCKED);
        }
        bench.end(ids[1], Ending::Ack).unwrap();
        bench.change(configure(&shared())).unwrap();
        assert_eq!(bench.ask(poll(None)), READY);
        bench.step(ProcStep::Release { holder: HOLDER, from: 0 });
        bench.now = 100 * SECOND;
        bench.grant(9, 1);
        assert_eq!(bench.open_claims(), ["a/0", "c/0"]);
        assert!(bench.begin(inspect("p", false)));

        bench.one(resolve(commits));
        assert_eq!(bench.end(ids[0], Ending::Ack), if commits { Err(Acked) } else { Ok(()) });
    }
}

#[test]
fn a_prepared_destroy_blocks_acks_grants_and_polls_but_no_release() {
    let mut bench = Bench::with_shared();
    let id = bench.grant(1, 1).first;
    bench.one(prepare(vec![change("p", Destroy)]));
    assert_eq!(bench.one(transact(vec![end(id, Ending::Ack)])), LOCKED);
    assert_eq!(bench.one(step("p", grant(1, 1))), Outcome::Skipped);
    assert_eq!(bench.step(ProcStep::Release { holder: HOLDER, from: 0 }), TopicOutcome::Done);
    assert!(bench.begin(poll(None)));

    bench.one(resolve(true));
    assert_eq!(bench.woken, [TopicAnswer::Refused(NoProc)]);
    assert_eq!(stored(&bench.worker, key::TOPIC).len(), 1, "only the head remains");
    bench.change(configure(&shared())).unwrap();
    bench.grant(1, 1);
    assert_eq!(bench.end(id, Ending::Ack), Err(Fenced));
}

#[test]
fn released_commands_get_released_responses_from_a_shared_proc() {
    let mut bench = Bench::with_shared();
    let id = bench.grant(2, 1).first;
    bench.end(id, Ending::Ack).unwrap();
    let id = ClaimId { number: 2, ..id };
    for op in [make(Offset::All), Claim { id, count: 1, holder: 0, timeout: None }, Bury(id)] {
        assert_eq!(bench.change(op), Err(NameTaken));
    }
    for op in [Ack(id), Reclaim(id), Return { id, holder: None }] {
        assert_eq!(bench.change(op), Err(NoClaim));
    }
    let info = bench.proc();
    assert_eq!((info.next, info.lag, info.claim), (1, 2, None));

    bench.change(Disable).unwrap();
    assert_eq!(bench.step(grant(1, 1)), TopicOutcome::Refused(Disabled));
    bench.change(Resume).unwrap();
    assert_eq!(bench.grant(1, 1).claims, 1);
}

#[test]
fn options_must_suit_the_kind_of_the_proc() {
    let none = GivenOptions::default;
    let mut bench = Bench::with_shared();
    for options in [
        GivenOptions { shared: Some(false), ..none() },
        GivenOptions { reclaim_timeout: Some(None), ..none() },
        GivenOptions { on_max_reclaims: Some(OnMaxReclaims::Disable), ..none() },
    ] {
        assert_eq!(bench.change(configure(&options)), Err(WrongKind));
    }
    let mut bench = Bench { version: 6, ..Bench::with_proc(ProcRules::default()) };
    for options in [shared(), GivenOptions { max_pending: Some(1), ..none() }] {
        assert_eq!(bench.change(configure(&options)), Err(WrongKind));
    }
    assert_eq!(bench.step(grant(1, 1)), TopicOutcome::Refused(WrongKind));
    for (claims, count) in [(0, 1), (1, 0), (CLAIMS_MAX + 1, 1)] {
        assert_eq!(bench.one(step("p", grant(claims, count))), Outcome::Malformed);
    }
}

#[test]
fn max_pending_bounds_claims_and_not_retries() {
    let mut bench = with_many(1000, &["p"], 5);
    let ids = bench.take_ids(9, 2);
    assert_eq!((ids.len(), bench.status().pending), (3, 5));
    bench.begin(poll(Some(Idle::Nothing)));
    bench.end(ids[0], FAIL).unwrap();
    assert_eq!(bench.woken, [READY]);
    assert_eq!(bench.grant(9, 1).claims, 2);
}

#[test]
fn a_proc_and_a_shard_bound_their_unfinished_records() {
    let names = ["p", "1", "2", "3", "4", "5", "6", "7", "8", "9", "10", "11"];
    let mut bench = with_many(101_000, &names, UNFINISHED_MAX);
    let ids = bench.take_ids(CLAIMS_MAX, u32::MAX);
    assert_eq!(ids.len(), 25, "4,096 records each");
    bench.end(ids[0], FAIL).unwrap();
    assert_eq!((bench.grant(1, 1).claims, bench.status().pending), (0, 100_000 - 4096));

    bench.all(&names.map(|name| step(name, grant(CLAIMS_MAX, u32::MAX))));
    let ProcCounts { pending, retries, .. } = bench.news.procs;
    assert_eq!(pending + retries, (1 << 20) + 1, "the last proc gets one record");
    bench.begin(TopicQuery::Poll { name: bytes("11"), count: 1, known: Some(Idle::Nothing) });
    bench.end(ids[1], Ending::Ack).unwrap();
    assert_eq!(bench.woken, [READY]);
}

#[test]
fn a_claim_of_several_records_has_at_most_one_mebibyte() {
    let mut bench = with_many(0, &["p"], 9);
    let [half, large] = [1 << 19, 2 << 20].map(|len| "x".repeat(len));
    bench.commit(&[&half, &half, "x", &large, "x"]);
    bench.grant(9, 9);
    let sizes: Vec<usize> = bench.open_claims().iter().map(|it| it.len() - "/0".len()).collect();
    assert_eq!(sizes, [1 << 20, 1, 2 << 20, 1]);
}

#[test]
fn one_entry_fails_at_most_1000_claims() {
    let mut bench = with_many(2000, &["p"], 2000);
    bench.all(&vec![step("p", grant(250, 1)); 5]);
    for (retries, is_behind) in [(1000, true), (1250, false)] {
        bench.tick(SECOND);
        assert_eq!((bench.news.procs.retries, bench.news.is_expiring), (retries, is_behind));
    }
}

/// The shard remembers the last 65,536 claims that ended without an ack. It forgets older ones, but
/// still never reports them as acked.
#[test]
fn forgotten_claims_are_fenced_below_the_floor() {
    let mut bench = with_many(1000, &["p"], 1000);
    let [early, lost, late] = bench.take_ids(3, 1)[..] else { panic!() };
    bench.transact(vec![end(early, Ending::Ack), end(late, Ending::Ack)]).unwrap();
    let release = step("p", ProcStep::Release { holder: HOLDER, from: 0 });
    bench.one(release.clone());
    bench.all(&vec![[step("p", grant(255, 1)), release.clone()]; 257].concat());
    let acks = |bench: &mut Bench| [early, lost, late].map(|id| bench.end(id, Ending::Ack));
    assert_eq!(acks(&mut bench), [Acked, Fenced, Acked].map(Err));

    bench.all(&[step("p", grant(1, 1)), release]);
    assert_eq!(acks(&mut bench), [Fenced, Fenced, Acked].map(Err));
    assert_eq!(stored(&bench.worker, key::TOPIC).len(), 2 + 255 + 65_536);
}
