// @ts-check
'use strict';
// The options of a proc: their encoding for the addon, and their merge with the stored options.

const { constants } = require('./addon.js');
const check = require('./check.js');

const { RING_PROC_EXISTING, RING_PROC_CONTINUE } = constants;

/** @typedef {import('../index.js').ProcInfo} ProcInfo */
/** @typedef {import('../index.js').ProcOptions} ProcOptions */

const OFFSET = /^(|>|\$>|\d+|\d+-\d+|:\d+)$/;
const PROC_OPTIONS = ['offset', 'maxReclaims', 'reclaimTimeout', 'onMaxReclaims', 'deadLetter'];

/**
 * Encodes a proc for `read_procs` in src/op.c.
 * @param {string} topic
 * @param {string} name
 * @param {ProcOptions} [options] if omitted, the proc must exist
 */
function flattenProc(topic, name, options) {
  const given = check.options(options, PROC_OPTIONS);
  const { offset = '', maxReclaims, reclaimTimeout, onMaxReclaims, deadLetter } = given;
  if (![undefined, 'disable', 'continue'].includes(onMaxReclaims))
    throw check.wrong('onMaxReclaims', "'disable' or 'continue'", onMaxReclaims);
  if (onMaxReclaims && deadLetter !== undefined)
    throw check.invalid('deadLetter: cannot be combined with `onMaxReclaims`');
  if (reclaimTimeout !== undefined) check.milliseconds('reclaimTimeout', reclaimTimeout);
  const numbers = Float64Array.of(
    (options ? 0 : RING_PROC_EXISTING) | (onMaxReclaims === 'continue' ? RING_PROC_CONTINUE : 0),
    maxReclaims === undefined ? 0 : check.positive('maxReclaims', maxReclaims),
    reclaimTimeout === Infinity ? -1 : (reclaimTimeout ?? 0),
  );
  const dead = deadLetter === undefined ? '' : check.name('deadLetter', deadLetter);
  return [Buffer.from(numbers.buffer), topic, name, check.text('offset', offset), dead];
}

/**
 * The options of an existing proc after the given ones have been applied.
 * @param {ProcInfo} stored
 * @param {ProcOptions} given
 * @returns {ProcOptions | undefined} undefined if nothing changes
 */
function merge(stored, given) {
  /** @type {ProcOptions} */
  const old = {
    maxReclaims: stored.maxReclaims,
    reclaimTimeout: stored.reclaimTimeout ?? Infinity,
    onMaxReclaims: stored.onMaxReclaims === 'dead_letter' ? undefined : stored.onMaxReclaims,
    deadLetter: stored.deadLetter,
  };
  // These two options form one setting, so giving either replaces both.
  const { onMaxReclaims, deadLetter } = (given.onMaxReclaims ?? given.deadLetter) ? given : old;
  const { maxReclaims = old.maxReclaims, reclaimTimeout = old.reclaimTimeout } = given;
  const isSame =
    maxReclaims === old.maxReclaims &&
    Math.floor(Number(reclaimTimeout)) === old.reclaimTimeout &&
    onMaxReclaims === old.onMaxReclaims &&
    deadLetter === old.deadLetter;
  return isSame ? undefined : { maxReclaims, reclaimTimeout, onMaxReclaims, deadLetter };
}

exports.OFFSET = OFFSET;
exports.PROC_OPTIONS = PROC_OPTIONS;
exports.flattenProc = flattenProc;
exports.merge = merge;
