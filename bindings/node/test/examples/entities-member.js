// @ts-check
'use strict';
// A member that serves accounts in the form that its argument names.

const { open } = require('../../index.js');
const { FORMS, account } = require('../../examples/entities/main.js');

async function main() {
  const { NAME: name, LISTEN: listen, PEERS } = process.env;
  const cluster = { join: PEERS?.split(','), expect: 3, shards: 2 };
  const node = await open({ ...cluster, name, listen, data: name, holdRequests: true });
  FORMS[/** @type {keyof typeof FORMS} */ (process.argv[2])](node, account);
  node.serve();
  console.log('ready');
}

main();
