//! The workers of job queues. A third of their runs report no progress and no result.

use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{ClaimRequest, Delivery, GivenOptions, Reply, Source, TopicAction};
use ring_core::shard::semaphore::command::countable;
use ring_core::shard::topic::command::{ProcOp, TopicOp, TopicOutcome};
use ring_core::shard::topic::id::ClaimToken;
use ring_core::shard::topic::job::attempt::{Attempt, Cause};
use ring_core::shard::topic::job::command::{JobCommand, JobFailure};
use ring_core::shard::topic::job::options::{QueueSettings, Rate};
use ring_core::shard::topic::job::query::{JobQuery, JobState};
use ring_core::shard::transaction::command::Op;

use super::{JobUser, outcome_of, plain};
use crate::lock;
use crate::workload::pick;
use crate::world::call::Ended;
use crate::world::clock::Nanos;
use crate::world::net::nanos;

impl JobUser {
    /// Runs jobs until `until`, several at a time through one node.
    pub(crate) async fn work(mut self, until: Nanos) {
        while let Some(queue) = self.next_action(until).await {
            let ahead = pick(&mut self.rng, &[0, 0, 2]);
            self.query(&queue, JobQuery::WorkerStarted).await;
            let runs = (0..=self.rng.below(4)).map(|_| self.fork().run_job(queue.clone(), ahead));
            for run in runs.map(madsim::task::spawn).collect::<Vec<_>>() {
                run.await.expect("a client that panics ends the run");
            }
            self.query(&queue, JobQuery::WorkerStopped).await;
        }
    }

    /// Completes every job of a queue, in the healthy cluster.
    pub(crate) async fn drain(mut self, queue: Source) {
        self.roam();
        self.lift_limits(&queue).await;
        loop {
            let mut jobs = self.sim.oracle(|oracle| oracle.jobs_of(&queue));
            jobs.retain(|(_, state)| !state.is_finished());
            if jobs.is_empty() {
                return;
            }
            // A wrong clock may have put a due time years ahead.
            for (id, _) in jobs.iter().filter(|(_, state)| *state == JobState::Delayed) {
                self.write(&queue, JobCommand::Retry(*id)).await;
            }
            while let Some(delivery) = self.take(&queue, 4, Duration::from_millis(300)).await {
                self.complete(&queue, &delivery).await;
            }
        }
    }

    /// Runs jobs under a rate in the otherwise idle cluster, and has the oracle check that the
    /// leader serves the rate's timer at once.
    pub(crate) async fn run_paced_jobs(mut self) {
        self.roam();
        let queue = self.scene.paced.clone();
        let interval = 12 * self.scene.round_trip + Duration::from_millis(37);
        let settings = Box::new(QueueSettings::new().rate(Rate::new(1, interval).burst(1)));
        self.write(&queue, JobCommand::Configure { settings, paused: None, creates: true }).await;
        let jobs = (0..PACED_JOBS).map(|_| plain(self.unique(0))).collect();
        self.write(&queue, JobCommand::Add { jobs, dedupe: None }).await;

        self.sim.oracle(|oracle| oracle.measure_job_timers());
        for _ in 0..PACED_JOBS {
            if let Some(delivery) = self.take(&queue, 0, Duration::from_secs(3)).await {
                self.complete(&queue, &delivery).await;
            }
        }
        self.sim.oracle(|oracle| oracle.check_job_timers(nanos(self.scene.round_trip)));
    }

    /// Waits for a job.
    pub(super) async fn take(
        &self,
        queue: &Source,
        ahead: u32,
        wait: Duration,
    ) -> Option<Box<Delivery>> {
        let request =
            ClaimRequest { procs: vec![queue.clone()], count: 1, wait, skips_disabled: false };
        let given = vec![GivenOptions::default()];
        let number = self.sim.oracle(|oracle| oracle.on_job_requested(queue));
        let ended = self.call(queue, TopicAction::ClaimWith { wish: request, given, ahead }).await;
        let clock = lock(&self.sim.machines[self.home].clock).clone();
        self.sim.oracle(|oracle| oracle.on_job_received(number, &ended, &clock));
        let Ended::Answered(Ok(Reply::Delivered(delivery))) = ended else { return None };
        self.sim.oracle(|oracle| oracle.check_relations(&delivery));
        Some(delivery)
    }

