/// <reference types="node" />
import { EventEmitter } from 'node:events';
import type { ErrorCode, OpenOptions } from '../../index.js';

export interface CallError extends Error {
  code?: ErrorCode;
  /** Whether the call may have taken effect. */
  outcomeUnknown?: boolean;
  /** For a malformed job, what each invalid field must be. */
  fails?: { [field: string]: string };
}
/** `result` is set only if `error` is null. */
export type Callback<T = void> = (error: CallError | null, result: T) => void;

/** The migration guide lists the other options of clusterluck, here and in the types below. */
export interface KernelOptions {
  /** Passed on to libring's `open`. */
  ring?: OpenOptions | undefined;
  networkHost?: string | undefined;
  networkPort?: number | undefined;
  [ignored: string]: unknown;
}
export interface StartOptions extends KernelOptions {
  /** The secret that all nodes of the ring share. */
  cookie?: string | undefined;
}
export interface GossipOptions {
  /** The weight that `ring()` reports for each node. Default: 3. */
  rfactor?: number | undefined;
  /** How many nodes `find` and `range` return in addition to the owner. Default: 2. */
  pfactor?: number | undefined;
  [ignored: string]: unknown;
}
export interface ClusterOptions extends KernelOptions {
  kernelOpts?: KernelOptions | undefined;
  gossipOpts?: GossipOptions | undefined;
}
export interface ServerOptions {
  /**
   * Each retry extends the wait by the mean of this option and `maxWaitTimeout`, in milliseconds.
   * Defaults: 10 and 100.
   */
  minWaitTimeout?: number | undefined;
  maxWaitTimeout?: number | undefined;
  /** Stores the node's data on disk, under `path`. */
  disk?: boolean | undefined;
  path?: string | undefined;
  /** The maximum number of nodes that are passed to a lock's callback. Default: 3. */
  rfactor?: number | undefined;
  [ignored: string]: unknown;
}

export interface NodeFields {
  id: string;
  host: string;
  port: number;
}

/** The identity and address of a node, as a value. */
export class Node {
  constructor(id: string, host: string, port: number);
  static from(fields: NodeFields | Node): Node;
  id(): string;
  host(): string;
  port(): number;
  equals(other: unknown): boolean;
  toJSON(): NodeFields;
}

/** The network endpoint of a node. */
export class NetKernel extends EventEmitter<{ _ready: []; _stop: []; error: [CallError] }> {
  constructor(ignored: unknown, id: string, host?: string, port?: number, options?: KernelOptions);
  self(): Node;
  id(): string;
  host(): string;
  /** The node's port. If 0 was requested, it is the assigned port after `_ready`. */
  port(): number;
  isConnected(node: Node): boolean;
  /** Always empty. */
  sinks(): Map<string, Node>;
  /** Does nothing. */
  disconnect(node: Node, force?: boolean): this;
  start(options?: StartOptions): this;
  stop(): this;
}

/** The live nodes of a ring at one moment. */
export interface Ring {
  nodes(): Node[];
  numberNodes(): number;
  isDefined(node: Node): boolean;
  has(node: Node): boolean;
  /** The weight of each node, by node id. */
  weights(): Map<string, number>;
  /** The sum of the weights. */
  size(): number;
  /** The owner of a key. */
  find(key: string | Buffer): Node;
  /** At most `count` nodes, the owner first. */
  rangeNext(key: string | Buffer, count?: number): Node[];
}

export interface GossipEvents {
  process: [oldRing: Ring, newRing: Ring];
  leave: [ring: Ring];
  idle: [];
  close: [];
  stop: [];
}

/** The membership of a ring. Changes return at once, and their failures are logged. */
export class GossipRing extends EventEmitter<GossipEvents> {
  constructor(kernel: NetKernel, chash?: unknown, vclock?: unknown, options?: GossipOptions);
  kernel(): NetKernel;
  ring(): Ring;
  /** At most `count` nodes, the owner first. */
  find(key: string | Buffer, count?: number): Node[];
  range(key: string | Buffer, count?: number): Node[];
  idle(): boolean;
  load(callback?: Callback): this;
  start(ringID?: string): this;
  /** Returns an error if the node already has a ring id. `leave` clears the ring id. */
  join(ringID: string): this | CallError;
  stop(force?: boolean): this;
  meet(node: Node): this;
  /** `weight` and `force` are ignored, here and below. */
  insert(node: Node, weight?: number | boolean, force?: boolean): this;
  minsert(nodes: readonly Node[], weight?: number | boolean, force?: boolean): this;
  leave(force?: boolean): this;
  remove(node: Node, force?: boolean): this;
  mremove(nodes: readonly Node[], force?: boolean): this;
}

/** A `NetKernel` and its `GossipRing`, started and stopped together. */
export class ClusterNode extends EventEmitter<{ ready: []; stop: []; error: [CallError] }> {
  constructor(kernel: NetKernel, gossip: GossipRing);
  kernel(): NetKernel;
  gossip(): GossipRing;
  load(callback?: Callback): this;
  start(
    cookie?: string,
    ringID?: string,
    callback?: (error?: CallError) => void,
    options?: KernelOptions,
  ): this;
  stop(force?: boolean): this;
}

