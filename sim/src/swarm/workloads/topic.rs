//! The topic part of a run. It does nothing unless the plan has users: clients that use topics, job
//! queues or the key operations in `workload/keys.rs`.

use std::sync::Arc;
use std::time::Duration;

use madsim::runtime::NodeHandle;
use madsim::task::JoinHandle;

use super::transaction::{all_ended, none_left};
use super::{Failure, broken, stuck};
use crate::cluster::{Cluster, Stuck};
use crate::plan::WorkloadSpec;
use crate::workload::keys::KeyUser;
use crate::workload::topic::{Scene, TopicUser};
use crate::world::clock::Nanos;
use crate::world::net::nanos;

/// The users of topics in a run.
pub(crate) struct TopicUsers {
    workload_node: NodeHandle,
    scene: Arc<Scene>,
    tasks: Vec<JoinHandle<()>>,
}

impl TopicUsers {
    /// Starts the users, which work until `end`.
    pub(crate) fn start(cluster: &Cluster, workload_node: &NodeHandle, end: Nanos) -> Self {
        let scene = Arc::new(Scene::new(cluster.plan()));
        let mut all = Self { workload_node: workload_node.clone(), scene, tasks: Vec::new() };
        all.work(cluster, end);
        let workload = &cluster.plan().workload;
        if workload.topic_users > 0 && workload.timeout > SESSION_MEMORY {
            let producer = all.user(cluster, workload.topic_users + workload.queue_users);
            all.tasks.push(workload_node.spawn(producer.produce(end.min(nanos(PRODUCED)))));
        }
        all
    }

    /// Waits until all nodes are connected, the users have stopped, and no transaction participant
    /// or decision is left.
    pub(crate) async fn ended(&self, cluster: &Cluster) -> Result<(), Failure> {
        if !self.tasks.is_empty() {
            clients_linked(cluster).await?;
        }
        all_ended(cluster, &self.tasks, "topic calls", ENDED_MAX).await
    }

    /// Runs the users once more in the healthy cluster. Then drains the pipeline (a chain of
    /// consumers that pass records on), and checks all records.
    pub(crate) async fn finish(mut self, cluster: &Cluster) -> Result<(), Failure> {
        if self.tasks.is_empty() {
            return Ok(());
        }
        self.work(cluster, cluster.sim.now() + nanos(QUIET_WORK));
        self.ended(cluster).await?;
        if cluster.plan().seed % LEASES_EVERY == 1 {
            self.tasks.push(self.workload_node.spawn(self.user(cluster, 0).outlast_leases()));
            all_ended(cluster, &self.tasks, "subscriptions of dead nodes", LEASES_MAX).await?;
        }
        let WorkloadSpec { topic_users, queue_users, .. } = cluster.plan().workload;
        if queue_users > 0 {
            let held = self.scene.held_source(&cluster.sim);
            let lost = || cluster.sim.oracle(|oracle| oracle.unreceived_claim(held.as_ref()?));
            none_left(cluster, "claims that no caller received", ENDED_MAX, lost).await?;
            let waiter = self.user(cluster, topic_users);
            self.tasks.push(
                self.workload_node.spawn(async { waiter.await_events().await.unwrap_or(()) }),
            );
            self.ended(cluster).await?;
        }
        self.tasks.push(self.workload_node.spawn(self.user(cluster, topic_users).drain()));
        all_ended(cluster, &self.tasks, "the stages of the pipeline", ENDED_MAX).await?;
        let Scene { stages, dead_letters, .. } = &*self.scene;
        let releases = &cluster.plan().releases;
        let has_older = releases.members_lack_calls() || releases.clients_lack_calls();
        cluster.sim.oracle(|oracle| oracle.on_topics_over(stages, dead_letters, has_older));
        Ok(())
    }

    /// Starts the users. Every second topic user is a worker of the pipeline (see
    /// `workload/topic.rs`).
    fn work(&mut self, cluster: &Cluster, end: Nanos) {
        let WorkloadSpec { topic_users, queue_users, key_users, .. } = cluster.plan().workload;
        for number in 0..queue_users {
            let user = self.user(cluster, topic_users + number);
            self.tasks.push(match number {
                2 => self.workload_node.spawn(user.hold_and_return(end)),
                _ if number % 3 == 1 => self.workload_node.spawn(user.run_jobs(end)),
                _ => self.workload_node.spawn(user.use_queues(end)),
            });
        }
        for number in (0..cluster.plan().workload.sharers).filter(|_| topic_users > 0) {
            let user = self.user(cluster, topic_users + queue_users + 1 + number);
            self.tasks.push(self.workload_node.spawn(user.share(end)));
        }
        for number in 0..key_users {
            let user = KeyUser::new(&cluster.sim, cluster.plan(), number);
            self.tasks.push(self.workload_node.spawn(user.work(end)));
        }
        for number in 0..topic_users {
            let user = self.user(cluster, number);
            self.tasks.push(match number % 2 {
                0 => self.workload_node.spawn(user.work(end)),
                _ => self.workload_node.spawn(user.process(end)),
            });
        }
    }

    fn user(&self, cluster: &Cluster, number: usize) -> TopicUser {
        TopicUser::new(&cluster.sim, &self.scene, cluster.plan(), number)
    }
}

/// Waits until every client node is connected to every member. The members may have settled while a
/// client node still waits for a lost handshake.
pub(crate) async fn clients_linked(cluster: &Cluster) -> Result<(), Failure> {
    let sim = &cluster.sim;
    let end = sim.now() + nanos(ENDED_MAX);
    let (members, clients): (Vec<usize>, Vec<usize>) =
        sim.serving().into_iter().partition(|machine| *machine < sim.members);
    for client in clients {
        while !sim.oracle(|oracle| members.iter().all(|member| oracle.has_link(client, *member))) {
            if sim.now() > end {
                return Err(stuck(Stuck(format!("a client lacks a link: n{}", client + 1))));
            }
            cluster.pass(sim.now() + 100_000_000).await.map_err(broken)?;
        }
    }
    Ok(())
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
