//! Raft entries that a recovery must apply to a damaged replica.

use std::collections::BTreeMap;

use libring::Bytes;
use ring_core::backup::{DamagedView, Found, NewCluster, Remains, Rescue, found};
use ring_core::ids::{GroupId, LogIndex, MemberId, Seq, SessionId, Term};
use ring_core::ordered::OrdMap;
use ring_core::raft::message::{Entry, EntryBody};
use ring_core::shard::command::{Command, Item, Payload};
use ring_core::shard::topic::command::TopicCommand;
use ring_core::shard::transaction::command::{Op, TransactionCommand, TxnId};
use ring_core::store::{KeyRange, MemoryStore, StoreError, View};
use ring_core::wal;

#[test]
fn entries_apply_until_one_needs_a_lost_row() {
    let delete = Command::Delete { partition: "p".into(), key: "bad".into() };
    let (kept, lost) =
        rescue([vec![put("a", "new"), delete, put("b", "new"), append()], vec![]], false);
    assert_eq!(kept, ["1 a=new", "1 c=old", "1 topic t: 1", "2 a=old"]);
    let expected = [
        r#"partition "p" may lack the key "b""#,
        r#"partition "p" may lack the key "bad""#,
        r#"topic or queue "t" may lack its last records, acks and removals"#,
    ];
    assert_eq!(lost, expected);
}

#[test]
fn a_put_in_the_log_restores_a_lost_key() {
    let (kept, lost) = rescue([vec![put("bad", "new"), append()], vec![]], false);
    assert_eq!(kept, ["1 a=old", "1 b=old", "1 bad=new", "1 c=old", "1 topic t: 2", "2 a=old"]);
    assert!(lost.is_empty(), "{lost:?}");
}

