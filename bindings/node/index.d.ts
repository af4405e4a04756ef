/// <reference types="node" />
import { EventEmitter } from 'node:events';
import { Duplex, Readable, Writable } from 'node:stream';
import type { BackupOptions, BackupSummary, PartitionRestoreOptions, Path } from './backups.js';
import type { RingError } from './errors.js';
import type { Mirror, MirrorOptions } from './mirrors.js';
import type { Job, JobOptions, JobRelations } from './queues.js';
import type { Queue, QueueHandleOptions, QueueStatus } from './queues.js';
import type { Claim, ClaimOptions, LogBody, LogId, NewLog, Proc, ProcInfo } from './topics.js';
import type { Processor, ProcessorHandler, ProcessorOptions, RecordBatch } from './topics.js';
import type { PruneOptions, ReclaimOptions, RecordOptions, Topic, TopicInfo } from './topics.js';

export * from './backups.js';
export * from './errors.js';
export * from './limits.js';
export * from './mirrors.js';
export * from './queues.js';
export * from './topics.js';
export * from './transport.js';

/** A key or a value: bytes, or a string encoded as UTF-8. */
export type Bytes = string | Uint8Array | ArrayBuffer | ArrayBufferView;
/** A 64-bit member id. `JSON.stringify` writes the ids in results as strings. */
export type MemberId = bigint;
/** The sequence number of a change in a shard, starting at 1. */
export type Revision = number;

export type LogLevel = 'error' | 'warn' | 'info' | 'debug' | 'trace';

/**
 * Options for opening a node. Times are in milliseconds. The defaults give a one-member cluster
 * with its data in `ring-data`.
 */
