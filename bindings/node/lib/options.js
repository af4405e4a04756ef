// @ts-check
'use strict';
// Validates a node's options, and converts them to the form that the addon takes.

const { hostname } = require('node:os');
const addon = require('./addon.js');
const check = require('./check.js');
const limits = require('./limits.js');
const { checkTransport } = require('./transport.js');
const simulated = require('./simulated.js');
const { warn } = require('./warn.js');

const { RING_CLIENT, RING_MEMORY, RING_INSECURE, RING_NO_GOSSIP, RING_HOLD } = addon.constants;
const { RING_KEEP_ADMITTED, RING_PREVIOUS_FORMAT, RING_REFUSAL_CAUSES } = addon.constants;
const { RING_START_ALONE } = addon.constants;
const { RING_SHARED_MEMBER, RING_SINGLE_CONNECTION, RING_ZERO_WEIGHT } = addon.constants;
const { RING_NO_REPLACE_IF_DAMAGED, RING_REPLACE_IF_DAMAGED } = addon.constants;

/** Log levels. A level's number is its index plus 1. */
const LEVELS = ['error', 'warn', 'info', 'debug', 'trace'];

/**
 * @param {string} field
 * @param {unknown} value
 * @returns {number}
 */
function level(field, value) {
  const place = typeof value === 'string' ? LEVELS.indexOf(value) : -1;
  if (place >= 0) return place + 1;
  throw check.wrong(field, `one of ${LEVELS.join(', ')}`, value);
}

/**
 * @param {string} field
 * @param {unknown} value one address, or an array of them
 */
function addresses(field, value) {
  return typeof value === 'string' ? [check.filled(field, value)] : check.texts(field, value);
}

/**
 * Checks a secret. Unlike other checks, it never shows the value in its error.
 * @param {string} field
 * @param {unknown} value
 */
function secretOrEmpty(field, value) {
  if (typeof value !== 'string' && typeof value !== 'object')
    throw check.invalid(`${field}: expected a string or bytes, got ${typeof value}`);
  const given = check.bytes(field, value);
  // Avoid a `Buffer`: small ones share a memory pool, which `postMessage` would copy whole.
  return typeof given === 'string' ? new TextEncoder().encode(given) : new Uint8Array(given);
}

/** @param {string} field @param {unknown} value */
function secret(field, value) {
  const bytes = secretOrEmpty(field, value);
  if (bytes.length > 0) return bytes;
  throw check.invalid(`${field}: empty; generate one with \`openssl rand -hex 32\``);
}

/**
 * Numeric options and their checks, in the order in which src/node.c reads them.
 */
const NUMBERS = {
  shards: (/** @type {string} */ field, /** @type {unknown} */ value) =>
    check.count(field, value, 0xffffffff),
  replication: check.positive,
  maxInflight: check.positive,
  timeout: check.milliseconds,
  openTimeout: check.milliseconds,
  weight: (/** @type {string} */ field, /** @type {unknown} */ value) =>
    check.count(field, value, 0xffff),
  expect: (/** @type {string} */ field, /** @type {unknown} */ value) =>
    check.positive(field, value, 0xffff),
  replaceAfter: check.milliseconds,
  electionTimeout: check.milliseconds,
  probeInterval: check.milliseconds,
  probeTimeout: check.milliseconds,
  syncInterval: check.milliseconds,
  suspicionMin: check.positive,
  suspicionMax: check.positive,
  // To the library, 0 means "not given".
  leaveOnClose: (/** @type {string} */ field, /** @type {unknown} */ value) =>
    check.time(field, value) || -1,
  logLevel: level,
};

/** String options and their checks, in the order in which src/node.c reads them. */
const TEXTS = {
  name: check.name,
  cluster: check.name,
  listen: check.filled,
  data: check.filled,
  keys: check.filled,
  advertise: check.filled,
  metrics: check.filled,
  zone: check.name,
  secret,
  acceptSecret: secretOrEmpty,
};

/**
 * For each boolean option: a value, and the flag that is set if the option has that value.
 * @type {{ [name: string]: [when: boolean, flag: number] }}
 */
const FLAGS = {
  client: [true, RING_CLIENT],
  memory: [true, RING_MEMORY],
  shared: [true, RING_SHARED_MEMBER],
  replaceIfDamaged: [true, RING_REPLACE_IF_DAMAGED],
  insecure: [true, RING_INSECURE],
  gossip: [false, RING_NO_GOSSIP],
  holdRequests: [true, RING_HOLD],
  singleConnection: [true, RING_SINGLE_CONNECTION],
  keepAdmitted: [true, RING_KEEP_ADMITTED],
  previousFormat: [true, RING_PREVIOUS_FORMAT],
  startAlone: [true, RING_START_ALONE],
};

