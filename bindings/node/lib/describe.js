// @ts-check
'use strict';
// Describes a call and its subject (such as a partition or a topic) as the library would. Used for
// errors that come without a message.

const { operations } = require('./addon.js');

/** @param {number} op */
function nameOf(op) {
  return operations[op]?.[0] ?? 'call';
}

/**
 * Describes a call and its subject, for example `put in "users"`.
 * @param {number} op
 * @param {string} [partition]
 * @param {string | Uint8Array} [key]
 * @param {import('./calls.js').More} [more]
 */
function describe(op, partition, key, more) {
  const link = operations[op]?.[1];
  const named = more?.route || more?.procs?.[2] || more?.procs?.[1] || more?.steps?.[1];
  const subject = named || (link === 'of proc' ? key : partition || key) || more?.logs?.[0];
  if (!link || !subject) return nameOf(op);
  return `${nameOf(op)} ${link} ${JSON.stringify(String(Buffer.from(subject)).slice(0, 255))}`;
}

/**
 * Returns an error handler for a call that is made of other operations. It replaces the name of the
 * failed operation with the name of the call, and throws the error again.
 * @param {string} name
 * @returns {(error: any) => never}
 */
function failAs(name) {
  return (error) => {
    if (error?.outcomeUnknown !== undefined) {
      const message = error.message.replace(/^[a-z-]+/, name);
      error.stack = error.stack?.replace(error.message, () => message);
      error.message = message;
    }
    throw error;
  };
}

exports.describe = describe;
exports.failAs = failAs;
exports.nameOf = nameOf;
