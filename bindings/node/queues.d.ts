import type { Backoff, Bytes, CallOptions, Headers, LogId, RingError } from './index.js';

/** The id of a job: `{ms}-{seq}`. It never changes. */
export type JobId = LogId;
/** Names a job by its id or by its ref. */
export type JobTarget = JobId | { ref: string };
/** A postponed job is `retrying`, a cancelled job `dead`, and a blocked parent `delayed`. */
export type JobState = 'delayed' | 'waiting' | 'running' | 'retrying' | 'dead' | 'completed';

/** Converts the data of jobs to payloads, and back. Both functions are synchronous. */
export interface Codec<T> {
  /** Converts the data of a job that is added or scheduled. */
  encode(data: T): Bytes;
  /**
   * Converts a stored payload. If it throws, the job's attempt fails, and `get` and `jobs` return
   * the job with `decodeError` in place of `data`.
   */
  decode(payload: Buffer): T;
}
/**
 * The options of `node.queue`. They belong to the handle; `queue.configure` sets the stored ones.
 */
export interface QueueHandleOptions<T> {
  /**
   * The queue's proc. Default: `queue:NAME`. An existing shared proc is adopted with its options
   * and its position. A new one receives every job beside the topic's other procs.
   */
  proc?: string | undefined;
  /** Default: JSON, even for a string. Bytes and other formats need a codec. */
  codec?: Codec<T> | undefined;
}

/** When a job is due, and its place among the queue's other jobs. */
export interface JobOptions {
  /**
   * 1 to 255 bytes of UTF-8. Keys take turns, and each has its own concurrency and rate. By default
   * the jobs of a key run one at a time, in order.
   */
  key?: string | undefined;
  /** -5 to 5. A job starts only while none of a higher priority can. Default: 0. */
  priority?: number | undefined;
  /** Milliseconds before the job is due, at most ten years. */
  delay?: number | undefined;
  /** When the job is due. A number is milliseconds since 1970. */
  at?: Date | number | undefined;
  /** At most 8 KiB. */
  headers?: Headers | undefined;
}
/** A job for `queue.addMany`, or a child of another job. */
export interface NewJob<T> extends JobOptions {
  data: T;
}
/** The deadline and the deduplication of a call that adds jobs. */
export interface AddManyOptions extends CallOptions {
  /** The call adds nothing if an earlier one had this key, of 1 to 255 bytes. */
  dedupe?: Bytes | undefined;
  /** Milliseconds for which the queue remembers `dedupe`, at most 24 hours. Default: 600,000. */
  dedupeWindow?: number | undefined;
}
/** The options that only `queue.add` and `transaction.add` have. */
export interface JobRelations<T = any> {
  /**
   * A name of 1 to 255 bytes, unique among the queue's unfinished and kept jobs. If it is taken,
   * `add` returns the earlier job, and a transaction fails with `RING_NAME_TAKEN`. It needs
   * `keepCompleted` and `keepDead`, and excludes `dedupe`.
   */
  ref?: string | undefined;
  /**
   * Up to 999 jobs of the same queue. Their parent is blocked until all have ended, in any way, and
   * cannot have `delay` or `at`.
   */
  children?: readonly NewJob<T>[] | undefined;
}
/** The options of `queue.add`. */
export interface AddOptions<T = any> extends JobOptions, JobRelations<T>, AddManyOptions {}

/** A limit on starts: any span shorter than `per` holds at most `limit + burst - 1` of them. */
export interface Rate {
  /** 1 to 1,000,000. */
  limit: number;
  /** Milliseconds, from 1 to ten years. */
  per: number;
  /** The most starts at one moment. Default: 1 plus the whole starts of 100 ms. */
  burst?: number | undefined;
}
/** Changes to the limits of keys. A limit that is not given keeps its value. */
export interface KeySettings {
  /** The most jobs of a key that run at once, up to 100,000. With 1, they also finish in order. */
  concurrency?: number | undefined;
  /** `null` means no limit. */
  rate?: Rate | null | undefined;
}
/** Times are in milliseconds. An option that is not given keeps its value. */
export interface QueueSettings extends CallOptions {
  /** The failed attempts after which a job is dead, or Infinity. Default: 10. */
  attempts?: number | undefined;
  /** Default: 1 second to 10 minutes. */
  backoff?: Backoff | undefined;
  /** The largest fraction, from 0 to 1, by which a backoff is shortened. Default: 0.2. */
  jitter?: number | undefined;
  /** The time after which the attempt of a silent worker fails, at least 100. Default: 10,000. */
  stallTimeout?: number | undefined;
  /** The most jobs that run at once over all workers, up to 100,000. Default: 10,000. */
  maxRunning?: number | undefined;
  /** Limits the starts of the whole queue. `null`, the default, means no limit. */
  rate?: Rate | null | undefined;
  /** The limits of each key that does not override them. Default: concurrency 1, and no rate. */
  perKey?: KeySettings | undefined;
  /** How long a dead job is kept. Default: 30 days. */
  keepDead?: number | undefined;
  /** How long a completed job is kept. Default: 0. */
  keepCompleted?: number | undefined;
}

