//! The thresholds of free space, as shares of a disk's reserve. `DiskLevel` has those at 1, 1/2
//! and 1/4, and `DiskSpace` those above 1. `docs/reference/disk.md` lists their effects.

use crate::disk::DiskSpace;

/// A fraction of a disk's reserve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Share(u64, u64);

impl Share {
    pub(super) fn of(self, disk: DiskSpace) -> u64 {
        disk.reserve_bytes() * self.0 / self.1
    }
}

// What a command must leave free. The more a shard needs it in order to shrink, the less that is.

/// A job's progress is dropped first, because nothing depends on it.
pub(super) const PROGRESS_FLOOR: Share = Share(1, 2);
/// Claims and results write rows for jobs that could as well wait.
pub(super) const CLAIM_FLOOR: Share = Share(1, 4);
/// Failures and cancellations end jobs that were claimed above [`CLAIM_FLOOR`].
pub(super) const FAILURE_FLOOR: Share = Share(3, 16);
/// A caller may need a lock in order to delete. The rest is for the deletions.
pub(super) const LEASE_FLOOR: Share = Share(1, 8);
/// A change of an expiry that was committed waits before it takes the room for deletions.
pub(super) const REWRITE_FLOOR: Share = Share(1, 8);
/// No entry is stored below this, so that votes and checkpoints still fit.
pub(super) const ENTRY_FLOOR: Share = Share(1, 32);
/// How far the headroom may be below a floor. The free space can then reach the floor, where
/// commands are refused instead of waiting for ever.
pub(super) const FLOOR_MARGIN: Share = Share(1, 16);

// What a replica that is behind must leave to the shards that need this member now.

pub(super) const SNAPSHOT_FLOOR: Share = Share(1, 8);
/// Entries count twice, so this too leaves an eighth.
pub(super) const CATCH_UP_ENTRIES: Share = Share(1, 16);

// Sizes.

/// Proposals in flight are stored before a follower's report of a full disk can take effect.
pub(super) const PROPOSALS_MAX: Share = Share(1, 8);
/// The values that one command rewrites. Its entry then fits on any disk that is not critical.
pub(super) const REWRITE_MAX: Share = Share(1, 4);
/// The allowance of an ordinary entry. It is small, because many entries are in flight.
pub(super) const ENTRY_ALLOWANCE: Share = Share(1, 1024);
/// The growth of the WAL between two compactions within the reserve. Each writes a checkpoint, so
/// smaller steps would free nothing.
pub(super) const COMPACTION_STEP_MIN: Share = Share(1, 256);
pub(super) const COMPACTION_STEP_MAX: Share = Share(1, 16);
/// The size of a WAL whose compaction may free enough room that a command should wait for it.
pub(super) const WAL_WORTH_WAITING: Share = Share(1, 8);
