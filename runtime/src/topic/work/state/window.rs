//! Bounds the claim calls of a loop by its recent work. Waiting calls share the node's call table
//! with all other calls, so an idle loop makes one, however many slots it has.

use std::mem;
use std::time::Duration;

use ring_core::time::Instant;

pub(super) struct Window {
    /// The maximum number of claim calls in a lane.
    pub(super) size: usize,
    /// The end of the current period, unless the window has its smallest size.
    pub(super) shrinks_at: Option<Instant>,
    /// The claims received in the current period.
    claims: usize,
}

impl Window {
    pub(super) fn new(size: usize) -> Self {
        Self { size, shrinks_at: None, claims: 0 }
    }

    pub(super) fn on_claim(&mut self, now: Instant, slots: usize) {
        self.claims = self.claims.saturating_add(1);
        if self.size < slots {
            self.size = slots.min(self.size + GROWTH);
            self.shrinks_at.get_or_insert(now + PERIOD);
        }
    }

    /// Returns whether the window has shrunk.
    pub(super) fn on_timer(&mut self, now: Instant) -> bool {
        if self.shrinks_at.is_none_or(|at| now < at) {
            return false;
        }
        let size = self.size.min(1 + GROWTH * mem::take(&mut self.claims));
        self.shrinks_at = (size > 1).then(|| now + PERIOD);
        mem::replace(&mut self.size, size) > size
    }
}

/// The calls that each claim adds. With a backlog, the window quadruples in each round trip.
const GROWTH: usize = 3;
/// Only the claims of the last period count. It must exceed the time that a claim takes under load.
const PERIOD: Duration = Duration::from_secs(3);
