//! Decides when a run reports its progress.

use std::time::Duration;

use bytes::Bytes;
use ring_core::time::Instant;

use crate::error::Error;

/// At most one report is in flight, so the queue receives the values in order.
#[derive(Default)]
pub(super) struct Progress {
    unsent: Option<Bytes>,
    in_flight: Option<Bytes>,
    /// The earliest time of the next report.
    next_at: Option<Instant>,
}

impl Progress {
    pub(super) fn set(&mut self, now: Instant, value: Bytes) {
        self.unsent = Some(value);
        self.next_at.get_or_insert(now);
    }

    pub(super) fn due(&self) -> Option<Instant> {
        self.next_at.filter(|_| self.unsent.is_some() && self.in_flight.is_none())
    }

    pub(super) fn take_due(&mut self, now: Instant) -> Option<Bytes> {
        self.due().filter(|due| *due <= now)?;
        self.next_at = Some(now + INTERVAL);
        self.in_flight = self.unsent.take();
        self.in_flight.clone()
    }

    pub(super) fn on_reported(&mut self, now: Instant, result: &Result<(), Error>) {
        let sent = self.in_flight.take();
        if self.unsent.is_none() && result.as_ref().is_err_and(Error::is_transient) {
            self.unsent = sent;
        }
        if result.as_ref().is_err_and(Error::is_storage_refusal) {
            self.next_at = Some(now + DISK_FULL_INTERVAL);
        }
    }
}

const INTERVAL: Duration = Duration::from_secs(1);
/// Each refusal writes an entry to the full disks.
const DISK_FULL_INTERVAL: Duration = Duration::from_secs(30);
