//! Rate limiting of the snapshots that this member sends to other replicas.
//!
//! Snapshots compete with calls for CPU, disk and connections, on both the sender and the receiver.
//! All snapshots of a member therefore share one budget
//! ([`Limits::transfer_bytes`](crate::config::Limits::transfer_bytes)), which is charged one chunk
//! at a time. On an idle member a chunk is charged only one eighth of its size, so that an idle
//! cluster moves its data quickly.
//!
//! The oldest snapshot has priority, so that it finishes as early as possible and its group's Raft
//! log can then be compacted again. If the snapshots advanced together, each would finish late, and
//! all their Raft logs would grow meanwhile.
//!
//! Two kinds of snapshot are exempt from the budget, and take turns:
//!
//! 1. A snapshot of a group whose Raft log and spool fill half of the memory limit. With a budget
//!    that is too small for the load, the writes would outrun every snapshot.
//! 2. A snapshot for a voter. The group may be unable to commit until the snapshot has arrived.
//!
//! Raft log replication is not rate limited. The entries that a learner needs after its snapshot
//! are kept ([`Raft::needed_index`](crate::raft::Raft::needed_index)) and sent as fast as the
//! learner accepts them. If these entries were throttled, the learner could fall behind the
//! compaction point again.
//!
//! The store reads one chunk at a time, so a call never waits in the store's queue behind more than
//! one chunk.
//!
//! Each sender applies only its own budget, and a receiver requests chunks from each sender as fast
//! as its store allows. A receiver can have as many senders as there are concurrent membership
//! changes ([`Limits::moves`](crate::config::Limits::moves)).

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use super::rate_limit::Budget;
use crate::caps::{Cap, Caps};
use crate::ids::{GroupId, SnapshotId};
use crate::ordered::OrdMap;
use crate::outstanding::Outstanding;
use crate::time::Instant;

/// The snapshots that this member sends. Retransmitted chunks are not charged.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::node) struct Transfers {
    /// The snapshots that the store has open, each with its group and its position in starting
    /// order.
    open: OrdMap<SnapshotId, (GroupId, u64)>,
    begun: u64,
    /// Snapshots that wait for room in `open`.
    waiting: VecDeque<(SnapshotId, GroupId)>,
    /// Chunks to read, at most one per snapshot.
    chunks: OrdMap<SnapshotId, u64>,
    /// `Some` while the store reads a chunk. The flag is true if that chunk is charged to the
    /// budget. The store always responds, even if the snapshot has ended.
    reading: Option<bool>,
    budget: Budget,
    /// When a group that this member leads last received a call.
    called: Instant,
    caps: Caps,
}

/// A member is idle when it has received no call for this duration.
const CALLED: Duration = Duration::from_millis(100);
/// The rate multiplier for an idle member.
const IDLE_RATE_FACTOR: usize = 8;
/// Maximum number of snapshots sent concurrently. The value is below the store's limit of 16 open
/// snapshots, because beyond that limit the snapshots would evict each other.
const SENDING_MAX: usize = 8;

impl Transfers {
    pub(super) fn new(bytes_per_second: u64) -> Self {
        Self {
            open: OrdMap::new(),
            begun: 0,
            waiting: VecDeque::new(),
            chunks: OrdMap::new(),
            reading: None,
            budget: Budget::new(bytes_per_second),
            called: Instant(0),
            caps: Caps::default(),
        }
    }

    pub(super) fn set_caps(&mut self, caps: &Caps) {
        self.caps = caps.clone();
    }

    /// Records that this member has received a call.
    pub(in crate::node) fn on_call(&mut self, now: Instant) {
        self.called = now;
    }

    fn spend(&mut self, now: Instant, bytes: usize) {
        let is_called = now.since(self.called) < CALLED;
        let counted = if is_called { bytes } else { bytes.div_ceil(IDLE_RATE_FACTOR) };
        self.budget.spend(now, counted);
    }

    /// The group of a snapshot that is being sent.
    pub(in crate::node) fn group_of(&self, snapshot: SnapshotId) -> Option<GroupId> {
        self.open.get(&snapshot).map(|&(group, _)| group)
    }

    /// Whether a snapshot waits for another one to end.
    pub(in crate::node) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Queues a chunk for sending. A snapshot's first chunk waits until there is room in `open`.
    pub(in crate::node) fn want_chunk(&mut self, group: GroupId, snapshot: SnapshotId, chunk: u64) {
        if self.open.contains_key(&snapshot) {
            self.chunks.insert(snapshot, chunk);
        } else {
            self.waiting.push_back((snapshot, group));
            self.open_waiting();
        }
    }

