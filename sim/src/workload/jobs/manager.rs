//! The client that changes queues and single jobs, as an operator or a starting process does.

use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Reply, Source, TopicAction};
use ring_core::shard::topic::command::{ProcOp, TopicCommand};
use ring_core::shard::topic::id::{LogId, Offset};
use ring_core::shard::topic::job::command::{JobCommand, JobTarget};
use ring_core::shard::topic::job::cron::{CronSpec, Recurrence};
use ring_core::shard::topic::job::options::{KeySettings, QueueSettings, Rate};
use ring_core::shard::topic::job::query::{JobAnswer, JobCursor, JobQuery, JobState};
use ring_core::shard::topic::query::{TopicAnswer, TopicQuery};

use super::JobUser;
use crate::workload::pick;
use crate::world::call::Ended;
use crate::world::clock::Nanos;

impl JobUser {
    /// Configures every queue, and then manages the queues until `until`.
    pub(crate) async fn manage(mut self, until: Nanos) {
        self.roam();
        for queue in self.scene.queues.clone() {
            self.configure(&queue).await;
        }
        while let Some(queue) = self.next_action(until).await {
            for _ in 0..2 {
                match self.rng.below(24) {
                    0..=3 => self.configure(&queue).await,
                    4..=6 => self.configure_key(&queue).await,
                    7..=9 => self.schedule(&queue).await,
                    10..=12 => self.retry_dead(&queue).await,
                    13..=16 => self.retry_or_remove(&queue).await,
                    17 => self.clear_or_destroy(&queue).await,
                    _ => self.inspect(&queue).await,
                }
            }
        }
    }

    /// Removes the schedules, pauses and rates of a queue, so that all its jobs can finish soon.
    pub(super) async fn lift_limits(&self, queue: &Source) {
        let per_key = KeySettings::new().rate(None);
        let settings = Box::new(QueueSettings::new().rate(None).per_key(per_key));
        let resume = JobCommand::Configure { settings, paused: Some(false), creates: false };
        let removals = SCHEDULES.map(|name| JobCommand::RemoveCron(name.into()));
        let resets = ["a", "b", "c"].map(|key| JobCommand::ResetKey(key.into()));
        for command in removals.into_iter().chain(resets).chain([resume]) {
            while !matches!(self.write(queue, command.clone()).await, Ended::Answered(Ok(_))) {}
        }
    }

    async fn configure(&mut self, queue: &Source) {
        let ms = Duration::from_millis;
        let mut settings = QueueSettings::new();
        settings.attempts = self.maybe(&[Some(1), Some(2), Some(3), None]);
        settings.backoff = Some(pick(&mut self.rng, &[(ms(0), ms(0)), (ms(200), ms(2_000))]));
        settings.stall_timeout = Some(8 * self.scene.round_trip + ms(100 + self.rng.below(1_500)));
        settings.max_running = self.maybe(&[2, 100, 100]);
        settings.rate = self.rate(5);
        settings.per_key = self.key_settings();
        settings.keep_dead = self.maybe(&[0, 4_000, 500_000, 500_000]).map(ms);
        settings.keep_completed = Some(ms(pick(&mut self.rng, &[0, 4_000])));
        let paused = Some(self.rng.chance(1, 10));
        let command = JobCommand::Configure { settings: settings.into(), paused, creates: true };
        self.write(queue, command).await;
    }

    async fn configure_key(&mut self, queue: &Source) {
        let key = self.key();
        let command = match self.rng.chance(1, 3) {
            true => JobCommand::ResetKey(key),
            false => {
                let settings = self.key_settings();
                JobCommand::SetKey { key, settings, paused: self.maybe(&[true, false]) }
            }
        };
        self.write(queue, command).await;
    }

