//! The steps of a backup, as they stand in the log and on the wire. Frozen with version 5.

use core::time::Duration;

use serde::{Deserialize, Serialize};

/// One step of a backup in one shard. Answered with `Done` of
/// [`TransactionOutcome`](crate::shard::transaction::command::TransactionOutcome), unless it says
/// otherwise. Variants are only added, at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum BackupStep {
    /// Shows that the shard commits entries. A snapshot lasts for another [`PIN_TIME`].
    Keep,
    /// Refuses `Prepare` and `Decide` for [`HOLD_TIME`]. Answered with `Locked` if parts are still
    /// prepared; the hold begins all the same.
    Hold,
    /// Every replica keeps a snapshot of the end of this entry, and the hold ends there. Answered
    /// with `Aborted` if the hold has ended before, or a part is prepared.
    Pin,
    /// Ends the hold, or drops the snapshot.
    End,
}

/// The longest shard time for which a backup holds up transactions over several shards.
pub const HOLD_TIME: Duration = Duration::from_secs(2);
/// Shard time after which the snapshot of a silent backup is dropped.
pub const PIN_TIME: Duration = Duration::from_secs(300);
/// Most backups under way. A further one ends the one that was heard of least lately.
pub const BACKUPS_MAX: usize = 4;
