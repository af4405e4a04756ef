// @ts-check
'use strict';
// An orderly exit from a cluster.

const { setTimeout: delay } = require('node:timers/promises');

/** @typedef {import('../../index.js').RingNode} RingNode */

/** The member stops trying to leave if no replica transfer completes for this many milliseconds. */
const PATIENCE = { healthy: 60_000, degraded: 5000 };

/**
 * Transfers a member's replicas to the other members, and waits while that makes progress. If
 * in-memory members closed one by one without this transfer, the cluster would lose its majority.
 * @param {RingNode} node
 * @returns {Promise<boolean>} whether the member has left
 */
async function depart(node) {
  const self = node.whoami();
  const active = () => node.members().filter((m) => m.id !== self && m.standing === 'Active');
  const hasHeir = () => active().some(({ connected }) => connected);
  if (!hasHeir()) return false;
  const left = node.leave().then(
    () => true,
    () => false,
  );
  let replicas = Infinity;
  let progressAt = performance.now();
  while (hasHeir()) {
    const outcome = await Promise.race([left, delay(50)]);
    if (outcome !== undefined) return outcome;
    const { groups } = await node.status();
    if (groups.length < replicas) [replicas, progressAt] = [groups.length, performance.now()];
    const isHealthy =
      active().every(({ connected }) => connected) && groups.every(({ leader }) => leader);
    if (performance.now() - progressAt > PATIENCE[isHealthy ? 'healthy' : 'degraded']) break;
  }
  return false;
}

exports.depart = depart;