    async fn schedule(&mut self, queue: &Source) {
        let name = Bytes::from(pick(&mut self.rng, &SCHEDULES));
        if self.rng.chance(1, 6) {
            return drop(self.write(queue, JobCommand::RemoveCron(name)).await);
        }
        let daily = Recurrence::Cron { expression: "5".into(), time_zone: String::new() };
        let rules = [daily, Recurrence::Every(1_000), Recurrence::Every(3_000)];
        let mut spec = CronSpec::new(pick(&mut self.rng, &rules));
        spec.key = self.rng.chance(1, 2).then(|| self.key());
        spec.overlap = self.rng.chance(1, 3);
        let body = self.unique(0);
        self.write(queue, JobCommand::SetCron { name, spec: spec.into(), body }).await;
    }

    async fn retry_dead(&mut self, queue: &Source) {
        let query = JobQuery::dead(JobCursor::default(), None);
        let Some(JobAnswer::Jobs { jobs, .. }) = self.query(queue, query).await else { return };
        for job in jobs.into_iter().take(3) {
            self.write(queue, JobCommand::Retry(job.id)).await;
        }
    }

    async fn retry_or_remove(&mut self, queue: &Source) {
        let id = self.any_job(queue);
        let command = pick(&mut self.rng, &[JobCommand::Retry(id), JobCommand::Remove(id)]);
        self.write(queue, command).await;
    }

    async fn clear_or_destroy(&mut self, queue: &Source) {
        let ops = [ProcOp::Seek(Offset::Live), ProcOp::Seek(Offset::All), ProcOp::Destroy];
        let op = pick(&mut self.rng, &ops);
        self.change(queue, op.clone()).await;
        if op == ProcOp::Destroy {
            // A client may stop between the two steps.
            if self.rng.chance(1, 2) {
                self.call(queue, TopicAction::Write(TopicCommand::Delete)).await;
            }
            self.configure(queue).await;
        }
    }

    async fn inspect(&mut self, queue: &Source) {
        let query = match self.rng.below(7) {
            0 => pick(&mut self.rng, &[JobQuery::Measure, JobQuery::Remains]),
            1 => JobQuery::MeasureAll,
            2 => JobQuery::Inspect(JobTarget::Id(self.any_job(queue))),
            3 => JobQuery::Keys { from: Bytes::new(), limit: 2 },
            4 => JobQuery::Schedules { from: Bytes::new() },
            _ => {
                let state = self.maybe(&JobState::ALL);
                self.list(state)
            }
        };
        self.query(queue, query).await;
    }

    pub(super) async fn query(&self, queue: &Source, query: JobQuery) -> Option<JobAnswer> {
        let query = TopicQuery::Job { name: queue.name.clone(), query };
        let ended = self.call(queue, TopicAction::Ask { query, shard: None }).await;
        let Ended::Answered(Ok(Reply::TopicAnswer(answer))) = ended else { return None };
        if let TopicAnswer::Job(answer) = *answer { Some(*answer) } else { None }
    }

    fn list(&mut self, state: Option<JobState>) -> JobQuery {
        let key = self.rng.chance(1, 4).then(|| self.key());
        JobQuery::list(state, key, JobCursor::default(), 20)
    }

    pub(super) fn any_job(&mut self, queue: &Source) -> LogId {
        let jobs = self.sim.oracle(|oracle| oracle.jobs_of(queue));
        if jobs.is_empty() { LogId::default() } else { pick(&mut self.rng, &jobs).0 }
    }

    fn key_settings(&mut self) -> KeySettings {
        let mut settings = KeySettings::new();
        settings.concurrency = self.maybe(&[1, 1, 2, 4]);
        settings.rate = self.rate(3);
        settings
    }

    /// Changes the rate every second time. Of those changes, one in `odds` sets a limit.
    fn rate(&mut self, odds: u64) -> Option<Option<Rate>> {
        let rate = Rate::new(pick(&mut self.rng, &[1, 3]), Duration::from_secs(1));
        let rate = rate.burst(pick(&mut self.rng, &[1, 1, 3]));
        let rate = self.rng.chance(1, odds).then_some(rate);
        self.rng.chance(1, 2).then_some(rate)
    }

    pub(super) fn maybe<T: Clone>(&mut self, all: &[T]) -> Option<T> {
        self.rng.chance(1, 2).then(|| pick(&mut self.rng, all))
    }
}

const SCHEDULES: [&str; 2] = ["x", "y"];
