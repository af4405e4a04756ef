//! Appends, clocks, retention and refused commands.

use alloc::format;

use super::*;
use crate::shard::VALUE_BYTES_MAX;
use crate::shard::topic::job::query::{JobCursor, JobQuery};

const YEARS_MS: u64 = 10 * 365 * 86_400_000;

fn retain_for(age: u64) -> TopicCommand<Bytes> {
    let excess = Excess { age: Some(age), ..Excess::default() };
    TopicCommand::Retain(Some(Retention { excess, interval: SECOND }))
}

#[test]
fn a_topic_is_created_by_its_first_record_and_never_reuses_a_seq() {
    let mut bench = Bench::new();
    bench.change(make(Offset::All)).unwrap();
    assert_eq!(bench.ask(TopicQuery::Info), TopicAnswer::Refused(NoTopic));
    assert_eq!(bench.write(keep_last(0)), TopicOutcome::Refused(NoTopic));
    bench.change(ProcOp::Destroy).unwrap();
    assert_eq!(stored(&bench.worker, key::TOPIC), []);

    assert_eq!(bench.commit(&["a", ""]), id(100, 0));
    assert_eq!(bench.write(keep_last(0)), TopicOutcome::Collected(2));
    bench.worker = start(bench.worker.store().clone());
    bench.wall_ms = 5;
    assert_eq!(bench.commit(&["c"]), id(100, 2));
}

#[test]
fn records_of_one_transaction_share_their_time_unless_a_topic_is_ahead() {
    let mut bench = Bench::new();
    bench.commit(&["a"]);
    bench.wall_ms = 50;
    let ops = vec![append("u", &["a", "b"]), append("t", &["c"]), append("u", &["d"])];

    let ids = vec![id(50, 0), id(100, 1), id(50, 2)];
    assert_eq!(bench.one(transact(ops)), Outcome::Placed { wall_ms: 50, ids });
    assert_eq!(logs_of(&mut bench.worker, "u")[2], Log { id: id(50, 2), body: bytes("d") });
}

#[test]
fn a_wall_clock_years_ahead_ends_nothing_and_is_reported_every_ten_minutes() {
    let mut bench = Bench::new();
    bench.commit(&["young"]);
    bench.write(retain_for(3600 * SECOND));
    bench.change(make(Offset::Live)).unwrap();
    bench.commit(&["held"]);
    let claim = bench.claim(1);

    (bench.now, bench.wall_ms) = (2 * SECOND, YEARS_MS);
    assert_eq!(bench.commit(&["ahead"]), id(YEARS_MS, 2));
    assert_eq!(bench.bodies(), ["young", "held", "ahead"]);
    assert_eq!(bench.change(ProcOp::Ack(claim.id)), Ok(()));

    bench.wall_ms = 200;
    for (seq, (second, is_reported)) in (3..).zip([(3, true), (602, false), (603, true)]) {
        bench.now = second * SECOND;
        assert_eq!(bench.commit(&["later"]), id(YEARS_MS, seq));
        let ahead = Box::new((bytes("t"), YEARS_MS - 200));
        assert_eq!(bench.news.topic_ahead, is_reported.then_some(ahead));
    }
    bench.change(ProcOp::Destroy).unwrap();
    bench.tick(4203 * SECOND);
    assert!(bench.bodies().is_empty(), "future ids do not prevent removal by age");
}

#[test]
fn a_retention_removes_records_at_their_age_and_needs_no_tick_when_idle() {
    let mut bench = Bench::new();
    bench.commit(&["a"]);
    assert_eq!(bench.news.due, None);
    bench.now = 4 * SECOND;
    bench.commit(&["b"]);
    bench.write(retain_for(10 * SECOND));

    for (second, left) in [(5, 2), (10, 1), (14, 0)] {
        assert_eq!(bench.news.due, Some(second * SECOND));
        bench.tick(second * SECOND);
        assert_eq!(bench.bodies().len(), left);
    }
    assert_eq!(bench.news.due, None);

    bench.commit(&["c"]);
    assert_eq!(bench.news.due, Some(15 * SECOND));
    bench.write(TopicCommand::Retain(None));
    assert_eq!(bench.news.due, None);
}

