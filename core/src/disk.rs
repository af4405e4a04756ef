//! The free space of a member's disk, and the thresholds at which a member protects it.

use alloc::string::String;
use core::fmt;

use serde::{Deserialize, Serialize};

use crate::remedy::Remedy;

/// The size of the file system that holds a member's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DiskSpace {
    /// The bytes that the member may still write.
    pub free_bytes: u64,
    /// The capacity in bytes.
    pub total_bytes: u64,
}

/// How full a disk is, measured against [`DiskSpace::reserve_bytes`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum DiskLevel {
    /// The whole reserve is free.
    Normal,
    /// Less than the reserve is free. The member does not count towards the majority that a write
    /// needs to add data.
    Full,
    /// Less than half of the reserve is free. Shards that have a majority without the member stop
    /// sending it entries.
    Critical,
    /// Less than a quarter of the reserve is free. The member accepts only snapshots of one chunk.
    Exhausted,
}

/// The disk that caused a write to be refused.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DiskFull {
    /// The name of the member.
    pub member: String,
    /// The file system of its data directory.
    pub disk: DiskSpace,
}

/// The member that caused a write to be refused, because files of its data directory were removed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct DirectoryLost {
    /// The name of the member.
    pub member: String,
}

impl DiskFull {
    /// The true cause, if this refusal stands for a lost directory. The wire has no message for
    /// that, and reports it as a disk of size 0.
    #[must_use]
    pub fn lost_directory(&self) -> Option<DirectoryLost> {
        (self.disk.total_bytes == 0).then(|| DirectoryLost { member: self.member.clone() })
    }
}

impl DiskSpace {
    /// A disk of `total_bytes`, of which `free_bytes` are free.
    #[must_use]
    pub fn new(free_bytes: u64, total_bytes: u64) -> Self {
        Self { free_bytes, total_bytes }
    }

    /// The free space that is kept for deletions and compaction: a sixth of the disk, and at most
    /// 256 MiB.
    #[must_use]
    pub fn reserve_bytes(self) -> u64 {
        (self.total_bytes / 6).min(RESERVE_BYTES_MAX)
    }

    /// The free space at which a full disk is [`DiskLevel::Normal`] again.
    #[must_use]
    pub fn resume_bytes(self) -> u64 {
        self.reserve_bytes() + self.reserve_bytes() / 16
    }

    /// The free space that writes of large and of small evictable keys need. Small ones need less,
    /// so that the pages of a cache cause no refusal of its locks and counters.
    #[doc(hidden)]
    #[must_use]
    pub fn evictable_floors(self) -> [u64; 2] {
        [2 * self.reserve_bytes(), self.reserve_bytes() * 3 / 2]
    }

    /// Whether the disk is so near its reserve that background work needs allowances.
    pub(crate) fn is_tight(self) -> bool {
        self.free_bytes < self.tight_bytes()
    }

    /// The free space below which the disk is tight.
    pub(crate) fn tight_bytes(self) -> u64 {
        4 * self.reserve_bytes()
    }

    /// The level of this disk, given its previous level. A level improves only with a margin of a
    /// sixteenth of the reserve, so that it does not change with every compaction.
    #[must_use]
    pub fn level_after(self, previous: DiskLevel) -> DiskLevel {
        let reserve = self.reserve_bytes();
        let level_at = |free: u64| match free {
            _ if free < reserve / 4 => DiskLevel::Exhausted,
            _ if free < reserve / 2 => DiskLevel::Critical,
            _ if free < reserve => DiskLevel::Full,
            _ => DiskLevel::Normal,
        };
        let with_margin = level_at(self.free_bytes.saturating_sub(reserve / 16));
        previous.clamp(level_at(self.free_bytes), with_margin)
    }
}

impl fmt::Display for DiskFull {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { member, disk } = self;
        let (free, total) = (disk.free_bytes >> 20, disk.total_bytes >> 20);
        let [floor, _] = disk.evictable_floors();
        if (disk.resume_bytes()..floor).contains(&disk.free_bytes) {
            return write!(
                f,
                "the disk of member {member:?} is too full for this write ({free} of {total} MiB \
                 free, and evictable keys need up to {} MiB): delete data, lower a cache's \
                 budget, or enlarge the disk of its data directory",
                floor.div_ceil(1 << 20)
            );
        }
        write!(
            f,
            "the disk of member {member:?} is full ({free} of {total} MiB free, {} MiB needed): \
             delete data, or enlarge the disk of its data directory",
            disk.resume_bytes().div_ceil(1 << 20)
        )
    }
}

impl DirectoryLost {
    /// The cause for the member of this name.
    #[must_use]
    pub fn new(member: String) -> Self {
        Self { member }
    }
}

impl fmt::Display for DirectoryLost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (member, remedy) = (&self.member, Remedy::BackUpAndRestart);
        write!(f, "files in the data directory of member {member:?} were removed: {remedy}")
    }
}

/// The reserve of a large disk.
pub(crate) const RESERVE_BYTES_MAX: u64 = 256 << 20;

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::DiskLevel::{Critical, Exhausted, Full, Normal};
    use super::*;

    #[test]
    fn a_level_worsens_at_its_threshold_and_improves_with_a_margin() {
        let level = |free, previous| DiskSpace::new(free, 9600).level_after(previous);
        let falling = [1600, 1599, 800, 799, 400, 399].map(|free| level(free, Normal));
        assert_eq!(falling, [Normal, Full, Full, Critical, Critical, Exhausted]);
        let rising = [499, 500, 899, 900, 1699, 1700].map(|free| level(free, Exhausted));
        assert_eq!(rising, [Exhausted, Critical, Critical, Full, Full, Normal]);
    }

    #[test]
    fn a_refusal_names_the_free_space_that_is_lacking() {
        for (free_mib, expected) in [
            (90, "is full (90 of 600 MiB free, 107 MiB needed)"),
            (180, "(180 of 600 MiB free, and evictable keys need up to 200 MiB)"),
        ] {
            let disk = DiskSpace::new(free_mib << 20, 600 << 20);
            let text = DiskFull { member: "a".into(), disk }.to_string();
            assert!(text.contains(expected), "{text}");
        }
    }
}
