// @ts-check
'use strict';
// Delivery of messages: every request is answered or fails, however long its handler takes.
//
// libring itself resends a request to the next owner when a connection is lost. The courier adds
// two things: it resends a request when the sending or the handling node closes, and it fails a
// request whose target stays unreachable.

const { setTimeout: delay } = require('node:timers/promises');
const { failure, toError } = require('./callbacks.js');
const { discard, pack, send, unpack } = require('./messages.js');

/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {import('../../index.js').RingError} RingError */
/** @typedef {import('../../index.js').RequestOptions} RequestOptions */
/** @typedef {import('../../index.js').PendingResponse} PendingResponse */
/** @typedef {import('./messages.js').Packed} Packed */
/** @typedef {(error: Error | null, result?: unknown) => void} Callback */
/**
 * The destination of a message.
 * @typedef {object} Target
 * @property {string} name used in error messages
 * @property {() => string | undefined} locate returns the target's location, or undefined while
 *   that is unknown. Targets with the same location share one reachability check
 * @property {(node: RingNode, timeout: number) => boolean | Promise<boolean>} isReachable
 * @property {(node: RingNode, body: string, options: RequestOptions) => PendingResponse} request
 * @property {(node: RingNode, body: string) => Promise<void>} [fire] used for one-way messages
 */
/**
 * The pending requests to one location. They share one abort signal, because creating a signal is
 * expensive.
 * @typedef {object} Watch
 * @property {RingNode} node
 * @property {Target} target
 * @property {string} location
 * @property {AbortController} controller
 * @property {number} pending
 * @property {number} reachedAt
 * @property {boolean} isProbing
 */
/** @typedef {{ node: RingNode | undefined, watch: Watch | undefined }} Attempt */

/** The `handlerCode` of a request if the handling node closed before it answered. */
const DROPPED = 0xfffffffd;
/**
 * Milliseconds between two reachability checks of a target, and between two attempts of a request.
 */
const [CHECK_INTERVAL, RETRY_DELAY] = [500, 50];
/** The abort reason when a target has moved to another member, or no member serves it. */
const RELOCATED = Symbol('relocated');

class Courier {
  #member;
  #timeout;
  /** By location. @type {Map<string, Watch>} */
  #watches = new Map();
  /** @type {NodeJS.Timeout | undefined} */
  #timer;

  /**
   * @param {import('./member.js').Member} member
   * @param {number} [timeout] milliseconds for which a target may be unreachable
   */
  constructor(member, timeout = 10_000) {
    this.#member = member;
    this.#timeout = timeout;
  }

