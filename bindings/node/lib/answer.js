// @ts-check
'use strict';

const { Writable, pipeline } = require('node:stream');
const addon = require('./addon.js');
const { Call } = require('./calls.js');
const check = require('./check.js');
const { RingError } = require('./error.js');
const { toHeaders } = require('./fields.js');
const { checkStreams, toBody, toWays } = require('./message.js');
const { RingStream } = require('./stream.js');

const { RING_OP_RESPOND, RING_ERROR } = addon.constants;

/** @typedef {import('./calls.js').Calls} Calls */
/** @typedef {(error?: Error | null) => void} Done */

/** Error codes from this value on are reserved for the library. */
const CODES = 0xfffffff0;

/**
 * The response to a request. Data written to it forms the body, which is sent whole at the end. If
 * the caller opened the stream `body`, the data is streamed instead.
 */
class Answer extends Writable {
  #calls;
  #id;
  #onSent;
  /** @type {Uint8Array[]} */
  #chunks = [];
  /** The stream for the body. @type {RingStream | undefined} */
  #stream;
  /** @type {Map<string, { ways: number, stream: RingStream }>} */
  #added = new Map();
  /** Headers to send. @type {{ [name: string]: string | Uint8Array }} */
  headers = {};
  /** Whether the response has been submitted. */
  sent = false;
  /** Whether the handler has written to the body or piped a stream into it. */
  isUsed = false;

  /**
   * @param {Calls} calls
   * @param {bigint} id the id of the request
   * @param {RingStream | undefined} stream the request's stream `body`
   * @param {() => void} onSent
   */
  constructor(calls, id, stream, onSent) {
    super({ highWaterMark: 64 << 10 });
    this.#calls = calls;
    this.#id = id;
    this.#onSent = onSent;
    this.#stream = stream?.writable ? stream : undefined;
    // A write that comes too late, or after the caller has gone, must fail this response without
    // crashing the process.
    this.on('error', () => {});
    this.once('pipe', () => (this.isUsed = true));
  }

  /**
   * Adds a stream to the response, for callers that accept streams.
   * @param {string} name
   * @param {'up' | 'down' | 'both'} ways
   * @returns {RingStream}
   */
  addStream(name, ways) {
    if (this.sent) throw check.invalid(`streams.${name}: the response was already sent`);
    checkStreams(this.#added.size + (this.#added.has(name) ? 0 : 1));
    const added = {
      ways: toWays(name, ways),
      stream: new RingStream(this.#calls, name, toWays(name, ways), false),
    };
    this.#added.set(check.name('name', name), added);
    return added.stream;
  }

  /**
   * Responds with an error.
   * @param {unknown} error the caller receives its message, and its `code` if that is an integer.
   * The `code` of a `RingError` precedes the message, and becomes the caller's `handlerKind`
   */
  fail(error) {
    if (this.sent) {
      this.destroy(error instanceof Error ? error : undefined);
      return;
    }
    const code = error instanceof Error && 'code' in error ? error.code : 0;
    const message = error instanceof Error ? error.message : String(error);
    const text = error instanceof RingError ? `${error.code}: ${message}` : message;
    const isOwn = typeof code === 'number' && Number.isInteger(code) && code >= 0 && code < CODES;
    this.#respond(RING_ERROR, text, { code: isOwn ? code : 0 }, () => {});
    for (const { stream } of this.#added.values()) stream.destroy();
    this.destroy();
  }

  /**
   * Responds with a handler's return value.
   * @param {unknown} value
   */
  finish(value) {
    if (this.writableEnded || this.destroyed) return;
    const { whole, source } = toBody(value);
    if (!source) {
      this.end(whole);
      return;
    }
    pipeline(source, /** @type {Writable} */ (this), (error) => {
      if (error) this.fail(error);
    });
  }

  /**
   * @param {Uint8Array} chunk
   * @param {string} _encoding
   * @param {Done} done
   */
  _write(chunk, _encoding, done) {
    this.isUsed = true;
    if (!this.#stream) {
      this.#chunks.push(chunk);
      done();
      return;
    }
    this.#send(undefined, () => {});
    this.#stream.write(chunk, done);
  }

  /** @param {Done} done */
  _final(done) {
    if (!this.#stream) {
      this.#send(this.#chunks.length === 1 ? this.#chunks[0] : Buffer.concat(this.#chunks), done);
      return;
    }
    this.#send(undefined, () => {});
    this.#stream.end(done);
  }

  /**
   * Sends the response unless it was already sent.
   * @param {Uint8Array | undefined} body
   * @param {Done} done
   */
  #send(body, done) {
    if (this.sent) return;
    const added = [...this.#added];
    const streams = added.flatMap(([name, { ways }]) => [name, String(ways)]);
    let headers;
    try {
      headers = toHeaders(this.headers);
    } catch (error) {
      this.fail(error);
      return;
    }
    const id = this.#respond(0, body, { headers, streams }, (error) => {
      for (const [place, [, { stream }]] of added.entries()) {
        if (error) stream.destroy();
        else stream.open(id + BigInt(place + 1));
      }
      done();
    });
  }

  /**
   * @param {number} flags
   * @param {string | Uint8Array | undefined} value
   * @param {import('./calls.js').More} more
   * @param {Done} done called with an error if the caller no longer waits
   * @returns {bigint}
   */
  #respond(flags, value, more, done) {
    this.sent = true;
    this.#onSent();
    const operation = { op: RING_OP_RESPOND, flags, read: () => undefined };
    const call = new Call(() => done(), done, operation, false);
    try {
      return this.#calls.begin(call, undefined, undefined, undefined, value, {
        target: this.#id,
        ...more,
      });
    } catch (error) {
      const { code, message } = /** @type {import('./error.js').RingError} */ (error);
      // The request is still open after an invalid response. A closing node has already responded.
      if (code === 'RING_INVALID' && flags === 0) this.#respond(RING_ERROR, message, {}, () => {});
      done(/** @type {Error} */ (error));
      return 0n;
    }
  }

  /**
   * If the response ends early, resets the body's stream, so that the caller cannot mistake a
   * partial body for a complete one.
   * @param {Error | null} error
   * @param {Done} done
   */
  _destroy(error, done) {
    if (!this.writableFinished) this.#stream?.destroy();
    done(error);
  }
}

exports.Answer = Answer;