/** The limits in force for a key. `KeySettings` describes them. */
export interface KeyLimits {
  concurrency: number;
  rate?: Rate & { burst: number };
}
/** The options in force. `QueueSettings` describes them. */
export interface QueueOptions {
  attempts: number;
  backoff: Backoff;
  jitter: number;
  stallTimeout: number;
  maxRunning: number;
  rate?: Rate & { burst: number };
  perKey: KeyLimits;
  keepDead: number;
  keepCompleted: number;
  /** The topic to which dead jobs move, if the queue has adopted a proc that has one. */
  deadLetter?: string;
}
/** The options of a queue and the numbers of its jobs, from `queue.status`. */
export interface QueueStatus {
  name: string;
  proc: string;
  paused: boolean;
  options: QueueOptions;
  /** The number of jobs in each state. */
  counts: { [state in JobState]: number };
  /** Completed jobs, failed attempts, dead jobs and skipped occurrences since the creation. */
  totals: { completed: number; failed: number; dead: number; skipped: number };
  /** When the longest wait for a worker began, in milliseconds since 1970. Absent in a pause. */
  waitingSince?: number;
  /** The number of schedules. */
  schedules: number;
  /** The earliest occurrence of any schedule, in milliseconds since 1970. */
  nextOccurrence?: number;
  /** The size of the kept payloads and headers, without results. */
  bytes?: number;
  /** The id of the oldest job that is waiting, running or retrying. */
  oldestJob?: string;
  /** The number of workers. Absent while it is unknown, as for 15 seconds after an election. */
  workers?: number;
  /** How many of `counts.dead` were cancelled. */
  cancelled?: number;
}
/** The limits of a key and the numbers of its jobs, from `queue.keys`. */
export interface KeyStatus {
  key: string;
  waiting: number;
  running: number;
  retrying: number;
  paused: boolean;
  /** The limits in force. */
  limits: KeyLimits;
  /** The limits that are set for this key, in place of those of `perKey`. */
  overrides: KeySettings;
}

/** A stored payload and its data. If it cannot be decoded, `decodeError` replaces `data`. */
export type Decoded<T> = { payload: Buffer } & (
  | { data: T; decodeError: undefined }
  | { data: undefined; decodeError: TypeError }
);
/** The fields that a stored job and a running attempt have in common. */
export interface JobDetails {
  readonly id: JobId;
  readonly key: string | undefined;
  readonly priority: number;
  /** The first KiB of the error of the last failed attempt. */
  readonly lastError: string | undefined;
  /** The name of the schedule that added the job. */
  readonly schedule: string | undefined;
  /** The occurrence of that schedule, in milliseconds since 1970. */
  readonly scheduledAt: number | undefined;
  readonly headers: { [name: string]: string };
  readonly ref?: string;
  /** The id of the job's parent, while the queue has it. */
  readonly parent?: JobId;
  /** Only a parent has these counts. */
  readonly children?: { readonly [outcome in ChildOutcome]: number };
}
/** One attempt of a job. */
export interface Job<T = any> extends JobDetails {
  readonly data: T;
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  /**
   * Whether a program may have worked on the job before: an attempt has failed or stalled, or, from
   * format 12, was released or postponed. Only a job that a test has built may lack it.
   */
  readonly wasDelivered?: boolean;
  /** Aborted if the job is cancelled, lost or cleared, by `maxRunTime`, or by a forced stop. */
  readonly signal: AbortSignal;
  /** Identifies this attempt to `transaction.ack`. */
  readonly token: string;
}
/**
 * A job as its handler receives it. Both functions take JSON whatever the codec, throw
 * `RING_INVALID` above their limits, and need no `this`. A copy of the job omits them.
 */
