// @ts-check
'use strict';
// The API of the package clusterluck on libring. See docs/guide/migrating.md.

const { ClusterNode } = require('./cluster.js');
const { GenServer } = require('./gen-server.js');
const { GossipRing, gossipDefaults } = require('./gossip.js');
const { NetKernel, kernelDefaults } = require('./kernel.js');
const { Node } = require('./node.js');
const { omittedExports } = require('./omitted.js');
const { DLMServer, DSMServer, serverDefaults } = require('./servers.js');

/** @typedef {import('./index.js').ServerOptions} ServerOptions */

const consts = {
  kernelOpts: kernelDefaults(),
  gossipOpts: gossipDefaults(),
  dsmOpts: serverDefaults(),
  dlmOpts: serverDefaults(),
};

/**
 * @param {string} id
 * @param {string} [host]
 * @param {number} [port]
 * @param {import('./index.js').KernelOptions} [options]
 */
function createKernel(id, host, port, options) {
  // As in clusterluck, these options replace only an argument that is given and empty.
  if (host === null || host === '') host = options?.networkHost;
  if (port === null) port = options?.networkPort;
  return new NetKernel(undefined, id, host, port, options);
}

/**
 * @param {NetKernel} kernel
 * @param {import('./index.js').GossipOptions} [options]
 */
function createGossip(kernel, options) {
  return new GossipRing(kernel, undefined, undefined, options);
}

/**
 * @param {string} id
 * @param {string} [host]
 * @param {number} [port]
 * @param {import('./index.js').ClusterOptions} [options]
 */
function createCluster(id, host, port, options) {
  const ring = options?.ring ?? options?.kernelOpts?.ring;
  const kernel = createKernel(id, host, port, { ...options?.kernelOpts, ring });
  return new ClusterNode(kernel, createGossip(kernel, options?.gossipOpts));
}

/** @param {ClusterNode} cluster */
function createGenServer(cluster) {
  return new GenServer(cluster.kernel());
}

/**
 * @param {ClusterNode} cluster
 * @param {ServerOptions} [options]
 */
function createDSM(cluster, options) {
  return new DSMServer(cluster.gossip(), cluster.kernel(), options);
}

/**
 * @param {ClusterNode} cluster
 * @param {ServerOptions} [options]
 */
function createDLM(cluster, options) {
  return new DLMServer(cluster.gossip(), cluster.kernel(), options);
}

module.exports = {
  ...omittedExports,
  ClusterNode,
  DLMServer,
  DSMServer,
  GenServer,
  GossipRing,
  NetKernel,
  Node,
  consts,
  createCluster,
  createDLM,
  createDSM,
  createGenServer,
  createGossip,
  createKernel,
};
