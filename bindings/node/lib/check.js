// @ts-check
'use strict';
// Argument checks. Each returns the value in the form that the addon takes, or throws a TypeError
// that names the field.

const { isAnyArrayBuffer, isArrayBufferView, isUint8Array } = require('node:util/types');
const { isMap, isSet } = require('node:util/types');
const { warnOnce } = require('./warn.js');

const NO_TTL = 'set `ttl` in a put, a compare-and-set, an increment, or a change of a batch';
const NO_DEDUPE = 'only `topic.commit` and `topic.commitAll` deduplicate';
const NO_CONDITION = 'a conditional write is `compareAndSet`, or a transaction with `expect`';
/** Options that other calls or other libraries have, each with a hint. */
const UNSUPPORTED = new Map([
  ['ttl', NO_TTL],
  ['expiresAt', NO_TTL.replace('ttl', 'expiresAt')],
  ['EX', `${NO_TTL}, in milliseconds`],
  ['PX', NO_TTL],
  ...['expires_at', 'expireAt', 'EXAT', 'PXAT'].map(
    (name) => /** @type {const} */ ([name, 'the option is called `expiresAt`']),
  ),
  ['delay', 'only a record can be scheduled, with its own `delay` or `at`'],
]);
/** Further hints, for writes. */
const NOT_FOR_WRITES = new Map([
  ['dedupe', NO_DEDUPE],
  ...['NX', 'XX', 'revision', 'absent'].map((name) => /** @type {const} */ ([name, NO_CONDITION])),
]);

/**
 * @param {unknown} value
 * @returns {string}
 */
function kindOf(value) {
  if (value === null || value === undefined) return String(value);
  if (typeof value === 'object') return value.constructor?.name || tagOf(value);
  return typeof value === 'function'
    ? 'a function'
    : `${typeof value} ${String(value).slice(0, 40)}`;
}

/** The name of a built-in type, or `Object`. @param {object} value */
function tagOf(value) {
  return Object.prototype.toString.call(value).slice('[object '.length, -1);
}

/**
 * The error for an invalid argument or option. Like all errors of this package, it has a code.
 * @param {string} text
 * @returns {TypeError & { code: 'RING_INVALID' }}
 */
function invalid(text) {
  return Object.assign(new TypeError(text), { code: /** @type {const} */ ('RING_INVALID') });
}

/**
 * @param {string} field
 * @param {string} expected
 * @param {unknown} value
 */
function wrong(field, expected, value) {
  return invalid(`${field}: expected ${expected}, got ${kindOf(value)}`);
}

/**
 * Checks a key or a value: a string or bytes.
 * @param {string} field
 * @param {unknown} value
 * @returns {string | Uint8Array}
 */
function bytes(field, value) {
  if (typeof value === 'string') return text(field, value);
  if (isUint8Array(value)) return value;
  if (isArrayBufferView(value))
    return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  if (isAnyArrayBuffer(value)) return new Uint8Array(value);
  throw wrong(field, 'a string or bytes', value);
}

/**
 * @param {string} field
 * @param {unknown} value
 * @returns {string}
 */
function text(field, value) {
  if (typeof value !== 'string') throw wrong(field, 'a string', value);
  if (value.isWellFormed()) return value;
  const problem = 'UTF-8 cannot encode a lone surrogate, such as half of an emoji';
  throw invalid(`${field}: ${problem}; \`toWellFormed()\` replaces it with U+FFFD`);
}

/**
 * @param {string} field
 * @param {unknown} value
 * @returns {string}
 */
function filled(field, value) {
  if (text(field, value) !== '') return /** @type {string} */ (value);
  throw invalid(`${field}: must not be an empty string; omit the field instead`);
}

/**
 * @param {string} field
 * @param {unknown} value
 * @param {number} [most]
 * @returns {string}
 */
function name(field, value, most = 255) {
  const length = Buffer.byteLength(text(field, value));
  if (length >= 1 && length <= most) return /** @type {string} */ (value);
  throw invalid(`${field}: expected 1 to ${most} bytes, got ${length}`);
}

/**
 * @param {string} field
 * @param {unknown} value
 * @param {number} [most]
 * @returns {number}
 */
function count(field, value, most = Number.MAX_SAFE_INTEGER) {
  if (typeof value === 'number' && Number.isInteger(value) && value >= 0 && value <= most)
    return value;
  throw wrong(field, `an integer from 0 to ${most}`, value);
}

/**
 * @param {string} field
 * @param {unknown} value
 * @param {number} [most]
 * @returns {number}
 */
function positive(field, value, most = 0xffffffff) {
  if (typeof value === 'number' && Number.isInteger(value) && value >= 1 && value <= most)
    return value;
  throw wrong(field, `an integer from 1 to ${most}`, value);
}

/**
 * An integer whose range the library checks.
 * @param {string} field
 * @param {any} value
 * @returns {number}
 */
