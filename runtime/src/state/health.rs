//! Readiness and liveness. Core publishes the results of its periodic checks here, so that
//! a probe never waits for the core thread.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ring_core::node::Unready;
use ring_core::time::Instant;

use super::Shared;
use super::events::Phase;

/// The results of core's latest checks.
#[derive(Clone, Copy)]
pub(crate) struct Health {
    readiness: Result<(), Unready>,
    liveness: Result<(), Unready>,
    /// The time of the check. `None` while the data directory is being recovered.
    checked: Option<Instant>,
}

impl Health {
    pub(crate) const STARTING: Self =
        Self { readiness: Err(Unready::Starting), liveness: Ok(()), checked: None };

    /// Whether the last check is so old that the core thread must be stuck.
    fn is_stalled(&self, now: Instant, election_max: Duration) -> bool {
        let timeout = STALL_MIN.max(election_max * 4);
        self.checked.is_some_and(|at| now.since(at) > timeout)
    }
}

impl Shared {
    /// See [`crate::Node::readiness`].
    pub(crate) fn readiness(&self) -> Result<(), Unready> {
        self.liveness()?;
        if self.host.get().is_some_and(|host| host.has_lost_lock.load(Ordering::Relaxed)) {
            return Err(Unready::Stalled);
        }
        self.health.lock().readiness
    }

    /// See [`crate::Node::liveness`].
    pub(crate) fn liveness(&self) -> Result<(), Unready> {
        match &*self.events.phase().borrow() {
            Phase::Opening { .. } | Phase::Up => {}
            Phase::Halted(_) => return Err(Unready::Halted),
            Phase::Closed => return Err(Unready::Stopping),
        }
        let health = *self.health.lock();
        match health.is_stalled(self.clock.instant(), self.options.timers.election_max) {
            true => Err(Unready::Stalled),
            false => health.liveness,
        }
    }

    /// Publishes the results of core's checks. A node that is stopping stays unready.
    pub(crate) fn set_health(
        &self,
        now: Instant,
        readiness: Result<(), Unready>,
        liveness: Result<(), Unready>,
    ) {
        let mut health = self.health.lock();
        health.checked = Some(now);
        health.liveness = liveness;
        if health.readiness != Err(Unready::Stopping) {
            health.readiness = readiness;
        }
        drop(health); // A waker may run arbitrary code.
        self.events.on_health_changed();
    }

    /// Makes the node unready at the start of its shutdown.
    pub(crate) fn set_stopping(&self) {
        self.health.lock().readiness = Err(Unready::Stopping);
        self.events.on_health_changed();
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
        let checked = Health { checked: Some(start), ..Health::STARTING };
        assert!(!checked.is_stalled(start + secs(10), secs(1)));
        assert!(checked.is_stalled(start + secs(11), secs(1)));
        assert!(!checked.is_stalled(start + secs(11), secs(30)), "a client ticks less often");
        assert!(!Health::STARTING.is_stalled(start + secs(3600), secs(1)), "a long recovery");
    }
}