    /// Ends a snapshot. Returns true if the store has it open.
    pub(super) fn end(&mut self, snapshot: SnapshotId) -> bool {
        self.waiting.retain(|&(waiting, _)| waiting != snapshot);
        let was_open = self.open.remove(&snapshot).is_some();
        self.chunks.remove(&snapshot);
        self.open_waiting();
        was_open
    }

    /// Ends all snapshots of a dropped replica, and returns those that the store has open.
    pub(in crate::node) fn end_group(&mut self, group: GroupId) -> Vec<SnapshotId> {
        self.waiting.retain(|&(_, waiting)| waiting != group);
        let gone = self.open.extract_if(.., |_, (of, _)| *of == group);
        let gone: Vec<SnapshotId> = gone.map(|(snapshot, _)| snapshot).collect();
        for snapshot in &gone {
            self.chunks.remove(snapshot);
        }
        self.open_waiting();
        gone
    }

    fn open_waiting(&mut self) {
        while !self.waiting.is_empty()
            && !self.caps.is_reached(Cap::Snapshots, self.open.len(), SENDING_MAX)
            && let Some((snapshot, group)) = self.waiting.pop_front()
        {
            self.begun += 1;
            self.open.insert(snapshot, (group, self.begun));
            self.chunks.insert(snapshot, 0);
        }
    }

    /// Charges the budget for the chunk that the store has read, unless the chunk is exempt.
    pub(in crate::node) fn on_loaded(&mut self, now: Instant, bytes: usize) {
        if self.reading.take() == Some(true) {
            self.spend(now, bytes);
        }
    }

    /// The next chunk to read, if one may be read now.
    pub(super) fn next_chunk(
        &mut self,
        now: Instant,
        is_pressing: impl Fn(GroupId) -> bool,
    ) -> Option<(SnapshotId, GroupId, u64)> {
        if self.reading.is_some() {
            return None;
        }
        let is_free = self.budget.is_free(now);
        let found = self.chunks.iter().filter_map(|(&snapshot, &chunk)| {
            let (group, begun) = *self.open.get(&snapshot)?;
            let is_pressing = is_pressing(group);
            (is_free || is_pressing).then_some((!is_pressing, begun, snapshot, group, chunk))
        });
        let (is_counted, _, snapshot, group, chunk) = found.min()?;
        self.chunks.remove(&snapshot);
        self.reading = Some(is_counted);
        if !is_counted {
            self.begun += 1;
            self.open.insert(snapshot, (group, self.begun));
        }
        Some((snapshot, group, chunk))
    }

    /// When the budget allows the next chunk. `None` if no chunk is queued or the store is reading
    /// one.
    pub(in crate::node) fn deadline(&self) -> Option<Instant> {
        let waits = !self.chunks.is_empty() && self.reading.is_none();
        waits.then(|| self.budget.free_at())
    }

    pub(super) fn check(&self) {
        assert!(self.chunks.keys().all(|it| self.open.contains_key(it)), "a chunk has a snapshot");
    }

