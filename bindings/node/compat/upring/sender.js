// @ts-check
'use strict';
// Outgoing messages: to the owner of a key or to a peer, in the order of the calls.

const { inspect } = require('node:util');
const { isUint8Array } = require('node:util/types');
const { failure, toError } = require('../shared/callbacks.js');
const { Courier, refuse } = require('../shared/courier.js');
const { handlerError } = require('../shared/messages.js');

/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {import('../shared/courier.js').Callback} Callback */
/** @typedef {import('../shared/courier.js').Target} Target */
/** @typedef {import('../shared/messages.js').Reply} Reply */
/** @typedef {import('./types.js').Key} Key */
/**
 * @typedef {object} Outgoing
 * @property {unknown} message
 * @property {boolean} isOneWay
 * @property {Callback} callback
 * @property {string} [peer] its address; without it the message goes to the owner of its key
 */

const [REQUEST, FIRE] = ['upring/request', 'upring/fire'];
const WAITING_MAX = 1 << 20;
/** The maximum number of waiting messages to send before yielding to the event loop. */
const TURN = 4096;

class Sender {
  #member;
  #ring;
  #courier;
  #dispatch;
  /**
   * Messages that wait for the event `up`, or are queued behind a local `fire`.
   * @type {Outgoing[] | undefined}
   */
  #waiting = [];
  #isOpen = false;
  /** @type {Error | undefined} */
  #closed;

  /**
   * @param {import('../shared/member.js').Member} member
   * @param {import('./ring.js').Ring} ring
   * @param {number | undefined} timeout
   * @param {(message: unknown, reply?: Reply) => void} dispatch handles a message on this node
   */
  constructor(member, ring, timeout, dispatch) {
    this.#member = member;
    this.#ring = ring;
    this.#courier = new Courier(member, timeout);
    this.#dispatch = dispatch;
  }

  /** @param {Outgoing} outgoing */
  send(outgoing) {
    const { message, callback, peer } = outgoing;
    if (this.#closed) return refuse(message, this.#closed, callback);
    try {
      if (peer === undefined) checkKey(Object(message).key);
    } catch (error) {
      return refuse(message, toError(error), callback);
    }
    // Plugins may send requests to peers while they load.
    if (!this.#waiting || (peer !== undefined && !this.#isOpen)) return this.#route(outgoing);
    if (this.#waiting.length < WAITING_MAX) return void this.#waiting.push(outgoing);
    const text = `${WAITING_MAX} messages are waiting to be sent: retry later`;
    refuse(message, failure('RING_AGAIN', text), callback);
  }

  /** Called when the node is up. Sends the waiting messages. */
  open() {
    this.#isOpen = true;
    this.#flush();
  }

  /** Fails the waiting messages and all later ones. @param {Error} error */
  close(error) {
    this.#closed ??= error;
    for (const { message, callback } of this.#waiting?.splice(0) ?? [])
      refuse(message, error, callback);
  }

  /**
   * Sends the waiting messages. New messages from callbacks and handlers queue behind them.
   */
  #flush() {
    const waiting = this.#waiting ?? [];
    let done = 0;
    try {
      while (done < Math.min(waiting.length, TURN)) this.#route(waiting[done++], true);
    } finally {
      waiting.splice(0, done);
      if (waiting.length > 0) setImmediate(() => this.#flush());
      else this.#waiting = undefined;
    }
  }

  /**
   * @param {Outgoing} outgoing
   * @param {boolean} [mayCallBack] whether the program's own call has returned
   */
  #route(outgoing, mayCallBack = false) {
    const { message, isOneWay, callback, peer } = outgoing;
    if (peer !== undefined)
      return this.#courier.send(this.#toPeer(peer, isOneWay), message, callback);
    if (!this.#member.node) {
      // The owner is known only when the node has reopened.
      const routed = this.#member.use(() => this.send(outgoing));
      return void routed.catch((error) => refuse(message, error, callback));
    }
    const { key } = /** @type {{ key: Key }} */ (message);
    if (!this.#ring.isLocal(this.#ring.slot(key)))
      return this.#courier.send(this.#toOwner(key, isOneWay), message, callback);
    if (!isOneWay) return this.#dispatch(message, localReply(callback));
    if (mayCallBack) {
      callback(null);
      return this.#dispatch(message);
    }
    // For a local `fire`, the callback runs after `fire` returns and before the handler runs.
    if (this.#waiting) return void this.#waiting.push(outgoing);
    this.#waiting = [outgoing];
    process.nextTick(() => this.#flush());
  }

  /**
   * @param {Key} key
   * @param {boolean} isOneWay
   * @returns {Target}
   */
  #toOwner(key, isOneWay) {
    const native = this.#ring.nativeKey(key);
    return {
      name: 'the owner of the key',
      // Any member can take over any key, so the courier tracks all keys as one location.
      locate: () => 'any',
      isReachable: (node) =>
        node.members().some((one) => one.connected && one.standing === 'Active'),
      request: (node, body, options) => node.request(native, routeOf(isOneWay), body, options),
      fire: isOneWay ? (node, body) => node.fire(native, FIRE, body) : undefined,
    };
  }

  /**
   * @param {string} address
   * @param {boolean} isOneWay
   * @returns {Target}
   */
  #toPeer(address, isOneWay) {
    // A peer's member id changes when it moves to another cluster or restarts.
    const id = () => this.#ring.memberAt(address) ?? 0n;
    return {
      name: `the peer ${address}`,
      locate: () => this.#ring.memberAt(address)?.toString(),
      isReachable: (node) => node.members().some((one) => one.id === id() && one.connected),
      request: (node, body, options) => node.requestTo(id(), routeOf(isOneWay), body, options),
      fire: isOneWay ? (node, body) => node.fireTo(id(), FIRE, body) : undefined,
    };
  }
}

/** @param {boolean} isOneWay */
function routeOf(isOneWay) {
  return isOneWay ? FIRE : REQUEST;
}

/**
 * @param {Callback} callback
 * @returns {Reply}
 */
function localReply(callback) {
  let isAnswered = false;
  return (error, value) => {
    if (isAnswered) return;
    isAnswered = true;
    if (error) process.nextTick(callback, handlerError(error), null);
    else process.nextTick(callback, null, value);
  };
}

/**
 * @param {unknown} key
 * @returns {Key}
 */
function checkKey(key) {
  if (typeof key === 'string' || isUint8Array(key)) return key;
  if (typeof key === 'number' && Number.isFinite(key)) return key;
  const text = `the key must be a string, a Buffer or a number, not ${inspect(key)}`;
  throw failure('RING_INVALID', text);
}

module.exports = { FIRE, REQUEST, Sender, checkKey };
