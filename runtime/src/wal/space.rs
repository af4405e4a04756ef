//! Measures the free space of the data directory's disk for core. The WAL thread does this, so that
//! core knows which batches a measurement includes.

use std::path::Path;
use std::time::{Duration, Instant};

use ring_core::disk::DiskSpace;
use ring_core::ids::len_u64;
use ring_core::store::StoreState;
use ring_core::wal::Recovered;

use crate::error::open::OpenError;
use crate::sys::time;

/// Decides when the disk is measured.
#[derive(Debug, Default)]
pub(super) struct Gauge {
    /// The time of the last measurement, and whether it found little free space.
    last: Option<(Instant, bool)>,
}

impl Gauge {
    /// When the WAL thread must measure even if it is idle. `None` if the disk reports no size.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.last.map(|(at, is_short)| at + IDLE_INTERVAL / if is_short { 5 } else { 1 })
    }

    /// Whether a write calls for a measurement.
    pub(super) fn is_due(&self) -> bool {
        self.last.is_some_and(|(at, is_short)| {
            time::now() >= at + BUSY_INTERVAL / if is_short { 10 } else { 1 }
        })
    }

    /// Measures, unless the last measurement is recent.
    pub(super) fn read(
        &mut self,
        measure: impl FnOnce() -> Option<DiskSpace>,
    ) -> Option<DiskSpace> {
        if self.last.is_some() && !self.is_due() {
            return None;
        }
        let now = time::now();
        let disk = measure();
        self.last = disk.map(|disk| (now, is_short(disk)));
        disk
    }
}

/// Whether the free space is close to the reserve.
pub(super) fn is_short(disk: DiskSpace) -> bool {
    disk.free_bytes < 4 * disk.reserve_bytes()
}

/// The size of the file system that holds `dir`, if the system reports one.
pub(crate) fn measure(dir: &Path) -> Option<DiskSpace> {
    let disk = rustix::fs::statvfs(dir).ok().filter(|disk| disk.f_blocks > 0)?;
    let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
    Some(DiskSpace::new(bytes(disk.f_bavail), bytes(disk.f_blocks)))
}

/// Checks that the store has room for the entries that it lacks. The WAL cannot shrink before they
/// are written, so a member without that room would halt.
pub(crate) fn check_room(
    dir: &Path,
    log: &Recovered,
    store: &[StoreState],
) -> Result<(), OpenError> {
    let Some(disk) = measure(dir) else { return Ok(()) };
    let mut needed = START_BYTES;
    for (group, log) in &log.groups {
        let state = store.binary_search_by_key(group, |state| state.group).map(|at| &store[at]);
        let lacking = log
            .entries
            .iter()
            .filter(|entry| state.is_err() || state.is_ok_and(|it| entry.index > it.index));
        needed += len_u64(lacking.map(|entry| entry.body.size()).sum());
    }
    if disk.free_bytes >= needed {
        return Ok(());
    }
    Err(OpenError::DiskFull { dir: dir.into(), needed_bytes: needed, free_bytes: disk.free_bytes })
}

/// The intervals between measurements of a disk with plenty of room, while the WAL is written and
/// while it is idle.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// Room for a checkpoint, the elections and a new list of tables.
const START_BYTES: u64 = 512 << 10;