  /**
   * Sends a message. The callback gets the reply, or an error and `null`.
   * @param {Target} target
   * @param {unknown} message
   * @param {Callback} callback
   */
  send(target, message, callback) {
    this.#deliver(target, message).then(
      (reply) => process.nextTick(callback, null, reply),
      (thrown) => refuse(message, toError(thrown), callback),
    );
  }

  /**
   * @param {Target} target
   * @param {unknown} message
   * @returns {Promise<unknown>}
   */
  async #deliver(target, message) {
    const packed = pack(message);
    let outcomeUnknown = false;
    for (let waited = 0; ; waited += RETRY_DELAY) {
      /** @type {Attempt} */
      const attempt = { node: undefined, watch: undefined };
      try {
        const response = await this.#member.use((node) => this.#try(node, target, packed, attempt));
        if (attempt.watch) attempt.watch.reachedAt = performance.now();
        return response ? unpack(response) : undefined;
      } catch (thrown) {
        const error = /** @type {RingError} */ (thrown);
        outcomeUnknown ||= error.outcomeUnknown === true || error.handlerCode === DROPPED;
        const hasMoved = thrown === RELOCATED || this.#hasMoved(error, attempt.node);
        const hasOpenedStreams = attempt.watch !== undefined && packed.streams.length > 0;
        if (!hasMoved || hasOpenedStreams || waited >= this.#timeout) {
          const final = this.#explain(thrown, target, hasMoved && !hasOpenedStreams);
          throw outcomeUnknown ? withUnknownOutcome(final) : final;
        }
      } finally {
        if (attempt.watch) attempt.watch.pending--;
      }
      await delay(RETRY_DELAY);
    }
  }

  /**
   * @param {RingNode} node
   * @param {Target} target
   * @param {Packed} packed
   * @param {Attempt} attempt receives the node and the watch that this attempt uses
   * @returns {Promise<import('../../index.js').Message | void>}
   */
  #try(node, target, packed, attempt) {
    attempt.node = node;
    const location = target.locate();
    if (location === undefined) return Promise.reject(RELOCATED);
    if (target.fire && packed.streams.length === 0) return target.fire(node, packed.body);
    attempt.watch = this.#watch(node, target, location);
    const { signal } = attempt.watch.controller;
    return send(packed, signal, (body, options) => target.request(node, body, options));
  }

  /**
   * Whether a request failed only because the sending or the handling node closed or reopened.
   * @param {RingError} error
   * @param {RingNode | undefined} node the node that sent the request
   */
  #hasMoved({ name, code, handlerCode, cause }, node) {
    if (code === 'RING_HANDLER_ERROR') return handlerCode === DROPPED;
    if (code === 'RING_NO_HANDLER' || cause === RELOCATED) return true;
    // The request has no deadline, so this code means that a resent request reached a node that was
    // not serving.
    if (code === 'RING_OUTCOME_UNKNOWN' && name !== 'AbortError') return true;
    return node !== undefined && node !== this.#member.node;
  }

  /**
   * @param {unknown} thrown the failure of the last attempt
   * @param {Target} target
   * @param {boolean} isOverdue
   * @returns {Error}
   */
  #explain(thrown, target, isOverdue) {
    const { name, cause, handlerCode } = Object(thrown);
    if (!isOverdue && (cause === RELOCATED || handlerCode === DROPPED))
      return failure('RING_RESET', `${target.name} left before it answered`);
    if (!isOverdue && name !== 'AbortError') return toError(thrown);
    return failure('RING_TIMEOUT', `${target.name} was not reachable for ${this.#timeout} ms`);
  }

  /**
   * @param {RingNode} node
   * @param {Target} target
   * @param {string} location
   * @returns {Watch}
   */
  #watch(node, target, location) {
    let watch = this.#watches.get(location);
    if (watch?.node !== node) {
      const [controller, reachedAt] = [new AbortController(), performance.now()];
      watch = { node, target, location, controller, pending: 0, reachedAt, isProbing: false };
      this.#watches.set(location, watch);
      this.#timer ??= setInterval(() => this.#checkAll(), CHECK_INTERVAL).unref();
    }
    watch.pending++;
    return watch;
  }

  #checkAll() {
    for (const watch of this.#watches.values()) {
      const isOver = watch.pending === 0 || watch.node !== this.#member.node;
      if (isOver) this.#watches.delete(watch.location);
      else if (!watch.isProbing) void this.#check(watch);
    }
    if (this.#watches.size > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  /** @param {Watch} watch */
  async #check(watch) {
    const { node, target, location } = watch;
    const silence = () => performance.now() - watch.reachedAt;
    if (target.locate() !== location) return this.#abort(watch, RELOCATED);
    if (silence() < CHECK_INTERVAL) return;
    watch.isProbing = true;
    const timeout = Math.max(this.#timeout - silence(), 2 * CHECK_INTERVAL);
    const isReachable = await target.isReachable(node, timeout);
    watch.isProbing = false;
    if (isReachable) watch.reachedAt = performance.now();
    else if (silence() >= this.#timeout) this.#abort(watch, 'unreachable');
  }

  /**
   * @param {Watch} watch
   * @param {unknown} reason
   */
  #abort(watch, reason) {
    if (this.#watches.get(watch.location) === watch) this.#watches.delete(watch.location);
    watch.controller.abort(reason);
  }
}

/**
 * Returns a copy of the error with `outcomeUnknown` set. It must be a copy, because all calls of a
 * closed member share one error object.
 * @param {Error & { code?: import('../../index.js').ErrorCode }} error
 * @returns {Error}
 */
function withUnknownOutcome(error) {
  const copy = failure(error.code ?? 'RING_OUTCOME_UNKNOWN', error.message, error);
  return Object.assign(copy, { outcomeUnknown: true });
}

/**
 * Fails a request: destroys its streams and calls back.
 * @param {unknown} message
 * @param {Error} error
 * @param {Callback} callback
 */
function refuse(message, error, callback) {
  process.nextTick(discard, message, error);
  process.nextTick(callback, error, null);
}

module.exports = { Courier, refuse };
