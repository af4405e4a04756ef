// @ts-check
'use strict';
// Encodes and decodes PipeProc's logs, and reads ranges of them.

const { failure } = require('../shared/callbacks.js');
const { codeOf, invalid } = require('./errors.js');

/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {import('../../index.js').Log} StoredLog */
/** @typedef {import('./index.js').Log} Log */
/** @typedef {{ topic: string, body: string }} EncodedLog */

const TOPIC = /^[\w-]{1,255}$/;
/** An id, a timestamp or `:SEQ`. 19 digits fit in 64 bits. */
const BOUND = /^(\d{1,19}(-\d{1,19})?|:\d{1,19})$/;
const TIMESTAMP = /^\d+$/;

/**
 * @param {unknown} topic
 * @returns {string}
 */
function checkTopic(topic) {
  if (typeof topic === 'string' && TOPIC.test(topic)) return topic;
  throw invalid('invalid_topic_format');
}

/**
 * @param {unknown} body
 * @returns {string}
 */
function encodeBody(body) {
  let json;
  try {
    if (typeof body === 'object' && body !== null) json = JSON.stringify(body);
  } catch (error) {
    throw invalid('invalid_log_format', error);
  }
  if (json === undefined) throw invalid('invalid_log_format');
  return json;
}

/**
 * Encodes logs at the time of the call, because the caller may change them while the call waits.
 * @param {unknown} logs one `{ topic, body }`, or an array of them
 * @returns {EncodedLog[]}
 */
function encodeLogs(logs) {
  return Array.from(Array.isArray(logs) ? logs : [logs], (log) => {
    if (typeof log !== 'object' || log === null) throw invalid('invalid_log_format');
    return { topic: checkTopic(log.topic), body: encodeBody(log.body) };
  });
}

/**
 * @param {StoredLog} stored
 * @returns {Log}
 */
function decodeLog(stored) {
  let body;
  try {
    body = JSON.parse(stored.text());
  } catch (error) {
    throw invalid(`log ${stored.id} is not JSON: read it with the native API of libring`, error);
  }
  const data = { value: body, writable: true, configurable: true };
  return /** @type {Log} */ (Object.defineProperty({ id: stored.id, body }, 'data', data));
}

/**
 * @template T
 * @param {T[]} items
 * @returns {T | T[]}
 */
function oneOrMany(items) {
  return items.length === 1 ? items[0] : items;
}

/**
 * @param {RingNode} node
 * @param {unknown} name
 */
function topicToRead(node, name) {
  if (typeof name === 'string' && TOPIC.test(name)) return node.topic(name);
  throw failure('RING_NO_TOPIC', 'invalid_topic');
}

/**
 * @param {RingNode} node
 * @param {unknown} name
 * @param {import('./index.js').RangeOptions} options
 * @param {boolean} isReverse whether the newest log comes first, and `start` is the newer end
 * @returns {Promise<Log[]>}
 */
async function readRange(node, name, options, isReverse) {
  const topic = topicToRead(node, name);
  const bounds = [String(options.start || ''), String(options.end || '')];
  const [start, end] = isReverse ? bounds.reverse() : bounds;
  await checkBounds(topic, bounds.filter(Boolean));
  const [skipsStart, skipsEnd] = bounds.map(
    (bound) => Boolean(options.exclusive && bound) && !TIMESTAMP.test(bound),
  );
  /** @type {import('../../index.js').LogRangeOptions} */
  const range = { start, end, exclusive: skipsStart ? skipsEnd || 'start' : skipsEnd && 'end' };
  const limit = Number(options.limit || 0);
  if (!(limit <= 0 || limit === Infinity)) range.limit = limit;
  const read = (/** @type {typeof range} */ within) =>
    (isReverse ? topic.revrange(within) : topic.range(within)).toArray();
  const logs = await read(range).catch((error) => {
    if (codeOf(error) !== 'RING_COLLECTED') throw error;
    // PipeProc skips the logs that were removed after the start.
    return read({ ...range, start: '', exclusive: skipsEnd && 'end' });
  });
  return logs.map(decodeLog);
}

/**
 * @param {import('../../index.js').Topic} topic
 * @param {string[]} bounds
 */
async function checkBounds(topic, bounds) {
  if (bounds.every((bound) => BOUND.test(bound) && !bound.startsWith(':'))) return;
  // An unknown topic is reported before a bad bound.
  const { last, length } = await topic.info();
  if (!bounds.every((bound) => BOUND.test(bound))) throw invalid('invalid_range_offset');
  for (const bound of bounds.filter((bound) => bound.startsWith(':'))) {
    const behind = lastSeq(last) - Number(bound.slice(1));
    if (behind < 0 || behind >= length) throw failure('RING_NOT_FOUND', 'invalid_tone_id_search');
  }
}

/** @param {string} text an id, or a range `FIRST..LAST` */
function lastSeq(text) {
  return Number(text.slice(text.lastIndexOf('-') + 1));
}

module.exports = {
  BOUND,
  checkTopic,
  decodeLog,
  encodeBody,
  encodeLogs,
  lastSeq,
  oneOrMany,
  readRange,
  topicToRead,
};
