// @ts-check
'use strict';
// One run: gives turns to the processes of the hosts, and lets the library advance virtual time. A
// turn is one callback, with the promise reactions that follow from it.

const { inspect } = require('node:util');
const addon = require('../addon.js');
const check = require('../check.js');
const { FREED, deliver } = require('../dispatch.js');
const { contexts } = require('./context.js');
const { untilIdle } = require('./globals.js');
const { Process } = require('./process.js');

/** @typedef {import('../addon.js').Handle} Handle */

const { simulation } = addon;
const { RING_FAULT_EXIT } = addon.constants;
const SCENARIO = 'scenario';
/** Milliseconds. Every limit of virtual time comes earlier. */
const FOREVER = 2 ** 43;

class Run {
  /** The virtual time in milliseconds. */
  now = 0;
  /** When the latest chaos began. */
  chaosBegan = NaN;
  /** Work for the real world. @type {(() => Promise<void>)[]} */
  outside = [];
  /** The library's current host. The empty name stands for the real world. */
  #host = '';
  #isOver = false;
  #hasEnded = false;
  #lastNumber = 0;
  /** @type {Map<string, () => unknown>} */
  #mains = new Map();
  /** @type {Map<string, Process>} */
  #running = new Map();
  /** The owners of the queues, by the queues' numbers. @type {Map<number, Process>} */
  #owners = new Map();

  /** @param {number} seed */
  constructor(seed) {
    this.seed = seed;
  }

  /**
   * Runs until the scenario ends or the run fails.
   * @param {() => unknown} scenario
   */
  async perform(scenario) {
    try {
      this.#start(SCENARIO, 0, async () => {
        await scenario();
        if (this.chaosBegan === this.now) this.fail('the scenario must await `sim.chaos`');
        this.#isOver = true;
      });
      while (!this.#isOver) await this.#step();
    } finally {
      simulation.end();
      this.#hasEnded = true;
      for (const process of this.#running.values()) process.end();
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
    if (this.#hasEnded) throw new Error('the run of this `sim` has ended');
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

  /** @param {string} text */
  fail(text) {
    if (!this.#hasEnded) simulation.fail(text);
    this.#isOver = true;
  }

  /** @param {string} problem */
  refuse(problem) {
    const error = new Error(problem);
    this.fail(String(error.stack).replace(/^Error: /, ''));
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
    return this.entered(host, simulation.wall);
  }

  /**
   * @template T
   * @param {string} host
   * @param {() => T} work
   */
  entered(host, work) {
    const previous = this.#host;
    if (host === previous || this.#hasEnded) return work();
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

  /** Gives one turn, or lets time pass until one is due. */
  async #step() {
    for (;;) {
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
      const now = simulation.run(Math.min(FOREVER, ...processes.map((process) => process.due)));
      if (Array.isArray(now)) return void (this.#isOver = true);
      this.now = now;
    }
  }

  /** @param {Process} process */
  async #turn(process) {
    const { host } = process;
    this.#enter(host);
    try {
      contexts.run({ process, host }, () => process.step());
    } catch (error) {
      if (process.isAlive) this.fail(inspect(error));
    }
    await untilIdle();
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
        if (process.isAlive) this.fail(inspect(error));
      }
    });
    return process;
  }
}

exports.Run = Run;
