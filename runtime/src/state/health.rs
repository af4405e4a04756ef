//! The phase, readiness and liveness. Core publishes the results of its periodic checks here, so
//! that a probe never waits for the core thread.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ring_core::node::Unready;
use ring_core::time::Instant;
use tokio::sync::Notify;

use super::events::Phase;
use crate::sys::clock::Clock;
use crate::sys::locks::Mutex;
use crate::sys::watched::{self, Watched};

/// A node's health. It exists before the data directory is recovered.
pub(crate) struct Health {
    pub(super) phase: Watched<Phase>,
    checks: Mutex<Checks>,
    /// Set on a shared member whose files were removed or replaced, and on its clients.
    has_lost_directory: AtomicBool,
    changed: Notify,
    clock: Clock,
    election_max: Duration,
}

impl Health {
    pub(super) fn new(clock: Clock, election_max: Duration) -> Self {
        Self {
            phase: Watched::new(Phase::Opening { refused: None }),
            checks: Mutex::new(Checks::STARTING),
            has_lost_directory: AtomicBool::new(false),
            changed: Notify::new(),
            clock,
            election_max,
        }
    }

    /// See [`crate::Node::readiness`].
    pub(crate) fn readiness(&self) -> Result<(), Unready> {
        self.liveness()?;
        if self.has_lost_directory.load(Ordering::Relaxed) {
            return Err(Unready::Stalled);
        }
        self.checks.lock().readiness
    }

    /// See [`crate::Node::liveness`].
    pub(crate) fn liveness(&self) -> Result<(), Unready> {
        match &*self.phase.borrow() {
            Phase::Opening { .. } | Phase::Up => {}
            Phase::Halted(_) => return Err(Unready::Halted),
            Phase::Closed => return Err(Unready::Stopping),
        }
        let checks = *self.checks.lock();
        match checks.is_stalled(self.clock.instant(), self.election_max) {
            true => Err(Unready::Stalled),
            false => checks.liveness,
        }
    }

    /// Publishes the results of core's checks. A node that is stopping stays unready.
    pub(crate) fn set_checks(
        &self,
        now: Instant,
        readiness: Result<(), Unready>,
        liveness: Result<(), Unready>,
    ) {
        let mut checks = self.checks.lock();
        checks.checked = Some(now);
        checks.liveness = liveness;
        if checks.readiness != Err(Unready::Stopping) {
            checks.readiness = readiness;
        }
        drop(checks); // A waker may run arbitrary code.
        self.notify();
    }

    /// Makes the node unready at the start of its shutdown.
    pub(crate) fn set_stopping(&self) {
        self.checks.lock().readiness = Err(Unready::Stopping);
        self.notify();
    }

    pub(crate) fn set_lost_directory(&self, is_lost: bool) {
        self.has_lost_directory.store(is_lost, Ordering::Relaxed);
    }

    /// Waits until `check` returns a result. It runs after each of core's health checks, when a
    /// majority connects, and when the node stops.
    pub(crate) async fn until<R>(&self, check: impl Fn() -> Option<R>) -> R {
        watched::until(&self.changed, check).await
    }

    pub(super) fn notify(&self) {
        self.changed.notify_waiters();
    }
}

/// The results of core's latest checks.
#[derive(Clone, Copy)]
struct Checks {
    readiness: Result<(), Unready>,
    liveness: Result<(), Unready>,
    /// The time of the check. `None` while the data directory is being recovered.
    checked: Option<Instant>,
}

impl Checks {
    const STARTING: Self =
        Self { readiness: Err(Unready::Starting), liveness: Ok(()), checked: None };

    /// Whether the last check is so old that the core thread must be stuck.
    fn is_stalled(&self, now: Instant, election_max: Duration) -> bool {
        let timeout = STALL_MIN.max(election_max * 4);
        self.checked.is_some_and(|at| now.since(at) > timeout)
    }
}

/// The minimum time without a check after which core counts as stalled. This time is long, because
/// a supervisor restarts a process that fails its liveness check.
const STALL_MIN: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_silence_of_a_running_core_is_a_stall() {
        let (start, secs) = (Instant(0), Duration::from_secs);
        let checked = Checks { checked: Some(start), ..Checks::STARTING };
        assert!(!checked.is_stalled(start + secs(10), secs(1)));
        assert!(checked.is_stalled(start + secs(11), secs(1)));
        assert!(!checked.is_stalled(start + secs(11), secs(30)), "a client ticks less often");
        assert!(!Checks::STARTING.is_stalled(start + secs(3600), secs(1)), "a long recovery");
    }
}
