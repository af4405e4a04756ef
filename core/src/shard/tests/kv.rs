//! Writes with an expiry, increments, and queries about keys and partitions. Each entry is also
//! applied to a second replica, freshly built from a snapshot. Both replicas must reach the same
//! digest.

use alloc::format;
use core::time::Duration;

use super::*;
use crate::ids::Token;
use crate::rights::Right;
use crate::shard::kv::command::{Expiry, KeyCommand, KeyError, Write};
use crate::shard::kv::query::{KeyAnswer, KeyQuery, Ttl, position_after};
use crate::shard::semaphore::command::{Acquire, SemaphoreCommand, SemaphoreOutcome, Want};
use crate::shard::transaction::command::{Op, TransactionCommand, TransactionOutcome, TxnId};
use crate::wire::message::Message;

struct Bench {
    shard: Shard,
    seq: u64,
    now: u64,
    /// The reads that the last entry completed.
    reads: Vec<(u64, Answer)>,
}

impl Bench {
    fn new(version: u8) -> Self {
        Self { shard: Shard { version, ..Shard::with_session() }, seq: 0, now: 0, reads: vec![] }
    }

    fn apply(&mut self, command: &Command<Bytes>) -> Outcome {
        self.seq += 1;
        let items = vec![item(1, self.seq, self.seq, command)];
        let done = self.shard.done_with_twin(self.now, items);
        self.reads = reported(&done);
        let StoreDone::Applied { outcomes, .. } = &done[0] else { panic!("{done:?}") };
        let ItemOutcome::Done(outcome) = outcomes[0][0].clone() else { panic!("{outcomes:?}") };
        outcome
    }

    fn wait(&mut self, seconds: u64) {
        self.now += seconds * SECOND;
        self.apply(&Command::Skip);
    }

    fn ask(&mut self, partition: &str, query: KeyQuery) -> KeyAnswer {
        match ask(&mut self.shard.worker, about(partition, query)) {
            Answer::Key(answer) => *answer,
            other => panic!("{other:?}"),
        }
    }

    fn ttl(&mut self, key: &str) -> Option<Ttl> {
        match self.ask("p", KeyQuery::Ttl { key: bytes(key) }) {
            KeyAnswer::Ttl { ttl, .. } => ttl,
            other => panic!("{other:?}"),
        }
    }

    /// Acquires a one-second lease for ephemeral keys.
    fn lease(&mut self) -> Token {
        let (name, holder, value) = (Bytes::new(), bytes("h"), Bytes::new());
        let acquire = Acquire { name, holder, want: Want::Life, lease: SECOND, waits: true, value };
        match self.apply(&Command::Semaphore(SemaphoreCommand::Acquire(acquire))) {
            Outcome::Semaphore(SemaphoreOutcome::Held { token, .. }) => token,
            other => panic!("{other:?}"),
        }
    }
}

const TXN: TxnId = TxnId { group: GroupId(2), session: SessionId(1), number: 1 };
const RESOLVE: Command<Bytes> =
    Command::Transaction(TransactionCommand::Resolve { txn: TXN, commits: true });

fn about(partition: &str, query: KeyQuery) -> Query {
    Query::Key { partition: bytes(partition), query: Box::new(query) }
}

fn keyed(command: KeyCommand<Bytes>) -> Command<Bytes> {
    Command::Key { partition: bytes("p"), command }
}

fn put_with(key: &str, expiry: Expiry) -> Command<Bytes> {
    keyed(KeyCommand::Put { key: bytes(key), value: bytes("v"), expiry })
}

fn increment(key: &str, by: i64, expiry: Expiry) -> Command<Bytes> {
    keyed(KeyCommand::Increment { key: bytes(key), by, expiry })
}

fn op(key: &str, expiry: Expiry) -> Op<Bytes> {
    Op::PutWith { partition: bytes("p"), key: bytes(key), value: bytes("v"), expiry }
}

fn prepare(ops: Vec<Op<Bytes>>) -> Command<Bytes> {
    Command::Transaction(TransactionCommand::Prepare { txn: TXN, patience: SECOND, ops })
}

fn after(seconds: u64) -> Expiry {
    Expiry::After(Duration::from_secs(seconds))
}

