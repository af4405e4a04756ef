// @ts-check
'use strict';
// One run: gives turns to the processes of the hosts, and lets the library advance virtual time. A
// turn is one callback, with the promise reactions and the real work that follow from it.

const addon = require('../addon.js');
const check = require('../check.js');
const { FREED, deliver } = require('../dispatch.js');
const { contexts } = require('./context.js');
const { Entropy } = require('./entropy.js');
const { Messages } = require('./messages.js');
const { Output } = require('./output.js');
const { Process } = require('./process.js');
const { Waits, deepError, framesOf } = require('./stacks.js');
const { Work, untilIdle } = require('./work.js');

/** @typedef {import('../addon.js').Handle} Handle */
/**
 * @typedef {object} Settings
 * @property {number} limit the limit of virtual time in milliseconds
 * @property {boolean} entropy whether `crypto` is seeded
 * @property {(run: Run) => void} throwIfCancelled
 * @property {(topic: string, text: string) => void} notify prints once for each topic
 */

const { simulation } = addon;
const { RING_FAULT_EXIT } = addon.constants;
const SCENARIO = 'scenario';
/** The virtual milliseconds that one call of the library covers at most. */
const SLICE = 10_000;
/** The real nanoseconds without a turn after which signals and the test runner's timers run. */
const BLOCKING_MAX = 20_000_000n;
/** The real nanoseconds after which a run may be hanging. */
const SLOW_AFTER = 10_000_000_000n;
const realNanos = process.hrtime.bigint;
const UNFINISHED =
  'If it waits for a native addon, a thread, or a function that was captured before ' +
  '`libring/simulation` was loaded, real work may not have finished: use `sim.outside`';

class Run {
  /** The virtual time in milliseconds. */
  now = 0;
  /** When the latest chaos began. */
  #chaosBegan = NaN;
  /** Work for the real world. @type {(() => Promise<void>)[]} */
  outside = [];
  work = new Work((text) => this.fail(text));
  messages = new Messages();
  output = new Output();
  hasEnded = false;
  hasReachedLimit = false;
  #settings;
  /** @type {Waits | undefined} */
  #waits;
  /** The library's current host. The empty name stands for the real world. */
  #host = '';
  #isOver = false;
  #lastNumber = 0;
  /** @type {Map<string, () => unknown>} */
  #mains = new Map();
  /** @type {Map<string, Process>} */
  #running = new Map();
  /** The owners of the queues, by the queues' numbers. @type {Map<number, Process>} */
  #owners = new Map();

  /**
   * @param {number} seed
   * @param {Settings} settings
   */
  constructor(seed, settings) {
    this.seed = seed;
    this.entropy = settings.entropy ? new Entropy(seed) : undefined;
    this.#settings = settings;
  }

  /**
   * Runs until the scenario ends or the run fails.
   * @param {() => unknown} scenario
   * @param {boolean} recordsWaits whether to find out where the scenario waits at the limit
   */
  async perform(scenario, recordsWaits) {
    try {
      const process = this.#start(SCENARIO, 0, () => this.#awaitScenario(scenario));
      if (recordsWaits) this.#waits = new Waits(process);
      const slowAt = realNanos() + SLOW_AFTER;
      while (!this.#isOver) {
        if (realNanos() > slowAt) this.#reportProgress();
        this.#settings.throwIfCancelled(this);
        await this.#step();
      }
    } finally {
      this.#waits?.stop();
      this.work.close();
      simulation.end();
      this.hasEnded = true;
      for (const process of this.#running.values()) process.end();
      this.messages.removeDeadWaiters();
      simulation.messages(() => {});
    }
  }

  /**
   * Calls the library.
   * @template T
   * @param {() => T | [status: number, text: string]} call
   * @returns {T}
   */
  call(call) {
    if (this.hasEnded) throw new Error('the run of this `sim` has ended');
    const result = call();
    if (Array.isArray(result)) throw check.invalid(result[1]);
    return result;
  }

  /**
   * @param {string} name
   * @param {() => unknown} main
   */
  addHost(name, main) {
    this.call(() => simulation.host(name));
    this.#mains.set(name, main);
  }

  /** @param {number} time */
  onChaos(time) {
    this.#chaosBegan = time > 0 ? this.now : NaN;
    if (time > 0 && time < 1000)
      this.#settings.notify('chaos', `sim.chaos(${time}) is very short: times are milliseconds`);
  }

  /** @param {string} text */
  fail(text) {
    if (!this.hasEnded) simulation.fail(text);
    this.#isOver = true;
  }

  /** @param {string} problem */
  refuse(problem) {
    const error = deepError(problem);
    const frames = framesOf(error) || framesOf(contexts.getStore()?.origin ?? error);
    this.fail(`${problem}\n${frames}`.trimEnd());
    return error;
  }

  /**
   * Ends a process that has called `process.exit`. Returns the error that unwinds its stack.
   * @param {Process} process
   * @param {unknown} code
   */
  exit(process, code) {
    const error = new Error(`process.exit(${code ?? ''}) was called`);
    if (!process.isAlive) return error;
    if (Number(code ?? 0) !== 0 || process.host === SCENARIO) return this.refuse(error.message);
    simulation.fault(RING_FAULT_EXIT, process.host, '', 0);
    this.#updateHosts();
    return error;
  }

  nextNumber() {
    return ++this.#lastNumber;
  }

  random() {
    return simulation.random();
  }

  /** @param {string} host */
  wallClock(host) {
    return simulation.wall(host);
  }

  /**
   * @template T
   * @param {string} host
   * @param {() => T} work
   */
  entered(host, work) {
    const previous = this.#host;
    if (host === previous || this.hasEnded) return work();
    this.#enter(host);
    try {
      return work();
    } finally {
      this.#enter(previous);
    }
  }

  /**
   * @param {Process} process
   * @param {Handle} queue
   * @param {number} number
   * @param {boolean} isNode
   */
  addQueue(process, queue, number, isNode) {
    process.queues.set(queue, { number, isNode });
    this.#owners.set(number, process);
  }

  /** A node keeps its owner until the message that it was freed. @param {Handle} queue */
  forgetQueue(queue) {
    for (const process of this.#running.values()) {
      const found = process.queues.get(queue);
      process.queues.delete(queue);
      if (found && !found.isNode) this.#owners.delete(found.number);
    }
  }

  /** @param {() => unknown} scenario */
  async #awaitScenario(scenario) {
    await scenario();
    if (this.#chaosBegan === this.now) this.fail('the scenario must await `sim.chaos`');
    this.#isOver = true;
  }

  /** Does not wait for Ctrl-C: with a handler of SIGINT, that could not end an endless loop. */
  #reportProgress() {
    const text =
      `seed ${this.seed} is still running, at ${this.now} ms of virtual time: if it hangs, set a ` +
      'lower `limit` to see where the scenario waits';
    this.#settings.notify('progress', text);
  }

