// @ts-check
'use strict';
// Runs an application on simulated hosts. simulation.d.ts documents the API.

const check = require('./lib/check.js');

// Their hooks miss errors and I/O of hosts, so a run that should fail could pass.
if (process.versions.bun || process.versions.deno)
  throw check.invalid('libring/simulation does not support Bun or Deno: run this test in Node.js');

require('./lib/simulation/globals.js');

const timers = require('node:timers/promises');
const addon = require('./lib/addon.js');
const { read: readOptions } = require('./lib/options.js');
const { findCaller } = require('./lib/simulation/caller.js');
const { contexts } = require('./lib/simulation/context.js');
const { install } = require('./lib/simulation/hooks.js');
const { Run } = require('./lib/simulation/run.js');

/** @typedef {import('./simulation.js').Hosts} Hosts */
/** @typedef {import('./simulation.js').SimulationOptions} SimulationOptions */
/** @typedef {(sim: Sim) => unknown} Scenario */

const { simulation, constants } = addon;
/** The options of `open` that differ between members. */
const OWN_OPTIONS = [
  ...'name members join listen advertise data memory client zone'.split(' '),
  ...'transport log logLevel signal onGathering'.split(' '),
];
/** The library's default limit of virtual time, in milliseconds. */
const DEFAULT_LIMIT = 24 * 3_600_000;
const KNOWN = ['seeds', 'seed', 'start', 'limit', 'entropy', 'signal'];
const CAUSES =
  'first imports during a run, random numbers from `crypto`, native addons outside of ' +
  '`sim.outside`, functions that were captured before `libring/simulation` was loaded';
const ENTROPY_ADVICE = '\nPass `entropy: true` to `simulate` to seed the random bytes of `crypto`.';
const POOL_ADVICE =
  '\n`entropy` does not seed libraries that keep a pool of random bytes, such as nanoid: for ids ' +
  'that repeat, use `crypto.randomUUID` or `nanoid/non-secure` in this test.';

/** Resolves when the latest series has ended. A thread runs one at a time. */
let latest = Promise.resolve();

class SimulationError extends Error {
  name = 'SimulationError';

  /**
   * @param {string} report
   * @param {number} seed
   */
  constructor(report, seed) {
    super(report);
    this.seed = seed;
  }
}

class Sim {
  #run;

  /** @param {Run} run */
  constructor(run) {
    this.#run = run;
    this.seed = run.seed;
  }

  /**
   * @param {number} count
   * @param {import('./index.js').Options} [options]
   */
  cluster(count, options) {
    const own = OWN_OPTIONS.find((name) => name in Object(options));
    if (own) throw check.invalid(`${own}: not an option of a cluster; open such members in hosts`);
    const { numbers, texts, members, join, tags, limits } = readOptions(options);
    check.positive('members', count);
    this.#run.call(() => simulation.cluster(count, numbers, texts, members, join, tags, limits));
    return Array.from({ length: count }, (_, at) => `m${at + 1}:7000`);
  }

  /** @type {(name: string, main: () => unknown) => void} */
  host(name, main) {
    check.callable('main', main);
    this.#run.addHost(check.text('name', name), main);
  }

  /** @type {(name: string, hosts: Hosts) => void} */
  zone(name, hosts) {
    for (const host of toNames(hosts))
      this.#run.call(() => simulation.zone(check.text('name', name), host));
  }

  /** @param {string} host */
  crash(host) {
    this.#fault(constants.RING_FAULT_CRASH, host);
  }

  /** @param {string} host */
  powerCut(host) {
    this.#fault(constants.RING_FAULT_POWER_CUT, host);
  }

  /** @param {string} host */
  restart(host) {
    this.#fault(constants.RING_FAULT_RESTART, host);
  }

  /** @type {(host: string, time: number) => void} */
  pause(host, time) {
    this.#fault(constants.RING_FAULT_PAUSE, host, '', time ?? NaN);
  }

  /** @type {(host: string, time: number) => void} */
  stall(host, time) {
    this.#fault(constants.RING_FAULT_STALL, host, '', time ?? NaN);
  }

  /** @type {(host: string, time: number) => void} */
  stepClock(host, time) {
    this.#fault(constants.RING_FAULT_STEP_CLOCK, host, '', time ?? NaN);
  }

  /** @type {(left: Hosts, right: Hosts, options?: { oneWay?: boolean }) => void} */
  partition(left, right, options) {
    const { oneWay } = check.options(options, ['oneWay']);
    const kind = oneWay ? constants.RING_FAULT_ONE_WAY : constants.RING_FAULT_PARTITION;
    this.#fault(kind, toNames(left).join(' '), toNames(right).join(' '));
  }

  heal() {
    this.#fault(constants.RING_FAULT_HEAL, '');
  }

  /** @type {(host: string, probability: number) => void} */
  loseResponses(host, probability) {
    if (typeof probability !== 'number')
      throw check.wrong('probability', 'a number from 0 to 1', probability);
    this.#run.call(() => simulation.loseResponses(check.text('host', host), probability));
  }

