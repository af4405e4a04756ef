// @ts-check
'use strict';
// Numbers, fields and headers in the data of events. Worker threads load this file, so it does not
// use the addon.

const check = require('./check.js');

/** @typedef {[name: string, value: Buffer]} Header */

/** Numbers in events use the machine's byte order. */
const IS_LITTLE = new Uint8Array(new Uint32Array([1]).buffer)[0] === 1;
/** The size in bytes of a 64-bit number. */
const WORD = 8;

/**
 * Reads the fields of an event, as ring_field_next() of ring.h does.
 * @param {Buffer} data
 * @param {number} end
 * @param {(kind: number, value: Buffer) => void} onField
 */
function readFields(data, end, onField) {
  for (let at = 0; at < end;) {
    const kind = readNumber(data, at);
    const next = at + 8 + readNumber(data, at + 4);
    onField(kind, data.subarray(at + 8, next));
    at = next;
  }
}

/**
 * @param {Buffer} field the content of a header field
 * @returns {Header}
 */
function readHeader(field) {
  const end = 4 + readNumber(field, 0);
  return [field.toString('utf8', 4, end), field.subarray(end)];
}

/**
 * Reads the headers of a record.
 * @param {Buffer} data
 * @param {number} at
 * @param {number} size in bytes
 * @returns {Header[] | undefined} undefined if there are none
 */
function readHeaders(data, at, size) {
  if (size === 0) return undefined;
  /** @type {Header[]} */
  const headers = [];
  readFields(data.subarray(at), size, (_, field) => headers.push(readHeader(field)));
  return headers;
}

/**
 * @param {Buffer} bytes
 * @param {number} at
 */
function readNumber(bytes, at) {
  return IS_LITTLE ? bytes.readUInt32LE(at) : bytes.readUInt32BE(at);
}

/**
 * Reads a 64-bit number that stays below 2^53.
 * @param {Buffer} bytes
 * @param {number} at
 */
function readWord(bytes, at) {
  const [low, high] = IS_LITTLE ? [at, at + 4] : [at + 4, at];
  return readNumber(bytes, low) + readNumber(bytes, high) * 2 ** 32;
}

/**
 * @param {Buffer} bytes
 * @param {number} at
 */
function readId(bytes, at) {
  return IS_LITTLE ? bytes.readBigUInt64LE(at) : bytes.readBigUInt64BE(at);
}

/**
 * Converts headers to an object of strings. If a name occurs several times, the last value wins.
 * @param {Header[]} headers
 * @returns {{ [name: string]: string }}
 */
function textsOf(headers) {
  return Object.fromEntries(headers.map(([name, value]) => [name, value.toString()]));
}

/**
 * Flattens headers into alternating names and values, as the addon expects.
 * @param {unknown} headers
 * @returns {(string | Uint8Array)[] | undefined}
 */
function toHeaders(headers) {
  if (headers === undefined) return undefined;
  if (typeof headers !== 'object' || headers === null)
    throw check.wrong('headers', 'an object', headers);
  return check.entries(headers).flatMap(([name, value]) => [
    check.text('headers', name),
    check.bytes(`headers.${name}`, value),
  ]);
}

exports.WORD = WORD;
exports.readFields = readFields;
exports.readHeader = readHeader;
exports.readHeaders = readHeaders;
exports.readId = readId;
exports.readNumber = readNumber;
exports.readWord = readWord;
exports.textsOf = textsOf;
exports.toHeaders = toHeaders;
