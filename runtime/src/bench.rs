//! Internals exposed for the library's own benchmarks and tests. They are not public API and have
//! no stability guarantee.

use std::path::Path;
use std::sync::atomic::Ordering;

use ring_core::store::Store;
use ring_core::wal::Recovered;

use crate::data_dir::Segments;
use crate::error::open::OpenError;
use crate::logger::Logger;
use crate::state::observer::IS_DISABLED;
use crate::store::DiskStore;
use crate::sys::fd_retry::FdRetry;

/// Keeps simulated nodes that open later from describing their calls for reports and timelines,
/// which real nodes never do. Such nodes lose no responses either.
pub fn disable_call_records() {
    IS_DISABLED.store(true, Ordering::Relaxed);
}

/// Recovers a WAL, as a node does at startup. The result has all the state that Raft needs.
///
/// # Errors
/// The WAL is unreadable or damaged.
pub fn recover(log: &Path) -> Result<Recovered, OpenError> {
    Segments::of(log)?.recover()
}

/// Opens the store in `dir`, which no member may be using. Creates it if `dir` is empty.
///
/// # Errors
/// The directory is missing, or the store is unreadable or damaged.
pub fn open_store(dir: &Path) -> Result<impl Store + use<>, OpenError> {
    if dir.read_dir().map_err(OpenError::System)?.next().is_none() {
        DiskStore::make(dir)?;
    }
    DiskStore::open(dir, Box::new(|| ()), FdRetry::until(|| true), &Logger::new(None))
}
