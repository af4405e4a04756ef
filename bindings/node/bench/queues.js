// @ts-check
'use strict';
// Measures the jobs per second that 64 workers finish, compared with BullMQ on a Redis that syncs
// every write. It needs `redis-server`, and a release build of the library.
//
//     npm ci --prefix bench/peers
//     node bench/queues.js [--rounds 3] [--jobs 20000] [--data DIR] [bullmq] [one] [three]
//
// A run processes jobs that were enqueued earlier, one job per call of the handler. The run lasts
// from the first call until the last ack is durable. The systems alternate, and ratios are taken
// within a round. The workers run in this process, which is also one of libring's members. Redis
// and the other members are separate processes on the same cores and the same disk. Redis has no
// replicas.
//
// Not measured: enqueueing, failures, a network.

const assert = require('node:assert/strict');
const { fork, spawn } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const { createRequire } = require('node:module');
const net = require('node:net');
const os = require('node:os');
const path = require('node:path');
const { setTimeout: sleep } = require('node:timers/promises');
const { parseArgs } = require('node:util');

/** @typedef {() => Promise<void>} Handler */
/**
 * @typedef {object} System
 * @property {(queue: string, jobs: number, handler: Handler) => Promise<number>} work enqueues the
 *   jobs and then processes them. Returns the time of the last ack, read from `performance.now()`
 * @property {() => Promise<void>} close
 */

const WORKERS = 64;
const JOB = { text: 'x'.repeat(89) }; // 100 bytes as JSON
/** The number of jobs that one call enqueues. */
const BATCH = 1000;
/**
 * The workloads. `ms` is the duration of a job, and the number of jobs in a run is `--jobs`
 * multiplied by `share`.
 */
const WORKS = [
  { ms: 0, share: 1 },
  { ms: 10, share: 0.4 },
];
/** @type {{ [name: string]: { title: string, start(folder: string): Promise<System> } }} */
const SYSTEMS = {
  bullmq: { title: 'BullMQ', start: startBullMq },
  one: { title: 'libring, one member', start: (folder) => startLibring(folder, ['a']) },
  three: { title: 'libring, three members', start: (folder) => startLibring(folder, [...'abc']) },
};

/**
 * @param {number} count
 * @returns {Promise<number[]>} unused ports of 127.0.0.1
 */
async function freePorts(count) {
  const servers = Array.from({ length: count }, () => net.createServer().listen(0, '127.0.0.1'));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const ports = servers.map((server) => /** @type {net.AddressInfo} */ (server.address()).port);
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return ports;
}

/**
 * Ends the benchmark if a server exits early, and kills the server when the benchmark ends.
 * @param {import('node:child_process').ChildProcess} server
 * @returns {() => Promise<unknown>} a function that stops the server
 */
function supervise(server) {
  server.on('exit', () => assert.ok(server.killed, `${server.spawnargs.join(' ')} has exited`));
  process.on('exit', () => server.kill('SIGKILL'));
  return () => {
    server.kill('SIGKILL');
    return once(server, 'exit');
  };
}

/**
 * @param {number} jobs
 * @param {(count: number) => Promise<unknown>} enqueue
 */
async function inBatches(jobs, enqueue) {
  for (let left = jobs; left > 0; left -= BATCH) await enqueue(Math.min(left, BATCH));
}

/**
 * @param {string} folder
 * @returns {Promise<System>}
 */
async function startBullMq(folder) {
  const { Queue, Worker } = createRequire(path.join(__dirname, 'peers/package.json'))('bullmq');
  const [port] = await freePorts(1);
  const flags = ['--bind', '127.0.0.1', '--port', String(port), '--dir', folder];
  flags.push('--appendonly', 'yes', '--appendfsync', 'always');
  // Snapshots and rewrites of the append-only file would only slow Redis down.
  flags.push('--save', '', '--auto-aof-rewrite-percentage', '0');
  const redis = spawn('redis-server', flags, { stdio: ['ignore', 'pipe', 'inherit'] });
  const stop = supervise(redis);
  await new Promise((resolve) =>
    redis.stdout.on('data', (text) => text.includes('Ready to accept') && resolve(undefined)),
  );
  const connection = { host: '127.0.0.1', port };
  return {
    async work(name, jobs, handler) {
      const queue = new Queue(name, { connection });
      await inBatches(jobs, (count) => queue.addBulk(Array(count).fill({ name, data: JOB })));
      const worker = new Worker(name, handler, { connection, concurrency: WORKERS });
      let completed = 0;
      /** @type {number} */
      const end = await new Promise((resolve, reject) => {
        worker.on('completed', () => ++completed === jobs && resolve(performance.now()));
        worker.on('error', reject);
      });
      assert.equal(await queue.getCompletedCount(), jobs);
      await Promise.all([worker.close(), queue.close()]);
      return end;
    },
    close: async () => void (await stop()),
  };
}