fn left(seconds: u64) -> Option<Ttl> {
    Some(Ttl::Left(Duration::from_secs(seconds)))
}

fn encoded(what: &impl serde::Serialize) -> Vec<u8> {
    postcard::to_vec(what).unwrap()
}

#[test]
fn encodings_are_frozen() {
    let (key, value) = (bytes("k"), bytes("v"));
    let command = |command| {
        let encoded = encoded(&keyed(command));
        assert_eq!(encoded[..3], [KEY_VARIANT, 1, b'p']);
        encoded[3..].to_vec()
    };
    let put = KeyCommand::Put { key: key.clone(), value: value.clone(), expiry: Expiry::Keep };
    assert_eq!(command(put), b"\0\x01k\x01v\x03");
    let (expect, expiry) = (Expect::Value(None), Expiry::After(Duration::new(2, 3)));
    let swap = KeyCommand::CompareAndSet { key: key.clone(), expect, value: value.clone(), expiry };
    assert_eq!(command(swap), b"\x01\x01k\0\0\x01v\x01\x02\x03");
    let put = Write::Put { key: key.clone(), value, expiry: Expiry::Lease(Token(7)) };
    let writes = vec![put, Write::Delete { key: key.clone() }];
    assert_eq!(command(KeyCommand::Batch { writes }), b"\x02\x02\0\x01k\x01v\x04\x07\x01\x01k");
    let increment = KeyCommand::Increment { key: key.clone(), by: -2, expiry: Expiry::Never };
    assert_eq!(command(increment), b"\x03\x01k\x03\0");
    assert_eq!(encoded(&op("k", Expiry::Keep)), b"\x06\x01p\x01k\x01v\x03");

    assert_eq!(encoded(&Outcome::Incremented { value: 2, revision: Revision(5) }), [9, 4, 5]);
    let errors = [KeyError::NotAnInteger, KeyError::Overflow];
    assert_eq!(encoded(&errors.map(Outcome::KeyRefused)), [10, 0, 10, 1]);
    assert_eq!(encoded(&[TransactionOutcome::LeaseEnded, TransactionOutcome::Full]), [8, 9]);

    assert_eq!(encoded(&about("p", KeyQuery::Ttl { key: key.clone() })), b"\x0a\x01p\0\x01k");
    assert_eq!(encoded(&KeyQuery::Many { keys: vec![key.clone()] }), b"\x01\x01\x01k");
    assert_eq!(
        encoded(&KeyQuery::Keys { from: key.clone(), to: None, limit: 9 }),
        b"\x02\x01k\0\t"
    );
    assert_eq!(encoded(&KeyQuery::Partitions { from: key.clone(), limit: 9 }), b"\x03\x01k\t");
    assert_eq!(encoded(&Answer::Key(Box::new(KeyAnswer::TooLarge))), [10, 2]);
    assert_eq!(encoded(&KeyAnswer::Ttl { ttl: left(2), stamp: 7 }), [0, 1, 1, 2, 0, 7]);
    assert_eq!(encoded(&[Ttl::Never, Ttl::WhileUp]), [0, 2]);
    let values = vec![None, Some((key.clone(), Revision(5)))];
    assert_eq!(encoded(&KeyAnswer::Values(values)), b"\x01\x02\0\x01\x01k\x05");
    assert_eq!(encoded(&KeyAnswer::Names { names: vec![key], next: None }), b"\x03\x01\x01k\0");
}

#[test]
fn the_write_permission_covers_the_commands_but_no_unknown_one() {
    let needs = |variant: u8| {
        let commands = vec![(Seq(1), Bytes::from(vec![variant]))];
        let (session, first) = (SessionId(1), Seq(1));
        Right::of_message(&Message::Propose { group: GROUP, session, first, commands })
    };
    for variant in 0..32 {
        // A known variant either decodes or fails because its fields are missing. An unknown
        // variant gives a different error.
        let decoded = crate::encoding::from_bytes::<Command<Bytes>>(&[variant]);
        let is_known = matches!(decoded, Ok(_) | Err(crate::wire::Undecodable::Truncated));
        let expected = if is_known && variant != 9 { Right::Write } else { Right::Admin };
        assert_eq!(needs(variant), expected, "variant {variant}");
    }
}

