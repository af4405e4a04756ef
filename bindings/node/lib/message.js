// @ts-check
'use strict';
// The parts common to requests and responses: headers, a body and named streams.

const { Readable } = require('node:stream');
const { isAnyArrayBuffer, isGeneratorObject } = require('node:util/types');
const addon = require('./addon.js');
const check = require('./check.js');
const { fromJson } = require('./decode.js');
const { toJson } = require('./encode.js');
const { readFields, readHeader, readId, readNumber, textsOf } = require('./fields.js');
const { RingStream } = require('./stream.js');

const { RING_UP, RING_DOWN } = addon.constants;
const { RING_FIELD_HEADER, RING_FIELD_STREAM } = addon.constants;

/** @typedef {import('./calls.js').Calls} Calls */
/** @typedef {import('./record.js').Record} Record */
/** @typedef {{ [name: string]: RingStream }} Streams */

/** The name of the stream that carries a body which is not sent whole. */
const BODY = 'body';

/** The maximum number of streams in one request or response. */
const STREAMS_MAX = 64;

/** @type {Buffer} */
const NOTHING = Buffer.alloc(0);

/** A received request or response. */
class Message {
  /**
   * The headers as pairs, in order. A value may be any bytes.
   * @type {[name: string, value: Buffer][]}
   */
  rawHeaders = [];
  /** The body, if it was sent whole. Read a streamed body through `readable` or `bytes()`. */
  body = NOTHING;
  /** @type {Streams} */
  streams = {};

  /**
   * @param {Calls} calls
   * @param {Record} record
   * @param {boolean} isCaller
   * @param {(kind: number, value: Buffer) => void} [onField] receives all other fields
   */
  constructor(calls, record, isCaller, onField) {
    const [data, end] = [record.bytes(), record.a];
    this.body = end === 0 ? data : data.subarray(end);
    readFields(data, end, (kind, value) => {
      if (kind === RING_FIELD_HEADER) {
        this.rawHeaders.push(readHeader(value));
      } else if (kind === RING_FIELD_STREAM) {
        const name = value.toString('utf8', 12);
        const stream = new RingStream(calls, name, readNumber(value, 8), isCaller);
        stream.open(readId(value, 0));
        this.streams[name] = stream;
      } else {
        onField?.(kind, value);
      }
    });
  }

  /**
   * The headers as strings. If a name occurs several times, the last value wins.
   * @returns {{ [name: string]: string }}
   */
  get headers() {
    return textsOf(this.rawHeaders);
  }

  /** The body's stream, even if it was reset: a reset must not look like the end of the body. */
  get #stream() {
    const stream = this.streams[BODY];
    return stream?.comes ? stream : undefined;
  }

  /** The body as a stream, whether or not it was sent as one. @returns {Readable} */
  get readable() {
    return (
      this.#stream ?? Readable.from(this.body.length ? [this.body] : [], { objectMode: false })
    );
  }

  /** @returns {AsyncIterator<Buffer>} */
  [Symbol.asyncIterator]() {
    return this.readable[Symbol.asyncIterator]();
  }

  /** The whole body. @returns {Promise<Buffer>} */
  async bytes() {
    return this.#stream ? Buffer.concat(await this.#stream.toArray()) : this.body;
  }

  async text() {
    return (await this.bytes()).toString();
  }

  /** @param {import('../index.js').JsonOptions} [options] */
  async json(options) {
    return fromJson(await this.text(), options);
  }
}

/**
 * Converts a body for sending. Strings and bytes stay unchanged, a stream or a generator is
 * streamed, an absent body stays absent, and anything else becomes JSON.
 * @param {unknown} value
 * @returns {{ whole?: string | Uint8Array, source?: AsyncIterable<any> }}
 */
function toBody(value) {
  if (value === undefined || value === null) return {};
  if (typeof value === 'string') return { whole: check.text('body', value) };
  if (typeof value === 'object') {
    if (ArrayBuffer.isView(value) || isAnyArrayBuffer(value))
      return { whole: check.bytes('body', value) };
    if (Symbol.asyncIterator in value) return { source: /** @type {AsyncIterable<any>} */ (value) };
    if (isGeneratorObject(value)) return { source: toAsync(value) };
  }
  return { whole: toJson(value) };
}

/** @param {Iterable<unknown>} chunks */
async function* toAsync(chunks) {
  yield* chunks;
}

/** The flags for each stream direction. @type {{ [ways: string]: number }} */
const WAYS = { up: RING_UP, down: RING_DOWN, both: RING_UP | RING_DOWN };

/**
 * @param {string} name
 * @param {unknown} ways
 * @returns {number}
 */
function toWays(name, ways) {
  const known = typeof ways === 'string' && Object.hasOwn(WAYS, ways) ? WAYS[ways] : undefined;
  if (known === undefined) throw check.wrong(`streams.${name}`, "'up', 'down' or 'both'", ways);
  return known;
}

/** @param {number} count the streams of a request or a response */
function checkStreams(count) {
  if (count > STREAMS_MAX)
    throw check.invalid(`streams: a message has at most ${STREAMS_MAX}, not ${count}`);
}

exports.BODY = BODY;
exports.Message = Message;
exports.checkStreams = checkStreams;
exports.toBody = toBody;
exports.toWays = toWays;
