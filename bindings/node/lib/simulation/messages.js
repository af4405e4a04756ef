// @ts-check
'use strict';
// Message ports and `Atomics.waitAsync` within the test's thread. The real event loop delivers
// their messages and notifications, so a turn lasts until none is under way.

const { MessagePort } = require('node:worker_threads');
const { intercept } = require('./context.js');
const { Timer } = require('./process.js');
const { untilIdle } = require('./work.js');

/** @typedef {import('./process.js').Process} Process */
/**
 * A call of `Atomics.waitAsync`.
 * @typedef {object} Waiter
 * @property {Process} process
 * @property {Int32Array} array
 * @property {number} index
 * @property {(result: string) => void} resolve
 * @property {Timer} [timer]
 * @property {Promise<string>} [wait] its current real wait, which has no timeout
 */

/** After this many messages, a turn ends: its code may be waiting for time to pass. */
const MESSAGES_MAX = 1000;
const { notify, waitAsync } = /** @type {any} */ (Atomics);

/** The messages and notifications of one run. */
class Messages {
  /** Whether a host has a port or has sent anything. Other runs need no extra iterations. */
  isUsed = false;
  #sent = 0;
  /** @type {Process | undefined} */
  #sender;
  /** Oldest first. @type {Set<Waiter>} */
  #waiters = new Set();

  /** @param {Process} process */
  onSend(process) {
    this.isUsed = true;
    this.#sender = process;
    this.#sent++;
  }

  /**
   * Lets the event loop iterate until hosts send nothing more.
   * @param {import('./work.js').Work} work
   */
  async finish(work) {
    for (const first = this.#sent; this.#sent - first < MESSAGES_MAX;) {
      const before = this.#sent;
      // The event `close` of a port's other end takes two iterations.
      await untilIdle();
      await untilIdle();
      if (work.isBusy) await work.finish();
      if (this.#sent === before) return;
    }
    this.#sender?.postpone(() => {});
  }

  /**
   * @param {Waiter} waiter
   * @param {number} timeout
   */
  addWaiter(waiter, timeout) {
    this.#waiters.add(waiter);
    this.#wait(waiter);
    if (!Number.isFinite(timeout)) return;
    waiter.timer = new Timer(waiter.process, Math.ceil(timeout), false, () => {
      this.#removeWaiters([waiter]);
      waiter.resolve('timed-out');
    }).unref();
  }

  /** The waiters of ended processes would consume the notifications of others. */
  removeDeadWaiters() {
    const dead = [...this.#waiters].filter(({ process }) => !process.isAlive);
    if (dead.length > 0) this.#removeWaiters(dead);
  }

  /** A real wait cannot be cancelled, so all are woken and the rest wait again. */
  #removeWaiters(/** @type {Waiter[]} */ removed) {
    for (const { array, index } of this.#waiters) notify(array, index);
    for (const waiter of removed) this.#waiters.delete(waiter);
    for (const waiter of this.#waiters) this.#wait(waiter);
  }

  /** @param {Waiter} waiter */
  async #wait(waiter) {
    const { array, index } = waiter;
    const wait = (waiter.wait = waitAsync(array, index, Atomics.load(array, index)).value);
    await wait;
    if (waiter.wait !== wait || !this.#waiters.delete(waiter)) return;
    waiter.timer?.close();
    if (waiter.process.isAlive) waiter.resolve('ok');
  }
}

/** @type {Parameters<typeof intercept>[2]} */
function send({ process }, real, args) {
  process.run.messages.onSend(process);
  return real(...args);
}

intercept(MessagePort.prototype, 'postMessage', send);
intercept(MessagePort.prototype, 'close', send);
intercept(Atomics, 'notify', send);
intercept(Atomics, 'waitAsync', ({ process }, real, [array, index, expected, timeout]) => {
  if (process.run.hasEnded) return real(array, index, expected, timeout);
  const atOnce = real(array, index, expected, 0);
  if (atOnce.value === 'not-equal' || timeout <= 0) return atOnce;
  const value = new Promise((resolve) =>
    process.run.messages.addWaiter({ process, array, index, resolve }, Number(timeout)),
  );
  return { async: true, value };
});

exports.Messages = Messages;
