// @ts-check
'use strict';
// Encodes the options of queues, keys, jobs and schedules as tagged arguments. This file checks
// only names and types. The library has the defaults and checks the ranges.

const { constants } = require('../addon.js');
const { toNanos } = require('../args.js');
const check = require('../check.js');

/** @typedef {import('../args.js').Arg} Arg */
/** @typedef {(field: string, value: any) => Arg[]} Encoder */

/** RING_UNLIMITED of ring.h, which a number cannot hold. */
const UNLIMITED = 2n ** 63n - 1n;

/** @type {(name: number) => Encoder} */
const integer = (name) => (field, value) => [[name, check.integer(field, value)]];
/** @type {(name: number) => Encoder} */
const time = (name) => (field, value) => [[name, toNanos(check.time(field, value))]];
/** @type {(name: number) => Encoder} */
const text = (name) => (field, value) => [[name, check.text(field, value)]];

/**
 * An option whose value is an object.
 * @param {{ [name: string]: Encoder }} table
 * @param {string[]} [required]
 * @returns {Encoder}
 */
function nested(table, required = []) {
  const names = Object.keys(table);
  return (field, value) => {
    if (typeof value !== 'object' || value === null || Array.isArray(value))
      throw check.wrong(field, `{ ${names.join(', ')} }`, value);
    check.options(value, names, field);
    const missing = required.find((name) => value[name] === undefined);
    if (missing) throw check.invalid(`${field}.${missing}: is required`);
    return encode(table, value, `${field}.`);
  };
}

/** @type {(limit: number, per: number, burst: number) => Encoder} */
function rate(limit, per, burst) {
  const table = { limit: integer(limit), per: time(per), burst: integer(burst) };
  const some = nested(table, ['limit', 'per']);
  return (field, value) => (value === null ? [[limit, UNLIMITED]] : some(field, value));
}

/** @type {Encoder} */
function attempts(field, value) {
  const most = value === Infinity ? UNLIMITED : check.integer(field, value);
  return [[constants.RING_ARG_ATTEMPTS, most]];
}

/** @type {Encoder} */
function jitter(field, value) {
  const millionths = typeof value === 'number' ? Math.round(value * 1e6) : NaN;
  if (!Number.isSafeInteger(millionths)) throw check.wrong(field, 'a fraction', value);
  return [[constants.RING_ARG_JITTER, millionths]];
}

const KEY = {
  concurrency: integer(constants.RING_ARG_KEY_CONCURRENCY),
  rate: rate(
    constants.RING_ARG_KEY_RATE_LIMIT,
    constants.RING_ARG_KEY_RATE_PER,
    constants.RING_ARG_KEY_RATE_BURST,
  ),
};
const QUEUE = {
  attempts,
  backoff: nested(
    { min: time(constants.RING_ARG_BACKOFF_MIN), max: time(constants.RING_ARG_BACKOFF_MAX) },
    ['min', 'max'],
  ),
  jitter,
  stallTimeout: time(constants.RING_ARG_STALL_TIMEOUT),
  maxRunning: integer(constants.RING_ARG_MAX_RUNNING),
  rate: rate(
    constants.RING_ARG_RATE_LIMIT,
    constants.RING_ARG_RATE_PER,
    constants.RING_ARG_RATE_BURST,
  ),
  perKey: nested(KEY),
  keepDead: time(constants.RING_ARG_KEEP_DEAD),
  keepCompleted: time(constants.RING_ARG_KEEP_COMPLETED),
};
const JOB = { key: text(constants.RING_ARG_KEY), priority: integer(constants.RING_ARG_PRIORITY) };
const FILTER = { state: text(constants.RING_ARG_STATE), key: JOB.key };
const RULE = {
  cron: text(constants.RING_ARG_CRON),
  timeZone: text(constants.RING_ARG_TIME_ZONE),
  every: time(constants.RING_ARG_EVERY),
};
/** @type {{ [name: string]: Encoder }} */
const SCHEDULE = {
  ...JOB,
  overlap: (field, value) => [[constants.RING_ARG_OVERLAP, check.flag(field, value)]],
};

/**
 * Encodes those options of a table that are given.
 * @param {{ [name: string]: Encoder }} table
 * @param {any} given
 * @param {string} [path] the prefix of the options' names in errors
 * @returns {Arg[]}
 */
function encode(table, given, path = '') {
  const args = [];
  for (const name in table)
    if (given[name] !== undefined) args.push(...table[name](path + name, given[name]));
  return args;
}

exports.FILTER = FILTER;
exports.JOB = JOB;
exports.KEY = KEY;
exports.QUEUE = QUEUE;
exports.SCHEDULE = SCHEDULE;
exports.encode = encode;
exports.encodeRule = nested(RULE);
