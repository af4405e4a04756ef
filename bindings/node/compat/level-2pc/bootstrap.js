// @ts-check
'use strict';
// Decides whether a new node bootstraps a cluster or joins one, based on the statuses that its
// peers report over their status connections, called *links* (`link.js`).
//
// A node's closure is the node, its listed peers, their listed peers, and so on. The nodes of a
// closure bootstrap together if each has all the others in its own closure. This rule ensures that
// they all compute the same initial members. Merely counting the listed peers would not ensure
// that. Any node that fails the rule joins instead.

/** @typedef {import('./link.js').Status} Status */
/** @typedef {Pick<import('./mesh.js').Mesh, 'own' | 'at' | 'wasTried'>} Links */
/**
 * How to open the libring node.
 * @typedef {object} Plan
 * @property {string[]} join member names
 * @property {string[]} initial the names of the initial members, if this node is one of them
 * @property {string} [cluster] the id of the cluster, if it exists
 */

/**
 * @param {Links} links
 * @param {Status} start
 * @returns {{ nodes: Map<string, Status>, missing: string[] }} the statuses by replicator id, and
 *   the addresses that have no link
 */
function closureOf(links, start) {
  const nodes = new Map([[start.id, start]]);
  const missing = new Set();
  for (const { listed } of nodes.values()) {
    for (const address of listed) {
      const status = links.at(address);
      if (!status) missing.add(address);
      else if (!nodes.has(status.id)) nodes.set(status.id, status);
    }
  }
  return { nodes, missing: [...missing] };
}

/**
 * @param {Links} links
 * @returns {Plan | undefined} undefined: the node must wait
 */
function choosePlan(links) {
  const { own } = links;
  const { nodes, missing } = closureOf(links, own);
  const others = [...nodes.values()].slice(1);
  const cluster = others.find((status) => status.cluster && status.name)?.cluster;
  if (cluster) {
    // One of the remaining addresses may turn out to be this node's own.
    if (!own.name && missing.some((address) => !links.wasTried(address))) return undefined;
    return joining(others, cluster);
  }
  if (missing.length > 0) return undefined;
  if (!others.every((status) => closureOf(links, status).nodes.has(own.id))) return undefined;
  const names = [own, ...others].flatMap(({ name }) => name ?? []).sort();
  return names.length === nodes.size ? { join: names, initial: names } : undefined;
}

/**
 * @param {Status[]} others
 * @param {string} cluster
 * @returns {Plan | undefined} undefined: no member of that cluster is linked
 */
function joining(others, cluster) {
  const join = others.flatMap((status) => (status.cluster === cluster && status.name) || []);
  return join.length > 0 ? { join, initial: [], cluster } : undefined;
}

module.exports = { choosePlan, closureOf, joining };
