//! Decides which reports show all that one replica may have lost.
//!
//! The voters are those of the most up-to-date log, because the lost end may have changed them. A
//! voter that has dropped its replica never reports, so obsolete voters cannot suffice.
//!
//! 1. **All other voters suffice,** because one of them has each committed entry. Their reports
//!    must answer a call that was sent after all first reports had arrived. Until a leader has seen
//!    this start, it may count a lost acknowledgement, and commit an entry that an earlier report
//!    lacks.
//! 2. **For a late call, so does a majority without doubt.** It shares a voter with every commit
//!    and every election.
//! 3. **A sole voter asks its learners,** because the lost end may have promoted them.
//!
//! Only a voter's latest report counts. One that has since lost its own end is no longer part of
//! such a majority.

use alloc::vec::Vec;

use crate::ids::{LogIndex, MemberId, ReplicaId, Term};
use crate::ordered::Order as _;
use crate::raft::Raft;
use crate::raft::message::{Membership, Replica};
use crate::wire::roll_call::ReplicaReport;

/// The latest report of each member on one group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Roll {
    answers: Vec<Answer>,
    /// The last call that had been sent when a replica first reported.
    last_arrival: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Answer {
    member: MemberId,
    /// The number of its call.
    call: u64,
    report: ReplicaReport,
}

/// The bounds of what a replica may have lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::node) struct Verdict {
    pub(in crate::node) term: Term,
    pub(in crate::node) floor: (Term, LogIndex),
}

impl Roll {
    pub(super) const fn new() -> Self {
        Self { answers: Vec::new(), last_arrival: 0 }
    }

    /// Notes a member's report for the call `call`. `last_call` is the last one sent.
    pub(super) fn note(
        &mut self,
        member: MemberId,
        report: ReplicaReport,
        call: u64,
        last_call: u64,
    ) {
        let answer = Answer { member, call, report };
        match self.answers.iter_mut().find(|known| known.member == member) {
            Some(known) if known.call > call => {}
            Some(known) => *known = answer,
            None => {
                self.answers.push(answer);
                self.last_arrival = last_call;
            }
        }
    }

    /// Applies the rules. An exempt member counts as having reported an empty log.
    pub(super) fn judge(
        &self,
        raft: &Raft,
        first_late: Option<u64>,
        is_exempt: impl Fn(MemberId) -> bool,
    ) -> Option<Verdict> {
        let voters = self.other_voters(raft);
        if voters.is_empty() && raft.is_sole_voter() {
            let has_reported = |it: &Replica| is_exempt(it.member) || self.answer_of(it).is_some();
            let verdict = Verdict { term: self.highest_term(), floor: (Term(0), LogIndex(0)) };
            return self.asked(raft).iter().all(has_reported).then_some(verdict);
        }
        if voters.is_empty() {
            // This replica has lost the entries that made it the only voter.
            let floor = self.best(raft).map_or_default(|best| best.last);
            return Some(Verdict { term: self.highest_term(), floor });
        }
        let is_fresh = |answer: &Answer| answer.call > self.last_arrival;
        let has_reported = |voter: &Replica| self.answer_of(voter).is_some_and(is_fresh);
        if voters.iter().all(|voter| is_exempt(voter.member) || has_reported(voter)) {
            return Some(self.among(raft, |member| !is_exempt(member)));
        }
        let first_late = first_late?;
        let is_sound = |answer: &Answer| answer.call >= first_late && !answer.report.is_in_doubt;
        let counts = |voter: &Replica| self.answer_of(voter).is_some_and(is_sound);
        let is_in_majority = |id: ReplicaId| {
            voters.iter().any(|it| it.id == id && (is_exempt(it.member) || counts(it)))
        };
        let is_counted = |member| voters.iter().any(|it| it.member == member && counts(it));
        self.membership(raft).has_quorum(is_in_majority).then(|| self.among(raft, is_counted))
    }

    /// The verdict from the voters on the selected members. A learner's last entry is left out,
    /// because no candidate may have it.
    pub(super) fn among(&self, raft: &Raft, is_selected: impl Fn(MemberId) -> bool) -> Verdict {
        let voters = self.other_voters(raft).into_iter().filter(|it| is_selected(it.member));
        let floor = voters.filter_map(|voter| Some(self.answer_of(&voter)?.report.last)).max();
        Verdict { term: self.highest_term(), floor: floor.unwrap_or_default() }
    }

    /// The replicas whose reports are needed.
    pub(super) fn asked(&self, raft: &Raft) -> Vec<Replica> {
        let voters = self.other_voters(raft);
        let is_alone = voters.is_empty() && raft.is_sole_voter();
        if is_alone { raft.membership().learners.clone() } else { voters }
    }

    fn other_voters(&self, raft: &Raft) -> Vec<Replica> {
        let all = self.membership(raft).all_voters().copied();
        let mut voters: Vec<Replica> = all.filter(|voter| voter.id != raft.id()).collect();
        voters.order();
        voters.dedup();
        voters
    }

    fn membership<'a>(&'a self, raft: &'a Raft) -> &'a Membership {
        self.best(raft).map_or(raft.membership(), |best| &best.membership)
    }

    /// The report of the most up-to-date log, unless that is the replica's own.
    fn best(&self, raft: &Raft) -> Option<&ReplicaReport> {
        let reports = self.answers.iter().map(|answer| &answer.report);
        reports.max_by_key(|report| report.last).filter(|best| best.last > raft.last_entry())
    }

    fn highest_term(&self) -> Term {
        self.answers.iter().map(|answer| answer.report.term).max().unwrap_or_default()
    }

    fn answer_of(&self, voter: &Replica) -> Option<&Answer> {
        self.answers.iter().find(|it| (it.member, it.report.replica) == (voter.member, voter.id))
    }
}

#[cfg(test)]
mod tests;
