// @ts-check
'use strict';
// Two nodes meet, share a semaphore with one permit, and exchange a message.

const { once } = require('node:events');
const { promisify } = require('node:util');
const cl = require('libring/clusterluck'); // was: require('clusterluck')

/** @param {string} id */
async function start(id) {
  const node = cl.createCluster(id, '127.0.0.1', 0);
  await once(node.start('a long shared secret', 'example'), 'ready');
  const dsm = cl.createDSM(node).start('semaphores');
  const server = cl.createGenServer(node).start('greeter');
  server.on('greet', (name, from) => server.reply(from, `hello ${name}, this is ${id}`));
  return { node, dsm, server };
}

async function main() {
  const [a, b] = await Promise.all([start('a'), start('b')]);
  await promisify(a.dsm.create).call(a.dsm, 'printer', 1);
  await promisify(a.dsm.post).call(a.dsm, 'printer', 'ada', 60_000);

  const met = [a, b].map(({ node }) => once(node.gossip(), 'process'));
  b.node.gossip().meet(a.node.kernel().self());
  await Promise.all(met);

  /** @param {Error | null} error */
  const onPosted = (error) => {
    console.log(error?.message); // Failed to grab semaphore printer with holder bob.
    b.server.call({ id: 'greeter', node: a.node.kernel().self() }, 'greet', 'bob', (_, text) => {
      console.log(text); // hello bob, this is a
      a.node.stop();
      b.node.stop();
    });
  };
  b.dsm.post('printer', 'bob', 60_000, onPosted, Infinity, 0);
}

main();
