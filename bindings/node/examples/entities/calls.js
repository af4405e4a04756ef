'use strict';
// What both kinds of entity share: how they are called, and where their data is stored.

const { randomUUID } = require('node:crypto');

/**
 * A kind of entity, such as an account. Its states, commands and results are JSON values.
 * @template State, Command, Result
 * @typedef {object} Kind
 * @property {string} name the route of its requests
 * @property {State} initial the state of a new entity
 * @property {(state: State, command: Command) => { state: State, result: Result }} apply
 *   returns the next state. It may run again for a command, so it must have no side effects.
 */

/**
 * The time for which an entity remembers the result of a call. The library retries a request whose
 * member has failed, and so may the caller. Without that memory, a command would be applied twice.
 */
const RESULT_TTL = 3600_000;

/** It exceeds the lease for which a resident entity waits after its member was killed. */
const CALL_TIMEOUT = 20_000;

/**
 * Applies a command to the entity of a key. After an error, the command may or may not have been
 * applied: repeat the call with the same `id`, within `RESULT_TTL`.
 * @template State, Command, Result
 * @param {import('libring').RingNode} node a member or a client
 * @param {Kind<State, Command, Result>} kind
 * @param {string} key
 * @param {Command} command
 * @param {string} [id]
 * @returns {Promise<Result>}
 */
async function callEntity(node, kind, key, command, id = randomUUID()) {
  const response = await node.request(key, kind.name, { id, command }, { timeout: CALL_TIMEOUT });
  return response.json();
}

/**
 * Names the partition of an entity. It has the key `state`, and `result/ID` for each recent call.
 * @param {{ name: string }} kind
 * @param {string} key
 */
function partitionOf(kind, key) {
  return `${kind.name}/${key}`;
}

module.exports = { RESULT_TTL, callEntity, partitionOf };
