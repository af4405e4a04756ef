// @ts-check
'use strict';
// Validates the arguments of semaphore and lock operations (*jobs*, in clusterluck's terms).

const { failure } = require('../shared/callbacks.js');

/** @typedef {'id' | 'holder' | 'n' | 'timeout'} Field */
/** @typedef {Map<unknown, Field[]>} Commands */

/** @type {Commands} */
const SEMAPHORE_COMMANDS = new Map([
  ['create', ['id', 'n']],
  ['read', ['id']],
  ['destroy', ['id']],
  ['post', ['id', 'holder', 'timeout']],
  ['close', ['id', 'holder']],
]);
/** @type {Commands} */
const LOCK_COMMANDS = new Map([
  ['rlock', ['id', 'holder', 'timeout']],
  ['wlock', ['id', 'holder', 'timeout']],
  ['runlock', ['id', 'holder']],
  ['wunlock', ['id', 'holder']],
]);

/**
 * @template T
 * @param {Commands} commands
 * @param {T} job
 * @param {unknown} command
 * @returns {T | Error}
 */
function parseJob(commands, job, command) {
  if (typeof job !== 'object' || job === null)
    return failure('RING_INVALID', 'Malformed job; must be an object.');
  const fields = commands.get(command);
  if (!fields) {
    const name = typeof command === 'object' ? JSON.stringify(command) : String(command);
    return failure('RING_INVALID', `Malformed job; unrecognized command '${name}'`);
  }
  const { id, holder, n, timeout } = /** @type {{ [field: string]: unknown }} */ (job);
  const valid = {
    id: typeof id === 'string',
    holder: typeof holder === 'string',
    n: typeof n === 'number' && n > 0,
    timeout: typeof timeout === 'number' && timeout > 0,
  };
  const fails = fields.filter((field) => !valid[field]);
  if (fails.length === 0) return job;
  const error = failure('RING_INVALID', `Malformed job for command '${command}'.`);
  return Object.assign(error, { fails });
}

module.exports = { LOCK_COMMANDS, SEMAPHORE_COMMANDS, parseJob };
