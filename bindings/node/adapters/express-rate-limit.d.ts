/**
 * A store for express-rate-limit.
 *
 * @module libring/express-rate-limit
 */

import type { NodeSource } from './types.js';

/** The options of a store for rate limits. */
export interface RingStoreOptions {
  /**
   * The partition of the counters. Each limiter needs its own, so only one may omit it. Default:
   * `rl:`.
   */
  prefix?: string | undefined;
}

/** A client's use of its current window. */
export interface Usage {
  /** The number of hits, including those that were refused. */
  totalHits: number;
  /** The end of the window. */
  resetTime: Date;
}

/** Counts hits in fixed windows. A client's window begins with its first hit. */
export class RingStore {
  constructor(source: NodeSource, options?: RingStoreOptions);
  readonly prefix: string;
  /** Sets the length of a window. The middleware calls it. */
  init(options: { windowMs: number | string }): void;
  /** Counts a hit. */
  increment(key: string): Promise<Usage>;
  /** Takes back a hit, unless its window has ended. */
  decrement(key: string): Promise<void>;
  /** Returns a client's usage, or undefined if it has no window. */
  get(key: string): Promise<Usage | undefined>;
  /** Ends a client's window, for all processes. */
  resetKey(key: string): Promise<void>;
  /** Ends all windows, but not atomically. */
  resetAll(): Promise<void>;
  /** Ends the store. Closes a node that it has opened, unless that node has another user. */
  shutdown(): Promise<void>;
}
