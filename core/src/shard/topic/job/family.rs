//! Parents and their children. A parent directly precedes its children in the log, so a *family*
//! needs no edges. A child whose parent has no row is an ordinary job.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use super::editor::Editor;
use super::query::JobState;
use super::rows::{Job, OutcomeRow, Table, number, timed_subject};
use super::view::{ChildOutcome, Relations};
use crate::ids::len_u64;
use crate::store::StoreError;

/// A change of a child's outcome.
#[derive(Clone, Copy)]
pub(super) struct ChildChange {
    parent: u64,
    from: ChildOutcome,
    to: ChildOutcome,
}

impl ChildChange {
    /// A child's first row is no change, because its parent has counted it from the start.
    pub(super) fn of(old: Option<&Job>, new: Option<&Job>) -> Option<Self> {
        let old = old?;
        let parent = old.extras.relations.parent?;
        let from = old.outcome();
        let to = match new {
            Some(new) => new.outcome(),
            None if from == ChildOutcome::Pending => ChildOutcome::Removed,
            None => from,
        };
        (from != to).then_some(Self { parent, from, to })
    }
}

impl Job {
    pub(super) fn outcome(&self) -> ChildOutcome {
        match self.state {
            JobState::Completed => ChildOutcome::Completed,
            JobState::Dead if self.extras.is_cancelled => ChildOutcome::Cancelled,
            JobState::Dead => ChildOutcome::Dead,
            JobState::Delayed | JobState::Waiting | JobState::Running | JobState::Retrying => {
                ChildOutcome::Pending
            }
        }
    }

    /// A parent that a proc claimed before it became a queue has the row of a plain job.
    pub(super) fn is_parent(&self) -> bool {
        self.extras.relations.children.is_some()
    }
}

impl Relations {
    /// The `seq`s of the children of the job `seq`.
    pub(super) fn child_seqs(&self, seq: u64) -> Range<u64> {
        seq + 1..seq + 1 + self.children.map_or(0, |counts| u64::from(counts.total()))
    }
}

impl Editor<'_, '_> {
    /// The row of the parent that a job names, unless that parent is gone.
    pub(super) fn parent(&mut self, seq: Option<u64>) -> Result<Option<Job>, StoreError> {
        let Some(seq) = seq else { return Ok(None) };
        Ok(self.job(seq)?.filter(Job::is_parent))
    }

    /// Records a child's new outcome, and releases the parent of the last pending child.
    pub(super) fn count_child(&mut self, seq: u64, change: ChildChange) -> Result<(), StoreError> {
        let ChildChange { parent: parent_seq, from, to } = change;
        if to == ChildOutcome::Pending {
            self.rows().delete(Table::Outcomes, &seq.to_be_bytes());
        }
        let Some(mut parent) = self.parent(Some(parent_seq))? else { return Ok(()) };
        if to != ChildOutcome::Pending {
            self.put_outcome(seq, to, None);
        }
        let counts = parent.extras.relations.children.get_or_insert_default();
        // Only a faulty snapshot has a child that its parent does not count.
        if counts.of(from) > 0 {
            *counts.of_mut(from) -= 1;
            *counts.of_mut(to) += 1;
        }
        if counts.pending == 0 && parent.is_blocked() {
            return self.make_waiting(parent_seq, parent);
        }
        self.put_job(parent_seq, parent);
        Ok(())
    }

    pub(super) fn put_outcome(&mut self, seq: u64, outcome: ChildOutcome, result: Option<Bytes>) {
        self.rows().put(Table::Outcomes, &seq.to_be_bytes(), Some(&OutcomeRow { outcome, result }));
    }

    /// Handles the outcomes that a removed job has kept: its own, and those of its children.
    pub(super) fn leave_family(&mut self, seq: u64, job: &Job) -> Result<(), StoreError> {
        let relations = &job.extras.relations;
        let may_have_outcome = job.extras.has_result || relations.parent.is_some();
        if may_have_outcome && self.parent(relations.parent)?.is_none() {
            self.rows().delete(Table::Outcomes, &seq.to_be_bytes());
        }
        self.put_orphans(self.now, relations.child_seqs(seq));
        Ok(())
    }

    /// Visits up to `most` children of removed parents, and deletes the outcomes of those that are
    /// gone too. The others delete their own.
    pub(super) fn sweep_orphans(&mut self, most: usize) -> Result<(), StoreError> {
        let Some((time, rest)) = self.queue.round.firsts.remove(&Table::Orphans) else {
            return Ok(());
        };
        let mut left = len_u64(most);
        let mut due = Vec::new();
        let mut next = None;
        self.rows().visit(Table::Orphans, (&timed_subject(time, &rest), None), |subject, ()| {
            let [time, first, end] = [0, 8, 16].map(|at| number(subject.get(at..).unwrap_or(&[])));
            if left == 0 {
                next = Some((time, Bytes::from(encode_seqs(first..end))));
                return false;
            }
            let count = end.saturating_sub(first).min(left);
            due.push((time, first..end, first + count));
            left -= count.max(1);
            true
        })?;
        self.queue.round.firsts.extend(next.map(|next| (Table::Orphans, next)));
        for (time, seqs, swept_end) in due {
            self.rows().delete(Table::Orphans, &timed_subject(time, &encode_seqs(seqs.clone())));
            for seq in seqs.start..swept_end {
                if self.job(seq)?.is_none() {
                    self.rows().delete(Table::Outcomes, &seq.to_be_bytes());
                }
            }
            self.put_orphans(time, swept_end..seqs.end);
        }
        Ok(())
    }

    fn put_orphans(&mut self, time: u64, seqs: Range<u64>) {
        if !seqs.is_empty() {
            self.put_timed(Table::Orphans, time, &encode_seqs(seqs));
        }
    }
}

fn encode_seqs(seqs: Range<u64>) -> Vec<u8> {
    [seqs.start, seqs.end].map(u64::to_be_bytes).concat()
}
