// @ts-check
'use strict';
// The format of records and sessions: JSON as Socket.IO sends it, followed by the binary values.
//
//   4 bytes   the length of the JSON, big-endian
//   JSON      [value, [[path, length], ...]], with null in place of each binary value
//   bytes     the binary values, in the order of their paths

const { isAnyArrayBuffer } = require('node:util/types');
const check = require('../../lib/check.js');

const HEADER = 4;

/** @typedef {(string | number)[]} Path */

/** Throws if JSON cannot represent the value. @param {object} value @returns {Buffer} */
function encode(value) {
  /** @type {[Path, number][]} */
  const places = [];
  /** @type {Uint8Array[]} */
  const binaries = [];
  /** @type {Path} */
  const path = [];

  /** @param {any} part @param {string | number} key @returns {unknown} */
  function copyChild(part, key) {
    path.push(key);
    const hasJson = typeof part?.toJSON === 'function' && !isBinary(part);
    const result = copy(hasJson ? part.toJSON() : part);
    path.pop();
    return result;
  }

  /** @param {any} part @returns {unknown} */
  function copy(part) {
    if (typeof part !== 'object' || part === null) return part;
    if (isBinary(part)) {
      const bytes = /** @type {Uint8Array} */ (check.bytes('payload', part));
      places.push([[...path], bytes.length]);
      binaries.push(bytes);
      return null;
    }
    if (Array.isArray(part)) return part.map(copyChild);
    return Object.fromEntries(Object.keys(part).map((key) => [key, copyChild(part[key], key)]));
  }

  const json = Buffer.from(JSON.stringify([copy(value), places]));
  const header = Buffer.alloc(HEADER);
  header.writeUInt32BE(json.length);
  return Buffer.concat([header, json, ...binaries]);
}

/** Throws if `encode` did not write the bytes. @param {Buffer} bytes @returns {any} */
function decode(bytes) {
  let at = HEADER + bytes.readUInt32BE();
  const [value, places] = JSON.parse(bytes.toString('utf8', HEADER, at));
  for (const [path, length] of places) {
    let parent = value;
    for (const [depth, key] of path.entries()) {
      if (!Object.hasOwn(parent, key)) throw new SyntaxError('a binary value has no place');
      if (depth < path.length - 1) parent = parent[key];
      else parent[key] = Buffer.from(bytes.subarray(at, (at += length)));
    }
  }
  return value;
}

/** @param {unknown} value */
function isBinary(value) {
  return ArrayBuffer.isView(value) || isAnyArrayBuffer(value);
}

exports.decode = decode;
exports.encode = encode;
