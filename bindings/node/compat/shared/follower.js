// @ts-check
'use strict';
// Reconnects a client when the members that it uses move to another cluster.

const { setTimeout: delay } = require('node:timers/promises');
const { JOIN_TIMEOUT, PROBE_TIMEOUT, joinFailed } = require('./probe.js');

/** Milliseconds between two checks that the client still has a connection. */
const CHECK_INTERVAL = 250;

class Follower {
  #host;
  /** The addresses that the program named. @type {Set<string>} */
  #base = new Set();
  /** @type {Set<bigint>} */
  #connected = new Set();
  #isWatching = false;

  /** @param {import('./meeting.js').Host} host */
  constructor(host) {
    this.#host = host;
  }

  /** Called for each new node. */
  attach() {
    if (!this.#isWatching) this.#watch().catch(() => {}); // rejects on close
    this.#isWatching = true;
  }

  /**
   * @param {string[]} addresses
   * @param {number} [timeout]
   */
  async meet(addresses, timeout = JOIN_TIMEOUT) {
    if (addresses.length === 0) return;
    for (const address of addresses) this.#base.add(address);
    await this.#follow(addresses, Math.max(timeout, PROBE_TIMEOUT)).catch((error) => {
      throw error.code === 'RING_TIMEOUT' ? joinFailed(addresses, error) : error;
    });
  }

  async #watch() {
    const { signal } = this.#host;
    for (;;) {
      await delay(CHECK_INTERVAL, undefined, { signal });
      const node = this.#host.node();
      if (!node || this.#connected.size > 0) continue;
      const known = new Set([...this.#base, ...node.members().map(({ address }) => address)]);
      known.delete('');
      await this.#follow([...known], PROBE_TIMEOUT).catch(() => {});
    }
  }

  /**
   * @param {string[]} addresses
   * @param {number} openTimeout
   */
  #follow(addresses, openTimeout) {
    const host = this.#host;
    return host.exclusive(async () => {
      const fresh = await host.opener.openClient(addresses, { openTimeout, signal: host.signal });
      const node = host.node();
      if (node?.clusterId() !== fresh.clusterId()) {
        const connected = (this.#connected = new Set());
        fresh.on('connect', ({ member }) => connected.add(member));
        fresh.on('disconnect', ({ member }) => connected.delete(member));
        return host.replace(async () => fresh);
      }
      await fresh.close();
      await node.join(addresses);
    });
  }
}

exports.Follower = Follower;
