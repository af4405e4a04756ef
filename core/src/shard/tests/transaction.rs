//! The steps of transactions in one shard. Each entry is also applied to a second replica, freshly
//! built from a snapshot. Both replicas must give the same results.

use super::*;
use crate::ids::Token;
use crate::shard::semaphore::command::{Acquire, SemaphoreCommand, Want};
use crate::shard::transaction::Chore;
use crate::shard::transaction::command::TransactionCommand::{self as Step, *};
use crate::shard::transaction::command::TransactionOutcome::{self, *};
use crate::shard::transaction::command::{Op, STUCK, TxnId};
use crate::shard::ttl::Life;

/// A shard with two sessions: session 1 for transaction steps, and session 2 for plain writes.
struct Bench {
    shard: Shard,
    now: u64,
    next: [u64; 2],
    /// The tasks that the last entry requested, such as delivering a commit to other shards.
    chores: Vec<Chore>,
    reads: Vec<StoreDone>,
}

impl Bench {
    fn new() -> Self {
        let mut shard = Shard::with_session();
        shard.apply(0, vec![open()]);
        shard.version = 3;
        Self { shard, now: 0, next: [1, 1], chores: vec![], reads: vec![] }
    }

    fn all(&mut self, commands: &[Command<Bytes>]) -> Vec<ItemOutcome> {
        let items = commands.iter().map(|command| {
            let lane = usize::from(!matches!(command, Command::Transaction(_)));
            self.next[lane] += 1;
            item(lane as u64 + 1, self.next[lane] - 1, 1, command)
        });
        let items = items.collect();
        self.reads = self.shard.done_with_twin(self.now, items);
        let StoreDone::Applied { mut outcomes, news, .. } = self.reads.remove(0) else { panic!() };
        self.chores = news.transactions.chores;
        if let Some(ItemOutcome::Gap { next }) = outcomes[0].first() {
            self.next[1] = next.0;
        }
        outcomes.remove(0)
    }

    fn plain(&mut self, command: Command<Bytes>) -> ItemOutcome {
        self.all(&[command]).remove(0)
    }

    fn waits(&mut self, command: Command<Bytes>) -> bool {
        matches!(self.plain(command), ItemOutcome::Gap { .. })
    }

    fn step(&mut self, step: Step<Bytes>) -> TransactionOutcome {
        match self.plain(Command::Transaction(step)) {
            ItemOutcome::Done(Outcome::Transaction(outcome)) => outcome,
            other => panic!("{other:?}"),
        }
    }

    fn begin_locked(&mut self, query: Query) {
        let read = ReadId(7);
        let done = run(
            &mut self.shard.worker,
            [StoreTask::Read { read, group: GROUP, peer: None, query, wall_ms: 0, stamp: 0 }],
        );
        assert_eq!(done, [StoreDone::Locked { read }]);
    }

    fn value(&mut self, key: &str) -> Option<Bytes> {
        get(&mut self.shard.worker, key).map(|(value, _)| value)
    }
}

/// A transaction whose outcome is decided in another shard.
fn foreign(number: u64) -> TxnId {
    TxnId { group: GroupId(2), session: SessionId(9), number }
}

fn own(number: u64) -> TxnId {
    TxnId { group: GROUP, session: SessionId(1), number }
}

fn prepare(number: u64, op: Op<Bytes>) -> Step<Bytes> {
    Prepare { txn: foreign(number), patience: 2 * SECOND, ops: vec![op] }
}

fn resolve(number: u64) -> Step<Bytes> {
    Resolve { txn: foreign(number), commits: true }
}

fn decide(txn: TxnId) -> Step<Bytes> {
    Decide { txn, others: vec![GroupId(2)], ops: vec![set("k", "decided")] }
}

fn set(key: &str, value: &str) -> Op<Bytes> {
    Op::Put { partition: bytes("p"), key: bytes(key), value: bytes(value) }
}

