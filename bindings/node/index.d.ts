/// <reference types="node" />
import { EventEmitter } from 'node:events';
import { Duplex, Readable, Writable } from 'node:stream';
import type { BackupOptions, BackupSummary, PartitionRestoreOptions, Path } from './backups.js';
import type { Claim, ClaimOptions, LogBody, LogId, NewLog, Proc, ProcInfo } from './topics.js';
import type { Processor, ProcessorHandler, ProcessorOptions } from './topics.js';
import type { PruneOptions, Topic, TopicInfo } from './topics.js';

export * from './backups.js';
export * from './limits.js';
export * from './topics.js';
export * from './transport.js';

/** A key or a value: bytes, or a text as UTF-8. */
export type Bytes = string | Uint8Array | ArrayBuffer | ArrayBufferView;
/** A member's id: a 64-bit number. `JSON.stringify` writes those in results as strings. */
export type MemberId = bigint;
/** The number of a change in a shard. It counts up from 1. */
export type Revision = number;

export type LogLevel = 'error' | 'warn' | 'info' | 'debug' | 'trace';

/**
 * How a node is opened. Times are in milliseconds. Everything has a default: a cluster of one, in
 * `ring-data`.
 */
export interface Options {
  /** This member's own name, one of `members`. Default: `one`. */
  name?: string | undefined;
  /** The cluster's name. Default: `ring`. */
  cluster?: string | undefined;
  /** A client joins, routes and calls, and owns nothing. */
  client?: boolean | undefined;
  /** Name and address of every member, this one included; the same on all. */
  members?: { [name: string]: string } | undefined;
  /** Addresses of members to begin with, of a client or of a member that joins a cluster. */
  join?: string[] | undefined;
  /** How many members found the cluster, where `members` does not say it. */
  expect?: number | undefined;
  /** Where others reach this member. */
  advertise?: string | undefined;
  /** This member's share of keys and shards beside the others', 1 to 65,535. Default: 1. */
  weight?: number | undefined;
  /** The application's own data about this member. */
  tags?: { [name: string]: string } | undefined;
  /** Whether members find out by gossip who is alive. Default: true. */
  gossip?: boolean | undefined;
  /** Where to listen, `host:port` or `unix:/path`. */
  listen?: string | undefined;
  /** Carries all connections in place of the node's own sockets. Addresses are then any texts. */
  transport?: import('./transport.js').Transport | undefined;
  /** Where to serve metrics to Prometheus, `host:port`. */
  metrics?: string | undefined;
  /** The directory for the data. Default: `ring-data`. */
  data?: string | undefined;
  /** Keeps the data in memory alone. */
  memory?: boolean | undefined;
  /** The directory with this node's keys, as `ring keys` makes it. */
  keys?: string | undefined;
  /** A secret that all members and clients share, in place of `keys`: 1 to 4,096 bytes. */
  secret?: string | Uint8Array | undefined;
  /** Allows listening beyond this machine without keys or a secret. */
  insecure?: boolean | undefined;
  /** Turns requests without a handler away until `serve()` is called. */
  holdRequests?: boolean | undefined;
  /** Number of shards. Default: 0, which means what the cluster has, and 16 for a new one. */
  shards?: number | undefined;
  /** Replicas of each shard of a new cluster. Default: 3. */
  replication?: number | undefined;
  /** Most calls under way. Default: 65,536. */
  maxInflight?: number | undefined;
  /** Limits by name, such as `{ historyBytes: 16 << 20 }`. They override `maxInflight`. */
  limits?: import('./limits.js').Limits | undefined;
  /** How long a call may take that does not say. Default: 10,000. */
  timeout?: number | undefined;
  /** How long opening may take. Default: a member waits without end, a client for `timeout`. */
  openTimeout?: number | undefined;
  /** What a member holds moves elsewhere when it was away for this long. Default: 300,000. */
  replaceAfter?: number | undefined;
  /** Gossip: time between two probes. Default: 1,000. */
  probeInterval?: number | undefined;
  /** Gossip: time for the answer to a probe. Default: three quarters of `probeInterval`. */
  probeTimeout?: number | undefined;
  /** Gossip: time between two full exchanges. Default: 30,000. */
  syncInterval?: number | undefined;
  /** Gossip: probe intervals until a suspect is dead that several members suspect. Default: 5. */
  suspicionMin?: number | undefined;
  /** Gossip: factor on that while a single member suspects it. Default: 6. */
  suspicionMax?: number | undefined;
  /** Told each line of the log; or a level, up to which lines are written to stderr. */
  log?: LogLevel | ((level: LogLevel, line: string) => void) | undefined;
  /** The last level that a `log` function is told. Default: `info`. */
  logLevel?: LogLevel | undefined;
  /** Told who is here while members that found a cluster wait for each other. */
  onGathering?: ((event: { found: string[]; expect: number }) => void) | undefined;
  /** Gives up waiting for the node. */
  signal?: AbortSignal | undefined;
}