    pub(super) fn count_outstanding(&self, all: &mut Outstanding) {
        all.add("outgoing snapshots", self.open.len() + self.waiting.len());
        all.add("chunks to read", self.chunks.len() + usize::from(self.reading.is_some()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn no_group(_: GroupId) -> bool {
        false
    }

    /// One chunk is read at a time, and the next chunk waits until the budget has been repaid for
    /// the previous chunk.
    #[test]
    fn a_chunk_waits_for_the_store_and_for_the_budget() {
        let mut transfers = Transfers::new(1000);
        let now = Instant(SECOND);
        transfers.on_call(now);
        transfers.want_chunk(GroupId(1), SnapshotId(7), 0);
        transfers.want_chunk(GroupId(2), SnapshotId(3), 0);
        assert!(transfers.deadline().is_some_and(|at| at <= now));

        assert_eq!(transfers.next_chunk(now, no_group), Some((SnapshotId(7), GroupId(1), 0)));
        assert_eq!(transfers.next_chunk(now, no_group), None, "the store is reading a chunk");
        assert_eq!(transfers.deadline(), None);
        transfers.on_loaded(now, 520);
        let paid = now + Duration::from_millis(500);
        assert_eq!(transfers.next_chunk(now, no_group), None);
        assert_eq!(transfers.deadline(), Some(paid), "20 ms of credit accumulated");
        transfers.want_chunk(GroupId(1), SnapshotId(7), 1);
        assert_eq!(transfers.next_chunk(paid, no_group), Some((SnapshotId(7), GroupId(1), 1)));
    }

    /// The oldest snapshot goes first, unless the Raft log of another snapshot's group is too
    /// large. That group's snapshot never waits and is not charged.
    #[test]
    fn a_snapshot_that_its_log_outruns_does_not_wait() {
        let mut transfers = Transfers::new(1000);
        let now = Instant(SECOND);
        transfers.want_chunk(GroupId(1), SnapshotId(7), 0);
        transfers.want_chunk(GroupId(2), SnapshotId(3), 0);
        let second = |group| group == GroupId(2);
        assert_eq!(transfers.next_chunk(now, second), Some((SnapshotId(3), GroupId(2), 0)));
        transfers.on_loaded(now, 1_000_000);
        transfers.want_chunk(GroupId(2), SnapshotId(3), 1);
        assert_eq!(transfers.next_chunk(now, second), Some((SnapshotId(3), GroupId(2), 1)));
        transfers.on_loaded(now, 1_000_000);
        assert_eq!(
            transfers.next_chunk(now, second),
            Some((SnapshotId(7), GroupId(1), 0)),
            "the exempt chunk was not charged"
        );
        transfers.on_loaded(now, 1_000_000);
        transfers.want_chunk(GroupId(1), SnapshotId(7), 1);
        assert_eq!(transfers.next_chunk(now, second), None, "the snapshot is not urgent");
        transfers.want_chunk(GroupId(2), SnapshotId(3), 2);
        assert_eq!(transfers.next_chunk(now, second), Some((SnapshotId(3), GroupId(2), 2)));
    }

    #[test]
    fn exempt_snapshots_take_turns() {
        let mut transfers = Transfers::new(1000);
        transfers.want_chunk(GroupId(1), SnapshotId(7), 0);
        transfers.want_chunk(GroupId(2), SnapshotId(3), 0);
        for expected in [7, 3, 7, 3] {
            let (snapshot, group, chunk) = transfers.next_chunk(Instant(0), |_| true).unwrap();
            assert_eq!(snapshot, SnapshotId(expected));
            transfers.on_loaded(Instant(0), 1);
            transfers.want_chunk(group, snapshot, chunk + 1);
        }
    }

    /// An idle member sends at eight times the rate. The next call restores the normal rate.
    #[test]
    fn an_idle_member_sends_faster() {
        let mut transfers = Transfers::new(1000);
        let now = Instant(SECOND);
        for (called, millis) in [(None, 80), (Some(now), 980), (Some(now - CALLED), 80)] {
            transfers.budget = Budget::new(1000);
            if let Some(called) = called {
                transfers.on_call(called);
            }
            transfers.want_chunk(GroupId(1), SnapshotId(7), 0);
            assert!(transfers.next_chunk(now, no_group).is_some());
            transfers.on_loaded(now, if millis == 80 { 800 } else { 1000 });
            transfers.want_chunk(GroupId(1), SnapshotId(7), 1);
            assert_eq!(transfers.deadline(), Some(now + Duration::from_millis(millis)));
        }
    }

    /// A ninth snapshot starts when one of the first eight has ended. An ended snapshot is not
    /// read.
    #[test]
    fn few_snapshots_are_open_at_once() {
        let mut transfers = Transfers::new(u64::MAX);
        for number in 1..=9 {
            transfers.want_chunk(GroupId(1), SnapshotId(number), 0);
        }
        assert_eq!(transfers.group_of(SnapshotId(9)), None);
        assert!(transfers.end(SnapshotId(1)) && !transfers.end(SnapshotId(1)));
        assert_eq!(transfers.group_of(SnapshotId(9)), Some(GroupId(1)));
        let mut read = Vec::new();
        while let Some((snapshot, _, 0)) = transfers.next_chunk(Instant(0), no_group) {
            read.push(snapshot.0);
            transfers.on_loaded(Instant(0), 1);
        }
        assert_eq!(read, [2, 3, 4, 5, 6, 7, 8, 9]);
        assert_eq!(transfers.deadline(), None);
        assert_eq!(transfers.end_group(GroupId(1)).len(), 8);
        assert_eq!(transfers.group_of(SnapshotId(9)), None);
    }
}
