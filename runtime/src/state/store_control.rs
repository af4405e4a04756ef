//! The interface through which other threads measure, compact and scrub the store.

use std::path::PathBuf;

use ring_core::ids::GroupId;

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

    /// Starts a complete pass of the scrub, which is neither throttled nor paused. This method and
    /// the following ones never wait for I/O.
    fn scrub(&self);

    /// Pauses or resumes the weekly scrub.
    fn pause_scrub(&self, is_paused: bool);

    fn integrity(&self) -> StoreIntegrity;

    /// Records that a damaged replica was refilled.
    fn note_refill(&self, group: GroupId);

    /// Records the shards whose replicas differ.
    fn set_diverged(&self, groups: Vec<GroupId>);
}

/// A store's scrubs and known damage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StoreIntegrity {
    pub(crate) is_scrubbing: bool,
    /// The progress of the running or last pass.
    pub(crate) scrubbed_bytes: u64,
    pub(crate) total_bytes: u64,
    /// The number of weekly passes that this process has completed.
    pub(crate) scheduled_passes: u64,
    /// The end of the last complete pass, in milliseconds since the Unix epoch.
    pub(crate) scrubbed_at_ms: Option<u64>,
    /// At most 16 damaged places that are not yet rewritten, or files that the last pass could not
    /// check.
    pub(crate) problems: Vec<String>,
    /// The number of damaged places that this process has found.
    pub(crate) found_total: u64,
    /// The number of each shard's refills in the last 24 hours.
    pub(crate) recent_refills: Vec<(GroupId, u32)>,
    /// The shards of the last [`StoreControl::set_diverged`], also of an earlier process.
    pub(crate) diverged: Vec<GroupId>,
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
