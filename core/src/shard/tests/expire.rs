//! The rules of `kv/expire.rs`.

use alloc::format;

use super::eviction::{commit, keys, prepare, transact};
use super::timed::{START_MS, Timed, put_with, seconds};
use super::*;
use crate::encoding::encode;
use crate::ids::Token;
use crate::shard::kv::command::{Expiry, KeyCommand, KeyError};
use crate::shard::transaction::command::{Op, TransactionCommand, TransactionOutcome};
use crate::shard::{Allowance, Growth, RewriteLimit};

const KIB: u64 = 1024;
/// Three such values exceed the limit of rewrites, and two do not.
const LARGE: usize = 5 << 20;
const ABSENT: Outcome = Outcome::Compared { swapped: false, revision: Revision(0) };
const COMMITTED: Outcome = Outcome::Transaction(TransactionOutcome::Committed);

fn expire_if(key: &str, revision: Option<u64>, expiry: Expiry) -> Command<Bytes> {
    let command = KeyCommand::expire(bytes(key), revision.map(Revision), expiry);
    Command::Key { partition: bytes("p"), command }
}

fn expire(key: &str, expiry: Expiry) -> Command<Bytes> {
    expire_if(key, None, expiry)
}

fn op(key: &str, expiry: Expiry) -> Op<Bytes> {
    Op::expire((bytes("p"), bytes(key)), expiry)
}

fn done(revision: u64) -> Outcome {
    Outcome::Compared { swapped: true, revision: Revision(revision) }
}

fn value(timed: &mut Timed, key: &str) -> Option<(Bytes, u64)> {
    get(&mut timed.shard.worker, key).map(|(value, revision)| (value, revision.0))
}

/// A shard whose key `k` has a large value, after the session's first command.
fn with_large_value() -> Shard {
    let mut shard = Shard { version: 12, ..Shard::with_limits(&Limits::default()) };
    assert_eq!(shard.command(1, &put_with("k", LARGE, Expiry::Never)), written(1));
    shard
}

#[test]
fn an_expiry_is_set_extended_shortened_and_removed() {
    let mut timed = Timed::new(12);
    timed.apply_all(&[put("a", "v"), put("b", "w")]);
    assert_eq!(timed.apply(expire("a", seconds(5))), done(3));
    assert_eq!(timed.apply(expire("a", seconds(50))), done(4));
    timed.apply_all(&[expire("b", Expiry::At(START_MS + 5000)), expire("b", Expiry::Never)]);
    timed.pass(10);
    timed.tick();
    assert_eq!((value(&mut timed, "a"), timed.left("a")), (Some((bytes("v"), 4)), Some(40)));
    assert_eq!(value(&mut timed, "b"), Some((bytes("w"), 6)));

    timed.apply_all(&[expire("a", seconds(1)), expire("b", Expiry::At(1))]);
    assert_eq!(keys(&mut timed), ["a"]);
    timed.pass(1);
    timed.tick();
    assert!(!timed.has("a"));
}

#[test]
fn another_revision_or_an_absent_key_changes_nothing() {
    let mut timed = Timed::new(12);
    timed.apply(put_with("a", 1, seconds(5)));
    let other = Outcome::Compared { swapped: false, revision: Revision(1) };
    for expected in [0, 2] {
        assert_eq!(timed.apply(expire_if("a", Some(expected), seconds(9))), other);
    }
    for expected in [None, Some(0), Some(1)] {
        assert_eq!(timed.apply(expire_if("b", expected, seconds(9))), ABSENT);
    }
    assert_eq!(transact(&mut timed, vec![op("b", seconds(9))]), COMMITTED);
    assert_eq!((keys(&mut timed), timed.left("a")), (vec![bytes("a")], Some(5)));
    assert_eq!(timed.apply(expire_if("a", Some(1), seconds(9))), done(2));
}

/// An entry removes only 1,000 keys before its commands, so the last ones are still stored.
#[test]
fn an_expired_key_that_is_still_stored_is_not_revived() {
    for end in [seconds(1), Expiry::At(START_MS + 1000)] {
        let mut timed = Timed::new(12);
        timed.apply_all(&Vec::from_iter((0..1010).map(|n| put_with(&format!("{n:04}"), 1, end))));
        timed.pass(1);
        let ops = vec![op("1008", Expiry::Never)];
        let step = Command::Transaction(TransactionCommand::Transact { ops });
        assert_eq!(timed.apply_all(&[expire("1009", Expiry::Never), step]), [ABSENT, COMMITTED]);
        assert_eq!(keys(&mut timed), Vec::<Bytes>::new());
    }
}

