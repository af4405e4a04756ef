//! The topic part of a run. It does nothing unless the plan has users: clients that use topics, job
//! queues or the key operations in `workload/keys.rs`.

use std::sync::Arc;
use std::time::Duration;

use madsim::task::JoinHandle;

use super::wait::{all_ended, clients_linked, none_left};
use super::{Run, Workload};
use crate::plan::WorkloadSpec;
use crate::swarm::Failure;
use crate::workload::keys::KeyUser;
use crate::workload::topic::{Scene, TopicUser};
use crate::world::clock::Nanos;
use crate::world::net::nanos;

/// The users of topics in a run.
pub(super) struct TopicUsers {
    scene: Arc<Scene>,
    tasks: Vec<JoinHandle<()>>,
}

impl Workload for TopicUsers {
    /// Starts the users, which work until the faults end.
    fn start(run: &Run) -> Self {
        let end = run.faults_end;
        let scene = Arc::new(Scene::new(run.plan()));
        let mut all = Self { scene, tasks: Vec::new() };
        all.work(run, end);
        let workload = &run.plan().workload;
        if workload.topic_users > 0 && workload.timeout > SESSION_MEMORY {
            let producer = all.user(run, workload.topic_users + workload.queue_users);
            all.tasks.push(run.spawn(producer.produce(end.min(nanos(PRODUCED)))));
        }
        all
    }

    /// Waits until all nodes are connected, the users have stopped, and no transaction participant
    /// or decision is left.
    async fn ended(&self, run: &Run) -> Result<(), Failure> {
        if !self.tasks.is_empty() {
            clients_linked(&run.cluster).await?;
        }
        all_ended(&run.cluster, &self.tasks, "topic calls", ENDED_MAX).await
    }

    /// Runs the users once more in the healthy cluster. Then drains the pipeline (a chain of
    /// consumers that pass records on), and checks all records.
    async fn finish(&mut self, run: &mut Run) -> Result<(), Failure> {
        if self.tasks.is_empty() {
            return Ok(());
        }
        self.work(run, run.sim().now() + nanos(QUIET_WORK));
        self.ended(run).await?;
        if run.plan().seed % LEASES_EVERY == 1 {
            self.tasks.push(run.spawn(self.user(run, 0).outlast_leases()));
            all_ended(&run.cluster, &self.tasks, "subscriptions of dead nodes", LEASES_MAX).await?;
        }
        let WorkloadSpec { topic_users, queue_users, .. } = run.plan().workload;
        if queue_users > 0 {
            let held = self.scene.held_source(run.sim());
            let lost = || run.sim().oracle(|oracle| oracle.unreceived_claim(held.as_ref()?));
            none_left(&run.cluster, "claims that no caller received", ENDED_MAX, lost).await?;
            let waiter = self.user(run, topic_users);
            self.tasks.push(run.spawn(async { waiter.await_events().await.unwrap_or(()) }));
            self.ended(run).await?;
        }
        self.tasks.push(run.spawn(self.user(run, topic_users).drain()));
        all_ended(&run.cluster, &self.tasks, "the stages of the pipeline", ENDED_MAX).await?;
        let Scene { stages, dead_letters, .. } = &*self.scene;
        run.sim().oracle(|oracle| oracle.on_topics_over(stages, dead_letters));
        Ok(())
    }
}

impl TopicUsers {
    /// Starts the users. Every second topic user is a worker of the pipeline (see
    /// `workload/topic.rs`).
    fn work(&mut self, run: &Run, end: Nanos) {
        let WorkloadSpec { topic_users, queue_users, key_users, .. } = run.plan().workload;
        for number in 0..queue_users {
            let user = self.user(run, topic_users + number);
            self.tasks.push(match number {
                2 => run.spawn(user.hold_and_return(end)),
                _ if number % 3 == 1 => run.spawn(user.run_jobs(end)),
                _ => run.spawn(user.use_queues(end)),
            });
        }
        for number in (0..run.plan().workload.sharers).filter(|_| topic_users > 0) {
            let user = self.user(run, topic_users + queue_users + 1 + number);
            self.tasks.push(run.spawn(user.share(end)));
        }
        for number in 0..key_users {
            let user = KeyUser::new(run.sim(), run.plan(), number);
            self.tasks.push(run.spawn(user.work(end)));
        }
        for number in 0..topic_users {
            let user = self.user(run, number);
            self.tasks.push(match number % 2 {
                0 => run.spawn(user.work(end)),
                _ => run.spawn(user.process(end)),
            });
        }
    }

    fn user(&self, run: &Run, number: usize) -> TopicUser {
        TopicUser::new(run.sim(), &self.scene, run.plan(), number)
    }
}

/// How long the users may take to finish in a cluster that has settled.
const ENDED_MAX: Duration = Duration::from_secs(60);
/// How long the users work in the healthy cluster.
const QUIET_WORK: Duration = Duration::from_secs(2);
/// The time after which a session expires. If the call timeout is longer, an additional user
/// commits continuously.
const SESSION_MEMORY: Duration = Duration::from_secs(60);
/// When the continuous commits end. The plan's long outage has begun by then.
const PRODUCED: Duration = Duration::from_secs(16);
/// In one of every `LEASES_EVERY` seeds, the run waits for the leases of subscriptions to expire.
const LEASES_EVERY: u64 = 25;
/// The maximum wait for the leases of subscriptions to expire: two lease periods and a margin,
/// because a new leader may restart a lease.
const LEASES_MAX: Duration = Duration::from_secs(130);
