// @ts-check
'use strict';
// The guarantees of level-2pc on three processes that are killed, paused and cut off.

const assert = require('node:assert/strict');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { test } = require('node:test');
const { setTimeout: delay } = require('node:timers/promises');
const { LINUX } = require('../nodes.js');
const { isLinearizable } = require('./linearizable.js');
const { reservePort } = require('../reserve-port.js');
const { Program, ROUNDS, seeded, split, until } = require('./processes.js');

/** @typedef {import('./linearizable.js').Operation} Operation */
/** @typedef {InstanceType<typeof Program>} Process */

const KEYS = ['a', 'b', 'c'];

test('the checker accepts concurrent histories and rejects stale and lost values', () => {
  /** @typedef {(value: string | undefined, start: number, end: number) => Operation} Make */
  /** @type {(type: Operation['type']) => Make} */
  const make = (type) => (value, start, end) => ({ type, value, start, end });
  const [write, read] = [make('write'), make('read')];
  const right = [
    [write('1', 0, 9), read(undefined, 1, 2), read('1', 3, 4)],
    [write('1', 0, 5), write('2', 1, 4), read('1', 6, 7)],
    [write('1', 0, Infinity), read(undefined, 1, 2)],
    [write('1', 0, Infinity), write('2', 1, 2), read('2', 3, 4), read('1', 5, 6)],
    [write('1', 0, 1), write(undefined, 2, 3), read(undefined, 4, 5)],
  ];
  const wrong = [
    [write('1', 0, 1), read(undefined, 2, 3)],
    [write('1', 0, 1), write('2', 2, 3), read('1', 4, 5)],
    [write('1', 0, 9), read('1', 1, 2), read(undefined, 3, 4)],
    [write('1', 0, 5), write('2', 1, 4), read('1', 6, 7), read('2', 8, 9)],
    [write('1', 0, Infinity), read('1', 1, 2), write('2', 3, 4), read('1', 5, 6)],
    [read('1', 0, 1), write('1', 2, Infinity)],
  ];
  for (const history of right) assert.ok(isLinearizable(history), JSON.stringify(history));
  for (const history of wrong) assert.ok(!isLinearizable(history), JSON.stringify(history));
});

class Cluster {
  /** @type {Process[]} */
  programs = [];
  #t;
  #folder = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));

