import { EventEmitter } from 'node:events';
import type { BackupOptions, BackupSummary, Path } from './backups.js';
import type { ConnectedClient, Events, Health, Member, MemberStatus, Verdict } from './members.js';
import type { OpenOptions } from './options.js';
import type { Partition, PartitionOptions, PartitionsOptions } from './partitions.js';
import type { Queue, QueueHandleOptions, QueueStatus, TakeOptions, TakenJob } from './queues.js';
import type { Body, Handler, Pattern, PendingResponse, RequestOptions } from './requests.js';
import type { Election, Holders, Lock, Semaphore } from './semaphores.js';
import type { Claim, ClaimOptions, LogId, NewLog, Proc, ProcInfo, Processor } from './topics.js';
import type { ProcessorHandler, ProcessorOptions, PruneOptions, ReclaimOptions } from './topics.js';
import type { RecordBatch, Topic, TopicInfo } from './topics.js';
import type { Transaction } from './transactions.js';
import type { Bytes, CallOptions, Headers, MemberId } from './values.js';

/**
 * A member or a client of a cluster. Created by {@link open}. `node.on(name, listener)` receives
 * its {@link Events}.
 */
export class RingNode extends EventEmitter<Events> implements AsyncDisposable {
  private constructor();
  /**
   * Whether this node was opened as `shared`, and currently runs the member. That can change at any
   * time, so use an election for work that must run in one process.
   */
  readonly isHost: boolean;
  /**
   * The cluster's data format, as far as this node knows it, or 0 once the node is closed. It may
   * be 1 for a moment after the node has opened.
   */
  readonly format: number;
  /**
   * Whether another cluster of the same name answers in place of this node's, as after a restore.
   * Calls then time out, and long waits end. A new client reaches the new cluster.
   */
  readonly isClusterReplaced: boolean;
  /** Returns this node's own id. */
  whoami(): MemberId;
  /** Returns the cluster's id as a decimal number. It distinguishes clusters with the same name. */
  clusterId(): string;
  /**
   * Checks whether this node is connected to a majority of the members and has caught up. Use it in
   * a health endpoint: it neither blocks nor throws.
   */
  readiness(): Health;
  /**
   * Waits until `readiness` succeeds. Without `timeout` the wait has no limit. A `RING_TIMEOUT`
   * gives the reason why the node is not ready. Closing the node ends the wait.
   */
  waitUntilReady(options?: CallOptions): Promise<void>;
  /** Checks that this node is open, has not halted, and makes progress. */
  liveness(): Health;
  /**
   * Queries all members, and returns the verdict of `ring status`. An outage is a verdict, not an
   * error. The call ends within `timeout`, 6 s by default and at most 60 s. A member that does not
   * respond within half of it counts as unreachable.
   */
  verdict(options?: CallOptions): Promise<Verdict>;
  /** Lists the registered members that this node knows, with their states. It performs no I/O. */
  members(options?: { clients?: false }): Member[];
  /** With `clients`, also lists the clients that are connected to this member. */
  members(options: { clients: boolean }): (Member | ConnectedClient)[];
  /** Returns the status that a member reports, by default this one. A client must give the id. */
  status(member?: MemberId, options?: CallOptions): Promise<MemberStatus>;
  /** Returns this node's metrics in the Prometheus text format. */
  metrics(options?: CallOptions): Promise<string>;
  /** Adds seed addresses, which the node keeps dialling to reach the members of its cluster. */
  join(addresses: string | readonly string[], options?: CallOptions): Promise<void>;
  /**
   * Leaves the cluster, and resolves when this member's replicas have moved to other members. Close
   * the node afterwards.
   *
   * The call has no timeout. If the leave is refused, the node remains a member, and the call fails
   * with `RING_INVALID` and the reason.
   */
  leave(): Promise<void>;
  /**
   * Begins the leave of a member, and returns that member's status. A refusal appears in `stays`,
   * possibly only in a later status.
   *
   * With `force`, the member leaves even if too many others are down for a majority to remain.
   * Those are declared lost, and their shards keep fewer replicas.
   */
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
  /**
   * Writes an online backup of the whole cluster to a file, and returns its summary. The backup has
   * every write that was acknowledged before the call, and no partial transaction.
   */
  backup(file: Path, options?: BackupOptions): Promise<BackupSummary>;
  /** Returns a key's slot on the hash ring, 0 to 65,535. It is the same on every node. */
  slot(key: Bytes): number;
  /**
   * Returns the member that handles requests for a key, or undefined if there is none. Nodes may
   * disagree while a change of the membership spreads.
   */
  owner(key: Bytes): MemberId | undefined;
  /** Returns a key's owner and its successors in order, `count` members at most. */
  owners(key: Bytes, count: number): MemberId[];
  /** As `owners`, for the keys of a slot, 0 to 65,535. */
  slotOwners(slot: number, count: number): MemberId[];
  /** Returns the first successor of a key's owner that is not in `skip`, if there is one. */
  next(key: Bytes, skip?: readonly MemberId[]): MemberId | undefined;
  /**
   * Returns whether this member owns a key. Ownership is not a lock: two members may both claim a
   * key while a change of the membership spreads.
   */
  isMine(key: Bytes): boolean;
  /**
   * Waits until a key moves away from this member, and returns its new owner, if it has one.
   * Meanwhile, `onNext` receives each member that becomes next in line for the key.
   *
   * The wait has no limit. It fails with `RING_CONFLICT` if another member owns the key.
   */
  track(
    key: Bytes,
    options?: {
      signal?: AbortSignal | undefined;
      onNext?: ((next: MemberId, before: MemberId | undefined) => void) | undefined;
    },
  ): Promise<MemberId | undefined>;
  /**
   * Waits, without a limit, until this member owns a key. It fails with `RING_CONFLICT` if the
   * member already does.
   */
  replica(key: Bytes, options?: { signal?: AbortSignal | undefined }): Promise<void>;
  /** Returns a handle to a partition. It performs no I/O. */
  partition(name: string, options?: PartitionOptions): Partition;
  /** Lists the partitions that have keys. The order is stable, but not alphabetical. */
  partitions(options?: PartitionsOptions): Promise<string[]>;
  /**
   * Begins a transaction that must be committed explicitly. The options apply to each of its calls.
   */
  transaction(options?: CallOptions): Transaction;
  /**
   * Runs `work` in a transaction, commits it, and returns the result of `work`. If data that it
   * read has changed, `work` runs again, so it must have no side effects.
   *
   * No attempt starts after `timeout`: the call then fails with the last `RING_CONFLICT`. None
   * starts after an unknown outcome either. If `work` throws, nothing is committed.
   *
   * If `work` returns an array of promises, the commit waits for them. A generator is a
   * `TypeError`, because it would run only afterwards.
   */
  transact<T>(
    work: (transaction: Transaction) => T | Promise<T>,
    options?: CallOptions,
  ): Promise<T>;
  /** Returns a handle to a queue whose jobs have data of type `T`. It performs no I/O. */
  queue<T = any>(name: string, options?: QueueHandleOptions<T>): Queue<T>;
  /** Lists all queues, ordered by name. */
  queues(options?: CallOptions): Promise<QueueStatus[]>;
  /**
   * Takes jobs from 1 to 1,024 distinct queues, by priority. The result is empty if no job came
   * within `wait`. Repeat the same list of queues, because the node keeps its state for a list.
   *
   * A missing queue is created. A payload that cannot be decoded fails its attempt, as in a worker.
   */
  take<T = any>(
    queues: readonly (Queue<T> | string)[],
    options?: TakeOptions,
  ): Promise<TakenJob<T>[]>;
  /**
   * Returns a handle to a topic. It performs no I/O. A name that begins with `{partition}` is
   * stored in the shard of that partition.
   */
  topic(name: string): Topic;
  /**
   * Appends records to any topics atomically, and returns their ids in order. After an unknown
   * outcome, a retry may append them twice.
   */
  commit(logs: readonly NewLog[], options?: CallOptions): Promise<LogId[]>;
  /** Appends one record to its topic, and returns its id. */
  commit(log: NewLog, options?: CallOptions): Promise<LogId>;
  /**
   * Lists all topics, ordered by name. With `scheduled`, also lists those that have only scheduled
   * records.
   */
  topics(options?: CallOptions & { scheduled?: boolean | undefined }): Promise<TopicInfo[]>;
  /** Lists the procs and subscriptions of all topics, ordered by topic and name. */
  procs(options?: CallOptions): Promise<ProcInfo[]>;
  /** As `topic.gc`, for every topic except those with dead letters that were never replayed. */
  gc(options: PruneOptions): Promise<number>;
  /**
   * Returns the proc with this name, in any topic. It fails with `RING_NO_PROC` if there is none.
   */
  findProc(name: string, options?: CallOptions): Promise<Proc>;
  /**
   * As {@link Proc.claim}, from any of up to 1,024 procs. It rotates among those that have records.
   */
  available(procs: readonly Proc[], options?: ClaimOptions): Promise<Claim | undefined>;
  /** As {@link Claim.ack}, for the claim with this token, which any node may have obtained. */
  ack(token: string, options?: CallOptions): Promise<void>;
  /** As {@link Claim.ackCommit}, for the claim with this token. */
  ackCommit(
    token: string,
    logs: NewLog | readonly NewLog[],
    options?: CallOptions,
  ): Promise<LogId[]>;
  /**
   * As {@link Claim.extend}, for the claim with this token. Returns the milliseconds for which the
   * claim is certain to stay open.
   */
  extend(token: string, time: number, options?: CallOptions): Promise<number>;
  /** As {@link Claim.reclaim}, for the claim with this token. */
  reclaim(token: string, options?: ReclaimOptions): Promise<void>;
  /** As {@link Claim.giveBack}, for the claim with this token. */
  giveBack(token: string, options?: CallOptions): Promise<void>;
  /**
   * Waits until these procs (default: all) have acked all records. Without `timeout` it waits
   * indefinitely. It fails with `RING_DISABLED` if a disabled proc has unfinished records, and with
   * `RING_NO_PROC` for a name of no proc, processor or queue.
   */
  waitForProcs(names?: string | readonly string[], options?: CallOptions): Promise<void>;
  /**
   * Starts a processor: a loop that claims records and passes them to `handler`. If `handler` is
   * the path or URL of a module, the module's default export runs on worker threads.
   *
   * The handler's output is committed to `to` together with the ack, so it is appended exactly
   * once, although the handler may run again. {@link ProcessorHandler} describes the output.
   */
  processor(
    name: string,
    options: Omit<ProcessorOptions, 'from' | 'to'> & {
      from: string | readonly string[];
      to?: string | readonly string[] | undefined;
    },
    handler: ProcessorHandler<RecordBatch> | string | URL,
  ): Promise<Processor>;
  /**
   * Returns a handle to a semaphore. With `permits`, its first use creates the semaphore; otherwise
   * the semaphore must exist. A name that begins with `{partition}` is stored in the shard of that
   * partition.
   */
  semaphore(name: string, permits?: number): Semaphore;
  /**
   * Returns a handle to a lock in exclusive mode. Its property `shared` is the shared mode.
   * Semaphores, locks and elections share one namespace.
   */
  lock(name: string): Lock;
  /** Returns a handle to an election. The node is not a candidate until it calls `elect`. */
  election(name: string): Election;
  /** Lists the semaphores, locks and elections that have waiters, the most contended first. */
  contended(options?: CallOptions): Promise<Holders[]>;
  /**
   * Sends a request to the owner of a key, and returns the response. A body that is an async
   * iterable is streamed, and one that is neither text nor bytes is sent as JSON.
   *
   * A request that may already have been handled is sent again, to the next member in line, so make
   * handlers idempotent. With `once` or with streams, the call fails with `RING_OUTCOME_UNKNOWN`
   * instead.
   *
   * It fails with `RING_HANDLER_ERROR` if the handler throws, and with `RING_NO_HANDLER` if the
   * route has no handler. A member that has pattern handlers reports an unmatched request as
   * `RING_HANDLER_ERROR` instead.
   */
  request(key: Bytes, route: string, body?: Body, options?: RequestOptions): PendingResponse;
  /** As `request`, but to one member, which may be this one. */
  requestTo(
    member: MemberId,
    route: string,
    body?: Body,
    options?: RequestOptions,
  ): PendingResponse;
  /**
   * Sends a one-way request to the owner of a key, and resolves when it is sent. It is handled at
   * most once, and its loss is not reported. The body cannot be a stream.
   */
  fire(
    key: Bytes,
    route: string,
    body?: Body,
    options?: CallOptions & { headers?: Headers | undefined },
  ): Promise<void>;
  /** As `fire`, but to one member, which may be this one. */
  fireTo(
    member: MemberId,
    route: string,
    body?: Body,
    options?: CallOptions & { headers?: Headers | undefined },
  ): Promise<void>;
  /**
   * Adds the handler of a route. It throws `RING_CONFLICT` if the route has one. If several routes
   * and patterns match a request, the handler that was added first runs.
   */
  handle(route: string, handler: Handler): this;
  /** Adds a handler for the requests that match a pattern, whatever their route. */
  handle(pattern: Pattern, handler: Handler): this;
  /** Adds the fallback handler, which receives the requests that match no route or pattern. */
  handle(rest: Handler): this;
  /**
   * Removes the handler of a route or a pattern, or without an argument the fallback handler.
   * Returns whether it existed. Requests that it has already received still complete.
   */
  unhandle(what?: string | Pattern): boolean;
  /** Declares that all handlers are added, which ends the option `holdRequests`. */
  serve(): void;
  /**
   * Keeps the process alive until the node is closed. A member that only stores data needs this,
   * because an idle node does not prevent an exit.
   */
  ref(): this;
  /** Undoes `ref`. Pending calls, handlers and workers still keep the process alive. */
  unref(): this;
  /**
   * Closes the node, once its request handlers and calls in flight have completed or `timeout`
   * milliseconds have passed. The call is idempotent.
   *
   * A member passes new requests on to other members. The node's leases end, and the runs of its
   * workers and processors are cancelled, so await their `stop()` first. A member in memory also
   * leaves, within `leaveOnClose`, which `timeout` does not shorten.
   */
  close(options?: { timeout?: number | undefined }): Promise<void>;
  /** Closes the node at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void>;
}

/**
 * Opens a node, and resolves once it is up. The defaults give a one-member cluster with its data in
 * the directory `ring-data`.
 *
 * A new member waits for its cluster indefinitely, unless `openTimeout` is set. One that restarts
 * on its data is up at once: the start of a worker or processor then waits for a majority in the
 * same way, and `waitUntilReady` does so for other calls.
 *
 * An invalid option causes a `TypeError`. An aborted call frees its port and directory before it
 * rejects.
 */
export function open(options?: OpenOptions): Promise<RingNode>;
/**
 * Like {@link open}, but returns the same promise for the same options in this thread, even from a
 * reloaded copy of the package. It opens another node once `close` has been called, or the open has
 * failed. `signal`, `onGathering` and a `log` function are those of the call that opens the node.
 */
export function openOnce(options?: OpenOptions): Promise<RingNode>;
/** The version of the C library. */
export const version: string;
