import type { MergeOptions, Merged, PartitionRestoreOptions, Path } from './backups.js';
import type { Mirror, MirrorOptions } from './mirrors.js';
import type { Body, PendingResponse, RequestOptions } from './requests.js';
import type { Bytes, CallOptions, Decodable, MemberId, Revision } from './values.js';

/** The value of a key that exists. */
export interface Found {
  /** The stored bytes. A string was stored as UTF-8. */
  value: Buffer;
  /** The revision of the key's last change. `compareAndSet` can expect it. */
  revision: Revision;
}

/** The result of a local read. If the key does not exist, it has only `staleness`. */
export interface FoundLocal extends Partial<Found>, Partial<Decodable> {
  /**
   * A bound in milliseconds: the read reflects every write acknowledged more than this long ago.
   * Infinity if no bound is known.
   */
  staleness: number;
}

/** A key that a scan has found, with its value. */
export interface Item extends Found {
  key: Buffer;
}

/** When a key expires. At most one option may be set. */
export interface Expiry {
  /**
   * The key expires after this many milliseconds, unless it is written again. Up to ten years. From
   * data format 11, time in which the cluster is stopped counts too.
   */
  ttl?: number | undefined;
  /**
   * The key expires at this time, by the clock of its shard's leader, even if the cluster was
   * stopped meanwhile. A number means milliseconds since 1970.
   */
  expiresAt?: Date | number | undefined;
  /**
   * Makes the key ephemeral: it is deleted when this node closes, or when the node has been dead or
   * disconnected for ten seconds. A `leaseLost` event without a name means that the key must be put
   * again.
   */
  whileUp?: boolean | undefined;
  /** The key keeps its TTL, or stays ephemeral. A new key does not expire. */
  keepTtl?: boolean | undefined;
}

/** The options of a write: its deadline, and at most one kind of expiry. */
export interface PutOptions extends Expiry, CallOptions {}
/** The expiry applies only if the increment creates the key. An existing key keeps its expiry. */
export type IncrementOptions = Omit<PutOptions, 'keepTtl'>;
/** The expiry that `expire` gives a key: `ttl` or `expiresAt`, as in {@link Expiry}. */
export type NewExpiry =
  | { ttl: number; expiresAt?: undefined }
  | { ttl?: undefined; expiresAt: Date | number };
/** The options of `partition.persist`. */
export interface PersistOptions extends CallOptions {
  /** Changes the key only if it has this revision. Default: any revision. */
  revision?: Revision | undefined;
}

/** The new expiry of a key, with the options that `partition.persist` has too. */
export type ExpireOptions = NewExpiry & PersistOptions;
/** The remaining lifetime of a key, from `partition.ttl`. */
export interface Lifetime {
  /** Milliseconds until the key expires, or Infinity if it has no TTL. */
  left: number;
  /** Whether the key is ephemeral. */
  whileUp: boolean;
  /**
   * Whether the key counts towards a budget, and so may be evicted before it expires. Only a result
   * that a test has built may lack it.
   */
  evictable?: boolean;
}

/** The options of a handle to a partition. */
export interface PartitionOptions {
  /**
   * Makes this handle's writes with `ttl` or `expiresAt` evictable. While the partition's evictable
   * keys exceed this many bytes, those that were written longest ago are deleted. Other keys are
   * never evicted, and do not count. Default: Infinity, with which no write is evictable.
   *
   * A key counts as its size with its value, and at least 1 KiB. A write that alone exceeds the
   * budget fails with `RING_TOO_LARGE`. The budget of the latest evictable write holds. Keys that
   * are written before the cluster has data format 11 are not evictable.
   */
  maxBytes?: number | undefined;
}

/** Selects the names that `node.partitions` returns. */
export interface PartitionsOptions extends CallOptions {
  /** Lists only the names that begin with this text. */
  prefix?: string | undefined;
  /** Continues the list after this name. Pass the name that ended the previous page. */
  after?: string | undefined;
  /** Maximum number of names, at least 1. Default: no limit. */
  limit?: number | undefined;
}

