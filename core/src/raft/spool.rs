//! The *spool*: compacted entries that a leader keeps in its store, for replicas that are behind.
//!
//! The Raft log is in memory, so without a spool a replica could catch up only if the shard
//! received little during its snapshot or its absence. Spooled entries are committed, and are sent
//! as ordinary appends. The spool need not be durable: it ends with the leadership, and a replica
//! that loses it gets a snapshot.
//!
//! A spool serves a replica only while it is likely to be cheaper than a new snapshot:
//!
//! - For an absent replica, up to half of the shard's size.
//! - For one that is present, up to that size or the snapshot bytes that it has received, plus
//!   `log_bytes_max`. Beyond that, the shard is written faster than the replica receives.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use super::log::Log;
use super::message::{Body, Entry};
use super::{Effects, Flow, Mode, Progress, Raft, State};
use crate::ids::{LogIndex, ReplicaId, Term, len_u64};
use crate::time::Instant;

/// An operation on a group's spool in the store. A *block* holds the entries of one append.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SpoolTask {
    /// Adds blocks at the end, and reports the shard's size.
    Append(Vec<Vec<Entry>>),
    /// Reads the blocks whose last index is in a range.
    #[non_exhaustive]
    Read {
        /// The replica that needs them.
        replica: ReplicaId,
        /// The start of the range.
        from: LogIndex,
        /// The last index of the last block.
        to: LogIndex,
    },
    /// Deletes the blocks up to this index.
    Trim(LogIndex),
    /// Deletes the spool.
    Drop,
}

/// The leader's index of its spool. It has at least one block, and ends at the compaction point.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Spool {
    /// The bounds of the blocks. The first is the index before the first block.
    bounds: VecDeque<Bound>,
    /// Each term with its first index, or with the spool's initial start.
    terms: Vec<(LogIndex, Term)>,
    /// The size of the shard, once the store has reported it.
    shard_bytes: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Bound {
    index: LogIndex,
    /// The bytes that have been spooled up to this index.
    offset: u64,
}

impl Raft {
    /// Spools the entries up to `index` that a replica lacks, unless it has been absent for
    /// `absence_max`. A [`Raft::cut`] at `index` must follow.
    pub(crate) fn spool_up_to(
        &mut self,
        now: Instant,
        index: LogIndex,
        absence_max: Duration,
        fx: &mut Effects,
    ) {
        self.trim_spool(now, absence_max, fx);
        let Some(floor) = self.spool_floor(now, absence_max) else { return };
        let State::Leader(leader) = &mut self.state else { return };
        let start = floor.max(self.log.cut_index());
        if start >= index {
            return;
        }
        let spool = leader.spool.get_or_insert_with(|| Spool::after(start, &self.log).into());
        let (count, bytes) = (self.settings.append_entries, self.settings.append_bytes);
        let mut blocks = Vec::new();
        while spool.end().index < index {
            let block = self.log.slice(spool.end().index.next(), index, count, bytes);
            spool.push(&block);
            blocks.push(block);
        }
        fx.spools.push(SpoolTask::Append(blocks));
    }

    /// Deletes the blocks that no replica needs, or that exceed a replica's limit.
    pub(crate) fn trim_spool(&mut self, now: Instant, absence_max: Duration, fx: &mut Effects) {
        let floor = self.spool_floor(now, absence_max).filter(|it| *it < self.log.cut_index());
        let Some(floor) = floor else { return self.drop_spool(fx) };
        let State::Leader(leader) = &mut self.state else { return };
        let Some(spool) = &mut leader.spool else { return };
        let obsolete = spool.block_after(floor);
        if obsolete > 0 {
            spool.bounds.drain(..obsolete);
            fx.spools.push(SpoolTask::Trim(spool.start()));
            self.restart_outrun(fx);
        }
    }

    pub(crate) fn drop_spool(&mut self, fx: &mut Effects) {
        let State::Leader(leader) = &mut self.state else { return };
        if leader.spool.take().is_some() {
            fx.spools.push(SpoolTask::Drop);
            self.restart_outrun(fx);
        }
    }

    /// The writes have not outrun the replicas that need it, so their snapshots are no restarts.
    fn drop_damaged_spool(&mut self, fx: &mut Effects) {
        let cut = self.log.cut_index();
        let affected = self.followers().filter(|progress| progress.is_outrun(cut));
        for replica in affected.map(|progress| progress.replica.id).collect::<Vec<ReplicaId>>() {
            self.begin_snapshot(replica, fx);
        }
        self.drop_spool(fx);
    }

    /// Notes the shard's size, which the store reports whenever the spool grows.
    pub(crate) fn on_spooled(&mut self, shard_bytes: u64) {
        if let State::Leader(leader) = &mut self.state
            && let Some(spool) = &mut leader.spool
        {
            spool.shard_bytes = Some(shard_bytes);
        }
    }

    /// Sends the blocks that the store has read, as far as the replica still lacks them.
    pub(crate) fn on_spool_read(
        &mut self,
        replica: ReplicaId,
        blocks: Vec<Vec<Entry>>,
        fx: &mut Effects,
    ) {
        let (round, commit) = (self.heartbeat_round(), self.commit);
        let Some(progress) = self.follower_mut(replica) else { return };
        let Some(catch_up) = &mut progress.catch_up else { return };
        catch_up.is_reading = false;
        if blocks.is_empty() {
            return self.drop_damaged_spool(fx);
        }
        if progress.flow != Flow::Open || !matches!(progress.mode, Mode::Replicate { .. }) {
            return;
        }
        let (to, mut prev_index) = (progress.replica, progress.next.prev());
        for mut entries in blocks {
            entries.retain(|entry| entry.index > prev_index);
            let follows = entries.first().is_some_and(|first| first.index == prev_index.next());
            let Some(prev_term) = self.term_at(prev_index).filter(|_| follows) else { continue };
            let progress = self.follower_mut(replica).expect("found above");
            progress.on_append_sent(round, &entries);
            let last = progress.next.prev();
            self.send(to, Body::Append { prev_index, prev_term, commit, entries }, fx);
            prev_index = last;
        }
    }

