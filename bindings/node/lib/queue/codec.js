// @ts-check
'use strict';
// Converts the data of jobs to payloads, and back.

const { isUtf8 } = require('node:buffer');
const { isArrayBufferView } = require('node:util/types');
const check = require('../check.js');
const { fromJson } = require('../decode.js');
const { toJson } = require('../encode.js');
const { textOf } = require('../thrown.js');

/**
 * Both functions throw a TypeError whose code is RING_INVALID.
 * @typedef {object} Codec
 * @property {(field: string, data: unknown) => string | Uint8Array} encode
 * @property {(payload: Buffer) => unknown} decode
 */

/** @type {Codec} */
const JSON_CODEC = {
  encode(field, data) {
    // JSON would deliver an object in place of the bytes.
    if (isArrayBufferView(data))
      throw check.invalid(`${field}: bytes are not JSON; give the queue a \`codec\``);
    return toJson(data, field, 'a JSON value');
  },
  decode(payload) {
    try {
      return parse(payload);
    } catch (error) {
      throw failure('the payload is not JSON', error);
    }
  },
};

/**
 * @param {import('../../index.js').Codec<unknown> | undefined} given
 * @returns {Codec}
 */
function codecOf(given) {
  if (given === undefined) return JSON_CODEC;
  check.callable('codec.encode', given?.encode);
  check.callable('codec.decode', given.decode);
  return {
    encode(field, data) {
      let payload;
      try {
        payload = given.encode(data);
      } catch (error) {
        throw failure(`${field}: the codec cannot encode it`, error);
      }
      const bytes = check.bytes(`${field}: the result of codec.encode`, payload);
      // A codec may reuse its buffer for the next job of the same call.
      return typeof bytes === 'string' ? bytes : Buffer.from(bytes);
    },
    decode(payload) {
      try {
        return given.decode(payload);
      } catch (error) {
        throw failure('the codec cannot decode the payload', error);
      }
    },
  };
}

/**
 * Decodes a job's progress or result. Workers in Rust and C may set bytes that are not JSON.
 * @param {Buffer | undefined} bytes
 */
function decodeReport(bytes) {
  try {
    return bytes && parse(bytes);
  } catch {
    return undefined;
  }
}

/** @param {Buffer} bytes */
function parse(bytes) {
  const text = bytes.toString();
  if (text.includes('\ufffd') && !isUtf8(bytes)) throw new Error('invalid UTF-8');
  return fromJson(text);
}

/**
 * @param {string} problem
 * @param {unknown} error
 */
function failure(problem, error) {
  return check.invalid(`${problem}: ${textOf(error)}`);
}

exports.codecOf = codecOf;
exports.decodeReport = decodeReport;