export interface ActiveJob<T = any> extends Job<T> {
  /** Takes up to 1 KiB. The queue gets the first value at once, then the latest once a second. */
  setProgress(progress: unknown): void;
  /**
   * Takes up to 64 KiB, which appear when this attempt completes the job. Call it before a commit
   * that acks the job. A second, different value throws `RING_INVALID`.
   */
  setResult(result: unknown): void;
}
/**
 * A job from `node.take`. The node holds it, without a time limit, until one call of `complete`,
 * `fail` or `release`. The first two fail with `RING_FENCED` if the job was cancelled or lost, and
 * a second answer with `RING_MISUSE`. `await using`, `node.close()` and the garbage collector
 * release a job that has had none.
 */
export interface TakenJob<T = any> extends Omit<ActiveJob<T>, 'signal'>, AsyncDisposable {
  /** The name of the job's queue. */
  readonly queue: string;
  /**
   * False once the job is answered, is known to be cancelled or lost, or may have stalled. After an
   * outage it can become true again.
   */
  readonly isHeld: boolean;
  /** Completes the job. A `result` is passed to `setResult` first. */
  complete(result?: unknown): Promise<void>;
  /**
   * Fails the attempt, as if a handler had thrown `error`. {@link Retry}, {@link Postpone} and
   * {@link PermanentError} choose what follows.
   */
  fail(error: unknown): Promise<void>;
  /** Returns the job to its queue, without counting an attempt. */
  release(): Promise<void>;
}
/** How many jobs `node.take` returns, and how long it waits. */
export interface TakeOptions {
  /** The most jobs to take, up to 4,096. Default: 1. */
  count?: number | undefined;
  /** Milliseconds to wait for the first job, which may be 0. Default: no limit. */
  wait?: number | undefined;
  /** Milliseconds within which a queue must respond once `wait` is over. Default: the node's. */
  timeout?: number | undefined;
  /** An aborted call takes no job. */
  signal?: AbortSignal | undefined;
}
/** A job as its queue has stored it. */
export type JobInfo<T = any> = JobDetails &
  Decoded<T> & {
    state: JobState;
    /** The number of failed attempts. */
    attempts: number;
    /** When a delayed or retrying job is due, in milliseconds since 1970. */
    dueAt: number | undefined;
    /** A cancelled job is dead, or running until its handler has ended. */
    cancelled?: boolean;
    /**
     * The node of the attempt that is running or has ended the job. It is known if that attempt has
     * set progress or a result, has failed, or follows a stall.
     */
    worker?: string;
    /** When that attempt began, in milliseconds since 1970. */
    startedAt?: number;
    /** When the job completed or died, in milliseconds since 1970. */
    endedAt?: number;
    /** The progress of the running attempt. Undefined if `rawProgress` is not JSON. */
    progress?: any;
    rawProgress?: Buffer;
    /** The result of a completed job. Undefined in lists, and if `rawResult` is not JSON. */
    result?: any;
    rawResult?: Buffer;
    /** The last three failed attempts, oldest first. Empty in lists. */
    failures?: FailedAttempt[];
  };
/** Times are in milliseconds since 1970. A first stall may lack `worker` and `startedAt`. */
export interface FailedAttempt {
  attempt: number;
  /** The error's name or class, or `stall` if the worker fell silent. */
  type?: string;
  /** The first KiB of the error. */
  error: string;
  /** Includes the causes, and loses its middle above 4 KiB. In a simulation it has no frames. */
  stack?: string;
  /** The name of the worker's node. */
  worker?: string;
  startedAt?: number;
  endedAt: number;
}
/** How a child has ended, or `pending` if it has not. */
export type ChildOutcome = 'pending' | 'completed' | 'dead' | 'cancelled' | 'removed';
/** The outcome of a child, which its parent keeps beyond the child's removal. */
export interface Child<R = any> {
  id: JobId;
  outcome: ChildOutcome;
  /** Undefined if `rawResult` is absent or not JSON. */
  result: R | undefined;
  rawResult: Buffer | undefined;
}
/** Selects the jobs that `queue.jobs` lists: those in one state, or with one key. */
export interface JobFilter extends CallOptions {
  state?: JobState | undefined;
  key?: string | undefined;
}
/** A list that is read in pages. It is not a snapshot, and `timeout` applies to each page. */
export interface Listing<T> extends AsyncIterableIterator<T, undefined> {
  /** Reads all remaining items into memory. */
  toArray(): Promise<T[]>;
}

/** When a schedule adds jobs: by a cron expression, or at a fixed interval. */
export type ScheduleRule =
  | {
      /** Five fields, or six with seconds. */
      cron: string;
      /** A zone of the IANA database. Default: UTC. */
      timeZone?: string | undefined;
      every?: undefined;
    }
  | {
      /** Milliseconds, at least 1,000. The occurrences are the multiples since 1970. */
      every: number;
      cron?: undefined;
      timeZone?: undefined;
    };
