import type { Bytes, CallOptions, Headers, JsonOptions, JsonValue, RingError } from './index.js';

/** The id of a record: `{ms}-{seq}`. */
export type LogId = string;
/** The id that a scheduled record has until it is appended: `{due}-{number}`. */
export type ScheduleId = string;
/** A position in a topic: `{ms}-{seq}`, `{ms}` or `:{seq}`. */
export type Position = string;
/**
 * Where reading starts: at the first record (`>`), at the next commit (`$>`), or after a position.
 */
export type Offset = string;
/**
 * The body of a record. Bytes and strings are stored unchanged, a `Log` contributes its body, and
 * any other value is stored as JSON.
 */
export type LogBody = Bytes | Log | JsonValue | object;
/** The headers of a record, and the time at which it is appended. Default: at once. */
export interface RecordOptions {
  /** At most 8 KiB of headers per record. Header names must be distinct and non-empty. */
  headers?: Headers | undefined;
  /** Schedules the record: it is appended after this many milliseconds, at most ten years. */
  delay?: number | undefined;
  /** Schedules the record for this time. A number is milliseconds since 1970. */
  at?: Date | number | undefined;
}
/** A record to append, with its topic. */
export interface NewLog extends RecordOptions {
  topic: string;
  body: LogBody;
}
/** The options of `topic.commit`, including deduplication. */
export interface CommitOptions extends RecordOptions, CallOptions {
  /**
   * A deduplication key of 1 to 255 bytes. The commit adds nothing if an earlier commit to the
   * topic used the same key and that commit's `dedupeWindow` has not passed.
   */
  dedupe?: Bytes | undefined;
  /** Milliseconds for which the topic remembers `dedupe`, at most 24 hours. Default: 600,000. */
  dedupeWindow?: number | undefined;
}
/** The options of a commit without `dedupe`, which returns only ids. */
export type PlainCommitOptions = RecordOptions & CallOptions & { dedupe?: undefined };
/** The result of a commit with `dedupe`. A duplicate returns the original commit's ids. */
export interface Deduplicated {
  /** True if the commit added nothing because an earlier commit used the same key. */
  duplicate: boolean;
  /** Whether the ids are schedule ids. */
  scheduled: boolean;
  /** Present if this is a duplicate of a commit whose scheduled record was cancelled. */
  cancelled?: true;
}
/** A summary of the records of a topic that are not yet due. */
export interface Schedule {
  /** The number of scheduled records. */
  records: number;
  /** The earliest due time of any scheduled record, in milliseconds since 1970. */
  nextDue: number | undefined;
}

/** The bounds of a range of records. They are inclusive by default. */
export interface LogRangeOptions extends CallOptions {
  /** The bound at the older end of the range, even for `revrange`. */
  start?: Position | undefined;
  /** The bound at the newer end of the range. */
  end?: Position | undefined;
  /** Excludes the records at both bounds (`true`), or at the named bound. */
  exclusive?: boolean | 'start' | 'end' | undefined;
  /** Maximum number of records. Default: no limit. */
  limit?: number | undefined;
}
/**
 * Selects the records to remove. A record is removed if it exceeds any of these limits and every
 * proc has acked it.
 */
export interface PruneOptions extends CallOptions {
  /** Removes records of at least this age, in milliseconds. */
  age?: number | undefined;
  /** Removes the oldest records until the remaining bodies total at most this many bytes. */
  bytes?: number | undefined;
  /** Removes all but this number of the newest records. */
  count?: number | undefined;
}
/** Where a proc starts, how it delivers records, and what it does after failures. */
export interface ProcOptions {
  /** Default: `>`. */
  offset?: Offset | undefined;
  /** Consecutive failed claims after which `onMaxReclaims` or `deadLetter` applies. Default: 10. */
  maxReclaims?: number | undefined;
  /** Milliseconds after which an open claim times out, 100 to Infinity. Default: 10,000. */
  reclaimTimeout?: number | undefined;
  /** Default: `disable`, or `continue` for a subscription. A shared proc rejects `disable`. */
  onMaxReclaims?: 'disable' | 'continue' | undefined;
  /**
   * A dead-letter topic for records that keep failing. Replaces `onMaxReclaims`. Default for a
   * shared proc: `{topic}-dead`.
   */
  deadLetter?: string | undefined;
  /**
   * Whether the proc delivers different records to many workers at once, in any order. This option
   * cannot change after the proc is created. Default: false.
   */
  shared?: boolean | undefined;
  /** Maximum number of records in a shared proc's open claims, up to 100,000. Default: 10,000. */
  maxPending?: number | undefined;
  /** Default: 1 second to 10 minutes for a shared proc, and none for a serial one. */
  backoff?: Backoff | undefined;
}
/**
 * The delay in milliseconds before a failed record is delivered again. It starts at `min` and
 * doubles with each failure, up to `max`. If both are 0, there is no delay.
 */
