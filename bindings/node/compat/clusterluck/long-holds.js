// @ts-check
'use strict';
// Renews the leases of holders that asked for more than the maximum lease duration. Each lease is
// renewed by the member that owns the holder's key in the catalog partition (`store.js`), so
// renewal does not depend on the node that acquired the lease.

const { LONG, storeOf } = require('./store.js');

/** @typedef {import('./host.js').Host} Host */
/** @typedef {import('./store.js').Entry} Entry */

const SWEEP_INTERVAL = 5 * 60 * 1000;

/**
 * Renews the holders whose catalog keys this node owns, until the returned function is called.
 * @param {Host} host
 * @returns {() => void}
 */
function keepLongHolds(host) {
  /** @type {Set<NodeJS.Timeout>} */
  const timers = new Set();
  /** @param {unknown} error */
  const report = (error) => {
    if (!host.isStopped) host.warn('cannot maintain holders of more than 24 hours', error);
  };
  /** @param {Entry} entry @param {number} left */
  const endInTime = (entry, left) => {
    const [cluster, revision] = [host.node?.clusterId(), entry.revision];
    const end = () => {
      timers.delete(timer);
      // A token has no meaning in another cluster.
      const ended = host.write(async (node) => {
        if (node.clusterId() !== cluster) return;
        const store = storeOf(node);
        // The comparison fails if the holder has acquired again and recorded a later end time.
        const { swapped } = await store.catalog.compareAndSet(entry.key, { revision });
        if (swapped) await store.end(entry, entry.token);
      });
      ended.catch(report);
    };
    const timer = setTimeout(end, Math.max(left, 0)).unref();
    timers.add(timer);
  };
  /** @param {import('../../index.js').RingNode} node */
  const sweep = async (node) => {
    const store = storeOf(node);
    for (const entry of await store.entries(LONG)) {
      if (!node.isMine(entry.key)) continue;
      if (await store.renew(entry)) {
        const left = await store.timeLeft(entry);
        if (left < SWEEP_INTERVAL) endInTime(entry, left);
      } else await store.catalog.compareAndSet(entry.key, { revision: entry.revision });
    }
  };
  timers.add(setInterval(() => host.use(sweep).catch(report), SWEEP_INTERVAL).unref());
  return () => timers.forEach(clearTimeout);
}

module.exports = { keepLongHolds };
