// @ts-check
'use strict';
// The type, the stack and the causes of what a job's handler has thrown. Worker threads load this
// file, so it does not use the addon.

const simulated = require('./simulated.js');
const { messageOf } = require('./thrown.js');

/**
 * @typedef {object} Trace
 * @property {string} [type]
 * @property {string} [stack]
 * @property {boolean} [isFenced] whether the error or one of its causes is `RING_FENCED`
 */

/** The most errors in one stack. */
const ERRORS_MAX = 16;

/** The traces of errors that were copied from a thread. @type {WeakMap<object, Trace>} */
const kept = new WeakMap();

/**
 * @param {any} error
 * @returns {Trace}
 */
function traceOf(error) {
  if (typeof error !== 'object' || error === null) return {};
  const original = kept.get(error);
  if (original) return original;
  try {
    const errors = withCauses(error);
    return {
      type: typeOf(error),
      stack: errors.map(stackOf).join('\nCaused by: '),
      isFenced: errors.some((one) => one?.code === 'RING_FENCED'),
    };
  } catch {
    return {}; // a getter has thrown
  }
}

/**
 * Gives the copy of an error the trace of its original.
 * @param {unknown} error
 * @param {Trace} trace
 */
function keepTrace(error, trace) {
  if (typeof error === 'object' && error !== null) kept.set(error, trace);
}

/** The members of an `AggregateError` count as its causes. @param {any} error */
function withCauses(error) {
  const errors = new Set([error]);
  for (const one of errors) {
    if (errors.size >= ERRORS_MAX) break;
    if (one?.cause) errors.add(one.cause);
    if (one instanceof AggregateError) for (const member of one.errors) errors.add(member);
  }
  return [...errors].slice(0, ERRORS_MAX);
}

/** A subclass that sets no name inherits `Error`. @param {any} error */
function typeOf({ name, constructor }) {
  return typeof name === 'string' && name !== 'Error' ? name : String(constructor?.name ?? '');
}

/** Omits an error's other properties, which often hold credentials. @param {any} error */
function stackOf(error) {
  // Frames have paths and line numbers, on which the replay of a seed must not depend.
  if (simulated.current()) return `${typeOf(Object(error))}: ${messageOf(error)}`;
  return typeof error?.stack === 'string' ? error.stack : messageOf(error);
}

exports.keepTrace = keepTrace;
exports.traceOf = traceOf;
