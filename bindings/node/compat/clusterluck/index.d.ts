/// <reference types="node" />

/**
 * The API of the package clusterluck. {@link createCluster} returns a node.
 *
 * @module libring/clusterluck
 */

import { EventEmitter } from 'node:events';
import type { ErrorCode, OpenOptions } from '../../index.js';

/** The error that a callback receives, with libring's code if the failure has one. */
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
/** The options of `kernel.start`. */
export interface StartOptions extends KernelOptions {
  /** The secret that all nodes of the ring share. */
  cookie?: string | undefined;
}
/** The factors that `ring()`, `find` and `range` use. They do not affect replication. */
export interface GossipOptions {
  /** The weight that `ring()` reports for each node. Default: 3. */
  rfactor?: number | undefined;
  /** How many nodes `find` and `range` return in addition to the owner. Default: 2. */
  pfactor?: number | undefined;
  [ignored: string]: unknown;
}
/** The options of `createCluster`, for its kernel and its gossip ring. */
export interface ClusterOptions extends KernelOptions {
  kernelOpts?: KernelOptions | undefined;
  gossipOpts?: GossipOptions | undefined;
}
/** The waiting times and the storage of a server of semaphores or locks. */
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

/** A `Node` as plain data. */
export interface NodeFields {
  id: string;
  host: string;
  port: number;
}

/** The identity and address of a node, as a value. */
export class Node {
  constructor(id: string, host: string, port: number);
  /** Builds a node from the result of `toJSON`, or copies one. */
  static from(fields: NodeFields | Node): Node;
  /** Returns the name that identifies the node in its ring. */
  id(): string;
  /** Returns the host at which peers dial the node. */
  host(): string;
  /** Returns the port at which peers dial the node. */
  port(): number;
  /** Returns whether `other` is a `Node` with the same id, host and port. */
  equals(other: unknown): boolean;
  /** Returns the fields from which `Node.from` builds an equal node. */
  toJSON(): NodeFields;
}

/** The network endpoint of a node. */
export class NetKernel extends EventEmitter<{ _ready: []; _stop: []; error: [CallError] }> {
  constructor(ignored: unknown, id: string, host?: string, port?: number, options?: KernelOptions);
  /** Returns this node's identity and address. */
  self(): Node;
  /** The same as `self().id()`. */
  id(): string;
  /** The same as `self().host()`. */
  host(): string;
  /** The node's port. If 0 was requested, it is the assigned port after `_ready`. */
  port(): number;
  /** Returns whether a node is this one, or has a connection to it. */
  isConnected(node: Node): boolean;
  /** Always empty. */
  sinks(): Map<string, Node>;
  /** Does nothing. */
  disconnect(node: Node, force?: boolean): this;
  /** Opens the node, and then emits `_ready`, or `error` if that fails. */
  start(options?: StartOptions): this;
  /** Closes the node, and then emits `_stop`. */
  stop(): this;
}

/** The live nodes of a ring at one moment. */
export interface Ring {
  /** Lists this node first, and then the others by id. */
  nodes(): Node[];
  /** Counts the nodes, including this one. */
  numberNodes(): number;
  /** Returns whether the ring has a node with the same id. */
  isDefined(node: Node): boolean;
  /** The same as `isDefined`. */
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

/** The events of a `GossipRing`, by name, with the arguments of their listeners. */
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
  /** Returns the kernel that was passed to the constructor. */
  kernel(): NetKernel;
  /** Returns a read-only view of the nodes that are alive now. */
  ring(): Ring;
  /** At most `count` nodes, the owner first. */
  find(key: string | Buffer, count?: number): Node[];
  /** The same as `find`. */
  range(key: string | Buffer, count?: number): Node[];
  /** Returns whether all changes of the ring that this node requested have finished. */
  idle(): boolean;
  /**
   * Meets the peers that the option `flushPath` has stored. A node on disk finds its peers itself.
   */
  load(callback?: Callback): this;
  /** Sets the ring id, if one is given. */
  start(ringID?: string): this;
  /** Returns an error if the node already has a ring id. `leave` clears the ring id. */
  join(ringID: string): this | CallError;
  /** Leaves the ring, unless the node is on disk, and then emits `close` and `stop`. */
  stop(force?: boolean): this;
  /** Joins this node's ring with that of another node. The event `process` follows. */
  meet(node: Node): this;
  /** The same as `meet`. `weight` and `force` are ignored, here and in the other changes. */
  insert(node: Node, weight?: number | boolean, force?: boolean): this;
  /** Calls `meet` for each node. */
  minsert(nodes: readonly Node[], weight?: number | boolean, force?: boolean): this;
  /**
   * Leaves the ring, and then emits `leave`. The node keeps no semaphores or locks of the others.
   */
  leave(force?: boolean): this;
  /** Makes a node leave the ring. A dead node has already dropped out. */
  remove(node: Node, force?: boolean): this;
  /** Calls `remove` for each node. */
  mremove(nodes: readonly Node[], force?: boolean): this;
}

