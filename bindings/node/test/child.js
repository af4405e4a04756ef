// @ts-check
'use strict';
// A child process that opens its own node.

const { open } = require('../index.js');

async function main() {
  const users = (await open({ memory: true })).partition('users');
  await users.put('ada', 'countess');
  const found = await users.get('ada');
  process.send?.(found?.value.toString());
  process.disconnect?.();
}

main();
