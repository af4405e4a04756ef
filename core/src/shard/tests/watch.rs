//! A watch receives every change once and in order, or learns that some were compacted.

use super::*;
use crate::shard::command::{Changed, Watch, WatchLimit};

pub(super) fn watch(after: Option<u64>, wait: bool) -> Query {
    let after = after.map(Revision);
    Query::Watch(Box::new(Watch {
        partition: bytes("p"),
        from: bytes("k"),
        to: None,
        after,
        limit: 100.into(),
        wait,
    }))
}

fn changes(of: &[(u64, &str, Option<&str>)], upto: u64) -> Answer {
    let changed = |&(revision, key, value): &(u64, &str, Option<&str>)| Changed {
        revision: Revision(revision),
        key: bytes(key),
        value: value.map(bytes),
    };
    Answer::Changes { changes: of.iter().map(changed).collect(), upto: Revision(upto) }
}

#[test]
fn changes_are_reported_in_order_with_their_values() {
    let mut shard = Shard::with_session();
    shard.command(1, &put("k1", "a"));
    shard.command(2, &put("another", "x"));
    shard.command(3, &delete("k1"));
    shard.command(4, &batch(&[("k2", Some("b")), ("k3", None)]));
    shard.command(5, &swap("k2", Expect::Revision(Revision(9)), Some("no")));
    let worker = &mut shard.worker;
    let all = [(1, "k1", Some("a")), (3, "k1", None), (4, "k2", Some("b")), (4, "k3", None)];
    assert_eq!(ask(worker, watch(Some(0), false)), changes(&all, 4));
    assert_eq!(ask(worker, watch(Some(3), true)), changes(&all[2..], 4));
    assert_eq!(ask(worker, watch(Some(4), false)), changes(&[], 4));
    assert_eq!(ask(worker, watch(None, true)), changes(&[], 4), "from now on");
}

/// A query waits for a change of its range, is answered once, and stops waiting when it is closed.
#[test]
fn a_query_waits_for_its_change() {
    let mut shard = Shard::with_session();
    shard.command(1, &put("k1", "a"));
    assert_eq!(run(&mut shard.worker, [read(7, watch(Some(1), true))]), []);
    assert_eq!(run(&mut shard.worker, [read(8, watch(Some(1), true))]), []);
    let close = |read| StoreTask::CloseWatch { read: ReadId(read), group: GROUP };

    let apply_at = |shard: &mut Shard, seq, command: &Command<Bytes>| {
        shard.last += 1;
        let items = vec![item(1, seq, 1, command)];
        run(&mut shard.worker, [apply(&[entry(shard.last, data(0, items))])])
    };
    let done = apply_at(&mut shard, 2, &put("elsewhere", "x"));
    assert_eq!(reported(&done), [], "not in its range");
    assert_eq!(reported(&run(&mut shard.worker, [close(8)])), [(8, changes(&[], 2))]);
    assert_eq!(run(&mut shard.worker, [close(8)]), [], "once");

    let done = apply_at(&mut shard, 3, &put("k2", "b"));
    assert!(matches!(done[0], StoreDone::Applied { .. }), "`Applied` precedes the change");
    assert_eq!(reported(&done), [(7, changes(&[(3, "k2", Some("b"))], 3))]);
    assert_eq!(reported(&apply_at(&mut shard, 4, &put("k3", "c"))), []);
}

/// A replica that restarts or installs a snapshot has no history of earlier changes.
#[test]
fn missing_history_is_reported_as_compacted() {
    let mut shard = Shard::with_session();
    for seq in 1..=3 {
        shard.command(seq, &put("k1", "a"));
    }
    let chunks = chunks(&mut shard.worker, 1);
    let mut again = shard.reopen();
    let forgotten = Answer::Compacted { first: Revision(4) };
    assert_eq!(ask(&mut again.worker, watch(Some(2), true)), forgotten);
    assert_eq!(ask(&mut again.worker, watch(Some(3), false)), changes(&[], 3));

    let mut behind = Shard::with_session();
    behind.command(1, &put("k1", "a"));
    assert_eq!(run(&mut behind.worker, [read(7, watch(Some(1), true))]), []);
    let last = chunks.len() - 1;
    for (chunk, data) in (0..).zip(&chunks[..last]) {
        run(&mut behind.worker, [install(1, chunk, data, false)]);
    }
    let number = u64::try_from(last).unwrap();
    let done = run(&mut behind.worker, [install(1, number, &chunks[last], true)]);
    assert_eq!(reported(&done), [(7, forgotten)], "the snapshot skipped the awaited changes");
}

