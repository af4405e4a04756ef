use bytes::Bytes;

use super::*;
use crate::ids::{ConnId, CursorId, Revision};
use crate::node::fixture::Is::{Absent, Sound};
use crate::node::fixture::{Fixture, SHARD};
use crate::shard::command::Watch;

const CALLER: MemberId = MemberId(3);

fn run<T>(fixture: &mut Fixture, act: impl FnOnce(&mut Context<'_>) -> T) -> (T, Vec<Output>) {
    let Fixture { now, config, replicas, peers, .. } = fixture;
    let mut out = Vec::new();
    (act(&mut Context { now: *now, wall_ms: 0, config, replicas, peers, out: &mut out }), out)
}

fn get(
    (reads, fixture): (&mut Reads, &mut Fixture),
    group: GroupId,
    linearizable: bool,
) -> (Option<Admitted>, Vec<Output>) {
    let query = Query::Get { partition: Bytes::from("p"), key: Bytes::from("k") };
    let request = ReadRequest { caller: CALLER, call: 1, group, query, linearizable };
    let health = Health::new(&fixture.config.timers);
    run(fixture, |cx| reads.on_request(cx, request, (&health, &Space::default())))
}

fn failed(error: AskError) -> Vec<Output> {
    let message = Message::Answer { call: 1, result: Err(error) };
    alloc::vec![Output::Send { conn: ConnId(CALLER.0), message }]
}

#[test]
fn a_follower_refuses_what_it_cannot_finish() {
    let mut reads = Reads::new(Instant(0), &mut Rng::new(1));
    let mut fixture = Fixture::follower([Sound, Absent, Sound]);
    assert_eq!(
        get((&mut reads, &mut fixture), GroupId(2), false),
        (None, failed(AskError::NotReplica))
    );
    assert_eq!(get((&mut reads, &mut fixture), SHARD, true), (None, failed(AskError::NoLeader)));

    fixture.config.limits.reads = 1;
    let (admitted, _) = get((&mut reads, &mut fixture), SHARD, false);
    assert!(matches!(admitted, Some(Admitted::Local { confirms: true, waits: true, .. })));
    assert_eq!(get((&mut reads, &mut fixture), SHARD, false), (None, failed(AskError::Busy)));
}

#[test]
fn a_read_without_its_index_ends_with_its_leader_its_replica_or_its_time() {
    type End = fn(&mut Reads, &mut Context<'_>);
    let table: [(End, AskError); 3] = [
        (|reads, cx| reads.on_disconnected(cx, MemberId(2)), AskError::NoLeader),
        (|reads, cx| reads.on_dropped(cx, SHARD), AskError::NotReplica),
        (Reads::on_tick, AskError::NoLeader),
    ];
    for (end, error) in table {
        let mut reads = Reads::new(Instant(0), &mut Rng::new(1));
        let mut fixture = Fixture::follower([Sound; 3]);
        let (admitted, _) = get((&mut reads, &mut fixture), SHARD, true);
        assert!(matches!(admitted, Some(Admitted::Linearizable(_))));
        assert_eq!(run(&mut fixture, |cx| reads.on_tick(cx)).1, []);

        fixture.now = fixture.now + fixture.config.timers.election_max * (READ_TIMEOUTS + 1);
        assert_eq!(run(&mut fixture, |cx| end(&mut reads, cx)).1, failed(error));
        assert_eq!(reads.len(), 0);
    }
}

#[test]
fn a_sick_member_redirects_its_pending_reads_once_and_only_as_a_follower() {
    let table = [
        (Fixture::follower([Sound; 3]), failed(AskError::Locked { leader: MemberId(2) })),
        (Fixture::leader([Sound; 3]), Vec::new()),
    ];
    for (mut fixture, expected) in table {
        let mut reads = Reads::new(Instant(0), &mut Rng::new(1));
        let (admitted, _) = get((&mut reads, &mut fixture), SHARD, true);
        assert!(matches!(admitted, Some(Admitted::Linearizable(_))));
        assert_eq!(run(&mut fixture, |cx| reads.redirect_all(cx)).1, expected);
        assert_eq!(run(&mut fixture, |cx| reads.redirect_all(cx)).1, []);
    }
}

#[test]
fn a_deferred_watch_or_later_page_outlasts_a_longer_silence_of_its_caller() {
    let retry = Config::default().timers.retry;
    let (partition, from) = (Bytes::from("p"), Bytes::new());
    let watch = Watch { partition, from, to: None, after: None, limit: 1.into(), wait: false };
    let page = Query::ScanNext { cursor: CursorId(1), page: 1, revision: Revision(1), limit: 1 };
    let table = [
        (Query::Transactions, retry * 8),
        (Query::Watch(watch.into()), WATCH_WAIT + retry * 12),
        (page, WATCH_WAIT + retry * 12),
    ];
    for (query, silence) in table {
        let mut reads = Reads::new(Instant(0), &mut Rng::new(1));
        let mut fixture = Fixture::leader([Sound; 3]);
        let parts = (&Health::new(&fixture.config.timers), &Space::default());
        let (group, linearizable) = (SHARD, false);
        let request = ReadRequest { caller: CALLER, call: 1, group, query, linearizable };
        let (_, out) = run(&mut fixture, |cx| reads.on_request(cx, request, parts));
        let [Output::Store(StoreTask::Read { read, .. })] = out[..] else { panic!("{out:?}") };
        run(&mut fixture, |cx| reads.on_deferred(cx, read));

        fixture.now = fixture.now + (silence - retry);
        assert_eq!(run(&mut fixture, |cx| reads.on_tick(cx)).1, [], "{out:?}");
        fixture.now = fixture.now + retry;
        let cancel = Output::Store(StoreTask::CancelRead { read, group });
        assert_eq!(run(&mut fixture, |cx| reads.on_tick(cx)).1, [cancel], "{out:?}");
    }
}
