// @ts-check
'use strict';
// An orderly exit from a cluster. Unlike the option `leaveOnClose`, it forces the leave past absent
// members, waits as long as replicas keep moving, and reports a failure to its caller.

const { setTimeout: delay } = require('node:timers/promises');
const { failure } = require('./callbacks.js');
const { areAbsentGone, othersOf } = require('./probe.js');
const { PARTITION } = require('./rank.js');

/**
 * Milliseconds without a completed replica transfer after which a member stops trying to leave, and
 * after which it checks whether the absent members are gone.
 */
const [TRANSFER_TIMEOUT, DEGRADED_TIMEOUT] = [60_000, 5000];
/** The prefix of the keys that record silent members, and their lifetime in milliseconds. */
const [SILENT, SILENCE_TTL] = ['silent/', 600_000];

/**
 * The registry forgets a silent member once its replicas have moved, but that member may return.
 * @param {import('../../index.js').RingNode} node
 */
function recordSilences(node) {
  const [partition, options] = [node.partition(PARTITION), { ttl: SILENCE_TTL, timeout: 60_000 }];
  const record = async (/** @type {bigint} */ member) => {
    const { address, standing } = node.members().find(({ id }) => id === member) ?? {};
    if (address && standing !== 'Leaving') await partition.put(SILENT + address, '', options);
  };
  node.on('disconnect', ({ member }) => record(member).catch(() => {}));
}

/**
 * Transfers a member's replicas to the other members, and waits while that makes progress. If
 * in-memory members closed one by one without this transfer, the cluster would lose its majority.
 * @param {import('./opener.js').Opener} opener
 * @param {import('../../index.js').RingNode} node
 * @param {boolean} [isStateless]
 * @param {AbortSignal} [signal]
 * @returns {Promise<boolean>} false if no member could take over. Rejects if one that may still
 *   need this member does not take over in time
 */
async function depart(opener, node, isStateless, signal = new AbortController().signal) {
  let hasLeft = false;
  node.once('left', () => (hasLeft = true));
  let [replicas, progressAt] = [Infinity, performance.now()];
  const isLast = async () => {
    const entries = isStateless ? [] : node.partition(PARTITION).scan({ prefix: SILENT });
    const former = [];
    for await (const { key } of entries)
      if (String(key) !== SILENT + opener.address) former.push(String(key).slice(SILENT.length));
    return former.length === 0 || areAbsentGone(opener, node, signal, { former });
  };
  const isAlone = () => othersOf(node).length === 0;
  while (!hasLeft && !(isAlone() && (await isLast()) && isAlone())) {
    const connected = othersOf(node).filter((member) => member.connected);
    const hasHeir = connected.some(({ standing }) => standing === 'Active');
    if (!hasHeir && isStateless) break;
    // If all members leave at once, the registry refuses the last one, which waits for the others.
    // Without `force`, an absent member would get replicas, and could block the transfer.
    if (hasHeir) await node.tellToLeave(node.whoami(), { force: true }).catch(() => {});
    const { groups } = await node.status();
    if (groups.length < replicas) [replicas, progressAt] = [groups.length, performance.now()];
    const waited = performance.now() - progressAt;
    const isDegraded = isStateless || !groups.every(({ leader }) => leader);
    const isStuck = connected.length === 0 || (isDegraded && waited > DEGRADED_TIMEOUT);
    const isHopeless = isStuck && (isStateless || (await areAbsentGone(opener, node, signal)));
    if (isHopeless && (isStateless || connected.length === 0)) break;
    if ((isHopeless || waited > TRANSFER_TIMEOUT) && !hasLeft) {
      const text = "no other node has taken over this node's data";
      throw failure('RING_TIMEOUT', `${text}: check that the other nodes are reachable`);
    }
    await delay(20, undefined, { signal });
  }
  return hasLeft;
}

module.exports = { depart, recordSilences };
