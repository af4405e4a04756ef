//! The part of a run that concerns job queues. It does nothing in a plan without job users.

use std::sync::Arc;
use std::time::Duration;

use madsim::task::JoinHandle;

use super::wait::{all_ended, clients_linked};
use super::{Run, Workload};
use crate::lock;
use crate::plan::JobLoad;
use crate::swarm::Failure;
use crate::workload::jobs::{JobUser, Scene};
use crate::world::clock::Nanos;
use crate::world::net::nanos;

/// The users of job queues in a run.
pub(super) struct JobUsers {
    scene: Arc<Scene>,
    tasks: Vec<JoinHandle<()>>,
}

impl Workload for JobUsers {
    /// Starts the users, which work until the faults end.
    fn start(run: &Run) -> Self {
        let end = run.faults_end;
        let scene = Arc::new(Scene::new(run.plan()));
        let mut all = Self { scene, tasks: Vec::new() };
        for machine in &run.sim().machines {
            lock(&machine.state).may_be_too_small = run.plan().may_outgrow_disks();
        }
        all.work(run, end);
        if run.plan().workload.job_load.is_heavy() && !all.tasks.is_empty() {
            let user = all.user(run, run.plan().workload.job_users);
            all.tasks.push(run.spawn(user.fill_disks(end)));
        }
        all
    }

    /// Clears the queues of a heavy load, which must succeed however full the disks are.
    async fn before_recovery(&mut self, run: &Run) -> Result<(), Failure> {
        if self.tasks.is_empty() || !run.plan().workload.job_load.is_heavy() {
            return Ok(());
        }
        if run.plan().may_outgrow_disks() {
            run.cluster.enlarge_disks();
        }
        all_ended(&run.cluster, &self.tasks, "SPACE: calls on full disks", ENDED_MAX).await?;
        self.tasks.push(run.spawn(self.user(run, 0).clear_heavy_queues()));
        all_ended(&run.cluster, &self.tasks, "SPACE: deletions", ENDED_MAX).await?;
        // A full member that has missed the deletions may have no room for a snapshot.
        run.cluster.enlarge_disks();
        Ok(())
    }

    /// Waits until all nodes are connected, the users have stopped, and no transaction is open.
    async fn ended(&self, run: &Run) -> Result<(), Failure> {
        if self.tasks.is_empty() {
            return Ok(());
        }
        clients_linked(&run.cluster).await?;
        all_ended(&run.cluster, &self.tasks, "calls on queues", ENDED_MAX).await
    }

    /// Runs the users once more in the healthy cluster, and then completes every job.
    async fn finish(&mut self, run: &mut Run) -> Result<(), Failure> {
        if self.tasks.is_empty() {
            return Ok(());
        }
        self.work(run, run.sim().now() + nanos(QUIET_WORK));
        self.ended(run).await?;
        // A schedule adds jobs to every queue of its topic, so the first queue is drained again.
        for queue in self.scene.queues.iter().chain(self.scene.queues.first()) {
            self.tasks.push(run.spawn(self.user(run, 0).drain(queue.clone())));
            all_ended(&run.cluster, &self.tasks, "jobs", ENDED_MAX).await?;
        }
        self.tasks.push(run.spawn(self.user(run, 0).run_paced_jobs()));
        self.ended(run).await?;
        let heartbeat = run.plan().timers.heartbeat;
        self.tasks.push(run.spawn(self.user(run, 0).run_jobs_among_idle_workers(heartbeat)));
        self.ended(run).await
    }
}

impl JobUsers {
    fn work(&mut self, run: &Run, end: Nanos) {
        let takes = run.plan().workload.job_load == JobLoad::Takes;
        for number in 0..run.plan().workload.job_users {
            let user = self.user(run, number);
            self.tasks.push(match number {
                3.. if takes => run.spawn(user.take_from_queues(end)),
                2 => run.spawn(user.manage(end)),
                5 => run.spawn(user.track(end)),
                _ if number % 3 == 0 => run.spawn(user.produce(end)),
                _ => run.spawn(user.work(end)),
            });
        }
    }

    fn user(&self, run: &Run, number: usize) -> JobUser {
        JobUser::new(run.sim(), &self.scene, run.plan(), number)
    }
}

/// How long the users may take to finish once the faults have ended.
const ENDED_MAX: Duration = Duration::from_secs(120);
/// How long the users work in the healthy cluster.
const QUIET_WORK: Duration = Duration::from_secs(2);
