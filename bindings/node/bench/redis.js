// @ts-check
'use strict';
// Measures the time of a get, a set and an increment from one caller: on a shared member, and on
// Redis with its official client. It needs `redis-server`, and a release build of the library.
//
//     npm ci --prefix bench/peers
//     node bench/redis.js [--rounds 9] [--calls 1000] [--data DIR]
//
// Another process hosts the member, as for most workers of a web server. Redis is reached over
// loopback, once with its default persistence and once with a sync of every write. The systems
// alternate. A figure is the median over the rounds of a round's median call.
//
// Not measured: concurrent callers, replicas, a network.

const { fork, spawn } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const { createRequire } = require('node:module');
const os = require('node:os');
const path = require('node:path');
const { parseArgs } = require('node:util');
const { open } = require('../index.js');
const { reservePort } = require('../test/reserve-port.js');

/** @typedef {{ [call: string]: (key: string) => Promise<unknown> }} Calls */

const VALUE = 'x'.repeat(256);
const KEYS = 100;
const LIFETIME = 3_600_000;

/** What ends the clients and the servers. @type {(() => unknown)[]} */
const cleanups = [];

/** @param {import('node:child_process').ChildProcess} child */
function stopLater(child) {
  cleanups.push(() => child.kill('SIGKILL') && once(child, 'exit'));
}

/** @param {string} data @returns {Promise<Calls>} */
async function startRing(data) {
  const host = fork(__filename, ['--host', data]);
  stopLater(host);
  await once(host, 'message');
  const node = await open({ data, shared: true });
  cleanups.push(() => node.close());
  const partition = node.partition('bench');
  return {
    set: (key) => partition.put(key, VALUE, { expiresAt: Date.now() + LIFETIME }),
    get: async (key) => (await partition.get(key))?.text(),
    increment: (key) => partition.increment(`count:${key}`),
  };
}

/** @param {string} data @param {string[]} persistence @returns {Promise<Calls>} */
async function startRedis(data, persistence) {
  const { createClient } = createRequire(path.join(__dirname, 'peers/package.json'))('redis');
  const port = await reservePort();
  fs.mkdirSync(data);
  const flags = ['--bind', '127.0.0.1', '--port', String(port), '--dir', data, ...persistence];
  const server = spawn('redis-server', flags, { stdio: ['ignore', 'pipe', 'inherit'] });
  stopLater(server);
  await new Promise((resolve, reject) => {
    server.stdout.on('data', (text) => text.includes('Ready to accept') && resolve(undefined));
    server.on('error', reject).on('exit', () => reject(new Error('redis-server has exited')));
  });
  const client = await createClient({ socket: { host: '127.0.0.1', port } }).connect();
  cleanups.push(() => client.close());
  return {
    set: (key) => client.set(key, VALUE, { expiration: { type: 'PX', value: LIFETIME } }),
    get: (key) => client.get(key),
    increment: (key) => client.incr(`count:${key}`),
  };
}

/** @param {number[]} values */
function median(values) {
  return values.toSorted((a, b) => a - b)[values.length >> 1];
}

/**
 * @param {Calls[string]} call
 * @param {number} count
 * @returns {Promise<number>} the median time in microseconds
 */
async function measure(call, count) {
  const times = [];
  for (let index = 0; index < count; index++) {
    const began = performance.now();
    await call(`key${index % KEYS}`);
    times.push((performance.now() - began) * 1000);
  }
  return median(times);
}

/** @param {string} folder @param {number} rounds @param {number} count */
async function compare(folder, rounds, count) {
  const always = ['--appendonly', 'yes', '--appendfsync', 'always'];
  const systems = Object.entries({
    libring: await startRing(path.join(folder, 'ring')),
    'Redis, default': await startRedis(path.join(folder, 'default'), []),
    'Redis, appendfsync always': await startRedis(path.join(folder, 'always'), always),
  });
  for (const name of ['set', 'get', 'increment']) {
    const times = systems.map(() => /** @type {number[]} */ ([]));
    // Round 0 is a warm-up. Each round begins with another system.
    for (let round = 0; round <= rounds; round++) {
      for (let turn = 0; turn < systems.length; turn++) {
        const index = (round + turn) % systems.length;
        const time = await measure(systems[index][1][name], count);
        if (round > 0) times[index].push(Math.round(time));
      }
    }
    for (const [index, all] of times.entries()) {
      const range = `${Math.min(...all)} to ${Math.max(...all)}`;
      console.log(`${name} on ${systems[index][0]}: ${median(all)} µs (rounds: ${range})`);
    }
  }
}

async function main() {
  const { values } = parseArgs({
    options: {
      rounds: { type: 'string', default: '9' },
      calls: { type: 'string', default: '1000' },
      data: { type: 'string', default: os.tmpdir() },
      host: { type: 'string' },
    },
  });
  if (values.host) {
    const node = await open({ data: values.host, shared: true });
    process.once('disconnect', () => node.close()).send?.('ready');
    return;
  }
  const folder = fs.mkdtempSync(path.join(String(values.data), 'libring-bench-'));
  try {
    await compare(folder, Number(values.rounds), Number(values.calls));
  } finally {
    for (const cleanup of cleanups.reverse()) await cleanup();
    fs.rmSync(folder, { recursive: true });
  }
}

main();
