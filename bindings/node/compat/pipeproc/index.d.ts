/**
 * The API of the package PipeProc. {@link PipeProc} returns a client.
 *
 * @module libring/pipeproc
 */

import type { OpenOptions } from '../../index.js';

/** A parsed JSON body. Its type is `any`, like the result of `JSON.parse`. */
export type Body = any;

/** A log to commit, with its topic. The body is stored as JSON. */
export interface NewLog {
  /** Letters, digits, `_` and `-`. */
  topic: string;
  body: object;
}
/** A stored log, which libring calls a record. */
export interface Log {
  /** The id of the log, `MS-SEQ`: a timestamp in milliseconds and a sequence number. */
  id: string;
  body: Body;
  /** The same as `body`. It is not enumerable. */
  data: Body;
}

/** Paths of PEM files. */
export interface TlsFiles {
  key: string;
  cert: string;
  ca: string;
}
/** The address of a node: a Unix socket, or a TCP port. */
export interface AddressOptions {
  /** `ipc://PATH` or `tcp://HOST:PORT`. It overrides `tcp` and `namespace`. */
  socket?: string | undefined;
  /** It overrides `namespace`. */
  tcp?: { host: string; port: number } | false | undefined;
  /** The socket `pipeproc.NAME` in the temporary directory. Default: `default`. */
  namespace?: string | undefined;
  /** Passed on to libring's `open`. */
  ring?: OpenOptions | undefined;
}
/** The address, the storage and the workers of a node that `spawn` starts. */
export interface SpawnOptions extends AddressOptions {
  /** Mutual TLS. It needs a TCP address. */
  tls?: { server: TlsFiles; client: TlsFiles } | false | undefined;
  memory?: boolean | undefined;
  /** The data directory. Default: `./pipeproc_data`. */
  location?: string | undefined;
  /** The number of processes that run systemProcs. Default: 1. */
  workers?: number | undefined;
  /** The number of handler calls that each worker runs at once. Default: 1. */
  workerConcurrency?: number | undefined;
  /** The number of handler calls after which a worker is replaced. Default: 0, never. */
  workerRestartAfter?: number | undefined;
  /**
   * Removes old logs that all procs have acked. `minPruneTime` and `interval` default to 30,000 ms.
   */
  gc?: boolean | { minPruneTime?: number | undefined; interval?: number | undefined } | undefined;
}
/** The address of a node that another process has spawned. */
export interface ConnectOptions extends AddressOptions {
  /** The client's files, or the option `tls` of `spawn`. */
  tls?: TlsFiles | { server?: TlsFiles | undefined; client: TlsFiles } | false | undefined;
  /** Milliseconds. Default: 1,000. */
  timeout?: number | undefined;
}

/** The bounds of a range of logs. They are inclusive by default. */
export interface RangeOptions {
  /** An id, a timestamp or `:SEQ`. In `revrange` it is the newer end. */
  start?: string | number | undefined;
  end?: string | number | undefined;
  /** 0 or -1: all logs. */
  limit?: number | undefined;
  /** Leaves out the logs at the bounds. It has no effect on a bound that is a timestamp. */
  exclusive?: boolean | undefined;
}

/** All options except `name` and `count` apply only when the proc is created. */
export interface ProcOptions {
  name: string;
  /**
   * Where the proc starts: `>` at the first log (the default), `$>` at the next commit, or after a
   * given id, timestamp or `:SEQ`.
   */
  offset?: string | number | undefined;
  /** The maximum number of logs in a claim. Default: 1. */
  count?: number | undefined;
  /** Default: 10. -1: no limit. */
  maxReclaims?: number | undefined;
  /** Milliseconds, at least 100. Default: 10,000. -1: no limit. */
  reclaimTimeout?: number | undefined;
  /** `disable`, the default, or `continue`. */
  onMaxReclaimsReached?: string | undefined;
}
/** The state of a proc. Ranges are `FIRST..LAST`. Unset values are 0 or `''`. */
export interface Proc {
  name: string;
  topic: string;
  offset: string;
  status: 'active' | 'disabled';
  createdAt: number;
  lastClaimedAt: number;
  lastAckedAt: number;
  lastClaimedRange: string;
  previousClaimedRange: string;
  lastAckedRange: string;
  reclaims: number;
  maxReclaims: number;
  reclaimTimeout: number;
  onMaxReclaimsReached: 'disable' | 'continue';
}
/** The acked range, and the ids of the logs that were committed with the ack. */
export interface AckCommitResult {
  ackedLogId: string;
  /** An array for more than one log. */
  id: string | string[];
}

/** Ends a processor's call with an error, or with the result to commit. */
export type Done = (error?: unknown, result?: object | null) => void;
/** A function is stored as its source, so it cannot use the variables around it. */
export type Processor<Input = Log> = (log: Input, done: Done) => unknown;
/** The topics and the processor of a proc that the node's workers run. */
export interface SystemProcOptions<Input = Log> extends ProcOptions {
  /** With an array, each topic has a proc `NAME__TOPIC`. */
  from: string | readonly string[];
  /** Each of these topics gets the whole result. */
  to?: string | readonly string[] | undefined;
  /** A function, or the path of a module. With `count` above 1, `Input` is `Log | Log[]`. */
  processor: string | Processor<Input>;
}

