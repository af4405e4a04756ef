// @ts-check
'use strict';

const { randomUUID } = require('node:crypto');
const { EventEmitter } = require('node:events');
const { failure, settle, toError } = require('../shared/callbacks.js');
const { announce } = require('./events.js');
const { hostOf } = require('./kernel.js');
const { toTimeout } = require('./limits.js');
const { decode } = require('./mail.js');

/** @typedef {import('./kernel.js').NetKernel} NetKernel */
/** @typedef {import('./mail.js').From} From */
/** @typedef {import('./mail.js').Address} Address */
/** @typedef {import('./node.js').Node} Node */
/**
 * @template T
 * @typedef {import('../shared/callbacks.js').Callback<T>} Callback
 */

/** The key of a method that only this module's subclasses use. */
const TRACK = Symbol('track');

/** A named mailbox. Each message is an event with the arguments `data` and `from`. */
class GenServer extends EventEmitter {
  /** Subclasses use `_id`, `_kernel` and `_safeReply`, and may assign to them. @type {string} */
  _id = randomUUID();
  #kernel;
  #host;
  /** The name under which the server runs. @type {string | undefined} */
  #name;
  #isPaused = false;
  #calls = 0;

  /** @param {NetKernel} kernel */
  constructor(kernel) {
    super();
    this.#kernel = this._kernel = kernel;
    this.#host = hostOf(kernel);
  }

  id() {
    return this._id;
  }

  kernel() {
    return this.#kernel;
  }

  /** Whether this server has no calls in progress. */
  idle() {
    return this.#calls === 0;
  }

  /** @param {string} [name] */
  start(name) {
    const id = name ?? this._id;
    this.#host.mail.add(id, this.#receive);
    if (this.#name !== undefined) this.#host.mail.remove(this.#name);
    this._id = this.#name = id;
    this.#isPaused = false;
    return this;
  }

  stop() {
    if (this.#name !== undefined) this.#host.mail.remove(this.#name);
    this.#name = undefined;
    announce(this, 'stop');
    return this;
  }

  /** A paused server keeps its name and takes no messages. */
  pause() {
    this.#isPaused = true;
    announce(this, 'pause');
    return this;
  }

  resume() {
    this.#isPaused = false;
    announce(this, 'resume');
    return this;
  }

  /**
   * @param {Address} to
   * @param {string} event
   * @param {unknown} data
   * @param {Callback<unknown>} [callback]
   * @param {number} [timeout]
   */
  call(to, event, data, callback, timeout) {
    this[TRACK](this.#host.mail.call(to, event, data, toTimeout(timeout)), callback, 'call');
    return this;
  }

  /**
   * @param {Node[]} nodes
   * @param {string} id
   * @param {string} event
   * @param {unknown} data
   * @param {Callback<unknown[]>} [callback]
   * @param {number} [timeout]
   */
  multicall(nodes, id, event, data, callback, timeout) {
    const { mail } = this.#host;
    const calls = nodes.map((node) => mail.call({ id, node }, event, data, toTimeout(timeout)));
    this[TRACK](Promise.all(calls), callback, 'multicall');
    return this;
  }

  /**
   * @param {Address} to
   * @param {string} event
   * @param {unknown} [data]
   */
  cast(to, event, data) {
    this.#host.mail.cast(to, event, data);
    return this;
  }

  /**
   * @param {Node[]} nodes
   * @param {string} id
   * @param {string} event
   * @param {unknown} [data]
   */
  abcast(nodes, id, event, data) {
    for (const node of nodes) this.cast({ id, node }, event, data);
    return this;
  }

  /**
   * @param {From} from
   * @param {unknown} [data]
   */
  reply(from, data) {
    this.#host.mail.reply(from, data);
    return this;
  }

  /** Like `reply`, but returns false for a cast. @param {From} from @param {unknown} [data] */
  _safeReply(from, data) {
    if (from.tag) this.reply(from, data);
    return Boolean(from.tag);
  }

  /**
   * @param {Buffer | string} buffer the JSON of `{ event, data }`
   * @returns {{ event: string, data: unknown } | Error}
   */
  decodeJob(buffer) {
    try {
      return this.decodeSingleton(decode(buffer.toString()));
    } catch (error) {
      return failure('RING_INVALID', `Malformed job; ${toError(error).message}`, error);
    }
  }

  /**
   * @param {unknown} message
   * @returns {{ event: string, data: unknown } | Error}
   */
  decodeSingleton(message) {
    const { event, data } = Object(message);
    if (typeof event === 'string') return { event, data };
    return failure('RING_INVALID', "Malformed job; must be an object with a string 'event'.");
  }

  /**
   * Counts a call as under way, and passes its outcome to the callback outside the promise chain.
   * @template T
   * @param {Promise<T>} promise
   * @param {Callback<T> | undefined} callback without one, a failure is logged
   * @param {string} call
   */
  [TRACK](promise, callback, call) {
    this.#calls++;
    /** @type {Callback<T>} */
    const end = (error, result) => {
      this.#calls--;
      try {
        if (typeof callback !== 'function') {
          if (error) this.#host.warn(`${call} failed`, error);
        } else if (result === undefined) callback(error);
        else callback(error, result);
      } finally {
        if (this.#calls === 0) this.emit('idle');
      }
    };
    settle(promise, end);
  }

  /** @type {import('./mail.js').Receiver} */
  #receive = {
    accepts: (event) => !this.#isPaused && this.listenerCount(event) > 0,
    receive: (event, data, from) => void this.emit(event, data, from),
  };
}

exports.GenServer = GenServer;
exports.TRACK = TRACK;
