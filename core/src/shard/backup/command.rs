//! The steps of a backup, as encoded in the Raft log and on the wire. Frozen since version 5.

use core::time::Duration;

use serde::{Deserialize, Serialize};

/// One step of a backup in one shard. The outcome is `Done` of
/// [`TransactionOutcome`](crate::shard::transaction::command::TransactionOutcome), unless stated
/// otherwise. Add variants only at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum BackupStep {
    /// Proves that the shard can commit entries, and keeps an existing snapshot for another
    /// [`PIN_TIME`].
    Keep,
    /// Rejects `Prepare` and `Decide` for [`HOLD_TIME`]. Returns `Locked` if participants are still
    /// prepared; the hold begins in either case.
    Hold,
    /// Makes every replica keep a snapshot as of the end of this entry, where the hold also ends.
    /// Returns `Aborted` if the hold has already ended or a participant is prepared.
    Pin,
    /// Ends the hold, or drops the snapshot.
    End,
}

/// The maximum shard time for which a backup blocks multi-shard transactions.
pub const HOLD_TIME: Duration = Duration::from_secs(2);
/// The shard time after which the snapshot of an inactive backup is dropped.
pub const PIN_TIME: Duration = Duration::from_secs(300);
/// The maximum number of concurrent backups. A further one evicts the least recently active.
pub const BACKUPS_MAX: usize = 4;
