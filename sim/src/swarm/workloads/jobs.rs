//! The part of a run that concerns job queues. It does nothing in a plan without job users.

use std::sync::Arc;
use std::time::Duration;

use madsim::runtime::NodeHandle;
use madsim::task::JoinHandle;

use super::Failure;
use super::topic::clients_linked;
use super::transaction::all_ended;
use crate::cluster::Cluster;
use crate::lock;
use crate::workload::jobs::{JobUser, Scene};
use crate::world::clock::Nanos;
use crate::world::net::nanos;

/// The users of job queues in a run.
pub(crate) struct JobUsers {
    workload_node: NodeHandle,
    scene: Arc<Scene>,
    tasks: Vec<JoinHandle<()>>,
}

impl JobUsers {
    /// Starts the users, which work until `end`.
    pub(crate) fn start(cluster: &Cluster, workload_node: &NodeHandle, end: Nanos) -> Self {
        let scene = Arc::new(Scene::new(cluster.plan()));
        let mut all = Self { workload_node: workload_node.clone(), scene, tasks: Vec::new() };
        for machine in &cluster.sim.machines {
            lock(&machine.state).may_be_too_small = cluster.plan().may_outgrow_disks();
        }
        all.work(cluster, end);
        if cluster.plan().workload.job_load.is_heavy() && !all.tasks.is_empty() {
            let user = all.user(cluster, cluster.plan().workload.job_users);
            all.tasks.push(workload_node.spawn(user.fill_disks(end)));
        }
        all
    }

    /// Clears the queues of a heavy load, which must succeed however full the disks are.
    pub(crate) async fn make_room(&mut self, cluster: &Cluster) -> Result<(), Failure> {
        if self.tasks.is_empty() || !cluster.plan().workload.job_load.is_heavy() {
            return Ok(());
        }
        if cluster.plan().may_outgrow_disks() {
            enlarge_disks(cluster);
        }
        all_ended(cluster, &self.tasks, "SPACE: calls on full disks", ENDED_MAX).await?;
        self.tasks.push(self.workload_node.spawn(self.user(cluster, 0).clear_heavy_queues()));
        all_ended(cluster, &self.tasks, "SPACE: deletions", ENDED_MAX).await?;
        // A full member that has missed the deletions may have no room for a snapshot.
        enlarge_disks(cluster);
        Ok(())
    }

    /// Waits until all nodes are connected, the users have stopped, and no transaction is open.
    pub(crate) async fn ended(&self, cluster: &Cluster) -> Result<(), Failure> {
        if self.tasks.is_empty() {
            return Ok(());
        }
        clients_linked(cluster).await?;
        all_ended(cluster, &self.tasks, "calls on queues", ENDED_MAX).await
    }

    /// Runs the users once more in the healthy cluster, and then completes every job.
    pub(crate) async fn finish(mut self, cluster: &Cluster) -> Result<(), Failure> {
        if self.tasks.is_empty() {
            return Ok(());
        }
        self.work(cluster, cluster.sim.now() + nanos(QUIET_WORK));
        self.ended(cluster).await?;
        // A schedule adds jobs to every queue of its topic, so the first queue is drained again.
        for queue in self.scene.queues.iter().chain(self.scene.queues.first()) {
            self.tasks.push(self.workload_node.spawn(self.user(cluster, 0).drain(queue.clone())));
            all_ended(cluster, &self.tasks, "jobs", ENDED_MAX).await?;
        }
        self.tasks.push(self.workload_node.spawn(self.user(cluster, 0).run_paced_jobs()));
        self.ended(cluster).await?;
        let heartbeat = cluster.plan().timers.heartbeat;
        self.tasks.push(
            self.workload_node.spawn(self.user(cluster, 0).run_jobs_among_idle_workers(heartbeat)),
        );
        self.ended(cluster).await
    }

    fn work(&mut self, cluster: &Cluster, end: Nanos) {
        for number in 0..cluster.plan().workload.job_users {
            let user = self.user(cluster, number);
            self.tasks.push(match number {
                2 => self.workload_node.spawn(user.manage(end)),
                5 => self.workload_node.spawn(user.track(end)),
                _ if number % 3 == 0 => self.workload_node.spawn(user.produce(end)),
                _ => self.workload_node.spawn(user.work(end)),
            });
        }
    }

    fn user(&self, cluster: &Cluster, number: usize) -> JobUser {
        JobUser::new(&cluster.sim, &self.scene, cluster.plan(), number)
    }
}

/// Gives each disk room for two copies of all data.
fn enlarge_disks(cluster: &Cluster) {
    for machine in &cluster.sim.machines {
        let mut state = lock(&machine.state);
        state.added_bytes = 3 * cluster.plan().disk_bytes.unwrap_or(0);
        state.may_be_too_small = false;
    }
}

/// How long the users may take to finish once the faults have ended.
const ENDED_MAX: Duration = Duration::from_secs(120);
/// How long the users work in the healthy cluster.
const QUIET_WORK: Duration = Duration::from_secs(2);
