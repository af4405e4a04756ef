// @ts-check
'use strict';
// Sends a greeting to a member of another cluster, through a temporary client. In a greeting, two
// clusters exchange their *ranks*, which decide which of them moves into the other (`meeting.js`).

const { once } = require('node:events');
const { failure } = require('./callbacks.js');
const { QUORUM_TIMEOUT } = require('./rank.js');

/** @typedef {import('../../index.js').RingNode} RingNode */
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
/** The causes that show that no member of a cluster of this name listens at an address. */
const CLOSED = ['RING_CAUSE_CONNECTION_REFUSED', 'RING_CAUSE_CLUSTER_NAME'];

/**
 * @param {import('./opener.js').Opener} opener
 * @param {string} address
 * @param {AbortSignal} signal
 * @param {() => Promise<Greeting>} [greeting] called once connected, so that the rank is current
 * @returns {Promise<Rank | undefined>} the member's rank; undefined if it is changing clusters or
 *   leaving. An error has `isClosed` if no member of a cluster of this name listens there
 */
async function probe(opener, address, signal, greeting) {
  const quiet = { metrics: undefined, log: () => {}, logLevel: /** @type {const} */ ('error') };
  const options = { ...quiet, timeout: PROBE_TIMEOUT, openTimeout: undefined, signal };
  const client = await opener.openClient([address], options).catch((error) => {
    throw Object.assign(error, { isClosed: CLOSED.includes(error.causeCode) });
  });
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
    return await (await client.requestTo(member, GREET, (await greeting?.()) ?? {}, call)).json();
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
 * The other members, without those whose address a later member has taken.
 * @param {RingNode} node
 */
function othersOf(node) {
  const [self, members] = [node.whoami(), node.members()];
  const taken = new Set(members.flatMap((one) => (one.standing === 'Lost' ? [] : one.address)));
  return members.filter(
    ({ id, standing, address }) => id !== self && !(standing === 'Lost' && taken.has(address)),
  );
}

/**
 * Whether some members are not connected, and all of those are gone. A silent member is not gone.
 * @param {import('./opener.js').Opener} opener
 * @param {RingNode} node
 * @param {AbortSignal} signal
 * @param {{ isGone?: (rank: Rank) => boolean, former?: string[] }} [more] `isGone` decides for an
 *   address in another cluster, and `former` replaces the absent members' addresses
 */
async function areAbsentGone(opener, node, signal, { isGone = () => true, former } = {}) {
  const absent = () => former ?? othersOf(node).flatMap((it) => (it.connected ? [] : it.address));
  const check = async (/** @type {string} */ address) => {
    const rank = await probe(opener, address, signal).catch((error) => error);
    return rank?.isClosed || (rank?.id && rank.id !== node.clusterId() && isGone(rank));
  };
  const before = absent();
  const areGone = before.length > 0 && (await Promise.all(before.map(check))).every(Boolean);
  return areGone && String(absent()) === String(before);
}

/** @type {(addresses: string[], cause: Error) => Error} */
function joinFailed(addresses, cause) {
  const text = `cannot join ${addresses.join(', ')}: ${cause.message}`;
  return Object.assign(failure('RING_TIMEOUT', text, cause), { name: 'JoinFailedError' });
}

module.exports = { GREET, JOIN_TIMEOUT, PROBE_TIMEOUT, areAbsentGone, joinFailed, othersOf, probe };
