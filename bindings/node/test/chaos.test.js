// @ts-check
'use strict';
// The public API under chaos. `chaos judge` checks the journal of each run. tests/src/bin/chaos in
// the checkout defines the journal, and has the same scenario in Rust. RING_SEEDS sets the number
// of seeds.

const { simulate } = require('../simulation.js');

const assert = require('node:assert/strict');
const { spawnSync } = require('node:child_process');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { Postpone, RingError, open } = require('../index.js');
const { findBuilt } = require('./nodes.js');

/** @typedef {import('../index.js').RingNode} RingNode */
/** @typedef {import('../simulation.js').Sim} Sim */

const MEMBERS = { m1: 'm1:7000', m2: 'm2:7000', m3: 'm3:7000' };
const CLIENTS = ['a', 'b'];
const KEYS = 4;
/** The partition in which each job of the queue `hooks` appends its id to its key's list. */
const EFFECTS = 'effects';

const below = (/** @type {number} */ limit) => Math.floor(Math.random() * limit);
/** @param {unknown} error */
function ignoreRingError(error) {
  if (!(error instanceof RingError)) throw error;
}

/** What the scenario and the hosts share. */
class Run {
  lastId = 0;
  /** @type {object[]} */
  journal = [];
  isCalm = false;
  isEnding = false;
  /** The member that is to close and reopen. @type {string | undefined} */
  restart = undefined;
  /** The metrics of the nodes whose programs have ended all calls. @type {Map<string, string>} */
  idle = new Map();
  /** The queue's id of each job whose addition was confirmed. @type {Map<number, string>} */
  added = new Map();
  /** The jobs whose additions have failed for certain. @type {Set<number>} */
  refused = new Set();

  /** @param {Sim} sim */
  constructor(sim) {
    this.sim = sim;
  }

  /** @type {(event: string, fields?: object) => void} */
  record(event, fields) {
    this.journal.push({ at: this.sim.now(), event, ...fields });
  }

  /** @type {(call: unknown, perform: (id: number) => Promise<number[][]>) => Promise<boolean>} */
  async call(call, perform) {
    const id = ++this.lastId;
    this.record('call', { id, call });
    try {
      this.record('ok', { id, result: await perform(id) });
      return true;
    } catch (error) {
      if (!(error instanceof RingError)) throw error;
      this.record('failed', { id, is_unknown: error.outcomeUnknown, error: error.message });
      return false;
    }
  }
}

/** What a program does while it has one node open. */
class Life {
  isClosing = false;

  /**
   * @param {Run} run
   * @param {RingNode} node
   */
  constructor(run, node) {
    this.run = run;
    this.node = node;
    this.id = ++run.lastId;
  }

  get isActive() {
    return !this.isClosing && !this.run.isEnding;
  }

  /** @param {boolean} isClient */
  async work(isClient) {
    if (!isClient) {
      this.node.handle('work', async ({ body }) => {
        this.run.record('handled', { request: Number(body) });
        await sleep(below(300));
      });
      this.node.serve();
    }
    await Promise.all([
      this.repeat(500, () => (below(2) ? this.put(below(KEYS)) : this.get(below(KEYS)))),
      this.repeat(2000, () => this.append([below(KEYS), below(KEYS)])),
      this.repeat(2000, () => this.watch()),
      this.repeat(2000, () => this.holdLease()),
      this.repeat(2000, () => this.holdByName()),
      this.repeat(4000, () => this.commit()),
      isClient && this.repeat(300, () => this.request()),
      this.repeat(8000, () => this.addJob()),
      isClient && this.repeat(200, () => this.keep(this.startWorker())),
      isClient && this.repeat(200, () => this.keep(this.startJobWorker())),
    ]);
  }

  /** @type {(pause: number, step: () => Promise<unknown>) => Promise<void>} */
  async repeat(pause, step) {
    while (this.isActive) {
      await step().catch(ignoreRingError);
      await sleep(below(pause));
    }
  }

  /** @param {number} key */
  put(key) {
    const keys = this.node.partition('keys');
    return this.run.call({ put: key }, async (id) => [[Number(await keys.put(`${key}`, `${id}`))]]);
  }

  /** @param {number} key */
  get(key) {
    return this.run.call({ get: key }, async () => {
      const found = await this.node.partition('keys').get(`${key}`);
      return found ? [[Number(found.value), Number(found.revision)]] : [];
    });
  }

  /** @param {number[]} lists */
  append(lists) {
    return this.run.call({ append: lists }, async (id) => {
      const transaction = this.node.transaction();
      const texts = [];
      for (const list of lists)
        texts.push(`${(await transaction.get(`list-${list}`, 'list')) ?? ''}`);
      transaction.put(`list-${lists[1]}`, 'list', `${texts[1]} ${id}`);
      await transaction.commit();
      return texts.map((text) => text.split(' ').slice(1).map(Number));
    });
  }

