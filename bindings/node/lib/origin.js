// @ts-check
'use strict';
// Gives errors the stack of the code that made the call. An error is created when its event
// arrives, and no frame of the caller is on the stack then.
//
// Capturing a stack costs more than a whole `put` call, so the rate of captures is limited. If a
// call fails and its stack was not captured, its error gets the frames of the async functions that
// await the call. V8 finds those frames at no cost to calls that succeed.

const simulated = require('./simulated.js');

/** @typedef {{ stack?: string }} Origin */

/** At most `CAPTURES_MAX` calls capture their stack in every `PERIOD` milliseconds. */
const [CAPTURES_MAX, PERIOD] = [100, 1000];

/**
 * An option that marks a call from a background loop. Such a call captures no stack, because the
 * stack would have no application frames.
 */
const BACKGROUND = Symbol('background');

let left = 0;
let periodEnd = 0;

/**
 * The current stack.
 * @param {Function} [below] the frames of this function and its callees are omitted
 * @returns {Origin}
 */
function capture(below = capture) {
  const origin = {};
  Error.captureStackTrace(origin, below);
  return origin;
}

/**
 * The current stack, unless calls are too frequent.
 * @param {Function} below
 */
function sample(below) {
  // A call without a stack fails a few promise reactions later, which a replay would notice.
  if (simulated.current()) return capture(below);
  if (left === 0) {
    const now = performance.now();
    if (now < periodEnd) return undefined;
    [left, periodEnd] = [CAPTURES_MAX, now + PERIOD];
  }
  left--;
  return capture(below);
}

/**
 * Replaces an error's stack frames with those of `origin`.
 * @template {Error} E
 * @param {E} error
 * @param {Origin | undefined} origin
 * @returns {E}
 */
function attach(error, origin) {
  // With a custom `Error.prepareStackTrace`, `stack` may not be a string.
  const frames = typeof origin?.stack === 'string' && /\n.*/s.exec(origin.stack);
  if (frames) error.stack = `${error.name}: ${error.message}${frames[0]}`;
  return error;
}

/**
 * Rejects with an error that has the frames of the async functions that await the result.
 * @param {Error} error
 * @returns {Promise<never>}
 */
async function rejectAwaited(error) {
  // Wait until the call's promise has adopted this function's promise. V8 follows that link to find
  // the frames.
  await undefined;
  await undefined;
  Error.captureStackTrace(error);
  throw error;
}

/**
 * Whether the calling async function is awaited, directly or not, by a call of `waiter`. The caller
 * must have been suspended before, so that only the functions that await it are on its stack.
 * @param {Function} waiter an async function with a unique name
 */
function isAwaitedBy(waiter) {
  const { stackTraceLimit, prepareStackTrace } = Error;
  try {
    Reflect.set(Error, 'stackTraceLimit', Infinity);
    Reflect.set(Error, 'prepareStackTrace', undefined);
    return String(capture().stack).includes(waiter.name);
  } finally {
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
    Reflect.set(Error, 'prepareStackTrace', prepareStackTrace);
  }
}

exports.BACKGROUND = BACKGROUND;
exports.attach = attach;
exports.capture = capture;
exports.isAwaitedBy = isAwaitedBy;
exports.rejectAwaited = rejectAwaited;
exports.sample = sample;
