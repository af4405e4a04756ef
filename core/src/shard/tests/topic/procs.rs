//! Tests of how procs claim records, and of each way in which a claim can end.

use super::*;
use crate::shard::topic::command::ProcOp::*;

#[test]
fn of_two_callers_with_one_offer_the_first_gets_the_records() {
    let mut bench = Bench::with_proc(ProcRules::default());
    let offer = bench.offer(2);
    assert_eq!(bodies(&offer.logs), ["a", "b"]);
    let greedy = Claim { id: offer.id, count: 4, holder: 0, timeout: None };
    assert_eq!(bench.change(greedy), Err(Fenced));
    assert_eq!([(); 2].map(|()| bench.change(take(&offer))), [Ok(()), Err(Fenced)]);
    assert_eq!(bench.ask(next("p", 1, None)), NOTHING);
    assert_eq!(bench.proc().claim, Some((offer.id, 2)));

    bench.wall_ms = 120;
    bench.change(Ack(offer.id)).unwrap();
    assert_eq!(bench.news.due, None);
    assert_eq!(bench.change(take(&offer)), Err(Fenced));
    assert_eq!(bodies(&bench.offer(2).logs), ["c"]);
    let info = bench.proc();
    assert_eq!((info.next, info.lag, info.claimed_ms, info.acked_ms), (2, 1, Some(100), Some(120)));
}

#[test]
fn an_ack_without_an_open_claim_reports_why_and_commits_nothing() {
    let mut bench = Bench::with_proc(ProcRules::default());
    let acked = bench.claim(1).id;
    bench.change(Ack(acked)).unwrap();
    let failed = bench.claim(1).id;
    bench.change(Reclaim(failed)).unwrap();
    let open = bench.claim(1).id;
    let before = bench.proc();

    for (id, error) in [
        (acked, Acked),
        (failed, Fenced),
        (ClaimId { number: 0, ..open }, NoClaim),
        (ClaimId { number: 4, ..open }, NoClaim),
        (ClaimId { proc: 2, ..open }, NoClaim),
        (ClaimId { proc: 0, number: u64::MAX }, Fenced),
    ] {
        for op in [Ack(id), Reclaim(id), Return { id, holder: None }] {
            assert_eq!(bench.transact(vec![append("t", &["out"]), change("p", op)]), Err(error));
        }
    }
    assert_eq!(bench.transact(vec![change("q", Ack(open))]), Err(NoProc));
    assert_eq!(bench.proc(), before);

    bench.transact(vec![change("p", Ack(open)); 2]).unwrap();
    assert_eq!(bench.proc().next, 2, "two acks in one transaction count as one");
}

#[test]
fn an_ack_is_remembered_until_a_later_claim_has_failed_and_64_more_were_given() {
    let mut bench = Bench { has_twin: false, ..Bench::with_proc(ProcRules::default()) };
    bench.commit(&["more"; 200]);
    let again = |bench: &mut Bench, number| bench.change(Ack(ClaimId { proc: 1, number }));
    for number in 1..=140 {
        let id = bench.claim(1).id;
        bench.change(if number == 70 { Reclaim(id) } else { Ack(id) }).unwrap();
        assert_eq!(again(&mut bench, 1), Err(if number < 70 + 64 { Acked } else { Fenced }));
        assert_eq!(again(&mut bench, 70), Err(if number < 70 { NoClaim } else { Fenced }));
        assert_eq!(again(&mut bench, 71), Err(if number < 71 { NoClaim } else { Acked }));
    }
}

#[test]
fn a_repeated_ack_is_no_conflict_with_its_own_first_try() {
    let mut bench = Bench::with_proc(ProcRules::default());
    let ops = vec![
        Op::Expect { partition: bytes("p"), key: bytes("k"), expect: Expect::Value(None) },
        Op::Put { partition: bytes("p"), key: bytes("k"), value: bytes("v") },
        change("p", Ack(bench.claim(1).id)),
    ];
    assert_eq!([(); 2].map(|()| bench.transact(ops.clone())), [Ok(()), Err(Acked)]);
    assert_eq!(bench.one(prepare(ops)), Outcome::Transaction(TransactionOutcome::Refused(Acked)));
}

