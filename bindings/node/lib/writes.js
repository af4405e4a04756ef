// @ts-check
'use strict';
// The options of one write: the expiry of a key, and the headers and due time of a record.

const { isDate } = require('node:util/types');
const { constants } = require('./addon.js');
const check = require('./check.js');
const { toHeaders } = require('./fields.js');
const { toBody } = require('./log.js');

const { RING_WHILE_UP, RING_KEEP_TTL, RING_DELAYED } = constants;

/**
 * Corresponds to `ring_write_options_t` of ring.h. Times are in milliseconds.
 * @typedef {object} Write
 * @property {number} flags
 * @property {number} [ttl]
 * @property {number} [delay]
 * @property {number} [at]
 * @property {(string | Uint8Array)[]} [headers] alternating names and values
 */

const EXPIRY = ['ttl', 'expiresAt', 'whileUp', 'keepTtl'];
/** The options with which `expire` sets a key's end. */
const END = ['ttl', 'expiresAt'];
const DELIVERY = ['headers', 'delay', 'at'];
const LOG = ['topic', 'body', ...DELIVERY];
/**
 * A positive point in time below this value is rejected, because it is probably in seconds. The
 * value corresponds to the year 1973 in milliseconds, and to the year 5138 in seconds.
 */
const AT_MIN = 1e11;

/**
 * Checks the expiry options of a key.
 * @param {import('../index.js').Expiry | undefined} options
 * @param {string} [path] the prefix of the options' names in errors
 * @returns {Write | undefined} undefined if the key does not expire
 */
function expiryOf(options, path = '') {
  if (options === undefined || options === null) return undefined;
  const { ttl, expiresAt, whileUp = false, keepTtl = false } = options;
  const isTimed = ttl !== undefined || expiresAt !== undefined;
  if (!isTimed && whileUp === false && keepTtl === false) return undefined;
  const flags =
    (check.flag(`${path}whileUp`, whileUp) ? RING_WHILE_UP : 0) |
    (check.flag(`${path}keepTtl`, keepTtl) ? RING_KEEP_TTL : 0);
  const isSet = [ttl !== undefined, expiresAt !== undefined, whileUp, keepTtl];
  const [first, second] = EXPIRY.filter((_, place) => isSet[place]);
  if (second) throw check.invalid(`${path}${first}: cannot be combined with \`${second}\``);
  if (expiresAt !== undefined) return { flags, at: timeOf(`${path}expiresAt`, expiresAt, 'ttl') };
  return { flags, ttl: ttl === undefined ? 0 : check.milliseconds(`${path}ttl`, ttl) };
}

/**
 * Checks the new expiry of `expire`. A missing one must not make the key permanent.
 * @param {import('../index.js').Expiry} options
 * @returns {Write}
 */
function endOf({ ttl, expiresAt }) {
  const expiry = expiryOf({ ttl, expiresAt });
  if (expiry) return expiry;
  throw check.invalid('expire: set `ttl` or `expiresAt`; `persist` removes the expiry');
}

/**
 * Checks the budget of a partition's evictable keys.
 * @param {any} maxBytes
 * @returns {number | undefined} undefined if there is no budget
 */
function budgetOf(maxBytes) {
  if (maxBytes === undefined || maxBytes === Infinity) return undefined;
  if (Number.isSafeInteger(maxBytes) && maxBytes > 0) return maxBytes;
  throw check.wrong('maxBytes', 'a whole number of bytes above 0, or Infinity', maxBytes);
}

/**
 * Checks the headers and the due time of a record.
 * @param {import('../index.js').RecordOptions | undefined} options
 * @returns {Write | undefined} undefined if no headers, `delay` or `at` are given
 */
function deliveryOf(options) {
  // Ignore a value that is not an options object, because strings and arrays have a method `at`
  // that would be mistaken for the option `at`. The caller reports the invalid value.
  if (typeof options !== 'object' || options === null || Array.isArray(options)) return undefined;
  const { delay, at } = options;
  const headers = toHeaders(options.headers);
  if (at === undefined && delay === undefined) return headers && { flags: 0, headers };
  if (at === undefined) return { flags: RING_DELAYED, delay: check.time('delay', delay), headers };
  if (delay !== undefined) throw check.invalid('delay: cannot be combined with `at`');
  return { flags: 0, at: timeOf('at', at, 'delay'), headers };
}

