//! *Real time*: shard time plus the time that the shard has missed without a leader. TTLs and
//! deduplication windows count it. All else keeps shard time, so that no wrong wall clock can end a
//! lock or delete records.
//!
//! 1. Only the first data entry of a term adds missed time: the amount by which its wall clock is
//!    ahead of the latest wall time. Under one leader, a jump of the wall clock changes nothing.
//! 2. The latest wall time is the greatest that any entry has carried, advanced by the shard time
//!    since then. A clock that is ahead is therefore credited once. Without that advance, it would
//!    be credited again with the time for which others have led, whenever it leads again.
//! 3. A latest wall time that is over a day ahead of an entry is reset, without credit. One clock
//!    far in the future would otherwise hide all stops until then.
//! 4. Either of the two clocks may be the wrong one, so from format 12 on each reset adds its
//!    distance to the *setback*. A clock that regains all but a day of the setback ends it, and is
//!    credited nothing. Meanwhile any other stop is credited up to a day, and the time that is not
//!    credited shortens the setback.
//! 5. A restored shard keeps its latest wall time, so the time since its backup counts as a stop.
//!    With a setback it has no date that it could trust, and its TTLs keep their remaining time.
//!
//! # Limits
//!
//! After a clock was ahead by less than a day, stops that total its error are not counted. After
//! one that was further ahead, a stop counts at most a day. Two different clocks that are both over
//! a day behind cost up to a day at each takeover. Before format 12, clocks that differ by more
//! than a day cost their difference each time that the leadership moves to the one that is ahead.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::state::State;
use super::ttl::LIFE_MAX;
use crate::encoding::{self, Undecodable, encode};
use crate::format;
use crate::ids::Term;
use crate::time::NANOS_PER_MS;

/// The part of a shard's metadata that format 11 adds. Times are in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Clock {
    missed: u64,
    /// The latest wall time, or 0 if it is unset.
    latest: u64,
    /// The term of the last data entry.
    term: Term,
    /// The distance from `latest` to the time that resets have given up. It is 0 or over a day, and
    /// follows the other fields from format 12 on.
    #[serde(skip)]
    setback: u64,
}

impl Clock {
    /// The clock of a shard without entries, whose real time stands for this wall time.
    pub(super) fn at(latest: u64) -> Self {
        Self { latest, ..Self::default() }
    }

    /// Decodes the stored form of a format, and returns the bytes that follow it.
    pub(super) fn take(version: u8, bytes: &[u8]) -> Result<(Self, &[u8]), Undecodable> {
        if version < format::REAL_TIME {
            return Ok((Self::default(), bytes));
        }
        let (clock, rest) = encoding::take_from_bytes(bytes)?;
        if version < format::SETBACK {
            return Ok((clock, rest));
        }
        encoding::take_from_bytes(rest).map(|(setback, rest)| (Self { setback, ..clock }, rest))
    }

    /// Encodes `head`, followed by the stored form of a format.
    pub(super) fn encode_after(self, head: &impl Serialize, version: u8) -> Vec<u8> {
        match version {
            format::SETBACK.. => encode(&(head, self, self.setback)),
            format::REAL_TIME.. => encode(&(head, self)),
            _ => encode(head),
        }
    }

    /// The distance from shard time to real time.
    pub(super) fn missed(self) -> u64 {
        self.missed
    }

    /// Accounts for a data entry, which has advanced shard time by `elapsed`. A `wall_ms` of 0
    /// means that its leader has no clock.
    pub(super) fn advance(&mut self, version: u8, term: Term, elapsed: u64, wall_ms: u64) {
        let wall = wall_ms.saturating_mul(NANOS_PER_MS);
        let is_new_leader = core::mem::replace(&mut self.term, term) != term;
        if self.latest == 0 {
            self.latest = wall;
            return;
        }
        let expected = self.latest.saturating_add(elapsed - elapsed / DRIFT_DIVISOR);
        let gap = wall.saturating_sub(expected);
        let is_far_ahead = wall != 0 && expected > wall.saturating_add(LEAD_MAX);
        self.latest = if is_far_ahead { wall } else { expected.max(wall) };
        let mut credit = if is_new_leader { gap.min(LIFE_MAX) } else { 0 };
        if is_far_ahead && version >= format::SETBACK {
            self.setback = self.setback.saturating_add(expected - wall);
        } else if self.setback != 0 && gap >= self.setback.saturating_sub(LEAD_MAX) {
            self.latest = self.latest.max(expected.saturating_add(self.setback));
            (self.setback, credit) = (0, 0);
        } else if self.setback != 0 {
            credit = credit.min(LEAD_MAX);
            self.setback -= gap - credit;
        }
        self.missed = self.missed.saturating_add(credit).min(MISSED_MAX);
    }

    /// The time from the last entry until this wall time, or 0 if it is unknown.
    pub(super) fn time_until(self, wall_ms: u64) -> u64 {
        if self.latest == 0 {
            return 0;
        }
        wall_ms.saturating_mul(NANOS_PER_MS).saturating_sub(self.latest)
    }

    /// The wall time of the last entry's real time, unless that is unknown or in doubt.
    pub(super) fn date(self) -> Option<u64> {
        (self.latest != 0 && self.setback == 0).then_some(self.latest)
    }

    /// Prepares for the first entry of a restored shard, by rule 5.
    pub(super) fn restart(&mut self) {
        *self = Self { missed: self.missed, latest: self.date().unwrap_or(0), ..Self::default() };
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

/// The latest wall time advances by this fraction less than shard time. A monotonic clock that runs
/// fast would otherwise build up a lead, which would hide later stops.
const DRIFT_DIVISOR: u64 = 1000;
/// One day.
const LEAD_MAX: u64 = 24 * 3600 * 1_000_000_000;
/// Leaves room for deadlines, whatever the clocks have claimed.
const MISSED_MAX: u64 = 1 << 63;
