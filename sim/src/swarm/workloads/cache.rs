//! The clients that use partitions as caches.

use std::sync::Arc;
use std::time::Duration;

use madsim::task::JoinHandle;

use super::wait::{all_ended, clients_linked};
use super::{Run, Workload};
use crate::swarm::Failure;
use crate::workload::cache::CacheUser;
use crate::workload::cache::flood::Flooder;
use crate::world::Sim;
use crate::world::clock::Nanos;
use crate::world::net::nanos;

pub(super) struct CacheUsers {
    tasks: Vec<JoinHandle<()>>,
}

impl Workload for CacheUsers {
    fn start(run: &Run) -> Self {
        let mut tasks = work(run, run.faults_end);
        tasks.extend(flooder(run).map(|flooder| run.spawn(flooder.work(run.faults_end))));
        Self { tasks }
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
        if let Some(flooder) = flooder(run) {
            self.tasks =
                vec![run.spawn(flooder.clear()), run.spawn(has_room(Arc::clone(run.sim())))];
            all_ended(&run.cluster, &self.tasks, "waits for room for caches", ENDED_MAX).await?;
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

fn flooder(run: &Run) -> Option<Flooder> {
    let number = run.plan().workload.cache_users + 1;
    Flooder::new(CacheUser::new(run.sim(), run.plan(), number), run.plan())
}

/// Ends once every leader knows that the disks have room for evictable writes.
async fn has_room(sim: Arc<Sim>) {
    while sim.oracle(|oracle| oracle.may_refuse_evictables_since(sim.now())) {
        sim.time.sleep(Duration::from_millis(100)).await;
    }
}

/// How long the clients may take to finish in a cluster that has settled.
const ENDED_MAX: Duration = Duration::from_secs(60);
/// How long the clients work in the healthy cluster.
const QUIET_WORK: Duration = Duration::from_secs(2);
