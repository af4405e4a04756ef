/** A path, or a `file:` URL. */
export type Path = string | URL;

/** How far a call has come. */
export interface Progress {
  /** Bytes that were copied or read. */
  bytes: number;
  percent: number;
}

export interface BackupOptions {
  /** Cancels the call, which rejects when it has cleaned up. */
  signal?: AbortSignal | undefined;
  /** Called ten times a second at most. If it throws, the call ends with that error. */
  onProgress?: ((progress: Progress) => void) | undefined;
}

/** The first member of a new cluster. Open it with the same `data`, `name` and `cluster`. */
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

export interface ClusterRestoreOptions extends RestoreOptions {
  /** The number of shards of the new cluster, 1 to 65536. Default: as in the old cluster. */
  shards?: number | undefined;
}

export interface PartitionRestoreOptions extends BackupOptions {
  /** The partition's name in the backup. Default: the same. */
  source?: string | undefined;
  /** The partition may hold keys. Those that the backup lacks are removed. */
  replace?: boolean | undefined;
}

/** Where a backup comes from, and how much it holds. */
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
  logs: number;
  procs: number;
}

/** What a backup holds, sorted by name. */
export interface BackupListing {
  summary: BackupSummary;
  partitions: { name: string; keys: number; bytes: number }[];
  semaphores: { name: string; permits: number }[];
  topics: { name: string; logs: number; bytes: number }[];
  procs: { name: string; topic: string }[];
}

export interface Recovered {
  /** The name of the new cluster. */
  cluster: string;
  shards: RecoveredShard[];
}

export interface RecoveredShard {
  shard: number;
  /** The directory with its newest state, if any has it. */
  source?: string;
  /** The last entry of that state. */
  index: number;
  /** When that was written, in milliseconds since 1970, if the log still says it. */
  lastAt?: number;
  /** What the shard may lack. */
  missing: 'nothing' | 'last_writes' | 'all';
  /** Undecided transactions whose parts were dropped. */
  dropped: string[];
}

/** Checks every byte of a backup. */
export function checkBackup(file: Path, options?: BackupOptions): Promise<BackupSummary>;
/** Checks a backup, and says what is in it. */
export function listBackup(file: Path, options?: BackupOptions): Promise<BackupListing>;
/** Founds a cluster of one member from a backup. */
export function restore(file: Path, options: ClusterRestoreOptions): Promise<BackupSummary>;
/** Founds one from the directories of stopped members, which do not change. */
export function recover(dirs: readonly Path[], options: RestoreOptions): Promise<Recovered>;