#[test]
fn from_version_7_a_watch_of_an_unchanged_partition_survives_a_restart() {
    for (version, resumes) in [(6, false), (7, true)] {
        let mut shard = Shard { version, ..Shard::with_session() };
        shard.command(1, &put("k1", "a"));
        let other = Command::Put { partition: bytes("q"), key: bytes("k"), value: bytes("v") };
        for seq in 2..=4 {
            shard.command(seq, &other);
        }
        let mut again = shard.reopen();
        let forgotten = Answer::Compacted { first: Revision(5) };
        assert_eq!(ask(&mut again.worker, watch(Some(0), false)), forgotten);
        let expected = if resumes { changes(&[], 4) } else { forgotten };
        assert_eq!(ask(&mut again.worker, watch(Some(1), false)), expected);
    }
}

/// The waiting queries of a dropped group are answered, so that their callers can retry elsewhere.
#[test]
fn dropping_a_group_answers_its_waiting_queries() {
    let mut shard = Shard::with_session();
    run(&mut shard.worker, [read(7, watch(Some(0), true))]);
    let done = run(&mut shard.worker, [StoreTask::Drop { group: GROUP }]);
    assert_eq!(reported(&done), [(7, changes(&[], 0))]);
}

/// The revisions of the changes after `after`, or the first retained revision if some were
/// compacted.
fn revisions(shard: &mut Shard, id: u64, after: Option<u64>) -> Result<Vec<u64>, u64> {
    match reported(&run(&mut shard.worker, [read(id, watch(after, false))])).remove(0).1 {
        Answer::Changes { changes, .. } => Ok(changes.iter().map(|c| c.revision.0).collect()),
        Answer::Compacted { first } => Err(first.0),
        other => panic!("{other:?}"),
    }
}

/// An open watch receives every change of its range, even though each change exceeds the history's
/// size limit and is applied between two of the watch's queries.
#[test]
fn an_open_watch_gets_every_large_write_and_outlasts_those_of_other_ranges() {
    let mut shard = Shard::with_limits(&Limits { history_bytes: 1 << 10, ..Limits::default() });
    let large = "x".repeat(2 << 10);
    assert_eq!(revisions(&mut shard, 1, None), Ok(vec![]));
    for (seq, key) in (1..).zip(["k", "a", "k", "a", "k", "a", "a"]) {
        shard.command(seq, &put(key, &large));
    }
    assert_eq!(revisions(&mut shard, 2, Some(0)), Ok(vec![1, 3, 5]));
    assert_eq!(revisions(&mut shard, 3, Some(0)), Ok(vec![1, 3, 5]), "the response was lost");
}

#[test]
fn acknowledged_changes_are_not_kept() {
    let mut shard = Shard::with_limits(&Limits { history_bytes: 0, ..Limits::default() });
    assert_eq!(revisions(&mut shard, 1, None), Ok(vec![]));
    shard.command(1, &put("k", "1"));
    shard.command(2, &put("k", "2"));
    assert_eq!(revisions(&mut shard, 2, Some(0)), Ok(vec![1, 2]));
    assert_eq!(revisions(&mut shard, 3, Some(2)), Ok(vec![]));
    assert_eq!(revisions(&mut shard, 4, Some(0)), Err(2));
    assert_eq!(revisions(&mut shard, 5, Some(1)), Ok(vec![2]), "the newest revision stays");
}

