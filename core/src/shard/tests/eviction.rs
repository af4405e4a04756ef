//! The rules of `eviction.rs`, and a transaction's increment with an expiry.

use alloc::format;

use super::timed::{START_MS, Timed, put_with, seconds};
use super::*;
use crate::encoding::encode;
use crate::ids::Epoch;
use crate::shard::expiry_row::{ExpiryRow, Usage};
use crate::shard::key;
use crate::shard::kv::command::{Expiry, KeyCommand};
use crate::shard::kv::query::{BudgetUse, KeyAnswer, KeyQuery};
use crate::shard::task::BudgetTotals;
use crate::shard::transaction::command::{Op, TransactionCommand, TransactionOutcome, TxnId};
use crate::shard::transfer::{Checker, encode_pair};
use crate::shard::ttl::End;
use crate::store::View;

const KIB: u64 = 1024;
const TXN: TxnId = TxnId { group: GroupId(2), session: SessionId(1), number: 1 };

/// Writes a small key with a budget for this many of them.
fn cache(key: &str, keys: u64) -> Command<Bytes> {
    put_with(key, 1, seconds(100).evictable(keys * KIB))
}

/// Writes a key that counts as this many bytes, with a budget of this many KiB.
fn sized(key: &str, bytes: usize, budget: u64) -> Command<Bytes> {
    put_with(key, bytes - key.len(), seconds(100).evictable(budget * KIB))
}

/// Writes the pages `p0` to `p9`, of 2 KiB each.
fn flood(timed: &mut Timed, budget: u64) {
    for page in 0..10 {
        timed.apply(sized(&format!("p{page}"), 2048, budget));
    }
}

fn filled(keys: &str, budget: u64) -> Timed {
    filled_in(11, keys, budget)
}

