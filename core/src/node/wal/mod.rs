//! The WAL of a running member, and everything that waits for it: *durable before visible*.
//!
//! The records of a turn form one batch. Whatever relies on a record names that batch by its
//! [`LogSeq`], and is released only when the world reports the batch as stored:
//!
//! | what waits | why |
//! |---|---|
//! | all messages of a new start | the first batch numbers the start, and syncs the older ones |
//! | a replica's acknowledgements | a leader counts them towards a commit |
//! | a replica's own progress | it counts its own vote and entries only once they are durable |
//! | deleting a dropped replica's state | a crash could leave a Raft log without its state |
//!
//! | file | what it does |
//! |---|---|
//! | `compaction.rs` | decides when the store is synced, so that old segments can go |

mod compaction;
#[cfg(test)]
mod tests;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use self::compaction::Compaction;
pub(super) use self::compaction::log_memory_max;
use super::group_set::GroupSet;
use crate::caps::{Cap, Caps};
use crate::ids::{GroupId, LogSeq, MemberId, SegmentId, len_usize};
use crate::ordered::OrdMap;
use crate::outstanding::Outstanding;
use crate::raft::message::Message as RaftMessage;
use crate::registry::Table;
use crate::wal::record::{Batch, Checkpoint, Record};
use crate::wal::{Log, Tail};

/// A member's WAL. That of a client stays empty.
///
/// Invariants, checked by [`Wal::check`]:
/// 1. Between turns, no acknowledgement waits for a batch that is durable.
/// 2. `unstored_bytes` is the size of the batches in `unstored`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Wal {
    log: Log,
    /// The records of this turn. They reach `log` only at its end, because a later step of the turn
    /// may still replace or remove one.
    records: Vec<Record>,
    /// The first batch of this start, until it is durable.
    first_batch: Option<LogSeq>,
    /// The sealed batches that are not yet durable, with their sizes in bytes.
    unstored: VecDeque<(LogSeq, u64)>,
    unstored_bytes: u64,
    acknowledgements: OrdMap<LogSeq, Vec<(MemberId, RaftMessage)>>,
    /// The groups that have records in each batch.
    writers: OrdMap<LogSeq, GroupSet>,
    /// The dropped groups, each with the batch that records the drop.
    drops: VecDeque<(LogSeq, GroupId)>,
    compaction: Compaction,
    caps: Caps,
}

impl Wal {
    pub(super) fn new(tail: &Tail, segment_bytes: u64) -> Self {
        Self {
            log: Log::new(tail, segment_bytes),
            records: Vec::new(),
            first_batch: None,
            unstored: VecDeque::new(),
            unstored_bytes: 0,
            acknowledgements: OrdMap::new(),
            writers: OrdMap::new(),
            drops: VecDeque::new(),
            compaction: Compaction::new(tail, segment_bytes),
            caps: Caps::default(),
        }
    }

    pub(super) fn set_caps(&mut self, caps: &Caps) {
        self.caps = caps.clone();
    }

    /// Opens the first segment of this start.
    pub(super) fn start(&mut self, checkpoint: Checkpoint) {
        self.log.open_segment(checkpoint);
        self.first_batch = Some(self.log.next_seq());
    }

    /// Whether the first batch of this start is not yet durable. The member sends nothing until
    /// then.
    pub(super) fn is_starting(&self) -> bool {
        self.first_batch.is_some()
    }

    /// Adds a record to this turn's batch, and returns the batch.
    pub(super) fn append(&mut self, record: Record) -> LogSeq {
        self.records.push(record);
        self.log.next_seq()
    }

    /// Takes a replica's records. [`Wal::pop_writers`] returns the group once they are durable.
    pub(super) fn append_for(&mut self, id: GroupId, records: &mut Vec<Record>) -> LogSeq {
        let seq = self.log.next_seq();
        self.writers.entry(seq).or_default().insert(id);
        self.records.append(records);
        seq
    }

    /// Adds the registry's table. If the batch already holds a table, the new table replaces it in
    /// place. A batch is atomic, so no consequence of an earlier table becomes durable without the
    /// newest table.
    pub(super) fn append_table(&mut self, table: &Table) {
        let staged = self.records.iter_mut().find_map(|record| {
            if let Record::Table(staged) = record { Some(staged) } else { None }
        });
        match staged {
            Some(staged) => **staged = table.clone(),
            None => self.records.push(Record::Table(Box::new(table.clone()))),
        }
    }

    /// Holds acknowledgements back until the batch `seq` is durable. If it already is, they stay in
    /// `messages`, and the caller sends them.
    pub(super) fn hold_until_durable(
        &mut self,
        seq: LogSeq,
        messages: &mut Vec<(MemberId, RaftMessage)>,
    ) {
        if seq <= self.log.stored() {
            return;
        }
        let held = self.acknowledgements.entry(seq).or_default();
        for acknowledgement in messages.drain(..) {
            // While the disk stalls, the leader retransmits. Do not accumulate duplicate
            // acknowledgements without bound.
            if !self.caps.is_reached(Cap::HeldAcks, held.len(), HELD_MAX)
                || !held.contains(&acknowledgement)
            {
                held.push(acknowledgement);
            }
        }
    }

