//! The rules for a replica whose member's WAL may have lost acknowledged writes. `node/doubt` finds
//! out what they can have been.
//!
//! 1. At first the replica ignores all messages. It may have forgotten a term, so even an
//!    acknowledgement could let a deposed leader commit.
//! 2. It then takes the highest term of its group, and votes no more in that term, because it may
//!    have forgotten a vote.
//! 3. It also gets a *floor*: an entry that is at least as up to date as any that it has helped to
//!    commit. It acknowledges again, but votes only for a log that has reached the floor.
//! 4. It does not campaign until its own log has.

use super::{Effects, Raft};
use crate::ids::{LogIndex, Term};
use crate::time::Instant;

/// What a replica knows about the writes that it may have lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Doubt {
    None,
    /// Rule 1.
    Unbounded,
    /// Rule 3: the term and the index of the floor.
    Floor((Term, LogIndex)),
}

impl Doubt {
    /// Whether a log with this last entry has all that the replica may have lost.
    pub(super) fn admits(self, last: (Term, LogIndex)) -> bool {
        match self {
            Self::None => true,
            Self::Unbounded => false,
            Self::Floor(floor) => last >= floor,
        }
    }
}

impl Raft {
    /// Whether this replica may lack writes that it has acknowledged.
    #[must_use]
    pub fn is_in_doubt(&self) -> bool {
        !self.doubt.admits(self.last_entry())
    }

    /// Call it before the first step. A group's only replica is exempt, because none could help it.
    pub(crate) fn begin_doubt(&mut self) {
        if !self.is_sole_voter() || !self.membership().learners.is_empty() {
            self.doubt = Doubt::Unbounded;
        }
    }

    /// Rules 2 and 3. Every floor is sufficient, so the lowest counts. A rising one might never be
    /// reached, and so might one whose entry the group has since lost.
    pub(crate) fn bound_doubt(
        &mut self,
        now: Instant,
        term: Term,
        floor: (Term, LogIndex),
        fx: &mut Effects,
    ) {
        match self.doubt {
            Doubt::None => {}
            Doubt::Floor(known) => self.doubt = Doubt::Floor(known.min(floor)),
            Doubt::Unbounded => {
                self.become_follower(now, self.term.max(term), None, fx);
                self.vote = self.vote.or(Some(self.id));
                self.record_vote(fx);
                self.doubt = Doubt::Floor(floor);
            }
        }
    }

    pub(crate) fn end_doubt(&mut self) {
        self.doubt = Doubt::None;
    }

    /// The term and the index of the last entry. The greater pair is the more up-to-date log.
    pub(crate) fn last_entry(&self) -> (Term, LogIndex) {
        (self.log.last_term(), self.log.last_index())
    }
}