#[test]
fn a_replica_with_a_hole_loses_all_that_its_log_may_have_changed() {
    let (kept, lost) = rescue([vec![put("a", "new"), append()], vec![]], true);
    assert_eq!(kept, ["1 b=old", "1 c=old", "2 a=old"]);
    assert_eq!(lost[2], r#"topic "t" was dropped, with its procs"#);
}

#[test]
fn a_sound_shard_drops_the_keys_of_a_transaction_whose_decision_is_unknown() {
    let txn = TxnId { group: GroupId(1), session: SessionId(2), number: 1 };
    let ops = vec![Op::Put { partition: "p".into(), key: "a".into(), value: "new".into() }];
    let prepare = TransactionCommand::Prepare { txn, patience: 1 << 30, ops };
    let (partition, key) = ("p".into(), "bad".into());
    let ops = vec![Op::Increment { partition, key, by: 1, min: None, max: None }];
    let decide = TransactionCommand::Decide { txn, others: vec![GroupId(2)], ops };
    let (kept, lost) = rescue([decide, prepare].map(|it| vec![Command::Transaction(it)]), false);
    assert_eq!(kept, ["1 a=old", "1 b=old", "1 c=old", "1 topic t: 1"]);
    let of_second = [
        r#"partition "p" may lack the key "a""#,
        r#"transaction "1.2.1" may be only partly applied"#,
    ];
    assert_eq!(lost[1], of_second[1], "the deciding shard reports the transaction too");
    assert_eq!(lost[2..], of_second);
}

/// Recovers two shards whose logs have these commands. The key "bad" of the first is unreadable.
/// Returns the contents and the losses.
fn rescue(logs: [Vec<Command<Bytes>>; 2], is_hole: bool) -> (Vec<String>, Vec<String>) {
    let (cluster, name, mut store) = ("c".into(), "m".into(), MemoryStore::new());
    let new = NewCluster { cluster, name, shards: 2, replication: 1, birth: 1, wall_ms: 1 };
    let first = ["a", "b", "bad", "c"].map(|key| put(key, "old")).into_iter().chain([append()]);
    let stored = [first.collect(), vec![put("a", "old")]].map(|it| entries(1, it));
    let tails = SHARDS.into_iter().zip(stored).collect();
    let batch = found(&mut store, &new, tails).expect("the store is in memory").log;
    let mut bytes = Vec::new();
    wal::encode_batch(&batch, &mut bytes);
    let mut files = BTreeMap::from([(batch.segment, Bytes::from(bytes))]);
    let mut log = wal::recover(&mut files).expect("the WAL is sound");
    for (shard, commands) in SHARDS.iter().zip(logs) {
        log.groups.get_mut(shard).expect("the shard exists").entries = entries(2, commands);
    }
    let bad = b"\x02\0\0\0\x01\0\0\0\x01\x02\x01pbad";
    let gaps = [KeyRange::new(bad.to_vec(), [&bad[..], &[0]].concat())];
    let mut remains = [Remains { log, store: Damaged { store, gaps, is_hole } }];

    let mut all = OrdMap::new();
    for shard in SHARDS {
        all.insert(shard, Rescue::of(&mut remains, shard, &mut Vec::new()).expect("rows remain"));
    }
    Rescue::drop_undecided(&mut all, &remains).expect("the damage is known");
    let (mut kept, mut lost) = (Vec::new(), Vec::new());
    for (GroupId(shard), mut one) in all {
        while let Some(piece) = one.next_piece(&remains[0].store).expect("the damage is known") {
            for found in piece.found() {
                if let Found::Key { key, value, .. } = found {
                    kept.push(format!("{shard} {}={}", key.escape_ascii(), value.escape_ascii()));
                } else if let Found::Topic { name, logs, .. } = found {
                    kept.push(format!("{shard} topic {}: {logs}", name.escape_ascii()));
                }
            }
        }
        lost.extend(one.losses().iter().map(ToString::to_string));
    }
    (kept, lost)
}

/// Entries from the index `first` on. They open a session, which gets that number too.
fn entries(first: u64, commands: Vec<Command<Bytes>>) -> Vec<Entry> {
    let commands = commands.iter().zip(1..).map(|(command, seq)| Item::Command {
        session: SessionId(first),
        seq: Seq(seq),
        first: Seq(1),
        command: Bytes::from(postcard::to_allocvec(command).expect("a command can be encoded")),
    });
    let items = std::iter::once(Item::Open { member: MemberId(1), nonce: 1 }).chain(commands);
    let entry = |(item, index)| {
        let data = Payload { version: 9, stamp: index, items: vec![item] }.encode(1);
        Entry { term: Term(1), index: LogIndex(index), body: EntryBody::Data(data) }
    };
    items.zip(first..).map(entry).collect()
}

fn put(key: &'static str, value: &'static str) -> Command<Bytes> {
    Command::Put { partition: "p".into(), key: key.into(), value: value.into() }
}

fn append() -> Command<Bytes> {
    Command::Topic { topic: "t".into(), command: TopicCommand::Commit { bodies: vec!["r".into()] } }
}

struct Damaged {
    store: MemoryStore,
    gaps: [KeyRange; 1],
    is_hole: bool,
}

impl View for Damaged {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if self.gaps[0].contains(key) { Err(StoreError::damage("")) } else { self.store.get(key) }
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        if self.gaps[0].overlaps(from, to) {
            return Err(StoreError::damage(""));
        }
        self.store.scan(from, to, reverse, visit)
    }
}

impl DamagedView for Damaged {
    fn gaps(&self) -> &[KeyRange] {
        &self.gaps
    }

    fn holes(&self) -> &[KeyRange] {
        if self.is_hole { &self.gaps } else { &[] }
    }

    fn scan_readable(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8], bool) -> bool,
    ) -> Result<(), StoreError> {
        let is_newest = |key: &[u8]| !self.gaps[0].contains(key);
        self.store.scan(from, to, false, &mut |key, value| visit(key, value, is_newest(key)))
    }
}

const SHARDS: [GroupId; 2] = [GroupId(1), GroupId(2)];
