// @ts-check
'use strict';
// Queues a module's calls, in order, while its node cannot accept them.

const { failure } = require('./callbacks.js');

/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {'use' | 'read' | 'write'} Access */
/**
 * @typedef {object} Waiting
 * @property {Access} access
 * @property {(node: RingNode) => void} run
 * @property {(error: Error) => void} reject
 * @property {NodeJS.Timeout | undefined} timer
 */

const WAITING_MAX = 65_536;
/** The longest delay of a Node.js timer. */
const TIMER_MAX = 2 ** 31 - 1;

class Gate {
  #admit;
  #timeout;
  /** @type {Set<Waiting>} */
  #waiting = new Set();
  /** @type {Error | undefined} */
  #closed;

  /**
   * @param {(access: Access) => RingNode | undefined} admit returns the node if a call may run now
   * @param {number} timeout milliseconds that a call waits at most
   */
  constructor(admit, timeout) {
    this.#admit = admit;
    this.#timeout = timeout;
  }

  /**
   * @template T
   * @param {(node: RingNode) => T | Promise<T>} call
   * @param {Access} access
   * @returns {Promise<T>}
   */
  pass(call, access) {
    if (this.#closed) return Promise.reject(this.#closed);
    const node = this.#waiting.size === 0 ? this.#admit(access) : undefined;
    if (node) return attempt(call, node);
    if (this.#waiting.size >= WAITING_MAX) {
      const text = `${WAITING_MAX} calls are waiting for the node: retry later`;
      return Promise.reject(failure('RING_AGAIN', text));
    }
    return new Promise((resolve, reject) => {
      const expire = () => this.#expire(waiting);
      /** @type {Waiting} */
      const waiting = {
        access,
        run: (node) => resolve(attempt(call, node)),
        reject,
        timer: this.#timeout > TIMER_MAX ? undefined : setTimeout(expire, this.#timeout),
      };
      this.#waiting.add(waiting);
    });
  }

  /** Runs the waiting calls, up to the first that is not admitted. */
  flush() {
    for (const waiting of this.#waiting) {
      const node = this.#admit(waiting.access);
      if (!node) return;
      this.#waiting.delete(waiting);
      clearTimeout(waiting.timer);
      waiting.run(node);
    }
  }

  /** Fails the waiting calls and all later ones. @param {Error} error */
  close(error) {
    this.#closed ??= error;
    for (const { reject, timer } of this.#waiting) {
      clearTimeout(timer);
      reject(error);
    }
    this.#waiting.clear();
  }

  /** @param {Waiting} waiting */
  #expire(waiting) {
    this.#waiting.delete(waiting);
    const text =
      `the call did not start within ${this.#timeout} ms: the node has not joined its cluster, ` +
      'or the cluster has no majority. Check that the other members are running';
    waiting.reject(failure('RING_TIMEOUT', text));
    this.flush();
  }
}

/**
 * @template T
 * @param {(node: RingNode) => T | Promise<T>} call
 * @param {RingNode} node
 * @returns {Promise<T>}
 */
function attempt(call, node) {
  try {
    return Promise.resolve(call(node));
  } catch (error) {
    return Promise.reject(error);
  }
}

exports.Gate = Gate;
