//! Estimates the clocks by which a shard expires keys, from the readings in its responses.
//!
//! A reading was taken between the start and the end of its call. Counted from the end, it is a
//! lower bound, so no delay can hide a key early. Counted from the start, the leader's reading is
//! an upper bound too. The estimate runs with this node's monotonic clock, and each reading moves
//! it only as far as its bounds require. A new term begins at its lower bound. This node's wall
//! clock is not used.

use core::time::Duration;

use crate::ids::Term;
use crate::shard::expiries::{KeyEnd, ShardClocks};
use crate::time::{Instant, NANOS_PER_MS};

/// An estimate of a shard's clocks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    /// The term to which `real` belongs.
    term: Term,
    real: Offset,
    wall: Offset,
    /// From when `wall` counts. A follower's may be wrong, so the leader gets time to replace it.
    wall_from: Instant,
}

/// The nanoseconds by which a clock is ahead of this node's monotonic clock.
type Offset = i128;

impl Clock {
    /// Begins with a reading that has just arrived.
    pub(super) fn new(reading: ShardClocks, now: Instant) -> Self {
        let (real, wall) = offsets(reading, now);
        let wall_from = if reading.is_leader { now } else { now + FOLLOWER_DELAY };
        Self { term: reading.term, real, wall, wall_from }
    }

    pub(super) fn term(self) -> Term {
        self.term
    }

    /// Adds the reading of a call that began at `sent`, and has just ended.
    pub(super) fn on_reading(&mut self, reading: ShardClocks, sent: Instant, now: Instant) {
        if reading.term < self.term {
            return;
        }
        let (real_min, wall_min) = offsets(reading, now);
        let (real_max, wall_max) = offsets(reading, sent.min(now));
        if reading.lacks_missed_time {
            // A lower estimate would revive keys that the leader is about to remove.
            self.real = self.real.max(real_min);
        } else if reading.term > self.term {
            // The shard may not have counted the time without a leader.
            (self.term, self.real) = (reading.term, real_min);
        } else if reading.is_leader {
            self.real = self.real.clamp(real_min, real_max);
        } else {
            self.real = self.real.max(real_min);
        }
        if reading.is_leader {
            self.wall = self.wall.clamp(wall_min, wall_max);
            self.wall_from = self.wall_from.min(now);
        }
    }

    /// The latest time that has come at `now`, for each clock that has one.
    pub(super) fn reached(self, now: Instant) -> impl Iterator<Item = KeyEnd> {
        let wall = self.wall_ms(now).map(KeyEnd::WallClock);
        self.real_time(now).map(KeyEnd::RealTime).into_iter().chain(wall)
    }

    pub(super) fn has_reached(self, end: KeyEnd, now: Instant) -> bool {
        match end {
            KeyEnd::RealTime(time) => Some(time) <= self.real_time(now),
            KeyEnd::WallClock(ms) => Some(ms) <= self.wall_ms(now),
            KeyEnd::Ephemeral => false,
        }
    }

    fn real_time(self, now: Instant) -> Option<u64> {
        saturated(i128::from(now.0) + self.real)
    }

    fn wall_ms(self, now: Instant) -> Option<u64> {
        saturated((i128::from(now.0) + self.wall) / i128::from(NANOS_PER_MS))
            .filter(|_| now >= self.wall_from)
    }
}

/// The offsets of the real time and of the wall clock, if the reading was taken at `at`.
fn offsets(reading: ShardClocks, at: Instant) -> (Offset, Offset) {
    let at = i128::from(at.0);
    (
        i128::from(reading.real_time) - at,
        i128::from(reading.wall_ms) * i128::from(NANOS_PER_MS) - at,
    )
}

/// Returns `None` for a time before the clock's start.
fn saturated(time: i128) -> Option<u64> {
    u64::try_from(time.min(u64::MAX.into())).ok()
}

const FOLLOWER_DELAY: Duration = Duration::from_secs(1);
