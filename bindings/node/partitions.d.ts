import type { PartitionRestoreOptions, Path } from './backups.js';
import type { Mirror, MirrorOptions } from './mirrors.js';
import type { Body, PendingResponse, RequestOptions } from './requests.js';
import type { Bytes, CallOptions, Decodable, MemberId, Revision } from './values.js';

export interface Found {
  value: Buffer;
  revision: Revision;
}

export interface FoundLocal extends Partial<Found>, Partial<Decodable> {
  /**
   * A bound in milliseconds: the read reflects every write acknowledged more than this long ago.
   * Infinity if no bound is known.
   */
  staleness: number;
}

export interface Item extends Found {
  key: Buffer;
}

/** When a key expires. At most one option may be set. */
export interface Expiry {
  /**
   * The key expires after this many milliseconds, unless it is written again. Up to ten years. Time
   * in which the shard has no leader does not count.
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

export interface PutOptions extends Expiry, CallOptions {}
/** The expiry applies only if the increment creates the key. An existing key keeps its expiry. */
export type IncrementOptions = Omit<PutOptions, 'keepTtl'>;
export interface Lifetime {
  /** Milliseconds until the key expires, or Infinity if it has no TTL. */
  left: number;
  /** Whether the key is ephemeral. */
  whileUp: boolean;
}

export interface PartitionsOptions extends CallOptions {
  prefix?: string | undefined;
  /** Continues the list after this name. Pass the name that ended the previous page. */
  after?: string | undefined;
  /** Maximum number of names, at least 1. Default: no limit. */
  limit?: number | undefined;
}

export type Expect = { revision: Revision } | { value: Bytes } | { absent: true };
export type Change =
  | ({ type: 'put'; key: Bytes; value: Bytes } & Expiry)
  | { type: 'delete'; key: Bytes };

export type Changed =
  | { type: 'put'; key: Buffer; value: Buffer; revision: Revision }
  | { type: 'delete'; key: Buffer; revision: Revision };

/**
 * A key range: all keys that begin with `prefix`, or those from `from` (inclusive) to `to`
 * (exclusive).
 */
export interface RangeOptions extends CallOptions {
  prefix?: Bytes | undefined;
  from?: Bytes | undefined;
  to?: Bytes | undefined;
}

export interface ScanOptions extends RangeOptions {
  reverse?: boolean | undefined;
  /** Maximum number of keys, at least 1. Default: no limit. */
  limit?: number | undefined;
  /** Reads from any replica. The result may be stale, and no majority is needed. */
  local?: boolean | undefined;
}

export interface WatchOptions extends RangeOptions {
  /** Reports changes after this revision. Default: the current revision. */
  after?: Revision | undefined;
}

export interface Scan extends AsyncIterableIterator<Item & Decodable, undefined> {
  /** Reads all remaining items into memory. */
  toArray(): Promise<(Item & Decodable)[]>;
  /** The revision of the state that was read, once the scan has ended. */
  revision: Revision | undefined;
  /** The staleness bound of a local scan, as for `getLocal`. */
  staleness: number | undefined;
  return(): Promise<IteratorReturnResult<undefined>>;
}

export type Watched = Changed & (({ type: 'put' } & Decodable) | { type: 'delete' });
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
  return(): Promise<IteratorReturnResult<undefined>>;
}

export interface PartitionInfo {
  shard: number;
  /** The members assigned to the shard. A new replica may still be catching up. */
  replicas: MemberId[];
  /** The members whose replicas vote now. Until all members run 0.4.0, empty during a move. */
  voters: MemberId[];
  leader: MemberId | undefined;
  keys: number;
  bytes: number;
  revision: Revision;
  applied: number;
  appliedTerm: number;
}

// @ts-ignore: the type is `any` if abstract-level, which only this call needs, is missing
type Level<K, V> = import('abstract-level').AbstractLevel<string | Buffer | Uint8Array, K, V>;

type LevelOptions = { keyEncoding?: string | undefined; valueEncoding?: string | undefined };

/** A named, ordered, replicated map of bytes to bytes. Created by `node.partition(name)`. */
export class Partition {
  private constructor();
  readonly name: string;
  get(key: Bytes, options?: CallOptions): Promise<(Found & Decodable) | undefined>;
  /** Reads up to 4,096 keys from one snapshot. The results are in the same order as `keys`. */
  getMany(
    keys: readonly Bytes[],
    options?: CallOptions,
  ): Promise<((Found & Decodable) | undefined)[]>;
  /** Returns a key's remaining lifetime, or undefined if the key does not exist. */
  ttl(key: Bytes, options?: CallOptions): Promise<Lifetime | undefined>;
  getLocal(key: Bytes, options?: CallOptions): Promise<FoundLocal>;
  put(key: Bytes, value: Bytes, options?: PutOptions): Promise<Revision>;
  /**
   * Adds `by` (default: 1) to a key whose value is a decimal 64-bit integer, and returns the sum.
   * An absent key counts as 0. For sums beyond 2^53, pass a bigint.
   */
  increment(key: Bytes, by: bigint, options?: IncrementOptions): Promise<bigint>;
  increment(key: Bytes, by?: number, options?: IncrementOptions): Promise<number>;
  delete(key: Bytes, options?: CallOptions): Promise<boolean>;
  /**
   * Deletes a range of keys in batches, which is not atomic, and returns the number of keys.
   * `timeout` applies to each batch.
   */
  deleteRange(options: RangeOptions): Promise<number>;
  /** Deletes all keys, as `deleteRange` does. */
  clear(options?: CallOptions): Promise<number>;
  compareAndSet(
    key: Bytes,
    expect: Expect,
    value?: Bytes,
    options?: PutOptions,
  ): Promise<{ swapped: boolean; revision: Revision }>;
  batch(changes: readonly Change[], options?: CallOptions): Promise<Revision>;
  scan(options?: ScanOptions): Scan;
  watch(options?: WatchOptions): Watch;
  /** Loads a range of keys into memory, and keeps it current. Resolves once it is loaded. */
  mirror(options?: MirrorOptions): Promise<Mirror>;
  info(options?: CallOptions): Promise<PartitionInfo>;
  /** Writes a backup's keys into this partition, with new revisions. Returns the number of keys. */
  restore(file: Path, options?: PartitionRestoreOptions): Promise<number>;
  request(route: string, body?: Body, options?: RequestOptions): PendingResponse;
  level<K = string, V = string>(options?: LevelOptions): Level<K, V>;
  // This overload comes last, so that `ReturnType<Partition['level']>` has string keys and values.
  level(options?: LevelOptions): Level<string, string>;
}

// Without this line, a declaration file also exports the declarations that lack `export`.
export {};
