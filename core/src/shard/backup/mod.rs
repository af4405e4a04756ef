//! A shard's side of backups. `docs/internals/backups.md` describes the protocol.
//!
//! 1. A backup's `Hold` step blocks transactions, and its `Pin` step takes the snapshot. The shard
//!    neither prepares nor decides any transaction from the `Hold` until the end of the Raft entry
//!    that contains the `Pin`.
//! 2. All snapshots of one backup are taken at the same entry, so any replica can continue a read
//!    that another replica began.
//! 3. A replica keeps a snapshot only for as long as the shard keeps the backup's record.
//!
//! | file | what it is |
//! |---|---|
//! | [`command`] | the commands and queries of backups |
//! | `pinned` | the snapshots that a replica keeps for backups |
//! | `piece` | validates and interprets a shard's keys outside a cluster |
//! | `restore` | turns those keys into the state of a new cluster |
//! | `remnant`, `loss` | what a recovery keeps of a damaged replica; what it reports as lost |
//! | `reshard` | redistributes them over another number of shards |

pub mod command;
mod restore;

mod loss;
mod piece;
mod pinned;
mod remnant;
mod reshard;

pub use loss::{Loss, LossKind};
pub use piece::{Contents, Found, Piece};
pub use remnant::DamagedView;
pub use reshard::Resharder;
pub use restore::Settled;

pub(crate) use piece::{Intake, read_pairs, stored_state};
pub(super) use pinned::Pinned;
pub(crate) use remnant::Remnant;
pub(super) use restore::first_number;
pub(crate) use restore::restore_shards;

use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use self::command::{BACKUPS_MAX, BackupStep, HOLD_TIME, PIN_TIME};
use super::key::BACKUP;
use super::records::{Records, decode};
use super::transaction::command::TransactionOutcome;
use crate::time::nanos;

/// The backups in progress in one group.
#[derive(Clone, Debug, Default)]
pub(super) struct Backups {
    pub(super) all: Records<BACKUP, 0, u64, Backup>,
    /// The backups whose `Pin` is in the last entry. The worker takes their snapshots.
    pub(super) pinning: Vec<u64>,
}

/// The record of one backup in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Backup {
    /// Whether the backup still blocks transactions, because its `Pin` has not been applied yet.
    holds: bool,
    until: u64,
}

impl Backup {
    /// Decodes a stored record and its id. Returns `None` if it is damaged.
    pub(super) fn decode(suffix: &[u8], value: &[u8]) -> Option<(u64, Self)> {
        Some((decode(suffix.strip_prefix(&[BACKUP, 0])?)?, decode(value)?))
    }
}

impl Backups {
    pub(super) fn apply(
        &mut self,
        (id, step): (u64, BackupStep),
        now: u64,
        has_parts: bool,
    ) -> TransactionOutcome {
        let lasting =
            |holds, time: Duration| Backup { holds, until: now.saturating_add(nanos(time)) };
        match (step, self.all.get(&id).map(|backup| backup.holds)) {
            (BackupStep::Keep, Some(false)) => self.all.insert(id, lasting(false, PIN_TIME)),
            (BackupStep::Keep, _) => {}
            (BackupStep::Hold, None) => {
                let oldest = self.all.iter().min_by_key(|&(_, backup)| backup).map(|(&id, _)| id);
                if let Some(oldest) = oldest.filter(|_| self.all.len() >= BACKUPS_MAX) {
                    self.all.remove(&oldest);
                }
                self.all.insert(id, lasting(true, HOLD_TIME));
                if has_parts {
                    return TransactionOutcome::Locked;
                }
            }
            (BackupStep::Pin, Some(true)) if !has_parts => {
                self.all.insert(id, lasting(false, PIN_TIME));
                self.pinning.push(id);
            }
            (BackupStep::Hold | BackupStep::Pin, _) => return TransactionOutcome::Aborted,
            (BackupStep::End, _) => drop(self.all.remove(&id)),
        }
        TransactionOutcome::Done
    }

    /// Whether multi-shard transactions must wait.
    pub(super) fn hold(&self) -> bool {
        !self.pinning.is_empty() || self.all.values().any(|backup| backup.holds)
    }

    pub(super) fn expire(&mut self, now: u64) {
        self.all.remove_if(|backup| backup.until <= now);
    }

    /// When the next backup expires, on the shard's replicated clock.
    pub(super) fn due(&self) -> Option<u64> {
        self.all.values().map(|backup| backup.until).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Rule 1: the snapshot would lack this shard's part of a transaction that may have committed.
    #[test]
    fn no_snapshot_is_taken_while_a_participant_is_prepared() {
        let mut backups = Backups::default();
        assert_eq!(backups.apply((7, BackupStep::Hold), 0, true), TransactionOutcome::Locked);
        assert_eq!(backups.apply((7, BackupStep::Pin), 0, true), TransactionOutcome::Aborted);
        assert!(backups.pinning.is_empty());
        assert_eq!(backups.apply((7, BackupStep::Pin), 0, false), TransactionOutcome::Done);
        assert_eq!(backups.pinning, [7]);
    }
}