/** What `open` takes: `join` may also be one address, or a readonly array. */
export interface OpenOptions extends Omit<Options, 'join'> {
  join?: string | readonly string[] | undefined;
}

/** Options of every call. */
export interface CallOptions {
  /** Milliseconds. Default: the node's. */
  timeout?: number | undefined;
  /** Cancels the call. */
  signal?: AbortSignal | undefined;
}

export interface Found {
  value: Buffer;
  revision: Revision;
}
export interface FoundLocal extends Partial<Found> {
  /**
   * Every write that was acknowledged more than so many milliseconds before is seen. Infinity: not
   * known.
   */
  staleness: number;
}
export interface Item extends Found {
  key: Buffer;
}

export interface PutOptions extends CallOptions {
  /** The key ends after so many milliseconds, unless it is written again. Up to ten years. */
  ttl?: number | undefined;
  /**
   * The key lives as long as this node: it is removed when the node is closed, or was dead or cut
   * off for ten seconds. The event `leaseLost` without a name says that it is to be put again.
   */
  whileUp?: boolean | undefined;
}
export type Expect = { revision: Revision } | { value: Bytes } | { absent: true };
export type Change = { type: 'put'; key: Bytes; value: Bytes } | { type: 'delete'; key: Bytes };
export type Changed =
  | { type: 'put'; key: Buffer; value: Buffer; revision: Revision }
  | { type: 'delete'; key: Buffer; revision: Revision };

/**
 * Which keys: all that begin with `prefix`, or those from `from` (inclusive) to `to` (exclusive).
 */
export interface RangeOptions extends CallOptions {
  prefix?: Bytes | undefined;
  from?: Bytes | undefined;
  to?: Bytes | undefined;
}
export interface ScanOptions extends RangeOptions {
  reverse?: boolean | undefined;
  /** Most keys, 1 or more. Default: all. */
  limit?: number | undefined;
  /** Reads some replica: may be stale, needs no majority. */
  local?: boolean | undefined;
}
export type TransactionScanOptions = Omit<ScanOptions, 'local' | keyof CallOptions>;
export interface WatchOptions extends RangeOptions {
  /** Tells what changed after this revision. Default: from now on. */
  after?: Revision | undefined;
}

export interface Scan extends AsyncIterableIterator<Item, undefined> {
  /** The revision of the state that was read, once the scan has ended. */
  revision: Revision | undefined;
  /** Of a local scan, as with `getLocal`. */
  staleness: number | undefined;
  return(): Promise<IteratorReturnResult<undefined>>;
}
export interface Watch extends AsyncIterableIterator<Changed, undefined> {
  /** Resolves when the watch stands: every change after this revision is told. */
  ready(): Promise<Revision>;
  return(): Promise<IteratorReturnResult<undefined>>;
}

export interface PartitionInfo {
  shard: number;
  replicas: MemberId[];
  leader: MemberId | undefined;
  keys: number;
  bytes: number;
  revision: Revision;
  applied: number;
  appliedTerm: number;
}

