//! Compares the responses of format 8 with the model: the views of jobs, their children, and waits.

use bytes::Bytes;
use ring_core::ids::{len_u64, len_usize};
use ring_core::rng::Rng;
use ring_core::shard::topic::command::TopicError;
use ring_core::shard::topic::job::command::{JobTarget, NOT_KEPT};
use ring_core::shard::topic::job::query::{JobAnswer, JobCursor, JobQuery, JobState};
use ring_core::shard::topic::job::view::JobView;
use ring_core::shard::topic::query::{TopicAnswer, TopicQuery};

use super::attempts::{Failed, start_of};
use super::oracle::Oracle;
use super::queue::{Job, Queue};
use super::replica::Replica;
use super::{Checked, bytes};
use crate::coverage::CoveragePoint;

impl Oracle {
    /// Reads all jobs of a queue in a list, and some of them singly.
    pub(super) fn inspect(&self, proc: &str, replica: &mut Replica, rng: &mut Rng) -> Checked {
        for target in self.prepared_targets() {
            if self.is_being_added(proc, &target) {
                for query in [JobQuery::Inspect(target.clone()), JobQuery::Wait(target)] {
                    let waits = replica.is_held(proc, query.clone());
                    ensure!(waits, "VIEW: {query:?} has passed the transaction that adds its job");
                }
            }
        }
        let Some(queue) = self.queues.get(proc) else { return Ok(()) };
        queue.check_listed_views(proc, replica)?;
        let any = self.log.get(len_usize(rng.below(len_u64(self.log.len()) + 1)));
        let count = len_u64(queue.jobs.len()).max(INSPECTED);
        let jobs = queue.jobs.values().filter(|_| rng.chance(INSPECTED, count));
        for record in jobs.map(|job| &job.record).chain(any) {
            let by_ref = record.reference.clone().map(JobTarget::Ref);
            for target in by_ref.into_iter().chain([JobTarget::Id(record.id)]) {
                let query = JobQuery::Inspect(target.clone());
                let answer = replica.query(TopicQuery::Job { name: bytes(proc), query });
                if answer != TopicAnswer::Again || !queue.may_not_know(&target) {
                    queue.check_found(&target, &answer, replica)?;
                    queue.check_children(proc, &target, replica)?;
                }
            }
        }
        Ok(())
    }

    /// Checks the waits that have ended since the last call, and those that are still parked.
    pub(super) fn check_waits(&mut self, replica: &mut Replica) -> Checked {
        for ((proc, target), answer) in std::mem::take(&mut replica.ended_waits) {
            let is_expected = match self.queues.get(&proc) {
                None => answer == TopicAnswer::Refused(TopicError::NoProc),
                Some(queue) if !queue.keeps_ended() => answer == TopicAnswer::Refused(NOT_KEPT),
                Some(queue) if answer == TopicAnswer::Again => queue.may_wait(&target),
                Some(queue) => {
                    queue.check_found(&target, &answer, replica)?;
                    queue.find(&target).is_none_or(|job| job.state.is_finished())
                }
            };
            ensure!(is_expected, "WAIT: a wait for {target:?} has ended with {answer:?}");
        }
        for (proc, target) in replica.waits.values() {
            let queue = self.queues.get(proc).filter(|queue| queue.keeps_ended());
            let may_wait = queue.is_some_and(|queue| queue.may_wait(target));
            ensure!(may_wait, "WAIT: a wait for {target:?} stays parked");
        }
        Ok(())
    }

    /// Begins a wait, which must be parked if its job is unfinished.
    pub(super) fn wait(
        &mut self,
        proc: &str,
        target: &JobTarget<Bytes>,
        replica: &mut Replica,
    ) -> Checked {
        let is_parked = replica.wait(proc, target);
        let must_park = self.queues.get(proc).is_some_and(|queue| {
            queue.keeps_ended() && queue.may_wait(target) && !queue.may_not_know(target)
        });
        ensure!(is_parked || !must_park, "WAIT: a wait for {target:?} is not parked");
        self.reached.add_if(CoveragePoint::WaitParked, is_parked);
        self.check_waits(replica)
    }
}

impl Queue {
    fn may_wait(&self, target: &JobTarget<Bytes>) -> bool {
        self.may_not_know(target) || self.find(target).is_some_and(|job| !job.state.is_finished())
    }

