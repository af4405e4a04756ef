//! Suspends replication to a follower whose disk has no room. Heartbeats and votes continue, and a
//! suspended follower is no different from a slow one, so no guarantee depends on this module.

use super::{Effects, Mode, Progress, Raft, State};
use crate::ids::ReplicaId;

/// What a leader sends to a follower, apart from heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Flow {
    /// Entries and snapshots.
    Open,
    /// Only the snapshots of [`Raft::offer_snapshot`]. A snapshot may fit where the entries do not,
    /// because it omits the data that was deleted.
    Snapshots,
    /// Only the first chunk of such a snapshot, once. The follower takes it if it is also the last.
    SmallSnapshots,
}

impl Progress {
    /// Gives up the snapshot that is being sent, if there is one.
    pub(super) fn end_snapshot(&mut self, fx: &mut Effects) {
        if let Mode::Snapshot(sending) = &self.mode {
            fx.unloads.push(sending.id);
            self.mode = Mode::Probe { sent: true };
        }
    }
}

impl Raft {
    /// Sets what this leader sends to a follower, until the leader changes.
    pub(crate) fn set_flow(&mut self, replica: ReplicaId, flow: Flow, fx: &mut Effects) {
        let State::Leader(leader) = &mut self.state else { return };
        let Some(progress) = leader.progress.get_mut(&replica) else { return };
        if core::mem::replace(&mut progress.flow, flow) != flow && flow == Flow::SmallSnapshots {
            progress.end_snapshot(fx);
        }
    }

    /// Whether this leader withholds entries from any follower.
    pub(crate) fn withholds_entries(&self) -> bool {
        let State::Leader(leader) = &self.state else { return false };
        leader.progress.values().any(|progress| progress.flow != Flow::Open)
    }

    /// Begins a snapshot for a follower that gets only snapshots, if it is behind or damaged.
    pub(crate) fn offer_snapshot(&mut self, replica: ReplicaId, fx: &mut Effects) {
        let State::Leader(leader) = &self.state else { return };
        let is_due = leader.progress.get(&replica).is_some_and(|progress| {
            progress.flow != Flow::Open
                && (progress.matched < self.commit || progress.refill_requested.is_some())
                && !matches!(progress.mode, Mode::Snapshot(_))
        });
        if is_due {
            self.begin_snapshot(replica, fx);
        }
    }

    /// Forgets a partly received snapshot. Returns whether the store has chunks to discard.
    pub(crate) fn abandon_snapshot(&mut self) -> bool {
        !self.installing.is_closing() && self.receiving.take().is_some()
    }
}
