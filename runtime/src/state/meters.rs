//! Latency histograms, and the counters that a node's threads update for
//! [`crate::diagnostics::Activity`].

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use crate::sys::locks::Mutex;

/// The measurements of one node. Each is updated once per batch, not once per call.
#[derive(Default)]
pub(crate) struct Meters {
    pub(crate) sync: Mutex<Histogram>,
    pub(crate) commit: Mutex<Histogram>,
    pub(crate) leader_changes: AtomicU64,
    pub(crate) reads_served: AtomicU64,
    pub(crate) writes_served: AtomicU64,
    /// The wall-clock time of the last notice of a complete backup, or 0.
    pub(crate) last_backup_ms: AtomicU64,
}

/// Durations, counted in fixed buckets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Histogram {
    pub(crate) counts: [u64; BUCKETS],
    pub(crate) sum: Duration,
}

impl Histogram {
    /// The inclusive upper bound of each bucket. One more bucket holds the longer durations.
    pub const BOUNDS: [Duration; BUCKETS - 1] = [
        Duration::from_micros(50),
        Duration::from_micros(100),
        Duration::from_micros(250),
        Duration::from_micros(500),
        Duration::from_millis(1),
        Duration::from_micros(2500),
        Duration::from_millis(5),
        Duration::from_millis(10),
        Duration::from_millis(25),
        Duration::from_millis(50),
        Duration::from_millis(100),
        Duration::from_millis(250),
        Duration::from_millis(500),
        Duration::from_secs(1),
        Duration::from_millis(2500),
        Duration::from_secs(5),
        Duration::from_secs(10),
    ];

    /// The number of durations in each bucket. The counts are not cumulative.
    #[must_use]
    pub fn counts(&self) -> &[u64] {
        &self.counts
    }

    /// The number of durations.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.counts.iter().fold(0, |all, count| all.saturating_add(*count))
    }

    /// The sum of the durations.
    #[must_use]
    pub fn sum(&self) -> Duration {
        self.sum
    }

    pub(crate) fn record(&mut self, duration: Duration) {
        self.counts[Self::bucket_of(duration)] += 1;
        self.sum = self.sum.saturating_add(duration);
    }

    pub(crate) fn bucket_of(duration: Duration) -> usize {
        Self::BOUNDS.partition_point(|bound| *bound < duration)
    }
}

/// The maximum number of queues that label a metric of one node.
pub(crate) const LABELLED_QUEUES_MAX: usize = 1000;
pub(crate) const BUCKETS: usize = 18;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_belongs_to_its_own_bucket() {
        assert!(Histogram::BOUNDS.is_sorted());
        let mut histogram = Histogram::default();
        for micros in [0, 50, 51, 10_000_000, 10_000_001] {
            histogram.record(Duration::from_micros(micros));
        }
        assert_eq!(histogram.counts(), [2, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 1]);
        assert_eq!((histogram.count(), histogram.sum()), (5, Duration::from_micros(20_000_102)));
    }
}
