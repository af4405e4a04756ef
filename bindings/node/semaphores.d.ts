import type { Bytes, CallOptions } from './values.js';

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

/** The holders and the number of waiters of a semaphore, a lock or an election. */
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
  holders: {
    holder: string;
    token: number;
    left: number;
    value: string;
    /** The exact name, only if it is not UTF-8. `holder` then has replacement characters. */
    holderBytes?: Buffer;
    /** The exact value, only if it is not UTF-8. `value` then has replacement characters. */
    valueBytes?: Buffer;
  }[];
}

/** The leader of an election, as an observer yields it. */
export interface Leader {
  /** The value that the leader published. */
  value: Buffer;
  /** The fencing token, greater than that of every earlier leader. */
  token: number;
}

/**
 * Yields the current leader and then each new one, or null when there is none. Short-lived leaders
 * may be skipped. The latest leader is never skipped.
 */
export interface Observer extends AsyncIterableIterator<Leader | null, undefined> {
  /** Ends the observation, as `break` does. */
  return(): Promise<IteratorReturnResult<undefined>>;
}

/** The methods common to semaphores and locks. Waiters are served in FIFO order. */
declare class Permits {
  protected constructor();
  readonly name: string;
  /**
   * Waits in the queue, and returns a lease. The node renews the lease until it is released, so an
   * unreleased lease lasts as long as its node.
   *
   * It fails with `RING_TAKEN` when `wait` has passed. A call that fails or is cancelled acquires
   * nothing.
   */
  acquire(options?: HoldOptions): Promise<Lease>;
  /** Acquires without waiting. Returns undefined if no permit is free or there are waiters. */
  tryAcquire(options?: Omit<HoldOptions, 'wait'>): Promise<Lease | undefined>;
  /**
   * Acquires a lease as `acquire` does, and runs `work` under it as {@link Lease.run} does. Returns
   * the result of `work`, or rejects as soon as the lease is lost.
   */
  run<T>(work: (lease: Lease) => T | Promise<T>, options?: HoldOptions): Promise<T>;
  /**
   * Returns the holders, or undefined if the semaphore or lock does not exist. A lock exists only
   * while it is held.
   */
  read(options?: CallOptions): Promise<Holders | undefined>;
  /**
   * Acquires a lease for a named holder. The holder must call `renew`, and may do so from any
   * process. The call is idempotent: repeating it returns the holder's current lease. Two tasks
   * must therefore not share a name.
   */
  acquireAs(holder: string, options?: HoldOptions): Promise<Holding>;
  /** As `acquireAs`, but returns undefined instead of waiting for other holders or waiters. */
  tryAcquireAs(holder: string, options?: Omit<HoldOptions, 'wait'>): Promise<Holding | undefined>;
  /**
   * Extends a named holder's lease to `lease` milliseconds from now, and never shortens it. If the
   * lease has ended, the call fails with `RING_NOT_HELD`, or with `RING_FENCED` if another holder
   * has taken over.
   */
  renew(
    holder: string,
    token: number,
    options?: CallOptions & { lease?: number | undefined },
  ): Promise<Holding>;
  /**
   * Releases a named holder's lease. Without a token, releases the holder's current lease. Returns
   * false if the holder had no lease. It fails with `RING_FENCED` if the lease expired and another
   * holder has acquired it since.
   */
  release(holder: string, token?: number, options?: CallOptions): Promise<boolean>;
}

/**
 * A distributed counting semaphore. Created by `node.semaphore(name, permits)`. Waiters are served
 * in FIFO order.
 */
export class Semaphore extends Permits {
  private constructor();
  /**
   * Creates the semaphore now, unless it exists. The handle must have `permits`. If the semaphore
   * has never had that number, the call fails with `RING_CONFLICT`.
   */
  create(options?: CallOptions): Promise<void>;
  /**
   * Changes the number of permits, and returns the previous one. Growing admits waiters at once.
   * Shrinking takes no permit away, and admits no waiter until there is room. A handle with an
   * earlier number keeps working, and is subject to the new one.
   *
   * If the semaphore does not exist, a handle with `permits` creates it first, and another fails
   * with `RING_NOT_FOUND`. The name of a lock or an election gives `RING_CONFLICT`. The call needs
   * data format 12: until then, it fails with `RING_OLD_CLUSTER`.
   */
  resize(permits: number, options?: CallOptions): Promise<number>;
  /**
   * Deletes the semaphore. Its waiters fail with `RING_NOT_FOUND`. Permits that are still held
   * count against a new semaphore of the same name until their leases end.
   */
  destroy(options?: CallOptions): Promise<void>;
}

/**
 * A distributed lock, exclusive or shared. Created by `node.lock(name)`. Waiters are served in FIFO
 * order, so shared holders do not overtake a waiting exclusive one.
 */
export class Lock extends Permits {
  private constructor();
  /** The same lock in shared mode. */
  readonly shared: Lock;
}

/** A leader election: at most one candidate leads at a time. Created by `node.election(name)`. */
export class Election {
  private constructor();
  readonly name: string;
  /**
   * Resolves when this node is elected, and publishes `value`. To resign, release the lease.
   *
   * Without `wait`, a candidate waits indefinitely. `value` has at most 4 KiB, and is usually the
   * leader's address.
   */
  elect(value: Bytes, options?: HoldOptions): Promise<Lease>;
  /**
   * Iterates over the election's leaders, without becoming a candidate. It ends without an error
   * when the node closes, and `signal` stops it sooner.
   */
  observe(options?: { signal?: AbortSignal | undefined }): Observer;
  /**
   * Returns the leader as the only holder, and the number of waiting candidates. Returns undefined
   * if there are neither.
   */
  read(options?: CallOptions): Promise<Holders | undefined>;
}

/**
 * A permit, a lock or a leadership that this node holds. The node renews it until it is released.
 */
export class Lease implements AsyncDisposable {
  private constructor();
  /** The name of the semaphore, lock or election. */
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
  /**
   * Whether the lease is still valid. Check it before an action that must not happen twice, because
   * a busy event loop delays `signal`.
   */
  readonly isHeld: boolean;
  /** Aborted when the lease is lost, shortly before another holder can acquire it. */
  readonly signal: AbortSignal;
  /**
   * Runs `work`, releases the lease, and returns the result. It rejects with `RING_NOT_HELD` as
   * soon as the lease is lost, but `work` continues until it checks `signal`.
   *
   * The lease is released when `work` has ended, and so has any other `run` of this lease. That
   * includes what `work` returns: an array of promises, or the writable stream at the end of a
   * pipe. If one of those fails, the call rejects. A generator is a `TypeError`, because it would
   * run only afterwards.
   */
  run<T>(work: (lease: Lease) => T | Promise<T>): Promise<T>;
  /** Releases the lease. Returns false if it was already lost. The call is idempotent. */
  release(): Promise<boolean>;
  /** Releases the lease at the end of an `await using` block. If that fails, the lease expires. */
  [Symbol.asyncDispose](): Promise<void>;
}

// Without this line, a declaration file also exports the declarations that lack `export`.
export {};