#[test]
fn a_claim_times_out_by_itself_and_wakes_the_next_caller() {
    let mut bench = Bench::with_proc(rules(OnMaxReclaims::Disable));
    let first = bench.claim(2);
    assert_eq!(bench.news.due, Some(SECOND));
    bench.begin(next("p", 2, Some(Idle::Nothing)));
    bench.now = SECOND - 1;
    bench.commit(&["d"]);
    assert_eq!(bench.woken, []);

    bench.tick(SECOND);
    let again = Offer { id: ClaimId { proc: 1, number: 2 }, reclaims: 1, ..first.clone() };
    assert_eq!(bench.woken, [offered(again)]);
    assert_eq!(bench.news.due, None);
    assert_eq!(bench.change(Ack(first.id)), Err(Fenced));
}

#[test]
fn failures_in_a_row_disable_a_proc_until_it_is_resumed() {
    let mut bench = Bench::with_proc(rules(OnMaxReclaims::Disable));
    for end in [Reclaim, Ack, Reclaim] {
        let id = bench.claim(1).id;
        bench.change(end(id)).unwrap();
    }
    let last = bench.claim(1);
    bench.tick(SECOND);
    assert_eq!(bench.ask(next("p", 1, None)), TopicAnswer::Idle(Idle::Disabled));
    let again = Offer { id: ClaimId { proc: 1, number: 5 }, reclaims: 0, ..last };
    assert_eq!(bench.change(take(&again)), Err(Disabled));

    bench.begin(next("p", 1, Some(Idle::Disabled)));
    bench.change(Resume).unwrap();
    assert_eq!(bench.woken, [offered(again)]);
}

#[test]
fn a_proc_that_continues_redelivers_records_beyond_its_limit() {
    let mut bench = Bench::with_proc(rules(OnMaxReclaims::Continue));
    for reclaims in 0..5 {
        let claim = bench.claim(3);
        assert_eq!((claim.reclaims, claim.logs.len()), (reclaims, 3));
        bench.change(Reclaim(claim.id)).unwrap();
    }
}

#[test]
fn a_return_is_no_failure_and_ends_no_other_holders_claim() {
    let mut bench = Bench::with_proc(ProcRules::default());
    let id = bench.claim(1).id;
    assert_eq!(bench.change(Return { id, holder: Some(HOLDER + 1) }), Err(Fenced));
    assert_eq!(bench.change(Return { id, holder: Some(HOLDER) }), Ok(()));
    assert_eq!((bench.offer(1).reclaims, bench.news.due), (0, None));
}

#[test]
fn only_the_record_that_always_fails_becomes_a_dead_letter() {
    let mut bench = Bench::with_proc(rules(OnMaxReclaims::DeadLetter(bytes("dead"))));
    bench.commit(&["d", "e"]);
    let bury = |id| vec![change("p", Bury(id)), append("dead", &["b"])];
    let tries = |bench: &mut Bench, expected: [&str; 2]| {
        for logs in expected {
            let offer = bench.offer(3);
            assert_eq!(bodies(&offer.logs).concat(), logs.as_bytes());
            assert_eq!((&offer.dead_letter, bench.transact(bury(offer.id))), (&None, Err(Fenced)));
            bench.change(take(&offer)).unwrap();
            let end = if logs.contains('b') { Reclaim } else { Ack };
            bench.change(end(offer.id)).unwrap();
        }
    };
    tries(&mut bench, ["abc", "a"]);
    tries(&mut bench, ["b", "b"]);

    let offer = bench.offer(3);
    assert_eq!((bodies(&offer.logs), offer.dead_letter), (vec![bytes("b")], Some(bytes("dead"))));
    assert_eq!([(); 2].map(|()| bench.transact(bury(offer.id))), [Ok(()), Err(Fenced)]);
    tries(&mut bench, ["c", "de"]);
    assert_eq!(bodies(&logs_of(&mut bench.worker, "dead")), ["b"]);
}

