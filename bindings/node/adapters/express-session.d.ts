/**
 * A store for express-session, with the options of connect-redis.
 *
 * @module libring/express-session
 */

import { Store, type SessionData } from 'express-session';
import type { NodeSource } from './types.js';

/** The options of a session store. */
export interface RingStoreOptions {
  /**
   * The start of the names of the store's 16 partitions. Of the stores that are created together on
   * a node, only one may omit it. Default: `sess:`.
   */
  prefix?: string | undefined;
  /**
   * The lifetime **in seconds** of a session whose cookie has no expiry. Default: one day. A
   * function gives the lifetime of every session.
   */
  ttl?: number | string | ((session: SessionData) => number) | undefined;
  /** Only a change extends a session. */
  disableTouch?: boolean | undefined;
  /** Stored sessions never expire. Saving one whose cookie has expired still deletes it. */
  disableTTL?: boolean | undefined;
  /** Converts sessions to text and back. Default: `JSON`. */
  serializer?: Serializer | undefined;
}

/** Converts sessions to text and back. */
export interface Serializer {
  /** Reads a stored session. */
  parse(text: string): SessionData | Promise<SessionData>;
  /** Returns the text to store. */
  stringify(session: SessionData): string;
}

/** Receives the error of a call, or null and its result. */
export type Callback<T = void> = (error: any, result?: T) => void;

/** Stores each session as a key that expires. Each method also returns a promise of its result. */
export class RingStore extends Store {
  constructor(source: NodeSource, options?: RingStoreOptions);
  /** Returns a session, or null if it does not exist. An outage is an error. */
  get(id: string, callback?: Callback<SessionData | null>): Promise<SessionData | null>;
  /**
   * Stores a session until its cookie expires. If a request has not changed its session, the call
   * only extends it, and undoes neither a logout nor a change.
   */
  set(id: string, session: SessionData, callback?: Callback): Promise<void>;
  /**
   * Extends a session, once a tenth of its lifetime has passed. It never restores a session that
   * was destroyed, and never undoes a change.
   */
  touch(id: string, session: SessionData, callback?: Callback): Promise<void>;
  /** Deletes a session. Without a callback, a failure also emits a `RingWarning`. */
  destroy(id: string, callback?: Callback): Promise<void>;
  /** Deletes all sessions, but not atomically. */
  clear(callback?: Callback): Promise<void>;
  /** Counts the sessions. */
  length(callback?: Callback<number>): Promise<number>;
  /** Returns the ids of all sessions. */
  ids(callback?: Callback<string[]>): Promise<string[]>;
  /** Reads all sessions into memory, each with its `id`. */
  all(
    callback?: Callback<(SessionData & { id: string })[]>,
  ): Promise<(SessionData & { id: string })[]>;
  /** Ends the store. Closes a node that it has opened, unless that node has another user. */
  close(): Promise<void>;
}