    fn may_not_know(&self, target: &JobTarget<Bytes>) -> bool {
        self.is_catching_up && matches!(target, JobTarget::Ref(_))
    }

    fn check_listed_views(&self, proc: &str, replica: &mut Replica) -> Checked {
        let mut views = Vec::new();
        let mut cursor = Some(JobCursor::default());
        while let Some(from) = cursor
            && let Some(JobAnswer::Views { jobs, next, .. }) =
                replica.job_query(proc, JobQuery::list(None, None, from, 200))
        {
            ensure!(next != cursor, "VIEW: the list does not get past {from}");
            views.extend(jobs);
            cursor = next;
        }
        let records: Vec<_> = views.iter().map(|view| view.record.clone()).collect();
        self.check_list(&records, |_| true)?;
        for (job, view) in self.jobs.values().zip(&views) {
            ensure!(view.result.is_none() && view.failures.is_empty(), "VIEW: a list has {view:?}");
            self.check_view(job, view)?;
        }
        Ok(())
    }

    fn check_found(
        &self,
        target: &JobTarget<Bytes>,
        answer: &TopicAnswer,
        replica: &Replica,
    ) -> Checked {
        let inner = if let TopicAnswer::Job(inner) = answer { Some(&**inner) } else { None };
        let Some(JobAnswer::Views { jobs: views, .. }) = inner else {
            return Err(format!("VIEW: {target:?} was shown as {answer:?}"));
        };
        let job = self.find(target);
        let is_same = views.iter().map(|it| it.record.id).eq(job.map(|it| it.record.id));
        ensure!(is_same, "REF: {target:?} is {job:?}, but was shown as {views:?}");
        let Some((job, view)) = job.zip(views.first()) else { return Ok(()) };
        let id = job.record.id;
        self.check_list(std::slice::from_ref(&view.record), |job| job.record.id == id)?;
        let (_, result) = self.fate(id.seq);
        ensure!(view.result == result, "RESULT: {result:?} was shown as {view:?}");
        let failures = self.failures_of(id.seq, replica.failures_max());
        let found: Vec<Failed> = view.failures.iter().rev().map(Failed::from).collect();
        ensure!(found == failures, "VIEW: the failures {failures:?} were shown as {view:?}");
        self.check_view(job, view)
    }

    fn check_view(&self, job: &Job, view: &JobView) -> Checked {
        let shown = || format!("{job:?} was shown as {view:?}");
        ensure!(self.has_relations(job, &view.relations), "FAMILY: {}", shown());
        ensure!(view.is_cancelled == job.is_cancelled, "CANCEL: {}", shown());
        let progress = job.reported.progress.as_ref().filter(|_| job.state == JobState::Running);
        ensure!(view.progress.as_ref() == progress, "RESULT: {}", shown());
        let has_end = match (job.state.is_finished(), job.ended_ms) {
            (false, _) => view.ended_ms.is_none(),
            // The clock of a restore may show any time, even 0.
            (true, None) => true,
            (true, ms) => view.ended_ms == ms,
        };
        let start = view.start.as_ref().map(start_of);
        ensure!(has_end && start == job.reported.start, "VIEW: {}", shown());
        Ok(())
    }

    fn check_children(
        &self,
        proc: &str,
        target: &JobTarget<Bytes>,
        replica: &mut Replica,
    ) -> Checked {
        let mut found = None;
        let mut next = Some(0);
        while let Some(from) = next
            && let Some(JobAnswer::Children(Some(page))) =
                replica.job_query(proc, JobQuery::children(target.clone(), from))
        {
            ensure!(page.next != next, "VIEW: the children do not get past {from}");
            next = page.next;
            let (_, all) = found.get_or_insert((page.parent, Vec::new()));
            all.extend(page.children.into_iter().map(|it| (it.id, (it.outcome, it.result))));
        }
        let expected = self.find(target).map(|job| {
            let id = job.record.id;
            let child = |seq| (id.plus(seq - id.seq), self.fate(seq));
            (id, job.record.child_seqs().map(child).collect())
        });
        ensure!(found == expected, "FAMILY: the children {expected:?} were shown as {found:?}");
        Ok(())
    }
}

/// The average number of a queue's jobs that one check reads singly.
const INSPECTED: u64 = 8;
