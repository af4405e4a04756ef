import type { Expect, Expiry, Item, ScanOptions } from './partitions.js';
import type { Job, JobOptions, JobRelations, Queue } from './queues.js';
import type { Lease } from './semaphores.js';
import type { LogBody, LogId, RecordOptions } from './topics.js';
import type { Bytes, CallOptions, Decodable } from './values.js';

export type TransactionScanOptions = Omit<ScanOptions, 'local' | keyof CallOptions>;
/**
 * An optimistic transaction over any partitions. It commits only if everything that it read is
 * unchanged. Its reads see its own writes. To abort it, drop it without committing.
 */
export class Transaction {
  private constructor();
  get(partition: string, key: Bytes): Promise<(Buffer & Decodable) | undefined>;
  /** Reads a range of at most 4,096 keys. */
  scan(
    partition: string,
    options?: TransactionScanOptions,
  ): Promise<(Omit<Item, 'revision'> & Decodable)[]>;
  /** Sets a key. A TTL counts from the commit. */
  put(partition: string, key: Bytes, value: Bytes, options?: Expiry): void;
  delete(partition: string, key: Bytes): void;
  /**
   * Adds `by` (default: 1) to a counter, as `partition.increment` does. Concurrent increments do
   * not conflict. The commit fails with `RING_OUT_OF_BOUNDS` if the sum is outside the bounds.
   */
  increment(partition: string, key: Bytes, by?: number | bigint, bounds?: IncrementBounds): void;
  /** Adds a condition on the key's state before this transaction's changes. */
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
   * Applies all changes atomically. Await all reads first. Do not call it inside `node.transact`.
   */
  commit(): Promise<LogId[]>;
}

/** The lowest and the highest sum that a transaction's increment may produce. */
export interface IncrementBounds {
  min?: number | bigint | undefined;
  max?: number | bigint | undefined;
}
