//! Backups in the header.

use super::types::ring_bytes_t;

/// A job for ring_backup_start(). Begin with ring_backup(). A field that the kind does not name
/// must stay zero. Paths and names are UTF-8.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct ring_backup_t {
    /// sizeof(ring_backup_t).
    pub size: u32,
    /// RING_BACKUP_TAKE and its like.
    pub kind: u32,
    /// Given back in each event of this job.
    pub tag: u64,
    /// RING_REPLACE or 0.
    pub flags: u32,
    /// Replicas of each shard of the new cluster; 0: as in the old one.
    pub replication: u32,
    /// The backup. A pipe or a device is refused: a wait for it could not be cancelled.
    pub file: ring_bytes_t,
    /// A new or empty directory for the first member of the new cluster.
    pub data_dir: ring_bytes_t,
    /// The name of that member; empty: "one".
    pub name: ring_bytes_t,
    /// The name of the new cluster; empty: that of the old one.
    pub cluster: ring_bytes_t,
    /// The partition that gets the keys.
    pub partition: ring_bytes_t,
    /// Its name in the backup; empty: the same.
    pub source: ring_bytes_t,
    /// The data directories that are left. Their members must be stopped.
    pub dirs: *const ring_bytes_t,
    /// How many directories there are.
    pub n_dirs: usize,
    /// RING_BACKUP_RESTORE: the number of shards of the new cluster, at most 65536; 0: as in the
    /// old one.
    pub shards: u32,
    /// Must be 0.
    pub reserved: u32,
}

/// Copies the node's cluster to `file`, which appears when it is whole. DONE: `data` is the
/// summary, a JSON object: cluster, shards, replication, begun_ms, bytes, checksum, partitions,
/// keys, semaphores, topics, logs, procs.
pub const RING_BACKUP_TAKE: u32 = 1;
/// Checks every byte of `file`. DONE: `data` is the summary.
pub const RING_BACKUP_CHECK: u32 = 2;
/// Checks `file`, and says what is in it. DONE: `data` is a JSON object: summary, and the arrays
/// partitions (name, keys, bytes), semaphores (name, permits), topics (name, logs, bytes) and
/// procs (name, topic).
pub const RING_BACKUP_LIST: u32 = 3;
/// Founds a cluster of one member from `file`, with `data_dir`, `name`, `cluster`, `replication`
/// and `shards`. Open it with these names and without `members`. DONE: `data` is the summary of
/// the backup.
pub const RING_BACKUP_RESTORE: u32 = 4;
/// Writes the keys of `source` in `file` into `partition` of the node's cluster, with new
/// revisions. DONE: `a` is their number. RING_OUTCOME_UNKNOWN: it has ended in the middle, and
/// some keys may have changed; repeat it with RING_REPLACE.
pub const RING_BACKUP_RESTORE_PARTITION: u32 = 5;
/// As RING_BACKUP_RESTORE, from the newest state of each shard in `dirs`, which do not change.
/// The number of shards stays the same.
/// DONE: `data` is a JSON object: cluster, and the array shards (shard, source, index, last_ms,
/// missing, dropped). `missing` is "nothing", "last_writes" or "all".
pub const RING_BACKUP_RECOVER: u32 = 6;

/// RING_BACKUP_RESTORE_PARTITION: the partition may hold keys. Those that the backup lacks go.
pub const RING_REPLACE: u32 = 1;

/// A job has copied or read `a` bytes, which is `b` per cent. It comes ten times a second at most,
/// and only when the one before was drained. The restore of a partition reads its file twice.
pub const RING_EV_PROGRESS: u32 = 33;
