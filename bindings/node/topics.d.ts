import type { Bytes, CallOptions, JsonValue, RingError } from './index.js';

/** `{ms}-{seq}`. */
export type LogId = string;
/** A place in a topic: `{ms}-{seq}`, `{ms}` or `:{seq}`. */
export type Position = string;
/** `>`: at the first log. `$>`: at the next commit. A position: after it. */
export type Offset = string;
/** Bytes and text are stored as they are, of a log its body, and any other value as JSON. */
export type LogBody = Bytes | Log | JsonValue | object;
export interface NewLog {
  topic: string;
  body: LogBody;
}

export interface LogRangeOptions extends CallOptions {
  /** The older end, also of `revrange`. */
  start?: Position | undefined;
  /** The newer end. */
  end?: Position | undefined;
  /** Leaves out the logs at both ends, or at one. */
  exclusive?: boolean | 'start' | 'end' | undefined;
  limit?: number | undefined;
}
/** Which logs are removed: those that pass any limit, unless a proc has yet to ack them. */
export interface PruneOptions extends CallOptions {
  /** Logs of at least this age, in milliseconds. */
  age?: number | undefined;
  /** The oldest logs, until the bodies of the others have this size at most. */
  bytes?: number | undefined;
  /** All but this number of the newest logs. */
  count?: number | undefined;
}
export interface ProcOptions {
  /** Default: `>`. */
  offset?: Offset | undefined;
  /** After how many failed claims in a row `onMaxReclaims` or `deadLetter` applies. Default: 10. */
  maxReclaims?: number | undefined;
  /** Milliseconds after which a claim fails by itself, 100 to Infinity. Default: 10,000. */
  reclaimTimeout?: number | undefined;
  /** Default: `disable`; of a subscription `continue`. */
  onMaxReclaims?: 'disable' | 'continue' | undefined;
  /** In place of `onMaxReclaims`: a log that always fails moves to this topic. */
  deadLetter?: string | undefined;
}
export interface ClaimOptions extends CallOptions {
  /** Most logs. Default: 1. */
  count?: number | undefined;
  /** Milliseconds to wait for logs; `timeout` counts on top. Default: 0. */
  wait?: number | undefined;
}
export interface SubscribeOptions extends ProcOptions, CallOptions {
  /** Most logs in a claim. Default: 1. */
  count?: number | undefined;
}
export interface ProcessorOptions extends ProcOptions {
  /** With several topics each has a proc `{name}__{topic}`. */
  from: string | string[];
  /** Each of these topics gets all of the output. */
  to?: string | string[] | undefined;
  /** Most logs in one run. Default: 1. */
  count?: number | undefined;
  /** Most runs at once on this node. A proc has one at a time. Default: no other limit. */
  concurrency?: number | undefined;
  /** The number of runs after which a worker thread is replaced. Default: never. */
  restartAfter?: number | undefined;
  /** Gets each failure. Default: it is written to stderr. */
  onError?: ((error: unknown, claim: Claim | undefined) => void) | undefined;
}

export interface TopicInfo {
  topic: string;
  length: number;
  bytes: number;
  /** The last log that was committed, kept or not. */
  last: LogId;
  retention?: { age?: number; bytes?: number; count?: number; interval: number };
}
export interface ProcInfo {
  topic: string;
  name: string;
  offset: Offset;
  maxReclaims: number;
  /** Left out: never. */
  reclaimTimeout?: number;
  onMaxReclaims: 'disable' | 'continue' | 'dead_letter';
  deadLetter?: string;
  disabled: boolean;
  /** The `seq` of the first log that is not acked. */
  next: number;
  /** How many logs are not acked. */
  lag: number;
  /** How many logs the open claim has. */
  claimed: number;
  /** The token of the open claim, with which any node can ack or reclaim it. */
  token?: string;
  /** How many claims in a row have failed. */
  reclaims: number;
  /** Milliseconds since 1970. */
  createdAt: number;
  claimedAt?: number;
  ackedAt?: number;
}

export interface Logs extends AsyncIterableIterator<Log, undefined> {
  /** All that are left, in memory. */
  toArray(): Promise<Log[]>;
  return(): Promise<IteratorReturnResult<undefined>>;
}
export interface Tail extends Logs {
  /** Resolves when its offset stands: `$>` has every log that is committed from now on. */
  ready(): Promise<void>;
}
/** The next claim comes when the last one has ended. To leave the loop is to cancel it. */
export interface Subscription extends AsyncIterableIterator<Claim, undefined>, AsyncDisposable {
  readonly proc: Proc;
  cancel(options?: CallOptions): Promise<void>;
  return(): Promise<IteratorReturnResult<undefined>>;
}

