// @ts-check
'use strict';
// A store for express-rate-limit. A client's window is a counter that expires.
//
// Every hit is counted in the cluster. A process cannot remember that a client is over its limit,
// because a decrement or a `limit` function may admit that client again.

const check = require('../lib/check.js');
const { Source } = require('./source.js');
const { encodeText } = require('./text.js');

/** @typedef {import('./express-rate-limit.js').Usage} Usage */

/** An increment with this expiry changes a counter that exists, and creates none. */
const PAST = new Date('2000-01-01');
/** The number of clients for which a store remembers the end of the window. */
const ENDS_MAX = 10_000;
const TIMER_MAX = 2 ** 31 - 1;

class RingStore {
  #source;
  /** @type {number | undefined} */
  #window;
  /** The end of the window of recent clients, oldest first. @type {Map<string, number>} */
  #ends = new Map();

  /**
   * @param {import('./types.js').NodeSource} source
   * @param {import('./express-rate-limit.js').RingStoreOptions} [options]
   */
  constructor(source, options) {
    this.#source = new Source(source);
    const { prefix = 'rl:' } = check.options(options, ['prefix']);
    this.prefix = check.name('prefix', prefix);
  }

  /** @param {{ windowMs: number }} options */
  init({ windowMs }) {
    this.#window = check.milliseconds('windowMs', windowMs);
  }

  /** @param {string} key @returns {Promise<Usage>} */
  async increment(key) {
    const window = this.#window;
    if (window === undefined)
      throw check.invalid('increment: the store has no window; pass it to `rateLimit` first');
    const client = String(key);
    const counter = encodeText(client);
    const counters = await this.#counters();
    const expiresAt = Date.now() + window;
    let totalHits = await counters.increment(counter, 1, { expiresAt });
    let lifetime = await counters.ttl(counter);

    if (totalHits === 1 && (!lifetime || Date.now() >= expiresAt)) {
      // A failover has delayed the hit beyond its own window, so its counter expired at once. All
      // such hits would count as the first. A `ttl` begins only when the write is applied.
      totalHits = await counters.increment(counter, 1, { ttl: window });
      lifetime = await counters.ttl(counter);
    }

    const resetTime = endOf(lifetime);
    this.#ends.delete(client);
    this.#ends.set(client, resetTime.getTime());
    if (this.#ends.size > ENDS_MAX) this.#ends.delete(String(this.#ends.keys().next().value));
    return { totalHits, resetTime };
  }

  /** @param {string} key */
  async decrement(key) {
    const client = String(key);
    const left = (this.#ends.get(client) ?? Infinity) - Date.now();
    if (left <= 0) return;

    // A decrement that waits for a failover must not add to the allowance of the next window.
    const ended = new AbortController();
    const timer = setTimeout(() => ended.abort(), Math.min(left, TIMER_MAX));
    try {
      const counters = await this.#counters();
      await counters.increment(encodeText(client), -1, { expiresAt: PAST, signal: ended.signal });
    } catch (error) {
      if (!ended.signal.aborted) throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  /** @param {string} key @returns {Promise<Usage | undefined>} */
  async get(key) {
    const counter = encodeText(String(key));
    const counters = await this.#counters();
    const [found, lifetime] = await Promise.all([counters.get(counter), counters.ttl(counter)]);
    return found && lifetime && { totalHits: Number(found.text()), resetTime: endOf(lifetime) };
  }

  /** @param {string} key */
  async resetKey(key) {
    await (await this.#counters()).delete(encodeText(String(key)));
  }

  async resetAll() {
    await (await this.#counters()).clear();
  }

  shutdown() {
    return this.#source.close();
  }

  async #counters() {
    return (await this.#source.node()).partition(this.prefix);
  }
}

/** @param {import('../index.js').Lifetime | undefined} lifetime */
function endOf(lifetime) {
  return new Date(Date.now() + (lifetime?.left ?? 0));
}

exports.RingStore = RingStore;
