//! Internals exposed for the library's own benchmarks. They are not public API and have no
//! stability guarantee.

use std::path::Path;

use ring_core::wal::Recovered;

use crate::data_dir::Segments;
use crate::error::OpenError;

/// Recovers a WAL, as a node does at startup. The result has all the state that Raft needs.
///
/// # Errors
/// The WAL is unreadable or damaged.
pub fn recover(log: &Path) -> Result<Recovered, OpenError> {
    Segments::of(log)?.recover()
}