/**
 * Checks the deduplication key of a call, and its window.
 * @param {Pick<import('../index.js').CommitOptions, 'dedupe' | 'dedupeWindow'>} options
 */
function dedupeOf({ dedupe, dedupeWindow }) {
  if (dedupe === undefined) {
    if (dedupeWindow !== undefined) throw check.invalid('dedupeWindow: needs `dedupe`');
    return undefined;
  }
  const key = check.bytes('dedupe', dedupe);
  if (key.length === 0) throw check.invalid('dedupe: must not be empty; omit the option instead');
  const window = dedupeWindow === undefined ? 0 : check.milliseconds('dedupeWindow', dedupeWindow);
  return { dedupe: key, window };
}

/**
 * Checks a point in time, and returns it in milliseconds since 1970.
 * @param {string} field
 * @param {unknown} given
 * @param {string} relative the option that takes a duration instead
 */
function timeOf(field, given, relative) {
  const time = isDate(given) ? given.getTime() : given;
  if (typeof time !== 'number' || !(time >= 0 && time <= Number.MAX_SAFE_INTEGER))
    throw check.wrong(field, 'a valid Date, or milliseconds since 1970', given);
  if (time > 0 && time < AT_MIN) {
    const problem = `expected milliseconds since 1970, got ${time}, which may be seconds`;
    const subject = isDate(given) ? 'a Date before 1973; `new Date` ' : '';
    throw check.invalid(`${field}: ${subject}${problem}; for a duration, use \`${relative}\``);
  }
  // The library reads 0 as "none".
  return Math.max(1, Math.ceil(time));
}

/**
 * Encodes the time at which the key of a single write expires. Its flags belong to the operation.
 * @param {Write | undefined} expiry
 * @param {import('./args.js').Arg[] | undefined} args the tagged arguments of the operation
 * @returns {import('./calls.js').More}
 */
function flattenExpiry(expiry, args) {
  return expiry?.at ? { writes: flattenWrites([expiry]), args } : { lease: expiry?.ttl, args };
}

/**
 * Encodes the options of each change, step or record for `read_writes` in src/op.c.
 * @param {(Write | undefined)[]} writes
 * @returns {(string | Uint8Array)[] | undefined} undefined if no write has options
 */
function flattenWrites(writes) {
  if (!writes.some(Boolean)) return undefined;
  const numbers = Float64Array.from(
    writes.flatMap((write) => {
      const { flags = 0, ttl = 0, delay = 0, at = 0, headers = [] } = write ?? {};
      return [flags, ttl, delay, at, headers.length / 2];
    }),
  );
  return [Buffer.from(numbers.buffer), ...writes.flatMap((write) => write?.headers ?? [])];
}

/**
 * Encodes records with their options, as the addon takes them.
 * @param {unknown} given one `{ topic, body }`, or an array of them
 * @returns {import('./calls.js').More}
 */
function flattenLogs(given) {
  /** @type {any[]} */
  const all = [given].flat();
  const logs = all.flatMap((log) => {
    if (typeof log !== 'object' || log === null) throw check.wrong('logs', '{ topic, body }', log);
    check.fields('commit', 'logs', log, LOG);
    return [check.name('topic', log.topic), toBody(log.body)];
  });
  return { logs, writes: flattenWrites(all.map(deliveryOf)) };
}

exports.DELIVERY = DELIVERY;
exports.END = END;
exports.EXPIRY = EXPIRY;
exports.budgetOf = budgetOf;
exports.dedupeOf = dedupeOf;
exports.deliveryOf = deliveryOf;
exports.endOf = endOf;
exports.expiryOf = expiryOf;
exports.flattenExpiry = flattenExpiry;
exports.flattenLogs = flattenLogs;
exports.flattenWrites = flattenWrites;
