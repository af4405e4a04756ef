/// <reference types="node" />

/**
 * The API of the package borough. The module exports one function, which takes {@link Options} and
 * returns an {@link Instance}.
 *
 * @module libring/borough
 */

import type { EventEmitter } from 'node:events';
import type { OpenOptions } from '../../index.js';

/** A number is converted to a string. */
export type Key = string | number | Uint8Array;
/** Receives the outcome of a call that has no result. */
export type Done = (error: Error | null) => void;
/** Receives the error or the result of a call. */
export type Callback<T = any> = (error: Error | null, result: T) => void;
/** Only the first call counts. The `streams` of the value may hold named Node streams. */
export type Reply = (error?: unknown, value?: unknown) => void;
/** One change in a batch. */
export type Operation = { type: 'put'; key: Key; value: unknown } | { type: 'del'; key: Key };

/** Other options are ignored. */
type Open<T> = T & { [option: string]: unknown };

/** The addresses, the cluster and the storage of a node. Other options are ignored. */
export type Options = Open<{
  /** The addresses of other nodes, as their `whoami()` returns them. */
  base?: string | readonly string[] | undefined;
  /** Default: 127.0.0.1; with a secret, keys or `insecure`, the first external IPv4 address. */
  address?: Open<{ host?: string | undefined }> | undefined;
  cluster?: ClusterOptions | undefined;
  /** Data is on disk if `location` is given, unless `db` is memdown. Any other `db` needs it. */
  subnode?: Open<{ skiff?: Open<{ location?: string | undefined; db?: unknown }> }> | undefined;
  /** Passed on to libring's `open`. */
  ring?: OpenOptions | undefined;
}>;

/** The name and the redundancy of the cluster, and this node's port. */
export type ClusterOptions = Open<{
  /** Nodes of different clusters refuse each other. Default: `borough`. */
  name?: string | undefined;
  /** The number of replicas in addition to the first, 0 to 8. Default: 2. */
  redundancy?: number | undefined;
  upring?: Open<{
    host?: string | undefined;
    port?: number | string | undefined;
    hashring?: Open<{ port?: number | string | undefined; joinTimeout?: number | undefined }>;
  }>;
}>;

/** The bounds and the direction of an iteration, as in LevelDOWN. */
export interface IteratorOptions {
  gt?: Key | undefined;
  gte?: Key | undefined;
  lt?: Key | undefined;
  lte?: Key | undefined;
  /** Inclusive bounds in the order of the iteration. */
  start?: Key | undefined;
  end?: Key | undefined;
  reverse?: boolean | undefined;
  /** Default: -1, which means all. */
  limit?: number | undefined;
  keys?: boolean | undefined;
  values?: boolean | undefined;
}

/** Reads one snapshot of a range. If it loses its replica, it continues in the current state. */
export interface Iterator {
  /** Reads the next entry. At the end the callback gets no arguments. */
  next(callback: (error?: Error | null, key?: string, value?: any) => void): this;
  /** Releases the snapshot. Further calls of `next` fail. */
  end(callback?: Done): void;
}

/** Collects changes, which `write` applies atomically. */
export interface ChainedBatch {
  /** Adds a change that sets a key. */
  put(key: Key, value: unknown): this;
  /** Adds a change that removes a key. */
  del(key: Key): this;
  /** Discards the changes that were added so far. */
  clear(): this;
  /** Applies the changes atomically. The batch cannot be used afterwards. */
  write(callback: Done): void;
  /** As the other overload. The options are ignored. */
  write(options: object, callback: Done): void;
}

/** The leader and the replicas of a partition. */
export interface Info {
  /** The `whoami()` of the leader. */
  node: string;
  /** The replicas, each as `/ip4/HOST/tcp/PORT/p/NAME`. */
  peers: string[];
  subnode: { source: string; peers: { id: string; leader: boolean; connected: boolean }[] };
}

/** Strings and numbers are read as strings, Buffers as Buffers, and objects as equal objects. */
export interface Partition {
  readonly name: string;
  readonly status: string;
  /** Only calls back: a partition is always open. */
  open(callback: () => void): void;
  /** As the other overload. The options are ignored. */
  open(options: object, callback: () => void): void;
  /** Only calls back: the partition stays usable. */
  close(callback: () => void): void;
  /** Reads a key. A missing key fails with the error `Key not found in database`. */
  get<T = any>(key: Key, callback: Callback<T>): void;
  /** As the other overload. The options are ignored. */
  get<T = any>(key: Key, options: object, callback: Callback<T>): void;
  /**
   * Sets a key, and calls back once a majority has stored it. An error with `outcomeUnknown` means
   * that the write may have taken effect.
   */
  put(key: Key, value: unknown, callback: Done): void;
  /** As the other overload. The options are ignored. */
  put(key: Key, value: unknown, options: object, callback: Done): void;
  /** Removes a key. A missing key is not an error. */
  del(key: Key, callback: Done): void;
  /** As the other overload. The options are ignored. */
  del(key: Key, options: object, callback: Done): void;
  /** Begins a batch to which changes are added one by one. */
  batch(): ChainedBatch;
  /** Applies up to 32,768 changes atomically. An unknown type fails the whole batch. */
  batch(operations: readonly Operation[], callback: Done): void;
  /** As the previous overload. The options are ignored. */
  batch(operations: readonly Operation[], options: object, callback: Done): void;
  /** Iterates over a range of keys in order, by default over all keys. */
  iterator(options?: IteratorOptions): Iterator;
  /**
   * Returns the total bytes of the keys and values in [`from`, `to`). The call reads the whole
   * range.
   */
  approximateSize(from: Key, to: Key, callback: Callback<number>): void;
  /** Reports the partition's leader and replicas. */
  info(callback: Callback<Info>): void;
}

/** A request as the leader of its partition receives it. */
export interface Request {
  body: any;
  /** The request's partition. Calling it with a name is the same as `otherPartition(name)`. */
  partition: Partition & ((name: string) => Partition);
  /** Returns any partition of the cluster by its name. */
  otherPartition(name: string): Partition;
}

/** The events of a node, by name, with the arguments of their listeners. */
export interface Events {
  request: [request: Request, reply: Reply];
  warning: [error: Error];
  error: [error: Error];
}

/** A node of a borough cluster. */
export interface Instance extends EventEmitter<Events> {
  /**
   * Starts the node. Throws `already starting...` the second time. Other methods start the node
   * implicitly.
   */
  start(callback?: Done): this;
  /** Stops the node, which cannot start again. A node in memory first transfers its data. */
  stop(callback?: Done): this;
  /** `host:port`. Throws until the node listens. */
  whoami(): string;
  /** Fails if both this node's cluster and the other cluster hold data. */
  join(addresses: string | readonly string[], callback?: Done): this;
  /** Emits `request` on the leader of the partition. The payload may have `streams`. */
  request<T = any>(partition: string, payload: unknown, callback: Callback<T>): this;
  /** Returns a handle to a partition, with the interface of LevelDOWN. */
  partition(name: string): Partition;
  /** Lists the nodes that hold a partition's replicas. */
  partitionPeers(name: string, callback: Callback<{ address: string; skiff: string }[]>): this;
}