/** The options of a schedule, and the key and priority of its jobs. */
export interface ScheduleOptions extends Pick<JobOptions, 'key' | 'priority'>, CallOptions {
  /** Adds a job at each occurrence, even while the previous job is unfinished. Default: false. */
  overlap?: boolean | undefined;
}
/** The rule, the data and the history of a schedule, from `queue.schedules`. */
export type ScheduleStatus<T = any> = Decoded<T> & {
  name: string;
  cron?: string;
  timeZone?: string;
  every?: number;
  key: string | undefined;
  priority: number;
  overlap: boolean;
  /** The next occurrence in milliseconds since 1970. Absent until the cluster has computed it. */
  next?: number;
  lastJob?: JobId;
  /** The number of jobs that the schedule has added. */
  added: number;
  /** The occurrences that added no job: they were missed, or the last job was unfinished. */
  skipped: number;
};

/** The job is completed when the handler returns. If it throws, the attempt fails. */
export type JobHandler<T = any> = (job: Job<T>) => unknown;
/** A handler that may set progress and a result. Its return value is ignored too. */
export type ActiveJobHandler<T = any> = (job: ActiveJob<T>) => unknown;
/** The limits of one worker, and where it reports failures. */
export interface WorkerOptions<T = any> {
  /** The most handlers that run at once in this worker, up to 4,096. Default: 16. */
  concurrency?: number | undefined;
  /** Milliseconds after which an attempt is cancelled and fails, or Infinity. Default: 1 hour. */
  maxRunTime?: number | undefined;
  /** The number of jobs after which a worker thread is replaced. Default: never. */
  restartAfter?: number | undefined;
  /**
   * For a handler that passes its job on to another scheduler, and waits for it. No job then runs
   * alone, and an outage cancels no handler. Default: false.
   */
  bridge?: boolean | undefined;
  /**
   * Called with each failure. `job.data` is undefined if the payload cannot be decoded. Default:
   * failures are written to stderr.
   */
  onError?: ((error: unknown, job: Job<T | undefined> | undefined) => void) | undefined;
}
/**
 * A handler that runs on the jobs of a queue. Created by `queue.work()`. `await using` stops it.
 */
export interface Worker extends AsyncDisposable {
  /** Resolves when the worker has stopped, with the error if one caused the stop. */
  readonly ended: Promise<RingError | undefined>;
  /** Changes the most handlers that run at once, 0 to 4,096. Running handlers continue. */
  setConcurrency(concurrency: number): void;
  /**
   * Starts no more jobs, and waits for the running ones. After `timeout` milliseconds, it cancels
   * them without counting an attempt. If one of the worker's own handlers awaits the call, it does
   * not wait.
   */
  stop(options?: { timeout?: number | undefined }): Promise<void>;
}

/** One key of a queue. Its settings stay until `reset`. */
export interface QueueKey {
  readonly key: string;
  /** Overrides the given limits of `perKey`. */
  configure(settings: KeySettings & CallOptions): Promise<void>;
  /** Stops new starts of this key's jobs. Running jobs finish. */
  pause(options?: CallOptions): Promise<void>;
  /** Ends the key's pause. */
  resume(options?: CallOptions): Promise<void>;
  /** Removes the key's overrides and its pause. */
  reset(options?: CallOptions): Promise<void>;
}

/**
 * A queue of jobs, from `node.queue(name)`. The first call that adds a job, sets an option or
 * starts a worker creates the queue. A read of a missing queue is empty.
 */
