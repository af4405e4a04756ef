//! Headers, scheduled records, deduplication and the deletion of topics.

use alloc::format;

use super::*;
use crate::shard::topic::headers::Headers;

const WAITS: [ItemOutcome; 1] = [ItemOutcome::Gap { next: Seq(1) }];
const YES: TopicOutcome = TopicOutcome::Cancelled(true);
const NO: TopicOutcome = TopicOutcome::Cancelled(false);

fn follow(from: u64, generation: Option<u64>) -> TopicQuery {
    TopicQuery::Follow { from, limit: 9, generation }
}

impl Bench {
    fn tick_wall(&mut self, wall_ms: u64) {
        self.wall_ms = wall_ms;
        self.all(&[]);
    }

    fn scheduled(&mut self) -> u64 {
        let TopicAnswer::Schedule(info) = self.ask(TopicQuery::Schedule) else { panic!() };
        info.records
    }
}

#[test]
fn headers_survive_the_schedule_and_count_as_bytes_and_released_queries_omit_them() {
    let mut bench = Bench::v6();
    let all = vec![Headers::default(), Headers::new([("k", "v")]).unwrap()];
    let headers: Vec<Bytes> = all.iter().map(|its| its.encoded().clone()).collect();
    for due in [None, Some(Due::At(0))] {
        let records = Publish { headers: headers.clone(), ..records(&["a", "b"], due) };
        bench.publish(TopicCommand::Publish { records, dedupe: None });
    }
    let TopicAnswer::Records { page, .. } = bench.ask(follow(0, None)) else { panic!() };
    assert_eq!(page.headers, [&all[..], &all].concat());
    assert_eq!(bench.bodies(), ["a", "b", "a", "b"]);
    assert!(matches!(bench.ask(TopicQuery::Info), TopicAnswer::Topic(TopicInfo { bytes: 12, .. })));

    let large = Bytes::from([&[1, b'k', 0x80, 0x50][..], &[0; 10_240]].concat());
    for headers in [vec![bytes("\x09k")], vec![bytes("\0\0")], vec![large], headers] {
        let records = Publish { headers, ..records(&["a"], None) };
        let command = plain(TopicCommand::Publish { records, dedupe: None });
        assert_eq!(bench.one(command), Outcome::Malformed);
    }
}

#[test]
fn a_record_is_appended_once_when_an_entrys_own_clock_reaches_it() {
    let mut bench = Bench::v6();
    assert_eq!(bench.publish(later(&["c"], Due::After(200))).first, id(300, 0));
    assert_eq!(bench.publish(later(&["a", "b"], Due::At(200))).first, id(200, 1));
    assert_eq!((bench.news.due, bench.news.schedule_due), (None, Some(200)));
    // Move the topic's last timestamp ahead of every due time.
    let ahead = TopicOp::Append { ms: Some(9000), bodies: vec![bytes("0")] };
    bench.transact(vec![on("t", ahead)]).unwrap();

    for (wall_ms, count) in [(199, 1), (0, 1), (200, 3), (50, 3), (250, 3), (u64::MAX, 4), (300, 4)]
    {
        bench.tick_wall(wall_ms);
        assert_eq!(bench.bodies(), ["0", "a", "b", "c"][..count], "at {wall_ms}");
        assert_eq!(bench.scheduled(), 4 - count as u64);
    }
    assert_eq!((bench.news.schedule_due, stored(&bench.worker, key::SCHEDULE)), (None, vec![]));
}

#[test]
fn a_cancel_succeeds_if_and_only_if_the_record_never_appears() {
    let mut bench = Bench::v6();
    let [a, b] = [200, 300].map(|at| bench.publish(later(&["x"], Due::At(at))).first.into());
    assert_eq!([a, a].map(|id| bench.write(TopicCommand::Cancel(id))), [YES, NO]);
    assert_eq!(bench.news.schedule_due, Some(300));
    bench.tick_wall(300);
    assert_eq!((bench.write(TopicCommand::Cancel(b)), bench.bodies().len()), (NO, 1));
}

#[test]
fn the_end_lock_holds_due_records_back_until_the_resolve() {
    for commits in [true, false] {
        let mut bench = Bench::v6();
        bench.publish(later(&["due"], Due::At(200)));
        let records = records(&["scheduled"], Some(Due::After(900)));
        let schedule = on("t", TopicOp::Publish { ms: None, number: 99, records });
        let placed = bench.one(prepare(vec![append("t", &["first"]), schedule]));
        assert_eq!(placed, Outcome::Placed { wall_ms: 100, ids: vec![id(100, 0), id(1000, 1)] });
        bench.tick_wall(500);
        assert_eq!((bench.news.schedule_due, stored(&bench.worker, key::BLOCK)), (None, vec![]));

        bench.all(&[resolve(commits), prepare(vec![append("t", &["next"])])]);
        let cancel = TopicCommand::Cancel(id(1000, 1).into());
        assert_eq!(bench.all(&[plain(cancel.clone())]), WAITS);
        bench.one(resolve(true));
        assert_eq!(bench.bodies(), ["first", "due", "next"][usize::from(!commits)..]);
        assert_eq!(bench.write(cancel), TopicOutcome::Cancelled(commits));
    }
}