/** What one run of a processor's handler gets. */
export interface Batch extends Pick<Claim, 'logs' | 'topic' | 'token' | 'reclaims'> {
  /** Aborted when the claim's time is over, or the node closes. */
  readonly signal: AbortSignal;
}
/** Returns nothing, one body, or an array of bodies or of promises; or yields bodies. */
export type ProcessorHandler = (batch: Batch) => unknown;
export interface Processor extends AsyncDisposable {
  /** In the order of `from`. */
  readonly procs: Proc[];
  /** Resolves when it has stopped: with an error if it did so by itself. */
  readonly ended: Promise<RingError | undefined>;
  /** Claims no more logs, and waits for the runs under way. Its procs stay. */
  stop(): Promise<void>;
}

/** One entry of a topic. */
export class Log {
  private constructor();
  readonly id: LogId;
  readonly ms: number;
  readonly seq: number;
  readonly body: Buffer;
  text(): string;
  json(): any;
}

/** An ordered, replicated log. `node.topic(name)` makes it. */
export class Topic {
  private constructor();
  readonly name: string;
  /** Adds one log, also if the body is an array. */
  commit(body: LogBody, options?: CallOptions): Promise<LogId>;
  /** Adds logs, all or none, with no other log between them. */
  commitAll(bodies: readonly LogBody[], options?: CallOptions): Promise<LogId[]>;
  range(options?: LogRangeOptions): Logs;
  /** The same logs as `range` with the same bounds, the newest first. */
  revrange(options?: LogRangeOptions): Logs;
  /** All logs from an offset on, also those to come. It keeps no log from being removed. */
  tail(options?: CallOptions & { offset?: Offset | undefined; limit?: number | undefined }): Tail;
  length(options?: CallOptions): Promise<number>;
  info(options?: CallOptions): Promise<TopicInfo>;
  /** Removes logs once, and says how many. */
  gc(options: PruneOptions): Promise<number>;
  /** Removes logs from now on, each within `interval` (default: 30,000). No limit: no rule. */
  retain(options?: PruneOptions & { interval?: number | undefined }): Promise<void>;
  /** Its first claim creates the proc. An existing one takes these options and keeps the rest. */
  proc(name: string, options?: ProcOptions): Proc;
  existingProc(name: string): Proc;
  procs(options?: CallOptions): Promise<ProcInfo[]>;
  subscribe(options?: SubscribeOptions): Promise<Subscription>;
}

/** A named reader of a topic. It hands out the next logs to one holder at a time. */
export class Proc {
  private constructor();
  readonly topic: string;
  readonly name: string;
  /** Makes it now. One that exists keeps its place, and all of its other options are replaced. */
  create(options?: CallOptions): Promise<void>;
  /** Undefined: there are no logs, or another claim is open. */
  claim(options?: ClaimOptions): Promise<Claim | undefined>;
  inspect(options?: CallOptions): Promise<ProcInfo>;
  disable(options?: CallOptions): Promise<void>;
  resume(options?: CallOptions): Promise<void>;
  destroy(options?: CallOptions): Promise<void>;
}

/** Logs that the caller alone holds, until it acks or reclaims them, or their time is over. */
export class Claim {
  private constructor();
  /** One at least, in order. */
  readonly logs: Log[];
  /** What ends the claim, from any node. */
  readonly token: string;
  readonly topic: string;
  readonly proc: string;
  /** How many claims in a row have failed before this one. */
  readonly reclaims: number;
  /** Milliseconds for which it lasts at least. */
  readonly left: number;
  ack(options?: CallOptions): Promise<void>;
  /** Acks and commits in one step. If it was acked before, it adds nothing and has no ids. */
  ackCommit(logs: NewLog | readonly NewLog[], options?: CallOptions): Promise<LogId[]>;
  /** It has failed: its logs are handed out again. */
  reclaim(options?: CallOptions): Promise<void>;
  /** As `reclaim`, but it counts as no failure. */
  giveBack(options?: CallOptions): Promise<void>;
}
