// @ts-check
'use strict';
// Subscriptions: anonymous procs, used as async iterators of claims.

const abort = require('./abort.js');
const { constants } = require('./addon.js');
const check = require('./check.js');
const { cancelled } = require('./error.js');
const { Proc } = require('./proc.js');
const { PROC_OPTIONS, flattenProc } = require('./rules.js');

/** @typedef {import('./calls.js').Calls} Calls */
/** @typedef {import('./claim.js').Claim} Claim */

/** @type {import('./calls.js').Operation} */
const SUBSCRIBE = { op: constants.RING_OP_SUBSCRIBE, flags: 0, read: (record) => record.text() };
/** Proc options that subscriptions do not support. */
const SHARING = ['shared', 'maxPending'];

const nothing = () => undefined;

class Subscription {
  #calls;
  #nextClaim;
  #signal;
  #end = new AbortController();
  /** @type {Promise<void> | undefined} */
  #cancelled = undefined;

  /**
   * @param {Calls} calls
   * @param {Proc} proc
   * @param {number} count
   * @param {AbortSignal | undefined} signal
   */
  constructor(calls, proc, count, signal) {
    this.#calls = calls;
    this.#nextClaim = () => Proc.poll(proc, count, this.#end.signal);
    this.#signal = signal;
    this.proc = proc;
    calls.consumers.add(this.#drop);
    if (signal?.aborted) this.#drop();
    else if (signal) abort.listen(signal, this.#drop);
  }

  /**
   * Waits for the next records, which are delivered once the previous claim has ended.
   * @returns {Promise<IteratorResult<Claim, undefined>>}
   */
  async next() {
    try {
      const value = await this.#nextClaim();
      if (value) return { done: false, value };
    } catch (error) {
      this.#drop(); // `for await` does not call `return` after an error
      throw error;
    }
    if (this.#signal?.aborted)
      throw cancelled(`subscription to "${this.proc.topic}"`, this.#signal);
    return { done: true, value: undefined };
  }

  /** Removes the subscription. @param {import('./calls.js').CallOptions} [options] */
  async cancel(options) {
    check.writeOptions('subscription.cancel', options, ['timeout', 'signal']);
    this.#end.abort();
    this.#calls.consumers.delete(this.#drop);
    if (this.#signal) abort.forget(this.#signal, this.#drop);
    return (this.#cancelled ??= this.proc.destroy(options).catch((error) => {
      if (error.code !== 'RING_NO_PROC') throw error;
    }));
  }

  /** @returns {Promise<{ done: true, value: undefined }>} */
  async return() {
    await this.#drop();
    return { done: true, value: undefined };
  }

  [Symbol.asyncIterator]() {
    return this;
  }

  [Symbol.asyncDispose]() {
    return this.#drop();
  }

  /**
   * Cancels the subscription and ignores any failure. After a failure, the subscription ends when
   * its lease expires.
   * @param {number} [timeout]
   */
  #drop = (timeout) => this.cancel({ timeout }).catch(nothing);
}

/**
 * @param {Calls} calls
 * @param {string} topic
 * @param {import('../index.js').SubscribeOptions | undefined} options
 */
async function subscribe(calls, topic, options) {
  const known = [...PROC_OPTIONS.filter((name) => !SHARING.includes(name)), 'count'];
  const { count = 1, timeout, signal, ...rules } = check.callOptions(options, known);
  check.positive('count', count);
  if (rules.deadLetter === undefined) rules.onMaxReclaims ??= 'continue';
  const more = { procs: flattenProc(topic, '', rules) };
  const name = await calls.run(SUBSCRIBE, { timeout, signal }, '', '', '', more);
  return new Subscription(calls, new Proc(calls, topic, name), count, signal);
}

exports.subscribe = subscribe;
