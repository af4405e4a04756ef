'use strict';
// A store for express-rate-limit. A client's window is a counter that expires.

/** @typedef {import('express-rate-limit').ClientRateLimitInfo} Usage */
/** @typedef {import('express-rate-limit').Store} Store */

/** @implements {Store} */
class RateStore {
  #counters;
  #limit;
  #window = 0;
  /**
   * The clients that are over the limit, until their windows end. Without this memory, each refused
   * request would be a replicated write, and a flood of them would load the whole cluster.
   * @type {Map<string, Usage>}
   */
  #refused = new Map();

  /**
   * @param {import('libring').Partition} counters
   * @param {number} limit the middleware's `limit`
   */
  constructor(counters, limit) {
    this.#counters = counters;
    this.#limit = limit;
  }

  /** @param {{ windowMs: number }} options */
  init({ windowMs }) {
    this.#window = windowMs;
  }

  /**
   * @param {string} client
   * @returns {Promise<Usage>}
   */
  async increment(client) {
    const refusal = this.#refused.get(client);
    if (refusal) return refusal;

    // The expiry applies only if the increment creates the counter.
    const expiresAt = Date.now() + this.#window;
    const totalHits = await this.#counters.increment(client, 1, { expiresAt });
    const lifetime = await this.#counters.ttl(client);
    const left = lifetime?.left ?? 0;
    const usage = { totalHits, resetTime: new Date(Date.now() + left) };

    if (totalHits > this.#limit) {
      this.#refused.set(client, usage);
      setTimeout(() => this.#refused.delete(client), left).unref();
    }
    return usage;
  }

  /** @param {string} client */
  async decrement(client) {
    // If the window has ended meanwhile, this creates a counter that expires at once.
    await this.#counters.increment(client, -1, { expiresAt: Date.now() });
  }

  /**
   * Other processes that have refused the client continue to do so until its window ends.
   * @param {string} client
   */
  async resetKey(client) {
    this.#refused.delete(client);
    await this.#counters.delete(client);
  }
}

module.exports = { RateStore };