export interface Backoff {
  min: number;
  max: number;
}
/** The options of a proc that can change after its creation. */
export interface ProcUpdate extends Omit<ProcOptions, 'offset' | 'shared'>, CallOptions {}
/** The cause of a claim's failure, and the delay before the next attempt. */
export interface ReclaimOptions extends CallOptions {
  /** Milliseconds before the records are delivered again. Default: the proc's backoff. */
  delay?: number | undefined;
  /**
   * The cause of the failure, as a string or an error. If this was the record's last attempt, the
   * cause is stored in the `dead.error` header of the dead letter.
   */
  error?: unknown;
}
/** The size of a claim, and how long to wait for records. */
export interface ClaimOptions extends CallOptions {
  /** Maximum number of records, up to 4,096. A claim has fewer above 1 MiB. Default: 1. */
  count?: number | undefined;
  /** Milliseconds to wait for records, in addition to `timeout`. Default: 0. */
  wait?: number | undefined;
}
/** The options of a subscription: those of a serial proc, and the size of its claims. */
export interface SubscribeOptions extends Omit<ProcOptions, 'shared' | 'maxPending'>, CallOptions {
  /** Maximum number of records in a claim. Default: 1. */
  count?: number | undefined;
}
/** The topics of a processor, the limits of its runs, and the options of its procs. */
export interface ProcessorOptions extends ProcOptions {
  /** The input topics. If there are several, each gets a proc named `{name}__{topic}`. */
  from: string | string[];
  /** The output topics. Each receives all of the output. */
  to?: string | string[] | undefined;
  /** Maximum number of records in one run (one call of the handler). Default: 1. */
  count?: number | undefined;
  /**
   * Maximum concurrent runs on this node. With `shared` it is at most 4,096, and 16 by default.
   * Otherwise each proc runs serially, and the default is the number of input topics.
   */
  concurrency?: number | undefined;
  /**
   * The time limit of one run in milliseconds, or Infinity. The claim is extended while the handler
   * runs, and the run fails when it reaches the limit. Default: one hour with `shared`; otherwise
   * claims are not extended.
   */
  maxRunTime?: number | undefined;
  /** The number of runs after which a worker thread is replaced. Default: never. */
  restartAfter?: number | undefined;
  /** Called with each failure. Default: failures are written to stderr. */
  onError?: ((error: unknown, claim: Claim | undefined) => void) | undefined;
}

/** The size and the retention rule of a topic. */
export interface TopicInfo {
  topic: string;
  /** The number of stored records. */
  length: number;
  bytes: number;
  /** The id of the last committed record, even if it has been removed. */
  last: LogId;
  /** The rule that `topic.retain` has set, if any. Times are in milliseconds. */
  retention?: { age?: number; bytes?: number; count?: number; interval: number; finished?: true };
  /** The number of scheduled records, from `node.topics({ scheduled: true })`. */
  scheduled?: number;
}
/** The options and the progress of a proc. `ProcOptions` describes the options. */
export interface ProcInfo {
  topic: string;
  name: string;
  offset: Offset;
  maxReclaims: number;
  /** Absent if claims never time out. */
  reclaimTimeout?: number;
  onMaxReclaims: 'disable' | 'continue' | 'dead_letter';
  deadLetter?: string;
  disabled: boolean;
  /** The `seq` of the first unacked record. */
  next: number;
  /** The number of unacked records. */
  lag: number;
  /** The number of records in the open claim. */
  claimed: number;
  /** The token of a serial proc's open claim, with which any node can ack or reclaim it. */
  token?: string;
  /** The number of consecutive failed claims. */
  reclaims: number;
  /** Milliseconds since 1970. */
  createdAt: number;
  /** The time of the last claim, in milliseconds since 1970. */
  claimedAt?: number;
  /** The time of the last ack, in milliseconds since 1970. */
  ackedAt?: number;
  /** This and the following fields are enumerable only for a shared proc. */
  shared: boolean;
  maxPending?: number;
  backoff?: Backoff;
  /** The number of records in open claims. */
  pending: number;
  /** The number of failed records that are waiting to be delivered again. */
  retries: number;
  /** The id of the oldest unfinished record. */
  oldest?: LogId;
  /** The timestamp of the oldest unfinished record, in milliseconds since 1970. */
  oldestAt?: number;
  /** The age of the oldest unfinished record, in milliseconds. */
  oldestAge?: number;
  /** Why the last claim of a serial proc failed. Only `inspect` returns it. */
  lastError?: string;
}

