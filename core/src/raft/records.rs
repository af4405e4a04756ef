//! The WAL records that a replica writes, and what follows once they are durable.

use alloc::vec::Vec;

use super::message::{Entry, EntryBody};
use super::{Effects, Raft, State};
use crate::ids::{LogIndex, LogSeq, Term};
use crate::time::Instant;
use crate::wal::record::Record;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Waiting {
    Vote(Term),
    Entries {
        last: LogIndex,
        term: Term,
    },
    /// The compaction point of an installed snapshot.
    Cut,
}

impl Raft {
    /// Notes that the node has added this replica's latest WAL records to WAL batch `seq`.
    pub fn on_recorded(&mut self, seq: LogSeq) {
        for (staged, _) in self.unstored.iter_mut().rev() {
            if staged.is_some() {
                break;
            }
            *staged = Some(seq);
        }
    }

    /// Notes that all WAL batches up to `upto` are durable.
    pub fn on_stored(&mut self, now: Instant, upto: LogSeq, fx: &mut Effects) {
        let mut advanced = false;
        while let Some(&(Some(seq), waiting)) = self.unstored.front() {
            if seq > upto {
                break;
            }
            self.unstored.pop_front();
            match waiting {
                Waiting::Vote(term) => self.on_own_vote_stored(now, term, fx),
                Waiting::Entries { last, term } => advanced |= self.log.on_stored(last, term),
                Waiting::Cut => {}
            }
        }
        if advanced && matches!(self.state, State::Leader(_)) {
            self.advance_commit(now, fx);
        }
    }

    /// Subtracts `by` from the sequence number of each WAL batch that this replica waits for. The
    /// model checker uses this to renumber pending batches, so that equivalent states compare
    /// equal.
    ///
    /// # Panics
    /// If this replica waits for one of the first `by` batches.
    pub fn renumber_batches(&mut self, by: u64) {
        for (seq, _) in &mut self.unstored {
            if let Some(seq) = seq {
                seq.0 = seq.0.checked_sub(by).expect("no replica waits for a durable batch");
            }
        }
    }

    /// Compacts the log up to `index`, which must be durable in the store. Does nothing if `index`
    /// is before the current compaction point.
    pub fn cut(&mut self, index: LogIndex, fx: &mut Effects) {
        assert!(index <= self.handed, "only applied entries are compacted");
        if index < self.log.cut_index() {
            return;
        }
        self.count_writes();
        self.log.cut(index);
        self.on_compacted(fx);
        fx.records.push(self.compaction_record());
        self.unstored.push_back((None, Waiting::Cut));
    }

    /// Writes the entries after `index` to the WAL again, so that the following compaction at
    /// `index` frees old WAL segments. Does nothing if they exceed `bytes_max`. Returns their size.
    pub fn rewrite(&mut self, index: LogIndex, bytes_max: u64, fx: &mut Effects) -> u64 {
        let from = index.max(self.log.cut_index()).next();
        let entries = self.log.slice(from, self.log.last_index(), usize::MAX, usize::MAX);
        let bytes = crate::ids::len_u64(entries.iter().map(|entry| entry.body.size()).sum());
        if entries.is_empty() || bytes > bytes_max {
            return 0;
        }
        self.record_entries(entries, fx);
        bytes
    }

    pub(super) fn record_vote(&mut self, fx: &mut Effects) {
        fx.records.push(Record::Vote {
            group: self.group,
            replica: self.id,
            term: self.term,
            vote: self.vote,
        });
        self.unstored.push_back((None, Waiting::Vote(self.term)));
    }

    pub(super) fn compaction_record(&self) -> Record {
        Record::Cut {
            group: self.group,
            replica: self.id,
            index: self.log.cut_index(),
            term: self.log.cut_term(),
            membership: self.log.cut_membership().clone(),
        }
    }

    pub(super) fn append_own(&mut self, body: EntryBody, fx: &mut Effects) -> LogIndex {
        let entry = Entry { index: self.log.last_index().next(), term: self.term, body };
        let index = entry.index;
        self.log.push(entry.clone());
        // Entries proposed in one batch of inputs share one WAL record.
        if let Some(Record::Entries { group, replica, entries }) = fx.records.last_mut()
            && (*group, *replica) == (self.group, self.id)
            && entries.last().is_some_and(|last| last.index == index.prev())
        {
            entries.push(entry);
            self.await_entries(index, self.term);
        } else {
            self.record_entries(alloc::vec![entry], fx);
        }
        index
    }

    pub(super) fn record_entries(&mut self, entries: Vec<Entry>, fx: &mut Effects) {
        let last = entries.last().expect("a record has entries");
        self.await_entries(last.index, last.term);
        fx.records.push(Record::Entries { group: self.group, replica: self.id, entries });
    }

    fn await_entries(&mut self, last: LogIndex, term: Term) {
        // Entries of one term never replace each other. Once the later entry is durable, the
        // earlier entry is durable too, so it is enough to wait for the later entry.
        if let Some((None, Waiting::Entries { last: before, term: same })) =
            self.unstored.back_mut()
            && *same == term
            && *before < last
        {
            *before = last;
        } else {
            self.unstored.push_back((None, Waiting::Entries { last, term }));
        }
    }
}
