//! *Real time*: shard time plus the time that the shard has missed without a leader. TTLs and
//! deduplication windows count it. All else keeps shard time, so that no wrong wall clock can end a
//! lock or delete records.
//!
//! 1. Only the first data entry of a term adds missed time: the amount by which its wall clock is
//!    ahead of the latest wall time. Under one leader, a jump of the wall clock changes nothing.
//! 2. The latest wall time is the greatest that any entry has carried, advanced by the shard time
//!    since then. A clock that is ahead is therefore credited once. Without that advance, it would
//!    be credited again with the time for which others have led, whenever it leads again.
//! 3. A latest wall time that is over a day ahead of an entry is reset, without credit.
//!
//! # Limits
//!
//! After a clock was ahead, stops that total its error are not counted. Clocks that differ by more
//! than a day cost their difference each time that the leadership moves to the one that is ahead.

use serde::{Deserialize, Serialize};

use super::state::State;
use super::ttl::LIFE_MAX;
use crate::format;
use crate::ids::Term;

/// The part of a shard's metadata that format 11 adds. Times are in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Clock {
    missed: u64,
    /// The latest wall time, or 0 if it is unset.
    latest: u64,
    /// The term of the last data entry.
    term: Term,
}

impl Clock {
    /// The distance from shard time to real time.
    pub(super) fn missed(self) -> u64 {
        self.missed
    }

    /// Accounts for a data entry, which has advanced shard time by `elapsed`. A `wall_ms` of 0
    /// means that its leader has no clock.
    pub(super) fn advance(&mut self, term: Term, elapsed: u64, wall_ms: u64) {
        let wall = wall_ms.saturating_mul(NANOS_PER_MS);
        let is_new_leader = core::mem::replace(&mut self.term, term) != term;
        if self.latest == 0 {
            self.latest = wall;
            return;
        }
        let expected = self.latest.saturating_add(elapsed - elapsed / DRIFT_DIVISOR);
        if is_new_leader {
            let gap = wall.saturating_sub(expected).min(LIFE_MAX);
            self.missed = self.missed.saturating_add(gap).min(MISSED_MAX);
        }
        let is_far_ahead = wall != 0 && expected > wall.saturating_add(LEAD_MAX);
        self.latest = if is_far_ahead { wall } else { expected.max(wall) };
    }

    /// The time from the last entry until this wall time, or 0 if it is unknown.
    pub(super) fn time_until(self, wall_ms: u64) -> u64 {
        if self.latest == 0 {
            return 0;
        }
        wall_ms.saturating_mul(NANOS_PER_MS).saturating_sub(self.latest)
    }

    /// Unsets the latest wall time, so that a restored shard keeps its remaining TTLs.
    pub(super) fn restart(&mut self) {
        *self = Self { missed: self.missed, ..Self::default() };
    }
}

impl State {
    /// The real time of the last entry.
    pub(super) fn real_time(&self) -> u64 {
        self.meta.real_time()
    }

    /// Whether the current leader has yet to record the gap before its term.
    pub(super) fn lacks_missed_time(&self) -> bool {
        self.meta.clock.term != self.meta.term && self.meta.version >= format::REAL_TIME
    }

    /// Whether a TTL or a deduplication window depends on a gap that the current leader has not
    /// recorded yet. That leader must write an entry at once.
    pub(super) fn awaits_missed_time(&self) -> bool {
        self.lacks_missed_time()
            && (self.endings.first_ttl().is_some() || self.topics.dedupe_due().is_some())
    }
}

// These values are frozen, because they determine when keys expire.

const NANOS_PER_MS: u64 = 1_000_000;
/// The latest wall time advances by this fraction less than shard time. A monotonic clock that runs
/// fast would otherwise build up a lead, which would hide later stops.
const DRIFT_DIVISOR: u64 = 1000;
/// One day.
const LEAD_MAX: u64 = 24 * 3600 * 1_000_000_000;
/// Leaves room for deadlines, whatever the clocks have claimed.
const MISSED_MAX: u64 = 1 << 63;