    /// The size of this leader's spool.
    pub(crate) fn spooled_bytes(&self) -> u64 {
        self.spool().map_or(0, |spool| spool.bytes_after(spool.start()))
    }

    /// Requests the spooled entries that fill the `room` in a follower's window.
    pub(super) fn read_spool(&self, progress: &mut Progress, room: usize, fx: &mut Effects) {
        let Some(spool) = self.spool() else { return };
        let (replica, from) = (progress.replica.id, progress.next);
        let catch_up = progress.begin_catch_up(self.commit);
        catch_up.is_from_store = true;
        if catch_up.may_read && !core::mem::replace(&mut catch_up.is_reading, true) {
            let first = spool.block_after(from.prev());
            let end = spool.bounds[first].offset + len_u64(room);
            let fitting = spool.bounds.partition_point(|bound| bound.offset <= end) - 1;
            let to = spool.bounds[fitting.clamp(first + 1, first + READ_BLOCKS_MAX)].index;
            fx.spools.push(SpoolTask::Read { replica, from, to });
        }
    }

    /// Runs after the compaction point has moved. A spool that does not reach it is useless.
    pub(super) fn on_compacted(&mut self, fx: &mut Effects) {
        if self.spool().is_some_and(|spool| spool.end().index != self.log.cut_index()) {
            self.drop_spool(fx);
        }
        self.restart_outrun(fx);
    }

    /// The index after which all entries are in the spool or the log.
    pub(super) fn retained_after(&self) -> LogIndex {
        self.spool().map_or(self.log.cut_index(), Spool::start)
    }

    /// As [`Log::term_at`], including the spool.
    pub(super) fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.log.term_at(index).or_else(|| self.spool()?.term_at(index))
    }

    /// As [`Log::agree_at_most`], including the spool.
    pub(super) fn agree_at_most(&self, index: LogIndex, term: Term) -> (LogIndex, Term) {
        let in_log = self.log.agree_at_most(index, term);
        let Some(spool) = self.spool().filter(|_| in_log.0 > index || in_log.1 > term) else {
            return in_log;
        };
        let later = spool.terms.iter().find(|(_, its)| *its > term);
        let before_later = later.map_or(index, |(first, _)| first.prev().min(index));
        let found = before_later.max(spool.start());
        (found, spool.term_at(found).expect("the log does not agree at the spool's end"))
    }

    pub(super) fn spool(&self) -> Option<&Spool> {
        let State::Leader(leader) = &self.state else { return None };
        leader.spool.as_deref()
    }

    pub(super) fn check_spool(&self) {
        if let Some(spool) = self.spool() {
            assert_eq!(spool.end().index, self.log.cut_index(), "6: the log follows the spool");
        }
    }

    /// The lowest index after which a replica needs the entries, within its limit.
    fn spool_floor(&self, now: Instant, absence_max: Duration) -> Option<LogIndex> {
        let shard_bytes = self.spool().and_then(|spool| spool.shard_bytes).unwrap_or(u64::MAX);
        let served = self.followers().filter_map(|progress| {
            let needed = progress.needs_after(self.retained_after())?;
            let silence = now.since(progress.last_contact);
            let is_present = progress.catch_up.is_some()
                || (progress.matched > LogIndex(0) && silence < self.settings.election_max);
            let mut bytes_max = shard_bytes / 2;
            if is_present {
                let received = progress.catch_up.as_ref().map_or(0, |it| it.snapshot_bytes);
                let margin = len_u64(self.settings.log_bytes_max);
                bytes_max = bytes_max.max(received).saturating_add(margin);
            }
            let fits = self.spool().is_none_or(|spool| spool.bytes_after(needed) <= bytes_max);
            (fits && (is_present || silence < absence_max)).then_some(needed)
        });
        served.min()
    }
}

impl Spool {
    fn after(index: LogIndex, log: &Log) -> Self {
        let term = log.term_at(index).expect("a spool starts in the log");
        let bounds = VecDeque::from([Bound { index, offset: 0 }]);
        Self { bounds, terms: alloc::vec![(index, term)], shard_bytes: None }
    }

    /// The size of the blocks that hold entries after `index`.
    pub(super) fn bytes_after(&self, index: LogIndex) -> u64 {
        self.end().offset - self.bounds[self.block_after(index)].offset
    }

    fn push(&mut self, block: &[Entry]) {
        let mut end = self.end();
        for entry in block {
            if self.terms.last().is_none_or(|(_, term)| *term < entry.term) {
                self.terms.push((entry.index, entry.term));
            }
            end = Bound { index: entry.index, offset: end.offset + len_u64(entry.body.size()) };
        }
        self.bounds.push_back(end);
    }

    fn start(&self) -> LogIndex {
        self.bounds[0].index
    }

    fn end(&self) -> Bound {
        self.bounds[self.bounds.len() - 1]
    }

    /// The position of the first block that holds an entry after `index`.
    fn block_after(&self, index: LogIndex) -> usize {
        self.bounds.partition_point(|bound| bound.index <= index).saturating_sub(1)
    }

    fn term_at(&self, index: LogIndex) -> Option<Term> {
        let (_, term) = self.terms.iter().rfind(|(first, _)| *first <= index)?;
        (self.start()..=self.end().index).contains(&index).then_some(*term)
    }
}

/// The most blocks in one read, so that calls wait only briefly behind it.
const READ_BLOCKS_MAX: usize = 4;
