// @ts-check
'use strict';
// A store for express-rate-limit. A client's window is a counter with a TTL, so that only the
// shard's clock times it.
//
// Every hit is counted in the cluster. A process cannot remember that a client is over its limit,
// because a decrement or a `limit` function may admit that client again.
//
// Limiters with the same prefix would share their counters, and nothing else identifies a limiter
// in all processes. So a second one is refused, unless it replaces the first, as after a reload.

const check = require('../lib/check.js');
const { numberOf, relativeExpiry } = require('./lifetime.js');
const { Source } = require('./source.js');
const { encodeText } = require('./text.js');
const { Unnamed } = require('./unnamed.js');

/** @typedef {import('./express-rate-limit.js').Usage} Usage */

/** An increment with this expiry changes a counter that exists, and creates none. */
const PAST = new Date('2000-01-01');
/** The number of clients for which a store remembers the end of the window. */
const ENDS_MAX = 10_000;
const TIMER_MAX = 2 ** 31 - 1;
const NO_WINDOW = 'increment: the store has no window; pass it to `rateLimit` first';
const REMEDY = 'give each limiter its own `prefix`';

/** @type {Unnamed<RingStore>} */
const unnamed = new Unnamed();
/**
 * For each node and prefix, the newest store that has counted a hit.
 * @type {WeakMap<object, Map<string, RingStore>>}
 */
const newest = new WeakMap();
let stores = 0;

class RingStore {
  #source;
  #number = ++stores;
  /** @type {number | undefined} */
  #window;
  /** The middleware only logs an error of `init`, so each hit repeats it. @type {unknown} */
  #failure;
  /** The end of the window of recent clients, oldest first. @type {Map<string, number>} */
  #ends = new Map();

  /**
   * @param {import('./types.js').NodeSource} source
   * @param {import('./express-rate-limit.js').RingStoreOptions} [options]
   */
  constructor(source, options) {
    this.#source = new Source(source);
    const { prefix } = check.options(options, ['prefix']);
    this.prefix = prefix === undefined ? 'rl:' : check.name('prefix', prefix);
    // The middleware only logs an error of `init`, so the constructor must refuse.
    if (prefix === undefined && unnamed.add(source, this).length > 1)
      throw check.invalid(`prefix: two limiters without one would share their counters; ${REMEDY}`);
  }

  /** @param {{ windowMs: number | string }} options */
  init({ windowMs }) {
    const window = numberOf(windowMs);
    const isValid = window > 0;
    this.#window = isValid ? window : undefined;
    if (!isValid)
      throw (this.#failure = check.wrong('windowMs', 'a number of milliseconds above 0', windowMs));
  }

  /** @param {string} key @returns {Promise<Usage>} */
  async increment(key) {
    const window = this.#window;
    if (window === undefined) throw this.#failure ?? check.invalid(NO_WINDOW);
    const client = String(key);
    const counter = encodeText(client);
    const node = await this.#source.node();
    this.#refuseSharing(node);
    const counters = node.partition(this.prefix);
    const totalHits = await counters.increment(counter, 1, relativeExpiry(window));
    const resetTime = endOf(await counters.ttl(counter));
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

  /**
   * Throws if a newer store with another window uses the same counters, which it therefore has not
   * replaced. One with the same window may be this limiter again, as in each bundle of a route.
   * @param {object} node
   */
  #refuseSharing(node) {
    const byPrefix = newest.get(node) ?? new Map();
    const other = byPrefix.get(this.prefix);
    if (other === this) return;
    if (!other || other.#number < this.#number) {
      newest.set(node, byPrefix.set(this.prefix, this));
      return;
    }
    if (other.#window === this.#window) return;
    throw check.invalid(`prefix: another limiter uses the counters in "${this.prefix}"; ${REMEDY}`);
  }
}

/** @param {import('../index.js').Lifetime | undefined} lifetime */
function endOf(lifetime) {
  return new Date(Date.now() + (lifetime?.left ?? 0));
}

exports.RingStore = RingStore;
