/**
 * A store for Keyv 5 and 6.
 *
 * @module libring/keyv
 */

import { EventEmitter } from 'node:events';
import type { NodeSource } from './types.js';

/** The options of a store for Keyv. */
export interface RingStoreOptions {
  /** The start of the partition's name, which the namespace completes. Default: `keyv:`. */
  prefix?: string | undefined;
  /**
   * The budget of the namespace's entries that have a TTL. Beyond it, those that were written
   * longest ago are evicted. With Infinity, no new entry is evictable. Default: 256 MiB.
   */
  maxBytes?: number | undefined;
}

/**
 * Stores a namespace of Keyv in a partition. Each `Keyv` needs its own store, and makes the calls.
 * Only entries with a TTL are evicted. Calls with many keys are split, and are not atomic. Of the
 * caches that are created together on a node, only one may have neither a namespace nor a prefix.
 *
 * Keyv 5 and 6 declare different results for some methods, which therefore have the type `any`.
 */
export class RingStore extends EventEmitter<{ [event: string | symbol]: any[] }> {
  constructor(source: NodeSource, options?: RingStoreOptions);
  /** Set by Keyv. Throws a `TypeError` if a second Keyv sets another namespace. */
  namespace?: string | undefined;
  /** Read by Keyv 5. */
  readonly opts: { dialect: string };
  /** Returns a serialized value, or undefined. */
  get(key: string): Promise<any>;
  /** Returns the serialized values, in the order of the keys. */
  getMany(keys: string[]): Promise<any[]>;
  /**
   * Stores a serialized value, for `ttl` milliseconds if that is given. A value that is too large,
   * or evictable and refused by a nearly full disk, removes the old one, and the call returns
   * false. Without `ttl`, the call rejects instead.
   */
  set(key: string, value: unknown, ttl?: number | string): Promise<boolean>;
  /** Stores several values, and returns the result of `set` for each. */
  setMany(entries: { key: string; value: unknown; ttl?: number | undefined }[]): Promise<any>;
  /** Returns whether a key exists. */
  has(key: string): Promise<boolean>;
  /** Returns whether each key exists. */
  hasMany(keys: string[]): Promise<boolean[]>;
  /** Deletes a key, and returns whether it existed. */
  delete(key: string): Promise<boolean>;
  /** Deletes keys, and returns whether any existed (Keyv 5) or whether each did (Keyv 6). */
  deleteMany(keys: string[]): Promise<any>;
  /** Deletes all keys of the namespace. */
  clear(): Promise<void>;
  /** Yields the keys of the namespace with their serialized values. It is not a snapshot. */
  iterator(): AsyncGenerator<[key: string, value: string], void>;
  /** Ends the store. Closes a node that it has opened, unless that node has another user. */
  disconnect(): Promise<void>;
}