fn seen(key: &str, revision: u64) -> Op<Bytes> {
    let expect = Expect::Revision(Revision(revision));
    Op::Expect { partition: bytes("p"), key: bytes(key), expect }
}

fn range(from: &str, to: Option<&str>, keys: u32, revision: u64) -> Op<Bytes> {
    let (from, to, revision) = (bytes(from), to.map(bytes), Revision(revision));
    Op::ExpectRange { partition: bytes("p"), from, to, keys, revision }
}

#[test]
fn conditions_come_before_changes_and_the_last_change_of_a_key_counts() {
    let mut bench = Bench::new();
    let ops = vec![set("a", "1"), seen("a", 0), set("b", "2"), set("a", "3")];
    assert_eq!(bench.step(Transact { ops: ops.clone() }), Committed);
    assert_eq!(bench.step(Transact { ops }), Conflict { op: 1 });
    assert_eq!(get(&mut bench.shard.worker, "a"), Some((bytes("3"), Revision(1))));
    assert_eq!(get(&mut bench.shard.worker, "b"), Some((bytes("2"), Revision(1))));
}

#[test]
fn reads_share_their_locks_and_changes_do_not() {
    let ops = || [seen("k", 0), range("a", None, 0, 0), set("k", "v")].into_iter().enumerate();
    for ((first, held), (second, asked)) in ops().flat_map(|a| ops().map(move |b| (a.clone(), b))) {
        let mut bench = Bench::new();
        assert_eq!(bench.step(prepare(1, held)), Prepared);
        let is_shared = first < 2 && second < 2;
        let alone = bench.step(Transact { ops: vec![asked.clone()] });
        assert_eq!(alone, if is_shared { Committed } else { Locked });
        assert_eq!(bench.step(prepare(2, asked)), if is_shared { Prepared } else { Locked });
        assert!(!bench.waits(put("0", "before the range")));
        assert!(bench.waits(delete("k")) && bench.waits(batch(&[("0", None), ("k", None)])));
    }
}

/// A put or a delete within a scanned range makes `ExpectRange` fail, unless the range ends up as
/// it was. The changes are in the same entry as the check, so the store does not have them yet.
#[test]
fn each_change_of_a_range_is_a_conflict() {
    for (mut commands, expected) in [
        (vec![put("a", "outside"), put("e", "outside")], Committed),
        (vec![put("c", "again")], Conflict { op: 0 }),
        (vec![put("d", "new")], Conflict { op: 0 }),
        (vec![delete("b")], Conflict { op: 0 }),
        (vec![delete("b"), put("d", "as many")], Conflict { op: 0 }),
        (vec![put("d", "for a moment"), delete("d")], Committed),
    ] {
        let mut bench = Bench::new();
        bench.all(&[put("b", "1"), put("c", "2")]);
        let ops = vec![range("b", Some("e"), 2, 2), range("z", Some("a"), 0, 0)];
        commands.push(Command::Transaction(Transact { ops }));
        let outcome = bench.all(&commands).pop();
        assert_eq!(outcome, Some(ItemOutcome::Done(Outcome::Transaction(expected))));
    }
}

#[test]
fn a_blocked_write_precedes_the_next_participant() {
    let mut bench = Bench::new();
    bench.step(prepare(1, set("k", "first")));
    assert!(bench.waits(put("k", "plain")));
    bench.step(resolve(1));
    for op in [set("k", "next"), seen("k", 1), range("", None, 1, 1)] {
        assert_eq!(bench.step(prepare(2, op)), Locked);
    }
    assert_eq!(bench.plain(put("k", "plain")), written(2));
    assert_eq!(bench.step(prepare(2, set("k", "next"))), Prepared);

    assert!(bench.waits(put("k", "of a writer that dies")));
    bench.step(resolve(2));
    bench.now += SECOND;
    assert_eq!(bench.step(prepare(3, set("k", "stuck"))), Prepared);
    bench.now += STUCK;
    assert_eq!(bench.plain(put("k", "plain")), ItemOutcome::Done(Outcome::Skipped));
}

