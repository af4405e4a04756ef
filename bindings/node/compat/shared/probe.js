// @ts-check
'use strict';
// Sends a greeting to a member of another cluster, through a temporary client. In a greeting, two
// clusters exchange their *ranks*, which decide which of them moves into the other (`meeting.js`).

const { once } = require('node:events');
const { failure } = require('./callbacks.js');
const { QUORUM_TIMEOUT } = require('./rank.js');

/** @typedef {import('./rank.js').Rank} Rank */
/**
 * @typedef {object} Greeting
 * @property {Rank} [rank] the sender's rank; without it, the receiver only reports its own
 * @property {string} [knownFrom] a cluster that the sender and the receiver once shared
 */

const GREET = 'meeting/greet';
/** Default milliseconds to wait for a first answer. */
const JOIN_TIMEOUT = 5000;
/** Milliseconds to wait for a connection. */
const PROBE_TIMEOUT = 1500;

/**
 * @param {import('./opener.js').Opener} opener
 * @param {string} address
 * @param {() => Promise<Greeting>} greeting called once connected, so that the rank is current
 * @param {AbortSignal} signal
 * @returns {Promise<Rank | undefined>} the member's rank; undefined if it is changing clusters or
 *   leaving
 */
async function probe(opener, address, greeting, signal) {
  const quiet = { metrics: undefined, log: () => {}, logLevel: /** @type {const} */ ('error') };
  const options = { ...quiet, timeout: PROBE_TIMEOUT, openTimeout: undefined, signal };
  const client = await opener.openClient([address], options);
  // The member disconnects when it moves to another cluster. Abort the request at that point, or
  // the request would wait until its timeout.
  const stop = new AbortController();
  const abort = () => stop.abort();
  client.on('disconnect', () => setImmediate(abort));
  signal.addEventListener('abort', abort);
  try {
    signal.throwIfAborted();
    const [{ member }] = await once(client, 'connect', { signal: stop.signal });
    const call = { timeout: 3 * QUORUM_TIMEOUT, once: true, signal: stop.signal };
    return await (await client.requestTo(member, GREET, await greeting(), call)).json();
  } catch (error) {
    signal.throwIfAborted();
    const { code } = Object(error);
    if (code === 'RING_HALTED') throw error;
    if (code !== 'RING_NO_HANDLER') return undefined;
    throw failure('RING_NO_HANDLER', 'that member runs the native API, not this module', error);
  } finally {
    signal.removeEventListener('abort', abort);
    await client.close({ timeout: 1 });
  }
}

/**
 * @param {string[]} addresses
 * @param {Error} cause
 * @returns {Error}
 */
function joinFailed(addresses, cause) {
  const text = `cannot join ${addresses.join(', ')}: ${cause.message}`;
  return Object.assign(failure('RING_TIMEOUT', text, cause), { name: 'JoinFailedError' });
}

module.exports = { GREET, JOIN_TIMEOUT, PROBE_TIMEOUT, joinFailed, probe };