fn filled_in(version: u8, keys: &str, budget: u64) -> Timed {
    let mut timed = Timed::new(version);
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

fn budget(timed: &mut Timed) -> Option<BudgetUse> {
    let answer = ask(&mut timed.shard.worker, Query::Info { partition: bytes("p") });
    let Answer::Info(info) = answer else { panic!("{answer:?}") };
    info.budget
}

fn restart(timed: &mut Timed) {
    let store = timed.shard.worker.store().clone();
    timed.shard.worker = Worker::new(store, &Limits::default()).unwrap().0;
}

fn expect(key: &str, revision: u64) -> Op<Bytes> {
    let expect = Expect::Revision(Revision(revision));
    Op::Expect { partition: bytes("p"), key: bytes(key), expect }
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
fn a_snapshot_of_an_earlier_format_is_refused_if_it_has_an_evictable_key() {
    let row = ExpiryRow::new(End::At(SECOND), (b"p", b"k"), None);
    let usage = encode(&Usage { order: Revision(1), bytes: 1024, max_bytes: KIB });
    for (version, value, is_sound) in [(9, &[][..], true), (9, &usage, false), (11, &usage, true)] {
        let mut timed = Timed::new(version);
        timed.apply(put("k", "v"));
        let meta = timed.shard.worker.state(GROUP).unwrap().meta.encode();
        let mut pairs = Vec::new();
        encode_pair(&mut pairs, &[key::META], &meta);
        encode_pair(&mut pairs, row.suffix(), value);

        let checked = Checker::begin(GROUP, &pairs).unwrap().accept(&pairs, |_, _| {});
        assert_eq!(checked.is_ok(), is_sound, "{version}: {checked:?}");
    }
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
    prepare(&mut timed, vec![expect("a", 1), expect("c", 3)]);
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
fn a_flood_of_large_keys_evicts_no_small_one_however_that_was_written() {
    let mut timed = filled_in(12, "lock", 8);
    timed.apply_all(&[sized("edge", 1024, 8), sized("large", 1025, 8), sized("shrunk", 2048, 8)]);
    timed.apply(put_with("shrunk", 1, Expiry::Keep));
    transact(&mut timed, vec![increment("count", Expiry::At(START_MS + 9000).evictable(8 * KIB))]);
    flood(&mut timed, 8);
    assert_eq!(keys(&mut timed), ["count", "edge", "lock", "p8", "p9", "shrunk"]);

    timed.apply(put_with("lock", 1024, Expiry::Keep));
    flood(&mut timed, 8);
    assert_eq!(keys(&mut timed), ["count", "edge", "p8", "p9", "shrunk"]);
}

#[test]
fn above_half_of_the_budget_small_keys_go_in_their_turn() {
    let mut timed = filled_in(12, "a", 8);
    timed.apply(sized("large", 2048, 8));
    timed.apply_all(&["b", "c", "d", "e", "f", "g"].map(|key| cache(key, 8)));
    assert_eq!(keys(&mut timed), ["b", "c", "d", "e", "f", "g", "large"]);
    timed.apply_all(&["h", "i"].map(|key| cache(key, 8)));
    assert_eq!(keys(&mut timed), ["b", "c", "d", "e", "f", "g", "h", "i"]);

    flood(&mut timed, 8);
    assert_eq!(keys(&mut timed), ["f", "g", "h", "i", "p8", "p9"]);
}

#[test]
fn a_value_that_does_not_fit_beside_the_spared_keys_goes_at_once() {
    let mut timed = filled_in(12, "a b", 4);
    timed.apply(sized("large", 2049, 4));
    assert_eq!(keys(&mut timed), ["a", "b"]);
}

#[test]
fn a_locked_large_key_costs_no_spared_key() {
    let mut timed = filled_in(12, "a", 4);
    timed.apply(sized("large", 3072, 4));
    prepare(&mut timed, vec![expect("large", 2)]);
    timed.apply(cache("b", 4));
    assert_eq!(keys(&mut timed), ["a", "b", "large"]);
    assert!(!timed.news.is_expiring, "no entry could help");

    commit(&mut timed);
    assert_eq!(keys(&mut timed), ["a", "b"]);
}

#[test]
fn an_eviction_that_lowers_the_budget_exposes_spared_keys_in_the_same_entry() {
    let mut timed = filled_in(12, "a b", 4);
    timed.apply_all(&[cache("c", 1), sized("large", 4096, 6)]);
    assert_eq!(keys(&mut timed), ["c"]);
}

#[test]
fn a_finalization_spares_the_small_keys_that_exist_also_after_a_restart() {
    let mut timed = filled("early", 4);
    flood(&mut timed, 4);
    timed.apply(cache("late", 4));
    assert_eq!(keys(&mut timed), ["late", "p9"], "format 11 has one order");

    timed.shard.version = 12;
    for _ in 0..2 {
        flood(&mut timed, 4);
        assert_eq!(keys(&mut timed), ["late", "p9"]);
        restart(&mut timed);
    }
}

#[test]
fn a_restart_keeps_both_orders_of_many_keys() {
    let write = |n: u64| {
        let (len, ttl) = (if n.is_multiple_of(3) { 1100 } else { 1 }, seconds(100 + n * 7 % 13));
        put_with(&format!("a:long:prefix:{}", n * 37 % 1000), len, ttl.evictable(600 * KIB))
    };
    let digests = [false, true].map(|restarts| {
        let mut timed = Timed::new(12);
        for first in (0..1500).step_by(300) {
            timed.apply_all(&Vec::from_iter((first..first + 300).map(write)));
            timed.pass(27);
            if restarts {
                restart(&mut timed);
            }
        }
        timed.pass(50);
        timed.tick();
        (timed.shard.state().digest, timed.news.budgets)
    });
    assert_eq!(digests[0], digests[1]);
    assert!((1..600).contains(&digests[0].1.keys), "{digests:?}");
}

#[test]
fn info_and_the_totals_report_the_use_of_budgets() {
    let mut timed = filled("a b c", 3);
    let Command::Key { command, .. } = cache("a", 5) else { unreachable!() };
    let other = Command::Key { partition: bytes("q"), command };
    timed.apply_all(&[other, put_with("session", 1, seconds(500)), sized("d", 1500, 3)]);
    let used = BudgetUse { max_bytes: 3072, bytes: 2524, keys: 2, evictions: 2 };
    assert_eq!(budget(&mut timed), Some(used));
    assert_eq!(timed.news.budgets, BudgetTotals { max_bytes: 8192, bytes: 3548, keys: 3 });

    restart(&mut timed);
    assert_eq!(budget(&mut timed), Some(BudgetUse { evictions: 0, ..used }));
    timed.pass(100);
    timed.tick();
    assert_eq!((budget(&mut timed), timed.news.budgets), (None, BudgetTotals::default()));
}

#[test]
fn the_sum_of_budgets_saturates() {
    let mut timed = Timed::new(12);
    let unbounded = put_with("a", 1, seconds(9).evictable(u64::MAX));
    let Command::Key { command, .. } = unbounded.clone() else { unreachable!() };
    timed.apply_all(&[unbounded, Command::Key { partition: bytes("q"), command }]);
    assert_eq!(timed.news.budgets.max_bytes, u64::MAX);
}

#[test]
fn a_read_of_a_ttl_reports_whether_the_key_is_evictable() {
    let mut timed = filled("page was", 9);
    timed.apply(put_with("dated", 1, Expiry::At(START_MS + 9000).evictable(9 * KIB)));
    timed.apply_all(&[put_with("was", 1, seconds(9)), put("lasting", "v")]);
    let is_evictable = |key| {
        let query = Box::new(KeyQuery::Ttl { key: bytes(key) });
        let answer = ask(&mut timed.shard.worker, Query::Key { partition: bytes("p"), query });
        matches!(answer, Answer::Key(it) if matches!(*it, KeyAnswer::EvictableTtl { .. }))
    };
    let found = ["page", "dated", "was", "lasting", "absent"].map(is_evictable);
    assert_eq!(found, [true, true, false, false, false]);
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
