//! What the C library needs to run on simulated hosts. It has no stability guarantee.

#![allow(clippy::missing_errors_doc, reason = "the types describe their errors")]

use std::sync::Arc;

pub use super::run::{Fault, HostState, Run, SCENARIO};
pub use super::series::{Series, Settings};
pub use crate::sys::time::{now, sleep, timeout};
pub use crate::sys::watched::Watched;
use crate::sys::world;
pub use crate::sys::world::is_active;
use crate::sys::world::lane::{Lane, Role};

/// A task of the current process, in place of a thread. Dropping this value cancels it.
pub struct Task(Option<Arc<Lane>>);

impl Task {
    /// Starts a task. It is dropped at once if no simulated process is running.
    pub fn spawn(task: impl Future<Output = ()> + Send + 'static) -> Self {
        let lane = world::current().and_then(|process| process.add_lane(Role::Library).ok());
        if let Some(lane) = &lane {
            let own = Arc::clone(lane);
            lane.spawn(async move {
                task.await;
                own.end();
            });
        }
        Self(lane)
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.iter().for_each(|lane| lane.end());
    }
}

impl std::fmt::Debug for Task {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Task").finish_non_exhaustive()
    }
}

/// Makes this thread's [`Run::advance`] return after the current millisecond.
pub fn interrupt() {
    if let Some(process) = world::current() {
        process.world.lock().is_interrupted = true;
    }
}

/// Fails the run of this thread, if there is one.
pub fn fail(text: &str) {
    if let Some(process) = world::current() {
        process.fail(text.to_owned());
    }
}

/// The virtual time and the process that this thread is running, for log output.
#[must_use]
pub fn place() -> Option<String> {
    world::current().map(|it| format!("{:.3} s on {}", it.elapsed().as_secs_f64(), it.name()))
}
