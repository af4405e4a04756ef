// @ts-check
'use strict';
// Parses bodies and values as JSON. Other languages write 64-bit integers, which a number rounds.
// Worker threads load this file, so it does not use the addon.

const { randomUUID } = require('node:crypto');
const { warnOnce } = require('./warn.js');

/** Every integer with fewer digits is safe. */
const LONG = /\d{16}/;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
const INTEGER = /^-?\d+$/;
const ROUNDED = 'json(): an integer beyond 2^53 is rounded; pass { bigint: true } to keep it exact';

/**
 * @param {string} text
 * @param {import('../index.js').JsonOptions} [options]
 * @param {string} [warning] emitted if an integer is rounded
 * @returns {any}
 */
function fromJson(text, options, warning = ROUNDED) {
  const value = JSON.parse(text);
  if (!LONG.test(text)) return value;
  if (options?.bigint) return withBigints(text);
  for (const [token] of text.matchAll(STRING_OR_NUMBER)) {
    if (!isUnsafe(token) || `${Number(token)}` === token) continue;
    warnOnce(warning);
    break;
  }
  return value;
}

/**
 * The reviver of Node.js 20 receives a number only after it is rounded. So this function first
 * turns each unsafe integer into a string, with a prefix that the text cannot contain.
 * @param {string} text valid JSON
 */
function withBigints(text) {
  const prefix = randomUUID();
  const marked = text.replace(STRING_OR_NUMBER, (token) =>
    isUnsafe(token) ? `"${prefix}${token}"` : token,
  );
  return JSON.parse(marked, (_, value) =>
    typeof value === 'string' && value.startsWith(prefix)
      ? BigInt(value.slice(prefix.length))
      : value,
  );
}

/** @param {string} token */
function isUnsafe(token) {
  return INTEGER.test(token) && !Number.isSafeInteger(Number(token));
}

exports.fromJson = fromJson;
