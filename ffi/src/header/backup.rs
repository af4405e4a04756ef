//! The types and constants of `ring.h` for backups. "DONE:" introduces the fields of a job's
//! completion event, RING_EV_DONE.

use super::types::ring_bytes_t;

/// A job for ring_backup_start(). Initialize it with ring_backup(). Fields that the kind does not
/// use must stay zero. Paths and names are UTF-8.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct ring_backup_t {
    /// sizeof(ring_backup_t).
    pub size: u32,
    /// One of RING_BACKUP_*.
    pub kind: u32,
    /// Returned in each event of this job.
    pub tag: u64,
    /// RING_REPLACE, RING_MERGE or 0.
    pub flags: u32,
    /// The number of replicas of each shard of the new cluster; 0: as in the old cluster.
    pub replication: u32,
    /// The backup file. Pipes and devices are refused, because blocking I/O on them cannot be
    /// cancelled.
    pub file: ring_bytes_t,
    /// A new or empty directory for the first member of the new cluster.
    pub data_dir: ring_bytes_t,
    /// The name of that member; empty: "one".
    pub name: ring_bytes_t,
    /// The name of the new cluster; empty: the old cluster's name.
    pub cluster: ring_bytes_t,
    /// The partition to restore the keys into.
    pub partition: ring_bytes_t,
    /// The name of the partition in the backup; empty: the same as `partition`.
    pub source: ring_bytes_t,
    /// RING_BACKUP_RECOVER: the surviving data directories. Their members must be stopped.
    pub dirs: *const ring_bytes_t,
    /// The number of directories.
    pub n_dirs: usize,
    /// RING_BACKUP_RESTORE: the number of shards of the new cluster, at most 65536; 0: as in the
    /// old cluster.
    pub shards: u32,
    /// Must be 0.
    pub reserved: u32,
}

/// Backs up the node's cluster to `file`, which appears once it is complete. DONE: `data` is the
/// summary, a JSON object: cluster, shards, replication, begun_ms, bytes, checksum, partitions,
/// keys, semaphores, topics, logs, procs.
pub const RING_BACKUP_TAKE: u32 = 1;
/// Checks every byte of `file`. DONE: `data` is the summary.
pub const RING_BACKUP_CHECK: u32 = 2;
/// Checks `file` and lists its contents. DONE: `data` is a JSON object: summary, and the arrays
/// partitions (name, keys, bytes), semaphores (name, permits), topics (name, logs, bytes) and procs
/// (name, topic).
pub const RING_BACKUP_LIST: u32 = 3;
/// Restores `file` as a new cluster of one member, using `data_dir`, `name`, `cluster`,
/// `replication` and `shards`. Then open the member with the same `name` and `cluster`, and without
/// `members`. DONE: `data` is the summary of the backup.
pub const RING_BACKUP_RESTORE: u32 = 4;
/// Writes the keys of `source` in `file` into `partition` of the node's cluster, with new
/// revisions. DONE: `a` is the number of keys. RING_OUTCOME_UNKNOWN: the job was interrupted, and
/// some keys may have changed; repeat it with RING_REPLACE, unless it has RING_MERGE.
pub const RING_BACKUP_RESTORE_PARTITION: u32 = 5;
/// Creates a new cluster like RING_BACKUP_RESTORE, but from the newest state of each shard in
/// `dirs`. These directories are not modified, and the number of shards stays the same. DONE:
/// `data` is a JSON object: cluster, and the array shards (shard, source, index, last_ms, missing,
/// dropped, lost, is_current). `missing` is "nothing", "last_writes" or "all". `lost` lists what
/// damage has cost (kind, name, start_hex, end_hex, text).
pub const RING_BACKUP_RECOVER: u32 = 6;

/// RING_BACKUP_RESTORE_PARTITION: allows a non-empty partition. Keys that the backup lacks are
/// removed.
pub const RING_REPLACE: u32 = 1;
/// RING_BACKUP_RESTORE_PARTITION: allows a non-empty partition, and writes only the keys that it
/// lacks, so keys that were deleted since the backup return. DONE: `a` is the number of keys
/// written, and `data` a JSON object: written, kept (they exist), skipped (such as expired keys).
/// After RING_OUTCOME_UNKNOWN, repeat the job with this flag.
pub const RING_MERGE: u32 = 2;

/// A job has copied or read `a` bytes, which is `b` percent. Emitted at most 10 times per second,
/// and only after the previous progress event was drained. The restore of a partition reads the
/// backup file twice.
pub const RING_EV_PROGRESS: u32 = 33;
