/**
 * Runs an application, unchanged, on simulated hosts: real nodes on one thread, in virtual time,
 * with faults, and with a seed that replays the run. Load this module before the application's.
 *
 * @module libring/simulation
 */

import type { Options } from './index.js';

/** The seeds that `simulate` runs, and the time and randomness within a run. */
export interface SimulationOptions {
  /** Runs the seeds from 1 to this number. Default: 1. The variable RING_SEEDS overrides it. */
  seeds?: number;
  /** Runs only this seed. The variable RING_SEED overrides it. */
  seed?: number;
  /** The wall clock at the start of a run. Default: 2026-01-01, 00:00 UTC. */
  start?: Date;
  /** The virtual time in milliseconds at which a run fails. Default: 1 day. */
  limit?: number;
  /**
   * Seeds `randomBytes`, `randomInt` and `randomUUIDv7` of `crypto`, and `getRandomValues`,
   * `randomFill` and `randomFillSync` for buffers of up to 64 bytes. Ids then repeat with their
   * seed, so each run needs empty real files and tables. Default: false.
   */
  entropy?: boolean;
  /** An abort ends the simulation, which then rejects with the signal's reason. */
  signal?: AbortSignal;
}

/** The names of hosts or zones. */
export type Hosts = string | readonly string[];

/** The options of `open` that all members of a cluster share. */
export type ClusterOptions = Omit<
  Options,
  | 'name'
  | 'members'
  | 'join'
  | 'listen'
  | 'advertise'
  | 'data'
  | 'memory'
  | 'client'
  | 'zone'
  | 'transport'
  | 'log'
  | 'logLevel'
  | 'signal'
  | 'onGathering'
>;

/**
 * A scenario's handle to its run. Times are virtual milliseconds. Where a fault takes the name of a
 * host, that of a zone stands for all of the zone's hosts.
 */
export interface Sim {
  /** The seed of this run. `RING_SEED` replays it. */
  readonly seed: number;
  /** Starts a cluster on the hosts `m1`, `m2` and so on, and returns their addresses. */
  cluster(members: number, options?: ClusterOptions): string[];
  /**
   * Adds a host that runs `main()`, now and after each restart. Its process exits when Node.js
   * would: once `main` has ended and nothing keeps it alive. An error that it does not handle fails
   * the run. Hosts share the global variables of the test, and a restart does not reset those.
   */
  host(name: string, main: () => unknown): void;
  /**
   * Puts hosts into a zone, which `chaos` sometimes hits as a whole. The members of `cluster` take
   * it as their `zone` when they start, which is once the scenario waits.
   */
  zone(name: string, hosts: Hosts): void;
  /** Ends a host's process. Its peers see closed connections. No `finally` block runs. */
  crash(host: string): void;
  /** As `crash`, but the peers see only silence. */
  powerCut(host: string): void;
  /** Starts a host's program again, on the same disk. A running process crashes first. */
  restart(host: string): void;
  /** Gives a host no turn for this time. Its clocks run, and its input queues up. */
  pause(host: string, time: number): void;
  /** Blocks a host's event loop for this time, while its nodes run on. */
  stall(host: string, time: number): void;
  /**
   * Moves a host's wall clock forwards, or with a negative time backwards. Members outvote one
   * wrong clock, so step all of them to move a cluster's time.
   */
  stepClock(host: string, time: number): void;
  /** Cuts the links between two sets of hosts, or with `oneWay` only from left to right. */
  partition(left: Hosts, right: Hosts, options?: { oneWay?: boolean }): void;
  /** Ends all partitions. */
  heal(): void;
  /**
   * With this probability, a write of the host's nodes succeeds, but fails with an unknown outcome.
   * That covers keys, transactions, records and added jobs. The host may be `scenario`. A
   * probability of 0 ends the fault, and `chaos` never begins it.
   */
  loseResponses(host: string, probability: number): void;
  /**
   * Draws faults from the seed for this time, with lengths from 10 ms to 60 s. Afterwards all links
   * are healed, and all hosts that have not exited run. A host with a member in memory does not
   * crash. An abort of `signal` ends the faults early, and the call then resolves.
   */
  chaos(time: number, options?: { signal?: AbortSignal }): Promise<void>;
  /** Runs `work()`. The nodes that it opens suffer the host's faults, but `work` does not. */
  on<T>(host: string, work: () => T): Promise<Awaited<T>>;
  /** Runs `work()` in the real world, where it may do I/O. Virtual time stands still meanwhile. */
  outside<T>(work: () => T): Promise<Awaited<T>>;
  /** Adds a text to the digest and to the timeline. */
  note(text: string): void;
  /** Draws a number in [0, 1) from the seed, as `Math.random` does on a host. */
  random(): number;
  /** The time since the start of the run. */
  now(): number;
  /** A hash of the turns, packets, faults and notes so far, equal in all runs of a seed. */
  digest(): bigint;
}

/** A seed has failed, or is not deterministic. The message says how to replay it. */
export class SimulationError extends Error {
  /** The seed that has failed. */
  readonly seed: number;
}

/**
 * Runs the scenario for each seed. The first seed runs twice, and so does one that fails. Rejects
 * with a `SimulationError` if the scenario or a host throws, if a node halts, or if two runs of a
 * seed differ.
 */
export function simulate(
  options: SimulationOptions,
  scenario: (sim: Sim) => unknown,
): Promise<void>;
/** As the other overload, with the options last. By default it runs only the seed 1. */
export function simulate(
  scenario: (sim: Sim) => unknown,
  options?: SimulationOptions,
): Promise<void>;
