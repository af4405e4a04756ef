//! The interface through which other threads measure and compact the store.

use std::path::PathBuf;

/// A handle through which other threads read a store's size and start a full compaction. It does
/// not keep the store open.
pub(crate) trait StoreControl: Send + Sync {
    /// The total size of the tables in the manifest, in bytes.
    fn bytes(&self) -> u64;

    /// Sets the bytes that the store may still have to flush, and the disk's reserve. Merges and
    /// sweeps leave room for both.
    fn keep_free(&self, owed_bytes: u64, reserve_bytes: u64);

    /// Returns a file of the store that was removed or replaced. Each call checks only some tables.
    fn find_lost(&self) -> Option<PathBuf>;

    /// Starts a full compaction. If a full compaction is already running, the new one starts after
    /// it.
    fn compact(&self);

    /// Whether a full compaction is running, and its progress. `None` if the store has stopped.
    fn progress(&self) -> Option<(bool, Progress)>;
}

/// The progress of the last full compaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The bytes of tables checked so far, and the total to check.
    pub(crate) done_bytes: u64,
    pub(crate) total_bytes: u64,
    /// Whether some work was skipped for lack of free space.
    pub(crate) lacks_space: bool,
}
