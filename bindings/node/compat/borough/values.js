// @ts-check
'use strict';
// The stored encoding of keys and values.
//
// A string is stored as UTF-8, so the native API can read it unchanged. A Buffer or an object
// starts with the byte 0xFF, which never occurs in UTF-8, followed by a tag.

const { isUint8Array } = require('node:util/types');
const v8 = require('node:v8');
const { failure, toError } = require('../shared/callbacks.js');

const MARK = 0xff;
/**
 * The tags: `b` for bytes, `j` for JSON, and `v` for the V8 serialization of objects that would not
 * survive a JSON round trip, such as those with a date.
 */
const [BYTES, JSON_TEXT, CLONE] = [0x62, 0x6a, 0x76];

/**
 * @param {unknown} key
 * @returns {string | Uint8Array}
 */
function encodeKey(key) {
  if (key === null || key === undefined)
    throw failure('RING_INVALID', 'key cannot be `null` or `undefined`');
  const isBytes = isUint8Array(key);
  const encoded = isBytes ? key : String(key).toWellFormed();
  if (encoded.length > 0) return encoded;
  throw failure('RING_INVALID', `key cannot be an empty ${isBytes ? 'Buffer' : 'String'}`);
}

/**
 * @param {unknown} value
 * @returns {string | Buffer}
 */
function encodeValue(value) {
  if (typeof value === 'string') return value.toWellFormed();
  if (value === null || value === undefined) return '';
  if (typeof value !== 'object' && typeof value !== 'function') return String(value);
  if (isUint8Array(value)) return tagged(BYTES, value);
  try {
    if (isJson(value, 0)) return tagged(JSON_TEXT, Buffer.from(JSON.stringify(value)));
    return tagged(CLONE, v8.serialize(value));
  } catch (error) {
    throw failure('RING_INVALID', `the value cannot be stored: ${toError(error).message}`, error);
  }
}

/**
 * @param {Buffer} stored
 * @returns {unknown}
 */
function decodeValue(stored) {
  if (stored[0] !== MARK) return stored.toString();
  if (stored[1] === BYTES) return stored.subarray(2);
  if (stored[1] === JSON_TEXT) return JSON.parse(stored.toString('utf8', 2));
  return stored[1] === CLONE ? v8.deserialize(stored.subarray(2)) : stored;
}

/**
 * @param {number} tag
 * @param {Uint8Array} bytes
 */
function tagged(tag, bytes) {
  return Buffer.concat([Uint8Array.of(MARK, tag), bytes]);
}

/**
 * Whether a value survives a round trip through JSON.
 * @param {unknown} value
 * @param {number} depth bounds the recursion, in case the value is circular
 * @returns {boolean}
 */
function isJson(value, depth) {
  if (typeof value === 'number') return Number.isFinite(value);
  if (typeof value === 'string' || typeof value === 'boolean' || value === null) return true;
  if (typeof value !== 'object' || depth > 64) return false;
  if (!Array.isArray(value) && Object.getPrototypeOf(value) !== Object.prototype) return false;
  return Object.values(value).every((inner) => isJson(inner, depth + 1));
}

module.exports = { decodeValue, encodeKey, encodeValue };