/** An iterator over records, which fetches them page by page. Also exported as `Records`. */
export interface Logs extends AsyncIterableIterator<Log, undefined> {
  /** Reads all remaining records into memory. */
  toArray(): Promise<Log[]>;
  /** Ends the iteration, as `break` does. */
  return(): Promise<IteratorReturnResult<undefined>>;
}
/** An iterator over records that waits for new ones. Created by `topic.tail()`. */
export interface Tail extends Logs {
  /**
   * Resolves once the offset has been converted to a position. With `$>`, every record committed
   * afterwards is delivered.
   */
  ready(): Promise<void>;
}
/**
 * Yields the next claim once the previous one has ended. Leaving the loop cancels the subscription.
 */
export interface Subscription extends AsyncIterableIterator<Claim, undefined>, AsyncDisposable {
  /** The subscription's proc, which can be inspected, disabled or resumed. */
  readonly proc: Proc;
  /** Ends the iteration, and removes the subscription's proc. The call is idempotent. */
  cancel(options?: CallOptions): Promise<void>;
  /** Cancels the subscription, as `break` does. If that fails, it ends when its lease expires. */
  return(): Promise<IteratorReturnResult<undefined>>;
}

/** The input of one run of a processor's handler. */
export interface Batch extends Pick<Claim, 'logs' | 'topic' | 'token' | 'reclaims'> {
  /** Aborted when the claim is lost, `maxRunTime` has passed, or the processor is aborted. */
  readonly signal: AbortSignal;
}
/**
 * A batch as a handler receives it. `records` is a non-enumerable alias of `logs`, so a spread or
 * JSON has only `logs`.
 */
export interface RecordBatch extends Batch, Pick<Claim, 'records'> {}
/**
 * Processes one batch. The ack follows once the result is consumed, so the handler must await any
 * other work itself. If it throws, the claim fails. An error with the property `retryDelay`, such
 * as a {@link Retry}, replaces the backoff.
 *
 * With `to`, the result becomes the output:
 *
 * - A body gives one record, and `undefined` or `null` none.
 * - An array (also of promises), an iterator or an object stream gives one record per item.
 * - Any other readable stream or async iterable is a `TypeError`. So is the target of `pipe()`,
 *   unless it is a readable object stream.
 *
 * Without `to`, a body is ignored. Arrays, iterators, streams and async iterables are consumed to
 * their end, and the target of `pipe()` is awaited until writing has finished.
 */
export type ProcessorHandler<B extends Batch = Batch> = (batch: B) => unknown;
/**
 * A handler that runs on the records of topics. Created by `node.processor()`. `await using` stops
 * it.
 */
export interface Processor extends AsyncDisposable {
  /** In the order of `from`. */
  readonly procs: Proc[];
  /** Resolves when the processor has stopped, with the error if one caused the stop. */
  readonly ended: Promise<RingError | undefined>;
  /**
   * Stops claiming records and waits for running handlers and their acks. The procs remain. After
   * `timeout` milliseconds, it cancels the handlers and releases their claims without counting an
   * attempt. If one of the processor's own handlers awaits the call, it does not wait.
   */
  stop(options?: { timeout?: number | undefined }): Promise<void>;
}

/**
 * One record of a topic. Also exported as `Record`. Committing it as a body does not copy its
 * headers.
 */