#[test]
fn a_token_of_a_destroyed_proc_fits_no_later_one() {
    let mut bench = Bench::with_proc(ProcRules::default());
    let old = bench.claim(1);
    bench.begin(next("p", 1, Some(Idle::Nothing)));
    bench.change(Destroy).unwrap();
    assert_eq!(bench.woken, [TopicAnswer::Refused(NoProc)]);
    assert_eq!(bench.news.due, None);

    bench.change(make(Offset::All)).unwrap();
    assert_eq!(bench.change(take(&old)), Err(Fenced));
    assert_eq!(bench.claim(1).id.number, old.id.number);
    assert_eq!(bench.change(Ack(old.id)), Err(Fenced));
}

#[test]
fn a_second_create_keeps_position_and_claim_and_may_update_the_rules() {
    let mut bench = Bench::with_proc(ProcRules::default());
    bench.claim(1);
    let (before, other) = (bench.proc(), rules(OnMaxReclaims::Continue));
    for (updates, rules) in [(false, ProcRules::default()), (true, other.clone())] {
        bench.change(Create { offset: Offset::Live, rules: other.clone(), updates }).unwrap();
        assert_eq!(bench.proc(), ProcInfo { rules, ..before.clone() });
    }
}

#[test]
fn a_wait_for_a_proc_ends_with_its_last_ack() {
    let mut bench = Bench::with_proc(ProcRules::default());
    bench.begin(inspect("p", true));
    for woken in [0, 1] {
        let id = bench.claim(2).id;
        bench.change(Ack(id)).unwrap();
        assert_eq!(bench.woken.len(), woken);
    }
}

#[test]
fn a_proc_name_maps_to_one_topic() {
    let mut bench = Bench::new();
    let register = |topic| vec![on(topic, TopicOp::Register(bytes("p")))];
    let outcomes = ["t", "t", "u"].map(|topic| bench.transact(register(topic)));
    assert_eq!(outcomes, [Ok(()), Ok(()), Err(NameTaken)]);

    let (found, gone) = (TopicAnswer::Found(bytes("t")), TopicAnswer::Refused(NoProc));
    for (topic, expected) in [("u", found), ("t", gone)] {
        bench.transact(vec![on(topic, TopicOp::Unregister(bytes("p")))]).unwrap();
        assert_eq!(ask_topic(&mut bench.worker, "p", TopicQuery::Find), expected);
    }
}

#[test]
fn a_subscription_expires_after_its_lease_and_frees_its_records() {
    let mut bench = Bench::new();
    bench.transact(vec![change("~s", make(Offset::Live))]).unwrap();
    bench.commit(&["a"]);
    for _ in 0..2 {
        bench.now += SUBSCRIPTION_LEASE - 1;
        bench.transact(vec![change("~s", Keep)]).unwrap();
    }
    assert_eq!(bench.write(keep_last(0)), TopicOutcome::Collected(0));

    bench.now += SUBSCRIPTION_LEASE;
    assert_eq!(bench.news.due, Some(bench.now));
    assert_eq!(bench.transact(vec![change("~s", Keep)]), Err(NoProc));
    assert_eq!((bench.write(keep_last(0)), bench.news.due), (TopicOutcome::Collected(1), None));
}

#[test]
fn each_apply_reports_the_procs_and_their_lag() {
    let counts = |procs, disabled, lag, lag_max| ProcCounts {
        procs,
        disabled,
        lag,
        lag_max,
        oldest_ms: Some(100),
        ..ProcCounts::default()
    };
    let mut bench = Bench::with_proc(rules(OnMaxReclaims::Disable));
    assert_eq!(bench.news.procs, counts(1, 0, 3, 3));

    let other = on("u", TopicOp::Proc { name: bytes("q"), op: make(Offset::All) });
    let ahead = change("r", make(Offset::After(Position::Seq(100))));
    bench.transact(Vec::from([other, ahead, append("u", &["x", "y"])])).unwrap();
    assert_eq!(bench.news.procs, counts(3, 0, 5, 3));

    let id = bench.claim(2).id;
    bench.change(ProcOp::Ack(id)).unwrap();
    assert_eq!(bench.news.procs, counts(3, 0, 3, 2));

    for second in [10, 20] {
        bench.claim(1);
        bench.tick(second * 1_000_000_000);
    }
    assert_eq!(bench.news.procs, counts(3, 1, 3, 2));
    bench.change(ProcOp::Destroy).unwrap();
    assert_eq!(bench.news.procs, counts(2, 0, 2, 2));
}