#[test]
fn the_commands_are_malformed_before_version_6_or_beyond_their_limits() {
    let mut old = Bench::new(5);
    for command in [increment("k", 1, Expiry::Never), prepare(vec![op("k", after(1))])] {
        assert_eq!(old.apply(&command), Outcome::Malformed);
    }
    let mut bench = Bench::new(6);
    for expiry in [after(0), after(u64::MAX), Expiry::WhileUp] {
        assert_eq!(bench.apply(&put_with("k", expiry)), Outcome::Malformed);
        assert_eq!(bench.apply(&prepare(vec![op("k", expiry)])), Outcome::Malformed);
    }
    assert_eq!((old.ttl("k"), bench.ttl("k")), (None, None));
}

#[test]
fn an_increment_keeps_the_expiry_and_refuses_text_and_overflow() {
    let mut bench = Bench::new(6);
    let sum = |value, revision| Outcome::Incremented { value, revision: Revision(revision) };
    assert_eq!(bench.apply(&increment("n", 5, after(3))), sum(5, 1));
    bench.wait(1);
    assert_eq!(bench.apply(&increment("n", -7, after(9))), sum(-2, 2));
    assert_eq!(bench.ttl("n"), left(2));
    let refused = Outcome::KeyRefused;
    assert_eq!(bench.apply(&increment("n", i64::MIN, after(9))), refused(KeyError::Overflow));
    assert_eq!(get(&mut bench.shard.worker, "n"), Some((bytes("-2"), Revision(2))));
    bench.wait(2);
    assert_eq!(bench.apply(&increment("n", 1, Expiry::Never)), sum(1, 4));
    assert_eq!(bench.ttl("n"), Some(Ttl::Never));

    for text in ["", "one", "1.0", " 1", "9223372036854775808"] {
        bench.apply(&put("n", text));
        assert_eq!(bench.apply(&increment("n", 1, after(1))), refused(KeyError::NotAnInteger));
        assert_eq!(get(&mut bench.shard.worker, "n").unwrap().0, text);
    }
}

#[test]
fn a_write_with_an_ended_lease_changes_nothing() {
    let mut bench = Bench::new(6);
    let expiry = Expiry::Lease(bench.lease());
    bench.apply(&put("a", "v"));
    bench.wait(2);
    let put = Write::Put { key: bytes("b"), value: bytes("v"), expiry };
    let batch = keyed(KeyCommand::Batch { writes: vec![Write::Delete { key: bytes("a") }, put] });
    assert_eq!(bench.apply(&batch), Outcome::Semaphore(SemaphoreOutcome::NotHeld));
    let ops = vec![op("a", after(1)), op("b", expiry)];
    for step in [prepare(ops.clone()), Command::Transaction(TransactionCommand::Transact { ops })] {
        assert_eq!(bench.apply(&step), Outcome::Transaction(TransactionOutcome::LeaseEnded));
    }
    assert_eq!((bench.ttl("a"), bench.ttl("b")), (Some(Ttl::Never), None));
}

#[test]
fn a_ttl_counts_from_the_resolve_and_a_key_ends_with_a_lease_that_ended_while_prepared() {
    let mut bench = Bench::new(6);
    let lease = Expiry::Lease(bench.lease());
    bench.apply(&put_with("kept", after(9)));
    bench.apply(&put_with("over", after(1)));
    let keep = Expiry::Keep;
    let ops = vec![op("ttl", after(1)), op("up", lease), op("kept", keep), op("over", keep)];
    assert_eq!(bench.apply(&prepare(ops)), Outcome::Transaction(TransactionOutcome::Prepared));
    bench.wait(2);
    bench.apply(&RESOLVE);
    let ttls = ["ttl", "up", "kept", "over"].map(|key| bench.ttl(key));
    assert_eq!(ttls, [left(1), None, left(7), None]);
}