function integer(field, value) {
  if (Number.isSafeInteger(value)) return value;
  throw wrong(field, 'an integer', value);
}

/**
 * @param {string} field
 * @param {any} value
 * @returns {bigint}
 */
function int64(field, value) {
  if (typeof value === 'bigint' ? BigInt.asIntN(64, value) === value : Number.isSafeInteger(value))
    return BigInt(value);
  throw wrong(field, 'a safe integer, or a bigint of 64 bits', value);
}

/**
 * @param {string} field
 * @param {unknown} value
 * @returns {string[]}
 */
function texts(field, value) {
  if (!Array.isArray(value)) throw wrong(field, 'an array of strings', value);
  return value.map((element, place) => text(`${field}[${place}]`, element));
}

/**
 * Checks an object whose values are strings, and returns its entries.
 * @param {string} field
 * @param {unknown} value
 * @returns {[name: string, value: string][]}
 */
function pairs(field, value) {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) {
    throw wrong(field, 'an object of strings', value);
  }
  return entries(value).map(([key, element]) => [key, text(`${field}.${key}`, element)]);
}

/**
 * The entries of an object, or the pairs of an iterable such as a `Map`.
 * @param {any} value
 * @returns {[name: string, value: any][]}
 */
function entries(value) {
  return Symbol.iterator in Object(value) ? Array.from(value) : Object.entries(value);
}

/**
 * A duration in milliseconds. It must not be 0, which the addon reads as "not given".
 * @param {string} field
 * @param {unknown} value
 * @returns {number}
 */
function milliseconds(field, value) {
  if (typeof value === 'number' && value > 0) return value;
  throw wrong(field, 'a number of milliseconds above 0', value);
}

/**
 * A time in milliseconds that may be 0.
 * @param {string} field
 * @param {unknown} value
 * @returns {number}
 */
function time(field, value) {
  if (typeof value === 'number' && value >= 0) return value;
  throw wrong(field, 'a number of milliseconds', value);
}

/**
 * @param {string} field
 * @param {unknown} value
 * @returns {boolean}
 */
function flag(field, value) {
  if (typeof value === 'boolean') return value;
  throw wrong(field, 'true or false', value);
}

/**
 * @param {string} field
 * @param {unknown} value
 * @returns {bigint}
 */
function member(field, value) {
  if (typeof value === 'bigint' && value > 0n && value < 1n << 64n) return value;
  throw wrong(field, 'a member id (a bigint)', value);
}

/**
 * @param {string} field
 * @param {unknown} value
 * @returns {AbortSignal}
 */
function signal(field, value) {
  if (value instanceof AbortSignal) return value;
  throw wrong(field, 'an AbortSignal', value);
}

/**
 * @param {string} field
 * @param {unknown} value
 * @returns {(...args: any[]) => any}
 */
function callable(field, value) {
  if (typeof value === 'function') return /** @type {any} */ (value);
  throw wrong(field, 'a function', value);
}

/**
 * Checks the condition on a key: a revision (0 if the key must be absent) or a value.
 * @param {unknown} value
 * @returns {{ expect: number, compare: string | Uint8Array | undefined }}
 */
function expectation(value) {
  if (typeof value !== 'object' || value === null) throw wrong('expect', 'an object', value);
  if (!('revision' in value || 'value' in value || ('absent' in value && value.absent === true)))
    throw invalid('expect: must be { revision }, { value } or { absent: true }');
  fields('a condition', 'expect', value, ['revision', 'value', 'absent']);
  const expect = 'revision' in value ? count('expect.revision', value.revision) : 0;
  const compare = 'value' in value ? bytes('expect.value', value.value) : undefined;
  if ('absent' in value && value.absent === true && (expect !== 0 || compare !== undefined))
    throw invalid('expect.absent: cannot be combined with `revision` or `value`');
  if (!('revision' in value) || compare === undefined) return { expect, compare };
  // In the result of a read, the revision implies the value.
  if ('json' in value) return { expect, compare: undefined };
  throw invalid('expect.revision: cannot be combined with `value`');
}

/**
 * Checks the options of a call, and rejects unknown names.
 * @template {{}} T
 * @param {T | undefined} value
 * @param {readonly string[]} known
 * @param {string} [field]
 * @returns {Partial<T>}
 */
function options(value, known, field = 'options') {
  if (value === undefined || value === null) return {};
  if (!isOptions(value, known)) throw wrong(field, 'a plain object', value);
  for (const key of Object.keys(value)) {
    if (!known.includes(key))
      throw invalid(`${field}.${key}: unknown option; valid options are ${known.join(', ')}`);
  }
  return value;
}

/**
 * Like `options`, for a call that takes `timeout`, `signal` and the options in `known`.
 * @template {{}} T
 * @param {T | undefined} value
 * @param {readonly string[]} [known]
 * @returns {Partial<T>}
 */
function callOptions(value, known = []) {
  return options(value, [...known, 'timeout', 'signal']);
}