  async watch() {
    const [watch, signal] = [++this.run.lastId, AbortSignal.timeout(below(20_000))];
    for await (const change of this.node.partition('keys').watch({ signal })) {
      assert.ok(change.type === 'put');
      const [revision, value] = [Number(change.revision), Number(change.value)];
      this.run.record('change', { watch, revision, value });
    }
  }

  /** @type {(id: number, name: string, held: import('../index.js').Holding) => void} */
  recordHeld(id, name, { token, left }) {
    this.run.record('held', { id, life: this.id, name, token, left: Math.floor(left) });
  }

  /** Holds the lock or the leadership. Some waits are cancelled. */
  async holdLease() {
    const signal = below(4) ? undefined : AbortSignal.timeout(below(1000));
    const options = { lease: 3000, wait: 2000, signal };
    const lease = await (below(2)
      ? this.node.lock('lock').acquire({ ...options, lease: 10_000 })
      : this.node.election('election').elect('me', options));
    const id = ++this.run.lastId;
    for (let rounds = below(60); rounds >= 0; rounds--) {
      this.recordHeld(id, lease.name, lease);
      await sleep(40);
    }
    this.run.record('released', { id });
    await lease.release();
  }

  async holdByName() {
    const [id, permit] = [++this.run.lastId, this.node.semaphore('permit', 1)];
    const held = await permit.acquireAs(`${id}`, { lease: 2000, wait: 3000 });
    this.recordHeld(id, 'permit', held);
    await sleep(below(1000));
    this.recordHeld(id, 'permit', await permit.renew(`${id}`, held.token, { lease: 2000 }));
    if (below(4) === 0) return;
    this.run.record('released', { id });
    await permit.release(`${id}`, held.token);
  }

  request() {
    const once = below(2) === 0;
    return this.run.call({ request: once }, async (id) => {
      await this.node.request(`${id}`, 'work', `${id}`, { once });
      return [];
    });
  }

  commit() {
    return this.run.call('commit', async (id) => {
      await this.node.topic('jobs').commit(`${id}`);
      return [];
    });
  }

  async addJob() {
    const [job, key] = [++this.run.lastId, `${below(KEYS)}`];
    try {
      this.run.added.set(job, (await this.node.queue('hooks').add(job, { key })).id);
    } catch (error) {
      if (error instanceof RingError && !error.outcomeUnknown) this.run.refused.add(job);
      throw error;
    }
  }

  /** Some attempts fail before their effect and some after it, and some are postponed. */
  async startJobWorker() {
    const hooks = this.node.queue('hooks');
    const backoff = { min: 200, max: 1000 };
    await hooks.configure({ attempts: Infinity, stallTimeout: 2000, backoff });
    const handler = async (/** @type {import('../index.js').Job} */ job) => {
      const [key, luck] = [String(job.key), below(12)];
      await sleep(luck === 0 ? 4000 : luck * 20);
      if (luck === 1) throw new Error('bad luck');
      if (luck === 2) throw new Postpone(500);
      await this.node.transact(async (t) => {
        t.put(EFFECTS, key, `${(await t.get(EFFECTS, key)) ?? ''} ${job.id}:${job.data}`);
        t.ack(job);
      });
      if (luck === 3) throw new Error('bad luck, too late');
    };
    return hooks.work(handler, { concurrency: 2, maxRunTime: 3000, onError: () => {} });
  }

  /** @param {Promise<{ stop(): Promise<void> }>} starting */
  async keep(starting) {
    const worker = await starting;
    while (this.isActive) await sleep(200);
    await worker.stop();
  }

  /** Some attempts fail, and some go on for a while after their run time. */
  startWorker() {
    const proc = { maxReclaims: 1000, reclaimTimeout: 2000, backoff: { min: 1000, max: 1000 } };
    const limits = { concurrency: 2, maxRunTime: 3000, onError: () => {} };
    const options = { from: 'jobs', to: 'done', shared: true, ...proc, ...limits };
    return this.node.processor('work', options, async ({ logs, reclaims }) => {
      const [id, job, luck] = [++this.run.lastId, Number(logs[0].body), below(20)];
      this.run.record('run', { id, life: this.id, job, charged: reclaims });
      await sleep(luck === 0 ? 6000 : luck * 20);
      this.run.record('ran', { id });
      if (luck === 1) throw new Error('bad luck');
      return `${job}`;
    });
  }
}

/** @type {(name: string) => Promise<RingNode>} */
async function openNode(name) {
  const options =
    name in MEMBERS
      ? { name, members: MEMBERS, shards: 2, holdRequests: true }
      : { client: true, join: Object.values(MEMBERS) };
  return (await open({ ...options, timeout: 5000 }).catch(ignoreRingError)) ?? openNode(name);
}

