//! Adds the drivers of core's readers to a plan.

use std::fmt;

use ring_core::config::Limits;

use super::{Plan, pick};
use crate::rng::RngStream;

impl Plan {
    /// Adds the drivers, unless their calls and snapshots would crowd out those of other clients,
    /// or delay a write in a checked restart.
    pub(crate) fn with_readers(mut self) -> Self {
        let Limits { calls, calls_bytes, reads, cursors, .. } = self.limits;
        if calls.min(reads).min(cursors) < ROOM_MIN
            || calls_bytes < Limits::default().calls_bytes
            || self.has_checked_restart()
        {
            return self;
        }
        self.workload.reader_drivers = 6;
        let rng = &mut RngStream::ReadersPlan.of(self.seed);
        // The model of queues and the range reads of transactions assume the default size of pages.
        if self.workload.job_users + self.workload.transactors == 0 && self.workload.topic_users > 0
        {
            self.limits.scan_keys = self.limits.scan_keys.min(6);
        }
        // A short history makes mirrors reload. Watchers expect to keep up in a healthy cluster.
        if self.workload.watchers == 0 && rng.chance(2, 3) {
            self.limits.history_bytes = *pick(rng, &[300, 2 << 10]);
            self.limits.watch_bytes = 0;
        }
        self
    }

    pub(super) fn show_readers(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.workload.reader_drivers {
            0 => Ok(()),
            count => writeln!(f, "  {count} drive core's readers"),
        }
    }
}

/// The lowest limit on calls, reads and snapshots that leaves room for the readers.
const ROOM_MIN: usize = 64;
