// @ts-check
'use strict';
// Request handlers of a node.

const { isDeepStrictEqual } = require('node:util');
const addon = require('./addon.js');
const { Answer } = require('./answer.js');
const { Call } = require('./calls.js');
const check = require('./check.js');
const { fromJson } = require('./decode.js');
const { safely } = require('./dispatch.js');
const { RingError } = require('./error.js');
const { Incoming } = require('./incoming.js');
const { BODY } = require('./message.js');

const { RING_OP_DRAIN, RING_OP_HANDLE, RING_REST, RING_CONFLICT } = addon.constants;

const DRAIN = { op: RING_OP_DRAIN, flags: 0, read: () => {} };
/** The longest delay that `setTimeout` accepts. */
const TIMER_MAX = 2 ** 31 - 1;

/** @typedef {import('./calls.js').Calls} Calls */
/** @typedef {import('./record.js').Record} Record */
/** @typedef {(request: Incoming, response: Answer) => unknown} Handler */
/** @typedef {{ [field: string]: unknown }} Pattern */
/**
 * A handler with its route or pattern.
 * @typedef {{ selector: string | Pattern, handler: Handler }} Entry
 */

/**
 * Whether a message has all fields of a pattern.
 * @param {Pattern} pattern
 * @param {(field: string) => unknown} valueOf
 * @returns {boolean}
 */
function matches(pattern, valueOf) {
  return Object.entries(pattern).every(([field, expected]) => {
    const value = valueOf(field);
    if (expected instanceof RegExp)
      return typeof value === 'string' && value.search(expected) !== -1;
    if (typeof expected !== 'object' || expected === null) return value === expected;
    if (typeof value !== 'object' || value === null) return false;
    return matches(/** @type {Pattern} */ (expected), fieldOf(value));
  });
}

/**
 * @param {object} value
 * @returns {(field: string) => unknown}
 */
function fieldOf(value) {
  return (field) => (Object.hasOwn(value, field) ? /** @type {any} */ (value)[field] : undefined);
}

/**
 * Returns a lookup of a request's fields. It tries the body first, if that is a JSON object, and
 * then the headers.
 * @param {Incoming} request
 * @returns {(field: string) => unknown}
 */
function fieldsOf(request) {
  let body = {};
  try {
    const value = fromJson(request.body.toString());
    if (typeof value === 'object' && value !== null) body = value;
  } catch {
    // The body is not JSON, but the headers may match.
  }
  const [inBody, inHeaders] = [fieldOf(body), fieldOf(request.headers)];
  return (field) => inBody(field) ?? inHeaders(field);
}

class Handlers {
  #node;
  #calls;
  /** In the order in which they were added. @type {Entry[]} */
  #entries = [];
  /** The fallback for requests that match no entry. @type {Handler | undefined} */
  #rest = undefined;
  /**
   * The id of the library's handler for each route; '' stands for all other routes.
   * @type {Map<string, bigint>}
   */
  #routes = new Map();
  /** Requests that await a response. @type {Map<bigint, Incoming>} */
  #open = new Map();
  /** Called when no request awaits a response any more. */
  #onIdle = () => {};

  /**
   * @param {import('./node.js').RingNode} node
   * @param {Calls} calls
   */
  constructor(node, calls) {
    this.#node = node;
    this.#calls = calls;
  }