/** A condition on a key: it has this revision, it has this value, or it does not exist. */
export type Expect = { revision: Revision } | { value: Bytes } | { absent: true };
/** One change in a batch. Each put may have its own expiry. */
export type Change =
  | ({ type: 'put'; key: Bytes; value: Bytes } & Expiry)
  | { type: 'delete'; key: Bytes };

/** A committed change of a key. The changes of one batch have the same revision. */
export type Changed =
  | { type: 'put'; key: Buffer; value: Buffer; revision: Revision }
  | { type: 'delete'; key: Buffer; revision: Revision };

/**
 * A key range: all keys that begin with `prefix`, or those from `from` (inclusive) to `to`
 * (exclusive).
 */
export interface RangeOptions extends CallOptions {
  /** Selects the keys that begin with these bytes. It excludes `from` and `to`. */
  prefix?: Bytes | undefined;
  /** The lower bound, inclusive. Default: the start of the partition. */
  from?: Bytes | undefined;
  /** The upper bound, exclusive. Default: the end of the partition. */
  to?: Bytes | undefined;
}

/** The range, the direction and the length of a scan. `timeout` applies to each page. */
export interface ScanOptions extends RangeOptions {
  /** Yields the keys in descending order. `from` is still the lower bound. */
  reverse?: boolean | undefined;
  /** Maximum number of keys, at least 1. Default: no limit. */
  limit?: number | undefined;
  /** Reads from any replica. The result may be stale, and no majority is needed. */
  local?: boolean | undefined;
}

/**
 * The range of a watch, and the revision after which it begins. `timeout` is the longest outage
 * that the watch tolerates, at least 10,000. By default an established watch waits through any
 * outage.
 */
export interface WatchOptions extends RangeOptions {
  /** Reports changes after this revision. Default: the current revision. */
  after?: Revision | undefined;
}

/** An iterator over the keys of one state of a partition. Created by `partition.scan()`. */
export interface Scan extends AsyncIterableIterator<Item & Decodable, undefined> {
  /** Reads all remaining items into memory. */
  toArray(): Promise<(Item & Decodable)[]>;
  /** The revision of the state that was read, once the scan has ended. */
  revision: Revision | undefined;
  /** The staleness bound of a local scan, as for `getLocal`. */
  staleness: number | undefined;
  /** Ends the scan and releases its snapshot, as `break` does. */
  return(): Promise<IteratorReturnResult<undefined>>;
}

/** A change as a watch yields it. A put has `text()` and `json()`. */
export type Watched = Changed & (({ type: 'put' } & Decodable) | { type: 'delete' });
/**
 * An iterator over the changes of a range, in commit order. Created by `partition.watch()`. It
 * never ends by itself, and keeps the process alive.
 */
export interface Watch extends AsyncIterableIterator<Watched, undefined> {
  /**
   * Resolves when the watch is established. Every change after the returned revision is reported.
   */
  ready(): Promise<Revision>;
  /**
   * The revision up to which all changes were yielded, or undefined until the watch is established.
   * To resume, pass it as `after`. The revision of a change does not suffice, because the other
   * changes of its batch may still follow.
   */
  readonly revision?: Revision | undefined;
  /** Ends the watch, as `break` does. */
  return(): Promise<IteratorReturnResult<undefined>>;
}

/** The location and the size of a partition, from `partition.info`. */
export interface PartitionInfo {
  /** The shard that holds the partition. */
  shard: number;
  /** The members assigned to the shard. A new replica may still be catching up. */
  replicas: MemberId[];
  /** The members whose replicas vote now. They differ from `replicas` during a move. */
  voters: MemberId[];
  /** The shard's leader, if it is known. */
  leader: MemberId | undefined;
  /** The number of keys. */
  keys: number;
  /** The total size of the keys and values. */
  bytes: number;
  /** The revision of the shard's last change. */
  revision: Revision;
  /** The index of the last Raft entry that the queried replica had applied. */
  applied: number;
  /** The term of that entry. */
  appliedTerm: number;
  /** The use of the partition's budget, or undefined if it has no evictable key. */
  budget?: Budget | undefined;
}

