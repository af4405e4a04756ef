/// <reference types="node" />
import type { EventEmitter } from 'node:events';
import type { OpenOptions } from '../../index.js';

/** A number is taken as a 32-bit hash. */
export type Key = string | Uint8Array | number;

/** A JSON object. Its `streams` may hold named Node streams. */
export interface Message {
  [field: string]: any;
}
export interface Request extends Message {
  key?: any;
}

export type Callback<T = any> = (error: Error | null, result: T) => void;
/** Only the first call counts. */
export type Reply = (error?: unknown, value?: unknown) => void;
/** A handler answers by calling `reply` or by returning a promise. */
export type Handler = (this: Instance, request: Request, reply: Reply) => unknown;
/** An object, `'a:1,b:x'`, or a word, which means `{ cmd: word }`. */
export type Pattern = string | object;
export type Done = (error?: unknown) => void;

export interface Peer {
  /** `host:port` */
  id: string;
  meta: { upring: { address: string; port: number }; [field: string]: any };
  /**
   * Always empty: libring divides the ring into fixed slots instead of placing hash points on it.
   */
  points: number[];
}

export interface PeerConnection {
  request(message: unknown, callback?: Callback): void;
  fire(message: unknown, callback?: (error: Error | null) => void): void;
}

export interface Tracker extends EventEmitter<{
  /** The new owner, or `null` when the node closes. */
  move: [peer: Peer | null];
  /** The peer that would own the key if this node left. */
  replica: [next: Peer, previous: Peer | null];
}> {
  end(): void;
}

/** The part of pino's interface that the module provides and uses. */
export interface Logger {
  level: string;
  child(bindings: { [field: string]: unknown }): Logger;
  trace(...args: any[]): void;
  debug(...args: any[]): void;
  info(...args: any[]): void;
  warn(...args: any[]): void;
  error(...args: any[]): void;
  fatal(...args: any[]): void;
}

export interface Hashring {
  hash(key: Key): number;
  /** The owner; `null` if the ring is empty. */
  lookup(key: Key): Peer | null;
  /**
   * Returns the first peer after the owner that is not in `skipIds`. Adds the owner to `skipIds`.
   */
  next(key: Key, skipIds?: string[]): Peer | null;
}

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

export interface HashringOptions extends RingOptions {
  /** The same as `name`. */
  ringname?: string | undefined;
  /** Milliseconds to wait for an answer from `base`. Default: 5,000. */
  joinTimeout?: number | undefined;
  /** Fields that peers see in this node's `meta`: about 400 bytes of JSON at most. */
  meta?: object | undefined;
}

export interface Options extends RingOptions {
  /** These options override the top-level options of the same name. */
  hashring?: HashringOptions | undefined;
  /** Default: `info`. */
  logLevel?: string | undefined;
  logger?: Pick<Logger, 'child'> | undefined;
  /** Passed on to libring's `open`. */
  ring?: OpenOptions | undefined;
}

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

export interface Instance extends EventEmitter<Events> {
  readonly isReady: boolean;
  log: Logger;
  logger: Logger;
  /** Fields that the monitoring route `info` adds to its answer. */
  info: { [field: string]: unknown };
  readonly _hashring: Hashring;
  /** `host:port`. Throws until the node listens. */
  whoami(): string;
  /** Sends a message to the owner of its key. */
  request<T = any>(message: Message & { key: Key }, callback?: Callback<T>): this;
  requestp<T = any>(message: Message & { key: Key }): Promise<T>;
  /** As `request`, without a reply. The callback runs when the message is sent. */
  fire(message: Message & { key: Key }, callback?: (error: Error | null) => void): this;
  /** Of several patterns that match, the first that was added wins. */
  add(pattern: Pattern, handler: Handler): this;
  /** A JSON schema needs the package `ajv`. */
  add(pattern: Pattern, schema: object, handler: Handler): this;
  peers(withMe?: boolean): Peer[];
  mymeta(): Peer;
  peerConn(peer: Pick<Peer, 'id'>): PeerConnection;
  /** Whether this node owns the key. Returns `null` before `up`. */
  allocatedToMe(key: Key): boolean | null;
  /**
   * Calls back once: with the new owner when the key moves, or with `null` at close. Returns a
   * function that cancels the tracking.
   */
  track(key: Key, callback: Callback<Peer | null>): () => void;
  track(key: Key, options?: { replica?: boolean | undefined }): Tracker;
  /** Calls back once, when this node becomes the owner of the key. */
  replica(key: Key, callback: () => void): void;
  join(ids: string | readonly string[], callback?: (error: Error | null) => void): this;
  close(callback?: (error: Error | null) => void): this;
  use<T = {}>(plugin: (instance: this, options: T, next: Done) => unknown, options?: T): this;
  after(hook: (error: Error | null, done: Done) => unknown): this;
  after(hook: (error: Error | null, instance: this, done: Done) => unknown): this;
  ready(): Promise<this>;
  ready(hook: (error: Error | null, done: Done) => unknown): this;
  ready(hook: (error: Error | null, instance: this, done: Done) => unknown): this;
  onClose(hook: (instance: this, done: Done) => unknown): this;
}
