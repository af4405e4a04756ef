// @ts-check
'use strict';
// Measures the jobs per second that 64 workers finish, compared with BullMQ on a Redis that syncs
// every write. It needs `redis-server`, and a release build of the library.
//
//     npm ci --prefix bench/peers
//     node bench/queues.js [--rounds 3] [--jobs 20000] [--data DIR] [--work NAME]...
//                          [bullmq] [one] [three]
//
// A run processes jobs that were enqueued earlier, one job per call of the handler. The run lasts
// from the first call until the last ack is durable. The systems alternate, and ratios are taken
// within a round. The workers run in this process, which is also one of libring's members. Redis
// and the other members are separate processes on the same cores and the same disk. Redis has no
// replicas.
//
// The workers of delayed jobs start first, and all jobs become due at one moment after the last is
// enqueued. Such a run lasts from that moment, so it includes the move from delayed to waiting.
// BullMQ's free edition has no keys: its plain jobs stand beside libring's keyed ones.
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
/** @typedef {{ key?: string, priority?: number, at?: number }} JobOptions */
/**
 * The jobs of one run. `options` returns those of the job with this index.
 * @typedef {{ queue: string, jobs: number, options: (index: number) => JobOptions }} Load
 */
/**
 * Enqueues the jobs and then processes them. Returns the time of the last ack, read from
 * `performance.now()`.
 * @typedef {(load: Load, handler: Handler) => Promise<number>} Method
 */
/**
 * @typedef {object} System
 * @property {Method} queue
 * @property {Method} [processor] runs plain jobs through a shared processor
 * @property {() => Promise<void>} close
 */
/**
 * `ms` is the duration of a job, and the number of jobs in a run is `--jobs` multiplied by `share`.
 * @typedef {{ ms: number, share: number, options?: Load['options'], isDelayed?: boolean }} Work
 */

const WORKERS = 64;
const JOB = { text: 'x'.repeat(89) }; // 100 bytes as JSON
/** The number of jobs that one call enqueues. */
const BATCH = 1000;
/** @type {{ [name: string]: Work }} */
const WORKS = {
  plain: { ms: 0, share: 1 },
  '10ms': { ms: 10, share: 0.4 },
  delayed: { ms: 0, share: 1, isDelayed: true },
  prioritized: { ms: 0, share: 1, options: (index) => ({ priority: 1 + (index % 5) }) },
  keyed: { ms: 0, share: 1, options: (index) => ({ key: `key-${index % 1000}` }) },
};
/** The time that enqueueing may take, in milliseconds: for a run, and for each of its jobs. */
const [LEAD, LEAD_PER_JOB] = [1000, 0.4];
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
 * @param {Load} load
 * @param {(batch: JobOptions[]) => Promise<unknown>} enqueue
 */
async function inBatches({ jobs, options }, enqueue) {
  for (let first = 0; first < jobs; first += BATCH) {
    const length = Math.min(jobs - first, BATCH);
    await enqueue(Array.from({ length }, (_, place) => options(first + place)));
  }
  assert.ok(Date.now() < (options(0).at ?? Infinity), 'jobs were due early: raise LEAD_PER_JOB');
}

/**
 * Runs a handler on all jobs, and returns the time of the last ack.
 * @param {number} jobs
 * @param {Handler} handler
 * @param {(handler: Handler) => Promise<{ stop(): Promise<void> }>} start
 */
async function drain(jobs, handler, start) {
  let [runs, onLastRun] = [0, () => {}];
  const lastRun = new Promise((resolve) => (onLastRun = () => resolve(undefined)));
  const worker = await start(() => {
    if (++runs === jobs) onLastRun();
    return handler();
  });
  await lastRun;
  await worker.stop(); // Waits for the running jobs and their acks.
  return performance.now();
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
    async queue(load, handler) {
      const { queue: name, jobs } = load;
      const queue = new Queue(name, { connection });
      const toJob = (/** @type {JobOptions} */ { priority, at }) => {
        const timestamp = Date.now();
        return { name, data: JOB, opts: at ? { timestamp, delay: at - timestamp } : { priority } };
      };
      await inBatches(load, (batch) => queue.addBulk(batch.map(toJob)));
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
    async queue(load, handler) {
      const queue = node.queue(load.queue);
      await inBatches(load, (batch) => queue.addMany(batch.map((it) => ({ ...it, data: JOB }))));
      const options = { concurrency: WORKERS };
      const end = await drain(load.jobs, handler, (run) => queue.work(run, options));
      assert.equal((await queue.status())?.totals.completed, load.jobs);
      return end;
    },
    async processor(load, handler) {
      const [name, topic] = [load.queue, node.topic(load.queue)];
      await inBatches(load, (batch) => topic.commitAll(batch.map(() => JOB)));
      const options = { from: name, shared: true, concurrency: WORKERS };
      const end = await drain(load.jobs, handler, (run) => node.processor(name, options, run));
      assert.equal((await topic.existingProc(name).inspect()).lag, 0);
      return end;
    },
    async close() {
      await node.close();
      await Promise.all(stops.map((stop) => stop()));
    },
  };
}

