// @ts-check
'use strict';
// Passes incoming messages to the program's handlers. Messages come from the libring node or
// directly from this instance.

const { failure, safely } = require('../shared/callbacks.js');
const { discard, handlerError, replyTo, unpack } = require('../shared/messages.js');
const { monitoringRoutes } = require('./monitoring.js');
const { Routes } = require('./routes.js');
const { FIRE, REQUEST } = require('./sender.js');

/** @typedef {import('../shared/messages.js').Reply} Reply */
/** @typedef {import('./types.js').Request} Request */

/** The maximum number of messages that wait for the event `up`. */
const HELD_MAX = 65_536;

class Receiver {
  #upring;
  /**
   * Messages that arrive before `up`, when the program may not have added its handlers yet.
   * @type {[message: unknown, reply: Reply | undefined][] | undefined}
   */
  #held = [];
  #isClosing = false;

  /** @param {import('./types.js').Instance} upring */
  constructor(upring) {
    this.#upring = upring;
    this.routes = new Routes(monitoringRoutes(upring));
  }

  /** @param {import('../../index.js').RingNode} node */
  attach(node) {
    node.handle(REQUEST, (request, response) => {
      if (!this.#isClosing) this.#receive(unpack(request), replyTo(response));
    });
    node.handle(FIRE, (request) => this.#receive(unpack(request), undefined));
  }

  open() {
    const held = this.#held ?? [];
    this.#held = undefined;
    for (const [message, reply] of held) this.dispatch(message, reply);
  }

  /** Leaves further requests unanswered: they go to the next owner when the node has closed. */
  close() {
    this.#isClosing = true;
  }

  /**
   * Runs the handler of a message. A throw or a rejection becomes its reply.
   * @param {unknown} message
   * @param {Reply} [given] undefined for a one-way message (`fire`)
   */
  dispatch(message, given) {
    const { log } = this.#upring;
    let isAwaited = given !== undefined;
    /** @type {Reply} */
    const reply = (error, value) => {
      isAwaited = false;
      if (given) given(error, value);
      else if (error) safely(() => log.debug(handlerError(error)));
      else discard(value);
    };
    const fail = (/** @type {unknown} */ thrown) => {
      if (isAwaited) reply(handlerError(thrown));
      else safely(() => log.error(handlerError(thrown)));
    };
    try {
      const result = this.#handle(/** @type {Request} */ (message), reply);
      if (typeof Object(result).then === 'function')
        Object(result).then((/** @type {unknown} */ value) => reply(null, value), fail);
    } catch (thrown) {
      fail(thrown);
    }
  }

  /**
   * @param {unknown} message
   * @param {Reply | undefined} reply
   */
  #receive(message, reply) {
    if (!this.#held) this.dispatch(message, reply);
    else if (this.#held.length < HELD_MAX) this.#held.push([message, reply]);
    else if (reply) reply(failure('RING_AGAIN', 'the owner is not up yet: retry later'));
    else this.#upring.log.warn('dropped a message: %d are waiting for the up event', HELD_MAX);
  }

  /**
   * @param {Request} request
   * @param {Reply} reply
   * @returns {unknown} the result of the handler
   */
  #handle(request, reply) {
    const upring = this.#upring;
    upring.emit('prerequest', request);
    if (this.routes.isEmpty && upring.emit('request', request, reply)) return undefined;
    const route = this.routes.find(request);
    if (!route) return reply(failure('RING_NO_HANDLER', 'message does not match any pattern'));
    if (route.isValid?.(request) === false) return reply(failure('RING_INVALID', '400'));
    return route.handler.call(upring, request, reply);
  }
}

module.exports = { Receiver };