/** @type {(run: Run, host: string) => Promise<void>} */
async function program(run, host) {
  const node = await openNode(host);
  const [life, end] = [new Life(run, node), run.sim.now() + below(120_000)];
  const work = life.work(CLIENTS.includes(host));
  if (run.restart === host) {
    await until('a member is not ready', () => node.readiness().ok);
    run.restart = undefined;
  }
  const mustClose = () => run.restart === host || (!run.isCalm && run.sim.now() > end);
  while (!run.isEnding && !mustClose()) await sleep(100);
  if (run.isEnding) for (await work; ; await sleep(1000)) run.idle.set(host, await node.metrics());
  life.isClosing = true;
  run.record('closing', { life: life.id });
  await Promise.all([node.close(run.isCalm || below(2) ? {} : { timeout: 20 }), work]);
  return program(run, host);
}

/** @type {(problem: string, isDone: () => boolean) => Promise<void>} */
async function until(problem, isDone) {
  for (let round = 0; !isDone(); round++) {
    assert.ok(round < 600, `${problem} after a minute`);
    await sleep(100);
  }
}

/** @type {(run: Run, observer: import('../index.js').Observer) => Promise<void>} */
async function observe(run, observer) {
  for await (const leader of observer) if (leader) run.record('observed', { token: leader.token });
}

/**
 * Finishes the queue's jobs. Each must have had its effect once, in the order of its key.
 * @param {Life} life
 */
async function checkJobs(life) {
  const { node, run } = life;
  const worker = await life.startJobWorker();
  await node.waitForProcs('queue:hooks', { timeout: 300_000 });
  await worker.stop();
  /** @type {Map<number, string>} */
  const done = new Map();
  for await (const { key, value } of node.partition(EFFECTS).scan()) {
    let last = -1;
    for (const [, id, seq, job] of `${value}`.matchAll(/(\d+-(\d+)):(\d+)/g)) {
      assert.ok(Number(seq) > last, `key ${key} is out of order, or repeats a job:${value}`);
      assert.ok(!done.has(Number(job)), `job ${job} was added twice`);
      assert.ok(!run.refused.has(Number(job)), `job ${job} was refused, and has run`);
      done.set(Number(job), id);
      last = Number(seq);
    }
  }
  assert.ok(run.added.size > 0);
  for (const [job, id] of run.added) assert.equal(done.get(job), id, `job ${job} is lost`);
  assert.equal((await node.queue('hooks').status())?.totals.completed, done.size);
}

/**
 * Checks that no node renews or waits for anything, and records the final state.
 * @param {Run} run
 */
async function checkRemains(run) {
  const node = await openNode('check');
  await sleep(10_000);
  for (const place of [node.lock('lock'), node.semaphore('permit'), node.election('election')]) {
    const info = await place.read();
    assert.ok(!info?.active && !info?.waiting, `no program has a lease of ${place.name}`);
  }
  const life = new Life(run, node);
  const worker = await life.startWorker();
  await node.waitForProcs('work', { timeout: 300_000 });
  await worker.stop();
  await checkJobs(life);
  for (let key = 0; key < KEYS; key++)
    assert.ok((await life.get(key)) && (await life.append([key, (key + 1) % KEYS])));
  const isEmpty = (/** @type {string} */ text) =>
    /^ring_calls_open 0$/m.test(text) && /^ring_requests_waiting 0$/m.test(text);
  await until('a call is left in a node', () => [...run.idle.values()].every(isEmpty));
  const jobs = await node.topic('done').range().toArray();
  run.record('output', { jobs: jobs.map(({ body }) => Number(body)) });
}

test('the API keeps its promises under chaos', () =>
  simulate(async (sim) => {
    const run = new Run(sim);
    for (const host of [...Object.keys(MEMBERS), ...CLIENTS])
      sim.host(host, () => program(run, host));
    await sleep(2000);
    await sim.chaos(60_000);
    run.isCalm = true;
    // These pauses outlast the wait for a lock, but not its lease.
    for (const client of [...CLIENTS, ...CLIENTS]) {
      await sleep(4000);
      sim.pause(client, 6000);
    }
    await sleep(15_000);
    const observer = (await openNode('observer')).election('election').observe();
    const observed = observe(run, observer);
    run.record('calm');
    for (run.restart of Object.keys(MEMBERS)) {
      await until('a member has not restarted', () => run.restart === undefined);
      await sleep(2000);
    }
    for (const client of CLIENTS) sim.stall(client, 8000);
    await sleep(12_000);
    run.isEnding = true;
    await until('a call has not ended', () => run.idle.size === 5);
    await Promise.all([observer.return(), observed]);
    await checkRemains(run);
    const input = JSON.stringify(run.journal);
    const judged = spawnSync(findBuilt('chaos', 'tests'), ['judge'], { input, encoding: 'utf8' });
    assert.equal(judged.status, 0, judged.stderr);
  }));