/**
 * @param {Method} method
 * @param {string} queue the name of a new queue
 * @param {number} jobs
 * @param {Work} work
 * @returns {Promise<number>} jobs per second
 */
async function rate(method, queue, jobs, { ms, options = () => ({}), isDelayed }) {
  const lead = Math.ceil(LEAD + jobs * LEAD_PER_JOB);
  const at = Date.now() + lead;
  let begin = isDelayed ? performance.now() + lead : 0;
  const load = { queue, jobs, options: isDelayed ? () => ({ at }) : options };
  const end = await method(load, async () => {
    begin ||= performance.now();
    if (ms > 0) await sleep(ms);
  });
  return (jobs * 1000) / (end - begin);
}

/** @param {number[]} values @returns {number} */
const median = (values) => values.toSorted((a, b) => a - b)[values.length >> 1];

/**
 * Prints the rows of one kind of job.
 * @param {string} job the name of the workload
 * @param {{ [title: string]: number[] }} rates each method's rate in each round
 */
function report(job, rates) {
  const [{ ms }, theirs] = [WORKS[job], rates[SYSTEMS.bullmq.title]];
  for (const [title, ours] of Object.entries(rates)) {
    const speeds = [median(ours), Math.min(...ours), Math.max(...ours)];
    const cells = [
      job,
      title,
      ...speeds.map((speed) => Math.round(speed).toLocaleString('en')),
      theirs ? median(ours.map((it, round) => it / theirs[round])).toFixed(2) : '',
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
      work: { type: 'string', multiple: true, default: Object.keys(WORKS) },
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
  for (const job of values.work) assert.ok(job in WORKS, `${job}: use ${Object.keys(WORKS)}`);
  assert.ok(rounds >= 1 && jobs >= 1, '--rounds and --jobs must be at least 1');
  const folder = path.join(data, `queues-${process.pid}`);
  fs.mkdirSync(folder, { recursive: true });
  /** @type {System[]} */
  const systems = [];
  /** @type {{ title: string, method: Method, isPlainOnly?: boolean }[]} */
  const methods = [];
  for (const name of names) {
    const { title, start } = SYSTEMS[name];
    const system = await start(fs.mkdtempSync(path.join(folder, name)));
    systems.push(system);
    methods.push({ title, method: system.queue });
    if (system.processor)
      methods.push({ title: `${title}, processor`, method: system.processor, isPlainOnly: true });
  }
  for (const [i, { method }] of methods.entries())
    await rate(method, `warm-up-${i}`, Math.ceil(jobs / 4), WORKS.plain);
  const [{ model }, cores] = [os.cpus()[0], os.cpus().length];
  console.log(`Node.js ${process.version}, ${cores} cores (${model}), medians of ${rounds}\n`);
  console.log(`| job | system | jobs/s | min | max | / BullMQ | / limit of ${WORKERS} workers |`);
  console.log('|---|---|---|---|---|---|---|');
  for (const job of values.work) {
    const work = WORKS[job];
    const able = methods.filter((it) => !it.isPlainOnly || !(work.options || work.isDelayed));
    /** @type {{ [title: string]: number[] }} */
    const rates = Object.fromEntries(able.map(({ title }) => [title, []]));
    for (let round = 0; round < rounds; round++) {
      for (const turn of able.keys()) {
        const { title, method } = able[(round + turn) % able.length];
        const count = Math.ceil(jobs * work.share);
        rates[title].push(await rate(method, `${job}-${round}-${turn}`, count, work));
      }
    }
    report(job, rates);
  }
  for (const system of systems) await system.close();
  fs.rmSync(folder, { recursive: true });
}

main();
