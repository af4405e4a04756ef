// @ts-check
'use strict';
// A pipeline's effects happen exactly once and in order while its processes fail.
//
//   in --first--> middle --second--> left, right --a client's ackCommit (of left)--> end

const assert = require('node:assert/strict');
const { once } = require('node:events');
const net = require('node:net');
const { test } = require('node:test');
const { setTimeout: delay } = require('node:timers/promises');
const { LINUX } = require('../nodes.js');
const { PATIENT, freshPath, isRunning, numbers, workersOf } = require('./pipeproc-nodes.js');
const { Program, ROUNDS, seeded, until } = require('./processes.js');

/** @typedef {import('node:test').TestContext} TestContext */

const PROGRAM = require.resolve('./pipeproc-program.js');
const WORKERS = 2;
const RULES = { maxReclaims: -1, onMaxReclaimsReached: 'continue' };

/** A slow processor, so that faults occur while claims are open. @param {unknown} input */
async function copy(input) {
  await new Promise((resolve) => setTimeout(resolve, 15));
  return [input].flat().map((log) => Object(log).body);
}

/**
 * Listens on a socket and forwards its connections to `target`.
 * @param {TestContext} t
 * @param {string} target
 */
async function relay(t, target) {
  /** @type {Set<net.Socket>} */
  const sockets = new Set();
  const server = net.createServer((outer) => {
    const inner = net.connect(target);
    const end = () => [outer, inner].forEach((side) => sockets.delete(side.destroy()));
    for (const side of [outer, inner]) sockets.add(side.on('error', end).on('close', end));
    outer.pipe(inner).pipe(outer);
  });
  const [file, cut] = [freshPath(), () => sockets.forEach((socket) => socket.destroy())];
  await once(server.listen(file), 'listening');
  t.after(() => void (server.close(), cut()));
  return { file, cut, isUsed: () => sockets.size > 0 };
}

/** Rethrows errors not caused by a fault. @param {Error & { code?: string }} error */
function tolerate(error) {
  const codes = ['RING_TIMEOUT', 'RING_OUTCOME_UNKNOWN', 'RING_FENCED', 'RING_ACKED'];
  if (!codes.includes(String(error.code))) throw error;
}

/** A client that commits numbers to `in`, and moves the records of `left` to `end`. */
class Traffic {
  /** @type {number[]} */
  acknowledged = [];
  isProducing = true;
  isConsuming = true;

  /** @param {InstanceType<typeof Program>} client */
  constructor(client) {
    this.produced = this.#produce(client);
    this.consumed = this.#consume(client);
  }

  /** @param {InstanceType<typeof Program>} client */
  async #produce(client) {
    for (let n = 0; this.isProducing; n++) {
      const commit = client.call('commit', { topic: 'in', body: { n } });
      await commit.then(() => this.acknowledged.push(n), tolerate);
      await delay(15);
    }
  }

  /** @param {InstanceType<typeof Program>} client */
  async #consume(client) {
    const options = { name: 'last', count: 20, reclaimTimeout: 2000, ...RULES };
    while (this.isConsuming) {
      const logs = numbers(await client.call('proc', 'left', options).catch(tolerate));
      const output = logs.map((n) => ({ topic: 'end', body: { n } }));
      if (logs.length > 0) await client.call('ackCommit', 'last', output).catch(tolerate);
      else await delay(15);
    }
  }
}

/**
 * Signals a worker, which may have ended.
 * @param {number} pid
 * @param {NodeJS.Signals} signal
 */
function signalWorker(pid, signal) {
  try {
    process.kill(pid, signal);
  } catch (error) {
    if (Object(error).code !== 'ESRCH') throw error;
  }
}

/** Runs and restarts the process that spawns the node. */
class Spawner {
  #options;
  #t;

  /**
   * @param {TestContext} t
   * @param {string} file its socket
   * @param {string} relayed the socket that clients dial after a lost connection
   */
  constructor(t, file, relayed) {
    const ring = { advertise: `unix:${relayed}` };
    this.#options = { socket: `ipc://${file}`, location: freshPath(), workers: WORKERS, ring };
    this.#t = t;
    this.program = new Program(t, PROGRAM);
  }

