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
  const fails = fields.flatMap((field) => {
    const value = Reflect.get(job, field);
    if (field === 'id' || field === 'holder')
      return typeof value === 'string' ? [] : [[field, 'must be a string']];
    return typeof value === 'number' && value > 0 ? [] : [[field, 'must be a positive number']];
  });
  if (fails.length === 0) return job;
  const error = failure('RING_INVALID', `Malformed job for command '${command}'.`);
  return Object.assign(error, { fails: Object.fromEntries(fails) });
}

module.exports = { LOCK_COMMANDS, SEMAPHORE_COMMANDS, parseJob };
