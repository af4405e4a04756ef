// @ts-check
'use strict';
// Messages of upring and borough: a JSON value whose property `streams` may hold Node streams.
//
// The value travels as the body. The header `streams` lists the name and kind of each stream, and
// each native stream is named after its position in that list.

const { failure, toError } = require('./callbacks.js');
const { abandon, connect, kindOf, wrap } = require('./streams.js');

/** @typedef {import('../../index.js').Answer} Answer */
/** @typedef {import('../../index.js').Message} Message */
/** @typedef {import('../../index.js').PendingResponse} PendingResponse */
/** @typedef {import('../../index.js').RequestOptions} RequestOptions */
/** @typedef {import('../../index.js').Ways} Ways */
/** @typedef {import('./streams.js').Kind} Kind */
/** @typedef {{ name: string, kind: Kind, stream: import('./streams.js').UserStream }} Attached */
/** @typedef {{ body: string, streams: readonly Attached[] }} Packed */
/** @typedef {(error?: unknown, value?: unknown) => void} Reply */

/** High limits, because the emulated packages limited neither stream count nor message size. */
const MESSAGE_LIMITS = { streams: 65_536, bodyBytes: 12 << 20 };

/** @type {readonly Attached[]} */
const NO_STREAMS = [];

/**
 * @param {unknown} message
 * @returns {readonly Attached[]}
 */
function streamsOf(message) {
  const streams = /** @type {{ streams?: unknown } | undefined} */ (message)?.streams;
  if (typeof streams !== 'object' || streams === null) return NO_STREAMS;
  return Object.entries(streams).flatMap(([name, stream]) => {
    const kind = kindOf(stream);
    return kind ? [{ name, kind, stream }] : [];
  });
}

/**
 * Separates a message into its JSON text and its streams. The message is not changed.
 * @param {unknown} message
 * @returns {Packed}
 */
function pack(message) {
  const streams = streamsOf(message);
  let value = message;
  if (streams.length > 0) {
    const all = Object(message).streams;
    const rest = Array.isArray(all) ? [...all] : { ...all };
    for (const { name } of streams) rest[name] = null;
    value = { ...Object(message), streams: rest };
  }
  try {
    return { body: JSON.stringify(value) ?? '', streams };
  } catch (error) {
    throw failure('RING_INVALID', `a message must be JSON: ${toError(error).message}`, error);
  }
}

/**
 * Decodes the message of a request or response, and recreates the streams that the sender attached.
 * @param {Message} received
 * @returns {unknown}
 */
function unpack(received) {
  const message = received.body.length === 0 ? undefined : JSON.parse(received.body.toString());
  if (received.rawHeaders.length === 0) return message;
  /** @type {{ prefix: string, kinds: [string, Kind][] }} */
  const { prefix, kinds } = JSON.parse(received.headers.streams);
  // `pack` left an own property for each stream, so `__proto__` is an ordinary name here.
  for (const [place, [name, kind]] of kinds.entries())
    message.streams[name] = wrap(received.streams[prefix + place], kind);
  return message;
}

/**
 * @param {string} prefix distinguishes the streams of a reply from those of its request
 * @param {readonly Attached[]} streams
 * @returns {{ streams: string }}
 */
function headersOf(prefix, streams) {
  const kinds = streams.map(({ name, kind }) => [name, kind]);
  return { streams: JSON.stringify({ prefix, kinds }) };
}

/**
 * @param {Kind} kind
 * @param {'up' | 'down'} outward the direction away from the sender
 * @returns {Ways}
 */
function waysOf({ read, write }, outward) {
  if (read && write) return 'both';
  if (read) return outward;
  return outward === 'up' ? 'down' : 'up';
}

/**
 * Sends a message as a request without a time limit.
 * @param {Packed} packed
 * @param {AbortSignal} signal
 * @param {(body: string, options: RequestOptions) => PendingResponse} request
 * @returns {Promise<Message>}
 */
function send({ body, streams }, signal, request) {
  const options = { timeout: Infinity, takeStreams: true, signal };
  if (streams.length === 0) return request(body, options);
  const ways = streams.map(({ kind }, place) => [`request${place}`, waysOf(kind, 'up')]);
  const headers = headersOf('request', streams);
  const pending = request(body, { ...options, headers, streams: Object.fromEntries(ways) });
  for (const [place, { stream, kind }] of streams.entries()) {
    const wire = pending.streams[`request${place}`]; // missing if the request was refused
    if (wire) connect(stream, kind, wire);
  }
  return pending;
}

/**
 * Returns the `reply` function for a handler. Calls after the first are ignored.
 * @param {Answer} response
 * @returns {Reply}
 */
function replyTo(response) {
  let isAnswered = false;
  return (error, value) => {
    if (isAnswered) return;
    isAnswered = true;
    try {
      if (error) throw error;
      const { body, streams } = pack(value);
      if (streams.length > 0) response.headers = headersOf('reply', streams);
      for (const [place, { stream, kind }] of streams.entries())
        connect(stream, kind, response.addStream(`reply${place}`, waysOf(kind, 'down')));
      response.end(body);
    } catch (thrown) {
      response.fail(handlerError(thrown).message);
      discard(value);
    }
  };
}

/**
 * @param {unknown} given the value that a handler passed to `reply` or threw
 * @returns {Error}
 */
function handlerError(given) {
  const { message } = Object(given);
  if (given instanceof Error || typeof message !== 'string') return toError(given);
  return new Error(message, { cause: given });
}

/**
 * Destroys the streams of a message that has no receiver.
 * @param {unknown} message
 * @param {Error} [error]
 */
function discard(message, error) {
  for (const { stream } of streamsOf(message))
    abandon(stream, error ?? failure('RING_RESET', 'the message of this stream was not sent'));
}

module.exports = { MESSAGE_LIMITS, discard, handlerError, pack, replyTo, send, unpack };
