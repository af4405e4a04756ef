// @ts-check
'use strict';
// Three replicated databases in one process. It needs a levelup: `npm install level-mem@5`.

const { once } = require('node:events');
const net = require('node:net');
const Replicator = require('libring/level-2pc'); // was: require('level-2pc')
// @ts-ignore: the package has no types
const level = require('level-mem');

async function main() {
  const servers = [1, 2, 3].map(() => net.createServer().listen(0, '127.0.0.1'));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const addresses = servers.map((server) => {
    const { port } = /** @type {net.AddressInfo} */ (server.address());
    return { host: '127.0.0.1', port };
  });

  const nodes = servers.map((server, index) => {
    const db = level();
    const peers = addresses.filter((_, other) => other !== index);
    const replicator = Replicator(db, { ...addresses[index], peers });
    server.on('connection', (socket) => socket.pipe(replicator.createServer()).pipe(socket));
    return { db, replicator, server };
  });

  await nodes[0].db.put('ada', 'countess');
  console.log(`node 2 reads: ${await nodes[1].db.get('ada')}`);
  console.log(`node 3 reads: ${await nodes[2].db.get('ada')}`);

  for (const { db, replicator, server } of nodes) {
    replicator.close();
    server.close();
    await db.close();
  }
}

void main();