/** A `NetKernel` and its `GossipRing`, started and stopped together. */
export class ClusterNode extends EventEmitter<{ ready: []; stop: []; error: [CallError] }> {
  constructor(kernel: NetKernel, gossip: GossipRing);
  /** Returns the node's network endpoint, which a `GenServer` needs. */
  kernel(): NetKernel;
  /** Returns the node's membership, through which it meets other nodes. */
  gossip(): GossipRing;
  /** The same as `gossip().load`. */
  load(callback?: Callback): this;
  /**
   * Opens the node, emits `ready`, and calls back. `cookie` is the secret that all nodes of the
   * ring share. A failure goes to the callback, and to any listener of `error`.
   */
  start(
    cookie?: string,
    ringID?: string,
    callback?: (error?: CallError) => void,
    options?: KernelOptions,
  ): this;
  /** Closes the node, and then emits `stop`. */
  stop(force?: boolean): this;
}

/** A server's name on this node, or a server on any node. */
export type Address = string | { id: string; node: Node };
/** The sender of a message. A cast has no `tag`. */
export interface From {
  tag: string | null;
  node: Node;
}
/** A decoded message: the name of its event, and its data. */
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
  /** As `reply`, but returns false instead of throwing if the message was a cast. */
  protected _safeReply(from: From, data?: unknown): boolean;
  /** Adds a listener for the messages with this event. It responds to a call with `reply`. */
  on(event: string | symbol, listener: (data: any, from: From) => void): this;
  /** Returns the server's name, which is random unless `start` has set it. */
  id(): string;
  /** Returns the kernel through which the server sends and receives. */
  kernel(): NetKernel;
  /** Whether this server has no calls in progress. */
  idle(): boolean;
  /** Begins to receive messages under a name. Throws if the name is in use on this node. */
  start(name?: string): this;
  /** Frees the server's name, and emits `stop`. */
  stop(force?: boolean): this;
  /** Takes no messages until `resume`. The server keeps its name. */
  pause(): this;
  /** Takes messages again after `pause`. */
  resume(): this;
  /**
   * Sends a message, and calls back with the reply. Without `timeout`, it fails if the server is
   * missing, is paused or has no listener, or if its node leaves or dies.
   */
  call<T = any>(
    to: Address,
    event: string,
    data: unknown,
    callback?: Callback<T>,
    timeout?: number,
  ): this;
  /** Calls the server `name` on each node. The results are in the order of `nodes`. */
  multicall<T = any>(
    nodes: readonly Node[],
    name: string,
    event: string,
    data: unknown,
    callback?: Callback<T[]>,
    timeout?: number,
  ): this;
  /** Sends a message that expects no reply. */
  cast(to: Address, event: string, data?: unknown): this;
  /** Casts a message to the server `name` on each node. */
  abcast(nodes: readonly Node[], name: string, event: string, data?: unknown): this;
  /** Responds to a call. Throws if the message was a cast, which expects no reply. */
  reply(from: From, data?: unknown): this;
  /** Parses an encoded message, or returns an error. Received messages bypass this method. */
  decodeJob(buffer: Buffer | string): Job | CallError;
  /**
   * Checks that a message has an `event`, or returns an error. Received messages bypass this
   * method.
   */
  decodeSingleton(message: unknown): Job | CallError;
}

