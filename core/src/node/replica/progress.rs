//! What the WAL and the store hold of a replica.

use alloc::vec::Vec;

use super::{Group, ITEM_OVERHEAD};
use crate::ids::{LogIndex, LogSeq};
use crate::raft::Effects;
use crate::raft::message::Entry;
use crate::shard::task::News;
use crate::store::StoreState;

impl Group {
    pub(crate) fn last_record(&self) -> LogSeq {
        self.last_record
    }

    pub(crate) fn applied(&self) -> LogIndex {
        self.applied
    }

    pub(crate) fn applying(&self) -> usize {
        self.applying
    }

    pub(crate) fn installed(&self) -> LogIndex {
        self.installed
    }

    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    pub(crate) fn news(&self) -> &News {
        &self.news
    }

    /// Whether entries may write more than their admission has counted.
    pub(crate) fn has_background_work(&self) -> bool {
        self.has_background_work
    }

    pub(crate) fn has_prepared_rewrites(&self) -> bool {
        self.has_prepared_rewrites
    }

    /// Notes the WAL batch that has taken the replica's latest records.
    pub(crate) fn on_recorded(&mut self, batch: LogSeq) {
        self.last_record = batch;
        self.raft.on_recorded(batch);
    }

    /// Whether this follower may delay applying its committed entries, because no read waits for
    /// them. The follower must not delay once its Raft log has reached `bytes_max`, because a
    /// lagging follower with a log of that size accepts no more entries.
    pub(crate) fn may_apply_later(&self, bytes_max: usize) -> bool {
        !self.raft.is_leader()
            && self.raft.handed() < self.raft.commit()
            && self.reads.is_empty()
            && self.confirming.is_empty()
            && self.raft.log().bytes() < bytes_max
    }

    /// Begins an apply task, if there are committed entries up to `cleared`. Returns them, and
    /// whether a caller waits for any of their outcomes.
    pub(crate) fn begin_applying(
        &mut self,
        cleared: LogIndex,
        bytes_max: usize,
    ) -> Option<(Vec<Entry>, bool)> {
        let entries = self.raft.take_committed_upto(cleared, bytes_max);
        let last = entries.last()?.index;
        self.applying += 1;
        Some((entries, self.proposed.front().is_some_and(|proposed| proposed.index <= last)))
    }

    /// Continues from a snapshot that the store has installed. Returns whether it has replaced a
    /// damaged or an earlier state.
    pub(crate) fn on_installed(&mut self, state: &StoreState, fx: &mut Effects) -> bool {
        let is_news = self.raft.is_damaged() || self.applied < state.index;
        self.applied = state.index;
        self.stamp = self.stamp.max(state.stamp);
        self.news.version = self.news.version.max(state.version);
        self.version = self.version.max(state.version);
        self.digest = state.digest;
        self.has_background_work = true;
        self.has_prepared_rewrites = state.has_prepared_rewrites;
        self.on_persisted(state.index);
        self.raft.on_installed(state, fx);
        let has_replaced = is_news && !self.raft.is_damaged();
        if has_replaced {
            self.installed = state.index;
        }
        has_replaced
    }

    /// Notes that the store is durable up to `index`.
    pub(crate) fn on_persisted(&mut self, index: LogIndex) {
        self.persisted = self.persisted.max(index);
    }

    /// The index up to which the Raft log may be compacted: the store's durable index, minus a tail
    /// for lagging followers.
    pub(crate) fn compaction_target(&self, tail_bytes: usize) -> LogIndex {
        let log = self.raft.log();
        if self.raft.is_damaged() {
            return log.cut_index();
        }
        let mut index = self.persisted.min(self.raft.handed());
        let mut bytes = 0;
        while index > log.cut_index() {
            let Some(entry) = log.entry(index) else { break };
            bytes += entry.body.size() + ITEM_OVERHEAD;
            if bytes > tail_bytes {
                break;
            }
            index = index.prev();
        }
        index
    }
}
