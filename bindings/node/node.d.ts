import { EventEmitter } from 'node:events';
import type { BackupOptions, BackupSummary, Path } from './backups.js';
import type { ConnectedClient, Events, Health, Member, MemberStatus } from './members.js';
import type { OpenOptions } from './options.js';
import type { Partition, PartitionsOptions } from './partitions.js';
import type { Queue, QueueHandleOptions, QueueStatus } from './queues.js';
import type { Body, Handler, Pattern, PendingResponse, RequestOptions } from './requests.js';
import type { Election, Holders, Lock, Semaphore } from './semaphores.js';
import type { Claim, ClaimOptions, LogId, NewLog, Proc, ProcInfo, Processor } from './topics.js';
import type { ProcessorHandler, ProcessorOptions, PruneOptions, ReclaimOptions } from './topics.js';
import type { RecordBatch, Topic, TopicInfo } from './topics.js';
import type { Transaction } from './transactions.js';
import type { Bytes, CallOptions, Headers, MemberId } from './values.js';

/** A member or a client of a cluster. Created by `open`. */
export class RingNode extends EventEmitter<Events> implements AsyncDisposable {
  private constructor();
  whoami(): MemberId;
  /** Returns the cluster's id as a decimal number. It distinguishes clusters with the same name. */
  clusterId(): string;
  /**
   * Checks whether this node is connected to a majority of the members and has caught up. Use it in
   * a health endpoint: it neither blocks nor throws.
   */
  readiness(): Health;
  /** Checks that this node is open, has not halted, and makes progress. */
  liveness(): Health;
  members(options?: { clients?: false }): Member[];
  members(options: { clients: boolean }): (Member | ConnectedClient)[];
  status(member?: MemberId, options?: CallOptions): Promise<MemberStatus>;
  metrics(options?: CallOptions): Promise<string>;
  join(addresses: string | readonly string[], options?: CallOptions): Promise<void>;
  leave(): Promise<void>;
  tellToLeave(
    member: MemberId,
    options?: CallOptions & { force?: boolean | undefined },
  ): Promise<MemberStatus>;
  /** Reads the cluster's replication factor. */
  replication(options?: CallOptions): Promise<number>;
  /** Sets the replication factor, 1 to 9. Replicas are added or removed afterwards. */
  setReplication(replicas: number, options?: CallOptions): Promise<void>;
  /**
   * Switches the cluster to a new data format, after which no member can return to a release
   * without it. Does nothing if the cluster has that format. The error names a member in the way.
   */
  finalizeUpgrade(format: number, options?: CallOptions): Promise<void>;
  /** Writes an online backup of the whole cluster to a file. */
  backup(file: Path, options?: BackupOptions): Promise<BackupSummary>;
  slot(key: Bytes): number;
  owner(key: Bytes): MemberId | undefined;
  owners(key: Bytes, count: number): MemberId[];
  /** As `owners`, for the keys of a slot, 0 to 65,535. */
  slotOwners(slot: number, count: number): MemberId[];
  next(key: Bytes, skip?: readonly MemberId[]): MemberId | undefined;
  isMine(key: Bytes): boolean;
  track(
    key: Bytes,
    options?: {
      signal?: AbortSignal | undefined;
      onNext?: ((next: MemberId, before: MemberId | undefined) => void) | undefined;
    },
  ): Promise<MemberId | undefined>;
  replica(key: Bytes, options?: { signal?: AbortSignal | undefined }): Promise<void>;
  partition(name: string): Partition;
  /** Lists the partitions that have keys. The order is stable, but not alphabetical. */
  partitions(options?: PartitionsOptions): Promise<string[]>;
  /**
   * Begins a transaction that must be committed explicitly. The options apply to each of its calls.
   */
  transaction(options?: CallOptions): Transaction;
  /**
   * Runs a function in a transaction and commits it. On a conflict the function runs again, so it
   * must have no side effects. No attempt starts after `timeout`.
   */
  transact<T>(
    work: (transaction: Transaction) => T | Promise<T>,
    options?: CallOptions,
  ): Promise<T>;
  /** Returns a handle to a queue whose jobs have data of type `T`. It performs no I/O. */
  queue<T = any>(name: string, options?: QueueHandleOptions<T>): Queue<T>;
  /** Lists all queues, ordered by name. */
  queues(options?: CallOptions): Promise<QueueStatus[]>;
  topic(name: string): Topic;
  /** Appends records to any topics atomically. */
  commit(logs: readonly NewLog[], options?: CallOptions): Promise<LogId[]>;
  commit(log: NewLog, options?: CallOptions): Promise<LogId>;
  /** With `scheduled`, also lists the topics that have only scheduled records. */
  topics(options?: CallOptions & { scheduled?: boolean | undefined }): Promise<TopicInfo[]>;
  procs(options?: CallOptions): Promise<ProcInfo[]>;
  /** As `topic.gc`, for every topic. */
  gc(options: PruneOptions): Promise<number>;
  findProc(name: string, options?: CallOptions): Promise<Proc>;
  /** Claims records from any of these procs, rotating among those that have records. */
  available(procs: readonly Proc[], options?: ClaimOptions): Promise<Claim | undefined>;
  ack(token: string, options?: CallOptions): Promise<void>;
  ackCommit(
    token: string,
    logs: NewLog | readonly NewLog[],
    options?: CallOptions,
  ): Promise<LogId[]>;
  /** As `claim.extend`. Returns the milliseconds for which the claim is certain to stay open. */
  extend(token: string, time: number, options?: CallOptions): Promise<number>;
  reclaim(token: string, options?: ReclaimOptions): Promise<void>;
  giveBack(token: string, options?: CallOptions): Promise<void>;
  /**
   * Waits until these procs (default: all) have acked all records. Without `timeout` it waits
   * indefinitely.
   */
  waitForProcs(names?: string | readonly string[], options?: CallOptions): Promise<void>;
  /**
   * Starts a processor: a loop that claims records and passes them to `handler`. If `handler` is
   * the path or URL of a module, the module's default export runs on worker threads.
   */
  processor(
    name: string,
    options: Omit<ProcessorOptions, 'from' | 'to'> & {
      from: string | readonly string[];
      to?: string | readonly string[] | undefined;
    },
    handler: ProcessorHandler<RecordBatch> | string | URL,
  ): Promise<Processor>;
  /** Returns a handle to a semaphore. If `permits` is omitted, the semaphore must exist. */
  semaphore(name: string, permits?: number): Semaphore;
  lock(name: string): Lock;
  election(name: string): Election;
  /** Lists the semaphores, locks and elections that have waiters, the most contended first. */
  contended(options?: CallOptions): Promise<Holders[]>;
  request(key: Bytes, route: string, body?: Body, options?: RequestOptions): PendingResponse;
  requestTo(
    member: MemberId,
    route: string,
    body?: Body,
    options?: RequestOptions,
  ): PendingResponse;
  fire(
    key: Bytes,
    route: string,
    body?: Body,
    options?: CallOptions & { headers?: Headers | undefined },
  ): Promise<void>;
  /** Sends a one-way request to one member, which may be this one. Resolves when it is sent. */
  fireTo(
    member: MemberId,
    route: string,
    body?: Body,
    options?: CallOptions & { headers?: Headers | undefined },
  ): Promise<void>;
  handle(route: string, handler: Handler): this;
  handle(pattern: Pattern, handler: Handler): this;
  handle(rest: Handler): this;
  unhandle(what?: string | Pattern): boolean;
  serve(): void;
  ref(): this;
  unref(): this;
  close(options?: { timeout?: number | undefined }): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

/** Opens a node and waits until it is up. */
export function open(options?: OpenOptions): Promise<RingNode>;
/** The version of the C library. */
export const version: string;
