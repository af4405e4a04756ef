// @ts-check
'use strict';
// Opens and closes a thousand nodes, and prints the resource usage before and after.

const assert = require('node:assert/strict');
const fs = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { open } = require('../index.js');

async function count() {
  assert.ok(globalThis.gc, 'run it with --expose-gc');
  globalThis.gc();
  await sleep(10); // the addon's finalizers run in a later turn
  return {
    files: fs.readdirSync('/proc/self/fd').length,
    threads: fs.readdirSync('/proc/self/task').length,
    memory: process.memoryUsage().rss,
  };
}

async function round() {
  const node = await open({ memory: true, shards: 4 });
  await node.partition('users').put('ada', 'x'.repeat(10_000));
  await node.close();
}

/** Runs rounds concurrently, because each waits for an election. @param {number} times */
async function rounds(times) {
  for (let i = 0; i < times; i += 20) await Promise.all(Array.from({ length: 20 }, round));
}

async function main() {
  await rounds(400);
  const before = await count();
  await rounds(1000);
  let after = await count();
  // The kernel still lists a thread briefly after it was joined.
  for (let i = 0; i < 100 && after.threads > before.threads; i++) after = await count();
  console.log(JSON.stringify({ before, after }));
}

main();