export class Log {
  private constructor();
  readonly id: LogId;
  /** The timestamp of the id, in milliseconds since 1970. It never decreases within a topic. */
  readonly ms: number;
  /** The record's sequence number in the topic, from 0 and without gaps. */
  readonly seq: number;
  readonly body: Buffer;
  /** The headers as strings. */
  readonly headers: { [name: string]: string };
  /** All headers in order, with their values as bytes. */
  readonly rawHeaders: [name: string, value: Buffer][];
  /** The body as UTF-8 text. */
  text(): string;
  /** The body, parsed as JSON. */
  json(options?: JsonOptions): any;
  /** The body, parsed as JSON and cast to `T`. The type is not checked at run time. */
  json<T>(options?: JsonOptions): T;
}

/**
 * An ordered, replicated sequence of records. Created by `node.topic(name)`. Its first commit
 * creates it.
 */
export class Topic {
  private constructor();
  readonly name: string;
  /**
   * Appends one record, unless a recent commit to the topic used the same `dedupe` key. With the
   * same key, the call is safe to repeat after an unknown outcome.
   */
  commit(
    body: LogBody,
    options: CommitOptions & { dedupe: Bytes },
  ): Promise<Deduplicated & { id: LogId | ScheduleId }>;
  /**
   * Appends one record, even if the body is an array, and returns its id. With `delay` or `at` the
   * result is a schedule id.
   *
   * One node's commits to a topic are applied in call order. After an unknown outcome, a retry may
   * append the record twice: use `dedupe`.
   */
  commit(body: LogBody, options?: PlainCommitOptions): Promise<LogId | ScheduleId>;
  /**
   * Appends records atomically and contiguously, unless a recent commit to the topic used the same
   * `dedupe` key.
   */
  commitAll(
    bodies: readonly LogBody[],
    options: CommitOptions & { dedupe: Bytes },
  ): Promise<Deduplicated & { ids: (LogId | ScheduleId)[] }>;
  /** Appends records atomically and contiguously. The options apply to each record. */
  commitAll(
    bodies: readonly LogBody[],
    options?: PlainCommitOptions,
  ): Promise<(LogId | ScheduleId)[]>;
  /**
   * Removes a scheduled record. Returns false if it was already appended or cancelled. `freeKey`
   * also frees the `dedupe` key with which it was committed.
   */
  cancel(
    id: ScheduleId,
    options?: CallOptions & { freeKey?: boolean | undefined },
  ): Promise<boolean>;
  /** Returns the number of scheduled records, and their earliest due time. */
  scheduled(options?: CallOptions): Promise<Schedule>;
  /**
   * Removes the topic with its records, schedule and retention rule. It fails with `RING_IN_USE` if
   * the topic has procs or subscriptions. With `force`, those are destroyed first, and the call is
   * not atomic.
   */
  delete(options?: CallOptions & { force?: boolean | undefined }): Promise<void>;
  /**
   * Moves each record of this dead-letter topic to the topic that it came from, or to `to`. Returns
   * the number of records moved. `timeout` applies to each batch. `proc` selects the letters of one
   * proc. After an error some records may have moved: repeat the call.
   */
  replay(
    options?: CallOptions & { to?: string | undefined; proc?: string | undefined },
  ): Promise<number>;
  /**
   * Yields the records between two positions, oldest first, by default all. It fails with
   * `RING_COLLECTED` if it starts at removed records, or some are removed before it reads them.
   */
  range(options?: LogRangeOptions): Logs;
  /** Yields the same records as `range` with the same bounds, newest first. */
  revrange(options?: LogRangeOptions): Logs;
  /**
   * Yields all records from an offset on, and waits for new ones. An open tail does not prevent the
   * removal of records.
   */
  tail(options?: CallOptions & { offset?: Offset | undefined; limit?: number | undefined }): Tail;
  /** Returns the number of stored records. */
  length(options?: CallOptions): Promise<number>;
  /**
   * Returns the topic's length, size, last id and retention rule. It fails with `RING_NO_TOPIC`
   * before the first commit.
   */
  info(options?: CallOptions): Promise<TopicInfo>;
  /** Removes records once, and returns the number removed. */
  gc(options: PruneOptions): Promise<number>;
  /**
   * Sets the retention rule. A record that exceeds a limit is removed within `interval`
   * milliseconds (default: 30,000). With no limit given, clears the rule. With `finished`, the rule
   * removes nothing while the topic has no proc.
   */
  retain(
    options?: PruneOptions & { interval?: number | undefined; finished?: boolean | undefined },
  ): Promise<void>;
  /**
   * Returns a handle to a proc. The first claim creates the proc. On an existing proc, only the
   * given options are changed.
   */
  proc(name: string, options?: ProcOptions): Proc;
  /** Returns a handle to a proc that must exist. Its claims neither create nor change the proc. */
  existingProc(name: string): Proc;
  /** Lists the procs and subscriptions of this topic, ordered by name. */
  procs(options?: CallOptions): Promise<ProcInfo[]>;
  /**
   * Creates an anonymous proc, and returns an iterator over its claims. The caller must ack each
   * claim. The proc is removed when the subscription is cancelled or its node closes.
   */
  subscribe(options?: SubscribeOptions): Promise<Subscription>;
}