#[test]
fn readers_that_overlap_starve_no_transaction() {
    let mut bench = Bench::new();
    let write = || Transact { ops: vec![seen("k", 0), set("k", "v")] };
    bench.step(prepare(1, seen("k", 0)));
    assert_eq!(bench.step(write()), Locked);
    assert_eq!(bench.step(prepare(2, seen("k", 0))), Locked);
    assert_eq!(bench.step(prepare(2, range("", None, 0, 0))), Locked);
    bench.step(resolve(1));
    assert_eq!(bench.step(write()), Committed);
    assert_eq!(bench.step(prepare(2, seen("k", 1))), Prepared);
}

#[test]
fn a_get_waits_for_one_participant_only() {
    let mut bench = Bench::new();
    bench.step(prepare(1, set("k", "first")));
    bench.begin_locked(Query::Get { partition: bytes("p"), key: bytes("k") });
    bench.all(&[]);
    assert_eq!(bench.reads, []);
    bench.all(&[resolve(1), prepare(2, set("k", "next"))].map(Command::Transaction));
    let answer = Answer::Value(Some((bytes("first"), Revision(1))));
    assert_eq!(bench.reads, [StoreDone::Read { read: ReadId(7), answer, expiries: None }]);
}

#[test]
fn a_blocked_read_that_is_closed_does_not_run_when_the_lock_is_released() {
    let mut bench = Bench::new();
    bench.step(prepare(1, set("k", "v")));
    bench.begin_locked(Query::Get { partition: bytes("p"), key: bytes("k") });
    let close = StoreTask::CloseLocked { read: ReadId(7), group: GROUP, answers: false };
    assert_eq!(run(&mut bench.shard.worker, [close]), []);
    bench.step(resolve(1));
    assert_eq!(bench.reads, []);
}

#[test]
fn a_scan_waits_for_a_moment_without_locks_and_reserves_one() {
    let mut bench = Bench::new();
    bench.step(prepare(1, set("a", "1")));
    bench.begin_locked(scan_of("", None, false, 5, 1));
    bench.now += SECOND / 10;
    bench.step(prepare(2, set("b", "2")));
    bench.step(resolve(1));
    let (partition, time) = (bytes("p"), SECOND / 5);
    assert_eq!(bench.chores, [Chore::Reserve { partition: partition.clone(), time }]);
    assert_eq!(bench.reads, []);

    bench.step(Reserve { partition, time });
    assert_eq!(bench.step(prepare(3, set("c", "3"))), Locked);
    bench.step(resolve(2));
    let [StoreDone::Read { answer: Answer::Page(page), .. }] = &bench.reads[..] else { panic!() };
    assert_eq!(page.items.len(), 2);
    bench.now += time;
    assert_eq!(bench.step(prepare(3, set("c", "3"))), Prepared);
}

#[test]
fn a_locked_key_expires_when_its_lock_is_released() {
    let mut bench = Bench::new();
    for key in ["read", "written", "yet free"] {
        let (partition, key, value) = (bytes("p"), bytes(key), bytes("v"));
        bench.plain(Command::PutLiving { partition, key, value, life: Life::For(SECOND) });
    }
    bench.step(prepare(1, seen("read", 1)));
    bench.step(prepare(2, set("written", "for ever")));
    bench.now += SECOND;
    bench.step(resolve(2));
    assert_eq!((bench.value("read"), bench.value("yet free")), (Some(bytes("v")), None));
    for reader in [seen("read", 1), range("r", Some("s"), 1, 1)] {
        assert_eq!(bench.step(prepare(3, reader)), Locked, "the key has expired");
    }
    bench.step(resolve(1));
    assert_eq!((bench.value("read"), bench.value("written")), (None, Some(bytes("for ever"))));
}

