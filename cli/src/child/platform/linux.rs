//! The Linux implementation of the platform functions.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;

use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{Signal, getpid, set_child_subreaper};
use rustix::time::ClockId;

/// The clock on which the library measures leases.
pub(crate) const CLOCK: ClockId = ClockId::Boottime;

/// A path that starts this program again, even if an upgrade has replaced its file.
pub(crate) fn own_program() -> PathBuf {
    let own = std::env::current_exe().ok().filter(|path| path.exists());
    own.unwrap_or_else(|| PathBuf::from("/proc/self/exe"))
}

/// Makes this process the parent of its orphaned descendants.
pub(crate) fn adopt_orphans() -> io::Result<()> {
    Ok(set_child_subreaper(Some(getpid()))?)
}

/// Returns the signals in `signals` that this process ignores. The result is empty if the system
/// does not report ignored signals.
pub(crate) fn ignored(signals: &[Signal]) -> Vec<Signal> {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = line.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or_default();
    signals.iter().copied().filter(|signal| mask & (1 << (signal.as_raw() - 1)) != 0).collect()
}

/// Creates an empty file without a name.
pub(crate) fn unnamed_file() -> io::Result<File> {
    Ok(memfd_create("record", MemfdFlags::CLOEXEC)?.into())
}
