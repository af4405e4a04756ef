// @ts-check
'use strict';
// Limits on names, queues and time, and the errors for exceeding them.

const { createHash } = require('node:crypto');
const { failure } = require('../shared/callbacks.js');

/** The maximum number of waiting calls in each of the module's queues. */
const QUEUED_MAX = 65_536;
/** The longest delay of `setTimeout`, in milliseconds. */
const DELAY_MAX = 2 ** 31 - 1;
const NAME_BYTES_MAX = 255;

/**
 * @param {string} name
 * @param {string} [prefix] kept as a prefix if the name is hashed
 * @returns {string} a name of 255 bytes at most
 */
function shorten(name, prefix = '') {
  if (prefix.length + Buffer.byteLength(name) <= NAME_BYTES_MAX) return prefix + name;
  return `${prefix}#${createHash('sha256').update(name).digest('hex')}`;
}

/**
 * @param {unknown} timeout a program's limit in milliseconds
 * @returns {number} Infinity if there is no limit
 */
function toTimeout(timeout) {
  return typeof timeout === 'number' && timeout <= DELAY_MAX ? Math.max(timeout, 1) : Infinity;
}

/**
 * @param {boolean} outcomeUnknown
 * @param {unknown} [cause]
 * @returns {Error}
 */
function timedOut(outcomeUnknown, cause) {
  return Object.assign(failure('RING_TIMEOUT', 'Timeout.', cause), { outcomeUnknown });
}

/** @returns {Error} */
function overloaded() {
  return failure('RING_AGAIN', `${QUEUED_MAX} calls are waiting: wait for some of them to end`);
}

/**
 * @param {unknown} error
 * @returns {string | undefined}
 */
function codeOf(error) {
  return Object(error).code;
}

module.exports = { QUEUED_MAX, codeOf, overloaded, shorten, timedOut, toTimeout };
