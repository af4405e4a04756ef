//! Detects files that are removed or replaced under a running member.
//!
//! Writes to an unlinked file still succeed, so nothing else would fail for a long time. The member
//! does not halt, because its memory and its open files may be the last copy of the data.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use ring_core::remedy::Remedy;

use crate::state::Shared;
use crate::state::inbox::Item;
use crate::sys::mailbox::Closed;
use crate::sys::time;

/// Schedules the checks, and reports the first loss.
#[derive(Debug, Default)]
pub(super) struct Presence {
    checked: Option<Instant>,
    is_lost: bool,
}

impl Presence {
    pub(super) fn is_lost(&self) -> bool {
        self.is_lost
    }

    /// When the WAL thread must check even if it is idle.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.checked.filter(|_| !self.is_lost).map(|at| at + INTERVAL)
    }

    /// A check may run early, so that it shares a wakeup with the measurement of free space.
    pub(super) fn is_due(&self) -> bool {
        self.checked.is_none_or(|at| time::now() >= at + INTERVAL / 2)
    }

    /// Checks the WAL with `find_lost`, and the store. Does nothing for a member without files.
    pub(super) fn check(&mut self, shared: &Shared, find_lost: impl FnOnce() -> Option<PathBuf>) {
        let Some(store) = shared.store().filter(|_| !self.is_lost) else { return };
        self.checked = Some(time::now());
        let Some(path) = find_lost().or_else(|| store.find_lost()) else { return };
        self.is_lost = true;
        tracing::error!(
            "{} was removed or replaced, so this member's data will not survive a restart: {}",
            path.display(),
            Remedy::BackUpAndRestart
        );
        // The node may have stopped in the meantime.
        let _: Result<(), Closed> = shared.inbox.put_here(Item::DirectoryLost, 0);
    }
}

const INTERVAL: Duration = Duration::from_secs(1);