/** How something is held, and how long its holder waits for its turn. */
export interface HoldOptions {
  /**
   * Milliseconds for which it is held without being renewed, 100 to 86,400,000. So long others wait
   * when the holder dies. Default: 10,000.
   */
  lease?: number | undefined;
  /** Milliseconds to wait. Default: the node's `timeout`; in an election: without end. */
  wait?: number | undefined;
  /** Gives up waiting, and the place in the queue. */
  signal?: AbortSignal | undefined;
}
/** What a holder has that renews it by itself. */
export interface Holding {
  /** Greater than that of any holder before. */
  token: number;
  /** Milliseconds for which it may be relied on, from the answer on. */
  left: number;
}
export interface Holders {
  name: string;
  kind: 'semaphore' | 'lock' | 'election';
  /** How many can hold it at once; 0: it was destroyed, and is still held. */
  permits: number;
  /** How many hold it. */
  active: number;
  /** How many wait for it. */
  waiting: number;
  /** The first 256, and none of what `contended` tells. `value` is what they let others read. */
  holders: { holder: string; token: number; left: number; value: string }[];
}
export interface Leader {
  /** What it lets others read. */
  value: Buffer;
  /** Greater than that of any leader before. */
  token: number;
}
/** Tells who leads, first who does now; null: nobody. Leaders in between may be left out. */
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
/** From the caller to the handler, the other way, or both. */
export type Ways = 'up' | 'down' | 'both';

export interface RequestOptions extends CallOptions {
  headers?: Headers | undefined;
  /** Handled once at most: it is not sent again when a member is lost. */
  once?: boolean | undefined;
  /**
   * The body of the response comes while it is written, and is read from the response as from a
   * stream.
   */
  stream?: boolean | undefined;
  /** Streams to open beside the request. */
  streams?: { [name: string]: Ways } | undefined;
  /** Takes streams that the response adds. */
  takeStreams?: boolean | undefined;
}

/** What requests and responses have in common. */
export interface Message extends AsyncIterable<Buffer> {
  /** The headers as texts. */
  readonly headers: { [name: string]: string };
  /** All headers, in their order, as bytes. */
  readonly rawHeaders: [name: string, value: Buffer][];
  /** The body, unless it comes as a stream. */
  readonly body: Buffer;
  /** The body as a stream, whichever way it comes. */
  readonly readable: Readable;
  readonly streams: { [name: string]: Duplex };
  bytes(): Promise<Buffer>;
  text(): Promise<string>;
  json(): Promise<any>;
}

/** A response on its way, and the streams that its request opened. */
export interface PendingResponse extends Promise<Message> {
  readonly streams: { [name: string]: Duplex };
}

/** A request as its handler has it. */
export interface Incoming extends Message {
  readonly node: RingNode;
  readonly route: string;
  /** The key whose owner was asked for. */
  readonly key: Buffer | undefined;
  /** The partition whose leader was asked for. */
  readonly partition: Partition | undefined;
  /** Who asks. */
  readonly caller: MemberId;
  /** Names the request in the whole cluster; the same in each of its attempts. */
  readonly id: string;
  /** 1: it was certainly not handled before. More: perhaps. */
  readonly attempt: number;
  /** Nobody waits for an answer. */
  readonly oneWay: boolean;
  /** Milliseconds that the caller still waits. */
  readonly timeLeft: number;
  /** Aborted when nobody waits for the answer any more. */
  readonly signal: AbortSignal;
  otherPartition(name: string): Partition;
}

/** The answer to a request. What is written to it is the body. */
export interface Answer extends Writable {
  headers: { [name: string]: Bytes };
  /** Adds a stream, for a caller with `takeStreams`. */
  addStream(name: string, ways: Ways): Duplex;
  /** Answers with an error. */
  fail(error: unknown): void;
}

/** Answers by what it returns, or by writing to the response. */
export type Handler = (request: Incoming, response: Answer) => unknown;
/** Fields that a request must have in its JSON body or its headers. A RegExp tests a text. */
export type Pattern = { [field: string]: string | number | boolean | null | RegExp | Pattern };

export interface Member {
  id: MemberId;
  name: string;
  address: string;
  weight: number;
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
  /** Milliseconds since it was started. */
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
  /** Why it was not let go when it was last told to leave. */
  stays: unknown;
}

