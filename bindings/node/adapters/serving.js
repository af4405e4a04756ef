// @ts-check
'use strict';
// Whether this process serves: it has a server that listens. A script, a test run and a primary of
// node:cluster with workers do not serve, although that primary listens on behalf of its workers.
//
// Limits: of the servers that listened before this module was loaded, only those with TCP or in a
// worker of node:cluster are detected, and their end only after up to `INTERVAL`.

const cluster = /** @type {import('node:cluster').Cluster} */ (Object(require('node:cluster')));
const { subscribe } = require('node:diagnostics_channel');
const simulated = require('../lib/simulated.js');

const INTERVAL = 1000;

/** @type {Set<unknown>} */
const servers = new Set();
/** @type {Set<(isServing: boolean) => void>} */
const followers = new Set();
let hasEarlierServer = canHaveEarlierServer();
let wasServing = false;
/** @type {NodeJS.Timeout | undefined} */
let timer;

subscribe('tracing:net.server.listen:asyncEnd', (message) => {
  const { server } = /** @type {{ server: import('node:net').Server }} */ (message);
  servers.add(server);
  hasEarlierServer &&= !cluster.isWorker; // from now on, its servers show when a worker ends
  server.once('close', () => {
    servers.delete(server);
    update();
  });
  update();
});

/**
 * Calls a function, never synchronously, whenever the process begins or ceases to serve.
 * @param {(isServing: boolean) => void} follower
 * @returns {() => void} ends the calls
 */
function followServing(follower) {
  if (simulated.current()) return () => {};
  followers.add(follower);
  if (hasEarlierServer) timer ??= setInterval(update, INTERVAL).unref();
  queueMicrotask(() => {
    if (!update() && wasServing && followers.has(follower)) follower(true);
  });
  return () => followers.delete(follower);
}

/** Notifies the followers of a change. Returns whether there was one. */
function update() {
  hasEarlierServer &&= canHaveEarlierServer();
  if (!hasEarlierServer) clearInterval(timer);
  const isServing = (servers.size > 0 || hasEarlierServer) && !isTestRun() && !hasWorkers();
  if (isServing === wasServing) return false;
  wasServing = isServing;
  for (const follower of followers) follower(isServing);
  return true;
}

/** The servers of a worker are no resources of its own. */
function canHaveEarlierServer() {
  if (cluster.isWorker) return Boolean(process.connected);
  return process.getActiveResourcesInfo().includes('TCPServerWrap');
}

function hasWorkers() {
  return Object.keys(cluster.workers ?? {}).length > 0;
}

/** Jest and vitest set the first variable, and `node --test` the second. */
function isTestRun() {
  return process.env.NODE_ENV === 'test' || process.env.NODE_TEST_CONTEXT !== undefined;
}

exports.followServing = followServing;