  /** Gives one turn, or lets time pass until one is due. */
  async #step() {
    for (const deadline = realNanos() + BLOCKING_MAX; ;) {
      this.#updateHosts();
      simulation.messages(this.#onMessage);
      const processes = [...this.#running.values()];
      const due = processes.filter((process) => process.due <= this.now);
      if (due.length > 0) return this.#turn(due[Math.floor(this.random() * due.length)]);
      if (this.outside.length > 0) {
        this.#enter('');
        await this.outside.shift()?.();
        return this.#enter(SCENARIO);
      }
      const until = Math.min(this.now + SLICE, ...processes.map((process) => process.due));
      const now = simulation.run(until);
      if (Array.isArray(now)) return this.#onFailure(until);
      this.now = now;
      if (realNanos() > deadline) return untilIdle();
    }
  }

  /** @param {number} until the end of the slice in which the library has failed the run */
  #onFailure(until) {
    this.#isOver = true;
    this.hasReachedLimit = until > this.#settings.limit;
    const stacks = this.#waits?.describe(this.#awaitScenario.name);
    simulation.explainLimit(`${stacks ? `the scenario waits at:\n${stacks}\n` : ''}${UNFINISHED}`);
  }

  /** @param {Process} process */
  async #turn(process) {
    const { host } = process;
    this.#enter(host);
    this.messages.removeDeadWaiters();
    process.schedule(() => contexts.run({ process, host }, () => process.step()));
    await untilIdle();
    if (this.work.isBusy) await this.work.finish();
    if (this.messages.isUsed) await this.messages.finish(this.work);
    this.#updateHosts();
    simulation.messages(this.#onMessage);
    // The turn may have settled a promise of another process.
    for (const [name, { isFinished }] of this.#running)
      if (isFinished && name !== SCENARIO) simulation.fault(RING_FAULT_EXIT, name, '', 0);
  }

  /** @type {typeof deliver} */
  #onMessage = (kind, number, ...line) => {
    const owner = this.#owners.get(number);
    if (kind === FREED) this.#owners.delete(number);
    if (owner?.isAlive) owner.ready.push(() => deliver(kind, number, ...line));
  };

  /** @param {string} host */
  #enter(host) {
    this.call(() => simulation.enter(host));
    this.#host = host;
  }

  #updateHosts() {
    for (let change; (change = simulation.changed());) {
      const [host, life, isRunning, resumes] = change;
      const before = this.#running.get(host);
      if (before && before.life !== life) {
        before.end();
        this.#running.delete(host);
      }
      const main = this.#mains.get(host);
      if (isRunning && main)
        (this.#running.get(host) ?? this.#start(host, life, main)).resumes = resumes;
    }
  }

  /**
   * @param {string} host
   * @param {number} life
   * @param {() => unknown} main
   */
  #start(host, life, main) {
    const process = new Process(this, host, life);
    this.#running.set(host, process);
    process.ready.push(async () => {
      try {
        await main();
        process.holds--;
      } catch (error) {
        process.onError(error);
      }
    });
    return process;
  }
}

exports.Run = Run;
