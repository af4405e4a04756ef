//! What a member knows of other members' wall clocks, and their median.

use alloc::vec::Vec;

use super::{ROUND_TRIP_MAX_MS, TOLERANCE_MS};
use crate::ordered::Order as _;
use crate::time::{Instant, NANOS_PER_MS, Now};
use crate::wire::clock::ClockResponse;

/// A wall clock, as the milliseconds by which it is ahead of this member's monotonic clock.
pub(super) type Offset = i128;

/// The bounds of a peer's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Reading {
    earliest: Offset,
    latest: Offset,
}

impl Reading {
    /// The reading that contains every clock.
    pub(super) const AGREES: Self = Self { earliest: Offset::MIN, latest: Offset::MAX };

    /// The reading of a response that has arrived at `now`.
    pub(super) fn of(ClockResponse { requested_at, wall_ms }: ClockResponse, now: Instant) -> Self {
        let read_at = |instant| offset_of(Now { instant, wall_ms });
        match wall_ms {
            0 => Self::AGREES,
            _ => Self { earliest: read_at(now), latest: read_at(requested_at) },
        }
    }

    pub(super) fn exact(clock: Offset) -> Self {
        Self { earliest: clock, latest: clock }
    }

    /// Whether the two clocks may be within the tolerance of each other.
    pub(super) fn is_near(self, other: Self) -> bool {
        self.earliest.max(other.earliest)
            <= self.latest.min(other.latest).saturating_add(TOLERANCE_MS)
    }

    /// What is known after a newer reading of the same clock.
    pub(super) fn updated(self, new: Self) -> Self {
        if !new.is_slow() {
            return new;
        }
        let moved = |bound: Offset| bound.clamp(new.earliest, new.latest);
        Self { earliest: moved(self.earliest), latest: moved(self.latest) }
    }

    fn is_slow(self) -> bool {
        self != Self::AGREES && self.latest - self.earliest > ROUND_TRIP_MAX_MS
    }
}

/// The lower median of some readings and this member's clock, whatever that shows. It is this
/// member's clock between the bounds, and otherwise another's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Median {
    bounds: Reading,
    /// The median if this member's clock is the latest. It is a lower bound, so that a slow
    /// response makes nothing due early.
    if_ahead: Offset,
}

impl Median {
    /// Returns `None` without a reading.
    pub(super) fn of(mut readings: Vec<Reading>) -> Option<Self> {
        if readings.is_empty() {
            return None;
        }
        // Two others suffice against one wrong clock, and a slow reading could only blur them.
        if readings.iter().filter(|it| !it.is_slow()).count() >= 2 {
            readings.retain(|it| !it.is_slow());
        }
        readings.push(Reading::AGREES);
        let median = |bound: fn(&Reading) -> Offset| {
            let mut bounds: Vec<Offset> = readings.iter().map(bound).collect();
            bounds.order();
            bounds[(bounds.len() - 1) / 2]
        };
        Some(Self {
            bounds: Reading { earliest: median(|it| it.earliest), latest: median(|it| it.latest) },
            if_ahead: median(|it| if *it == Reading::AGREES { it.latest } else { it.earliest }),
        })
    }

    /// The clock that replaces `own`, if that is wrong.
    pub(super) fn replace(self, own: Offset) -> Option<Offset> {
        if own - TOLERANCE_MS > self.bounds.latest {
            return Some(self.if_ahead);
        }
        (own + TOLERANCE_MS < self.bounds.earliest).then_some(self.bounds.earliest)
    }
}

pub(super) fn offset_of(now: Now) -> Offset {
    Offset::from(now.wall_ms) - Offset::from(now.instant.0 / NANOS_PER_MS)
}

/// The time that a clock shows at `now`. It is never 0, which stands for no clock.
pub(super) fn wall_ms(clock: Offset, now: Instant) -> u64 {
    u64::try_from((clock + Offset::from(now.0 / NANOS_PER_MS)).max(1)).unwrap_or(u64::MAX)
}