export class Queue<T = any> {
  private constructor();
  readonly name: string;
  /**
   * Adds a job. A duplicate adds nothing, and returns the id of the earlier job.
   *
   * One node's additions apply in call order. After an unknown outcome, a retry may add the job
   * twice, unless it has `dedupe` or `ref`.
   */
  add(data: T, options?: AddOptions<T>): Promise<{ id: JobId; duplicate: boolean }>;
  /**
   * Adds up to 1,000 jobs atomically, and returns their ids in order. After an unknown outcome, a
   * retry may add them twice, unless it has `dedupe`.
   */
  addMany(
    jobs: readonly NewJob<T>[],
    options?: AddManyOptions,
  ): Promise<{ ids: JobId[]; duplicate: boolean }>;
  /**
   * Starts a worker, which calls `handler` for up to 16 jobs at once by default. A function runs on
   * this thread. Given a module's URL, or its path from the working directory, the default export
   * runs on worker threads.
   *
   * A job is completed when its handler resolves. If the handler throws, the attempt fails;
   * {@link Retry}, {@link Postpone} and {@link PermanentError} choose what follows. A job runs at
   * least once, so make the handler idempotent.
   */
  work(handler: ActiveJobHandler<T> | string | URL, options?: WorkerOptions<T>): Promise<Worker>;
  /** Returns a job, or undefined if it is unknown, removed or no longer kept. */
  get(id: JobTarget, options?: CallOptions): Promise<JobInfo<T> | undefined>;
  /**
   * Returns the job once it is completed or dead, or undefined once it is unknown or removed.
   * Without `timeout` the wait has no limit. It needs `keepCompleted` and `keepDead`.
   */
  wait(id: JobTarget, options?: CallOptions): Promise<JobInfo<T> | undefined>;
  /**
   * Cancels a job and its unfinished children. If the result is true, the job never completes, and
   * no transaction that acks it commits. A running handler is aborted within 5 seconds. Returns
   * false if the job is unknown or has ended otherwise.
   */
  cancel(id: JobTarget, options?: CallOptions): Promise<boolean>;
  /** Lists a job's children in order. `RING_INTERRUPTED` if the job is removed between pages. */
  children<R = any>(id: JobTarget, options?: CallOptions): Listing<Child<R>>;
  /** Lists the queue's jobs, or those that match a filter. It omits results and failures. */
  jobs(filter?: JobFilter): Listing<JobInfo<T>>;
  /** Lists the keys that have waiting, running or retrying jobs, overrides, or a pause. */
  keys(options?: CallOptions): Listing<KeyStatus>;
  /**
   * Makes a delayed or retrying job due now, or restarts a dead job with no attempts at the back of
   * its key. Returns false for any other job, for a cancelled job, for a blocked parent, and for a
   * child whose parent is waiting, running, retrying or cancelled.
   */
  retry(id: JobTarget, options?: CallOptions): Promise<boolean>;
  /** Retries the jobs that are dead when the call begins, and returns their number. */
  retryDead(options?: CallOptions): Promise<number>;
  /**
   * Removes a job. If the result is true, the job never starts again. The call fails with
   * `RING_RUNNING` for a running job.
   */
  remove(id: JobTarget, options?: CallOptions): Promise<boolean>;
  /** Changes the given options, for all workers. */
  configure(settings: QueueSettings): Promise<void>;
  /** Returns the queue's options and counts, or undefined if the queue does not exist. */
  status(options?: CallOptions): Promise<QueueStatus | undefined>;
  /** Stops new starts. Running jobs finish, and jobs can still be added. */
  pause(options?: CallOptions): Promise<void>;
  /** Ends the queue's pause. */
  resume(options?: CallOptions): Promise<void>;
  /** Removes all jobs, and cancels those that are running. Options and schedules stay. */
  clear(options?: CallOptions): Promise<void>;
  /**
   * Waits until no job is due, waiting, running or retrying. A queue to which nothing has been
   * added is done. Without `timeout` the wait has no limit.
   */
  waitUntilDone(options?: CallOptions): Promise<void>;
  /** Removes the queue, and returns whether it existed. Its workers end with `RING_NO_PROC`. */
  destroy(options?: CallOptions): Promise<boolean>;
  /** Returns a handle with which to limit or pause the jobs of one key. It performs no I/O. */
  key(key: string): QueueKey;
  /**
   * Creates or replaces a schedule. An unchanged rule keeps its next occurrence, so every process
   * may call this when it starts.
   */
  schedule(name: string, rule: ScheduleRule, data: T, options?: ScheduleOptions): Promise<void>;
  /** Removes a schedule, but not the jobs that it has added. Returns whether it existed. */
  unschedule(name: string, options?: CallOptions): Promise<boolean>;
  /** Lists the queue's schedules, ordered by name. */
  schedules(options?: CallOptions): Promise<ScheduleStatus<T>[]>;
}

/** Thrown by a handler: the job runs again after `delay` milliseconds, and uses no attempt. */
export class Postpone extends Error {
  constructor(delay: number);
  readonly delay: number;
}

/** Thrown by a handler: the job is dead at once. */
export class PermanentError extends Error {}

/** Thrown by a handler: the attempt fails, and `delay` milliseconds replace the backoff. */
export class Retry extends Error {
  constructor(delay: number, message?: string, options?: { cause?: unknown });
  readonly retryDelay: number;
}
