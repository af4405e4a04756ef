//! The client that follows single jobs: it adds refs and families, waits, and cancels.

use std::time::Duration;

use bytes::Bytes;
use madsim::task::JoinHandle;
use ring_core::call::{Delivery, Source};
use ring_core::shard::topic::command::{TopicOp, TopicOutcome};
use ring_core::shard::topic::id::LogId;
use ring_core::shard::topic::job::command::{JobCommand, JobTarget, NOT_KEPT, NewJob};
use ring_core::shard::topic::job::options::QueueSettings;
use ring_core::shard::topic::job::query::{JobAnswer, JobCursor, JobQuery, JobState};
use ring_core::shard::transaction::command::Op;

use super::{JobUser, outcome_of};
use crate::coverage::CoveragePoint;
use crate::workload::pick;
use crate::world::clock::Nanos;

impl JobUser {
    /// Makes the calls of format 8 until `until`. They overlap, because a wait takes seconds.
    pub(crate) async fn track(mut self, until: Nanos) {
        let mut calls = Vec::new();
        while let Some(queue) = self.next_action(until).await {
            let name = Bytes::from(pick(&mut self.rng, &["r", "r", "s", "t"]));
            calls.push(madsim::task::spawn(self.fork().follow(queue.clone(), name.clone())));
            if self.rng.chance(2, 3) {
                self.add_related(&queue, name).await;
            } else if let Some(delivery) = self.take(&queue, 0, self.scene.period).await {
                calls.push(self.cancel_soon(&queue, &delivery));
                self.complete_in_transaction(&delivery.claimed.token).await;
            }
        }
        for call in calls {
            call.await.expect("a client that panics ends the run");
        }
    }

    /// Cancels a running job or its parent, after about as long as a transaction takes to prepare.
    pub(super) fn cancel_soon(&mut self, queue: &Source, delivery: &Delivery) -> JoinHandle<()> {
        let id = delivery.claimed.logs[0].id;
        let parent = delivery.relations.as_ref().and_then(|relations| relations.parent);
        let seq = parent.filter(|_| self.rng.chance(2, 3)).unwrap_or(id.seq);
        let queue = queue.clone();
        let mut user = self.fork();
        madsim::task::spawn(async move {
            user.pause_briefly().await;
            user.write(&queue, JobCommand::Cancel(JobTarget::Id(LogId { seq, ..id }))).await;
        })
    }

    async fn add_related(&mut self, queue: &Source, name: Bytes) {
        let jobs = self.family(name);
        if self.rng.chance(1, 2) {
            let op = TopicOp::Add { ms: None, name: queue.name.clone(), jobs };
            let ops = vec![self.put(), Op::Topic { topic: queue.topic.clone(), op }];
            return self.transact(ops).await;
        }
        let ended = self.write(queue, JobCommand::Add { jobs, dedupe: None }).await;
        if outcome_of(&ended) == Some(TopicOutcome::Refused(NOT_KEPT)) {
            let mut settings = Box::new(QueueSettings::new());
            settings.keep_dead = Some(Duration::from_secs(500));
            settings.keep_completed = Some(Duration::from_secs(pick(&mut self.rng, &[4, 500])));
            let command = JobCommand::Configure { settings, paused: None, creates: false };
            self.write(queue, command).await;
        }
    }

    /// Changes or reads a job, which another call may be adding under this ref.
    async fn follow(mut self, queue: Source, name: Bytes) {
        self.pause_briefly().await;
        let targets = [JobTarget::Id(self.any_job(&queue)), JobTarget::Ref(name.clone())];
        let target = pick(&mut self.rng, &targets);
        let commands = [
            JobCommand::Cancel(target.clone()),
            JobCommand::RetryRef(name.clone()),
            JobCommand::RemoveRef(name),
        ];
        if let Some(command) = self.maybe(&commands) {
            self.write(&queue, command).await;
        }
        let queries = [
            JobQuery::Inspect(target.clone()),
            JobQuery::children(target.clone(), 0),
            JobQuery::list(self.maybe(&JobState::ALL), None, JobCursor::default(), 20),
        ];
        if let Some(query) = self.maybe(&queries) {
            self.query(&queue, query).await;
        } else if let Some(JobAnswer::Views { jobs, .. }) =
            self.query(&queue, JobQuery::Wait(target)).await
            && !jobs.is_empty()
        {
            self.sim.tracker(|tracker| tracker.reach(CoveragePoint::WaitAnswered));
        }
    }

    /// A job with a ref, or with children, or with both. Their priority lets most families end
    /// while the faults last.
    fn family(&mut self, name: Bytes) -> Vec<NewJob<Bytes>> {
        let mut jobs = self.jobs();
        jobs.extend(self.jobs().pop().filter(|_| self.rng.chance(2, 3)));
        jobs.iter_mut().for_each(|job| job.priority = 5);
        if jobs.len() > 1 || self.rng.chance(1, 4) {
            jobs[0].children = u32::try_from(jobs.len() - 1).ok();
            jobs[0].due = None;
        }
        jobs[0].reference = (jobs.len() == 1 || self.rng.chance(1, 2)).then_some(name);
        jobs
    }

    async fn pause_briefly(&mut self) {
        self.sim.time.sleep(self.rng.duration(Duration::ZERO, self.scene.round_trip)).await;
    }
}
