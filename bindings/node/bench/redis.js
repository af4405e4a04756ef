// @ts-check
'use strict';
// Measures the time of a get, a set and an increment from one caller: on a shared member, on Redis
// with its official client, and on SQLite. It needs `redis-server`, and a release build of the
// library.
//
//     npm ci --prefix bench/peers
//     node bench/redis.js [--rounds 9] [--ms 200] [--data DIR]
//
// Another process hosts the member, as for most workers of a web server. Redis is reached over
// loopback, once with its default persistence and once with a sync of every write. SQLite has
// a write-ahead log, and does not sync a write. The systems alternate. A figure is the median over
// the rounds of a round's mean call. A hit reads one of 100 keys in turn, and a miss reads an
// absent key for the first time.
//
// Then four processes make one call at a time: 95 % gets and 5 % sets, of 100,000 keys with a Zipf
// distribution.
//
// Not measured: replicas, a network.

const { fork, spawn } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const { createRequire } = require('node:module');
const os = require('node:os');
const path = require('node:path');
const { DatabaseSync } = require('node:sqlite');
const { parseArgs } = require('node:util');
const { open } = require('../index.js');
const { reservePort } = require('../test/reserve-port.js');

/** @typedef {{ [call: string]: (key: string) => Promise<unknown> }} Calls */

const VALUE = 'x'.repeat(256);
const KEYS = 100;
const LIFETIME = 3_600_000;
const [WORKERS, SKEWED_KEYS, SET_SHARE, WORK_TIME] = [4, 100_000, 0.05, 2000];

/** What ends the clients and the servers. @type {(() => unknown)[]} */
const cleanups = [];

/** @param {import('node:child_process').ChildProcess} child */
function stopLater(child) {
  cleanups.push(() => child.kill('SIGKILL') && once(child, 'exit'));
}

/** @param {string} data */
async function startRing(data) {
  const host = fork(__filename, ['--host', data]);
  stopLater(host);
  await once(host, 'message');
  return data;
}

/** @param {string} data @returns {Promise<Calls>} */
async function connectRing(data) {
  const node = await open({ data, shared: true });
  cleanups.push(() => node.close());
  const partition = node.partition('bench');
  return {
    set: (key) => partition.put(key, VALUE, { expiresAt: Date.now() + LIFETIME }),
    get: async (key) => (await partition.get(key))?.text(),
    increment: (key) => partition.increment(`count:${key}`),
  };
}

/** @param {string} data @param {string[]} persistence @returns {Promise<string>} its URL */
async function startRedis(data, persistence) {
  const port = await reservePort();
  fs.mkdirSync(data);
  const flags = ['--bind', '127.0.0.1', '--port', String(port), '--dir', data, ...persistence];
  const server = spawn('redis-server', flags, { stdio: ['ignore', 'pipe', 'inherit'] });
  stopLater(server);
  await new Promise((resolve, reject) => {
    server.stdout.on('data', (text) => text.includes('Ready to accept') && resolve(undefined));
    server.on('error', reject).on('exit', () => reject(new Error('redis-server has exited')));
  });
  return `redis://127.0.0.1:${port}`;
}

/** @param {string} url @returns {Promise<Calls>} */
async function connectRedis(url) {
  const { createClient } = createRequire(path.join(__dirname, 'peers/package.json'))('redis');
  const client = await createClient({ url }).connect();
  cleanups.push(() => client.close());
  return {
    set: (key) => client.set(key, VALUE, { expiration: { type: 'PX', value: LIFETIME } }),
    get: (key) => client.get(key),
    increment: (key) => client.incr(`count:${key}`),
  };
}

/** @param {string} place a directory or a URL */
function connect(place) {
  return place.startsWith('redis://') ? connectRedis(place) : connectRing(place);
}

/** @param {string} file @returns {Calls} */
function openSqlite(file) {
  const db = new DatabaseSync(file);
  cleanups.push(() => db.close());
  db.exec('PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL');
  db.exec('CREATE TABLE cache (key TEXT PRIMARY KEY, value, expires) WITHOUT ROWID');
  const set = db.prepare('REPLACE INTO cache VALUES (?, ?, ?)');
  const get = db.prepare('SELECT value FROM cache WHERE key = ? AND expires > ?');
  const increment = db.prepare(
    'INSERT INTO cache VALUES (?, 1, NULL) ON CONFLICT DO UPDATE SET value = value + 1',
  );
  return {
    set: async (key) => set.run(key, VALUE, Date.now() + LIFETIME),
    get: async (key) => get.get(key, Date.now()),
    increment: async (key) => increment.run(`count:${key}`),
  };
}

/** @param {number[]} values */
function median(values) {
  return values.toSorted((a, b) => a - b)[values.length >> 1];
}

let absentKeys = 0;