/**
 * Opens the first member in this process, and each other member in a process of its own.
 * @param {string} folder
 * @param {string[]} names
 * @returns {Promise<System>}
 */
async function startLibring(folder, names) {
  const { open } = require('../index.js');
  const ports = await freePorts(names.length);
  const members = Object.fromEntries(names.map((name, i) => [name, `127.0.0.1:${ports[i]}`]));
  const [own, ...others] = names.map((name) => ({ name, members, data: path.join(folder, name) }));
  const stops = others.map((it) => supervise(fork(__filename, ['--member', JSON.stringify(it)])));
  const node = await open(own);
  return {
    async work(name, jobs, handler) {
      const topic = node.topic(name);
      await inBatches(jobs, (count) => topic.commitAll(Array(count).fill(JOB)));
      let [runs, onLastRun] = [0, () => {}];
      const lastRun = new Promise((resolve) => (onLastRun = () => resolve(undefined)));
      const options = { from: name, shared: true, concurrency: WORKERS };
      const processor = await node.processor(name, options, () => {
        if (++runs === jobs) onLastRun();
        return handler();
      });
      await lastRun;
      await processor.stop(); // Waits for the running jobs and their acks.
      const end = performance.now();
      assert.equal((await processor.procs[0].inspect()).lag, 0);
      return end;
    },
    async close() {
      await node.close();
      await Promise.all(stops.map((stop) => stop()));
    },
  };
}

/**
 * @param {System} system
 * @param {string} queue the name of a new queue
 * @param {number} jobs
 * @param {number} ms
 * @returns {Promise<number>} jobs per second
 */
async function rate(system, queue, jobs, ms) {
  let begin = 0;
  const end = await system.work(queue, jobs, async () => {
    begin ||= performance.now();
    if (ms > 0) await sleep(ms);
  });
  return (jobs * 1000) / (end - begin);
}

/** @param {number[]} values @returns {number} */
const median = (values) => values.toSorted((a, b) => a - b)[values.length >> 1];

/**
 * Prints the rows of one kind of job.
 * @param {number} ms
 * @param {{ [name: string]: number[] }} rates each system's rate in each round
 */
function report(ms, rates) {
  for (const [name, ours] of Object.entries(rates)) {
    const speeds = [median(ours), Math.min(...ours), Math.max(...ours)];
    const cells = [
      ms > 0 ? `${ms} ms` : 'empty',
      SYSTEMS[name].title,
      ...speeds.map((speed) => Math.round(speed).toLocaleString('en')),
      rates.bullmq ? median(ours.map((it, round) => it / rates.bullmq[round])).toFixed(2) : '',
      ms > 0 ? (median(ours) / ((WORKERS * 1000) / ms)).toFixed(2) : '',
    ];
    console.log(`| ${cells.join(' | ')} |`);
  }
}

async function main() {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      rounds: { type: 'string', default: '3' },
      jobs: { type: 'string', default: '20000' },
      data: { type: 'string', default: path.resolve(__dirname, '../../../target/bench-data') },
      member: { type: 'string' },
    },
  });
  if (values.member) {
    process.on('disconnect', () => process.exit());
    return void (await require('../index.js').open(JSON.parse(values.member)));
  }
  const [rounds, jobs, data] = [Number(values.rounds), Number(values.jobs), String(values.data)];
  const names = positionals.length > 0 ? positionals : Object.keys(SYSTEMS);
  for (const name of names) assert.ok(name in SYSTEMS, `${name}: use bullmq, one or three`);
  assert.ok(rounds >= 1 && jobs >= 1, '--rounds and --jobs must be at least 1');
  const folder = path.join(data, `queues-${process.pid}`);
  fs.mkdirSync(folder, { recursive: true });
  /** @type {System[]} */
  const systems = [];
  for (const name of names) {
    const system = await SYSTEMS[name].start(fs.mkdtempSync(path.join(folder, name)));
    await rate(system, 'warm-up', Math.ceil(jobs / 4), 0);
    systems.push(system);
  }
  const [{ model }, cores] = [os.cpus()[0], os.cpus().length];
  console.log(`Node.js ${process.version}, ${cores} cores (${model}), medians of ${rounds}\n`);
  console.log(`| job | system | jobs/s | min | max | / BullMQ | / limit of ${WORKERS} workers |`);
  console.log('|---|---|---|---|---|---|---|');
  for (const { ms, share } of WORKS) {
    /** @type {{ [name: string]: number[] }} */
    const rates = Object.fromEntries(names.map((name) => [name, []]));
    for (let round = 0; round < rounds; round++) {
      for (const turn of names.keys()) {
        const [i, queue] = [(round + turn) % names.length, `jobs-${ms}-${round}`];
        rates[names[i]].push(await rate(systems[i], queue, Math.ceil(jobs * share), ms));
      }
    }
    report(ms, rates);
  }
  for (const system of systems) await system.close();
  fs.rmSync(folder, { recursive: true });
}

main();
