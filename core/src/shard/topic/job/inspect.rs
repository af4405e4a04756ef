//! Reads what version 8 stores about a job, and decides whether a wait for it is over.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::command::{JobTarget, NOT_KEPT};
use super::query::{JobAnswer, JobQuery, JobRecord};
use super::read::Reader;
use super::rows::{Job, OutcomeRow, Table};
use super::view::{Child, ChildOutcome, ChildPage, JobView, Relations};
use crate::caps::Cap;
use crate::shard::pending::Pending;
use crate::shard::state::State;
use crate::shard::topic::query::{LISTED_MAX, TopicAnswer, TopicQuery};
use crate::store::{StoreError, View};

/// If the query is a wait for a job that has not ended, returns the job's `seq`.
pub(in crate::shard) fn awaited_job(
    state: &State,
    view: &dyn View,
    pending: &mut Pending,
    topic: &[u8],
    query: &TopicQuery,
) -> Result<Option<u64>, StoreError> {
    let TopicQuery::Job { query: JobQuery::Wait(target), .. } = query else { return Ok(None) };
    let Some((proc_key, proc)) = state.topics.asked_proc(topic, query) else { return Ok(None) };
    let Some(queue) = state.topics.jobs.queue(proc_key).filter(|it| it.keeps_ended(proc)) else {
        return Ok(None);
    };
    let mut reader = Reader::new(state, (view, pending), (proc_key, proc, queue));
    let job = reader.find(target.borrowed())?;
    Ok(job.filter(|job| !job.state.is_finished()).map(|job| job.id.seq))
}

impl Reader<'_> {
    /// Answers a query that names one job.
    pub(super) fn inspect(
        &mut self,
        target: JobTarget<&[u8]>,
        query: &JobQuery,
        bytes_max: usize,
    ) -> Result<TopicAnswer, StoreError> {
        let is_wait = matches!(query, JobQuery::Wait(_));
        if is_wait && !self.queue.keeps_ended(self.proc) {
            return Ok(TopicAnswer::Refused(NOT_KEPT));
        }
        if matches!(target, JobTarget::Ref(_)) && self.queue.round.is_behind {
            return Ok(TopicAnswer::Again);
        }
        let found = self.find(target)?;
        if is_wait && found.as_ref().is_some_and(|job| !job.state.is_finished()) {
            return Ok(TopicAnswer::Again);
        }
        let answer = if let JobQuery::Children { from, .. } = *query {
            JobAnswer::Children(found.map(|job| self.children(job, from, bytes_max)).transpose()?)
        } else {
            let job = found.map(|job| self.view(job, true)).transpose()?;
            JobAnswer::Views { jobs: job.into_iter().collect(), next: None, now: self.now() }
        };
        Ok(TopicAnswer::Job(Box::new(answer)))
    }

    /// Completes a record. Only a full view has the result and the failures.
    pub(super) fn view(&mut self, record: JobRecord, is_full: bool) -> Result<JobView, StoreError> {
        let seq = record.id.seq;
        let mut view = JobView::from(record);
        if let Some(job) = self.row(seq)? {
            // A recovery from disks commits prepared acks without a clock.
            let is_known = job.state.is_finished() && job.since_ms > 0;
            view.ended_ms = is_known.then_some(job.since_ms);
            view.is_cancelled = job.extras.is_cancelled;
            view.start = job.extras.start;
            view.relations = self.current_relations(job.extras.relations)?;
            if is_full && job.extras.has_result {
                view.result = self.outcome(seq)?.result;
            }
            for number in job.extras.failures.iter().filter(|_| is_full) {
                view.failures.extend(self.rows.get(Table::Failures, &number.to_be_bytes())?);
            }
        }
        if let Some((_, claim)) = self.state.topics.deliveries.claim_of_record(self.proc_key, seq) {
            let report = self.rows.report(claim)?;
            view.is_cancelled = claim.is_cancelled();
            view.start = report.start;
            view.progress = report.progress;
        }
        Ok(view)
    }

    /// Removes a parent that is gone.
    pub(super) fn current_relations(&mut self, stored: Relations) -> Result<Relations, StoreError> {
        let Some(seq) = stored.parent else { return Ok(stored) };
        let parent = self.row(seq)?.filter(Job::is_parent).map(|_| seq);
        Ok(Relations { parent, ..stored })
    }

    /// The outcome of a job that has a result or a parent.
    pub(super) fn outcome(&mut self, seq: u64) -> Result<OutcomeRow, StoreError> {
        if let Some(row) = self.rows.get(Table::Outcomes, &seq.to_be_bytes())? {
            return Ok(row);
        }
        let outcome = self.row(seq)?.map_or(ChildOutcome::Removed, |job| job.outcome());
        Ok(OutcomeRow { outcome, result: None })
    }

    fn find(&mut self, target: JobTarget<&[u8]>) -> Result<Option<JobRecord>, StoreError> {
        match target {
            JobTarget::Id(id) => Ok(self.job(id.seq)?.filter(|job| job.id == id)),
            JobTarget::Ref(_) if target.problem().is_some() => Ok(None),
            JobTarget::Ref(name) => {
                self.rows.get(Table::Refs, name)?.map_or(Ok(None), |seq| self.job(seq))
            }
        }
    }

    /// A job's row, or the one that indexing will give it.
    fn row(&mut self, seq: u64) -> Result<Option<Job>, StoreError> {
        match seq < self.proc.next {
            true => self.rows.get(Table::Jobs, &seq.to_be_bytes()),
            false => Ok(self.rows.attributes(seq)?.map(Job::of_attributes)),
        }
    }

    fn children(
        &mut self,
        parent: JobRecord,
        from: u32,
        bytes_max: usize,
    ) -> Result<ChildPage, StoreError> {
        let counts = self.row(parent.id.seq)?.and_then(|job| job.extras.relations.children);
        let most = self.state.caps.get(Cap::ListedTopics, LISTED_MAX);
        let mut page = ChildPage { parent: parent.id, children: Vec::new(), next: None };
        let mut bytes = 0;
        for index in from..counts.unwrap_or_default().total() {
            if page.children.len() >= most || bytes > bytes_max {
                page.next = Some(index);
                break;
            }
            let id = parent.id.plus(u64::from(index) + 1);
            let OutcomeRow { outcome, result } = self.outcome(id.seq)?;
            let child = Child { id, outcome, result };
            bytes += child.size();
            page.children.push(child);
        }
        Ok(page)
    }
}
