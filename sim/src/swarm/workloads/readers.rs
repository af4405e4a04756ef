//! The drivers of core's readers.

use std::time::Duration;

use madsim::task::JoinHandle;

use super::wait::none_left;
use super::{Run, Workload};
use crate::swarm::Failure;
use crate::workload::reader::ReaderDriver;

pub(super) struct ReaderDrivers {
    tasks: Vec<JoinHandle<()>>,
}

impl Workload for ReaderDrivers {
    fn start(run: &Run) -> Self {
        let elections = super::semaphore::elections(run.plan());
        let drive = |number| {
            let driver = ReaderDriver::new(run.sim(), run.plan(), elections.clone(), number);
            run.spawn(driver.work(run.faults_end))
        };
        Self { tasks: (0..run.plan().workload.reader_drivers).map(drive).collect() }
    }

    /// A read that resumes ends only once it has caught up, so this wait checks its liveness.
    async fn ended(&self, run: &Run) -> Result<(), Failure> {
        let behind = || self.tasks.iter().position(|task| !task.is_finished());
        let left = || behind().map(|number| format!("driver {number} has not caught up"));
        none_left(&run.cluster, "readers", ENDED_MAX, left).await
    }
}

/// How long the readers may take to catch up in a cluster that has settled.
const ENDED_MAX: Duration = Duration::from_secs(60);