#[test]
fn a_participant_inquires_until_it_is_resolved_and_is_resolved_once() {
    let mut bench = Bench::new();
    bench.step(prepare(1, set("k", "v")));
    for is_late in [None, Some(false), Some(false), Some(true)] {
        bench.now += SECOND;
        bench.all(&[]);
        let resolver_task = is_late.map(|is_late| Chore::Inquire { txn: foreign(1), is_late });
        assert_eq!(bench.chores, Vec::from_iter(resolver_task));
    }
    assert_eq!(bench.step(Resolve { txn: foreign(1), commits: false }), Done);
    assert_eq!(bench.step(resolve(1)), Done);
    assert_eq!(bench.value("k"), None);
    assert_eq!(bench.shard.worker.state(GROUP).unwrap().due(), None);
}

#[test]
fn the_answer_to_an_inquiry_is_final() {
    let mut bench = Bench::new();
    assert_eq!(bench.step(decide(own(1))), Committed);
    assert_eq!(bench.chores, [Chore::Deliver { txn: own(1), others: vec![GroupId(2)] }]);
    assert_eq!([3, 2].map(|number| bench.step(Inquire { txn: own(number) })), [Aborted; 2]);
    assert_eq!(bench.step(Inquire { txn: own(1) }), Committed);
    assert_eq!([3, 4].map(|number| bench.step(decide(own(number)))), [Aborted, Committed]);
    bench.step(Forget { txns: vec![own(1), own(4)] });
    assert_eq!(bench.shard.worker.state(GROUP).unwrap().due(), None);
}

#[test]
fn a_session_that_has_ended_decides_nothing() {
    let mut bench = Bench::new();
    let txn = TxnId { session: SessionId(2), ..own(1) };
    for _ in 0..2 {
        bench.now += 40 * SECOND;
        assert_eq!(bench.step(Inquire { txn }), Aborted);
    }
    assert_eq!(bench.plain(put("k", "v")), ItemOutcome::Expired);
    assert_eq!(bench.step(decide(txn)), Aborted);
}

/// Rule 3: a transaction has one deciding shard, which is where its participants inquire.
#[test]
fn a_shard_decides_only_its_own_transactions_and_prepares_only_the_others() {
    let mut bench = Bench::new();
    assert_eq!(bench.step(decide(TxnId { group: GroupId(2), ..own(1) })), Aborted);
    let ops = vec![set("k", "prepared")];
    assert_eq!(bench.step(Prepare { txn: own(2), patience: SECOND, ops }), Aborted);
    assert_eq!(bench.value("k"), None);
}

#[test]
fn a_token_fences_only_with_its_name_and_holder_and_only_once_granted() {
    let mut bench = Bench::new();
    for holder in ["a", "b"] {
        let (name, holder, value) = (bytes("l"), bytes(holder), Bytes::new());
        let acquire =
            Acquire { name, holder, want: Want::Exclusive, lease: SECOND, waits: true, value };
        bench.plain(Command::Semaphore(SemaphoreCommand::Acquire(acquire)));
    }
    let refused = Conflict { op: 0 };
    let table = [
        ("l", "b", 2, refused),
        ("m", "a", 1, refused),
        ("l", "b", 1, refused),
        ("l", "a", 1, Committed),
    ];
    for (name, holder, token, expected) in table {
        let op = Op::Release { name: bytes(name), holder: bytes(holder), token: Token(token) };
        assert_eq!(bench.step(Transact { ops: vec![op] }), expected, "{name} {holder} {token}");
    }
}

