// @ts-check
'use strict';
// Merges two clusters when a link forms between them, for example after `addPeer` on a node that
// started alone.
//
// A cluster of one node moves to the other cluster, unless a key has different values in the two
// clusters. Larger clusters stay apart. A link is not authenticated, so the node does not move on
// the basis of a link alone. It first opens a client of the other cluster, authenticated by keys or
// a secret. This client verifies the other cluster and copies the data to it.

const { open } = require('../../index.js');
const { withWarnings } = require('../shared/warnings.js');
const { failure } = require('../shared/callbacks.js');
const { scope } = require('./condition.js');
const { addMissing } = require('./partition.js');

/** @typedef {import('./link.js').Status} Status */
/** @typedef {import('./session.js').Context} Context */
/** @typedef {import('./session.js').Session} Session */

const OPEN_TIMEOUT = 3000;

/**
 * Whether the cluster of `own` must move. This is true for at most one of the two sides.
 * @param {Status} own
 * @param {Status} other
 * @returns {boolean}
 */
function mustMove(own, other) {
  if (own.size !== 1) return false;
  return !own.address || other.size !== 1 || String(other.cluster) < String(own.cluster);
}

/**
 * Copies this node's keys to the cluster of `other`. On success the session stops serving.
 * @param {Session} session
 * @param {Context} context
 * @param {Status} other
 * @returns {Promise<string | undefined>} the cluster to join; undefined if either cluster has
 *   changed meanwhile
 */
async function moveData(session, context, other) {
  const { mesh, settings, store, changed } = context;
  const { signal } = session;
  const life = scope(signal);
  const { cluster = 'level-2pc', keys, secret, acceptSecret, insecure, timeout } = settings.ring;
  const { log, logLevel } = settings.ring;
  const common = { cluster, keys, secret, acceptSecret, insecure, timeout, log, logLevel };
  const transport = mesh.transport(life.signal);
  const options = withWarnings({ ...common, gossip: false, transport, signal });
  const join = String(other.name);
  const isAlone = () => session.node.members({ clients: true }).length === 1;
  let client;
  try {
    client = await open({ ...options, client: true, join, openTimeout: OPEN_TIMEOUT });
    if (client.clusterId() !== other.cluster || !isAlone()) return undefined;
    session.isServing = false;
    await changed.until(() => session.busy === 0, signal);
    await session.catchUp(performance.now() + settings.timeout);
    const { count, first } = await addMissing(client, store, { signal, dryRun: true });
    if (count > 0) {
      const keys = `${count} keys, such as ${JSON.stringify(String(first))}, differ`;
      throw apart(other, `${keys}. Delete them on one side`);
    }
    await addMissing(client, store, { signal });
  } finally {
    life.abort();
    changed.notify();
    await client?.close();
  }
  return isAlone() ? other.cluster : undefined;
}

/** @param {Status} other @param {string} reason @returns {Error} */
function apart(other, reason) {
  const peer = other.address ?? other.name;
  return failure(
    'RING_CONFLICT',
    `peer ${peer} is in another cluster and gets no writes: ${reason}`,
  );
}

module.exports = { apart, moveData, mustMove };
