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

// Without this line, a declaration file also exports the declarations that lack `export`.
export {};
