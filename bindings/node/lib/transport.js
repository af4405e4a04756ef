// @ts-check
'use strict';
// Custom transports: the application supplies streams in place of the node's sockets.

const { isIPv6 } = require('node:net');
const addon = require('./addon.js');
const check = require('./check.js');
const { RingError } = require('./error.js');
const { Pipe, discard, hasEnded, isStream } = require('./pipe.js');

/** @typedef {import('./addon.js').Handle} Handle */
/** @typedef {import('./pipe.js').Stream} Stream */
/** @typedef {import('../index.js').Connect} Connect */
/** @typedef {{ connect: Connect, connections?: Connections }} State */

/** @type {WeakMap<object, State>} */
const states = new WeakMap();

/** @param {Transport} transport */
const stateOf = (transport) => /** @type {State} */ (states.get(transport));

/** Carries the connections of one node at a time. */
class Transport {
  /** @param {Connect} connect */
  constructor(connect) {
    check.callable('connect', connect);
    states.set(this, { connect });
  }

  /**
   * Hands an incoming connection to the node, or destroys it.
   * @param {Stream} stream
   * @returns {boolean} whether the node accepted the connection
   */
  accept(stream) {
    if (!isStream(stream)) throw check.wrong('stream', 'a duplex stream', stream);
    const isTaken = !hasEnded(stream) && stateOf(this).connections?.accept(stream) === true;
    if (!isTaken) discard(stream);
    return isTaken;
  }
}

/**
 * Checks the option `transport`.
 * @param {string} field
 * @param {unknown} value
 */
function checkTransport(field, value) {
  if (!(value instanceof Transport)) throw check.wrong(field, 'a Transport', value);
  if (!stateOf(value).connections) return value;
  throw check.invalid(`${field}: in use by another node; close it or use a new Transport`);
}

/** A node's connections and connection attempts, from the start of `open` until the node ends. */
class Connections {
  #state;
  #queue;
  /**
   * Connection attempts, by id. The library limits the number of attempts and pipes.
   * @type {Map<number, AbortController>}
   */
  #attempts = new Map();
  /** @type {Set<Pipe>} */
  #pipes = new Set();

  /** @param {Transport} transport @param {Handle} queue */
  constructor(transport, queue) {
    this.#state = stateOf(transport);
    this.#queue = queue;
    this.#state.connections = this;
  }

  /** @param {number} id @param {string} address */
  onConnect(id, address) {
    if (this.#state.connections !== this) return;
    const controller = new AbortController();
    this.#attempts.set(id, controller);
    this.#connect(id, address, controller.signal).catch((error) => {
      if (this.#attempts.delete(id)) addon.connectFailed(this.#queue, id, reasonOf(error));
    });
  }

  /** @param {number} id */
  onCancelled(id) {
    const controller = this.#attempts.get(id);
    this.#attempts.delete(id);
    controller?.abort();
  }

  /** @param {Stream} stream */
  accept(stream) {
    const { remoteAddress: host, remotePort: port } = stream;
    const from = host ? `${isIPv6(host) ? `[${host}]` : host}:${port}` : '';
    const fd = addon.accept(this.#queue, from);
    if (fd >= 0) this.#pipe(stream, fd);
    return fd >= 0;
  }

  close() {
    if (this.#state.connections === this) this.#state.connections = undefined;
    for (const id of this.#attempts.keys()) this.onCancelled(id);
    for (const pipe of this.#pipes) pipe.close();
  }

  /** @param {number} id @param {string} address @param {AbortSignal} signal */
  async #connect(id, address, signal) {
    const { connect } = this.#state;
    // Continue in a microtask, so that the stream gets its listeners before a `nextTick` callback
    // can emit its error.
    await undefined;
    signal.throwIfAborted();
    const stream = await connect(address, { signal });
    if (!isStream(stream)) throw check.wrong('the result of connect', 'a duplex stream', stream);
    try {
      signal.throwIfAborted();
      if (stream.connecting && !hasEnded(stream)) await connected(stream, signal);
      if (hasEnded(stream)) throw new Error('the stream has already ended');
      const fd = addon.connected(this.#queue, id);
      if (fd < 0) throw new RingError(fd);
      this.#attempts.delete(id);
      this.#pipe(stream, fd);
    } catch (error) {
      discard(stream);
      throw error;
    }
  }

  /** @param {Stream} stream @param {number} fd */
  #pipe(stream, fd) {
    const pipe = new Pipe(stream, fd, () => this.#pipes.delete(pipe));
    this.#pipes.add(pipe);
    pipe.start();
  }
}

/**
 * Waits for a socket that is still connecting, so that the node can log why it failed.
 * @param {Stream} socket
 * @param {AbortSignal} signal
 */
function connected(socket, signal) {
  return new Promise((resolve, reject) => {
    socket.unref?.();
    socket.on('connect', resolve);
    socket.on('error', reject);
    socket.on('close', () => reject(new Error('the stream closed before it was connected')));
    signal.addEventListener('abort', () => reject(signal.reason));
  });
}

/** Returns a message for any thrown value, or '' if it has none. @param {unknown} error */
function reasonOf(error) {
  const { message, code } = Object(error);
  return [message, code, error].find((text) => typeof text === 'string' && text !== '') ?? '';
}

exports.Connections = Connections;
exports.Transport = Transport;
exports.checkTransport = checkTransport;
