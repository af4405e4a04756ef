//! A rate limiter for bytes.

use core::time::Duration;

use crate::time::Instant;

/// A token bucket that is charged after each send. A chunk of any size may be sent while the bucket
/// has no debt, and its size is then repaid at the configured rate. Chunks are thus sent one at a
/// time, and the average stays within the rate.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Budget {
    bytes_per_second: u64,
    /// The time at which the debt is repaid.
    free_at: Instant,
}

/// The maximum credit that an idle budget accumulates, as time at the configured rate.
const SAVED: Duration = Duration::from_millis(20);

impl Budget {
    /// Creates a budget without debt.
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second: bytes_per_second.max(1), free_at: Instant(0) }
    }

    /// Whether a chunk may be sent now.
    pub(crate) fn is_free(&self, now: Instant) -> bool {
        self.free_at <= now
    }

    /// When the next chunk may be sent.
    pub(crate) fn free_at(&self) -> Instant {
        self.free_at
    }

    /// Charges the budget for a chunk of `bytes` bytes.
    pub(crate) fn spend(&mut self, now: Instant, bytes: usize) {
        let bytes = u128::try_from(bytes).unwrap_or(u128::MAX);
        let nanos = bytes * 1_000_000_000 / u128::from(self.bytes_per_second);
        let nanos = u64::try_from(nanos).unwrap_or(u64::MAX);
        self.free_at = self.free_at.max(now - SAVED) + Duration::from_nanos(nanos);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Instant {
        Instant(0) + Duration::from_millis(millis)
    }

    /// Chunks of any size are sent at the configured rate, and idle time earns little credit.
    #[test]
    fn the_mean_keeps_to_the_rate() {
        let mut budget = Budget::new(1 << 20);
        for length in [256 << 10, 1 << 20, 1] {
            let mut now = at(60_000);
            let (mut sent, mut pieces) = (0, 0);
            while now < at(70_000) {
                if budget.is_free(now) {
                    budget.spend(now, length);
                    sent += length;
                    pieces += 1;
                } else {
                    now = budget.free_at();
                }
            }
            let most = (10 << 20) + (1 << 15) + length;
            assert!(pieces > 0 && sent <= most, "{sent} of {most} in pieces of {length}");
            assert!(sent + length > 10 << 20, "{sent} in pieces of {length}");
            budget = Budget::new(1 << 20);
        }
    }

    #[test]
    fn spent_bytes_are_repaid_at_the_rate() {
        let mut budget = Budget::new(1000);
        assert!(budget.is_free(at(0)));
        budget.spend(at(500), 100);
        assert_eq!(budget.free_at(), at(580), "20 ms of credit accumulated");
        assert!(!budget.is_free(at(579)) && budget.is_free(at(580)));
        budget.spend(at(580), 100);
        assert_eq!(budget.free_at(), at(680), "no credit accumulated");
    }
}