#[test]
fn steps_beyond_the_limits_or_in_older_entries_are_malformed() {
    let malformed = ItemOutcome::Done(Outcome::Malformed);
    assert_eq!(Shard::with_session().command(1, &Command::Transaction(Probe)), malformed);
    let mut bench = Bench::new();
    for step in [
        Transact { ops: vec![set("k", "v"); 4097] },
        Transact { ops: vec![range("", None, 2049, 0); 2] },
        Transact { ops: vec![Op::Delete { partition: Bytes::new(), key: bytes("k") }] },
        Prepare { txn: foreign(1), patience: u64::MAX, ops: vec![] },
        Reserve { partition: bytes("p"), time: u64::MAX },
    ] {
        assert_eq!(bench.plain(Command::Transaction(step)), malformed);
    }
}

#[test]
fn the_bytes_of_steps_and_outcomes_are_frozen() {
    let delete = Op::Delete { partition: bytes("p"), key: bytes("k") };
    let release = Op::Release { name: bytes("s"), holder: bytes("h"), token: Token(5) };
    let steps: [(Step<Bytes>, &[u8]); 9] = [
        (Transact { ops: vec![seen("k", 5)] }, b"\0\x01\0\x01p\x01k\x01\x05"),
        (Transact { ops: vec![delete, release] }, b"\0\x02\x03\x01p\x01k\x04\x01s\x01h\x05"),
        (Probe, b"\x01"),
        (
            Prepare { txn: foreign(1), patience: 5, ops: vec![range("a", Some("b"), 3, 4)] },
            b"\x02\x02\x09\x01\x05\x01\x01\x01p\x01a\x01\x01b\x03\x04",
        ),
        (decide(own(5)), b"\x03\x01\x01\x05\x01\x02\x01\x02\x01p\x01k\x07decided"),
        (resolve(5), b"\x04\x02\x09\x05\x01"),
        (Inquire { txn: foreign(5) }, b"\x05\x02\x09\x05"),
        (Forget { txns: vec![foreign(5)] }, b"\x06\x01\x02\x09\x05"),
        (Reserve { partition: bytes("p"), time: 5 }, b"\x07\x01p\x05"),
    ];
    for (step, frozen) in steps {
        let encoded = postcard::to_vec(&Command::Transaction(step)).unwrap();
        assert_eq!(encoded, [&[7], frozen].concat());
        assert_eq!(crate::shard::command::version_of(&encoded), 3);
    }
    let here = Here { session: SessionId(9) };
    let outcomes = [Committed, Prepared, Conflict { op: 9 }, Locked, Aborted, here, Done];
    let encoded = postcard::to_vec(&outcomes.map(Outcome::Transaction)).unwrap();
    assert_eq!(encoded, [6, 0, 6, 1, 6, 2, 9, 6, 3, 6, 4, 6, 5, 9, 6, 6]);
}

#[test]
fn the_bytes_of_records_are_frozen() {
    use crate::store::View;
    let mut bench = Bench::new();
    bench.step(decide(own(4)));
    bench.step(Inquire { txn: own(5) });
    bench.step(Prepare { txn: foreign(1), patience: 5, ops: vec![set("k", "v")] });
    bench.plain(put("k", "waits"));
    bench.step(Reserve { partition: bytes("p"), time: 5 });

    let prefix = bench.shard.worker.state(GROUP).unwrap().prefix;
    let [from, to] = [3, 4].map(|kind| [&prefix[..], &[kind]].concat());
    let mut records = Vec::new();
    let mut note = |key: &[u8], value: &[u8]| {
        records.push([&key[from.len()..], b"=", value].concat());
        true
    };
    bench.shard.worker.store().scan(&from, &to, false, &mut note).unwrap();
    let frozen: [&[u8]; 5] = [
        b"\0\x02\x09\x01=\0\x0e\x07\x02\x02\x09\x01\x05\x01\x02\x01p\x01k\x01v",
        b"\x01\x01\x01\x04=\x01\x02",
        b"\x02\x01=\x05",
        b"\x03\x03\x01pk=\x80\x94\xeb\xdc\x03",
        b"\x04\x01p=\x05",
    ];
    assert_eq!(records, frozen);
}
