'use strict';
// Three nodes replicate a partition, so its data outlives the node that stored it.

const { promisify } = require('node:util');
const Borough = require('libring/borough');

/** @param {string[]} base */
async function startNode(base) {
  const node = Borough({ base });
  // Runs on the leader of the partition, beside its data.
  node.on('request', (request, reply) => request.partition.get(request.body.name, reply));
  await promisify(node.start).call(node);
  return node;
}

async function main() {
  const first = await startNode([]);
  const others = [await startNode([first.whoami()]), await startNode([first.whoami()])];

  first.partition('users').put('ada', { title: 'countess' }, (error) => {
    if (error) throw error;
    first.stop(() => {
      others[0].request('users', { name: 'ada' }, (error, user) => {
        if (error) throw error;
        console.log(`ada: ${user.title}`);
        for (const node of others) node.stop();
      });
    });
  });
}

main();
