// @ts-check
'use strict';
// The values that handlers throw. Any getter of such a value may throw too. Worker threads load
// this file, so it does not use the addon.

const { inspect } = require('node:util');
const check = require('./check.js');

/**
 * What a thrown value requests. The delays are unvalidated.
 * @typedef {object} Verdict
 * @property {unknown} [retryDelay]
 * @property {unknown} [postponeBy]
 * @property {boolean} [isPermanent]
 * @property {boolean} [isDiskFull]
 */

/** Error texts are truncated to this length, because a dead letter keeps at most 1,024 bytes. */
const ERROR_MAX = 1024;
/** Unlike `instanceof`, these marks work across copies of the package. */
const [POSTPONE, PERMANENT] = [Symbol.for('libring.postpone'), Symbol.for('libring.permanent')];

/** The verdicts of errors that were copied from a thread. @type {WeakMap<object, Verdict>} */
const kept = new WeakMap();

/** Runs a job again after `delay`, without counting an attempt. */
class Postpone extends Error {
  /** @param {number} delay milliseconds */
  constructor(delay) {
    super(`postponed by ${check.time('delay', delay)} ms`);
    this.delay = delay;
  }

  get [POSTPONE]() {
    return this.delay;
  }
}
Postpone.prototype.name = 'Postpone';

/** Makes a job dead at once. */
class PermanentError extends Error {
  get [PERMANENT]() {
    return true;
  }
}
PermanentError.prototype.name = 'PermanentError';

/** Fails an attempt, and replaces the backoff with `delay`. */
class Retry extends Error {
  /**
   * @param {number} delay milliseconds
   * @param {string} [message]
   * @param {ErrorOptions} [options]
   */
  constructor(delay, message = 'the handler has requested a retry', options = undefined) {
    super(message, options);
    this.retryDelay = check.time('delay', delay);
  }
}
Retry.prototype.name = 'Retry';

/** Returns a message for any thrown value, followed by those of its causes. @param {any} error */
function textOf(error) {
  try {
    let text = messageOf(error);
    for (let cause = error?.cause; cause && text.length < ERROR_MAX; cause = cause.cause)
      text += `: ${messageOf(cause)}`;
    return text.slice(0, ERROR_MAX);
  } catch {
    return 'an error whose message cannot be read';
  }
}

/**
 * @param {any} error
 * @returns {string}
 */
function messageOf(error) {
  if (typeof error === 'string') return error;
  if (typeof error?.message !== 'string') return inspect(error);
  const own = error.message || String(error.code ?? error.name);
  if (!(error instanceof AggregateError)) return own;
  return `${own}: ${error.errors.map(messageOf).join('; ')}`;
}

/**
 * @param {any} error
 * @returns {Verdict}
 */
function verdictOf(error) {
  try {
    return (
      kept.get(error) ?? {
        retryDelay: error?.retryDelay,
        postponeBy: error?.[POSTPONE],
        isPermanent: error?.[PERMANENT],
        isDiskFull: ['RING_DISK_FULL', 'RING_DIRECTORY_LOST'].includes(error?.code),
      }
    );
  } catch {
    return { retryDelay: 'unreadable' };
  }
}

/**
 * Gives the copy of an error the verdict of its original.
 * @param {any} error
 * @param {Verdict} verdict
 */
function keepVerdict(error, verdict) {
  if (typeof error !== 'object' || error === null) return;
  if (verdict.retryDelay !== undefined) error.retryDelay = verdict.retryDelay;
  kept.set(error, verdict);
}

exports.PermanentError = PermanentError;
exports.Postpone = Postpone;
exports.Retry = Retry;
exports.keepVerdict = keepVerdict;
exports.messageOf = messageOf;
exports.textOf = textOf;
exports.verdictOf = verdictOf;