  spawn() {
    return this.program.call('spawn', this.#options);
  }

  workers() {
    return until('all workers', () => {
      const pids = workersOf(this.program.pid);
      return pids.length === WORKERS ? pids : undefined;
    });
  }

  async kill() {
    const pids = await this.workers();
    await this.program.kill();
    await until('no worker outlives its parent', () => !pids.some(isRunning));
  }

  async restart() {
    await this.kill();
    this.program = new Program(this.#t, PROGRAM);
    await this.spawn();
  }

  /** Waits until the pipeline has made progress. */
  async progress() {
    const acked = async () => (await this.program.call('inspectProc', 'second')).lastAckedRange;
    const before = await acked();
    await until('an ack', async () => (await acked()) !== before);
  }

  /**
   * Pauses all workers until a claim of the processor `second` has timed out, so that the claim's
   * holder acks late.
   * @returns {Promise<boolean>} false if no claim was open
   */
  async outlastClaim() {
    const inspect = () => this.program.call('inspectProc', 'second');
    const isOpen = (/** @type {Record<string, string>} */ state) =>
      state.lastClaimedRange !== state.lastAckedRange;
    const pids = await this.workers();
    for (const pid of pids) signalWorker(pid, 'SIGSTOP');
    try {
      const state = await until('no open claim', async () => {
        const now = await inspect();
        return isOpen(now) ? undefined : now;
      });
      return state.reclaims > 0;
    } finally {
      for (const pid of pids) signalWorker(pid, 'SIGCONT');
    }
  }
}

test("a pipeline's effects happen exactly once and in order under faults", LINUX, async (t) => {
  const { below, pick } = seeded(t);
  const file = freshPath();
  const link = await relay(t, file);
  const [spawner, client] = [new Spawner(t, file, link.file), new Program(t, PROGRAM)];
  await spawner.spawn();
  await client.call('connect', { socket: `ipc://${link.file}`, ...PATIENT });
  const common = { processor: String(copy), count: 5, ...RULES };
  const first = { name: 'first', from: 'in', to: 'middle', reclaimTimeout: -1 };
  const second = { name: 'second', from: 'middle', to: ['left', 'right'], reclaimTimeout: 500 };
  for (const proc of [first, second]) await client.call('systemProc', { ...common, ...proc });
  const traffic = new Traffic(client);
  t.after(() => void (traffic.isProducing = traffic.isConsuming = false));

  const killOne = async () => signalWorker(pick(await spawner.workers()), 'SIGKILL');
  const killAll = async () => (await spawner.workers()).map((pid) => signalWorker(pid, 'SIGKILL'));
  const pause = () => until('a paused holder', () => spawner.outlastClaim());
  const cut = () => until('a connection', link.isUsed).then(link.cut);
  for (let round = 0; round < ROUNDS; round++) {
    const faults = [killOne, killOne, killAll, pause, pause, cut, cut, () => spawner.restart()];
    while (faults.length > 0) {
      await spawner.progress();
      await delay(below(40));
      await faults.splice(below(faults.length), 1)[0]();
    }
  }
  await spawner.progress();
  traffic.isProducing = false;
  await traffic.produced;
  await spawner.program.call('waitForProcs', ['first', 'second', 'last']);
  traffic.isConsuming = false;
  await traffic.consumed;

  const read = (/** @type {string} */ topic) => spawner.program.call('range', topic).then(numbers);
  const input = await read('in');
  const acknowledged = new Set(traffic.acknowledged);
  assert.equal(new Set(input).size, input.length);
  const kept = input.filter((n) => acknowledged.has(n));
  assert.deepEqual(kept, traffic.acknowledged);
  for (const topic of ['middle', 'left', 'right', 'end'])
    assert.deepEqual(await read(topic), input);
  t.diagnostic(`${input.length} logs`);
  await spawner.kill();
});
