// @ts-check
'use strict';
// The node of an adapter, from a node, a promise of one, or the options of `open`.

const addon = require('../lib/addon.js');
const check = require('../lib/check.js');
const { RingError } = require('../lib/error.js');
const { borrow, isOutdated, keyOf } = require('../lib/once.js');
const { warn } = require('../lib/warn.js');
const { followServing } = require('./serving.js');

const { RING_CLOSED, RING_TIMEOUT } = addon.constants;

/** @typedef {import('../index.js').RingNode} RingNode */
/** @typedef {import('../index.js').Options} Options */

/** The default `timeout` of a node. */
const TIMEOUT = 10_000;
const RETRY_PAUSE_FIRST = 250;
const RETRY_PAUSE_MAX = 30_000;

/**
 * Options are opened at the first call of `node`, again after a failed open, and for a client also
 * after its cluster was replaced. All sources with the same options share one node, which is also
 * that of `openOnce`.
 *
 * Peers and probes need a member with a port even while its machine gets no request. So it also
 * opens when the process begins to serve, and until that succeeds. An open keeps the process alive,
 * so the end of serving cancels one that no call has requested.
 */
class Source {
  /** @type {Options | undefined} */
  #options;
  /** @type {RingNode | undefined} */
  #node;
  /** The rejection of a given promise, or the result of `close`. @type {unknown} */
  #failure;
  /** Set while the options are opening or open. @type {(() => Promise<void>) | undefined} */
  #release;
  /** The releases of outdated clients. @type {Promise<unknown> | undefined} */
  #retired;
  /** @type {Promise<void> | undefined} */
  #closed;
  /** The calls of `node` that wait, each for at most the timeout. @type {Set<Waiter>} */
  #waiters = new Set();
  /** Set while the options follow the process's servers. @type {(() => void) | undefined} */
  #unfollow;
  #isServing = false;
  #hasCalls = false;
  /** @type {NodeJS.Timeout | undefined} */
  #retry;
  #retryPause = RETRY_PAUSE_FIRST;

  /**
   * Throws a `TypeError` for an invalid source or option.
   * @param {import('./types.js').NodeSource} source
   */
  constructor(source) {
    const given = /** @type {any} */ (source);
    if (isNode(given)) {
      this.#node = given;
    } else if (typeof given?.then === 'function') {
      Promise.resolve(given)
        .then((node) => {
          if (!isNode(node)) throw check.wrong('source', 'a promise of a node', node);
          this.#resolve(node);
        })
        .catch((error) => this.#reject((this.#failure ??= error ?? new Error('the open failed'))));
    } else if (typeof given === 'object' && given !== null && !Array.isArray(given)) {
      if (isNode(given.client))
        throw check.invalid('source: pass the node as the first argument, not as `client`');
      // A handle would pass for options with a `name`, and a new cluster would be opened.
      if (typeof given.compareAndSet === 'function')
        throw check.invalid('source: pass the node, not a partition; `prefix` names the partition');
      keyOf(given); // validates the options
      this.#options = { ...given };
      if ((given.listen || given.metrics) && !given.client)
        this.#unfollow = followServing((isServing) => this.#onServing(isServing));
    } else {
      throw check.wrong('source', 'a node, a promise of one, or the options of `open`', given);
    }
  }

  /**
   * Returns the node. Rejects if its open fails, if it is not open within the timeout, or after
   * `close`. An open continues after a timeout.
   * @returns {Promise<RingNode>}
   */
  async node() {
    if (this.#failure) throw this.#failure;
    this.#hasCalls = true;
    if (this.#node && this.#options && isOutdated(this.#node, this.#options))
      this.#reopen(this.#options);
    if (this.#node) return this.#node;
    if (this.#options && !this.#release) this.#open(this.#options);

    const timeout = this.#options?.timeout ?? TIMEOUT;
    return new Promise((resolve, reject) => {
      const expire = () => {
        this.#waiters.delete(waiter);
        reject(new RingError(RING_TIMEOUT, `the node is still opening after ${timeout} ms`));
      };
      const waiter = { resolve, reject, timer: setTimeout(expire, Math.min(timeout, 2 ** 31 - 1)) };
      this.#waiters.add(waiter);
    });
  }

  /** Whether `node` has returned this node, and no longer does. @param {RingNode} node */
  hasRetired(node) {
    return node !== this.#node;
  }

  /**
   * Ends this source. Closes the node only if it came from options and has no other user.
   * @returns {Promise<void>}
   */
  close() {
    this.#failure = new RingError(RING_CLOSED, 'the adapter is closed; nothing happened');
    this.#reject(this.#failure);
    this.#unfollow?.();
    clearTimeout(this.#retry);
    return (this.#closed ??= Promise.all([this.#release?.(), this.#retired]).then(() => {}));
  }

  /** @param {boolean} isServing */
  #onServing(isServing) {
    this.#isServing = isServing;
    clearTimeout(this.#retry);
    if (this.#node || !this.#options) return;
    const release = this.#release;
    if (isServing && !release) {
      this.#open(this.#options);
    } else if (!isServing && release && !this.#hasCalls) {
      this.#release = undefined;
      this.#retired = Promise.allSettled([release(), this.#retired]);
    }
  }

  /** @param {any} error */
  #retryLater(error) {
    warn(`the node did not open; next attempt in ${this.#retryPause} ms: ${error?.message}`);
    this.#retry = setTimeout(() => this.#onServing(true), this.#retryPause).unref();
    this.#retryPause = Math.min(2 * this.#retryPause, RETRY_PAUSE_MAX);
  }

  /** Calls in flight on the old client may still time out. @param {Options} options */
  #reopen(options) {
    const release = this.#release;
    this.#node = undefined;
    this.#open(options); // first, or it would wait until the old client has closed
    this.#retired = Promise.allSettled([release?.(), this.#retired]);
  }

  /** @param {Options} options */
  #open(options) {
    const { opened, release } = borrow(options);
    this.#release = release;
    opened.then(
      (node) => this.#release === release && this.#resolve(/** @type {any} */ (node)),
      (error) => {
        if (this.#release !== release) return; // cancelled
        this.#release = undefined;
        this.#reject(error);
        clearTimeout(this.#retry);
        if (this.#isServing && !this.#failure && !options.signal?.aborted) this.#retryLater(error);
      },
    );
  }

  /** @param {RingNode} node */
  #resolve(node) {
    this.#node = node;
    for (const { resolve } of this.#takeWaiters()) resolve(node);
  }

  /** @param {unknown} error */
  #reject(error) {
    for (const { reject } of this.#takeWaiters()) reject(error);
  }

  #takeWaiters() {
    const waiters = [...this.#waiters];
    this.#waiters.clear();
    for (const { timer } of waiters) clearTimeout(timer);
    return waiters;
  }
}

/**
 * @typedef {object} Waiter
 * @property {(node: RingNode) => void} resolve
 * @property {(error: unknown) => void} reject
 * @property {NodeJS.Timeout} timer
 */

/** `instanceof` would refuse a node from before a reload of this package. @param {any} value */
function isNode(value) {
  return typeof value?.partition === 'function' && typeof value.topic === 'function';
}

exports.Source = Source;
exports.isNode = isNode;
