// @ts-check
'use strict';
// The implementation of `spawn`: the member, its workers, and the removal of old records.

const { existsSync } = require('node:fs');
const path = require('node:path');
const { failure } = require('../shared/callbacks.js');
const { withSecurity } = require('../shared/network.js');
const { checkTls, endpointOf, nativeAddress, socketAddress } = require('./endpoint.js');
const { positive, warn, withWarnings } = require('./errors.js');
const { listen } = require('./listen.js');
const { Workers } = require('./workers.js');

/** @typedef {import('../../index.js').OpenOptions} OpenOptions */
/** @typedef {import('./endpoint.js').Endpoint} Endpoint */
/** @typedef {import('./listen.js').Defer} Defer */

const NO_PROCESSORS =
  'systemProcs do not run, because anyone who reaches the TCP port could run code in the ' +
  'workers. Set RING_SECRET, use tls, or set ring.insecure in the program';

/**
 * @param {import('./index.js').SpawnOptions} options
 * @returns {import('./session.js').Plan}
 */
function planSpawn(options) {
  const files = options.tls ? checkTls('server', options.tls.server) : undefined;
  if (options.tls) checkTls('client', options.tls.client);
  const endpoint = endpointOf(options, files !== undefined);
  const ring = withWarnings(withSecurity(options.ring));
  const isInMemory = ring.memory ?? (ring.data === undefined && Boolean(options.memory));
  const location = ring.data ?? (options.location || './pipeproc_data');
  const data = isInMemory ? undefined : path.resolve(location);
  const count = positive('workers', options.workers ?? 1, 0);
  const concurrency = positive('workerConcurrency', options.workerConcurrency, 1);
  const restartAfter = positive('workerRestartAfter', options.workerRestartAfter, 0);
  const gc = options.gc === true ? {} : options.gc || {};
  const age = positive('gc.minPruneTime', gc.minPruneTime, 30_000);
  const interval = positive('gc.interval', gc.interval, 30_000);

  /** @param {Defer} defer */
  async function start(defer) {
    if (data) refuseOldDirectory(data);
    const member = { shards: 1, gossip: false, ...ring, data, memory: isInMemory };
    const { node, endpoint: bound, join } = await listen(endpoint, files, member, defer);
    node.on('halt', (error) => warn('the node has halted', error));
    if (options.gc) collect(node, age, interval, defer);
    const isUnsafe = !files && !options.ring?.insecure && isExposed(endpoint, ring);
    const refusal = isUnsafe && count > 0 ? NO_PROCESSORS : undefined;
    if (refusal) warn(refusal);
    else if (count > 0) {
      const { cluster, keys, secret, acceptSecret, insecure, timeout, limits } = ring;
      const security = { keys, secret, acceptSecret, insecure };
      const client = { client: true, join, cluster, ...security, timeout, limits };
      const workers = new Workers(node, { client, concurrency, restartAfter });
      defer(() => workers.stop());
      await workers.start(count);
    }
    return { node, address: socketAddress(bound), refusal };
  }
  const resources = [nativeAddress(endpoint), ...(data ? [data] : [])];
  return { open: () => withCleanup(start), resources, closed: 'closed' };
}

/**
 * Runs `start`, and undoes its steps at `close` or when it fails.
 * @template T
 * @param {(defer: Defer) => Promise<T>} start
 * @returns {Promise<T & { close(): Promise<void> }>}
 */
async function withCleanup(start) {
  /** @type {(() => unknown)[]} */
  const steps = [];
  async function close() {
    const step = steps.pop();
    if (!step) return;
    try {
      await step();
    } finally {
      await close();
    }
  }
  try {
    return { ...(await start((step) => steps.push(step))), close };
  } catch (error) {
    await close().catch((other) => warn('cleanup after a failed spawn failed', other));
    throw error;
  }
}

/** @param {string} directory */
function refuseOldDirectory(directory) {
  if (!existsSync(path.join(directory, 'CURRENT'))) return;
  const text =
    `${directory} holds a LevelDB database of the old PipeProc, which libring cannot read. ` +
    'Choose another location, and copy the logs with range and commit';
  throw failure('RING_UNSUPPORTED', text);
}

/**
 * Whether other machines can connect without a key or a secret.
 * @param {Endpoint} endpoint
 * @param {OpenOptions} options
 */
function isExposed(endpoint, { keys, secret, insecure }) {
  if ('path' in endpoint || keys !== undefined || secret !== undefined || !insecure) return false;
  // `localhost` is the only host name that counts as local. For the machine's own name, libring may
  // listen on all interfaces.
  return !/^(localhost|127(\.\d+){3}|::1)$/.test(endpoint.host);
}

/**
 * @param {import('../../index.js').RingNode} node
 * @param {number} age
 * @param {number} interval
 * @param {Defer} defer
 */
function collect(node, age, interval, defer) {
  /** @type {Promise<unknown> | undefined} */
  let running;
  const timer = setInterval(() => {
    running ??= node
      .gc({ age })
      .catch((error) => warn('gc failed, and will run again at the next interval', error))
      .finally(() => (running = undefined));
  }, interval);
  defer(() => {
    clearInterval(timer);
    return running;
  });
}

module.exports = { planSpawn };