/** The budget of a partition's evictable keys, and its use. */
export interface Budget {
  /** The budget in force, which is the `maxBytes` of the latest evictable write. */
  maxBytes: number;
  /** What the evictable keys count towards it: each its size with its value, and at least 1 KiB. */
  bytes: number;
  /** The number of evictable keys. */
  keys: number;
  /**
   * The number of keys that the queried replica has evicted. It returns to 0 when that replica
   * restarts or is refilled, and when no evictable key is left.
   */
  evictions: number;
}

// @ts-ignore: the type is `any` if abstract-level, which only this call needs, is missing
type Level<K, V> = import('abstract-level').AbstractLevel<string | Buffer | Uint8Array, K, V>;

type LevelOptions = { keyEncoding?: string | undefined; valueEncoding?: string | undefined };

/**
 * A named, ordered, replicated map of bytes to bytes. Created by `node.partition(name)`. It exists
 * as soon as it has a key.
 *
 * A read sees every write that was acknowledged before it began, through any node, unless it is a
 * local read. Writes from one thread are applied in call order. A write resolves once it is durable
 * on a majority of the replicas. If it rejects with {@link RingError.outcomeUnknown}, it may have
 * taken effect, or still may.
 */
export class Partition {
  private constructor();
  readonly name: string;
  /** Returns a key's value and revision, or undefined if the key does not exist. */
  get(key: Bytes, options?: CallOptions): Promise<(Found & Decodable) | undefined>;
  /**
   * Reads up to 4,096 keys from one snapshot. The results are in the same order as `keys`. It fails
   * with `RING_TOO_LARGE` if the values exceed 12 MiB.
   */
  getMany(
    keys: readonly Bytes[],
    options?: CallOptions,
  ): Promise<((Found & Decodable) | undefined)[]>;
  /** Returns a key's remaining lifetime, or undefined if the key does not exist. */
  ttl(key: Bytes, options?: CallOptions): Promise<Lifetime | undefined>;
  /**
   * As `get`, but reads from any replica, preferably this member's own. It needs no majority, so
   * the result may be stale: check its `staleness`.
   */
  getLocal(key: Bytes, options?: CallOptions): Promise<FoundLocal>;
  /**
   * Sets a key, and returns the revision of the change. The key loses any earlier expiry, unless
   * `keepTtl` is set.
   *
   * A key has at most 64 KiB, and a value by default 8 MiB. After an unknown outcome the key may
   * have the new value, and a retry may overwrite another caller's later write.
   */
  put(key: Bytes, value: Bytes, options?: PutOptions): Promise<Revision>;
  /**
   * Adds a bigint to a counter, as the other overload adds a number. The sum is a bigint, so it is
   * exact beyond 2^53.
   */
  increment(key: Bytes, by: bigint, options?: IncrementOptions): Promise<bigint>;
  /**
   * Adds `by` (default: 1) to a key whose value is a decimal 64-bit integer, and returns the sum.
   * An absent key counts as 0. A sum beyond 2^53 is returned as a bigint, despite this type. If a
   * counter can grow that large, pass a bigint.
   *
   * It fails with `RING_NOT_INTEGER` for any other value, and with `RING_OVERFLOW` if the sum
   * exceeds 64 bits. After an unknown outcome, a retry may add twice.
   */
  increment(key: Bytes, by?: number, options?: IncrementOptions): Promise<number>;
  /**
   * Removes a key, and returns whether it existed. After an unknown outcome the key may be gone,
   * and a retry then returns false.
   */
  delete(key: Bytes, options?: CallOptions): Promise<boolean>;
  /**
   * Deletes a range of keys, and returns their number. The range needs a non-empty prefix or bound.
   *
   * The call deletes in batches and is not atomic: keys written meanwhile may remain. `timeout`
   * applies to each batch. After an error or a cancellation some keys may be gone: repeat the call.
   */
  deleteRange(options: RangeOptions): Promise<number>;
  /** Deletes all keys, as `deleteRange` does. */
  clear(options?: CallOptions): Promise<number>;
  /**
   * Sets a key if it meets `expect`, or deletes it if `value` is undefined. A failed condition is
   * not an error: `swapped` is false. `revision` is the key's revision now, or 0 if it does not
   * exist.
   *
   * After an unknown outcome, repeat the call with the same expected revision, which succeeds at
   * most once. If the condition then fails, read the key to learn whether the first call wrote it.
   */
  compareAndSet(
    key: Bytes,
    expect: Expect,
    value?: Bytes,
    options?: PutOptions,
  ): Promise<{ swapped: boolean; revision: Revision }>;
  /**
   * Changes only the expiry of a key, which keeps its value and gets a new revision. The result is
   * that of {@link compareAndSet}: `swapped` is false if the key does not exist, or lacks the
   * expected `revision`.
   *
   * An evictable key stays evictable, and a handle with `maxBytes` makes the key so. The call needs
   * data format 12: until then, it fails with `RING_OLD_CLUSTER`.
   */
  expire(key: Bytes, options: ExpireOptions): Promise<{ swapped: boolean; revision: Revision }>;
  /** As {@link expire}, but removes the expiry. The key is then neither evictable nor ephemeral. */
  persist(key: Bytes, options?: PersistOptions): Promise<{ swapped: boolean; revision: Revision }>;
  /**
   * Applies several changes atomically, and returns their common revision. The last change of a key
   * wins. By default a batch has at most 4,096 changes and 12 MiB. After an unknown outcome, either
   * all of them took effect or none did.
   */
  batch(changes: readonly Change[], options?: CallOptions): Promise<Revision>;
  /**
   * Iterates over a range of keys in byte order, by default over all keys. All items come from one
   * state of the partition.
   *
   * A scan that loses its replica, or is idle for longer than the limit `cursorTtl`, fails with
   * `RING_INTERRUPTED`. Continue at {@link RingError.resume} with a new scan, which sees a newer
   * state.
   */
  scan(options?: ScanOptions): Scan;
  /**
   * Iterates over the changes in a range of keys: each once, in commit order. Await
   * {@link Watch.ready} before a write that the watch must see. To continue from a scan or another
   * watch, pass its `revision` as `after`.
   *
   * An established watch waits through outages. It fails with `RING_COMPACTED` if the changes that
   * it needs are no longer kept: scan, and then watch again.
   */
  watch(options?: WatchOptions): Watch;
  /** Loads a range of keys into memory, and keeps it current. Resolves once it is loaded. */
  mirror(options?: MirrorOptions): Promise<Mirror>;
  /**
   * Returns the partition's shard, replicas, leader and size. It counts the keys, which takes
   * longer than the default timeout if there are more than a few million.
   */
  info(options?: CallOptions): Promise<PartitionInfo>;
  /**
   * Writes a backup's keys into this partition, with new revisions. Returns the number of keys.
   *
   * The partition must be empty, unless `replace` is set. After an unknown outcome or a
   * cancellation some keys may have changed: repeat the call with `replace`.
   */
  restore(file: Path, options?: PartitionRestoreOptions): Promise<number>;
  /**
   * Writes those keys of a backup that this partition lacks, and keeps all others. Writers need not
   * stop. **Keys that were deleted since the backup return**, unless they have expired.
   *
   * After an unknown outcome or a cancellation some keys may have been written: repeat the call.
   */
  restoreMerging(file: Path, options?: MergeOptions): Promise<Merged>;
  /**
   * As {@link RingNode.request}, but to the leader of this partition's shard, so that the handler
   * runs next to the data.
   */
  request(route: string, body?: Body, options?: RequestOptions): PendingResponse;
  /**
   * Returns this partition as an `abstract-level` 3 database, with sublevels, encodings and hooks.
   * Install that package first.
   *
   * Its batches are atomic, and take up to 4,096 changes. An iterator reads the state as of its
   * creation. After a `seek()` to an unread position, it reads the current state.
   */
  level<K = string, V = string>(options?: LevelOptions): Level<K, V>;
  // This overload comes last, so that `ReturnType<Partition['level']>` has string keys and values.
  /** As the other overload, with strings as keys and values. */
  level(options?: LevelOptions): Level<string, string>;
}

// Without this line, a declaration file also exports the declarations that lack `export`.
export {};