declare class HoldServer extends GenServer {
  constructor(gossip: GossipRing, kernel: NetKernel, options?: ServerOptions);
  /** Returns a random number between `min` and `max`. */
  static calculateWaitTime(min: number, max: number): number;
  /** Returns the arguments of a command if they are valid, and otherwise an error with `fails`. */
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
  /** Creates a semaphore with `n` permits. It fails if the semaphore exists with another number. */
  create(id: string, n: number, callback?: Callback, reqTimeout?: number): this;
  /** Reports the numbers of permits and of holders. It fails if the semaphore does not exist. */
  read(id: string, callback: Callback<{ n: number; active: number }>, reqTimeout?: number): this;
  /** Removes a semaphore. */
  destroy(id: string, callback?: Callback, reqTimeout?: number): this;
  /** Acquires a permit for `holder`. A repeated call succeeds, and renews the lease. */
  post: Acquire<this, void>;
  /** Releases a holder's permit. It fails if the semaphore does not exist. */
  close(id: string, holder: string, callback?: Callback, reqTimeout?: number): this;
  /** As `close`, without a callback. A failure is logged. */
  closeAsync(id: string, holder: string): this;
}

/** Distributed read and write locks. Servers with the same name share their locks. */
export class DLMServer extends HoldServer {
  /** Acquires a lock in shared mode. A repeated call succeeds, and renews the lease. */
  rlock: Acquire<this, Node[]>;
  /** Acquires a lock in exclusive mode. A repeated call succeeds, and renews the lease. */
  wlock: Acquire<this, Node[]>;
  /** Releases a holder's read lock. It succeeds if the holder has none. */
  runlock(id: string, holder: string, callback?: Callback, reqTimeout?: number): this;
  /** Releases a holder's write lock. It succeeds if the holder has none. */
  wunlock(id: string, holder: string, callback?: Callback, reqTimeout?: number): this;
  /** As `runlock`, without a callback. A failure is logged. */
  runlockAsync(id: string, holder: string): this;
  /** As `wunlock`, without a callback. A failure is logged. */
  wunlockAsync(id: string, holder: string): this;
}

/** The defaults. Changing them has no effect. */
export const consts: {
  kernelOpts: { host: string; port: number };
  gossipOpts: GossipOptions & { rfactor: number; pfactor: number };
  dsmOpts: ServerOptions;
  dlmOpts: ServerOptions;
};

/**
 * Creates a node with its kernel and its gossip ring. `start` opens it. The default port is 7022.
 */
export function createCluster(
  id: string,
  host?: string,
  port?: number,
  options?: ClusterOptions,
): ClusterNode;
/** Creates only the network endpoint of a node. The default port is 7022. */
export function createKernel(
  id: string,
  host?: string,
  port?: number,
  options?: KernelOptions,
): NetKernel;
/** Creates the membership for a kernel from `createKernel`. */
export function createGossip(kernel: NetKernel, options?: GossipOptions): GossipRing;
/** Creates a mailbox on a node. `start` gives it its name. */
export function createGenServer(cluster: ClusterNode, options?: object): GenServer;
/** Creates a server of semaphores on a node. `start` gives it its name. */
export function createDSM(cluster: ClusterNode, options?: ServerOptions): DSMServer;
/** Creates a server of locks on a node. `start` gives it its name. */
export function createDLM(cluster: ClusterNode, options?: ServerOptions): DLMServer;

/** A placeholder for an argument of `GossipRing`, which ignores it. */
export class CHash {
  constructor(...ignored: unknown[]);
  /** Does nothing. A second call warns, because only `gossip.meet` adds nodes. */
  insert(node: Node, weight?: number): this;
}
/** A placeholder for an argument of `GossipRing`, which ignores it. */
export class VectorClock {
  constructor(...ignored: unknown[]);
}
/** Creates a placeholder, which `GossipRing` ignores. */
export function createCHash(...ignored: unknown[]): CHash;
/** Creates a placeholder, which `GossipRing` ignores. */
export function createVClock(...ignored: unknown[]): VectorClock;

/** Not implemented: it throws. Use a partition of the native API. */
export const MTable: new (...ignored: unknown[]) => never;
/** Not implemented: it throws. Use a partition of the native API. */
export const DTable: typeof MTable;
/** Not implemented: it throws. Use the command `ring`. */
export const CommandServer: typeof MTable;
/** Not implemented: it throws, as `MTable` does. */
export const createMTable: (...ignored: unknown[]) => never;
/** Not implemented: it throws, as `DTable` does. */
export const createDTable: typeof createMTable;
/** Not implemented: it throws, as `CommandServer` does. */
export const createCommServer: typeof createMTable;

export {};
