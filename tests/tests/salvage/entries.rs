//! Raft entries that a recovery must apply to a damaged replica.

use std::collections::BTreeMap;
use std::ops::Range;

use libring::Bytes;
use ring_core::backup::{DamagedView, Found, NewCluster, Piece, Remains, Rescue, found};
use ring_core::ids::{GroupId, LogIndex, MemberId, Seq, SessionId, Term};
use ring_core::ordered::OrdMap;
use ring_core::raft::message::{Entry, EntryBody};
use ring_core::shard::command::{Command, Item, Payload};
use ring_core::shard::topic::command::{TopicCommand, TopicOp};
use ring_core::shard::transaction::command::{Op, TransactionCommand, TxnId};
use ring_core::store::{KeyRange, MemoryStore, Store, StoreError, View, WriteBatch};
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

#[test]
fn a_prepared_commit_does_not_revive_a_topic_whose_rows_are_all_lost() {
    let txn = TxnId { group: GroupId(2), session: SessionId(2), number: 1 };
    let op = TopicOp::Append { ms: Some(1), bodies: vec!["s".into()] };
    let ops = vec![Op::Topic { topic: "t".into(), op }];
    let prepare = TransactionCommand::Prepare { txn, patience: 1 << 30, ops };
    let ops = vec![Op::Put { partition: "p".into(), key: "a".into(), value: "new".into() }];
    let decide = TransactionCommand::Decide { txn, others: vec![GroupId(1)], ops };
    let mut remains = remains([prepare, decide].map(|it| vec![Command::Transaction(it)]));
    flush_first_shard(&mut remains);
    assert!(recover(&remains).0.contains(&"1 topic t: 2".into()), "the transaction has committed");

    remains.store.lose(TOPIC_ROWS);
    let (kept, lost) = recover(&remains);
    assert_eq!(kept, ["1 a=old", "1 b=old", "1 bad=old", "1 c=old", "2 a=new"]);
    assert!(lost.contains(&r#"topic "t" was dropped, with its procs"#.into()), "{lost:?}");
    assert!(lost.contains(&r#"transaction "2.2.1" may be only partly applied"#.into()), "{lost:?}");
}

#[test]
fn a_commit_in_the_log_does_not_report_a_lost_topic_as_intact() {
    let mut remains = remains([vec![append()], vec![]]);
    remains.store.lose(TOPIC_ROWS);
    let (kept, lost) = recover(&remains);
    assert_eq!(kept, ["1 a=old", "1 b=old", "1 bad=old", "1 c=old", "2 a=old"]);
    assert!(lost.contains(&r#"topic "t" was dropped, with its procs"#.into()), "{lost:?}");
    assert!(!lost.concat().contains("its last records"), "{lost:?}");
}

/// Rescues two shards whose logs have these commands. The key "bad" of the first is unreadable.
/// Returns the contents of the pieces, and the losses.
fn rescue(logs: [Vec<Command<Bytes>>; 2], is_hole: bool) -> (Vec<String>, Vec<String>) {
    let mut remains = remains(logs);
    remains.store.is_hole = is_hole;
    let rescued = Rescued::of(&remains);
    (contents(&rescued.pieces), rescued.losses)
}

/// Returns the contents of the cluster that a recovery creates, and the losses.
fn recover(remains: &Remains<Damaged>) -> (Vec<String>, Vec<String>) {
    let Rescued { pieces, tails, losses } = Rescued::of(remains);
    let mut store = MemoryStore::new();
    pieces.iter().for_each(|piece| load(&mut store, piece));
    let shards = found(&mut store, &new_cluster(), tails).expect("the store is in memory").shards;
    let pieces = shards.iter().map(|it| Piece::of_shard(&store, &it.state).expect("it is sound"));
    (contents(&Vec::from_iter(pieces)), losses)
}

/// A member with two shards whose logs have these commands. The value of "bad" is unreadable.
fn remains(logs: [Vec<Command<Bytes>>; 2]) -> Remains<Damaged> {
    let mut store = MemoryStore::new();
    let first = ["a", "b", "bad", "c"].map(|key| put(key, "old")).into_iter().chain([append()]);
    let stored = [first.collect(), vec![put("a", "old")]].map(|it| entries(1, it));
    let tails = SHARDS.into_iter().zip(stored).collect();
    let batch = found(&mut store, &new_cluster(), tails).expect("the store is in memory").log;
    let mut bytes = Vec::new();
    wal::encode_batch(&batch, &mut bytes);
    let mut files = BTreeMap::from([(batch.segment, Bytes::from(bytes))]);
    let mut log = wal::recover(&mut files).expect("the WAL is sound");
    for (shard, commands) in SHARDS.iter().zip(logs) {
        log.groups.get_mut(shard).expect("the shard exists").entries = entries(2, commands);
    }
    let gaps = [rows_between(b"\x02\x01pbad", b"\x02\x01pbad\0")];
    Remains { log, store: Damaged { store, gaps, is_hole: false } }
}

/// Applies the log of the first shard to its store.
fn flush_first_shard(remains: &mut Remains<Damaged>) {
    for piece in Rescued::of(remains).pieces.iter().filter(|piece| piece.shard() == SHARDS[0]) {
        load(&mut remains.store.store, piece);
    }
}

fn new_cluster() -> NewCluster {
    let (cluster, name) = ("c".into(), "m".into());
    NewCluster { cluster, name, shards: 2, replication: 1, birth: 1, wall_ms: 1 }
}

fn load(store: &mut MemoryStore, piece: &Piece) {
    let writes = piece.writes().map(|(key, value)| (key, Some(value))).collect();
    store.write(WriteBatch { writes, whole: true }).expect("the store is in memory");
}

fn contents(pieces: &[Piece]) -> Vec<String> {
    let mut kept = Vec::new();
    for piece in pieces {
        let GroupId(shard) = piece.shard();
        for found in piece.found() {
            if let Found::Key { key, value, .. } = found {
                kept.push(format!("{shard} {}={}", key.escape_ascii(), value.escape_ascii()));
            } else if let Found::Topic { name, logs, .. } = found {
                kept.push(format!("{shard} topic {}: {logs}", name.escape_ascii()));
            }
        }
    }
    kept
}

/// The rows of the first shard between two suffixes.
fn rows_between(from: &[u8], to: &[u8]) -> KeyRange {
    let prefix = b"\x02\0\0\0\x01\0\0\0\x01";
    KeyRange::new([prefix, from].concat(), [prefix, to].concat())
}

#[derive(Default)]
struct Rescued {
    pieces: Vec<Piece>,
    tails: OrdMap<GroupId, Vec<Entry>>,
    losses: Vec<String>,
}

impl Rescued {
    fn of(Remains { log, store }: &Remains<Damaged>) -> Self {
        let mut remains = [Remains { log: log.clone(), store: store.clone() }];
        let mut all = OrdMap::new();
        for shard in SHARDS {
            let rescue = Rescue::of(&mut remains, shard, &mut Vec::new());
            all.insert(shard, rescue.expect("rows remain"));
        }
        Rescue::drop_undecided(&mut all, &remains).expect("the damage is known");
        let mut rescued = Self::default();
        for (shard, mut one) in all {
            while let Some(piece) = one.next_piece(store).expect("the damage is known") {
                rescued.pieces.push(piece);
            }
            rescued.losses.extend(one.losses().iter().map(ToString::to_string));
            rescued.tails.insert(shard, one.salvage.tail);
        }
        rescued
    }
}

/// Entries from the index `first` on. They open a session, which gets that number too.
fn entries(first: u64, commands: Vec<Command<Bytes>>) -> Vec<Entry> {
    let commands = commands.iter().zip(1..).map(|(command, seq)| Item::Command {
        session: SessionId(first),
        seq: Seq(seq),
        first: Seq(1),
        command: Bytes::from(postcard::to_vec(command).expect("a command can be encoded")),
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

#[derive(Clone)]
struct Damaged {
    store: MemoryStore,
    gaps: [KeyRange; 1],
    is_hole: bool,
}

impl Damaged {
    /// Moves the damage to these rows of the first shard, and makes even their keys unreadable.
    fn lose(&mut self, suffixes: Range<&[u8]>) {
        let gap = rows_between(suffixes.start, suffixes.end);
        let mut writes = Vec::new();
        let scanned = self.store.scan(&gap.from, &gap.to, false, &mut |key, _| {
            writes.push((Bytes::copy_from_slice(key), None));
            true
        });
        let removed = scanned.and_then(|()| self.store.write(WriteBatch { writes, whole: true }));
        removed.expect("the store is in memory");
        self.gaps = [gap];
    }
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
/// The suffixes of the heads, procs and records of all topics.
const TOPIC_ROWS: Range<&[u8]> = b"\x06"..b"\x08";
