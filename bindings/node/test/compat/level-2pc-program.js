// @ts-check
'use strict';
// One node of level-2pc with a database on disk.

const { once } = require('node:events');
const { createRequire } = require('node:module');
const net = require('node:net');
const Replicator = require('../../compat/level-2pc/index.js');
const { serve } = require('./processes.js');

const db = createRequire(__filename)('level-6')(process.argv[2]);
/** @type {Replicator | undefined} */
let replicator;

const server = net.createServer((socket) => {
  if (replicator) socket.pipe(replicator.createServer()).pipe(socket);
  else socket.destroy();
});

serve({
  async listen(port) {
    await once(server.listen(port, '127.0.0.1'), 'listening');
    return /** @type {net.AddressInfo} */ (server.address()).port;
  },
  start: (options) => void (replicator = Replicator(db, options)),
  close: () => replicator?.close(),
  batch: (operations) => db.batch(operations),
  get: (key) =>
    db.get(key).catch((/** @type {{ notFound?: true }} */ error) => {
      if (!error.notFound) throw error;
    }),
  async contents() {
    const entries = [];
    for await (const { key, value } of db.createReadStream()) entries.push([key, value]);
    return Object.fromEntries(entries);
  },
});