#[test]
fn the_watch_that_is_furthest_behind_is_evicted() {
    let limits = Limits { history_bytes: 0, watch_bytes: 10 << 10, ..Limits::default() };
    let mut shard = Shard::with_limits(&limits);
    let (partition, from, to) = (bytes("p"), bytes("a"), Some(bytes("b")));
    let quiet =
        Watch { partition, from, to, after: Some(Revision(0)), limit: 9.into(), wait: false };
    let quiet = Query::Watch(Box::new(quiet));
    run(&mut shard.worker, [read(1, quiet.clone())]);
    shard.command(1, &put("a", "1"));

    let _stalled = revisions(&mut shard, 2, None);
    let _current = revisions(&mut shard, 3, None);
    for seq in 2..30 {
        shard.command(seq, &put("k", &"x".repeat(1 << 10)));
        assert_eq!(revisions(&mut shard, seq + 2, Some(seq - 1)), Ok(vec![seq]));
    }
    assert_eq!(revisions(&mut shard, 40, Some(1)), Err(29));
    let done = run(&mut shard.worker, [read(41, quiet)]);
    assert_eq!(reported(&done), [(41, changes(&[(1, "a", Some("1"))], 29))]);
}

#[test]
fn a_closed_watch_is_forgotten_and_a_waiting_one_is_not() {
    let limits = Limits { history_time: core::time::Duration::from_secs(1), ..Limits::default() };
    let mut shard = Shard::with_limits(&limits);
    let _closed = revisions(&mut shard, 1, None);
    shard.command(1, &put("k", "1"));
    assert_eq!(run(&mut shard.worker, [read(2, watch(Some(1), true))]), []);
    for stamp in [2, 4] {
        shard.apply(stamp * SECOND, Vec::new());
    }
    assert_eq!(revisions(&mut shard, 3, Some(0)), Err(2));
    let done = shard.done(4 * SECOND, vec![item(1, 2, 1, &put("k", "2"))]);
    assert_eq!(reported(&done), [(2, changes(&[(2, "k", Some("2"))], 2))]);
}

/// A lagging watch keeps its unfetched changes when a new watch starts at the same revision, and
/// when another node queries from that revision.
#[test]
fn a_watch_keeps_its_position_when_others_begin_there() {
    for (peer, limit) in [(None, 0), (Some(MemberId(7)), 100)] {
        let mut shard = Shard::with_limits(&Limits { history_bytes: 0, ..Limits::default() });
        let _late = revisions(&mut shard, 1, None);
        for after in 0..3 {
            let Query::Watch(mut other) = watch(Some(after), true) else { unreachable!() };
            other.limit = WatchLimit::Changes(if after == 0 { limit } else { 100 });
            let (read, query) = (ReadId(2 + after), Query::Watch(other));
            run(
                &mut shard.worker,
                [StoreTask::Read { read, group: GROUP, peer, query, wall_ms: 0, stamp: 0 }],
            );
            shard.done(0, vec![item(1, after + 1, 1, &put("k", "v"))]);
        }
        assert_eq!(revisions(&mut shard, 9, Some(0)), Ok(vec![1, 2, 3]));
    }
}

/// The backlogs (unfetched changes) of closed watches grow until they reach `watch_bytes`. They are
/// then freed, and an open watch still receives its changes.
#[test]
fn the_backlogs_of_ranges_without_watches_are_freed() {
    let limits = Limits { history_bytes: 100, watch_bytes: 20 << 10, ..Limits::default() };
    let mut shard = Shard::with_limits(&limits);
    for (id, key) in (1..).zip(["a", "b", "c"]) {
        let (partition, from, to) = (bytes("p"), bytes(key), Some(bytes(&[key, "z"].concat())));
        let closed = Watch { partition, from, to, after: None, limit: 9.into(), wait: false };
        run(&mut shard.worker, [read(id, Query::Watch(Box::new(closed)))]);
    }
    let large = "x".repeat(15 << 10);
    for (seq, value) in (1..).zip(["v"; 33].into_iter().chain([&*large])) {
        shard.command(seq, &batch(&["a", "b", "c"].map(|key| (key, Some(value)))));
    }
    let _open = revisions(&mut shard, 4, None);
    shard.command(35, &put("k", &large));
    shard.command(36, &put("z", "v"));
    assert_eq!(revisions(&mut shard, 5, Some(34)), Ok(vec![35, 36]));
}