#[test]
fn a_resent_command_is_applied_once() {
    let mut shard = Shard { version: 12, ..Shard::with_session() };
    shard.command(1, &put("k", "v"));
    for _ in 0..2 {
        assert_eq!(
            shard.command(2, &expire_if("k", Some(1), seconds(9))),
            ItemOutcome::Done(done(2))
        );
    }
    assert_eq!(get(&mut shard.worker, "k"), Some((bytes("v"), Revision(2))));
}

#[test]
fn an_evictable_key_becomes_the_newest_and_stays_evictable_while_it_expires() {
    let mut timed = Timed::new(12);
    let cache = |key| put_with(key, 1, seconds(100).evictable(3 * KIB));
    timed.apply_all(&[cache("a"), cache("b"), cache("c"), put("plain", "v")]);
    timed.apply_all(&[expire("a", seconds(50)), expire("plain", seconds(50)), cache("d")]);
    assert_eq!(keys(&mut timed), ["a", "c", "d", "plain"]);

    timed.apply_all(&[expire("c", Expiry::Never), expire("c", seconds(50))]);
    timed.apply_all(&["x", "y", "z"].map(cache));
    assert_eq!(keys(&mut timed), ["c", "plain", "x", "y", "z"]);
}

#[test]
fn a_budget_makes_a_key_evictable_unless_the_key_exceeds_it() {
    let mut timed = Timed::new(12);
    let budget = seconds(100).evictable(KIB);
    timed.apply_all(&[put("small", "v"), put_with("large", 2000, Expiry::Never)]);
    timed.apply_all(&[expire("small", budget), expire("large", budget), put_with("x", 1, budget)]);
    assert_eq!(keys(&mut timed), ["large", "x"]);
    assert_eq!(timed.left("large"), Some(100));
}

#[test]
fn a_transaction_changes_expiries_after_its_earlier_writes() {
    let mut timed = Timed::new(12);
    timed.apply_all(&[put("gone", "v"), put("n", "1")]);
    let add = || Op::increment((bytes("p"), bytes("n")), 1, (None, None), Expiry::Never);
    let ops = vec![
        Op::Put { partition: bytes("p"), key: bytes("new"), value: bytes("w") },
        op("new", seconds(7)),
        Op::Delete { partition: bytes("p"), key: bytes("gone") },
        op("gone", seconds(7)),
        add(),
        op("n", seconds(9)),
        add(),
    ];
    assert_eq!(transact(&mut timed, ops), COMMITTED);
    assert_eq!(["new", "gone", "n"].map(|key| timed.left(key)), [Some(7), None, Some(9)]);
    assert_eq!(value(&mut timed, "new"), Some((bytes("w"), 3)));
    assert_eq!(value(&mut timed, "n"), Some((bytes("3"), 3)));
}

/// No read can have found the key absent, because reads wait for its lock.
#[test]
fn a_prepared_change_applies_although_the_old_expiry_has_passed() {
    for end in [seconds(1), Expiry::At(START_MS + 1000)] {
        let mut timed = Timed::new(12);
        timed.apply(put_with("a", 1, end));
        prepare(&mut timed, vec![op("a", seconds(9))]);
        timed.pass(2);
        timed.tick();
        commit(&mut timed);
        assert_eq!((value(&mut timed, "a"), timed.left("a")), (Some((bytes("1"), 2)), Some(9)));
    }
}

#[test]
fn the_call_waits_for_a_lock() {
    let mut timed = Timed::new(12);
    timed.apply(put("a", "v"));
    prepare(&mut timed, vec![op("a", seconds(9))]);
    let outcome = timed.shard.command(3, &expire("a", seconds(1)));
    assert_eq!(outcome, ItemOutcome::Gap { next: Seq(3) });
}

#[test]
fn a_participant_that_would_rewrite_too_much_is_refused() {
    let mut shard = with_large_value();
    let mut seq = 1;
    let mut transact = |ops| {
        seq += 1;
        shard.command(seq, &Command::Transaction(TransactionCommand::Transact { ops }))
    };
    let refused = ItemOutcome::Done(Outcome::Transaction(TransactionOutcome::TooLarge));
    assert_eq!(transact(vec![op("k", seconds(9)); 3]), refused);

    let value = vec![0; LARGE].into();
    let mut own = vec![Op::Put { partition: bytes("p"), key: bytes("own"), value }];
    own.extend(vec![op("own", seconds(9)); 3]);
    assert_eq!(transact(own), refused);
    assert_eq!(transact(vec![op("k", seconds(9)); 2]), ItemOutcome::Done(COMMITTED));
}