  /**
   * @param {string | Pattern | undefined} selector undefined for the fallback handler
   * @param {Handler} handler
   */
  add(selector, handler) {
    check.callable('handler', handler);
    if (selector === undefined) {
      if (this.#rest)
        throw new RingError(RING_CONFLICT, 'already registered', 'handler of all other routes');
      this.#begin('');
      this.#rest = handler;
      return;
    }
    const isPattern = typeof selector === 'object' && selector !== null;
    this.#begin(isPattern ? '' : check.name('route', selector), !isPattern);
    this.#entries.push({ selector, handler });
  }

  /**
   * @param {string | Pattern | undefined} selector the route or pattern that was passed to `add`
   * @returns {boolean} whether the handler existed
   */
  remove(selector) {
    if (selector === undefined) {
      if (!this.#rest) return false;
      this.#rest = undefined;
    } else {
      const place = this.#entries.findIndex((entry) => isDeepStrictEqual(entry.selector, selector));
      if (place < 0) return false;
      this.#entries.splice(place, 1);
    }
    const isNeeded = this.#rest || this.#entries.some((one) => typeof one.selector !== 'string');
    const route = typeof selector === 'string' ? selector : isNeeded ? undefined : '';
    const id = route === undefined ? undefined : this.#routes.get(route);
    if (route === undefined || id === undefined) return true;
    this.#routes.delete(route);
    addon.cancel(this.#calls.queue, id);
    return true;
  }

  /**
   * @param {string} route
   * @param {boolean} [isAlone] whether a second handler for the route is a conflict
   */
  #begin(route, isAlone = false) {
    if (this.#routes.has(route) && !isAlone) return;
    // The operation ends when it is cancelled or the node closes, so its result is ignored.
    const forget = () => {};
    const flags = route === '' ? RING_REST : 0;
    const call = new Call(forget, forget, { op: RING_OP_HANDLE, flags, read: forget }, false);
    this.#routes.set(
      route,
      this.#calls.begin(call, undefined, undefined, undefined, undefined, { route }),
    );
  }

  /** Whether a request awaits a response. */
  get isBusy() {
    return this.#open.size > 0;
  }

  /**
   * Passes new requests on to other members, and waits until the running handlers have responded.
   * @param {number} timeout milliseconds
   */
  async drain(timeout) {
    this.#calls.ask(DRAIN);
    /** @type {NodeJS.Timeout | undefined} */
    let timer;
    await new Promise((resolve) => {
      this.#onIdle = () => resolve(undefined);
      timer = setTimeout(resolve, Math.min(timeout, TIMER_MAX));
    });
    clearTimeout(timer);
  }

  /** @param {bigint} id */
  #end(id) {
    this.#open.delete(id);
    if (!this.isBusy) this.#onIdle();
  }

  /** @param {Record} record */
  onRequest(record) {
    const id = record.id;
    const request = new Incoming(this.#node, this.#calls, record);
    const response = new Answer(this.#calls, id, request.streams[BODY], () => this.#end(id));
    this.#open.set(id, request);
    const handler = this.#find(request);
    if (handler) this.#handle(handler, request, response);
    else response.fail(new Error(`no handler for ${request.route}`));
  }

  /**
   * Called when the caller no longer waits for the response.
   * @param {bigint} id
   * @param {boolean} isOver whether the request has ended; if not, the handler must still respond
   */
  onGone(id, isOver) {
    const request = this.#open.get(id);
    if (isOver) this.#end(id);
    if (request) safely(() => request.giveUp());
  }

  /**
   * Returns the earliest added handler that matches.
   * @param {Incoming} request
   * @returns {Handler | undefined}
   */
  #find(request) {
    /** @type {((field: string) => unknown) | undefined} */
    let fields;
    const found = this.#entries.find(({ selector }) => {
      if (typeof selector === 'string') return selector === request.route;
      fields ??= fieldsOf(request);
      return matches(selector, fields);
    });
    return found?.handler ?? this.#rest;
  }

  /**
   * Runs a handler, which responds by returning a value or through `response`. An exception becomes
   * an error response.
   * @param {Handler} handler
   * @param {Incoming} request
   * @param {Answer} response
   */
  async #handle(handler, request, response) {
    try {
      const returned = handler(request, response);
      const value = await returned;
      if (value === response) return; // from `source.pipe(response)`
      // Leave the response open if the handler has started writing, or if it is a synchronous
      // function that takes `response` and may write later.
      const isLeft = response.isUsed || (returned === undefined && handler.length > 1);
      if (value !== undefined || !isLeft) response.finish(value);
    } catch (error) {
      response.fail(error);
    }
  }
}

exports.Handlers = Handlers;
