'use strict';
// Two nodes share a ring. A request goes to the node that owns its key.

const { once } = require('node:events');
const upring = require('libring/upring');

/** @param {string} name @param {string[]} base */
async function startNode(name, base) {
  const node = upring({ base });
  node.add({ cmd: 'greet' }, (request, reply) => reply(null, `${name} greets ${request.key}`));
  await once(node, 'up');
  return node;
}

async function main() {
  const first = await startNode('first', []);
  const second = await startNode('second', [first.whoami()]);

  let key = 'ada';
  while (!second.allocatedToMe(key)) key += '!';
  console.log(await first.requestp({ key, cmd: 'greet' }));

  // The key moves to the node that remains.
  await new Promise((resolve) => second.close(resolve));
  console.log(await first.requestp({ key, cmd: 'greet' }));
  first.close();
}

main();
