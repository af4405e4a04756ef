// @ts-check
'use strict';
// Calls on semaphores and locks: their order, their time limits, and waiting for a turn.

const { setTimeout: delay } = require('node:timers/promises');
const { codeOf, timedOut } = require('./limits.js');
const { Order } = require('./order.js');
const { isLock, leaseOf, queueOf, storeOf } = require('./store.js');

/** @typedef {import('./host.js').Host} Host */
/** @typedef {import('./order.js').Place} Place */
/** @typedef {import('./store.js').Hold} Hold */
/** @typedef {import('./store.js').Store} Store */
/**
 * @template T
 * @typedef {(store: Store, signal: AbortSignal | undefined) => Promise<T>} Work
 */
/** @typedef {{ deadline: number, signal: AbortSignal | undefined, maybeDone: boolean }} Progress */

/** The codes of a call that the cluster did not answer, or whose node was reopened. */
const UNANSWERED = new Set([
  'RING_TIMEOUT',
  'RING_OUTCOME_UNKNOWN',
  'RING_CLOSED',
  'RING_CANCELLED',
]);
/** Both in milliseconds. */
const RETRY_DELAY = 20;
const PROBE_INTERVAL_MIN = 1000;

class Holds {
  #host;
  #order = new Order();

  /** @param {Host} host */
  constructor(host) {
    this.#host = host;
  }

  /**
   * @param {string} name
   * @param {number} permits
   * @param {number} timeout
   */
  create(name, permits, timeout) {
    const place = { name, kind: 'define', holder: '' };
    return this.#run(place, timeout, (store) => store.create(name, permits));
  }

  /**
   * @param {string} name
   * @param {number} timeout
   */
  destroy(name, timeout) {
    return this.#run({ name, kind: 'define', holder: '' }, timeout, (store) => store.destroy(name));
  }

  /**
   * @param {string} name
   * @param {number} timeout
   */
  read(name, timeout) {
    return this.#run({ name, kind: 'read', holder: {} }, timeout, (store) => store.read(name));
  }

  /**
   * @param {Hold} hold
   * @param {number} timeout
   * @returns {Promise<boolean>} false: there is no such semaphore
   */
  release(hold, timeout) {
    const { name, holder } = hold;
    // The release of a lock has two steps, which a later acquire must not overtake.
    const kind = isLock(hold) ? 'unlock' : 'hold';
    return this.#run({ name, kind, holder }, timeout, async (store) => {
      return (await store.release(hold)) || isLock(hold) || (await store.read(name)) !== undefined;
    });
  }

  /**
   * Waiting happens outside `member.write`, so it delays no meeting. But a turn that comes then may
   * be too late to be carried over. So only an acquire inside `member.write` counts.
   * @param {Hold} hold
   * @param {{ time: number, wait: number, timeout: number }} limits in milliseconds
   * @returns {Promise<boolean>} false: its turn did not come within `wait`
   */
  async acquire(hold, { time, wait, timeout }) {
    const place = { name: hold.name, kind: 'hold', holder: hold.holder };
    /** @type {Work<Store | undefined>} */
    const attempt = async (store, signal) =>
      (await store.acquire(hold, time, signal)) ? undefined : store;
    let end;
    for (let takenAt; (takenAt = await this.#run(place, timeout, attempt));) {
      const now = performance.now();
      end ??= now + wait;
      if (now >= end) return false;
      await this.#wait(takenAt, hold, { time, wait: Math.ceil(end - now), timeout });
    }
    return true;
  }

  /**
   * Queues until the turn has come, the time is up, or the node closes.
   * @param {Store} store
   * @param {Hold} hold
   * @param {{ time: number, wait: number, timeout: number }} limits
   */
  async #wait({ node }, hold, { time, wait, timeout }) {
    const queue = queueOf(node, hold);
    const outage = new AbortController();
    // A queued acquire outlasts any outage, but a call without a majority must fail.
    const limit = timeout === Infinity ? this.#host.timeout : timeout;
    const probe = () => queue.read({ timeout: limit }).catch((error) => outage.abort(error));
    const probes = setInterval(probe, Math.min(Math.max(limit, PROBE_INTERVAL_MIN), 60_000));
    try {
      await queue.acquireAs(hold.holder, { lease: leaseOf(time), wait, signal: outage.signal });
    } catch (error) {
      const { reason } = outage.signal;
      if (codeOf(reason) === 'RING_TIMEOUT') throw timedOut(Object(error).outcomeUnknown, reason);
      const code = codeOf(error) ?? '';
      if (code !== 'RING_TAKEN' && !UNANSWERED.has(code)) throw error;
    } finally {
      clearInterval(probes);
    }
  }

  /**
   * @template T
   * @param {Place} place
   * @param {number} timeout Infinity: the node's timeout applies
   * @param {Work<T>} work
   * @returns {Promise<T>}
   */
  #run(place, timeout, work) {
    const expiry = timeout === Infinity ? undefined : new AbortController();
    const deadline = performance.now() + (expiry ? timeout : this.#host.timeout);
    const progress = { deadline, signal: expiry?.signal, maybeDone: false };
    const done = this.#order.run(place, () => this.#attempt(place.kind === 'read', progress, work));
    if (!expiry) return done;
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => {
        reject(timedOut(progress.maybeDone));
        expiry.abort();
      }, timeout);
      done.finally(() => clearTimeout(timer)).then(resolve, reject);
    });
  }

  /**
   * Repeats `work` until the cluster answers or the deadline has passed.
   * @template T
   * @param {boolean} isRead
   * @param {Progress} progress
   * @param {Work<T>} work
   * @returns {Promise<T>}
   */
  async #attempt(isRead, progress, work) {
    const host = this.#host;
    /** @param {import('../../index.js').RingNode} node */
    const begin = (node) => {
      progress.signal?.throwIfAborted();
      progress.maybeDone = !isRead;
      return work(storeOf(node), progress.signal);
    };
    let cause;
    while (performance.now() < progress.deadline) {
      try {
        return await (isRead ? host.use(begin) : host.write(begin));
      } catch (error) {
        if (host.isStopped || !UNANSWERED.has(codeOf(error) ?? '')) throw error;
        cause = error;
      }
      await delay(RETRY_DELAY);
    }
    throw timedOut(progress.maybeDone, cause);
  }
}

exports.Holds = Holds;
