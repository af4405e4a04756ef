// @ts-check
'use strict';
// The errors of PipeProc. Their messages must match PipeProc's, because programs compare them.

const { failure, toError } = require('../shared/callbacks.js');
const warnings = require('../shared/warnings.js');

/** @typedef {import('../../index.js').ErrorCode} ErrorCode */

/** The PipeProc message for each libring error code, in all calls. */
const MESSAGES = new Map([
  ['RING_NO_TOPIC', 'invalid_topic'],
  ['RING_NO_PROC', 'invalid_proc'],
  ['RING_NAME_TAKEN', 'proc_name_not_unique'],
  ['RING_DISABLED', 'proc_is_disabled'],
]);

/**
 * @param {unknown} thrown
 * @returns {ErrorCode}
 */
function codeOf(thrown) {
  return Object(thrown).code;
}

/**
 * @param {unknown} thrown
 * @returns {Error} the error, with PipeProc's message if PipeProc has one for it
 */
function translate(thrown) {
  const message = MESSAGES.get(codeOf(thrown));
  const error = toError(thrown);
  return message && message !== error.message ? failure(codeOf(thrown), message, error) : error;
}

/**
 * @param {string} message
 * @param {unknown} [cause]
 */
function invalid(message, cause) {
  return failure('RING_INVALID', message, cause);
}

/** @param {unknown} [cause] */
function noActiveNode(cause) {
  return failure('RING_CLOSED', 'no_active_node', cause);
}

/** Whether an error is caused by an outage or by load. @param {unknown} thrown */
function isTransient(thrown) {
  const codes = ['RING_AGAIN', 'RING_TIMEOUT', 'RING_OUTCOME_UNKNOWN', 'RING_LOCKED'];
  return codes.includes(codeOf(thrown));
}

/** Whether a call failed because its claim is no longer open. @param {unknown} thrown */
function isClaimEnded(thrown) {
  return ['RING_ACKED', 'RING_FENCED', 'RING_NO_CLAIM'].includes(codeOf(thrown));
}

/**
 * Rethrows an error, unless it says that the claim or its proc is gone.
 * @param {unknown} error
 */
function ignoreEnded(error) {
  if (!isClaimEnded(error) && codeOf(error) !== 'RING_NO_PROC') throw error;
}

/**
 * Reports a background failure, which no call can return.
 * @param {string} what
 * @param {unknown} [thrown]
 */
function warn(what, thrown) {
  const reason = thrown === undefined ? '' : `: ${toError(thrown).message}`;
  process.emitWarning(`pipeproc: ${what}${reason}`, 'RingWarning');
}

/**
 * Unless the program sets the option `log`, emits libring's important warnings as process
 * warnings, with advice that names this module's calls.
 * @param {import('../../index.js').OpenOptions} options
 * @returns {import('../../index.js').OpenOptions}
 */
function withWarnings(options) {
  return warnings.withWarnings(options, (text) =>
    warn(text.replace(/run `ring topic resume .*`/, 'call resumeProc')),
  );
}

/**
 * Parses an option that is a count or a time. As in PipeProc, 0 selects the default.
 * @param {string} name
 * @param {unknown} value
 * @param {number} byDefault
 * @returns {number}
 */
function positive(name, value, byDefault) {
  const number = Math.ceil(Number(value || byDefault));
  if (number >= 0) return Math.min(number, INTEGER_MAX);
  throw invalid(`${name} must be a positive number, not ${String(value)}`);
}

/** The upper limit for a proc's numeric options, and for a timer's delay in milliseconds. */
const INTEGER_MAX = 2 ** 31 - 1;

module.exports = {
  INTEGER_MAX,
  codeOf,
  ignoreEnded,
  invalid,
  isClaimEnded,
  isTransient,
  noActiveNode,
  positive,
  translate,
  warn,
  withWarnings,
};
