//! Bounds the share of a loop's time that *suspects* take, which are the claims that run alone.
//!
//! Time in isolation is a debt, which time outside it repays. A debt of `DEBT_MAX` starts a
//! *recess*, in which the loop defers suspects and runs other claims. A recess ends early if there
//! are none.

use std::time::Duration;

use ring_core::time::Instant;

pub(super) struct Budget {
    /// When the latest isolation began.
    since: Instant,
    /// When the debt of all finished isolations is repaid.
    repaid_at: Instant,
    /// How long a suspect waits for the other handlers to end.
    wait_max: Duration,
    recess: Option<Recess>,
}

struct Recess {
    /// The time by which a suspect is deferred.
    delay: Duration,
    /// When the recess began, or last had an ordinary claim.
    used_at: Instant,
}

impl Budget {
    pub(super) fn new() -> Self {
        Self { since: Instant(0), repaid_at: Instant(0), wait_max: DEBT_MAX, recess: None }
    }

    /// The time by which a new suspect must be deferred, if any. `is_busy` is whether a handler
    /// runs.
    pub(super) fn delay(&self, now: Instant, is_busy: bool) -> Option<Duration> {
        let Recess { delay, used_at } = *self.recess.as_ref()?;
        (now < self.repaid_at && (is_busy || now < used_at + delay)).then_some(delay)
    }

    pub(super) fn on_ordinary_claim(&mut self, now: Instant) {
        if let Some(recess) = &mut self.recess {
            recess.used_at = now;
        }
    }

    /// Begins an isolation. Returns when its suspect stops waiting for other handlers.
    pub(super) fn begin(&mut self, now: Instant) -> Instant {
        self.end_recess(now);
        self.since = now;
        now + self.wait_max
    }

    pub(super) fn on_alone(&mut self, now: Instant) {
        self.wait_max = DEBT_MAX.max(2 * now.since(self.since)).max(self.wait_max / 2);
    }

    /// Ends an isolation. Returns whether a recess begins.
    pub(super) fn end(&mut self, now: Instant) -> bool {
        let debt = self.repaid_at.since(self.since) + now.since(self.since);
        self.repaid_at = now + debt;
        if debt >= DEBT_MAX {
            self.begin_recess(now, debt);
        }
        self.recess.is_some()
    }

    /// Ends an isolation whose suspect has waited in vain, and returns the suspect's delay. The
    /// next wait is longer, so that long handlers cannot starve a suspect.
    pub(super) fn on_wait_timeout(&mut self, now: Instant) -> Duration {
        let length = self.wait_max * RECESS_PER_WAIT;
        self.wait_max *= 2;
        self.begin_recess(now, length)
    }

    pub(super) fn end_recess(&mut self, now: Instant) {
        if self.recess.take().is_some() {
            self.repaid_at = now;
        }
    }

    fn begin_recess(&mut self, now: Instant, length: Duration) -> Duration {
        let delay = DELAY_MAX.min(length / DELAYS_PER_RECESS);
        self.repaid_at = now + length;
        self.recess = Some(Recess { delay, used_at: now });
        delay
    }
}

const DEBT_MAX: Duration = Duration::from_secs(10);
/// The length of the recess after a wait in vain, as a multiple of that wait.
const RECESS_PER_WAIT: u32 = 4;
/// A suspect returns this often in a recess, so that a worker without other work can run it.
const DELAYS_PER_RECESS: u32 = 8;
const DELAY_MAX: Duration = Duration::from_secs(30);