/// Writes `k1` and `k2`, and opens a scan of the watched range whose first page has one of them.
fn shard_with_scan(watch_bytes: usize) -> Shard {
    let limits = Limits { history_bytes: 0, watch_bytes, ..Limits::default() };
    let mut shard = Shard::with_limits(&limits);
    shard.command(1, &batch(&[("k1", Some("a")), ("k2", Some("b"))]));
    run(&mut shard.worker, [read(1, scan_of("k", None, false, 1, 7))]);
    shard
}

#[test]
fn a_scan_retains_the_changes_of_its_range_until_it_is_closed() {
    let cursor = CursorId(7);
    let last_page =
        || read(2, Query::ScanNext { cursor, page: 1, revision: Revision(1), limit: 9 });
    let cases = [
        (vec![last_page()], Ok(vec![2])),
        (vec![last_page(), StoreTask::CloseCursor { cursor }], Err(3)),
        (vec![read(2, Query::ScanClose { cursor })], Err(3)),
    ];
    for (tasks, expected) in cases {
        let mut shard = shard_with_scan(1 << 20);
        shard.command(2, &put("k1", "new"));
        shard.command(3, &put("a", "elsewhere"));
        run(&mut shard.worker, tasks);
        assert_eq!(revisions(&mut shard, 3, Some(1)), expected);
    }
}

/// Such a scan has no cursor whose closing would release them.
#[test]
fn a_scan_of_one_page_retains_no_changes() {
    let mut shard = Shard::with_limits(&Limits { history_bytes: 0, ..Limits::default() });
    shard.command(1, &put("k1", "a"));
    ask(&mut shard.worker, scan_of("k", None, false, 9, 7));
    shard.command(2, &put("k1", "new"));
    shard.command(3, &put("a", "elsewhere"));
    assert_eq!(revisions(&mut shard, 2, Some(1)), Err(3));
}

#[test]
fn the_changes_of_a_scan_are_shed_before_those_of_a_watch() {
    let mut shard = shard_with_scan(10 << 10);
    let (partition, from, to) = (bytes("p"), bytes("a"), Some(bytes("b")));
    let other =
        Watch { partition, from, to, after: Some(Revision(1)), limit: 9.into(), wait: false };
    let other = Query::Watch(Box::new(other));
    run(&mut shard.worker, [read(2, other.clone())]);
    let large = "x".repeat(7 << 10);
    shard.command(2, &put("a", &large));
    shard.command(3, &put("k1", &large[..4 << 10]));
    shard.command(4, &put("c", "v"));

    assert_eq!(revisions(&mut shard, 3, Some(1)), Err(4));
    let done = run(&mut shard.worker, [read(4, other)]);
    assert_eq!(reported(&done), [(4, changes(&[(2, "a", Some(&large))], 4))]);
}

#[test]
fn a_catch_up_leaves_the_positions_as_they_were() {
    let mut shard = Shard::with_limits(&Limits { history_bytes: 0, ..Limits::default() });
    assert_eq!(revisions(&mut shard, 1, None), Ok(vec![]));
    shard.command(1, &put("k", "1"));
    shard.command(2, &put("k", "2"));
    let Query::Watch(mut catch_up) = watch(Some(0), false) else { unreachable!() };
    catch_up.limit = WatchLimit::CatchUp;
    let done = run(&mut shard.worker, [read(2, Query::Watch(catch_up))]);
    assert_eq!(reported(&done), [(2, changes(&[(1, "k", Some("1")), (2, "k", Some("2"))], 2))]);

    assert_eq!(revisions(&mut shard, 3, Some(0)), Ok(vec![1, 2]), "the watch has its position");
    assert_eq!(revisions(&mut shard, 4, Some(2)), Ok(vec![]));
    assert_eq!(revisions(&mut shard, 5, Some(0)), Err(2), "no other position is left");
}
