// @ts-check
'use strict';
// Callbacks and errors in the style of the packages that the compatibility modules emulate.

/**
 * @template T
 * @typedef {(error: Error | null, result?: T) => void} Callback
 */

/**
 * @param {unknown} thrown
 * @returns {Error} `thrown` itself if it is an error, which keeps its `code` and `outcomeUnknown`
 */
function toError(thrown) {
  return thrown instanceof Error ? thrown : new Error(String(thrown), { cause: thrown });
}

/**
 * Passes the outcome of a promise to a callback, exactly once. The callback runs outside the
 * promise chain, so an error that it throws is an uncaught exception.
 * @template T
 * @param {Promise<T>} promise
 * @param {Callback<T>} callback
 * @returns {void}
 */
function settle(promise, callback) {
  promise.then(
    (result) => process.nextTick(callback, null, result),
    (thrown) => process.nextTick(callback, toError(thrown)),
  );
}

/**
 * Runs a listener or a logger. Its error is uncaught, but does not interrupt the caller.
 * @param {() => void} run
 */
function safely(run) {
  try {
    run();
  } catch (error) {
    process.nextTick(() => {
      throw error;
    });
  }
}

/**
 * Creates an error that has the properties of a `RingError`.
 * @param {import('../../index.js').ErrorCode} code
 * @param {string} message
 * @param {unknown} [cause] its `outcomeUnknown` is kept
 * @returns {Error & { code: string, outcomeUnknown: boolean }}
 */
function failure(code, message, cause) {
  const error = new Error(message, cause === undefined ? undefined : { cause });
  return Object.assign(error, { code, outcomeUnknown: Object(cause).outcomeUnknown === true });
}

/**
 * Creates the error for a call of the emulated package that the module does not implement.
 * @param {string} call such as `db.quorum`
 * @param {string} replacement such as `db.batch`
 * @returns {Error}
 */
function notOffered(call, replacement) {
  return failure('RING_UNSUPPORTED', `${call} is not offered by libring: use ${replacement}`);
}

module.exports = { failure, notOffered, safely, settle, toError };