#[test]
fn a_retention_waits_without_ticks_for_a_disabled_proc() {
    let mut bench = Bench::with_proc(ProcRules { reclaim_timeout: None, ..ProcRules::default() });
    let claim = bench.claim(2);
    bench.change(ProcOp::Disable).unwrap();
    bench.write(retain_for(0));
    bench.tick(100 * SECOND);
    assert_eq!((bench.bodies().len(), bench.news.due), (3, None));

    for (op, left) in [(ProcOp::Ack(claim.id), 1), (ProcOp::Destroy, 0)] {
        bench.change(op).unwrap();
        bench.tick(bench.now + SECOND);
        assert_eq!((bench.bodies().len(), bench.news.due), (left, None));
    }
}

#[test]
fn a_tail_waits_for_its_record_even_if_it_arrives_in_a_snapshot() {
    let (mut bench, mut behind) = (Bench::new(), Bench::new());
    for replica in [&mut bench, &mut behind] {
        assert!(!replica.begin(follow(1, 1)));
    }
    bench.commit(&["a"]);
    assert_eq!(bench.woken, []);
    bench.commit(&["b", "c"]);
    let logs = vec![Log { id: id(100, 1), body: bytes("b") }];
    let page = RecordPage { logs, headers: vec![] };
    assert_eq!(bench.woken, [TopicAnswer::Records { page, rest: 2..3, generation: 0 }]);

    let whole = install(9, 0, &chunks(&mut bench.worker, 9)[0], true);
    assert_eq!(answer_in(run(&mut behind.worker, [whole]).remove(1)), bench.woken[0]);

    bench.begin(follow(3, 1));
    let close = StoreTask::CloseWatch { read: ReadId(1), group: GROUP };
    assert_eq!(answer_in(run(&mut bench.worker, [close]).remove(0)), TopicAnswer::Again);
    bench.commit(&["d"]);
    assert_eq!(bench.woken, []);
}

#[test]
fn lists_of_topics_and_procs_come_in_pages() {
    let mut bench = Bench::new();
    let names: Vec<_> = (0..300).map(|number| format!("n{number:03}")).collect();
    let both = |name: &str| transact(vec![append(name, &["a"]), change(name, make(Offset::All))]);
    bench.all(&names.iter().map(|name| both(name)).collect::<Vec<_>>());

    for (after, expected) in [("", &names[..LISTED_MAX]), ("n255", &names[LISTED_MAX..])] {
        let topics = ask_topic(&mut bench.worker, after, TopicQuery::DescribeAll);
        let TopicAnswer::Described(topics) = topics else { panic!("{topics:?}") };
        assert!(topics.iter().map(|it| &it.info.topic).eq(expected), "t has no records");
        let procs = bench.ask(TopicQuery::InspectAll { after: bytes(after) });
        let TopicAnswer::Statuses(procs) = procs else { panic!("{procs:?}") };
        assert!(procs.iter().map(|it| &it.info.name).eq(expected));
    }
}

#[test]
fn queries_with_invalid_names_find_nothing() {
    let mut bench = Bench::with_proc(ProcRules::default());
    bench.one(prepare(vec![append("u", &["a"])]));
    let long = "n".repeat(300);
    for (topic, name) in [("", "p"), (&*long, "p"), ("t", ""), ("t", &*long)] {
        for query in [next(name, 0, Some(Idle::Nothing)), inspect(name, false), TopicQuery::Find] {
            assert_eq!(ask_topic(&mut bench.worker, topic, query), TopicAnswer::Refused(NoProc));
        }
    }
    assert_eq!(logs_of(&mut bench.worker, &long), []);
    let procs = TopicQuery::InspectAll { after: bytes(&long) };
    assert_eq!(ask_topic(&mut bench.worker, &long, procs), TopicAnswer::Statuses(vec![]));
}

