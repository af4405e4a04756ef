/// <reference types="node" />

/**
 * The API of the package upring. The module exports one function, which takes {@link Options} and
 * returns an {@link Instance}.
 *
 * @module libring/upring
 */

import type { EventEmitter } from 'node:events';
import type { OpenOptions } from '../../index.js';

/** A number is taken as a 32-bit hash. */
export type Key = string | Uint8Array | number;

/** A JSON object. Its `streams` may hold named Node streams. */
export interface Message {
  [field: string]: any;
}
/** A message as its handler receives it. `key` has selected this node. */
export interface Request extends Message {
  key?: any;
}

/** Receives the error or the result of a call. */
export type Callback<T = any> = (error: Error | null, result: T) => void;
/** Only the first call counts. */
export type Reply = (error?: unknown, value?: unknown) => void;
/** A handler answers by calling `reply` or by returning a promise. */
export type Handler = (this: Instance, request: Request, reply: Reply) => unknown;
/** An object, `'a:1,b:x'`, or a word, which means `{ cmd: word }`. */
export type Pattern = string | object;
/** Ends a plugin or a hook. An argument is its error. */
export type Done = (error?: unknown) => void;

/** A node of the ring. */
export interface Peer {
  /** `host:port` */
  id: string;
  meta: { upring: { address: string; port: number }; [field: string]: any };
  /**
   * Always empty: libring divides the ring into fixed slots instead of placing hash points on it.
   */
  points: number[];
}

/** Sends messages to one peer, whatever their keys. */
export interface PeerConnection {
  /** Sends a message to this peer, and calls back with its reply. */
  request(message: unknown, callback?: Callback): void;
  /** Sends a message to this peer without a reply, at most once. */
  fire(message: unknown, callback?: (error: Error | null) => void): void;
}

/** Emits the changes of a tracked key's owner. */
export interface Tracker extends EventEmitter<{
  /** The new owner, or `null` when the node closes. */
  move: [peer: Peer | null];
  /** The peer that would own the key if this node left. */
  replica: [next: Peer, previous: Peer | null];
}> {
  /** Stops tracking the key. */
  end(): void;
}

/** The part of pino's interface that the module provides and uses. */
export interface Logger {
  level: string;
  /** Returns a logger that adds these fields to each line. */
  child(bindings: { [field: string]: unknown }): Logger;
  /** Writes a line at pino's level 10, the most verbose. */
  trace(...args: any[]): void;
  /** Writes a line at pino's level 20, which the default level hides. */
  debug(...args: any[]): void;
  /** Writes a line at pino's level 30, the default level. */
  info(...args: any[]): void;
  /** Writes a line at pino's level 40. */
  warn(...args: any[]): void;
  /** Writes a line at pino's level 50. */
  error(...args: any[]): void;
  /** Writes a line at pino's level 60. The process continues. */
  fatal(...args: any[]): void;
}

/** The part of upring's private `_hashring` that plugins use. */
export interface Hashring {
  /** Returns the 32-bit hash that places a key on the ring. */
  hash(key: Key): number;
  /** The owner; `null` if the ring is empty. */
  lookup(key: Key): Peer | null;
  /**
   * Returns the first peer after the owner that is not in `skipIds`. Adds the owner to `skipIds`.
   */
  next(key: Key, skipIds?: string[]): Peer | null;
}

/** The options that may stand at the top level or under `hashring`. */
interface RingOptions {
  /** Default: 127.0.0.1; with a secret, keys or `insecure`, the first external IPv4 address. */
  host?: string | undefined;
  /** Default: any free port. */
  port?: number | string | undefined;
  /** The addresses of other nodes, as their `whoami()` returns them. */
  base?: string | readonly string[] | undefined;
  /** A client sends requests and owns no keys. */
  client?: boolean | undefined;
  /** Nodes of different rings refuse each other. */
  name?: string | undefined;
  /** Other options are ignored. */
  [option: string]: unknown;
}

/** The options under `hashring`, which concern membership. */
export interface HashringOptions extends RingOptions {
  /** The same as `name`. */
  ringname?: string | undefined;
  /** Milliseconds to wait for an answer from `base`. Default: 5,000. */
  joinTimeout?: number | undefined;
  /** Fields that peers see in this node's `meta`: about 400 bytes of JSON at most. */
  meta?: object | undefined;
}

