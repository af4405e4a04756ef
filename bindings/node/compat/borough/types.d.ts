/// <reference types="node" />
import type { EventEmitter } from 'node:events';
import type { OpenOptions } from '../../index.js';

/** A number is converted to a string. */
export type Key = string | number | Uint8Array;
export type Done = (error: Error | null) => void;
export type Callback<T = any> = (error: Error | null, result: T) => void;
/** Only the first call counts. The `streams` of the value may hold named Node streams. */
export type Reply = (error?: unknown, value?: unknown) => void;
export type Operation = { type: 'put'; key: Key; value: unknown } | { type: 'del'; key: Key };

/** Other options are ignored. */
type Open<T> = T & { [option: string]: unknown };

export type Options = Open<{
  /** The addresses of other nodes, as their `whoami()` returns them. */
  base?: string | readonly string[] | undefined;
  /** Default: 127.0.0.1; with a secret, keys or `insecure`, the first external IPv4 address. */
  address?: Open<{ host?: string | undefined }> | undefined;
  cluster?: ClusterOptions | undefined;
  /** Data is on disk if `location` is given and `db` is not. */
  subnode?: Open<{ skiff?: Open<{ location?: string | undefined; db?: unknown }> }> | undefined;
  /** Passed on to libring's `open`. */
  ring?: OpenOptions | undefined;
}>;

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

export interface Iterator {
  /** At the end the callback gets no arguments. */
  next(callback: (error?: Error | null, key?: string, value?: any) => void): this;
  end(callback?: Done): void;
}

export interface ChainedBatch {
  put(key: Key, value: unknown): this;
  del(key: Key): this;
  clear(): this;
  write(callback: Done): void;
  write(options: object, callback: Done): void;
}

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
  open(callback: () => void): void;
  open(options: object, callback: () => void): void;
  close(callback: () => void): void;
  /** A missing key fails with the error `Key not found in database`. */
  get<T = any>(key: Key, callback: Callback<T>): void;
  get<T = any>(key: Key, options: object, callback: Callback<T>): void;
  put(key: Key, value: unknown, callback: Done): void;
  put(key: Key, value: unknown, options: object, callback: Done): void;
  del(key: Key, callback: Done): void;
  del(key: Key, options: object, callback: Done): void;
  batch(): ChainedBatch;
  batch(operations: readonly Operation[], callback: Done): void;
  batch(operations: readonly Operation[], options: object, callback: Done): void;
  iterator(options?: IteratorOptions): Iterator;
  /**
   * Returns the total bytes of the keys and values in [`from`, `to`). The call reads the whole
   * range.
   */
  approximateSize(from: Key, to: Key, callback: Callback<number>): void;
  info(callback: Callback<Info>): void;
}

export interface Request {
  body: any;
  /** The request's partition. Calling it with a name is the same as `otherPartition(name)`. */
  partition: Partition & ((name: string) => Partition);
  otherPartition(name: string): Partition;
}

export interface Events {
  request: [request: Request, reply: Reply];
  warning: [error: Error];
  error: [error: Error];
}

export interface Instance extends EventEmitter<Events> {
  /** Throws `already starting...` the second time. Other methods start the node implicitly. */
  start(callback?: Done): this;
  stop(callback?: Done): this;
  /** `host:port`. Throws until the node listens. */
  whoami(): string;
  /** Fails if both this node's cluster and the other cluster hold data. */
  join(addresses: string | readonly string[], callback?: Done): this;
  /** Emits `request` on the leader of the partition. The payload may have `streams`. */
  request<T = any>(partition: string, payload: unknown, callback: Callback<T>): this;
  partition(name: string): Partition;
  partitionPeers(name: string, callback: Callback<{ address: string; skiff: string }[]>): this;
}
