//! The clients that poll keys through read caches.

use std::time::Duration;

use madsim::task::JoinHandle;

use super::wait::all_ended;
use super::{Run, Workload};
use crate::swarm::Failure;
use crate::workload::poller::Poller;

pub(super) struct Pollers {
    tasks: Vec<JoinHandle<()>>,
}

impl Workload for Pollers {
    fn start(run: &Run) -> Self {
        let count = if run.plan().pace.caches_reads { POLLERS } else { 0 };
        let start =
            |number| run.spawn(Poller::new(run.sim(), run.plan(), number).work(run.faults_end));
        Self { tasks: (0..count).map(start).collect() }
    }

    async fn ended(&self, run: &Run) -> Result<(), Failure> {
        if self.tasks.is_empty() {
            return Ok(());
        }
        all_ended(&run.cluster, &self.tasks, "polls", ENDED_MAX).await
    }
}

const POLLERS: usize = 4;
/// How long the clients may take to finish in a cluster that has settled.
const ENDED_MAX: Duration = Duration::from_secs(60);
