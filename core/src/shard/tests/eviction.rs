//! The rules of `eviction.rs`, and a transaction's increment with an expiry.

use alloc::format;

use super::timed::{START_MS, Timed, put_with, seconds};
use super::*;
use crate::encoding::encode;
use crate::ids::Epoch;
use crate::shard::key;
use crate::shard::kv::command::{Expiry, KeyCommand};
use crate::shard::transaction::command::{Op, TransactionCommand, TransactionOutcome, TxnId};
use crate::store::View;

const KIB: u64 = 1024;
const TXN: TxnId = TxnId { group: GroupId(2), session: SessionId(1), number: 1 };

/// Writes a small key with a budget for this many of them.
fn cache(key: &str, keys: u64) -> Command<Bytes> {
    put_with(key, 1, seconds(100).evictable(keys * KIB))
}

fn filled(keys: &str, budget: u64) -> Timed {
    let mut timed = Timed::new(11);
    for key in keys.split(' ') {
        timed.apply(cache(key, budget));
    }
    timed
}

pub(super) fn keys(timed: &mut Timed) -> Vec<Bytes> {
    let answer = ask(&mut timed.shard.worker, scan_of("", None, false, 100, 1));
    let Answer::Page(page) = answer else { panic!("{answer:?}") };
    page.items.into_iter().map(|(key, ..)| key).collect()
}

fn increment(key: &str, expiry: Expiry) -> Op<Bytes> {
    Op::increment((bytes("p"), bytes(key)), 1, (None, Some(2)), expiry)
}

pub(super) fn transact(timed: &mut Timed, ops: Vec<Op<Bytes>>) -> Outcome {
    timed.apply(Command::Transaction(TransactionCommand::Transact { ops }))
}

pub(super) fn prepare(timed: &mut Timed, ops: Vec<Op<Bytes>>) {
    let prepare = TransactionCommand::Prepare { txn: TXN, patience: SECOND, ops };
    let outcome = timed.apply(Command::Transaction(prepare));
    assert_eq!(outcome, Outcome::Transaction(TransactionOutcome::Prepared));
}

pub(super) fn commit(timed: &mut Timed) {
    timed.apply(Command::Transaction(TransactionCommand::Resolve { txn: TXN, commits: true }));
}

#[test]
fn the_key_that_was_written_longest_ago_goes_first() {
    let mut timed = filled("c b", 3);
    timed.apply(put_with("short", 1, seconds(1).evictable(3 * KIB)));
    timed.apply(cache("c", 3));
    assert!(timed.has("b"), "a read changes nothing");
    assert_eq!(timed.apply(cache("a", 3)), Outcome::Written { revision: Revision(5) });

    assert_eq!(keys(&mut timed), ["a", "c", "short"]);
    assert_eq!(timed.news.evictions, 1);
    assert_eq!(timed.apply(put("z", "")), Outcome::Written { revision: Revision(7) });
}

#[test]
fn only_a_key_whose_last_write_was_evictable_counts_or_goes() {
    let mut timed = filled("lasting session", 2);
    timed.apply(put("lasting", "v"));
    timed.apply(put_with("session", 9000, Expiry::At(START_MS + 9000)));
    timed.apply(put_with("never", 1, Expiry::Never.evictable(2 * KIB)));
    timed.apply_all(&["a", "b", "c"].map(|key| cache(key, 2)));
    assert_eq!(keys(&mut timed), ["b", "c", "lasting", "never", "session"]);
}

#[test]
fn each_partition_has_its_own_budget() {
    let mut timed = filled("a b", 2);
    let Command::Key { command, .. } = cache("a", 1) else { unreachable!() };
    timed.apply(Command::Key { partition: bytes("q"), command });
    assert_eq!((keys(&mut timed).len(), timed.news.evictions), (2, 0));
}

#[test]
fn an_increment_or_a_kept_ttl_keeps_the_class_and_renews_the_key() {
    let mut timed = filled("a b c", 3);
    timed.apply(put_with("session", 1, seconds(100)));
    timed.pass(10);
    let add = |key| Command::Key {
        partition: bytes("p"),
        command: KeyCommand::Increment {
            key: bytes(key),
            by: 1,
            expiry: seconds(5).evictable(KIB),
        },
    };
    timed.apply_all(&[add("session"), add("a"), put_with("b", 2047, Expiry::Keep)]);
    assert_eq!(keys(&mut timed), ["a", "b", "session"]);
    assert_eq!((timed.left("a"), timed.left("b")), (Some(90), Some(90)));

    timed.apply_all(&["x", "y", "z"].map(|key| cache(key, 3)));
    assert_eq!(keys(&mut timed), ["session", "x", "y", "z"]);
}