  /** @param {import('node:test').TestContext} t */
  constructor(t) {
    this.#t = t;
    process.on('exit', () => fs.rmSync(this.#folder, { recursive: true }));
  }

  /** Starts programs, at their earlier ports if they ran before. @param {number[]} nodes */
  async start(nodes) {
    const file = path.join(__dirname, 'level-2pc-program.js');
    const env = { RING_SECRET: 'the same on all nodes' };
    const started = nodes.map(async (node) => {
      const program = new Program(this.#t, file, { args: [`${this.#folder}/${node}`], env });
      const port = this.programs[node]?.port ?? (await reservePort());
      program.port = await program.call('listen', port);
      return program;
    });
    const programs = await Promise.all(started);
    const ports = this.programs.map(({ port }) => port);
    nodes.forEach((node, at) => (ports[node] = programs[at].port));
    for (const [at, node] of nodes.entries()) {
      const peers = ports
        .filter((_, other) => other !== node)
        .map((port) => ({ host: '127.0.0.1', port }));
      // Node 0's writes wait for no other database, so reads must catch up by themselves.
      const minConsensus = [0, 1, undefined][node];
      await programs[at].call('start', {
        peers,
        minConsensus,
        maxDelay: 200,
        ring: { timeout: 3000 },
      });
      this.programs[node] = programs[at];
    }
  }
}

/** Writers and readers, and their recorded histories. */
class Clients {
  /** @type {Map<string, Operation[]>} */
  histories = new Map(KEYS.map((key) => [key, []]));
  /** Each write also sets a unique key. Maps that key to true (acknowledged) or false (refused). */
  receipts = new Map();
  /** Successful writes of each node. */
  written = [0, 0, 0];
  isRunning = true;
  #count = 0;

  /** @param {Process} program @param {number} node @param {string} key @param {boolean} isPut */
  async write(program, node, key, isPut) {
    const receipt = `w${++this.#count}`;
    const value = isPut ? receipt : undefined;
    const batch = [
      { type: isPut ? 'put' : 'del', key, value },
      { type: 'put', key: receipt, value: '.' },
    ];
    const start = performance.now();
    try {
      await program.call('batch', batch);
      this.histories.get(key)?.push({ type: 'write', value, start, end: performance.now() });
      this.receipts.set(receipt, true);
      this.written[node]++;
    } catch (error) {
      const { outcomeUnknown } = checkFailure(error);
      if (outcomeUnknown)
        this.histories.get(key)?.push({ type: 'write', value, start, end: Infinity });
      else this.receipts.set(receipt, false);
    }
  }

  /** @param {Process} program @param {string} key */
  async read(program, key) {
    const start = performance.now();
    const record = (/** @type {string | undefined} */ value) =>
      this.histories.get(key)?.push({ type: 'read', value, start, end: performance.now() });
    await program.call('get', key).then(record, checkFailure);
  }

  /**
   * @param {Cluster} cluster
   * @param {number} node
   * @param {boolean} isWriter
   * @param {ReturnType<typeof seeded>} random
   */
  async run(cluster, node, isWriter, { below, pick }) {
    for (; this.isRunning; await delay(below(30))) {
      const program = cluster.programs[node];
      if (!program.isAlive) continue;
      if (isWriter) await this.write(program, node, pick(KEYS), below(8) > 0);
      else await this.read(program, pick(KEYS));
    }
  }

  /** Resolves when each of these nodes has had more writes acknowledged. @param {number[]} nodes */
  progress(nodes) {
    const goal = this.written.map((count) => count + 5);
    return until(`writes at ${nodes}`, () =>
      nodes.every((node) => this.written[node] >= goal[node]),
    );
  }
}

/** @param {any} error */
function checkFailure(error) {
  assert.match(`${error.code}`, /^(GONE|RING_TIMEOUT|RING_OUTCOME_UNKNOWN)$/, error.message);
  return error;
}

test('databases end equal and each key is linearizable under faults', LINUX, async (t) => {
  const random = seeded(t);
  const all = [0, 1, 2];
  const [cluster, clients] = [new Cluster(t), new Clients()];
  t.after(() => void (clients.isRunning = false));
  await cluster.start(all);
  const { programs } = cluster;
  const running = all.flatMap((node) =>
    [true, false].map((isWriter) => clients.run(cluster, node, isWriter, random)),
  );

  /** @type {((victim: number, others: number[]) => Promise<unknown>)[]} */
  const faults = [
    async (victim, others) => {
      await programs[victim].kill();
      await clients.progress(others);
      await cluster.start([victim]);
    },
    async (victim, others) => {
      programs[victim].pause();
      // Node 2 would wait for the paused node until its link times out.
      await clients.progress(others.filter((node) => node !== 2));
      programs[victim].resume();
    },
    async (victim, others) => {
      split(
        [programs[victim]],
        others.map((node) => programs[node]),
      );
      await clients.progress(others.filter((node) => node !== 2));
      split(programs);
    },
    async () => {
      await Promise.all(programs.map((program) => program.kill()));
      await cluster.start(all);
    },
  ];
  await clients.progress(all);
  for (let round = 0; round < ROUNDS * faults.length; round++) {
    const victim = random.pick(all);
    await faults[round % faults.length](
      victim,
      all.filter((node) => node !== victim),
    );
    await clients.progress(all);
  }
  clients.isRunning = false;
  await Promise.all(running);

  for (const program of programs)
    await until('a read', () => program.call('contents').catch(() => {}));
  const start = performance.now();
  await Promise.all(programs.map((program) => program.call('close')));
  const [first, ...rest] = await Promise.all(programs.map((program) => program.call('contents')));
  assert.deepEqual(rest, [first, first]);
  for (const [receipt, isAcknowledged] of clients.receipts)
    assert.equal(receipt in first, isAcknowledged, receipt);
  for (const [key, history] of clients.histories) {
    history.push({ type: 'read', value: first[key], start, end: performance.now() });
    t.diagnostic(`${key}: ${history.length} operations`);
    assert.ok(isLinearizable(history), `key ${key}: ${JSON.stringify(history)}`);
  }
});
