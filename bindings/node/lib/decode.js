// @ts-check
'use strict';
// Parses bodies and values as JSON. Other languages write 64-bit integers, which a number rounds.
// Worker threads load this file, so it does not use the addon.

const { randomUUID } = require('node:crypto');

/** Every integer with fewer digits is safe. */
const LONG = /\d{16}/;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
const INTEGER = /^-?\d+$/;

/**
 * @param {string} text
 * @param {import('../index.js').JsonOptions} [options]
 * @returns {any}
 */
function fromJson(text, options) {
  const value = JSON.parse(text);
  if (!LONG.test(text)) return value;
  return (options?.bigint ?? hasExactInteger(text)) ? withBigints(text, options?.bigint) : value;
}

/**
 * Whether a text has an unsafe integer that `JSON.stringify` cannot have written: one with other
 * digits than those of the nearest number, or one before a space, as `toJson` writes a bigint.
 * All unsafe integers of such a text are exact, including those that look like a number.
 * @param {string} text valid JSON
 */
function hasExactInteger(text) {
  for (const { 0: token, index } of text.matchAll(STRING_OR_NUMBER)) {
    if (!isUnsafe(token)) continue;
    if (`${Number(token)}` !== token || text[index + token.length] === ' ') return true;
  }
  return false;
}

/**
 * A reviver cannot see the character after a number. So this function first
 * turns each unsafe integer into a string, with a prefix that the text cannot contain.
 * @param {string} text valid JSON
 * @param {boolean} [isForced] whether that includes one before a tab, as `toJson` writes a number
 */
function withBigints(text, isForced) {
  const prefix = randomUUID();
  const marked = text.replace(STRING_OR_NUMBER, (token, index) =>
    isUnsafe(token) && (isForced || text[index + token.length] !== '\t')
      ? `"${prefix}${token}"`
      : token,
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
