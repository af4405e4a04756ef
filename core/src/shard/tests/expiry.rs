//! Tests that no read returns an expired key, even if too many keys expire at once for one Raft
//! entry to remove.

use alloc::format;

use super::*;
use crate::shard::transaction::command::{Op, TransactionCommand, TransactionOutcome, TxnId};
use crate::shard::ttl::Life;

/// A number of keys that is too large for two Raft entries to remove. An entry removes 1,000 keys
/// before its commands and 1,000 after them.
const KEYS: u64 = 5000;

/// Returns a shard whose keys have all expired, and which has applied one entry after that.
fn expiring(version: u8) -> Shard {
    let mut shard = Shard { version, ..Shard::with_limits(&Limits::default()) };
    let put = |n| {
        let (partition, key, value) = (bytes("p"), bytes(&format!("{n:04}")), bytes("v"));
        item(1, n + 1, n, &Command::PutLiving { partition, key, value, life: Life::For(SECOND) })
    };
    shard.apply(0, (0..KEYS).map(put).collect());
    assert!(tick(&mut shard).0);
    shard
}

/// Applies an empty entry. Returns whether expired keys remain, and the reads that were answered.
fn tick(shard: &mut Shard) -> (bool, Vec<(u64, Answer)>) {
    let done = shard.done(SECOND, Vec::new());
    let StoreDone::Applied { news, .. } = &done[0] else { panic!("{done:?}") };
    (news.is_expiring, reported(&done))
}

fn commands(shard: &mut Shard, commands: &[Command<Bytes>]) -> Vec<Outcome> {
    let items = (KEYS + 1..).zip(commands).map(|(seq, command)| item(1, seq, KEYS, command));
    let outcome = |outcome| match outcome {
        ItemOutcome::Done(outcome) => outcome,
        other => panic!("{other:?}"),
    };
    shard.apply(SECOND, items.collect()).into_iter().map(outcome).collect()
}

#[test]
fn gets_and_commands_agree_that_an_expired_key_is_absent() {
    let mut shard = expiring(6);
    assert_eq!(get(&mut shard.worker, "4999"), None);
    let outcomes =
        commands(&mut shard, &[swap("4999", Expect::Value(None), Some("new")), delete("4998")]);
    assert!(matches!(outcomes[0], Outcome::Compared { swapped: true, .. }));
    assert!(matches!(outcomes[1], Outcome::Deleted { existed: false, .. }));
    while tick(&mut shard).0 {}
    assert_eq!(get(&mut shard.worker, "4999").unwrap().0, "new");
}

#[test]
fn a_transaction_neither_revives_nor_relies_on_a_hidden_key() {
    let mut shard = expiring(6);
    let txn = TxnId { group: GroupId(2), session: SessionId(1), number: 1 };
    let ops = vec![Op::Put { partition: bytes("p"), key: bytes("4999"), value: bytes("new") }];
    let (partition, from, revision) = (bytes("p"), bytes("4997"), Revision(KEYS));
    let range = Op::ExpectRange { partition, from, to: Some(bytes("4998")), keys: 1, revision };
    let steps = [
        TransactionCommand::Prepare { txn, patience: SECOND, ops },
        TransactionCommand::Transact { ops: vec![range] },
    ];
    let expected = [TransactionOutcome::Prepared, TransactionOutcome::Conflict { op: 0 }];
    assert_eq!(
        commands(&mut shard, &steps.map(Command::Transaction)),
        expected.map(Outcome::Transaction)
    );

    let get = Query::Get { partition: bytes("p"), key: bytes("4999") };
    let stale = StoreTask::CloseLocked { read: ReadId(1), group: GROUP, answers: true };
    assert_eq!(
        reported(&run(&mut shard.worker, [read(1, get), stale])),
        [(1, Answer::Value(None))]
    );
}

#[test]
fn scans_and_counts_wait_for_the_removal() {
    let mut shard = expiring(6);
    let info = |partition| Query::Info { partition: bytes(partition) };
    let reads = [read(1, scan_of("", None, true, 9, 1)), read(2, info("p")), read(3, info("q"))];
    let done = run(&mut shard.worker, reads);
    assert_eq!(done[..2], [1, 2].map(|read| StoreDone::Locked { read: ReadId(read) }));
    assert_eq!(reported(&done).len(), 1, "another partition does not wait");
    let local = StoreTask::CloseLocked { read: ReadId(1), group: GROUP, answers: true };
    assert_eq!(run(&mut shard.worker, [local]), [], "a local scan keeps waiting");

    assert_eq!(tick(&mut shard), (true, Vec::new()));
    let (false, answers) = tick(&mut shard) else { panic!("keys remain") };
    let [(1, Answer::Page(page)), (2, Answer::Info(info))] = &answers[..] else { panic!() };
    assert_eq!((page.items.len(), info.keys), (0, 0));
}

/// Before entry version 6, a get of an expired key waits for the key's removal. In those versions,
/// commands treat the key as present, so a get must not report it as absent.
#[test]
fn before_format_6_a_get_waits_for_the_removal() {
    let mut shard = expiring(5);
    let get = read(1, Query::Get { partition: bytes("p"), key: bytes("4999") });
    assert_eq!(run(&mut shard.worker, [get]), [StoreDone::Locked { read: ReadId(1) }]);
    let outcomes = commands(&mut shard, &[delete("4998")]);
    assert!(matches!(outcomes[0], Outcome::Deleted { existed: true, .. }));
    assert_eq!(tick(&mut shard), (false, vec![(1, Answer::Value(None))]));
}

#[test]
fn a_restarted_and_a_new_replica_continue_identically() {
    let mut shard = expiring(6);
    let limits = Limits::default();
    let (worker, _) = Worker::new(shard.worker.store().clone(), &limits).unwrap();
    let restarted = Shard { worker, ..shard };
    let mut new = Shard { version: 6, last: shard.last, ..Shard::new() };
    let chunks = chunks(&mut shard.worker, 1);
    for (number, data) in (0..).zip(&chunks) {
        run(&mut new.worker, [install(1, number, data, Some(data) == chunks.last())]);
    }
    let digests = [shard, restarted, new].map(|mut shard| {
        assert_eq!(get(&mut shard.worker, "4999"), None);
        commands(&mut shard, &[delete("4999")]);
        while tick(&mut shard).0 {}
        shard.state().digest
    });
    assert_eq!(digests, [digests[0]; 3]);
}
