//! Idle workers on every node, for `oracle/job_cost.rs`.

use std::time::Duration;

use ring_core::ids::len_u64;
use ring_core::shard::topic::job::command::JobCommand;

use super::{JobUser, plain};
use crate::world::net::nanos;

impl JobUser {
    /// Adds single jobs in the otherwise idle cluster, and has the oracle check what they cost.
    pub(crate) async fn run_jobs_among_idle_workers(mut self, heartbeat: Duration) {
        let queue = self.scene.paced.clone();
        let homes = self.sim.serving();
        // With a write, each node opens its session and learns the leader.
        for &home in &homes {
            self.home = home;
            let settings = Box::default();
            self.write(&queue, JobCommand::Configure { settings, paused: None, creates: true })
                .await;
        }
        let pause = 12 * self.scene.round_trip + heartbeat;
        for _ in 0..JOBS {
            let start =
                |&home: &usize| madsim::task::spawn(Self { home, ..self.fork() }.idle(2 * pause));
            let workers: Vec<_> = homes.iter().map(start).collect();
            self.sim.time.sleep(pause).await;

            self.sim.oracle(|oracle| oracle.job_costs.begin(&queue.topic));
            let jobs = vec![plain(self.unique(0))];
            self.write(&queue, JobCommand::Add { jobs, dedupe: None }).await;
            for worker in workers {
                worker.await.expect("a client that panics ends the run");
            }
            self.sim.oracle(|oracle| oracle.job_costs.end());
        }
        // The wake-up and the `Take` may each pass a gateway, before the write begins.
        let heartbeats = nanos(3 * self.scene.round_trip) / nanos(heartbeat);
        self.sim.check(|oracle| oracle.job_costs.check(len_u64(homes.len()), heartbeats));
    }

    async fn idle(self, wait: Duration) {
        if let Some(delivery) = self.take(&self.scene.paced, 0, wait).await {
            self.complete(&self.scene.paced, &delivery).await;
        }
    }
}

const JOBS: usize = 3;
