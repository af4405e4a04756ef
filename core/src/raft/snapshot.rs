//! The follower's side of a snapshot (section 5), which it gets if it needs compacted entries.
//!
//! The follower takes the chunks only in order, and acknowledges each once its store has written
//! it. It acknowledges the snapshot's index only once its store has durably installed the snapshot
//! *and* its WAL has durably recorded the installation.

use super::message::{Body, Replica, SnapshotProbe};
use super::{Effects, Install, Raft};
use crate::extensions::Extensions;
use crate::ids::{LogIndex, SnapshotId, Term};
use crate::outstanding::Outstanding;
use crate::store::StoreState;

/// A snapshot being received from the leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Receiving {
    id: SnapshotId,
    /// The last index in the snapshot.
    index: LogIndex,
    from: Replica,
    /// The number of chunks that were passed to the store, and of those that it has written.
    received: u64,
    staged: u64,
}

/// Counts the snapshot chunks that the store has not finished processing.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct Installing {
    tasks: u64,
    /// Whether one of the pending chunks is the last of its snapshot. If so, no entry may be
    /// applied until the store has processed all pending chunks, because the store's state may be
    /// about to be replaced. The result for an earlier chunk must not clear this flag early.
    closing: bool,
}

impl Installing {
    pub(super) fn is_closing(&self) -> bool {
        self.closing
    }

    fn begin(&mut self, last: bool) {
        self.tasks += 1;
        self.closing |= last;
    }

    fn end(&mut self) {
        self.tasks = self.tasks.checked_sub(1).expect("each result belongs to a task");
        self.closing &= self.tasks > 0;
    }

    pub(super) fn count_outstanding(&self, all: &mut Outstanding) {
        all.add("chunks to install", crate::ids::len_usize(self.tasks) + usize::from(self.closing));
    }
}

impl Raft {
    pub(super) fn on_snapshot(
        &mut self,
        sender: Replica,
        (index, last_term): (LogIndex, Term),
        install: Install,
        fx: &mut Effects,
    ) {
        if !self.needs_snapshot(sender, (index, last_term), fx) || self.installing.closing {
            return;
        }
        let id = install.id;
        let receiving = match &mut self.receiving {
            Some(receiving) if (receiving.id, receiving.index) == (id, index) => receiving,
            other if install.chunk == 0 => {
                other.insert(Receiving { id, index, from: sender, received: 0, staged: 0 })
            }
            Some(_) | None => return self.send(sender, Body::SnapshotNext { id, chunk: 0 }, fx),
        };
        receiving.from = sender;
        if install.chunk != receiving.received {
            let chunk = receiving.staged;
            return self.send(sender, Body::SnapshotNext { id, chunk }, fx);
        }
        receiving.received += 1;
        self.installing.begin(install.last);
        fx.installs.push(install);
    }

    pub(super) fn on_snapshot_probe(
        &mut self,
        sender: Replica,
        probe: SnapshotProbe,
        last: (LogIndex, Term),
        fx: &mut Effects,
    ) {
        if self.needs_snapshot(sender, last, fx) {
            let receiving = self.receiving.as_ref().filter(|it| it.id == probe.id);
            let (received, staged) = receiving.map_or((0, 0), |it| (it.received, it.staged));
            let extensions = Extensions::default();
            self.send(sender, Body::ProbeResponse { probe, received, staged, extensions }, fx);
        }
    }

    /// Whether a snapshot is ahead of this replica. Acknowledges one that is not.
    fn needs_snapshot(
        &mut self,
        sender: Replica,
        (index, last_term): (LogIndex, Term),
        fx: &mut Effects,
    ) -> bool {
        self.note_leader_commit(sender, index);
        if self.cast_off_if((index, last_term), fx) {
            return false;
        }
        if self.is_stale_snapshot(index) {
            // A stale snapshot must not replace newer committed entries, because the leader may
            // have counted them.
            self.send_when_durable(sender, Body::Accepted { index: self.commit }, fx);
            return false;
        }
        true
    }

    /// Forgets a partly received snapshot once entries have overtaken it, for example those of a
    /// new leader with a longer log. No further chunk of it would be accepted.
    pub(super) fn forget_overtaken_snapshot(&mut self) {
        if self.receiving.as_ref().is_some_and(|it| self.is_stale_snapshot(it.index)) {
            self.receiving = None;
        }
    }

    /// Requests chunk `next` from the leader, after the store has written or ignored a chunk.
    pub fn on_staged(&mut self, id: SnapshotId, next: u64, fx: &mut Effects) {
        self.installing.end();
        let Some(receiving) = &mut self.receiving else { return };
        if receiving.id != id {
            return;
        }
        let to = receiving.from;
        receiving.staged = next;
        // The store ignores the chunks of an installation that it has discarded.
        if self.installing.tasks == 0 {
            receiving.received = next;
        }
        self.send(to, Body::SnapshotNext { id, chunk: next }, fx);
    }

    /// Handles the store's report that a snapshot is installed, now or earlier.
    pub fn on_installed(&mut self, state: &StoreState, fx: &mut Effects) {
        self.installing.end();
        // For a duplicate chunk of a finished snapshot, the store reports its current state.
        if state.index < self.handed || (state.index == self.handed && !self.is_damaged()) {
            return;
        }
        let from = self.receiving.take().map(|receiving| receiving.from);
        self.adopt(state, fx);
        if let Some(leader) = self.leader.or(from) {
            self.send_when_durable(leader, Body::Accepted { index: state.index }, fx);
        }
    }

    /// Handles the store's rejection of an invalid or outdated snapshot.
    pub fn on_install_refused(&mut self, id: SnapshotId) {
        self.installing.end();
        if self.receiving.as_ref().is_some_and(|receiving| receiving.id == id) {
            self.receiving = None;
        }
    }
}