  /**
   * @param {number} time
   * @param {{ signal?: AbortSignal }} [options]
   */
  async chaos(time, options) {
    const { signal } = check.options(options, ['signal']);
    this.#fault(constants.RING_FAULT_CHAOS, '', '', time ?? NaN);
    this.#run.onChaos(time);
    const end = () => this.#fault(constants.RING_FAULT_CHAOS, '');
    await timers.setTimeout(Math.ceil(time), undefined, { signal }).catch(end);
  }

  /** @type {<T>(host: string, work: () => T) => Promise<Awaited<T>>} */
  on = async (host, work) => {
    check.callable('work', work);
    this.#run.entered(check.text('host', host), () => {});
    return await contexts.run({ process: this.#process(), host }, work);
  };

  /** @type {<T>(work: () => T) => Promise<Awaited<T>>} */
  outside = async (work) => this.#process().outside(check.callable('work', work));

  /** @param {string} note */
  note(note) {
    this.#run.call(() => simulation.note(check.text('text', note)));
  }

  random() {
    return this.#run.call(simulation.random);
  }

  now() {
    return this.#run.now;
  }

  digest() {
    return this.#run.call(simulation.digest);
  }

  #process() {
    const process = contexts.getStore()?.process;
    if (!process) throw new Error('only the scenario and its hosts can call this');
    return process;
  }

  /**
   * @param {number} kind
   * @param {string} host
   * @param {string} [others]
   * @param {number} [time]
   */
  #fault(kind, host, others = '', time = 0) {
    if (!(Math.abs(time) < 2 ** 31)) throw check.invalid('time: expected milliseconds below 2^31');
    this.#run.call(() => simulation.fault(kind, check.text('host', host), others, Number(time)));
  }
}

/**
 * @param {SimulationOptions | Scenario} first
 * @param {SimulationOptions | Scenario} [second]
 * @returns {Promise<void>}
 */
async function simulate(first, second) {
  const [options, scenario] = /** @type {[SimulationOptions | undefined, Scenario]} */ (
    typeof first === 'function' ? [second, first] : [first, second]
  );
  const { seeds = 1, seed, start, limit, entropy = false, signal } = check.options(options, KNOWN);
  check.callable('scenario', scenario);
  check.flag('entropy', entropy);
  if (signal !== undefined) check.signal('signal', signal);
  if (contexts.getStore()) throw new Error('a simulation is already running here');
  if (start !== undefined && !(Number(start) > 0))
    throw check.invalid('start: expected a Date after 1970');
  const settings = /** @type {const} */ ([
    check.positive('seeds', seeds),
    seed === undefined ? 0 : check.positive('seed', seed),
    Number(start ?? 0),
    limit === undefined ? 0 : check.milliseconds('limit', limit),
  ]);
  const { command, isCancelled } = findCaller();
  const throwIfCancelled = (/** @type {Run} */ run) => {
    if (isCancelled()) throw reportCancellation(run);
    signal?.throwIfAborted();
  };
  const series = latest.then(async () => {
    const advice = (entropy ? '' : ENTROPY_ADVICE) + POOL_ADVICE;
    const opened = simulation.open(...settings, command, CAUSES + advice);
    if (Array.isArray(opened)) throw check.invalid(opened[1]);
    await runSeries(scenario, {
      entropy,
      limit: settings[3] || DEFAULT_LIMIT,
      throwIfCancelled,
      notify: createNotifier(),
    });
  });
  latest = series.catch(() => {});
  await series;
}

/**
 * @param {Scenario} scenario
 * @param {import('./lib/simulation/run.js').Settings} settings
 */
async function runSeries(scenario, settings) {
  /** @type {Run | undefined} */
  let run;
  const uninstall = install(() => run);
  try {
    for (;;) {
      const [status, seed, report] = simulation.next();
      if (status === constants.RING_OK) return;
      if (status !== constants.RING_AGAIN)
        throw new SimulationError(run?.output.addTo(report) ?? report, seed);
      // A seed that has failed runs again.
      const recordsWaits = Boolean(run?.hasReachedLimit);
      run = new Run(seed, settings);
      const sim = new Sim(run);
      await run.perform(() => scenario(sim), recordsWaits);
    }
  } finally {
    uninstall();
    simulation.free();
  }
}

/** @returns {import('./lib/simulation/run.js').Settings['notify']} */
function createNotifier() {
  const topics = new Set();
  return (topic, text) => {
    if (topics.has(topic)) return;
    topics.add(topic);
    contexts.run(undefined, () => process.stderr.write(`libring: ${text}\n`));
  };
}

/** The runner ignores the error of a test that has timed out, so print it. @param {Run} run */
function reportCancellation({ seed, now }) {
  const text =
    `the test runner has stopped seed ${seed} at ${now} ms of virtual time: raise the test's ` +
    'timeout, or set a lower `limit` to see where the scenario waits';
  process.stderr.write(`libring: ${text}\n`);
  return new SimulationError(text, seed);
}

/** @param {Hosts} hosts */
function toNames(hosts) {
  return check.texts('hosts', [hosts].flat());
}

exports.SimulationError = SimulationError;
exports.simulate = simulate;