/**
 * The measured calls, each with the number of the call.
 * @type {{ [name: string]: (calls: Calls, index: number) => Promise<unknown> }}
 */
const CASES = {
  set: (calls, index) => calls.set(`key${index % KEYS}`),
  'get, a hit': (calls, index) => calls.get(`key${index % KEYS}`),
  'get, a miss': (calls) => calls.get(`absent${absentKeys++}`),
  increment: (calls, index) => calls.increment(`key${index % KEYS}`),
};

/**
 * Measures the systems in turn, and prints their figures.
 * @template T
 * @param {[title: string, unit: string]} labels
 * @param {[name: string, system: T][]} systems
 * @param {number} rounds
 * @param {(system: T) => Promise<number>} measure
 */
async function alternate([title, unit], systems, rounds, measure) {
  const figures = systems.map(() => /** @type {number[]} */ ([]));
  // Round 0 is a warm-up. Each round begins with another system.
  for (let round = 0; round <= rounds; round++) {
    for (let turn = 0; turn < systems.length; turn++) {
      const index = (round + turn) % systems.length;
      const figure = await measure(systems[index][1]);
      if (round > 0) figures[index].push(Number(figure.toPrecision(3)));
    }
  }
  for (const [index, all] of figures.entries()) {
    const range = `${Math.min(...all)} to ${Math.max(...all)}`;
    console.log(`${title} on ${systems[index][0]}: ${median(all)} ${unit} (rounds: ${range})`);
  }
}

/** Makes calls for `WORK_TIME` after each message, and replies with their rate. */
async function work(/** @type {string} */ place) {
  const calls = await connect(place);
  process.once('disconnect', () => process.exit()).send?.('ready');
  for (;;) {
    await once(process, 'message');
    let count = 0;
    for (const end = performance.now() + WORK_TIME; performance.now() < end; count++) {
      const key = `key${Math.floor(SKEWED_KEYS ** Math.random())}`;
      await (Math.random() < SET_SHARE ? calls.set(key) : calls.get(key));
    }
    process.send?.((count * 1000) / WORK_TIME);
  }
}

/** Stores the skewed keys, and starts the workers. @param {string} place */
async function startWorkers(place) {
  const calls = await connect(place);
  for (let first = 0; first < SKEWED_KEYS; first += 1000)
    await Promise.all(Array.from({ length: 1000 }, (_, at) => calls.set(`key${first + at}`)));
  const workers = Array.from({ length: WORKERS }, () => fork(__filename, ['--worker', place]));
  workers.forEach(stopLater);
  await Promise.all(workers.map((worker) => once(worker, 'message')));
  return workers;
}

/** @param {string} folder @param {number} rounds @param {number} time of a measurement */
async function compare(folder, rounds, time) {
  const always = ['--appendonly', 'yes', '--appendfsync', 'always'];
  const places = Object.entries({
    libring: await startRing(path.join(folder, 'ring')),
    'Redis, default': await startRedis(path.join(folder, 'default'), []),
    'Redis, appendfsync always': await startRedis(path.join(folder, 'always'), always),
  });
  /** @type {[string, Calls][]} */
  const systems = [['SQLite', openSqlite(path.join(folder, 'sqlite'))]];
  for (const [name, place] of places) systems.push([name, await connect(place)]);
  for (const [name, call] of Object.entries(CASES)) {
    await alternate([name, 'µs'], systems, rounds, async (calls) => {
      let count = 0;
      const began = performance.now();
      while (performance.now() - began < time)
        for (let index = 0; index < KEYS; index++) await call(calls, count++);
      return ((performance.now() - began) * 1000) / count;
    });
  }

  /** @type {[string, import('node:child_process').ChildProcess[]][]} */
  const teams = [];
  for (const [name, place] of places) teams.push([name, await startWorkers(place)]);
  await alternate(['four workers', 'calls a second'], teams, rounds, async (workers) => {
    workers.forEach((worker) => worker.send('work'));
    const replies = await Promise.all(workers.map((worker) => once(worker, 'message')));
    return replies.reduce((sum, [rate]) => sum + rate, 0);
  });
}

async function main() {
  const { values } = parseArgs({
    options: {
      rounds: { type: 'string', default: '9' },
      ms: { type: 'string', default: '200' },
      data: { type: 'string', default: os.tmpdir() },
      host: { type: 'string' },
      worker: { type: 'string' },
    },
  });
  if (values.worker) return work(values.worker);
  if (values.host) {
    const node = await open({ data: values.host, shared: true });
    process.once('disconnect', () => node.close()).send?.('ready');
    return;
  }
  const folder = fs.mkdtempSync(path.join(String(values.data), 'libring-bench-'));
  try {
    await compare(folder, Number(values.rounds), Number(values.ms));
  } finally {
    for (const cleanup of cleanups.reverse()) await cleanup();
    fs.rmSync(folder, { recursive: true });
  }
}

main();
