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
 * @param {number} [begin]
 */
function readFields(data, end, onField, begin = 0) {
  for (let at = begin; at < end;) {
    const kind = readNumber(data, at);
    const next = at + 8 + readNumber(data, at + 4);
    onField(kind, data.subarray(at + 8, next));
    at = next;
  }
}

/**
 * Reads the records of a claim or a page, as ring_records() of ring.h does. They follow a token or
 * a cursor, which ends at `prefixEnd(data)`.
 * @template T
 * @param {Buffer} data
 * @param {(ms: number, seq: number, body: Buffer, fieldsAt: number, fieldsSize: number) => T} read
 * @returns {T[]}
 */
function readRecords(data, read) {
  const items = [];
  for (let at = prefixEnd(data); at < data.length;) {
    const size = readWord(data, at + 3 * WORD);
    const begin = at + 4 * WORD + size;
    const body = data.subarray(begin, begin + readWord(data, at + 2 * WORD));
    items.push(read(readWord(data, at), readWord(data, at + WORD), body, at + 4 * WORD, size));
    at = begin + body.length;
  }
  return items;
}

/** @param {Buffer} data a claim or a page */
function prefixEnd(data) {
  return WORD + readWord(data, 0);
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
exports.prefixEnd = prefixEnd;
exports.readFields = readFields;
exports.readHeader = readHeader;
exports.readHeaders = readHeaders;
exports.readId = readId;
exports.readNumber = readNumber;
exports.readRecords = readRecords;
exports.readWord = readWord;
exports.textsOf = textsOf;
exports.toHeaders = toHeaders;
