//! A *damaged* replica has lost its state in the store, but not its term, its vote or its log. Its
//! leader *refills* it with a snapshot. `docs/internals/repair.md` has the argument.
//!
//! 1. A damaged replica votes and acknowledges, because both concern only its log. It applies and
//!    compacts nothing, so `handed` stays as it is.
//! 2. It takes any snapshot at or after `handed`, even one below its commit index. Such a snapshot
//!    is at or after the compaction point, so the later entries stay.
//! 3. It may be elected, because it may have the longest log. It then proposes nothing, and
//!    transfers the leadership to an undamaged voter that has received its log.
//! 4. A leader takes the `handed` index of a request as committed. It may be unable to commit
//!    otherwise, because a replica that applies nothing accepts only a limited number of entries.

use alloc::vec::Vec;
use core::time::Duration;

use super::message::{Body, Replica};
use super::{Effects, Flow, Mode, Progress, Raft, State};
use crate::extensions::Extensions;
use crate::ids::{LogIndex, ReplicaId, Term, len_u64, len_usize};
use crate::time::Instant;

/// The condition of a replica's state in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Soundness {
    Sound,
    /// A snapshot would fail, or spread a divergence.
    Suspect,
    Damaged,
}

impl Raft {
    /// Handles the store's report that it has given up this replica's state.
    pub fn on_damaged(&mut self, fx: &mut Effects) {
        self.soundness = Soundness::Damaged;
        self.followers_mut().for_each(|progress| progress.end_snapshot(fx));
    }

    /// Whether this replica waits for a refill.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        self.soundness == Soundness::Damaged
    }

    /// Only a refill makes a damaged replica sound.
    pub(crate) fn set_soundness(&mut self, soundness: Soundness) {
        if !self.is_damaged() {
            self.soundness = soundness;
        }
    }

    /// Rule 2: whether a snapshot at this index is of no use to this replica.
    pub(super) fn is_stale_snapshot(&self, index: LogIndex) -> bool {
        if self.is_damaged() { index < self.handed } else { index <= self.commit }
    }

    /// Runs on each tick of a damaged replica.
    pub(super) fn seek_refill(&mut self, now: Instant, fx: &mut Effects) {
        if self.is_leader() {
            self.transfer_to_undamaged(now, fx);
        } else if let Some(leader) = self.leader.filter(|_| !self.installing.is_closing()) {
            let index = self.handed;
            let last_term = self.log.term_at(index).expect("`handed` is not compacted");
            let extensions = Extensions::default();
            self.send(leader, Body::NeedSnapshot { index, last_term, extensions }, fx);
        }
    }

    pub(super) fn on_need_snapshot(
        &mut self,
        now: Instant,
        sender: Replica,
        (index, last_term): (LogIndex, Term),
        fx: &mut Effects,
    ) {
        let Some(progress) = self.follower_mut(sender.id) else { return };
        progress.refill_requested = Some(now);
        let is_due = match &progress.mode {
            Mode::Snapshot(sending) => sending.index.is_some_and(|its| its < index),
            Mode::Probe { .. } | Mode::Replicate { .. } => progress.flow == Flow::Open,
        };
        // Rule 4. Only this leader commits the entries of its own term.
        if last_term < self.term && self.log.term_at(index) == Some(last_term) {
            self.commit = self.commit.max(index);
        }
        // A replica gets no entries during its snapshot, so two refills could stop all commits.
        let is_refilling_another = self.followers().any(|other| {
            other.replica != sender
                && other.needs_refill(now, self.settings.election_min)
                && other.is_being_fed(now, self.settings.election_max)
                && matches!(other.mode, Mode::Snapshot(_))
        });
        let has_state = self.soundness == Soundness::Sound && self.handed >= index.max(LogIndex(1));
        if is_due && has_state && !is_refilling_another {
            self.begin_snapshot(sender.id, fx);
        }
    }

    /// Rule 3. The choice is random, because a voter may decline.
    fn transfer_to_undamaged(&mut self, now: Instant, fx: &mut Effects) {
        if matches!(&self.state, State::Leader(leader) if leader.transfer.is_some()) {
            return;
        }
        let able = self.followers().filter(|progress| {
            progress.matched == self.log.last_index()
                && !progress.needs_refill(now, self.settings.election_min)
                && self.is_in_contact(now, progress.replica.id)
                && self.membership().voters.contains(&progress.replica)
        });
        let able: Vec<ReplicaId> = able.map(|progress| progress.replica.id).collect();
        if !able.is_empty() {
            let successor = able[len_usize(self.rng.below(len_u64(able.len())))];
            self.transfer(now, successor, fx).expect("a leader transfers to another voter");
        }
    }
}

impl Progress {
    /// A damaged replica repeats its request on each tick, so an old request is obsolete.
    pub(super) fn needs_refill(&self, now: Instant, timeout: Duration) -> bool {
        self.refill_requested.is_some_and(|at| now.since(at) < timeout)
    }
}
