//! The hash by which the read cache and the program order of calls know a key.
//!
//! Two keys may have the same hash. That costs a miss or a wait, but never changes a result.

use twox_hash::XxHash64;

/// The hash of a partition and a key, or of a whole partition.
///
/// Processes of different releases select a key's counter with it. A change therefore needs a new
/// layout number for the shared table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyHash(u64);

impl KeyHash {
    /// The hash of a key.
    #[must_use]
    pub fn of(partition: &[u8], key: &[u8]) -> Self {
        Self::of_partition(partition).with_key(key)
    }

    pub(crate) fn of_partition(partition: &[u8]) -> Self {
        Self(XxHash64::oneshot(0, partition))
    }

    /// The hash of a key in the partition that has this hash.
    pub(crate) fn with_key(self, key: &[u8]) -> Self {
        Self(XxHash64::oneshot(self.0, key))
    }

    /// The index of the key's counter, below [`COUNTERS`].
    #[must_use]
    pub fn counter(self) -> usize {
        let [low, high, ..] = self.0.to_le_bytes();
        u16::from_le_bytes([low, high]).into()
    }
}

/// The number of counters in the table of the read cache.
pub const COUNTERS: usize = 1 << 16;
