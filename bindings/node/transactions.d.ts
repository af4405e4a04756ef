import type { Expect, Expiry, Item, NewExpiry, ScanOptions } from './partitions.js';
import type { Job, JobOptions, JobRelations, Queue } from './queues.js';
import type { Lease } from './semaphores.js';
import type { LogBody, LogId, RecordOptions } from './topics.js';
import type { Bytes, CallOptions, Decodable } from './values.js';

/** The range, the direction and the length of a scan in a transaction. */
export type TransactionScanOptions = Omit<ScanOptions, 'local' | keyof CallOptions>;
/**
 * An optimistic transaction over any partitions. It commits only if everything that it read is
 * unchanged. Its reads see its own writes. To abort it, drop it without committing.
 *
 * Reads are awaited, and may run concurrently. Changes and conditions are buffered until the
 * commit. Any call after the commit, even a failed one, fails with `RING_MISUSE`.
 */
export class Transaction {
  private constructor();
  /**
   * Returns a key's value, or undefined if the key does not exist. The transaction commits only if
   * that has not changed. Reading a key after its `increment` fails with `RING_INVALID`.
   */
  get(partition: string, key: Bytes): Promise<(Buffer & Decodable) | undefined>;
  /** As `get`, for up to 4,096 keys of a partition in one call. The values have their order. */
  getMany(partition: string, keys: Bytes[]): Promise<((Buffer & Decodable) | undefined)[]>;
  /**
   * Reads a range of at most 4,096 keys. The transaction commits only if no key in the part that
   * was read has since been changed, added or deleted.
   */
  scan(
    partition: string,
    options?: TransactionScanOptions,
  ): Promise<(Omit<Item, 'revision'> & Decodable)[]>;
  /**
   * Sets a key. The last change of a key wins. A TTL counts from the commit, and does not make the
   * key evictable.
   */
  put(partition: string, key: Bytes, value: Bytes, options?: Expiry): void;
  /** Removes a key as part of the commit, if it exists. */
  delete(partition: string, key: Bytes): void;
  /**
   * Adds `by` (default: 1) to a counter, as `partition.increment` does. Concurrent increments do
   * not conflict. The commit fails with `RING_OUT_OF_BOUNDS` if the sum is outside the bounds.
   */
  increment(
    partition: string,
    key: Bytes,
    by?: number | bigint,
    options?: TransactionIncrementOptions,
  ): void;
  /**
   * Changes only the expiry of a key, as `partition.expire` does, after this transaction's earlier
   * changes. An absent key stays absent, and is no conflict: use `expect` for a condition. Before
   * data format 12, the commit fails with `RING_OLD_CLUSTER`.
   */
  expire(partition: string, key: Bytes, options: NewExpiry): void;
  /** As {@link expire}, but removes the expiry. */
  persist(partition: string, key: Bytes): void;
  /**
   * Adds a condition on the key's state before this transaction's changes. If it does not hold, the
   * commit fails with `RING_CONFLICT`, and `transact` does not retry.
   */
  expect(partition: string, key: Bytes, expect: Expect): void;
  /**
   * Releases a lease as part of the commit. The commit succeeds only if the lease is still held.
   */
  release(lease: Lease): void;
  /** As `release`, for a lease acquired with `semaphore.acquireAs`. */
  releaseAs(name: string, holder: string, token: number): void;
  /** The commit succeeds only if the lease is still held. The holder keeps the lease. */
  expectHeld(lease: Lease): void;
  /** As `expectHeld`, for a lease acquired with `semaphore.acquireAs`. */
  expectHeldAs(name: string, holder: string, token: number): void;
  /** Appends a record as part of the transaction. `commit` resolves with the record ids. */
  append(topic: string, body: LogBody, options?: RecordOptions): void;
  /** Acks a claim as part of the commit. The commit succeeds only if the claim is still open. */
  ack(token: string): void;
  /** Completes a job as part of the commit, which succeeds only if this attempt still has it. */
  ack(job: Pick<Job, 'token'>): void;
  /** Adds a job as part of the transaction. `commit` resolves with its id, among the record ids. */
  add<T, D extends T, C extends T = T>(
    queue: Queue<T>,
    data: D,
    options?: JobOptions & JobRelations<C>,
  ): void;
  /**
   * Applies all changes atomically, and returns the ids of the added jobs and records. The
   * transaction ends whether or not this succeeds.
   *
   * It fails with `RING_CONFLICT` if a key differs from what was read or expected, and with
   * `RING_NOT_HELD` if a lease has ended. It fails with `RING_MISUSE` during a read, and inside
   * `node.transact`. After an unknown outcome, either all changes took effect or none did, and the
   * leases that it would release count as lost.
   */
  commit(): Promise<LogId[]>;
}

/** The lowest and the highest sum that a transaction's increment may produce. */
export interface IncrementBounds {
  min?: number | bigint | undefined;
  max?: number | bigint | undefined;
}

/**
 * The bounds of a transaction's increment, and the expiry of a key that it creates. An expiry needs
 * data format 11: until then, the commit fails with `RING_OLD_CLUSTER`.
 */
export type TransactionIncrementOptions = IncrementBounds & Omit<Expiry, 'keepTtl'>;
