//! The clocks of one member.

use std::time::{SystemTime, UNIX_EPOCH};

use ring_core::time::{Instant, Now, nanos};

use crate::sys::platform;
use crate::sys::world::{self, Process};

/// The wall clock, and monotonic time since this value was created.
///
/// Where the system supports it, the monotonic clock keeps running during suspend, so that a
/// resumed member knows that its peers have declared it dead. The clock does not count time during
/// which a hypervisor pauses the machine. Such a pause cannot affect the safety of elections or
/// linearizable reads, but a lease holder may then consider an expired lease valid.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    origin: u64,
    /// Set on a simulated host.
    process: Option<Process>,
}

impl Clock {
    pub(crate) fn start() -> Self {
        let clock = Self { origin: 0, process: world::current() };
        Self { origin: clock.instant().0, ..clock }
    }

    /// Reads both clocks.
    pub(crate) fn now(&self) -> Now {
        Now { instant: self.instant(), wall_ms: self.wall_ms() }
    }

    /// Reads the wall clock, in milliseconds since 1970.
    pub(crate) fn wall_ms(&self) -> u64 {
        if let Some(process) = &self.process {
            return process.wall_ms();
        }
        let wall = SystemTime::now().duration_since(UNIX_EPOCH);
        wall.map_or(0, |d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX))
    }

    /// Reads the monotonic clock.
    pub(crate) fn instant(&self) -> Instant {
        let now = self.process.as_ref().map_or_else(raw, |process| nanos(process.elapsed()));
        Instant(now.saturating_sub(self.origin))
    }
}

/// Nanoseconds since some fixed moment.
fn raw() -> u64 {
    let t = rustix::time::clock_gettime(platform::CLOCK);
    let (s, ns) = (u64::try_from(t.tv_sec), u64::try_from(t.tv_nsec));
    s.unwrap_or(0).saturating_mul(1_000_000_000) + ns.unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_begins_at_zero_and_rises() {
        let clock = Clock::start();
        let a = clock.now();
        let b = clock.instant();
        assert!(a.instant <= b);
        assert!(b.0 < 60_000_000_000, "{b:?}");
        assert!(a.wall_ms > 1_600_000_000_000);
    }
}