#[test]
fn a_value_above_the_budget_evicts_no_other() {
    let mut timed = filled("a b", 2);
    let evictable = seconds(1).evictable(2 * KIB);
    assert_eq!(timed.apply(put_with("c", 2048, evictable)), Outcome::Malformed);
    timed.apply(put_with("b", 2048, Expiry::Keep));
    assert_eq!(keys(&mut timed), ["a"]);
}

#[test]
fn a_locked_key_is_skipped_until_it_is_released() {
    let mut timed = filled("a b c", 3);
    let read = |key, revision| Op::Expect {
        partition: bytes("p"),
        key: bytes(key),
        expect: Expect::Revision(Revision(revision)),
    };
    prepare(&mut timed, vec![read("a", 1), read("c", 3)]);
    timed.apply(cache("d", 3));
    assert_eq!(keys(&mut timed), ["a", "c", "d"]);

    timed.apply(cache("e", 1));
    assert_eq!(keys(&mut timed), ["a", "c"]);
    assert!(!timed.news.is_expiring, "no entry could help");
}

#[test]
fn a_lowered_budget_takes_several_entries_and_a_large_value_only_one() {
    let mut timed = Timed::new(11);
    timed.apply_all(&Vec::from_iter((0..5000).map(|n| cache(&format!("{n}"), 5000))));
    timed.apply(put_with("large", (2000 << 10) - 5, seconds(9).evictable(5000 * KIB)));
    assert_eq!((timed.news.evictions, timed.news.is_expiring), (2000, false));

    timed.apply(cache("small", 2001));
    assert_eq!((timed.news.evictions, timed.news.is_expiring), (3001, true));
    timed.tick();
    timed.tick();
    assert_eq!((timed.news.evictions, timed.news.is_expiring), (5000, false));
    assert_eq!(keys(&mut timed).first(), Some(&bytes("large")));
}

#[test]
fn a_transaction_writes_evictable_keys_at_its_commit() {
    let mut timed = filled("a", 1);
    let (partition, key, value) = (bytes("p"), bytes("b"), bytes("v"));
    let expiry = seconds(9).evictable(KIB);
    prepare(&mut timed, vec![Op::PutWith { partition, key, value, expiry }]);
    assert!(timed.has("a"));
    commit(&mut timed);
    assert_eq!(keys(&mut timed), ["b"]);
}

#[test]
fn a_transactions_increment_gives_its_expiry_only_to_a_new_key() {
    let mut timed = Timed::new(11);
    timed.apply_all(&[put_with("old", 1, seconds(50)), put_with("gone", 1, seconds(50))]);
    let gone = Op::Delete { partition: bytes("p"), key: bytes("gone") };
    let [old, again, new] = ["old", "gone", "new"].map(|key| increment(key, seconds(9)));
    prepare(&mut timed, vec![old, gone, again, new, increment("new", seconds(7))]);
    commit(&mut timed);
    assert_eq!(["old", "gone", "new"].map(|key| timed.left(key)), [50, 9, 9].map(Some));

    let bounded = || vec![increment("new", seconds(9))];
    let refused = transact(&mut timed, bounded());
    assert!(matches!(refused, Outcome::Transaction(TransactionOutcome::NotIncremented { .. })));
    timed.pass(9);
    assert_eq!(
        transact(&mut timed, bounded()),
        Outcome::Transaction(TransactionOutcome::Committed)
    );
}

#[test]
fn format_9_has_neither() {
    let mut timed = Timed::new(9);
    assert_eq!(timed.apply(cache("a", 1)), Outcome::Malformed);
    assert_eq!(transact(&mut timed, vec![increment("a", seconds(1))]), Outcome::Malformed);
}

#[test]
fn commands_and_rows_are_frozen() {
    assert_eq!(encode(&Expiry::At(3).evictable(KIB)), [6, 1, 3, 0x80, 8]);
    assert_eq!(encode(&seconds(1).evictable(5)), [6, 0, 0x80, 0x94, 0xeb, 0xdc, 3, 5]);
    assert_eq!(encode(&increment("k", Expiry::At(3))), *b"\x09\x01p\x01k\x02\0\x01\x04\x05\x03\0");

    let mut timed = filled("a b c", 2);
    timed.elect(5);
    timed.tick();
    let end = key::end_begin(crate::shard::ttl::End::At(100 * SECOND));
    let row = key::join(&key::epoch(GROUP, Epoch(1)), &[&end[..], b"\x01pc"].concat());
    // Revision 3, a size of 1 KiB, and a budget of 2 KiB.
    assert_eq!(timed.shard.worker.store().get(&row).unwrap().unwrap()[..], [3, 0x80, 8, 0x80, 16]);
    assert_eq!(timed.shard.state().digest, 8_224_789_981_364_014_765);
}
