// @ts-check
'use strict';
// Key ranges, as scans, watches and mirrors take them.

const addon = require('./addon.js');
const check = require('./check.js');

const { RING_PREFIX } = addon.constants;

/** @typedef {import('../index.js').Bytes} Bytes */

/**
 * Validates a range of keys, and converts it to the library's format.
 * @param {{ prefix?: Bytes, from?: Bytes, to?: Bytes }} range
 */
function boundsOf({ prefix, from = '', to = '' }) {
  if (prefix !== undefined && (from !== '' || to !== ''))
    throw check.invalid('prefix: cannot be combined with `from` or `to`');
  const flag = prefix === undefined ? 0 : RING_PREFIX;
  return { key: check.bytes('from', prefix ?? from), end: check.bytes('to', to), flag };
}

exports.boundsOf = boundsOf;