/**
 * Checks the options of a call that changes something. An unknown option may be undefined.
 * @param {string} call
 * @param {unknown} value
 * @param {readonly string[]} known
 */
function writeOptions(call, value, known) {
  if (value === undefined || value === null) return;
  if (!isOptions(value, known)) throw wrong('options', 'a plain object', value);
  fields(call, 'options', value, known);
}

/**
 * Checks the options of a call that changes nothing. Most unknown options only cause a warning.
 * @param {string} call
 * @param {any} value
 * @param {readonly string[]} known
 */
function readOptions(call, value, known) {
  if (value === undefined || value === null) return;
  if (typeof value !== 'object' || Array.isArray(value)) throw wrong('options', 'an object', value);
  if (!isOptions(value, known))
    return warnOnce(`${call}: options should be a plain object; ${kindOf(value)} is ignored`);
  for (const key of Object.keys(value)) {
    if (known.includes(key) || value[key] === undefined) continue;
    if (UNSUPPORTED.has(key)) throw unsupported(call, 'options', key, known);
    warnOnce(`${call}: options.${key} is unknown and ignored; options are ${known.join(', ')}`);
  }
}

/**
 * Rejects the arguments after the last parameter of a call.
 * @param {string} call
 * @param {unknown[]} surplus
 */
function noSurplus(call, surplus) {
  if (surplus.length === 0 || isFromIteration(surplus)) return;
  for (const value of surplus) {
    if (isPlain(value)) fields(call, 'options', value, []);
    else if (value !== undefined && value !== null) throw surplusError(call, value);
  }
}

/**
 * Rejects options for a call without parameters. Other values pass, because such a method is often
 * a listener, to which `process.on` passes the name of a signal.
 * @param {string} call
 * @param {unknown[]} surplus
 */
function noOptions(call, [value]) {
  if (isPlain(value)) fields(call, 'options', value, []);
}

/**
 * Rejects unknown fields, unless they are undefined.
 * @param {string} call
 * @param {string} field
 * @param {any} value
 * @param {readonly string[]} known
 */
function fields(call, field, value, known) {
  for (const key of Object.keys(value))
    if (!known.includes(key) && value[key] !== undefined)
      throw unsupported(call, field, key, known);
}

/**
 * @param {string} call
 * @param {string} field
 * @param {string} key
 * @param {readonly string[]} known
 */
function unsupported(call, field, key, known) {
  const others = known.length > 0 ? `valid names are ${known.join(', ')}` : 'it has no options';
  const remedy = UNSUPPORTED.get(key) ?? NOT_FOR_WRITES.get(key) ?? others;
  return invalid(`${field}.${key}: not supported by ${call}; ${remedy}`);
}

/**
 * @param {string} call
 * @param {unknown} value
 */
function surplusError(call, value, remedy = 'remove it') {
  return invalid(`${call}: surplus argument (${kindOf(value)}); ${remedy}`);
}

/**
 * Whether the last arguments are the key and the collection that `map` and `forEach` pass.
 * @param {unknown[]} given
 */
function isFromIteration(given) {
  if (given.length < 2) return false;
  const [key, collection] = given.slice(-2);
  if (Array.isArray(collection)) return typeof key === 'number' && key in collection;
  return (isSet(collection) || isMap(collection)) && collection.has(key);
}

/**
 * An instance of a class must have one of the options. Otherwise it is something else, such as a
 * transaction or a signal, whose content would be ignored.
 * @param {unknown} value
 * @param {readonly string[]} known
 */
function isOptions(value, known) {
  if (typeof value !== 'object' || value === null) return false;
  if (isPlain(value)) return true;
  // Built-in types have methods with the names of options, such as `at` and `keys`.
  return ['Object', 'AbortController'].includes(tagOf(value)) && known.some((key) => key in value);
}

/** Also true for the objects of another realm, as in a test under jest. @param {unknown} value */
function isPlain(value) {
  if (typeof value !== 'object' || value === null) return false;
  const parent = Object.getPrototypeOf(value);
  return parent === Object.prototype || parent === null || Object.getPrototypeOf(parent) === null;
}

exports.bytes = bytes;
exports.callOptions = callOptions;
exports.callable = callable;
exports.count = count;
exports.entries = entries;
exports.expectation = expectation;
exports.fields = fields;
exports.filled = filled;
exports.flag = flag;
exports.int64 = int64;
exports.integer = integer;
exports.invalid = invalid;
exports.isFromIteration = isFromIteration;
exports.kindOf = kindOf;
exports.member = member;
exports.milliseconds = milliseconds;
exports.name = name;
exports.noOptions = noOptions;
exports.noSurplus = noSurplus;
exports.options = options;
exports.pairs = pairs;
exports.positive = positive;
exports.readOptions = readOptions;
exports.signal = signal;
exports.surplusError = surplusError;
exports.text = text;
exports.texts = texts;
exports.time = time;
exports.writeOptions = writeOptions;
exports.wrong = wrong;