/** A durable, named consumer of a topic. It delivers each record to one holder at a time. */
export class Proc {
  private constructor();
  readonly topic: string;
  readonly name: string;
  /**
   * Creates the proc now. An existing proc keeps its position and takes this handle's options.
   * `maxPending` and `backoff` change only if they are given.
   */
  create(options?: CallOptions): Promise<void>;
  /** Changes the given options, and keeps the others. */
  update(options: ProcUpdate): Promise<void>;
  /** Moves the proc to an offset. This ends its open claims and drops its retries. */
  seek(offset: Offset, options?: CallOptions): Promise<void>;
  /**
   * Claims the next records. Returns undefined if there are none, or if a serial proc has an open
   * claim.
   */
  claim(options?: ClaimOptions): Promise<Claim | undefined>;
  /**
   * Returns the proc's options and progress. It fails with `RING_NO_PROC` if there is no such proc.
   */
  inspect(options?: CallOptions): Promise<ProcInfo>;
  /**
   * Stops the delivery of records. An open claim remains valid, and new claims fail with
   * `RING_DISABLED`.
   */
  disable(options?: CallOptions): Promise<void>;
  /** Resumes the delivery of records, and resets the count of failures. */
  resume(options?: CallOptions): Promise<void>;
  /** Deletes the proc, ends its open claims, and frees its name. */
  destroy(options?: CallOptions): Promise<void>;
}

/**
 * A batch of records that is reserved for the caller. The reservation lasts until the caller acks
 * the claim, reports a failure with `reclaim`, or lets the claim time out.
 */
export class Claim {
  private constructor();
  /** The records, in order. Never empty. */
  readonly records: Log[];
  /** The same as `records`. */
  readonly logs: Log[];
  /** The token with which any node can end the claim. */
  readonly token: string;
  readonly topic: string;
  readonly proc: string;
  /**
   * The number of consecutive failed claims before this claim. For a shared proc, it is the number
   * of failed attempts to process this claim's record.
   */
  readonly reclaims: number;
  /** Milliseconds for which the claim is guaranteed to stay open. */
  readonly left: number;
  /**
   * Marks the records as processed. The call is safe to repeat, also after an unknown outcome. It
   * fails with `RING_FENCED` if the claim has ended otherwise, as by a timeout.
   */
  ack(options?: CallOptions): Promise<void>;
  /**
   * Acks the claim and appends records atomically. If the claim was already acked, appends nothing
   * and returns no ids.
   */
  ackCommit(logs: NewLog | readonly NewLog[], options?: CallOptions): Promise<LogId[]>;
  /**
   * Keeps the claim open for at least `time` milliseconds from now. `time` must be between 100 ms
   * and ten years.
   */
  extend(time: number, options?: CallOptions): Promise<void>;
  /** Marks the claim as failed. Its records are delivered again. */
  reclaim(options?: ReclaimOptions): Promise<void>;
  /** Releases the claim like `reclaim`, without counting a failure. */
  giveBack(options?: CallOptions): Promise<void>;
}

// The aliases are declared as exports, so that TypeScript's own `Record` is not shadowed in this
// file.
export { Log as Record };
export type { LogId as RecordId, Logs as Records };
