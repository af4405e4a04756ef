//! Starts the handlers of a turn's requests on their executors.
//!
//! Spawning a task costs more than a short handler. Many jobs for one executor therefore form a
//! *batch*, from which a few tasks take one job after another. A handler still delays no other
//! handler that the executor could run:
//!
//! 1. A task spawns its successor before it runs its first job. If a handler waits, or calls
//!    `block_in_place`, the successor continues with the batch.
//! 2. A handler that blocks its thread may also hold up that successor, because tokio keeps the
//!    newest task on the thread that spawned it. A batch therefore starts with at least one task
//!    for each of the executor's threads.

use std::sync::Arc;
use std::vec;

use tokio::runtime;

use super::handler::Job;
use crate::sys::locks::Mutex;

/// Starts the jobs, and leaves `jobs` empty.
pub(super) fn launch(jobs: &mut Vec<(runtime::Handle, Job)>) {
    while let Some((executor, _)) = jobs.first() {
        let (executor, count) = (executor.clone(), jobs.len());
        let threads = executor.metrics().num_workers();
        let own = jobs.extract_if(.., |(its, _)| its.id() == executor.id()).map(|(_, job)| job);
        if count <= 2 * threads {
            own.for_each(|job| drop(executor.spawn(job.run())));
            continue;
        }
        let mut all = Vec::with_capacity(count);
        all.extend(own);
        let tasks = all.len().div_ceil(TASK_JOBS_MAX).max(threads).min(all.len());
        let batch = Arc::new(Batch { executor, jobs: Mutex::new(all.into_iter()) });
        (0..tasks).for_each(|_| batch.spawn());
    }
}

/// The jobs that no task has taken yet.
struct Batch {
    executor: runtime::Handle,
    jobs: Mutex<vec::IntoIter<Job>>,
}

impl Batch {
    fn spawn(self: &Arc<Self>) {
        let batch = Arc::clone(self);
        self.executor.spawn(async move {
            for done in 0..TASK_JOBS_MAX {
                let Some((job, has_more)) = batch.take() else { return };
                if done == 0 && has_more {
                    batch.spawn();
                }
                job.run().await;
            }
        });
    }

    /// Takes the next job, and reports whether more remain.
    fn take(&self) -> Option<(Job, bool)> {
        let mut jobs = self.jobs.lock();
        let job = jobs.next()?;
        let has_more = jobs.len() > 0;
        if !has_more {
            // A handler that runs for long keeps the batch alive, so free the memory now.
            *jobs = vec::IntoIter::default();
        }
        Some((job, has_more))
    }
}

/// The number of jobs after which a task ends, so that the executor's other tasks can run.
const TASK_JOBS_MAX: usize = 32;