/** The address, the ring and the logger of a node. Other options are ignored. */
export interface Options extends RingOptions {
  /** These options override the top-level options of the same name. */
  hashring?: HashringOptions | undefined;
  /** Default: `info`. */
  logLevel?: string | undefined;
  logger?: Pick<Logger, 'child'> | undefined;
  /** Passed on to libring's `open`. */
  ring?: OpenOptions | undefined;
}

/** The events of a node, by name, with the arguments of their listeners. */
export interface Events {
  up: [];
  close: [];
  error: [error: Error];
  /** Emitted only until the first `add`. */
  request: [request: Request, reply: Reply];
  prerequest: [request: Request];
  peerUp: [peer: Peer];
  peerDown: [peer: Peer];
  /** This node no longer owns the hashes from `start` inclusive to `end` exclusive. */
  move: [range: { start: number; end: number; to: Peer }];
  steal: [range: { start: number; end: number; from: Peer }];
}

/** A node of a ring. It emits `up` once it is ready. */
export interface Instance extends EventEmitter<Events> {
  readonly isReady: boolean;
  log: Logger;
  logger: Logger;
  /** Fields that the monitoring route `info` adds to its answer. */
  info: { [field: string]: unknown };
  readonly _hashring: Hashring;
  /** `host:port`. Throws until the node listens. */
  whoami(): string;
  /**
   * Sends a message to the owner of its key. If that owner dies, the next one receives the message,
   * so it may be handled twice.
   */
  request<T = any>(message: Message & { key: Key }, callback?: Callback<T>): this;
  /** As `request`, but returns a promise of the reply. */
  requestp<T = any>(message: Message & { key: Key }): Promise<T>;
  /** As `request`, without a reply. The callback runs when the message is sent. */
  fire(message: Message & { key: Key }, callback?: (error: Error | null) => void): this;
  /** Adds a handler. Of several patterns that match, the first that was added wins. */
  add(pattern: Pattern, handler: Handler): this;
  /** Adds a handler whose requests must match a JSON schema. It needs the package `ajv`. */
  add(pattern: Pattern, schema: object, handler: Handler): this;
  /** Lists the other nodes that own keys, and with `withMe` this one too. */
  peers(withMe?: boolean): Peer[];
  /** Returns this node as its peers see it. Throws on a client, and until the node listens. */
  mymeta(): Peer;
  /** Returns a handle that sends messages to one peer. It opens no socket of its own. */
  peerConn(peer: Pick<Peer, 'id'>): PeerConnection;
  /** Whether this node owns the key. Returns `null` before `up`. */
  allocatedToMe(key: Key): boolean | null;
  /**
   * Calls back once: with the new owner when the key moves, or with `null` at close. Returns a
   * function that cancels the tracking.
   */
  track(key: Key, callback: Callback<Peer | null>): () => void;
  /**
   * Returns an emitter of the key's move, and with `replica` of its successors. Throws if this node
   * does not own the key.
   */
  track(key: Key, options?: { replica?: boolean | undefined }): Tracker;
  /** Calls back once, when this node becomes the owner of the key. */
  replica(key: Key, callback: () => void): void;
  /** Meets the nodes at these addresses. Without a callback, a failure is emitted as `error`. */
  join(ids: string | readonly string[], callback?: (error: Error | null) => void): this;
  /** Runs the hooks of `onClose`, and stops the node. Later requests fail with `RING_CLOSED`. */
  close(callback?: (error: Error | null) => void): this;
  /** Adds a plugin. Plugins load in order, and one is skipped if an earlier step has failed. */
  use<T = {}>(plugin: (instance: this, options: T, next: Done) => unknown, options?: T): this;
  /**
   * Adds a hook that runs after the plugins added so far. If it has the parameter `error`, their
   * error counts as handled.
   */
  after(hook: (error: Error | null, done: Done) => unknown): this;
  /** As the other overload, for a hook that also takes the instance. */
  after(hook: (error: Error | null, instance: this, done: Done) => unknown): this;
  /** Resolves once the node is up and its plugins have loaded. Rejects if the start fails. */
  ready(): Promise<this>;
  /** Adds a hook that runs once the start has succeeded or failed. */
  ready(hook: (error: Error | null, done: Done) => unknown): this;
  /** As the previous overload, for a hook that also takes the instance. */
  ready(hook: (error: Error | null, instance: this, done: Done) => unknown): this;
  /**
   * Adds a hook that runs during `close`, while requests still work. The last one added runs first.
   */
  onClose(hook: (instance: this, done: Done) => unknown): this;
}