#[test]
fn topics_share_the_rows_and_bytes_of_an_entry() {
    let large = "x".repeat(1 << 20);
    let cases = [("x", 1200, [[500; 2], [1000; 2]]), (&*large, 2, [[1, 0], [1, 1]])];
    for (body, count, steps) in cases {
        let mut bench = Bench { has_twin: false, ..Bench::v6() };
        let command = later(&vec![body; count], Due::At(200));
        bench.all(
            &["t", "u"].map(|it| Command::Topic { topic: bytes(it), command: command.clone() }),
        );
        for expected in steps {
            bench.tick_wall(200);
            let lengths =
                ["t", "u"].map(|it| match ask_topic(&mut bench.worker, it, TopicQuery::Info) {
                    TopicAnswer::Topic(info) => info.length,
                    _ => 0,
                });
            assert_eq!((lengths, bench.news.schedule_due), (expected, Some(200)));
        }
    }
}

#[test]
fn a_key_deduplicates_until_the_end_of_its_first_window() {
    for due in [None, Some(Due::At(9000))] {
        let mut bench = Bench::v6();
        let first = bench.publish(once("k", records(&["a", "b"], due)));
        assert_eq!(
            (first.count, first.is_duplicate, first.is_scheduled),
            (2, false, due.is_some())
        );
        bench.now = SECOND - 1;
        let again = bench.publish(once("k", records(&["other"], None)));
        assert_eq!(again, Receipt { is_duplicate: true, ..first });

        bench.now = SECOND;
        assert!(!bench.publish(once("k", records(&["c"], None))).is_duplicate);
        bench.now = 2 * SECOND - 1;
        assert!(bench.publish(once("k", records(&["c"], None))).is_duplicate);
        bench.tick(3 * SECOND);
        assert_eq!((bench.news.due, stored(&bench.worker, key::DEDUPE)), (None, vec![]));
    }
}

#[test]
fn one_entry_removes_at_most_1000_keys() {
    let mut bench = Bench { has_twin: false, ..Bench::v6() };
    let commits = (0..1200).map(|key| plain(once(&format!("{key}"), records(&[""], None))));
    bench.all(&commits.collect::<Vec<_>>());
    for (left, is_behind) in [(200, true), (0, false)] {
        bench.tick(9 * SECOND);
        assert_eq!(stored(&bench.worker, key::DEDUPE).len(), 2 * left);
        assert_eq!(bench.news.is_expiring, is_behind);
    }
}

#[test]
fn a_deletion_removes_everything_and_reuses_no_id() {
    let mut bench = Bench::with_shared();
    let claim = bench.grant(1, 1).first;
    let old = bench.publish(once("k", records(&["old"], Some(Due::At(200)))));
    assert_eq!(bench.write(TopicCommand::Delete), TopicOutcome::Refused(InUse));
    bench.change(ProcOp::Destroy).unwrap();
    bench.begin(follow(3, Some(0)));
    assert_eq!(bench.write(TopicCommand::Delete), TopicOutcome::Done);
    assert_eq!(bench.woken, [TopicAnswer::Refused(Deleted)]);

    let restarted = start(bench.worker.store().clone());
    for mut worker in [restarted, copy_of(&mut bench.worker), bench.worker.clone()] {
        drop_garbage(&mut worker);
        assert_eq!(
            [key::BLOCK, key::SCHEDULE, key::DEDUPE].map(|it| stored(&worker, it).len()),
            [0; 3]
        );
    }
    assert_eq!(bench.write(TopicCommand::Delete), TopicOutcome::Refused(NoTopic));
    assert_eq!(bench.ask(TopicQuery::Info), TopicAnswer::Refused(NoTopic));
    assert_eq!(
        ask_topic(&mut bench.worker, "", TopicQuery::DescribeAll),
        TopicAnswer::Described(vec![])
    );

    let new = bench.publish(once("k", records(&["new"], Some(Due::At(200)))));
    assert_eq!(new, Receipt { first: old.first.plus(1), ..old });
    bench.tick_wall(200);
    assert_eq!(logs_of(&mut bench.worker, "t"), [Log { id: id(200, 3), body: bytes("new") }]);
    bench.change(configure(&shared())).unwrap();
    assert_ne!(bench.grant(1, 1).first, claim);
}

/// Deleting a topic waits for a prepared transaction that creates or destroys a proc, because the
/// caller may already have seen that transaction commit.
#[test]
fn a_deletion_waits_for_a_prepared_creation_or_destruction_of_a_proc() {
    let mut bench = Bench::v6();
    bench.commit(&["a"]);
    let steps =
        [(make(Offset::All), TopicOutcome::Refused(InUse)), (ProcOp::Destroy, TopicOutcome::Done)];
    for (op, outcome) in steps {
        bench.one(prepare(vec![change("p", op)]));
        assert_eq!(bench.all(&[plain(TopicCommand::Delete)]), WAITS);
        bench.one(resolve(true));
        assert!(bench.news.transactions.freed);
        assert_eq!(bench.write(TopicCommand::Delete), outcome);
    }
}

#[test]
fn a_prepared_read_of_the_end_blocks_no_query() {
    let mut bench = Bench::with_proc(ProcRules::default());
    bench.one(prepare(vec![on("t", TopicOp::ReadEnd)]));
    assert_eq!(bench.bodies(), ["a", "b", "c"]);
}
