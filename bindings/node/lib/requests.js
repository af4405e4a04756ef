// @ts-check
'use strict';
// Requests of this node: to the owner of a key, to a member, or to the leader of a partition.

const { pipeline } = require('node:stream');
const addon = require('./addon.js');
const { Call } = require('./calls.js');
const check = require('./check.js');
const { RingError } = require('./error.js');
const { toHeaders } = require('./fields.js');
const { BODY, Message, checkStreams, toBody, toWays } = require('./message.js');
const { RingStream } = require('./stream.js');

const { RING_OP_REQUEST, RING_TO_MEMBER, RING_TO_LEADER, RING_ONE_WAY, RING_ONCE, RING_STREAMS } =
  addon.constants;
const { RING_UP, RING_DOWN } = addon.constants;

/** @typedef {import('./calls.js').Calls} Calls */
/** @typedef {{ key: string | Uint8Array } | { member: bigint } | { partition: string }} Target */
/**
 * @typedef {object} RequestOptions
 * @property {number} [timeout]
 * @property {AbortSignal} [signal]
 * @property {{ [name: string]: string | Uint8Array } | [string, string | Uint8Array][]} [headers]
 * @property {boolean} [once] at-most-once delivery: the request is not resent
 * @property {boolean} [stream] the response's body comes as a stream
 * @property {{ [name: string]: 'up' | 'down' | 'both' }} [streams]
 * @property {boolean} [takeStreams] accept streams that the response adds
 */

const OPTIONS = ['timeout', 'signal', 'headers', 'once', 'stream', 'streams', 'takeStreams'];

/**
 * Sends a request. The promise carries the request's streams, which are usable before the response
 * arrives.
 * @param {Calls} calls
 * @param {Target} target
 * @param {string} route
 * @param {unknown} body
 * @param {RequestOptions} [given]
 * @returns {Promise<Message> & { streams: { [name: string]: RingStream } }}
 */
function request(calls, target, route, body, given) {
  /** @type {{ [name: string]: RingStream }} */
  const streams = {};
  const response = new Promise((resolve, reject) => {
    const options = check.options(given, OPTIONS);
    const { whole, source } = toBody(body);
    /** @type {[name: string, ways: number][]} */
    const opened = check
      .entries(options.streams ?? {})
      .map(([name, ways]) => [name, toWays(name, ways)]);
    const way = (source ? RING_UP : 0) | (options.stream ? RING_DOWN : 0);
    if (way) opened.push([BODY, way]);
    checkStreams(opened.length);
    const flags = (options.once ? RING_ONCE : 0) | (options.takeStreams ? RING_STREAMS : 0);
    const call = new Call(resolve, reject, {
      op: RING_OP_REQUEST,
      flags: flags | wayTo(target),
      read: (record) => {
        const message = new Message(calls, record, true);
        Object.assign(message.streams, streams);
        return message;
      },
    });
    const id = begin(calls, call, target, route, whole, options, opened);
    for (const [place, [name, ways]] of opened.entries()) {
      streams[name] = new RingStream(calls, name, ways, true);
      streams[name].open(id + BigInt(place + 1));
    }
    if (!source) return;
    pipeline(source, streams[BODY], (error) => {
      // Ignore a `RingError`: a handler may respond without reading the whole body. An error in the
      // body's source cancels the request.
      if (!error || error instanceof RingError) return;
      call.cause = error;
      addon.cancel(calls.queue, id);
    });
  });
  return Object.assign(response, { streams });
}

/**
 * Sends a one-way request.
 * @param {Calls} calls
 * @param {Target} target
 * @param {string} route
 * @param {unknown} body
 * @param {RequestOptions} [given]
 * @returns {Promise<void>}
 */
function fire(calls, target, route, body, given) {
  return new Promise((resolve, reject) => {
    const options = check.options(given, ['timeout', 'signal', 'headers']);
    const { whole, source } = toBody(body);
    if (source) throw check.wrong('body', 'a non-streamed body', body);
    const flags = RING_ONE_WAY | wayTo(target);
    const call = new Call(resolve, reject, { op: RING_OP_REQUEST, flags, read: () => undefined });
    begin(calls, call, target, route, whole, options, []);
  });
}

/** @param {Target} target */
function wayTo(target) {
  if ('member' in target) return RING_TO_MEMBER;
  return 'partition' in target ? RING_TO_LEADER : 0;
}

/**
 * @param {Calls} calls
 * @param {Call} call
 * @param {Target} target
 * @param {string} route
 * @param {string | Uint8Array | undefined} body
 * @param {Partial<RequestOptions>} options
 * @param {[name: string, ways: number][]} streams
 * @returns {bigint}
 */
function begin(calls, call, target, route, body, options, streams) {
  const key = 'key' in target ? check.bytes('key', target.key) : undefined;
  const partition = 'partition' in target ? target.partition : undefined;
  return calls.begin(call, options, partition, key, body, {
    target: 'member' in target ? check.member('member', target.member) : undefined,
    route: check.name('route', route),
    headers: toHeaders(options.headers),
    streams: streams.length ? streams.flatMap(([name, ways]) => [name, String(ways)]) : undefined,
  });
}

exports.fire = fire;
exports.request = request;