const OTHERS = ['members', 'join', 'tags', 'limits', 'log', 'signal', 'onGathering', 'transport'];
const KNOWN = [...Object.keys(FLAGS), ...Object.keys(TEXTS), ...Object.keys(NUMBERS), ...OTHERS];

/** @typedef {import('./transport.js').Transport} Transport */
/** @typedef {(level: string, line: string) => void} Log */

/**
 * Without `log`, a node's warnings and errors are process warnings. The lines about failed calls
 * are omitted, because each of those calls rejects with the same text.
 * @type {Log}
 */
function warnByDefault(level, line) {
  const [, text = line, target] = /^(.*) \[([\w:]+)\]$/.exec(line) ?? [];
  if (['warn', 'error'].includes(level) && target !== 'libring::node::diagnostics') warn(text);
}

/**
 * Returns the destination of log output.
 * @param {unknown} log
 * @returns {{ write?: Log, level: number }}
 */
function toLog(log) {
  if (log === undefined) return { write: warnByDefault, level: LEVELS.indexOf('warn') + 1 };
  if (typeof log === 'function')
    return { write: /** @type {Log} */ (log), level: LEVELS.indexOf('info') + 1 };
  if (typeof log !== 'string') throw check.wrong('log', 'a function or a level', log);
  return {
    write: (level, line) => process.stderr.write(`${level} ${line}\n`),
    level: level(`log`, log),
  };
}

/**
 * Checks options. Every error names the field.
 * @param {import('../index.js').Options} [given]
 */
function read(given) {
  /** @type {{ [name: string]: any }} */
  const options = { ...check.options(given, KNOWN) };
  const of = (
    /** @type {string} */ field,
    /** @type {(field: string, value: unknown) => any} */ test,
  ) => (options[field] === undefined ? undefined : test(field, options[field]));
  let flags = RING_REFUSAL_CAUSES;
  for (const [field, [when, flag]] of Object.entries(FLAGS))
    if (of(field, check.flag) === when) flags |= flag;
  if (options.replaceIfDamaged === false) flags |= RING_NO_REPLACE_IF_DAMAGED;
  if (options.weight === 0) flags |= RING_ZERO_WEIGHT;
  const isPlainClient = options.client && !options.shared;
  if (isPlainClient && options.name === undefined)
    options.name = simulated.current()?.label ?? `${hostname()}:${process.pid}`;
  const log = toLog(options.log);
  const numbers = Object.entries(NUMBERS).map(([field, test]) => of(field, test) ?? 0);
  if (numbers[numbers.length - 1] === 0 || !log.write) numbers[numbers.length - 1] = log.level;
  if (options.memory && options.data !== undefined)
    throw check.invalid('data: cannot be combined with `memory`');
  if (isPlainClient && options.data !== undefined)
    throw check.invalid('data: cannot be combined with `client`, which stores nothing');
  if (!isPlainClient && !options.memory && options.data === undefined) options.data = 'ring-data';
  const texts = Object.entries(TEXTS).map(([field, test]) => of(field, test) ?? '');
  return {
    name: /** @type {string | undefined} */ (options.name),
    timeout: /** @type {number | undefined} */ (options.timeout),
    numbers: Float64Array.from([flags, ...numbers]),
    texts,
    keepsAdmitted: options.keepAdmitted === true,
    members: (of('members', check.pairs) ?? []).map((/** @type {string[]} */ pair) =>
      pair.join('='),
    ),
    join: /** @type {string[]} */ (of('join', addresses) ?? []),
    tags: /** @type {string[]} */ ((of('tags', check.pairs) ?? []).flat()),
    limits: limits.read(options.limits),
    log: log.write,
    transport: /** @type {Transport | undefined} */ (of('transport', checkTransport)),
    signal: /** @type {AbortSignal | undefined} */ (of('signal', check.signal)),
    onGathering: /** @type {((event: object) => void) | undefined} */ (
      of('onGathering', check.callable)
    ),
  };
}

/**
 * The error for options that the library has rejected.
 * @param {string} text the library's message, which names options as C does
 */
function invalidOptions(text) {
  const renamed = text.replace(/\baccept_secret:/, 'acceptSecret:');
  return check.invalid(renamed.replace(/\bleave_on_close:/, 'leaveOnClose:'));
}

exports.LEVELS = LEVELS;
exports.invalidOptions = invalidOptions;
exports.read = read;