export interface Options {
  /**
   * This member's own name, one of `members`. Default: `one`. A client may have any name, by
   * default its host name and process id.
   */
  name?: string | undefined;
  /** The cluster's name. Default: `ring`. */
  cluster?: string | undefined;
  /** Opens a client, which routes calls to members but stores no data and owns no keys. */
  client?: boolean | undefined;
  /**
   * The name and address of every initial member, including this one. All of them must use the same
   * list.
   */
  members?: { [name: string]: string } | undefined;
  /** Seed addresses, for a client or for a member that joins a cluster. */
  join?: string[] | undefined;
  /** The number of initial members that bootstrap the cluster, if `members` is not set. */
  expect?: number | undefined;
  /** The address at which other nodes reach this member. */
  advertise?: string | undefined;
  /** This member's relative share of keys and shards, 0 to 65,535. Default: 1. */
  weight?: number | undefined;
  /** A name for the members that may fail together. Replicas are spread over the zones. */
  zone?: string | undefined;
  /** Application metadata about this member. */
  tags?: { [name: string]: string } | undefined;
  /** Enables failure detection by gossip (SWIM). Default: true. */
  gossip?: boolean | undefined;
  /** The listen address: `host:port` or `unix:/path`. */
  listen?: string | undefined;
  /** Replaces the node's sockets for all connections. Addresses can then be any strings. */
  transport?: import('./transport.js').Transport | undefined;
  /** The address of the Prometheus metrics endpoint: `host:port`. */
  metrics?: string | undefined;
  /** The data directory. Default: `ring-data`. */
  data?: string | undefined;
  /** Keeps the data in memory only. */
  memory?: boolean | undefined;
  /**
   * `close` first tries for this long to leave the cluster, in addition to its own `timeout`. Set
   * it on members in memory, which cannot return. Default: the member does not leave.
   */
  leaveOnClose?: number | undefined;
  /** The directory with this node's TLS keys, as created by `ring keys`. */
  keys?: string | undefined;
  /** A secret that all members and clients share, in place of `keys`: 1 to 4,096 bytes. */
  secret?: string | Uint8Array | undefined;
  /** A second secret that peers may use while the secret is rotated. Needs `secret`. */
  acceptSecret?: string | Uint8Array | undefined;
  /** Allows listening on a non-local address without keys or a secret. */
  insecure?: boolean | undefined;
  /**
   * Until `serve()` is called, a request that has no handler is rejected with a retryable error.
   */
  holdRequests?: boolean | undefined;
  /** With `client`: connects to only one member, which forwards messages to the other members. */
  singleConnection?: boolean | undefined;
  /** Number of shards. Default: 0, which means the cluster's number, or 16 for a new cluster. */
  shards?: number | undefined;
  /** Replicas of each shard of a new cluster. Default: 3. */
  replication?: number | undefined;
  /** Maximum number of calls in flight. Default: 65,536. */
  maxInflight?: number | undefined;
  /** Limits by name, such as `{ historyBytes: 16 << 20 }`. They override `maxInflight`. */
  limits?: import('./limits.js').Limits | undefined;
  /** The timeout of calls that do not set their own. Default: 10,000. */
  timeout?: number | undefined;
  /** The timeout of `open`. Default: none for a member, `timeout` for a client. */
  openTimeout?: number | undefined;
  /** Downtime after which a member's replicas move to other members. Default: 300,000. */
  replaceAfter?: number | undefined;
  /**
   * A follower starts an election after one to two times this long without a message from its
   * leader: 100 to 5,000. Members may differ by a factor of at most 2. Default: 500.
   */
  electionTimeout?: number | undefined;
  /** Gossip: time between two probes. Default: 1,000. */
  probeInterval?: number | undefined;
  /** Gossip: timeout of a probe. Default: three quarters of `probeInterval`. */
  probeTimeout?: number | undefined;
  /** Gossip: time between two full state exchanges. Default: 30,000. */
  syncInterval?: number | undefined;
  /**
   * Gossip: the suspicion timeout, in probe intervals, once several members confirm the suspicion.
   * Default: 5.
   */
  suspicionMin?: number | undefined;
  /**
   * Gossip: multiplier for the suspicion timeout while no other member confirms the suspicion.
   * Default: 6.
   */
  suspicionMax?: number | undefined;
  /**
   * A function that receives each line of log output, or the most verbose level to write to stderr.
   */
  log?: LogLevel | ((level: LogLevel, line: string) => void) | undefined;
  /** The most verbose level passed to a `log` function. Default: `info`. */
  logLevel?: LogLevel | undefined;
  /** Called with the members discovered so far, while the initial members wait for each other. */
  onGathering?: ((event: { found: string[]; expect: number }) => void) | undefined;
  /** Cancels opening. A joining member in memory first tries for up to 10 s to leave. */
  signal?: AbortSignal | undefined;
}

/** The options of `open`. Here `join` may also be one address or a readonly array. */
export interface OpenOptions extends Omit<Options, 'join'> {
  join?: string | readonly string[] | undefined;
  /** `signal` and `openTimeout` have no effect once the cluster has admitted the node. */
  keepAdmitted?: boolean | undefined;
  /**
   * A cluster that this node creates starts with the data format of the previous release, so that
   * members of that release can join it. Set it on every initial member.
   */
  previousFormat?: boolean | undefined;
}

/** Options of every call. */
export interface CallOptions {
  /** Milliseconds. Default: the node's `timeout`. */
  timeout?: number | undefined;
  /** Cancels the call. */
  signal?: AbortSignal | undefined;
}