    /// Ends an attempt without completing the job.
    pub(super) async fn fail(
        &mut self,
        queue: &Source,
        token: &ClaimToken,
        failure: JobFailure,
        len: u64,
    ) {
        self.let_go(token);
        let error = self.unique(len);
        let command = match self.rng.chance(2, 3) {
            true => {
                let cause = Cause::new("Error".into(), error, self.unique(4 * len));
                self.attempt(token).fail(failure, cause)
            }
            false => JobCommand::Finish { id: token.id, failure, error },
        };
        self.write(queue, command).await;
    }

    /// Tries to complete a job with a result of about `len` bytes.
    pub(super) async fn complete_with_result(
        &mut self,
        queue: &Source,
        token: &ClaimToken,
        len: u64,
    ) -> Ended {
        self.let_go(token);
        let command = self.attempt(token).complete(self.unique(len));
        self.write(queue, command).await
    }

    /// Reports the start of an attempt, and mostly its progress or its result.
    pub(super) async fn report(&mut self, queue: &Source, token: &ClaimToken, len: u64) {
        let [progress, result] = [(); 2].map(|()| self.rng.chance(1, 2).then(|| self.unique(len)));
        let command = self.attempt(token).report(progress, result);
        self.write(queue, command).await;
    }

    async fn run_job(mut self, queue: Source, ahead: u32) {
        let Some(delivery) = self.take(&queue, ahead, 2 * self.scene.period).await else { return };
        let has_result = self.rng.chance(2, 3);
        if has_result && self.rng.chance(1, 2) {
            self.report(&queue, &delivery.claimed.token, 0).await;
        }
        let cancels = self.rng.chance(1, 6);
        let cancel = cancels.then(|| self.cancel_soon(&queue, &delivery));
        self.end_run(&queue, &delivery, has_result).await;
        if let Some(cancel) = cancel {
            cancel.await.expect("a client that panics ends the run");
        }
    }

    async fn end_run(&mut self, queue: &Source, delivery: &Delivery, has_result: bool) {
        let token = &delivery.claimed.token;
        if self.rng.chance(1, 5) {
            self.extend(queue, token).await;
        }
        let delay = pick(&mut self.rng, &[0, 300_000_000, 3_000_000_000]);
        let failure = match self.rng.below(16) {
            0..=3 if has_result => return drop(self.complete_with_result(queue, token, 0).await),
            0..=3 => return self.complete(queue, delivery).await,
            4..=7 => return self.complete_in_transaction(token).await,
            // The worker crashes.
            8 | 9 => return,
            10 => {
                self.let_go(token);
                return drop(
                    self.change(queue, ProcOp::Return { id: token.id, holder: None }).await,
                );
            }
            11 => JobFailure::Retry(None),
            12 => JobFailure::Retry(Some(delay)),
            13 => JobFailure::Postponed(delay),
            _ => JobFailure::Permanent,
        };
        self.fail(queue, token, failure, 0).await;
    }

    /// Extends a claim. On success, sleeps for a random part of the extension.
    async fn extend(&mut self, queue: &Source, token: &ClaimToken) {
        let time = Duration::from_millis(pick(&mut self.rng, &[100, 700, 1_500]));
        let clock = lock(&self.sim.machines[self.home].clock).clone();
        let until = clock.now(self.sim.now()).instant + countable(nanos(time));
        let extend = TopicAction::Extend { name: queue.name.clone(), id: token.id, time };
        if outcome_of(&self.call(queue, extend).await) == Some(TopicOutcome::Done) {
            self.sim.oracle(|oracle| oracle.on_job_held(token, clock.true_time(until)));
            self.sim.time.sleep(self.rng.duration(Duration::ZERO, time)).await;
        }
    }

    pub(super) async fn complete(&self, queue: &Source, delivery: &Delivery) {
        self.let_go(&delivery.claimed.token);
        self.change(queue, ProcOp::Ack(delivery.claimed.token.id)).await;
    }

    /// Completes a job together with a write, and sometimes with further jobs.
    pub(super) async fn complete_in_transaction(&mut self, token: &ClaimToken) {
        self.let_go(token);
        let op = TopicOp::Proc { name: token.name.clone(), op: ProcOp::Ack(token.id) };
        let mut ops = vec![Op::Topic { topic: token.topic.clone(), op }, self.put()];
        if self.rng.chance(1, 4) {
            let next = pick(&mut self.rng, &self.scene.queues);
            ops.push(self.addition(&next));
        }
        self.transact(ops).await;
    }

    fn attempt(&mut self, token: &ClaimToken) -> Attempt<Bytes> {
        Attempt::new(token.id, self.unique(0), self.rng.below(100))
    }

    fn let_go(&self, token: &ClaimToken) {
        self.sim.oracle(|oracle| oracle.on_job_held(token, 0));
    }
}

const PACED_JOBS: usize = 8;
