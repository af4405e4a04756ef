// @ts-check
'use strict';
// Calls on semaphores and locks: their order, their timeouts, and waiting for a grant. A *hold* is
// one holder's lease on a permit or a lock.

const { setTimeout: delay } = require('node:timers/promises');
const { failure } = require('../shared/callbacks.js');
const { codeOf, timedOut } = require('./limits.js');
const { Order } = require('./order.js');
const { LEASE_MIN, isLock, leaseOf, queueOf, storeOf } = require('./store.js');

/** @typedef {import('./host.js').Host} Host */
/** @typedef {import('./order.js').Place} Place */
/** @typedef {import('./store.js').Hold} Hold */
/** @typedef {import('./store.js').Store} Store */
/**
 * @template T
 * @typedef {(store: Store, signal: AbortSignal | undefined) => Promise<T>} Work
 */
/**
 * In milliseconds: `time` is the duration of the hold, `wait` the longest wait for a grant, and
 * `timeout` the longest wait for a response from the cluster.
 * @typedef {{ time: number, wait: number, timeout: number }} Limits
 */
/**
 * @typedef {{ deadline: number, signal?: AbortSignal, maybeDone: boolean, lease: number }} Progress
 */

/** The error codes of a call that got no response, or whose node was replaced. */
const UNANSWERED = new Set([
  'RING_TIMEOUT',
  'RING_OUTCOME_UNKNOWN',
  'RING_CLOSED',
  'RING_CANCELLED',
]);
/** The next two constants are in milliseconds. */
const RETRY_DELAY = 20;
const PROBE_INTERVAL_MIN = 1000;

class Holds {
  #host;
  #order = new Order();
  /** The number of calls that have timed out. */
  #timeouts = 0;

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
    // Releasing a lock takes two steps, and a later acquire must wait for both.
    const kind = isLock(hold) ? 'unlock' : 'hold';
    return this.#run({ name, kind, holder }, timeout, (store) => store.release(hold));
  }

  /**
   * Acquires a permit or a lock. The wait happens outside `member.write`, so a second acquire
   * confirms its grant, which may have come after the cluster's fence (`shared/rank.js`).
   * @param {Hold} hold
   * @param {Limits} limits
   * @returns {Promise<boolean>} false if there was no grant within `wait`
   */
  acquire(hold, limits) {
    const first = this.#try(hold, limits);
    return first.then((isHeld) => isHeld || this.#persist(hold, limits));
  }

  /**
   * @param {Hold} hold
   * @param {Limits} limits
   */
  #try(hold, { time, timeout }) {
    const place = { name: hold.name, kind: 'hold', holder: hold.holder };
    /** @type {Work<boolean>} */
    const work = (store, signal) => store.acquire(hold, time, signal);
    return this.#run(place, timeout, work, Math.max(time, LEASE_MIN));
  }

  /**
   * @param {Hold} hold
   * @param {Limits} limits
   */
  async #persist(hold, limits) {
    const end = performance.now() + limits.wait;
    for (let wait = limits.wait; wait > 0; wait = Math.ceil(end - performance.now())) {
      const { node } = this.#host;
      const isGranted = node !== undefined && (await this.#wait(node, hold, { ...limits, wait }));
      const isHeld = await this.#try(hold, limits).catch((error) => {
        const isOpen = isGranted && UNANSWERED.has(codeOf(error) ?? '');
        throw isOpen ? failure(error.code, error.message, { outcomeUnknown: true }) : error;
      });
      if (isHeld) return true;
    }
    return false;
  }

  /**
   * Waits in the queue until the grant arrives, `wait` has passed, or the node closes.
   * @param {import('../../index.js').RingNode} node
   * @param {Hold} hold
   * @param {Limits} limits
   * @returns {Promise<boolean>} whether the hold was granted
   */
  async #wait(node, hold, { time, wait, timeout }) {
    const queue = queueOf(node, hold);
    const outage = new AbortController();
    // A queued acquire would wait through any outage, but this call must fail if the cluster loses
    // its majority. Periodic reads detect that loss.
    const limit = timeout === Infinity ? this.#host.timeout : timeout;
    const probe = () => queue.read({ timeout: limit }).catch((error) => outage.abort(error));
    const probes = setInterval(probe, Math.min(Math.max(limit, PROBE_INTERVAL_MIN), 60_000));
    try {
      await queue.acquireAs(hold.holder, { lease: leaseOf(time), wait, signal: outage.signal });
      return true;
    } catch (error) {
      const { reason } = outage.signal;
      if (codeOf(reason) === 'RING_TIMEOUT') throw timedOut(Object(error).outcomeUnknown, reason);
      const code = codeOf(error) ?? '';
      if (code !== 'RING_TAKEN' && !UNANSWERED.has(code)) throw error;
      return false;
    } finally {
      clearInterval(probes);
    }
  }

  /**
   * @template T
   * @param {Place} place
   * @param {number} timeout Infinity: the node's timeout applies
   * @param {Work<T>} work
   * @param {number} [lease] the milliseconds for which a result of true is valid
   * @returns {Promise<T>}
   */
  #run(place, timeout, work, lease = Infinity) {
    const expiry = timeout === Infinity ? undefined : new AbortController();
    const deadline = performance.now() + (expiry ? timeout : this.#host.timeout);
    const progress = { deadline, signal: expiry?.signal, maybeDone: false, lease };
    const done = this.#attempt(place, progress, work);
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
   * Runs `work` after the earlier calls that it must follow, and repeats it until the cluster
   * answers or the deadline passes.
   * @template T
   * @param {Place} place
   * @param {Progress} progress
   * @param {Work<T>} work
   * @returns {Promise<T>}
   */
  async #attempt(place, progress, work) {
    const host = this.#host;
    const isRead = place.kind === 'read';
    let began = 0;
    /** @param {import('../../index.js').RingNode} node */
    const begin = (node) => {
      began = performance.now();
      progress.signal?.throwIfAborted();
      progress.maybeDone = !isRead;
      return work(storeOf(node), progress.signal);
    };
    const timeouts = this.#timeouts;
    const turn = this.#order.enter(place);
    if (turn) await turn;
    // Waiting for earlier calls may use up the deadline. This call still gets one attempt, unless
    // another call has timed out meanwhile.
    const mayStart = timeouts === this.#timeouts;
    try {
      let cause;
      for (let isDue = mayStart; isDue || performance.now() < progress.deadline; isDue = false) {
        try {
          const result = await (isRead ? host.read(begin) : host.write(begin));
          // After a grant that has outlasted its lease, another holder may have the permit.
          if (result !== true || performance.now() - began < progress.lease) return result;
        } catch (error) {
          if (host.isStopped || !UNANSWERED.has(codeOf(error) ?? '')) throw error;
          cause = error;
        }
        await delay(RETRY_DELAY);
      }
      this.#timeouts++;
      throw timedOut(progress.maybeDone, cause);
    } finally {
      this.#order.leave(place);
    }
  }
}

exports.Holds = Holds;