#[test]
fn an_entry_that_has_rewritten_too_much_has_the_rest_resent_at_once() {
    let mut shard = with_large_value();
    let touch = expire("k", seconds(9));
    let applied = shard.done(0, (2..=5).map(|seq| item(1, seq, 1, &touch)).collect());
    let [StoreDone::Applied { outcomes, news, .. }] = &applied[..] else { panic!("{applied:?}") };
    assert_eq!(outcomes[0][2..], [ItemOutcome::Done(done(4)), ItemOutcome::Gap { next: Seq(5) }]);
    assert!(news.transactions.freed);
    assert!(news.space.excess_bytes > 14 << 20, "{:?}", news.space);
    assert_eq!(shard.command(5, &touch), ItemOutcome::Done(done(5)));
}

#[test]
fn the_limit_of_an_entry_refuses_larger_commands_and_ends_its_rewrites_early() {
    let mut shard = Shard { version: 12, ..Shard::with_limits(&Limits::default()) };
    for (seq, (key, len)) in (1..).zip([("small", 200), ("fits", 1000), ("large", 1001)]) {
        assert_eq!(shard.command(seq, &put_with(key, len, Expiry::Never)), written(seq));
    }
    let ops = vec![op("small", seconds(9)), op("fits", seconds(9))];
    let mut commands = vec![Command::Transaction(TransactionCommand::Transact { ops })];
    commands.extend(["large", "small", "fits", "small"].map(|key| expire(key, seconds(9))));
    let items = (4..).zip(&commands).map(|(seq, command)| item(1, seq, 1, command)).collect();
    let limit = RewriteLimit(1000);
    let data = Payload { version: 12, stamp: 0, items }.encode_with_limits(0, None, limit);

    let applied = run(&mut shard.worker, [apply(&[entry(shard.last + 1, EntryBody::Data(data))])]);
    let [StoreDone::Applied { outcomes, news, .. }] = &applied[..] else { panic!("{applied:?}") };
    let expected = [
        ItemOutcome::Done(Outcome::Transaction(TransactionOutcome::TooLarge)),
        ItemOutcome::Done(Outcome::KeyRefused(KeyError::TooLarge)),
        ItemOutcome::Done(done(4)),
        ItemOutcome::Done(done(5)),
        ItemOutcome::Gap { next: Seq(8) },
    ];
    assert_eq!(outcomes[0], expected);
    assert_eq!((news.space.background_bytes, limit.entry_bytes_max()), (0, 1250));
}

/// Replicas of two releases would diverge if this boundary moved.
#[test]
fn an_entry_ends_its_rewrites_at_exactly_a_quarter_of_its_limit() {
    for (len, second) in
        [(249, ItemOutcome::Done(done(3))), (250, ItemOutcome::Gap { next: Seq(3) })]
    {
        let mut shard = Shard { version: 12, ..Shard::with_limits(&Limits::default()) };
        shard.command(1, &put_with("k", len, Expiry::Never));
        let items = [2, 3].map(|seq| item(1, seq, 1, &expire("k", seconds(9)))).into();
        let payload = Payload { version: 12, stamp: 0, items };
        let body = EntryBody::Data(payload.encode_with_limits(0, None, RewriteLimit(1000)));

        let applied = run(&mut shard.worker, [apply(&[entry(shard.last + 1, body)])]);
        let [StoreDone::Applied { outcomes, .. }] = &applied[..] else { panic!("{applied:?}") };
        assert_eq!(outcomes[0], [ItemOutcome::Done(done(2)), second]);
    }
}

#[test]
fn a_shard_reports_whether_a_prepared_participant_changes_an_expiry() {
    let deletion = Op::Delete { partition: bytes("p"), key: bytes("a") };
    for (op, expected) in [(op("a", seconds(9)), true), (deletion, false)] {
        let mut timed = Timed::new(12);
        let reports = |timed: &Timed| {
            [timed.news.space.has_prepared_rewrites, timed.shard.state().has_prepared_rewrites]
        };
        prepare(&mut timed, vec![op]);
        assert_eq!(reports(&timed), [expected; 2]);
        commit(&mut timed);
        assert_eq!(reports(&timed), [false; 2]);
    }
}