export interface Found {
  value: Buffer;
  revision: Revision;
}
export interface JsonOptions {
  /** Returns integers beyond 2^53 as bigints. By default they are rounded, with a warning. */
  bigint?: boolean | undefined;
}
/** Non-enumerable methods that decode a value. */
export interface Decodable {
  /** The value as UTF-8 text. */
  text(): string;
  /** The value, parsed as JSON. A type argument is not checked at run time. */
  json(options?: JsonOptions): any;
  json<T>(options?: JsonOptions): T;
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
export type TransactionScanOptions = Omit<ScanOptions, 'local' | keyof CallOptions>;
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

/** Options for acquiring a permit or a lock, or for running in an election. */
export interface HoldOptions {
  /**
   * The lease duration in milliseconds, 100 to 86,400,000. If the holder dies, waiters are blocked
   * for up to this time. Default: 10,000.
   */
  lease?: number | undefined;
  /** Milliseconds to wait. Default: the node's `timeout`, or no limit in an election. */
  wait?: number | undefined;
  /** Cancels the wait and leaves the queue. */
  signal?: AbortSignal | undefined;
}
/** The lease of a named holder, which must renew it explicitly. */
export interface Holding {
  /** The fencing token, greater than that of every earlier holder. */
  token: number;
  /** Milliseconds for which the lease is valid, counted from the response. */
  left: number;
}
export interface Holders {
  name: string;
  kind: 'semaphore' | 'lock' | 'election';
  /** The maximum number of holders. 0 if the semaphore was destroyed but is still held. */
  permits: number;
  /** The number of holders. */
  active: number;
  /** The number of waiters. */
  waiting: number;
  /**
   * The first 256 holders; empty in results of `contended`. `value` is the holder's published
   * value.
   */
  holders: { holder: string; token: number; left: number; value: string }[];
}
export interface Leader {
  /** The value that the leader published. */
  value: Buffer;
  /** The fencing token, greater than that of every earlier leader. */
  token: number;
}
/**
 * Yields the current leader and then each new one, or null when there is none. Short-lived leaders
 * may be skipped.
 */
export interface Observer extends AsyncIterableIterator<Leader | null, undefined> {
  return(): Promise<IteratorReturnResult<undefined>>;
}

/** Bytes, text, a stream or any JSON value. */
export type Body = Bytes | AsyncIterable<Uint8Array | string> | JsonValue | object | undefined;
export type JsonValue =
  string | number | boolean | null | readonly JsonValue[] | { readonly [name: string]: unknown };
export type Headers =
  | { [name: string]: Bytes }
  | [name: string, value: Bytes][]
  | ReadonlyMap<string, Bytes>;
/** The direction of a stream: caller to handler (`up`), handler to caller (`down`), or both. */
export type Ways = 'up' | 'down' | 'both';

export interface RequestOptions extends CallOptions {
  headers?: Headers | undefined;
  /** At-most-once delivery: the request is not resent when a member is lost. */
  once?: boolean | undefined;
  /**
   * Streams the response body: the caller reads it from the response while the handler writes it.
   */
  stream?: boolean | undefined;
  /** Additional streams to open with the request. */
  streams?: { [name: string]: Ways } | undefined;
  /** Accepts streams that the handler adds to the response. */
  takeStreams?: boolean | undefined;
}

/** The properties common to requests and responses. */
export interface Message extends AsyncIterable<Buffer> {
  /** The headers as strings. */
  readonly headers: { [name: string]: string };
  /** All headers in order, with their values as bytes. */
  readonly rawHeaders: [name: string, value: Buffer][];
  /** The body, unless it is streamed. */
  readonly body: Buffer;
  /** The body as a stream, whether or not it was sent as one. */
  readonly readable: Readable;
  readonly streams: { [name: string]: Duplex };
  bytes(): Promise<Buffer>;
  text(): Promise<string>;
  json(options?: JsonOptions): Promise<any>;
  json<T>(options?: JsonOptions): Promise<T>;
}

/** A promise of a response, with the streams that the request opened. */
export interface PendingResponse extends Promise<Message> {
  readonly streams: { [name: string]: Duplex };
}

/** A request as passed to its handler. */
export interface Incoming extends Message {
  readonly node: RingNode;
  readonly route: string;
  /** The key by which the request was routed, if it was sent to a key's owner. */
  readonly key: Buffer | undefined;
  /** The partition by which the request was routed, if it was sent to a partition's leader. */
  readonly partition: Partition | undefined;
  /** The node that sent the request. */
  readonly caller: MemberId;
  /** A cluster-wide unique id, identical in all attempts of the request. */
  readonly id: string;
  /** The attempt number. If it is above 1, the request may have been handled before. */
  readonly attempt: number;
  /** True if the caller expects no response. */
  readonly oneWay: boolean;
  /** Milliseconds until the caller times out. */
  readonly timeLeft: number;
  /** Aborted when the caller no longer waits for the response. */
  readonly signal: AbortSignal;
  otherPartition(name: string): Partition;
}

/** The response to a request. Data written to it forms the body. */
export interface Answer extends Writable {
  headers: { [name: string]: Bytes };
  /** Adds a stream to the response. The caller must have set `takeStreams`. */
  addStream(name: string, ways: Ways): Duplex;
  /** Responds with an error. */
  fail(error: unknown): void;
}

/** Handles a request. It responds by returning a value or by writing to `response`. */
export type Handler = (request: Incoming, response: Answer) => unknown;
/** Fields that a request must have in its JSON body or its headers. A RegExp matches strings. */
export type Pattern = { [field: string]: string | number | boolean | null | RegExp | Pattern };

export interface Member {
  id: MemberId;
  name: string;
  address: string;
  weight: number;
  zone: string | null;
  standing: 'Active' | 'Leaving' | 'Lost';
  state: 'alive' | 'suspect' | 'failed' | 'left' | null;
  tags: { [name: string]: string };
  connected: boolean;
}
export interface ConnectedClient {
  id: MemberId;
  client: true;
}

export interface MemberStatus {
  member: MemberId;
  name: string;
  boot: bigint;
  /** Milliseconds since the member started. */
  uptime: number;
  connected: MemberId[];
  clients: number;
  logBytes: number;
  groups: {
    group: number;
    replica: bigint;
    term: number;
    role: 'Follower' | 'PreCandidate' | 'Candidate' | 'Leader';
    leader: MemberId | undefined;
    last: number;
    commit: number;
    applied: number;
  }[];
  members: { id: MemberId; state: string }[];
  tags: [name: string, value: string][];
  /** The reason why the member's last request to leave was refused. */
  stays: unknown;
}

/**
 * Ranges of slots (the 65,536 parts of the hash ring), each from a start (inclusive) to an end
 * (exclusive).
 */
export type Slots = [start: number, end: number][];

/** The events of a node, by name. */
export interface Events {
  connect: [{ member: MemberId; address: string | undefined }];
  disconnect: [{ member: MemberId; address: string | undefined }];
  reconnecting: [{ member: MemberId; address: string }];
  unreachable: [{ member: MemberId | undefined; address: string }];
  refused: [
    {
      member: MemberId | undefined;
      address: string | undefined;
      reason: string;
      byUs: boolean;
      /** The name of a `RING_CAUSE_*` in ring.h, if one applies. */
      causeCode?: string;
    },
  ];
  fault: [{ member: MemberId | undefined; address: string | undefined; reason: string }];
  member: [
    {
      member: MemberId;
      name: string;
      change: 'joined' | 'suspect' | 'recovered' | 'failed' | 'left' | 'updated';
    },
  ];
  leader: [{ shard: number; leader: MemberId | undefined }];
  move: [{ to: MemberId | undefined; slots: Slots }];
  steal: [{ from: MemberId | undefined; slots: Slots }];
  ready: [];
  notReady: [];
  gathering: [{ found: string[]; expect: number }];
  lost: [{ member: MemberId | undefined; shards: number; reason: string }];
  leaseLost: [{ name: string | undefined; holder: string; token: number }];
  topicAhead: [{ topic: string; ms: number }];
  procDisabled: [{ name: string; topic: string }];
  scheduleStalled: [{ queue: string; name: string; problem: string }];
  stays: [{ reason: string }];
  left: [];
  halt: [RingError];
  close: [];
}

/** The reason why a node is not ready, or not live. */
export type Unready =
  | 'starting'
  | 'no_majority'
  | 'no_leader'
  | 'catching_up'
  | 'quarantined'
  | 'left'
  | 'stopping'
  | 'halted'
  | 'stalled';

/** The result of a health check. `message` is a sentence for an operator. */
export type Health =
  | { ok: true; reason?: undefined; message?: undefined }
  | { ok: false; reason: Unready; message: string };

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

/** The methods common to semaphores and locks. Waiters are served in FIFO order. */
declare class Permits {
  protected constructor();
  readonly name: string;
  acquire(options?: HoldOptions): Promise<Lease>;
  /** Acquires without waiting. Returns undefined if no permit is free or there are waiters. */
  tryAcquire(options?: Omit<HoldOptions, 'wait'>): Promise<Lease | undefined>;
  /**
   * Acquires a lease, runs a function and releases the lease. Rejects as soon as the lease is lost.
   */
  run<T>(work: (lease: Lease) => T | Promise<T>, options?: HoldOptions): Promise<T>;
  /**
   * Returns the holders, or undefined if the semaphore or lock does not exist. A lock exists only
   * while it is held.
   */
  read(options?: CallOptions): Promise<Holders | undefined>;
  /**
   * Acquires a lease for a named holder. The holder must call `renew`, and may do so from any
   * process. The call is idempotent: repeating it returns the holder's current lease.
   */
  acquireAs(holder: string, options?: HoldOptions): Promise<Holding>;
  /** Acquires without waiting. Returns undefined if no permit is free or there are waiters. */
  tryAcquireAs(holder: string, options?: Omit<HoldOptions, 'wait'>): Promise<Holding | undefined>;
  renew(
    holder: string,
    token: number,
    options?: CallOptions & { lease?: number | undefined },
  ): Promise<Holding>;
  /**
   * Releases a named holder's lease. Without a token, releases the holder's current lease. Returns
   * false if the holder had no lease.
   */
  release(holder: string, token?: number, options?: CallOptions): Promise<boolean>;
}

/** A distributed counting semaphore. Created by `node.semaphore(name, permits)`. */
export class Semaphore extends Permits {
  private constructor();
  create(options?: CallOptions): Promise<void>;
  destroy(options?: CallOptions): Promise<void>;
}

/** A distributed lock, exclusive or shared. Created by `node.lock(name)`. */
export class Lock extends Permits {
  private constructor();
  /** The same lock in shared mode. */
  readonly shared: Lock;
}

/** A leader election: at most one candidate leads at a time. Created by `node.election(name)`. */
export class Election {
  private constructor();
  readonly name: string;
  /** Resolves when this node is elected, and publishes `value`. To resign, release the lease. */
  elect(value: Bytes, options?: HoldOptions): Promise<Lease>;
  observe(options?: { signal?: AbortSignal | undefined }): Observer;
  read(options?: CallOptions): Promise<Holders | undefined>;
}

/**
 * A permit, a lock or a leadership that this node holds. The node renews it until it is released.
 */
export class Lease implements AsyncDisposable {
  private constructor();
  readonly name: string;
  /** The holder name that this node generated. */
  readonly holder: string;
  /**
   * The fencing token, greater than that of every earlier holder. A resource can use it to reject
   * stale holders.
   */
  readonly token: number;
  /** Milliseconds for which the lease is valid without renewal; 0 if it is lost or released. */
  readonly left: number;
  readonly isHeld: boolean;
  /** Aborted when the lease is lost, shortly before another holder can acquire it. */
  readonly signal: AbortSignal;
  /** Runs a function and then releases the lease. Rejects as soon as the lease is lost. */
  run<T>(work: (lease: Lease) => T | Promise<T>): Promise<T>;
  /** Releases the lease. Returns false if it was already lost. */
  release(): Promise<boolean>;
  [Symbol.asyncDispose](): Promise<void>;
}

/** Opens a node and waits until it is up. */
export function open(options?: OpenOptions): Promise<RingNode>;
/** The version of the C library. */
export const version: string;