/** Ranges of slots, each from a start (inclusive) to an end (exclusive). */
export type Slots = [start: number, end: number][];

/** The events of a node, by name. */
export interface Events {
  connect: [{ member: MemberId; address: string | undefined }];
  disconnect: [{ member: MemberId; address: string | undefined }];
  reconnecting: [{ member: MemberId; address: string }];
  unreachable: [{ member: MemberId | undefined; address: string }];
  refused: [
    { member: MemberId | undefined; address: string | undefined; reason: string; byUs: boolean },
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
  stays: [{ reason: string }];
  left: [];
  halt: [RingError];
  close: [];
}

/** A member of a cluster, or a client of one. `open` makes it. */
export class RingNode extends EventEmitter<Events> implements AsyncDisposable {
  private constructor();
  whoami(): MemberId;
  /** The id of the cluster, a decimal number. It tells two clusters of one name apart. */
  clusterId(): string;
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
  /** Asks the cluster how many replicas each shard is to have. */
  replication(options?: CallOptions): Promise<number>;
  /** Sets how many replicas each shard is to have, 1 to 9. They move afterwards. */
  setReplication(replicas: number, options?: CallOptions): Promise<void>;
  /** Copies the whole cluster to a file while calls go on. */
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
  /** Begins a transaction that the caller commits. The options hold for each of its calls. */
  transaction(options?: CallOptions): Transaction;
  /**
   * Runs a function in a transaction and commits it. If something that it read has changed, the
   * function runs again, so it must have no other effects. No try begins after `timeout`.
   */
  transact<T>(
    work: (transaction: Transaction) => T | Promise<T>,
    options?: CallOptions,
  ): Promise<T>;
  topic(name: string): Topic;
  /** Adds logs to any topics, all or none. */
  commit(logs: readonly NewLog[], options?: CallOptions): Promise<LogId[]>;
  commit(log: NewLog, options?: CallOptions): Promise<LogId>;
  topics(options?: CallOptions): Promise<TopicInfo[]>;
  procs(options?: CallOptions): Promise<ProcInfo[]>;
  /** As `topic.gc`, for every topic. */
  gc(options: PruneOptions): Promise<number>;
  findProc(name: string, options?: CallOptions): Promise<Proc>;
  /** Claims from any of these procs. Those that have logs take turns. */
  available(procs: readonly Proc[], options?: ClaimOptions): Promise<Claim | undefined>;
  ack(token: string, options?: CallOptions): Promise<void>;
  ackCommit(
    token: string,
    logs: NewLog | readonly NewLog[],
    options?: CallOptions,
  ): Promise<LogId[]>;
  reclaim(token: string, options?: CallOptions): Promise<void>;
  giveBack(token: string, options?: CallOptions): Promise<void>;
  /** Until these procs (default: all) have acked all logs. Without `timeout` there is no limit. */
  waitForProcs(names?: string | readonly string[], options?: CallOptions): Promise<void>;
  /** Given the path or URL of a module, its default export runs on worker threads. */
  processor(
    name: string,
    options: Omit<ProcessorOptions, 'from' | 'to'> & {
      from: string | readonly string[];
      to?: string | readonly string[] | undefined;
    },
    handler: ProcessorHandler | string | URL,
  ): Promise<Processor>;
  /** Without a number of permits the semaphore must exist. */
  semaphore(name: string, permits?: number): Semaphore;
  lock(name: string): Lock;
  election(name: string): Election;
  /** What others wait for, the most wanted first. */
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

// @ts-ignore: any where abstract-level is not installed, which only this call needs
type Level<K, V> = import('abstract-level').AbstractLevel<string | Buffer | Uint8Array, K, V>;

type LevelOptions = { keyEncoding?: string | undefined; valueEncoding?: string | undefined };

/** A named, ordered map of bytes to bytes, replicated. `node.partition(name)` makes it. */
export class Partition {
  private constructor();
  readonly name: string;
  get(key: Bytes, options?: CallOptions): Promise<Found | undefined>;
  getLocal(key: Bytes, options?: CallOptions): Promise<FoundLocal>;
  put(key: Bytes, value: Bytes, options?: PutOptions): Promise<Revision>;
  delete(key: Bytes, options?: CallOptions): Promise<boolean>;
  compareAndSet(
    key: Bytes,
    expect: Expect,
    value?: Bytes,
    options?: CallOptions,
  ): Promise<{ swapped: boolean; revision: Revision }>;
  batch(changes: readonly Change[], options?: CallOptions): Promise<Revision>;
  scan(options?: ScanOptions): Scan;
  watch(options?: WatchOptions): Watch;
  info(options?: CallOptions): Promise<PartitionInfo>;
  /** Writes a backup's keys into this partition, with new revisions. Says how many they are. */
  restore(file: Path, options?: PartitionRestoreOptions): Promise<number>;
  request(route: string, body?: Body, options?: RequestOptions): PendingResponse;
  level<K = string, V = string>(options?: LevelOptions): Level<K, V>;
  // Last, so that `ReturnType<Partition['level']>` has strings.
  level(options?: LevelOptions): Level<string, string>;
}

/**
 * Reads and changes of any partitions. It commits only if all that it read is unchanged. Its reads
 * see its own changes. To drop it is to abort it.
 */
export class Transaction {
  private constructor();
  get(partition: string, key: Bytes): Promise<Buffer | undefined>;
  /** At most 4,096 keys. */
  scan(partition: string, options?: TransactionScanOptions): Promise<Omit<Item, 'revision'>[]>;
  put(partition: string, key: Bytes, value: Bytes): void;
  delete(partition: string, key: Bytes): void;
  /** A condition on the key as it is before this transaction's changes. */
  expect(partition: string, key: Bytes, expect: Expect): void;
  /** Gives a lease back with the commit. It commits only if the lease is still held. */
  release(lease: Lease): void;
  /** As `release`, for a holder of `semaphore.acquireAs`. */
  releaseAs(name: string, holder: string, token: number): void;
  /** Adds a log with the commit, which resolves with the ids. */
  append(topic: string, body: LogBody): void;
  /** Acks a claim with the commit. It commits only if the claim is still open. */
  ack(token: string): void;
  /** Makes all changes or none. Await all reads first. Not inside `node.transact`. */
  commit(): Promise<LogId[]>;
}

/** What only some can hold at once: others wait, and the first that came is the next. */
declare class Queue {
  protected constructor();
  readonly name: string;
  acquire(options?: HoldOptions): Promise<Lease>;
  /** Does not wait; undefined: others hold it, or wait for it. */
  tryAcquire(options?: Omit<HoldOptions, 'wait'>): Promise<Lease | undefined>;
  /** Runs a function under a lease, and gives that back. Rejects as soon as it is lost. */
  run<T>(work: (lease: Lease) => T | Promise<T>, options?: HoldOptions): Promise<T>;
  /** Undefined: there is none. A lock is there while somebody holds it. */
  read(options?: CallOptions): Promise<Holders | undefined>;
  /**
   * Acquires for a named holder, which renews by itself, also from another process. A repeated call
   * returns what the holder has.
   */
  acquireAs(holder: string, options?: HoldOptions): Promise<Holding>;
  /** Does not wait; undefined: others hold it, or wait for it. */
  tryAcquireAs(holder: string, options?: Omit<HoldOptions, 'wait'>): Promise<Holding | undefined>;
  renew(
    holder: string,
    token: number,
    options?: CallOptions & { lease?: number | undefined },
  ): Promise<Holding>;
  /**
   * Without a token it releases the holder's current lease, whichever that is. False: the holder
   * had nothing.
   */
  release(holder: string, token?: number, options?: CallOptions): Promise<boolean>;
}

/** Some permits, which as many can hold at once. `node.semaphore(name, permits)` makes it. */
export class Semaphore extends Queue {
  private constructor();
  create(options?: CallOptions): Promise<void>;
  destroy(options?: CallOptions): Promise<void>;
}

/** A lock that one holds alone, or several share. `node.lock(name)` makes it. */
export class Lock extends Queue {
  private constructor();
  /** The same lock, for those who hold it beside others. */
  readonly shared: Lock;
}

/** At most one of those who stand for it leads. `node.election(name)` makes it. */
export class Election {
  private constructor();
  readonly name: string;
  /** Resolves when this node leads. All can read `value`. To resign, release the lease. */
  elect(value: Bytes, options?: HoldOptions): Promise<Lease>;
  observe(options?: { signal?: AbortSignal | undefined }): Observer;
  read(options?: CallOptions): Promise<Holders | undefined>;
}

/** A permit, a lock or a leadership that this node holds, and renews until it is released. */
export class Lease implements AsyncDisposable {
  private constructor();
  readonly name: string;
  /** The name that this node gave to its holder. */
  readonly holder: string;
  /** Greater than that of any holder before: a resource can refuse those that are late. */
  readonly token: number;
  /** Milliseconds for which it may be relied on if it is not renewed; 0: it is lost or released. */
  readonly left: number;
  readonly isHeld: boolean;
  /** Aborted when the lease is lost, a moment before another can have it. */
  readonly signal: AbortSignal;
  /** Runs a function under it, and gives it back. Rejects as soon as it is lost. */
  run<T>(work: (lease: Lease) => T | Promise<T>): Promise<T>;
  /** False: it was lost before. */
  release(): Promise<boolean>;
  [Symbol.asyncDispose](): Promise<void>;
}

/** The names of the failures in ring.h. */
export type ErrorCode =
  | 'RING_AGAIN'
  | 'RING_CLOSED'
  | 'RING_CANCELLED'
  | 'RING_TIMEOUT'
  | 'RING_INVALID'
  | 'RING_MISUSE'
  | 'RING_NOT_LEADER'
  | 'RING_CONFLICT'
  | 'RING_OUTCOME_UNKNOWN'
  | 'RING_IO'
  | 'RING_FORKED'
  | 'RING_PANICKED'
  | 'RING_TOO_SMALL'
  | 'RING_NOT_FOUND'
  | 'RING_HALTED'
  | 'RING_INTERRUPTED'
  | 'RING_HANDLER_ERROR'
  | 'RING_NO_HANDLER'
  | 'RING_COMPACTED'
  | 'RING_RESET'
  | 'RING_UNSUPPORTED'
  | 'RING_TAKEN'
  | 'RING_FENCED'
  | 'RING_NOT_HELD'
  | 'RING_OLD_CLUSTER'
  | 'RING_LOCKED'
  | 'RING_NO_TOPIC'
  | 'RING_NO_PROC'
  | 'RING_NAME_TAKEN'
  | 'RING_DISABLED'
  | 'RING_ACKED'
  | 'RING_NO_CLAIM'
  | 'RING_COLLECTED'
  | 'RING_DENIED'
  | 'RING_BAD_BACKUP'
  | 'RING_EXISTS';

/** A call failed. */
export class RingError extends Error {
  private constructor();
  /** The name of the status in ring.h: `RING_TIMEOUT`. */
  readonly code: ErrorCode;
  /** It may have happened, or may still happen. False: it did not, and never will. */
  readonly outcomeUnknown: boolean;
  /** RING_HANDLER_ERROR: the handler's code. */
  readonly handlerCode: number | undefined;
  /** RING_INTERRUPTED: the key to scan again from; in reverse: to. */
  readonly resume: Buffer | undefined;
  /** RING_COMPACTED: changes before this revision are forgotten. */
  readonly first: Revision | undefined;
  /** RING_CONFLICT: how many permits the semaphore has. */
  readonly permits: number | undefined;
  /** RING_CONFLICT of a transaction: the partition. */
  readonly partition: string | undefined;
  /** RING_CONFLICT of a transaction: the key, or the first key of a range. */
  readonly key: Buffer | undefined;
}

/** An error that a handler answers with: its code and its text reach the caller. */
export class HandlerError extends Error {
  constructor(code: number, message: string);
  readonly code: number;
}

/** Opens a node and waits until it is up. */
export function open(options?: OpenOptions): Promise<RingNode>;
/** The version of the C library. */
export const version: string;