#[test]
fn only_an_entry_that_may_rewrite_states_a_limit() {
    let (allowance, limit) = (Some(Allowance::new(5, false)), RewriteLimit(7));
    let payload = |command| Payload { version: 12, stamp: 0, items: vec![item(1, 1, 1, &command)] };
    let plain = payload(put("k", "v"));
    assert_eq!(plain.encode_with_limits(3, allowance, limit), plain.encode_with(3, allowance));

    for (allowance, end) in [(None, &[3, 7, 2][..]), (allowance, &[3, 7, 2, 5, 0])] {
        let mut data =
            payload(expire("k", Expiry::Never)).encode_with_limits(3, allowance, limit).to_vec();
        assert!(data.ends_with(end), "{data:?}");
        let (_, wall_ms, found, stated) = Payload::decode_with_limits(&data).unwrap();
        assert_eq!((wall_ms, found, stated), (3, allowance, limit));

        data[0] = 11;
        assert_eq!(Payload::decode(&data), None);
    }
}

/// The worker pauses after the third entry, and the history then loses the first change.
#[test]
fn a_task_that_rewrites_much_applies_all_its_entries_and_wakes_a_watch_afterwards() {
    let mut shard = with_large_value();
    assert_eq!(run(&mut shard.worker, [read(7, watch::watch(Some(1), true))]), []);
    let touch = |seq| data_of(12, 0, vec![item(1, seq, 1, &expire("k", seconds(9)))]);
    let entries = Vec::from_iter((2..=5).map(|seq| entry(seq + 1, touch(seq))));
    let applied = run(&mut shard.worker, [apply(&entries)]);

    let StoreDone::Applied { outcomes, .. } = &applied[0] else { panic!("the watch is early") };
    assert_eq!(*outcomes, [2, 3, 4, 5].map(|revision| vec![ItemOutcome::Done(done(revision))]));
    let [(7, Answer::Changes { changes, .. })] = &reported(&applied)[..] else { panic!() };
    let first = (changes[0].revision, changes[0].value.as_ref().map(Bytes::len));
    assert_eq!(first, (Revision(2), Some(LARGE)));
}

/// An empty entry halts the worker, which shows the history as it is in the middle of the task.
#[test]
fn the_history_is_bounded_during_a_task_that_rewrites_much() {
    let mut shard = with_large_value();
    let touch = |seq| data_of(12, 0, vec![item(1, seq, 1, &expire("k", seconds(9)))]);
    let mut entries = Vec::from_iter((2..=7).map(|seq| entry(seq + 1, touch(seq))));
    entries.push(entry(9, EntryBody::Data(Bytes::new())));
    run(&mut shard.worker, [apply(&entries)]);

    let history = &shard.worker.state(GROUP).unwrap().history;
    let retained = Vec::from_iter(history.after(Revision(0)).map(|past| past.revision.0));
    assert_eq!(retained.last(), Some(&7));
    assert!(retained.len() * LARGE <= Limits::default().history_bytes.max(LARGE), "{retained:?}");
}

#[test]
fn an_older_entry_or_another_kind_of_expiry_is_malformed() {
    let others = [Expiry::Keep, Expiry::WhileUp, Expiry::Lease(Token(1)), seconds(0)];
    for (version, expiry) in others.map(|it| (12, it)).into_iter().chain([(11, seconds(1))]) {
        let mut timed = Timed::new(version);
        timed.apply(put("a", "v"));
        assert_eq!(timed.apply(expire("a", expiry)), Outcome::Malformed);
        assert_eq!(transact(&mut timed, vec![op("a", expiry)]), Outcome::Malformed);
    }
}

#[test]
fn a_full_disk_refuses_the_call() {
    let cases =
        [(Expiry::Never, Growth::Data), (seconds(1).evictable(KIB), Growth::SmallEvictable)];
    for (expiry, growth) in cases {
        let step = TransactionCommand::Transact { ops: vec![op("k", expiry)] };
        for command in [expire("k", expiry), Command::Transaction(step)] {
            assert_eq!(Growth::of(&encode(&command)), growth);
        }
    }
}

#[test]
fn the_encodings_are_frozen() {
    assert_eq!(encode(&expire("k", Expiry::Never)), *b"\x0a\x01p\x04\x01k\0\0\0");
    assert_eq!(
        encode(&expire_if("k", Some(7), Expiry::At(3))),
        *b"\x0a\x01p\x04\x01k\x01\x07\x05\x03\0"
    );
    assert_eq!(encode(&op("k", Expiry::At(3))), *b"\x0a\x01p\x01k\x05\x03\0");
    assert_eq!(encode(&TransactionOutcome::TooLarge), [11]);
}