    /// Records that a replica is dropped, and forgets all that waited on its behalf.
    /// [`Wal::pop_dropped`] returns the group once the record is durable.
    pub(super) fn forget_group(&mut self, id: GroupId) {
        for groups in self.writers.values_mut() {
            groups.remove(id);
        }
        for held in self.acknowledgements.values_mut() {
            held.retain(|(_, message)| message.group != id);
        }
        // The replica's WAL records from this turn must not follow the drop.
        self.records.retain(|record| record.group() != Some(id));
        let seq = self.append(Record::Dropped { group: id });
        self.drops.push_back((seq, id));
    }

    /// Ends the batch, and returns it for the world to write, unless it is empty.
    pub(super) fn seal(&mut self) -> Option<Batch> {
        for record in self.records.drain(..) {
            self.log.push(record);
        }
        let batch = self.log.seal()?;
        self.unstored.push_back((batch.seq, batch.len));
        self.unstored_bytes += batch.len;
        Some(batch)
    }

    pub(super) fn wants_segment(&self) -> bool {
        self.log.wants_segment()
    }

    /// Begins a segment. Call it right after [`Wal::seal`], because the checkpoint must describe
    /// exactly the records that were written so far.
    pub(super) fn open_segment(&mut self, checkpoint: Checkpoint) {
        self.log.open_segment(checkpoint);
    }

    /// Notes that the batches up to `upto` are durable, and returns whether this ends
    /// [`Wal::is_starting`]. The caller then takes what has waited, with the `pop_` methods.
    pub(super) fn on_stored(&mut self, upto: LogSeq) -> bool {
        assert!(upto < self.log.next_seq(), "a stored batch must have been appended");
        self.log.on_stored(upto);
        while let Some((_, bytes)) = self.unstored.pop_front_if(|(seq, _)| *seq <= upto) {
            self.unstored_bytes -= bytes;
        }
        self.first_batch.take_if(|first| *first <= upto).is_some()
    }

    /// The acknowledgements of the oldest durable batch that has any.
    pub(super) fn pop_acknowledgements(&mut self) -> Option<Vec<(MemberId, RaftMessage)>> {
        let first = self.acknowledgements.first_entry()?;
        (*first.key() <= self.log.stored()).then(|| first.remove())
    }

    /// The groups with records in the oldest durable batch that has any.
    pub(super) fn pop_writers(&mut self) -> Option<GroupSet> {
        let first = self.writers.first_entry()?;
        (*first.key() <= self.log.stored()).then(|| first.remove())
    }

    /// A group whose drop is durable, so that the store may delete its state.
    pub(super) fn pop_dropped(&mut self) -> Option<GroupId> {
        let stored = self.log.stored();
        self.drops.pop_front_if(|(seq, _)| *seq <= stored).map(|(_, id)| id)
    }

    /// The segment below which all files may now be deleted.
    pub(super) fn pop_discardable(&mut self) -> Option<SegmentId> {
        let below = self.log.discardable();
        self.end_compaction();
        below
    }

    /// A halted member writes and acknowledges nothing more.
    pub(super) fn on_halt(&mut self) {
        self.acknowledgements.clear();
        self.records.clear();
    }

    /// The batch of this turn.
    pub(super) fn next_seq(&self) -> LogSeq {
        self.log.next_seq()
    }

    /// The batch of the latest record.
    pub(super) fn last_seq(&self) -> LogSeq {
        if self.records.is_empty() { self.next_seq().prev() } else { self.next_seq() }
    }

    /// The last durable batch.
    pub(super) fn stored(&self) -> LogSeq {
        self.log.stored()
    }

    /// The last sealed batch, unless it is durable.
    pub(super) fn last_unstored(&self) -> Option<LogSeq> {
        self.unstored.back().map(|&(seq, _)| seq)
    }

    /// The size of all segments.
    pub(super) fn bytes(&self) -> u64 {
        self.log.bytes()
    }

    /// The size of the sealed batches that are not yet durable.
    pub(super) fn unstored_bytes(&self) -> u64 {
        self.unstored_bytes
    }

    pub(super) fn check(&self) {
        let is_pending = |&seq: &LogSeq| seq > self.log.stored();
        assert!(self.acknowledgements.keys().all(is_pending), "1: held for a durable batch");
        let unstored: u64 = self.unstored.iter().map(|(_, bytes)| bytes).sum();
        assert_eq!(self.unstored_bytes, unstored, "2: bytes of WAL batches");
    }

    pub(super) fn count_outstanding(&self, all: &mut Outstanding) {
        all.add("held acknowledgements", self.acknowledgements.len());
        all.add("unstored batches", self.writers.len() + self.unstored.len());
        all.add("unstored bytes", len_usize(self.unstored_bytes));
        all.add("drops to record", self.drops.len());
        all.add("store syncs", self.compaction.is_store_syncing().into());
    }
}

/// Once this many acknowledgements wait for one batch, further duplicates are dropped.
const HELD_MAX: usize = 256;
