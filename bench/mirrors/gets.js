// @ts-check
'use strict';
// The Node.js half of run.py, which starts the servers. Prints its measurements as JSON.

const assert = require('node:assert/strict');
const { createRequire } = require('node:module');
const { open } = require('../../bindings/node/index.js');

const requirePeer = createRequire(require.resolve('../../bindings/node/bench/peers/package.json'));

/** @type {{ address: string, port: number, rounds: number, seconds: number, keys: string[] }} */
const { address, port, rounds, seconds, keys } = JSON.parse(process.argv[2]);

/**
 * @param {() => void | Promise<void>} readAll gets each key once
 * @returns {Promise<number>} the nanoseconds of a get, including the loop around it
 */
async function measure(readAll) {
  let count = 0;
  const begin = performance.now();
  while (performance.now() - begin < seconds * 1000) {
    await readAll();
    count += keys.length;
    // As in a server, the event loop gets turns, in which finalizers run.
    await new Promise(setImmediate);
  }
  return ((performance.now() - begin) * 1e6) / count;
}

async function main() {
  const { Redis } = requirePeer('ioredis');
  const redis = new Redis(port, '127.0.0.1');
  const node = await open({ client: true, join: [address] });
  const mirror = await node.partition('bench').mirror();
  const bounded = await node.partition('bench').mirror({ maxStaleness: 30_000 });

  /** @type {{ [name: string]: () => void | Promise<void> }} */
  const systems = {
    mirror() {
      for (const key of keys) assert.ok(mirror.get(key));
    },
    'mirror with a maximum staleness'() {
      for (const key of keys) assert.ok(bounded.get(key));
    },
    async ioredis() {
      for (const key of keys) assert.ok(await redis.getBuffer(key));
    },
  };
  const names = Object.keys(systems);
  for (const name of names) await measure(systems[name]); // warms up
  /** @type {{ [name: string]: number[] }} */
  const times = Object.fromEntries(names.map((name) => [name, []]));
  for (let round = 0; round < rounds; round++) {
    for (const turn of names.keys()) {
      const name = names[(round + turn) % names.length];
      times[name].push(await measure(systems[name]));
    }
  }
  await node.close();
  await redis.quit();

  const { version } = requirePeer('ioredis/package.json');
  const versions = `Node.js ${process.versions.node}, ioredis ${version}`;
  console.log(JSON.stringify({ versions, times }));
}

main();
