//! Time types. This crate has no clock of its own: the runtime or the simulator passes the time in.

use core::ops::{Add, Sub};
use core::time::Duration;

use serde::{Deserialize, Serialize};

/// A member's monotonic time in nanoseconds, supplied by the runtime or the simulator. Instants of
/// different members are not comparable.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct Instant(pub u64);

impl Instant {
    /// A time that never comes.
    pub const NEVER: Self = Self(u64::MAX);

    /// The time elapsed since `earlier`, or zero if `earlier` is later.
    #[must_use]
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Instant {
    type Output = Self;
    fn add(self, rhs: Duration) -> Self {
        Self(self.0.saturating_add(nanos(rhs)))
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;
    fn sub(self, rhs: Duration) -> Self {
        Self(self.0.saturating_sub(nanos(rhs)))
    }
}

pub(crate) const NANOS_PER_MS: u64 = 1_000_000;

/// Converts a duration to nanoseconds for entries and messages, saturating at 584 years.
#[must_use]
pub fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// A reading of a node's two clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub struct Now {
    /// Monotonic time: deadlines, elections, heartbeats.
    pub instant: Instant,
    /// Wall-clock time in milliseconds since 1970. It may jump in either direction. No
    /// lease or timeout depends on it.
    pub wall_ms: u64,
}
