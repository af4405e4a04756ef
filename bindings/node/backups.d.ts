/** A path, or a `file:` URL. A backup's file must not be a pipe or a device. */
export type Path = string | URL;

/** The progress of a backup, check, restore or recovery. */
export interface Progress {
  /** Bytes copied or read so far. */
  bytes: number;
  percent: number;
}

/**
 * The options of every call that writes or reads a backup. There is no `timeout`: use
 * `AbortSignal.timeout()`. A call is also cancelled if its node closes, and cleans up before it
 * rejects.
 */
export interface BackupOptions {
  /** Cancels the call, which rejects after it has cleaned up. */
  signal?: AbortSignal | undefined;
  /** Called at most ten times per second. If it throws, the call rejects with that error. */
  onProgress?: ((progress: Progress) => void) | undefined;
}

/**
 * Describes the first member of the new cluster. Open the member with the same `data`, `name` and
 * `cluster`.
 */
export interface RestoreOptions extends BackupOptions {
  /** A new or empty directory. */
  data: Path;
  /** Default: `one`. */
  name?: string | undefined;
  /** Default: the name of the old cluster. */
  cluster?: string | undefined;
  /** Replicas of each shard. Default: as in the old cluster. */
  replication?: number | undefined;
}

/** The options of `restore`, which can also change the number of shards. */
export interface ClusterRestoreOptions extends RestoreOptions {
  /** The number of shards of the new cluster, 1 to 65536. Default: as in the old cluster. */
  shards?: number | undefined;
}

/** The options of `partition.restore`, which copies one partition into a running cluster. */
export interface PartitionRestoreOptions extends BackupOptions {
  /** The partition's name in the backup. Default: the name of the target partition. */
  source?: string | undefined;
  /** Allows a non-empty target partition. Keys that are not in the backup are deleted. */
  replace?: boolean | undefined;
}

/** The options of `partition.restoreMerging`. */
export type MergeOptions = Omit<PartitionRestoreOptions, 'replace'>;

/** What `partition.restoreMerging` has done with the keys of the backup. */
export interface Merged {
  /** The keys that were absent, and exist again. */
  written: number;
  /** The keys that exist, and keep their current values. */
  kept: number;
  /** The keys that have expired, were ephemeral, or do not fit into their budget. */
  skipped: number;
}

/** The origin and size of a backup. */
export interface BackupSummary {
  cluster: string;
  shards: number;
  replication: number;
  /** Milliseconds since 1970. */
  begunAt: number;
  /** The length of the file. */
  bytes: number;
  /** Sixteen hexadecimal digits. */
  checksum: string;
  partitions: number;
  keys: number;
  semaphores: number;
  topics: number;
  /** A non-enumerable alias of `logs`. */
  records: number;
  logs: number;
  procs: number;
}

/** The contents of a backup, sorted by name. */
export interface BackupListing {
  summary: BackupSummary;
  partitions: { name: string; keys: number; bytes: number }[];
  semaphores: { name: string; permits: number }[];
  topics: { name: string; records: number; logs: number; bytes: number }[];
  procs: { name: string; topic: string }[];
}

/** The result of `recover`. Check each shard for data that may be `missing`. */
export interface Recovered {
  /** The name of the new cluster. */
  cluster: string;
  shards: RecoveredShard[];
}

/** The state that a recovery has found for one shard. */
export interface RecoveredShard {
  shard: number;
  /** The data directory with the shard's newest state. Absent if no directory has the shard. */
  source?: string;
  /** The Raft log index of that state. */
  index: number;
  /** When the entry at `index` was written, in milliseconds since 1970, if the WAL still has it. */
  lastAt?: number;
  /** The data that the shard may have lost. */
  missing: 'nothing' | 'last_writes' | 'all';
  /** Undecided transactions whose prepared changes were dropped. */
  dropped: string[];
  /** What damage has cost, if no replica was sound. `missing` is then `last_writes`. */
  lost?: RecoveryLoss[];
  /** Whether the state includes the last acknowledged write. */
  isCurrent?: boolean;
}

/** Data of one shard that damage has made unreadable or uncertain. */
export interface RecoveryLoss {
  /**
   * One of `keys`, `expiries`, `topic`, `queue`, `last_changes`, `proc_name`, `semaphore`,
   * `deduplication` and `transaction`. Later releases may add kinds.
   */
  kind: string;
  /** The partition, or the other thing's name. Absent for any whose name was lost with it. */
  name?: string;
  /** The first key of a range of `keys`, in hexadecimal. */
  startHex: string;
  /** The exclusive end of that range. Absent at the end of the partition. */
  endHex?: string;
  /** A description for a person. */
  text: string;
}

/**
 * Checks every byte of a backup, and returns its summary. It fails with `RING_BAD_BACKUP` if the
 * file is not a complete backup.
 */
export function checkBackup(file: Path, options?: BackupOptions): Promise<BackupSummary>;
/** Checks a backup and lists its contents. */
export function listBackup(file: Path, options?: BackupOptions): Promise<BackupListing>;
/**
 * Bootstraps a one-member cluster from a backup, and returns the backup's summary. Then open the
 * member with the same `data`, `name` and `cluster`.
 */
export function restore(file: Path, options: ClusterRestoreOptions): Promise<BackupSummary>;
/**
 * Bootstraps a one-member cluster from the data directories of stopped members. The directories are
 * not modified.
 */
export function recover(dirs: readonly Path[], options: RestoreOptions): Promise<Recovered>;