#[test]
fn a_hidden_key_is_absent_for_every_operation() {
    let mut bench = Bench::new(6);
    let name = |n: u32| bytes(&format!("{n:04}"));
    let write = |n| Write::Put { key: name(n), value: bytes("7"), expiry: after(1) };
    let batch = keyed(KeyCommand::Batch { writes: (0..9000).map(write).collect() });
    bench.shard.apply(0, vec![item(1, 1, 1, &batch)]);
    let transact = TransactionCommand::Transact { ops: vec![op("8997", Expiry::Keep)] };
    let commands = [
        increment("8999", 1, Expiry::Never),
        put_with("8998", Expiry::Keep),
        Command::Transaction(transact),
    ];
    let items = (2..).zip(&commands).map(|(seq, command)| item(1, seq, 1, command));
    let outcomes = bench.shard.apply(SECOND, items.collect());
    assert!(matches!(outcomes[0], ItemOutcome::Done(Outcome::Incremented { value: 1, .. })));
    assert_eq!(["8999", "8998", "8997"].map(|key| bench.ttl(key)), [Some(Ttl::Never); 3]);
    assert_eq!(bench.ttl("8996"), None);
    let many = KeyQuery::Many { keys: vec![name(8996)] };
    assert_eq!(bench.ask("p", many), KeyAnswer::Values(vec![None]));
}

#[test]
fn reads_and_writes_wait_for_a_prepared_write() {
    let mut bench = Bench::new(6);
    bench.apply(&prepare(vec![op("b", after(5))]));
    let queries = [
        about("p", KeyQuery::Many { keys: vec![bytes("a"), bytes("b")] }),
        about("p", KeyQuery::Ttl { key: bytes("b") }),
        about("p", KeyQuery::Keys { from: Bytes::new(), to: None, limit: 9 }),
        about("", KeyQuery::Partitions { from: Bytes::new(), limit: 9 }),
    ];
    let done = run(&mut bench.shard.worker, (1..).zip(queries).map(|(id, query)| read(id, query)));
    assert_eq!(done, [1, 2, 3, 4].map(|read| StoreDone::Locked { read: ReadId(read) }));
    assert_eq!(bench.ttl("a"), None, "another key does not wait");
    let blocked = bench.shard.command(2, &increment("b", 1, Expiry::Never));
    assert_eq!(blocked, ItemOutcome::Gap { next: Seq(2) });

    bench.apply(&RESOLVE);
    let answers = [
        KeyAnswer::Values(vec![None, Some((bytes("v"), Revision(1)))]),
        KeyAnswer::Ttl { ttl: left(5), stamp: 0 },
        KeyAnswer::Names { names: vec![bytes("b")], next: None },
        KeyAnswer::Names { names: vec![bytes("p")], next: None },
    ];
    let answers = (1..).zip(answers.map(|answer| Answer::Key(Box::new(answer))));
    assert_eq!(bench.reads, answers.collect::<Vec<_>>());
}

#[test]
fn partitions_are_listed_in_pages_and_by_prefix() {
    let mut bench = Bench::new(6);
    let longest = "b".repeat(255);
    let all = ["a", "b", "c", "ab", "ba", "bb", "ca", "abc", "bab", &longest];
    for (name, key) in all.iter().flat_map(|name| [(name, &b""[..]), (name, b"\xff\xff")]) {
        bench.apply(&Command::Put { partition: bytes(name), key: key.into(), value: bytes("v") });
    }
    let mut list = |prefix: &str, from: Bytes, limit: u32| {
        let (mut found, mut position) = (Vec::new(), Some(from));
        while let Some(from) = position {
            let answer = bench.ask(prefix, KeyQuery::Partitions { from, limit });
            let KeyAnswer::Names { names, next } = answer else { panic!("{answer:?}") };
            found.extend(names);
            position = next;
        }
        found
    };
    for (prefix, limit) in [("", 1), ("", 99), ("b", 0), ("ba", 3), ("d", 99)] {
        let expected: Vec<&str> = all.into_iter().filter(|name| name.starts_with(prefix)).collect();
        assert_eq!(list(prefix, Bytes::new(), limit), expected);
    }
    assert_eq!(list("", position_after("ba").unwrap(), 2), all[5..]);
}

/// The variant number of `Command::Key`.
const KEY_VARIANT: u8 = 10;