#[test]
fn retired_queries_are_refused_at_once() {
    let mut bench = Bench::with_proc(ProcRules::default());
    let (name, first) = (bytes("p"), ClaimId { proc: 1, number: 1 });
    let (from, to) = (Bound::Unbounded, Bound::Unbounded);
    let jobs = JobQuery::Jobs {
        state: None,
        key: None,
        from: JobCursor::default(),
        until: None,
        limit: 1,
    };
    let of_queues = [JobQuery::Status, JobQuery::Queues, JobQuery::Get(id(100, 0)), jobs];
    let of_queues = of_queues.map(|query| TopicQuery::Job { name: bytes("none"), query });
    let of_topics = [
        TopicQuery::Range { from, to, reverse: false, limit: 1 },
        TopicQuery::Tail { from: 99, limit: 1 },
        TopicQuery::Next { name: name.clone(), count: 1, known: Some(Idle::Nothing) },
        TopicQuery::Claims { name, first, claims: 1 },
        TopicQuery::Topics,
        TopicQuery::Procs { after: Bytes::new() },
    ];
    for query in of_topics.into_iter().chain(of_queues) {
        assert_eq!(bench.ask(query), TopicAnswer::Refused(TopicError::WrongKind));
    }
}

#[test]
fn topics_in_an_entry_of_version_3_are_malformed() {
    let mut bench = Bench { version: 3, ..Bench::new() };
    let set = Op::Put { partition: bytes("p"), key: bytes("k"), value: bytes("v") };
    let ops = || vec![set.clone(), append("t", &["a"])];
    let decide = TransactionCommand::Decide { txn: FOREIGN, others: vec![], ops: ops() };
    let decide = Command::Transaction(decide);
    for command in [plain(commit(&["a"])), transact(ops()), prepare(ops()), decide] {
        assert_eq!(bench.one(command), Outcome::Malformed);
    }
    assert_eq!(get(&mut bench.worker, "k"), None);

    bench.version = 4;
    assert_eq!(bench.commit(&["a"]), id(100, 0));
}

#[test]
fn commands_beyond_the_limits_are_malformed() {
    let mut bench = Bench::new();
    let largest = "x".repeat(VALUE_BYTES_MAX);
    let hasty = Retention { excess: Excess::default(), interval: PERIOD_MIN - 1 };
    let (id, rules) = (ClaimId { proc: 1, number: 1 }, rules(OnMaxReclaims::DeadLetter(bytes(""))));
    for command in [
        plain(commit(&[])),
        plain(commit(&vec![""; LOGS_MAX + 1])),
        plain(commit(&["a", &format!("{largest}x")])),
        plain(TopicCommand::Retain(Some(hasty))),
        Command::Topic { topic: bytes(&"t".repeat(256)), command: commit(&["a"]) },
        transact(vec![append("t", &["a"]), append("a b", &["a"])]),
        transact(vec![append("t", &[])]),
        transact(vec![append("t", &vec![""; LOGS_MAX]), append("u", &[""])]),
        transact(vec![append("t", &["a"]); APPENDS_MAX + 1]),
        transact(vec![change("a@b", make(Offset::All))]),
        transact(vec![on("", TopicOp::Register(bytes("p")))]),
        transact(vec![change("p", ProcOp::Create { offset: Offset::All, rules, updates: true })]),
        transact(vec![change("p", ProcOp::Claim { id, count: 0, holder: 0, timeout: None })]),
    ] {
        assert_eq!(bench.one(command), Outcome::Malformed);
    }
    assert_eq!(bench.commit(&[&largest]).seq, 0);
    assert!(bench.bodies() == [largest]);
}

#[test]
fn a_full_shard_refuses_a_new_topic_and_serves_those_that_it_has() {
    let mut shard = Bench { has_twin: false, ..Bench::new() };
    let to =
        |n: u32| Command::Topic { topic: alloc::format!("{n}").into(), command: commit(&["x"]) };
    for first in (0..65_536).step_by(256) {
        shard.all(&(first..first + 256).map(to).collect::<Vec<_>>());
    }
    assert_eq!(shard.one(to(65_536)), Outcome::Topic(TopicOutcome::Refused(TopicError::Full)));
    assert!(matches!(shard.one(to(65_535)), Outcome::Topic(TopicOutcome::Appended(_))));
}
