// @ts-check
'use strict';
// Three nodes on disk in one process. This benchmark needs the tests' packages: run `npm ci` in
// `test`. Callers are spread over the nodes, and a single caller rotates among the nodes, so that
// the result does not depend on which node leads.

const { once } = require('node:events');
const fs = require('node:fs');
const { createRequire } = require('node:module');
const net = require('node:net');
const os = require('node:os');
const path = require('node:path');
const Replicator = require('../../compat/level-2pc/index.js');
const { open } = require('../../index.js');

/** @typedef {Pick<import('../../index.js').Partition, 'put' | 'get'>} Data */
/** @typedef {{ data: Data[], close(): Promise<unknown> }} Cluster */

const HOST = '127.0.0.1';
const KEYS = 1000;
const VALUE = 'v'.repeat(100);

/** @param {string} folder @returns {Promise<Cluster>} */
async function replicated(folder) {
  const level = createRequire(path.join(__dirname, '../../test/'))('level-6');
  const servers = [0, 1, 2].map(() => net.createServer().listen(0, HOST));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const ports = servers.map((server) => /** @type {net.AddressInfo} */ (server.address()).port);
  const nodes = servers.map((server, index) => {
    const db = level(path.join(folder, String(index)));
    const peers = ports.filter((_, other) => other !== index).map((port) => ({ host: HOST, port }));
    const replicator = Replicator(db, { peers });
    server.on('connection', (socket) => socket.pipe(replicator.createServer()).pipe(socket));
    return { db, close: () => (replicator.close(), server.close(), db.close()) };
  });
  return {
    data: nodes.map(({ db }) => db),
    close: () => Promise.all(nodes.map((node) => node.close())),
  };
}

/** @param {string} folder @returns {Promise<Cluster>} */
async function native(folder) {
  /** @type {import('../../index.js').RingNode[]} */
  const nodes = [];
  for (const name of ['a', 'b', 'c']) {
    const role = nodes[0] ? { join: nodes[0].members()[0].address } : { shards: 1 };
    const options = { name, data: path.join(folder, name), listen: `${HOST}:0`, gossip: false };
    nodes.push(await open({ ...options, ...role }));
  }
  const data = nodes.map((node) => node.partition('data'));
  while ((await data[0].info()).replicas.length < nodes.length) await data[0].put('wait', VALUE);
  return { data, close: () => Promise.all(nodes.map((node) => node.close())) };
}

/**
 * @param {(folder: string) => Promise<Cluster>} start
 * @param {'put' | 'get'} call
 * @param {number} callers
 */
async function subject(start, call, callers) {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));
  const { data, close } = await start(folder);
  await Promise.all(Array.from({ length: KEYS }, (_, key) => data[0].put(`k${key}`, VALUE)));
  return {
    async run(/** @type {number} */ count) {
      const caller = async (/** @type {unknown} */ _, /** @type {number} */ index) => {
        while (count-- > 0) {
          const [db, key] = [data[(callers === 1 ? count : index) % 3], `k${count % KEYS}`];
          await (call === 'put' ? db.put(key, VALUE) : db.get(key));
        }
      };
      await Promise.all(Array.from({ length: callers }, caller));
    },
    async close() {
      await close();
      fs.rmSync(folder, { recursive: true });
    },
  };
}

exports.cases = /** @type {const} */ (['put', 'get']).flatMap((call) =>
  [1, 64].map((callers) => ({
    name: `${call}, ${callers} at a time`,
    floor: 0.3,
    module: () => subject(replicated, call, callers),
    native: () => subject(native, call, callers),
  })),
);