/** The topic that a live proc follows, and where it starts. */
export interface LiveProcOptions {
  topic: string;
  /** `live`: from the next commit, the default. `all`: from the first log. */
  mode?: 'live' | 'all' | undefined;
  /** The maximum number of logs in one call of the listener. Default: 1. */
  count?: number | undefined;
}
/** The listener is called again after `next()`, or once the promise that it returned settles. */
export type Listener = (
  this: LiveProc,
  error: Error | null,
  logs: Log | Log[] | undefined,
  next: () => void,
) => unknown;
/** A proc that passes a topic's logs to a listener in this process. `shutdown` removes it. */
export interface LiveProc {
  /** Starts the delivery. The listener must ack each claim, or its logs return after 10 s. */
  changes(listener: Listener): LiveProc;
  /** Acks the open claim, and resolves with its range. */
  ack(): Promise<string>;
  /** Acks the open claim and commits logs atomically. */
  ackCommit(logs: NewLog | readonly NewLog[]): Promise<AckCommitResult>;
  /** Ends the open claim as failed, so that its logs are delivered again. */
  reclaim(): Promise<string>;
  /** Resolves with the proc's state, or after `cancel` with its last state. */
  inspect(): Promise<Proc>;
  /** Pauses the delivery until `resume`, and resolves with the new state. */
  disable(): Promise<Proc>;
  /** Continues the delivery after `disable`, and resolves with the new state. */
  resume(): Promise<Proc>;
  /** Stops the delivery and removes the proc at once. Resolves with its last state. */
  destroy(): Promise<Proc>;
  /** Stops the delivery. Logs that the listener holds can be acked until their claim times out. */
  cancel(): Promise<void>;
}

/** The calls of PipeProc. They do not use `this`, so a program may detach them. */
export interface PipeProcClient {
  /**
   * Set from `spawn` or `connect` until `shutdown`. `address` is a value for the option `socket`.
   */
  pipeProcNode: { address: string } | undefined;
  /** Starts a node in this process, and connects to it. The node ends with the process. */
  spawn(options?: SpawnOptions): Promise<'spawned_and_connected' | 'node_already_active'>;
  /** Connects to a node that is already running. */
  connect(options?: ConnectOptions): Promise<'connected' | 'already_connected'>;
  /** Stops the node if this client has spawned it, and otherwise only disconnects. */
  shutdown(): Promise<'closed' | 'disconnected'>;
  /** Appends one log to its topic, and resolves with its id. */
  commit(log: NewLog): Promise<string>;
  /** Adds all logs or none. The result is an array for more than one log. */
  commit(logs: NewLog | readonly NewLog[]): Promise<string | string[]>;
  /** Reads the logs between two bounds, oldest first. */
  range(topic: string, options?: RangeOptions): Promise<Log[]>;
  /** Reads the logs between two bounds, newest first. */
  revrange(topic: string, options?: RangeOptions): Promise<Log[]>;
  /** Counts the logs that the topic keeps, without those that `gc` has removed. */
  length(topic: string): Promise<number>;
  /** Claims the next logs. Resolves with undefined if there are none or a claim is open. */
  proc(topic: string, options: ProcOptions): Promise<Log | Log[] | undefined>;
  /**
   * Claims from the least recently used of these procs that has logs. Resolves with undefined if
   * none has.
   */
  availableProc(
    procs: readonly (ProcOptions & { topic: string })[],
  ): Promise<{ procName: string; log: Log | Log[] } | undefined>;
  /**
   * Acks this client's claim, or else the proc's open claim, and resolves with the acked range. It
   * fails with `invalid_ack` if the claim has timed out.
   */
  ack(name: string): Promise<string>;
  /** Acks as `ack` does, and commits logs atomically. Without an open claim it adds nothing. */
  ackCommit(name: string, logs: NewLog | readonly NewLog[]): Promise<AckCommitResult>;
  /**
   * Ends the open claim as failed, so that its logs are delivered again. Resolves with the range
   * that was claimed before, or `''`.
   */
  reclaimProc(name: string): Promise<string>;
  /** The same as `reclaimProc`. */
  reclaim(name: string): Promise<string>;
  /** Resolves with a proc's options and its claimed and acked ranges. */
  inspectProc(name: string): Promise<Proc>;
  /**
   * Stops a proc's claims, and resolves with its state. It fails if the proc is already disabled.
   */
  disableProc(name: string): Promise<Proc>;
  /** Allows a proc's claims again, and resolves with its state. It fails if the proc is active. */
  resumeProc(name: string): Promise<Proc>;
  /** Removes a proc with its stored processor, and resolves with its last state. */
  destroyProc(name: string): Promise<Proc>;
  /**
   * Stores a processor, which the node's workers run on the logs of `from`. Each result is
   * committed exactly once, but the processor may run repeatedly.
   */
  systemProc<Input = Log>(options: SystemProcOptions<Input> & { from: string }): Promise<Proc>;
  /** As the first overload, with one proc for each topic of `from`. */
  systemProc<Input = Log>(
    options: SystemProcOptions<Input> & { from: readonly string[] },
  ): Promise<Proc[]>;
  /** As the other overloads, for a `from` that may be one topic or several. */
  systemProc<Input = Log>(options: SystemProcOptions<Input>): Promise<Proc | Proc[]>;
  /** Creates a proc for this process. Its method `changes` starts the delivery. */
  liveProc(options: LiveProcOptions): LiveProc;
  /** Waits until the named procs (default: all) have acked every log or are disabled. */
  waitForProcs(names?: string | readonly string[]): Promise<void>;
}

/** Returns a client without a node: call `spawn` or `connect`. */
export function PipeProc(): PipeProcClient;
