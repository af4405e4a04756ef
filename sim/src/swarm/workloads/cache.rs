//! The clients that use partitions as caches.

use std::time::Duration;

use madsim::task::JoinHandle;

use super::wait::{all_ended, clients_linked};
use super::{Run, Workload};
use crate::swarm::Failure;
use crate::workload::cache::CacheUser;
use crate::world::clock::Nanos;
use crate::world::net::nanos;

pub(super) struct CacheUsers {
    tasks: Vec<JoinHandle<()>>,
}

impl Workload for CacheUsers {
    fn start(run: &Run) -> Self {
        Self { tasks: work(run, run.faults_end) }
    }

    async fn ended(&self, run: &Run) -> Result<(), Failure> {
        if self.tasks.is_empty() {
            return Ok(());
        }
        clients_linked(&run.cluster).await?;
        all_ended(&run.cluster, &self.tasks, "calls on caches", ENDED_MAX).await
    }

    /// Runs the clients once more in the healthy cluster, and then checks the budgets.
    async fn finish(&mut self, run: &mut Run) -> Result<(), Failure> {
        if self.tasks.is_empty() {
            return Ok(());
        }
        self.tasks = work(run, run.sim().now() + nanos(QUIET_WORK));
        self.ended(run).await?;
        let auditor = CacheUser::new(run.sim(), run.plan(), self.tasks.len());
        self.tasks = vec![run.spawn(auditor.audit())];
        all_ended(&run.cluster, &self.tasks, "evictions", ENDED_MAX).await
    }
}

fn work(run: &Run, end: Nanos) -> Vec<JoinHandle<()>> {
    let start = |number| run.spawn(CacheUser::new(run.sim(), run.plan(), number).work(end));
    (0..run.plan().workload.cache_users).map(start).collect()
}

/// How long the clients may take to finish in a cluster that has settled.
const ENDED_MAX: Duration = Duration::from_secs(60);
/// How long the clients work in the healthy cluster.
const QUIET_WORK: Duration = Duration::from_secs(2);
