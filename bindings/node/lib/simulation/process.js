// @ts-check
'use strict';
// One life of a simulated host: its callbacks, its timers and its completion queues. Times are
// virtual milliseconds.

const { AsyncResource } = require('node:async_hooks');
const { runInThisContext } = require('node:vm');
const addon = require('../addon.js');
const { removeReader } = require('../dispatch.js');
const { describe } = require('./stacks.js');

/** @typedef {import('../addon.js').Handle} Handle */
/** @typedef {{ hasRef(): boolean, unref(): void }} Port */

/** After this many callbacks in one millisecond, a process lets that millisecond pass. */
const CALLBACKS_MAX = 1000;
/** Jest's fake timers replace that of a test's own `process`. @type {NodeJS.Process} */
const { nextTick } = runInThisContext('process');

/** What `setTimeout`, `setInterval` and `setImmediate` return on a simulated host. */
class Timer extends AsyncResource {
  #process;
  #delay;
  #isRepeated;
  #callback;
  #isReferenced = true;
  #isClosed = false;
  due = 0;

  /**
   * @param {Process} process
   * @param {number} delay
   * @param {boolean} isRepeated
   * @param {() => void} callback
   */
  constructor(process, delay, isRepeated, callback) {
    super('SimulatedTimer');
    this.#process = process;
    this.#delay = delay;
    this.#isRepeated = isRepeated;
    this.#callback = callback;
    this.refresh();
  }

  fire() {
    this.runInAsyncScope(this.#callback, this);
    // As in Node.js, the next repetition follows the timers that the callback has started.
    if (this.#isRepeated) this.refresh();
  }

  refresh() {
    this.#process.removeTimer(this);
    this.due = this.#process.run.now + this.#delay;
    if (!this.#isClosed) this.#process.addTimer(this);
    return this;
  }

  close() {
    this.#isClosed = true;
    return this.refresh();
  }

  ref() {
    this.#isReferenced = true;
    return this;
  }

  unref() {
    this.#isReferenced = false;
    return this;
  }

  hasRef() {
    return this.#isReferenced;
  }

  [Symbol.dispose]() {
    this.close();
  }

  [Symbol.toPrimitive]() {
    return this.asyncId();
  }
}

class Process {
  /** The time before which the process gets no turn. */
  resumes = 0;
  isAlive = true;
  /** The sum of the arguments of `addon.hold`, and 1 until the host's main function has ended. */
  holds = 1;
  /** Callbacks that can run now, oldest first. @type {(() => void)[]} */
  ready = [];
  /** In the order in which they fire. @type {Timer[]} */
  timers = [];
  /** @type {Map<Handle, { number: number, isNode: boolean }>} */
  queues = new Map();
  /** @type {Port[]} */
  #ports = [];
  #callbacks = { at: 0, count: 0 };

  /**
   * @param {import('./run.js').Run} run
   * @param {string} host
   * @param {number} life
   */
  constructor(run, host, life) {
    this.run = run;
    this.host = host;
    this.life = life;
  }

  /** The time of its next callback. */
  get due() {
    const due = this.ready.length > 0 ? 0 : (this.timers[0]?.due ?? Infinity);
    return Math.max(due, this.resumes);
  }

  /** Whether Node.js would exit now. */
  get isFinished() {
    if (this.holds > 0 || this.ready.length > 0) return false;
    if (this.timers.some((timer) => timer.hasRef())) return false;
    if (this.#ports.some((port) => port.hasRef())) return false;
    return [...this.queues.keys()].every((queue) => addon.simulation.pending(queue) === 0);
  }

  /** Runs the next callback. As in Node.js, overdue timers come before input. */
  step() {
    const { now } = this.run;
    if (this.#callbacks.at !== now) this.#callbacks = { at: now, count: 0 };
    if (++this.#callbacks.count >= CALLBACKS_MAX) this.resumes = now + 1;
    const due = this.timers[0]?.due ?? Infinity;
    if (due < now || this.ready.length === 0) this.timers.shift()?.fire();
    else this.ready.shift()?.();
  }

  /**
   * Runs a callback outside of any promise reaction, so that its ticks precede its own reactions,
   * as they do after a callback of the event loop.
   * @param {() => void} callback
   */
  schedule(callback) {
    nextTick(() => {
      try {
        callback();
      } catch (error) {
        this.onError(error);
      }
    });
  }

  /** An error that would end a real process fails the run. @param {unknown} error */
  onError(error) {
    if (this.isAlive) this.run.fail(describe(error));
  }

  /** Lets a millisecond pass before a callback. @param {() => void} callback */
  postpone(callback) {
    this.ready.push(callback);
    this.resumes = Math.max(this.resumes, this.run.now + 1);
  }

  /**
   * Runs `work` in the real world, while virtual time stands still.
   * @param {() => any} work
   * @returns {Promise<any>}
   */
  outside(work) {
    return new Promise((resolve, reject) => {
      this.holds++;
      this.run.outside.push(async () => {
        try {
          const result = await work();
          this.ready.push(() => resolve(result));
        } catch (error) {
          this.ready.push(() => reject(error));
        }
        this.holds--;
      });
    });
  }

  /** @param {Timer} timer */
  addTimer(timer) {
    if (!this.isAlive) return;
    this.timers.splice(this.timers.findLastIndex(({ due }) => due <= timer.due) + 1, 0, timer);
  }

  /** @param {Timer} timer */
  removeTimer(timer) {
    const at = this.timers.lastIndexOf(timer);
    if (at >= 0) this.timers.splice(at, 1);
  }

  /** @param {Port} port */
  addPort(port) {
    this.#ports.push(port);
    this.run.messages.isUsed = true;
  }

  /** Drops the callbacks, so that the process's promises never settle, and frees its nodes. */
  end() {
    this.isAlive = false;
    this.ready = [];
    this.timers = [];
    // They stay open, because a library may keep its channel for later runs.
    for (const port of this.#ports.splice(0)) port.unref();
    for (const [queue, { number, isNode }] of [...this.queues]) {
      removeReader(number);
      if (isNode) addon.freeNode(queue);
      else addon.freeQueue(queue);
    }
  }
}

exports.Process = Process;
exports.Timer = Timer;