/** A server's name on this node, or a server on any node. */
export type Address = string | { id: string; node: Node };
/** The sender of a message. A cast has no `tag`. */
export interface From {
  tag: string | null;
  node: Node;
}
export interface Job {
  event: string;
  data: unknown;
}

/**
 * A named mailbox. Each message is emitted as an event with the arguments `data` and `from`. `data`
 * is a JSON value that may contain Buffers. The server also emits `idle`, `pause`, `resume` and
 * `stop`. Times are in milliseconds.
 */
export class GenServer extends EventEmitter {
  protected _id: string;
  protected _kernel: NetKernel;
  constructor(kernel: NetKernel, options?: object);
  protected _safeReply(from: From, data?: unknown): boolean;
  on(event: string | symbol, listener: (data: any, from: From) => void): this;
  id(): string;
  kernel(): NetKernel;
  /** Whether this server has no calls in progress. */
  idle(): boolean;
  /** Throws if the name is in use on this node. */
  start(name?: string): this;
  stop(force?: boolean): this;
  pause(): this;
  resume(): this;
  call<T = any>(
    to: Address,
    event: string,
    data: unknown,
    callback?: Callback<T>,
    timeout?: number,
  ): this;
  /** The results are in the order of `nodes`. */
  multicall<T = any>(
    nodes: readonly Node[],
    name: string,
    event: string,
    data: unknown,
    callback?: Callback<T[]>,
    timeout?: number,
  ): this;
  cast(to: Address, event: string, data?: unknown): this;
  abcast(nodes: readonly Node[], name: string, event: string, data?: unknown): this;
  /** Throws if the message was a cast, which expects no reply. */
  reply(from: From, data?: unknown): this;
  decodeJob(buffer: Buffer | string): Job | CallError;
  decodeSingleton(message: unknown): Job | CallError;
}

declare class HoldServer extends GenServer {
  constructor(gossip: GossipRing, kernel: NetKernel, options?: ServerOptions);
  /** Returns a random number between `min` and `max`. */
  static calculateWaitTime(min: number, max: number): number;
  static parseJob<T>(job: T, command: string): T | CallError;
  /** Call it after `start`. With `disk` it waits until the node has opened its directory. */
  load(callback?: Callback): this;
}

/**
 * Acquires a permit or a lock, and holds it for `timeout` ms. The call waits at most `retries`
 * times the mean of `minWaitTimeout` and `maxWaitTimeout`. Without `retries` it waits indefinitely.
 */
type Acquire<Self, T> = (
  id: string,
  holder: string,
  timeout: number,
  callback?: Callback<T>,
  reqTimeout?: number,
  retries?: number,
) => Self;

/** Distributed semaphores. Servers with the same name share their semaphores. */
export class DSMServer extends HoldServer {
  create(id: string, n: number, callback?: Callback, reqTimeout?: number): this;
  read(id: string, callback: Callback<{ n: number; active: number }>, reqTimeout?: number): this;
  destroy(id: string, callback?: Callback, reqTimeout?: number): this;
  post: Acquire<this, void>;
  close(id: string, holder: string, callback?: Callback, reqTimeout?: number): this;
  closeAsync(id: string, holder: string): this;
}

/** Distributed read and write locks. Servers with the same name share their locks. */
export class DLMServer extends HoldServer {
  rlock: Acquire<this, Node[]>;
  wlock: Acquire<this, Node[]>;
  runlock(id: string, holder: string, callback?: Callback, reqTimeout?: number): this;
  wunlock(id: string, holder: string, callback?: Callback, reqTimeout?: number): this;
  runlockAsync(id: string, holder: string): this;
  wunlockAsync(id: string, holder: string): this;
}

/** The defaults. Changing them has no effect. */
export const consts: {
  kernelOpts: { host: string; port: number };
  gossipOpts: GossipOptions & { rfactor: number; pfactor: number };
  dsmOpts: ServerOptions;
  dlmOpts: ServerOptions;
};

export function createCluster(
  id: string,
  host?: string,
  port?: number,
  options?: ClusterOptions,
): ClusterNode;
export function createKernel(
  id: string,
  host?: string,
  port?: number,
  options?: KernelOptions,
): NetKernel;
export function createGossip(kernel: NetKernel, options?: GossipOptions): GossipRing;
export function createGenServer(cluster: ClusterNode, options?: object): GenServer;
export function createDSM(cluster: ClusterNode, options?: ServerOptions): DSMServer;
export function createDLM(cluster: ClusterNode, options?: ServerOptions): DLMServer;

/** A placeholder for an argument of `GossipRing`, which ignores it. */
export class CHash {
  constructor(...ignored: unknown[]);
  insert(node: Node, weight?: number): this;
}
/** A placeholder for an argument of `GossipRing`, which ignores it. */
export class VectorClock {
  constructor(...ignored: unknown[]);
}
export function createCHash(...ignored: unknown[]): CHash;
export function createVClock(...ignored: unknown[]): VectorClock;

/** These are not implemented: each throws an error that names its replacement. */
export const MTable: new (...ignored: unknown[]) => never;
export const DTable: typeof MTable;
export const CommandServer: typeof MTable;
export const createMTable: (...ignored: unknown[]) => never;
export const createDTable: typeof createMTable;
export const createCommServer: typeof createMTable;

export {};
