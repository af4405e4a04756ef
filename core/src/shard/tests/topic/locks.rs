//! Tests of prepared transactions that append records to a topic, or ack a claim.

use super::*;
use crate::shard::topic::command::ProcOp::*;

const PREPARED: Outcome = Outcome::Transaction(TransactionOutcome::Prepared);
const LOCKED: Outcome = Outcome::Transaction(TransactionOutcome::Locked);

/// If a prepared transaction acks a claim, the claim cannot end until the transaction is resolved.
/// The transaction may already have committed its output, and a second consumer of the same records
/// would commit that output again.
#[test]
fn a_prepared_ack_pins_its_claim_until_the_decision() {
    for (commits, body, reclaims) in [(true, "b", 0), (false, "a", 1)] {
        let mut bench = Bench::with_proc(rules(OnMaxReclaims::Disable));
        let id = bench.claim(1).id;
        assert_eq!(bench.one(prepare(vec![change("p", Ack(id))])), PREPARED);
        bench.begin(next("p", 1, Some(Idle::Nothing)));
        for op in [Reclaim(id), Return { id, holder: None }, Ack(id), Disable, Destroy] {
            bench.now += 100 * SECOND;
            assert_eq!(bench.one(transact(vec![change("p", op)])), LOCKED);
            assert_eq!(bench.woken, []);
        }
        assert_eq!(bench.write(keep_last(0)), TopicOutcome::Collected(0));

        bench.now += SECOND;
        bench.one(resolve(commits));
        if !commits {
            bench.tick(bench.now + SECOND);
        }
        let [TopicAnswer::Offered { offer, .. }] = &bench.woken[..] else {
            panic!("{:?}", bench.woken)
        };
        assert_eq!((bodies(&offer.logs), offer.reclaims), (vec![bytes(body)], reclaims));
    }
}

#[test]
fn an_ack_after_the_timeout_is_not_prepared() {
    let mut bench = Bench::with_proc(rules(OnMaxReclaims::Disable));
    let id = bench.claim(1).id;
    bench.now = SECOND;
    let fenced = Outcome::Transaction(TransactionOutcome::Refused(Fenced));
    assert_eq!(bench.one(prepare(vec![change("p", Ack(id))])), fenced);
    assert_eq!(bodies(&bench.claim(1).logs), ["a"]);
}

/// A prepared append locks the end of its topic, and its records keep their ids. The transaction
/// may already be acknowledged, so a later append must follow its records.
#[test]
fn prepared_records_lock_the_end_of_their_topic_and_keep_their_ids() {
    for commits in [true, false] {
        let mut bench = Bench::new();
        let placed = Outcome::Placed { wall_ms: 100, ids: vec![id(100, 0)] };
        assert_eq!(bench.one(prepare(vec![append("t", &["first"])])), placed);
        bench.wall_ms = 200;
        assert_eq!(bench.all(&[plain(commit(&["later"]))]), [ItemOutcome::Gap { next: Seq(1) }]);
        for op in [append("t", &["later"]), on("t", TopicOp::ReadEnd)] {
            assert_eq!(bench.one(transact(vec![op])), LOCKED);
        }
        assert_eq!(bench.transact(vec![append("u", &["free"])]), Ok(()));

        bench.one(resolve(commits));
        assert_eq!(bench.one(prepare(vec![append("t", &["next"])])), LOCKED, "a commit waits");
        bench.commit(&["later"]);
        let first = commits.then(|| Log { id: id(100, 0), body: bytes("first") });
        let later = Log { id: id(200, commits.into()), body: bytes("later") };
        assert!(first.into_iter().chain([later]).eq(logs_of(&mut bench.worker, "t")));
    }
}

#[test]
fn queries_about_the_end_wait_for_earlier_participants_only() {
    let (from, to) = (Bound::Unbounded, Bound::Unbounded);
    let range = TopicQuery::Page { from, to, reverse: true, limit: 1 };
    let to = Bound::Included(Position::Seq(0));
    let prepared = TopicQuery::Page { from, to, reverse: false, limit: 1 };
    for query in [range, prepared, TopicQuery::Info, next("p", 1, None), inspect("p", false)] {
        let mut bench = Bench::new();
        bench.change(make(Offset::All)).unwrap();
        bench.one(prepare(vec![append("t", &["a"])]));
        assert!(bench.begin(query.clone()));
        bench.tick(1);
        assert_eq!(bench.woken, []);

        bench.all(&[resolve(true), prepare(vec![append("t", &["b"])])]);
        let woken = bench.woken.clone();
        bench.one(resolve(false));
        assert_eq!(woken, [bench.ask(query)]);
    }
}

#[test]
fn records_before_a_locked_end_are_read_and_claimed() {
    let mut bench = Bench::with_proc(ProcRules::default());
    bench.one(prepare(vec![append("t", &["d"])]));
    let bounds = (Bound::Unbounded, Bound::Included(Position::Seq(2)));
    assert_eq!(bodies(&range_of(&mut bench.worker, "t", bounds, false, 5)), ["a", "b", "c"]);
    assert_eq!(bodies(&bench.claim(5).logs), ["a", "b", "c"]);
}
