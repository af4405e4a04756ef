// @ts-check
'use strict';
// Copies bytes between a stream of the application and the node's end of a socket pair. It uses
// only features that every generation of Node streams has: `data`, `end`, `drain`, `pause` and
// `resume`.

const net = require('node:net');
const { isUint8Array } = require('node:util/types');
const { warnOnce } = require('./warn.js');

/**
 * @typedef {NodeJS.ReadWriteStream & Partial<Pick<net.Socket, 'destroy' | 'destroyed' | 'unref'
 *   | 'readableEnded' | 'writableEnded' | 'setNoDelay' | 'connecting' | 'remoteAddress'
 *   | 'remotePort'>>} Stream
 */

/** Milliseconds that one side gets to deliver its last bytes after the other side has ended. */
const LINGER = 1000;
/**
 * Milliseconds after which a stream that accepts no bytes is closed, as the node does with a
 * stalled socket. Without this timer the node's own close would go unnoticed, because reading from
 * the socket pair is paused.
 */
const STALL = 30_000;

const NOT_BYTES = 'transport: a stream must yield bytes, so it cannot have an encoding or objects';

const ignore = () => {};

/**
 * @param {unknown} value
 * @returns {value is Stream}
 */
function isStream(value) {
  const methods = /** @type {{ [name: string]: unknown } | undefined} */ (value);
  return ['on', 'write', 'end', 'pause', 'resume'].every(
    (name) => typeof methods?.[name] === 'function',
  );
}

/** Whether a stream may already have emitted `end` or `close`. @param {Stream} stream */
function hasEnded(stream) {
  return Boolean(stream.destroyed || stream.readableEnded || stream.writableEnded);
}

/**
 * Calls `run` and ignores any error. Used for calls on a stream that is being discarded.
 * @param {() => void} run
 */
function quietly(run) {
  try {
    run();
  } catch {
    // The connection ends either way.
  }
}

/**
 * Closes a stream. `end` comes first: old streams have no `destroy`, and `pipe()` propagates only
 * `end`.
 * @param {Stream} stream
 */
function discard(stream) {
  stream.on('error', ignore);
  if (!stream.destroyed && !stream.writableEnded) quietly(() => stream.end());
  quietly(() => stream.destroy?.());
}

/** One connection: a stream of the application, joined to one end of a socket pair. */
class Pipe {
  #stream;
  #socket;
  #onClosed;
  /** The sides that still yield bytes. @type {Set<Stream>} */
  #reading;
  /** @type {NodeJS.Timeout | undefined} */
  #linger = undefined;
  /** @type {NodeJS.Timeout | undefined} */
  #stall = undefined;
  #isClosed = false;

  /**
   * @param {Stream} stream
   * @param {number} fd owned by the pipe from now on
   * @param {() => void} onClosed
   */
  constructor(stream, fd, onClosed) {
    this.#stream = stream;
    this.#socket = new net.Socket({ fd, readable: true, writable: true, allowHalfOpen: true });
    this.#onClosed = onClosed;
    this.#reading = new Set([stream, this.#socket]);
  }

  start() {
    this.#guard(() => {
      // Like the node's own sockets, this socket must not keep the process alive. Only pending
      // calls and `ref` do so.
      this.#socket.unref();
      this.#stream.unref?.();
      this.#stream.setNoDelay?.(true);
      this.#copy(this.#socket, this.#stream);
      this.#copy(this.#stream, this.#socket);
    });
  }

  close() {
    if (this.#isClosed) return;
    this.#isClosed = true;
    clearTimeout(this.#linger);
    clearTimeout(this.#stall);
    this.#socket.destroy();
    discard(this.#stream);
    this.#onClosed();
  }

  /** @param {Stream} from @param {Stream} to */
  #copy(from, to) {
    const onGone = () => this.#guard(() => this.#onEnd(from, to));
    for (const event of ['error', 'end', 'close']) from.on(event, onGone);
    to.on('drain', () => {
      if (to === this.#stream) clearTimeout(this.#stall);
      this.#guard(() => from.resume());
    });
    from.on('data', (chunk) => this.#guard(() => this.#onData(from, to, chunk)));
    from.resume();
  }

  /** @param {Stream} from @param {Stream} to @param {unknown} chunk */
  #onData(from, to, chunk) {
    if (!isUint8Array(chunk)) {
      warnOnce(NOT_BYTES);
      return this.close();
    }
    // Nodes do not use half-open connections: once a side has ended, further data is dropped.
    if (this.#reading.size < 2 || to.write(chunk) !== false) return;
    from.pause();
    if (to !== this.#stream) return;
    clearTimeout(this.#stall);
    this.#stall = setTimeout(() => this.close(), STALL).unref();
  }

  /**
   * Called when `from` has ended, failed or closed. Data already read from `from` is still
   * delivered, because that data may explain why the connection was refused.
   * @param {Stream} from
   * @param {Stream} to
   */
  #onEnd(from, to) {
    if (!this.#reading.delete(from)) return;
    if (this.#reading.size === 0) return this.close();
    this.#linger = setTimeout(() => this.close(), LINGER).unref();
    to.end();
    to.resume();
  }

  /** Runs `run`, and closes the connection if a stream throws. @param {() => void} run */
  #guard(run) {
    if (this.#isClosed) return;
    try {
      run();
    } catch (error) {
      warnOnce(`transport: a stream threw, and its connection was closed: ${error}`);
      this.close();
    }
  }
}

exports.Pipe = Pipe;
exports.discard = discard;
exports.hasEnded = hasEnded;
exports.isStream = isStream;
