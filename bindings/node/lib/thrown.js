// @ts-check
'use strict';
// Reads the values that handlers throw. Any getter of such a value may throw too.

const { inspect } = require('node:util');

/** Error texts are truncated to this length, because a dead letter keeps at most 1,024 bytes. */
const ERROR_MAX = 1024;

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
 * @returns {unknown} the property `retryDelay`, unvalidated
 */
function givenDelay(error) {
  try {
    return error?.retryDelay;
  } catch {
    return 'unreadable';
  }
}

exports.givenDelay = givenDelay;
exports.textOf = textOf;
