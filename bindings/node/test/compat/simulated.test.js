// @ts-check
'use strict';
// upring, borough and clusterluck in memory, under chaos. RING_SEEDS sets the number of seeds, and
// RING_SEED replays one, with a log of its events.

const { simulate } = require('../../simulation.js');

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { PORT, World, addressOf, below, pick } = require('./simulated-world.js');

/** @typedef {InstanceType<typeof import('./simulated-world.js').Life>} Life */
/** @typedef {import('./simulated-world.js').Driver} Driver */

const RING = /** @type {const} */ ({ insecure: true, logLevel: 'error' });

/** @type {(start: (done: (error?: any, result?: any) => void) => void) => Promise<any>} */
const call = (start) =>
  new Promise((resolve, reject) =>
    start((error, result) => (error ? reject(error) : resolve(result))),
  );

/** @param {any} error */
function ignoreRingError(error) {
  assert.match(String(error.code), /^RING_/, error);
}

/** @type {(problem: string, isDone: () => Promise<unknown> | boolean) => Promise<void>} */
async function until(problem, isDone) {
  for (const end = performance.now() + 60_000; !(await isDone()); await sleep(500))
    assert.ok(performance.now() < end, problem);
}

/** @param {Life} life @returns {Driver} */
function upring(life) {
  const report = (/** @type {Error} */ error) => life.report(error.message);
  /** @type {any} */
  const logger = { child: () => logger, warn: report, error() {}, debug() {}, info() {} };
  const { host, base, world } = life;
  const node = require('../../compat/upring')({ host, port: PORT, base, logger, ring: RING });
  node.on('request', (_, reply) => reply(null, {}));
  const request = () => node.requestp({ key: `${below(100)}` }).then(Boolean, ignoreRingError);
  const isPeer = (/** @type {Life} */ other) => other.clusters[0] === life.clusters[0];
  return {
    start: () => once(node, 'up'),
    meet: (other) => call((done) => node.join(addressOf(other), done)),
    work: request,
    stop: () => call((done) => node.close(done)),
    async check() {
      const isComplete = () => node.peers(true).length === world.running.filter(isPeer).length;
      await until(`${life.id} has wrong peers`, isComplete);
      await until(`the requests of ${life.id} fail`, request);
    },
  };
}

/**
 * @param {Life} life
 * @param {Map<string, string[]>} written the acknowledged keys of each cluster
 * @returns {Driver}
 */
function borough(life, written) {
  const { host, base, world } = life;
  const options = { base, address: { host }, cluster: { upring: { port: PORT } } };
  const node = require('../../compat/borough')({ ...options, ring: { ...RING, shards: 2 } });
  node.on('warning', (error) => life.report(error.message));
  const partition = node.partition('p');
  const ownKeys = () => life.clusters.flatMap((cluster) => written.get(cluster) ?? []);
  const isRead = (/** @type {string} */ key) =>
    call((done) => partition.get(key, done)).then(Boolean, (error) => {
      assert.ok(!error.notFound, `${life.id} has lost the acknowledged key ${key}`);
      ignoreRingError(error);
    });
  const write = async (key = `${world.nextNumber()}`) => {
    await call((done) => partition.put(key, 'value', done));
    const [cluster] = life.clusters;
    written.set(cluster, [...(written.get(cluster) ?? []), key]);
  };
  const writesFrom = world.sim.now() + below(pick([1, 40_000]));
  return {
    start: () => call((done) => node.start(done)),
    meet: (other) => call((done) => node.join(addressOf(other), done)),
    async work() {
      if (world.sim.now() > writesFrom) await write().catch(ignoreRingError);
      if (ownKeys().length > 0) await isRead(pick(ownKeys()));
    },
    stop: () => call((done) => node.stop(done)),
    async check() {
      for (const key of ownKeys())
        await until(`${life.id} cannot read ${key}`, () => world.hasDeath || isRead(key));
    },
  };
}

/** What the nodes of clusterluck share for their check. */
class Locks {
  /** The nodes that are or were in one ring with a node, by its id. @type {Map<string, Life[]>} */
  rings = new Map();
  /** @type {Map<string, { lock: string, life: Life, until: number }>} */
  holders = new Map();
  /** The holders that a ring has dropped, with a log line, when it met another. */
  dropped = new Set();

  /** @type {(life: Life, id: string) => void} */
  unite(life, id) {
    const [ours = [], theirs = []] = [this.rings.get(life.id), this.rings.get(id)];
    if (theirs.find((other) => other.id === id)?.clusters[0] !== life.clusters[0]) return;
    const ring = [...new Set([...ours, ...theirs])];
    for (const member of ring) this.rings.set(member.id, ring);
  }
}

/** @type {(life: Life, shared: Locks) => Driver} */
function clusterluck(life, shared) {
  const { host, world } = life;
  const cl = require('../../compat/clusterluck');
  /** @type {(level: string, line: string) => void} */
  const log = (_, line) => {
    life.report(line);
    shared.dropped.add(/holder write:(\d+) .* dropped/.exec(line)?.[1]);
  };
  const node = cl.createCluster(life.id, host, PORT, { ring: { ...RING, shards: 2, log } });
  const [gossip, server] = [node.gossip(), cl.createDLM(node).start('locks')];
  shared.rings.set(life.id, [life]);
  gossip.on('process', () => {
    for (const peer of gossip.ring().nodes()) shared.unite(life, peer.id());
  });
  /** Fails with an error that the module has only logged. @type {(pattern: RegExp) => void} */
  const expectNo = (pattern) => {
    const at = life.reports.findIndex((line) => pattern.test(line));
    if (at >= 0) throw Object.assign(new Error(life.reports.splice(at, 1)[0]), { code: 'RING_' });
  };
  /** @type {(lock: string, holder: string) => Promise<boolean | void>} */
  const acquire = (lock, holder) => {
    const [ring, until] = [shared.rings.get(life.id), world.sim.now() + 45_000];
    return call((done) => server.wlock(lock, holder, 45_000, done, undefined, 0)).then(() => {
      life.note(`holds ${lock} as ${holder}`);
      for (const [name, other] of shared.holders) {
        const isHeld = other.lock === lock && world.sim.now() < Math.min(until, other.until);
        if (isHeld && ring?.includes(other.life) && !shared.dropped.has(name) && !world.hasDeath)
          assert.fail(`${life.id} grants ${lock}, which ${other.life.id} has granted to ${name}`);
      }
      shared.holders.set(holder, { lock, life, until });
      return true;
    }, ignoreRingError);
  };
  const hold = async () => {
    // A lock of the current period is free in a cluster that has missed the latest grants.
    const period = `${Math.floor(world.sim.now() / 10_000)}`;
    const [lock, holder] = [pick(['door', period, period]), `${world.nextNumber()}`];
    if (await acquire(lock, holder)) await sleep(below(pick([100, 30_000])));
    if (life.stage !== 'up') return;
    shared.holders.delete(holder);
    await call((done) => server.wunlock(lock, holder, done)).catch(ignoreRingError);
  };
  return {
    start: () => call((done) => node.start(undefined, 'ring', done)),
    async meet(other) {
      await once(gossip.meet(new cl.Node(other, other, PORT)), 'idle');
      await sleep(1);
      if (life.stage === 'up') expectNo(/^clusterluck .*cannot meet/);
    },
    work: async () => void hold(),
    async stop() {
      await once(node.stop(), 'stop');
      await sleep(1);
      expectNo(/stop failed/);
    },
    async check() {
      const isGranted = async () => world.hasDeath || acquire(life.id, `${world.nextNumber()}`);
      await until(`${life.id} grants no lock`, isGranted);
    },
  };
}

test('upring nodes that name each other form one ring', () =>
  simulate((sim) => new World(sim, upring, true).run()));

test('borough loses no acknowledged write', () =>
  simulate((sim) => {
    const written = new Map();
    return new World(sim, (life) => borough(life, written), true).run();
  }));

test('a ring of clusterluck never grants a lock twice', () =>
  simulate((sim) => {
    const shared = new Locks();
    return new World(sim, (life) => clusterluck(life, shared), false).run();
  }));

test('the last member waits for a silent one that the registry has forgotten', () =>
  simulate({ seeds: 1 }, async (sim) => {
    const { Keys } = require('./meeting-program.js');
    const start = (/** @type {string} */ host) =>
      sim.on(host, async () => {
        const keys = new Keys('carried', { host, port: PORT, base: [addressOf('a')], ring: RING });
        return keys.start().then(() => keys);
      });
    for (const host of ['a', 'b', 'c']) sim.host(host, () => new Promise(() => {}));
    const [a, b, c] = [await start('a'), await start('b'), await start('c')];
    await sim.on('a', () => a.add('kept'));
    await sleep(5000);
    sim.pause('c', 30_000);
    await sleep(10_000);
    await sim.on('a', () => a.close());
    await sim.on('b', async () => {
      await until('c is still registered', async () => b.node?.members().length === 1);
      await b.close();
    });
    assert.deepEqual(await sim.on('c', () => c.keys()), ['kept']);
  }));

test('two clusters that move into each other soon form one', () =>
  simulate({ seeds: 1 }, async (sim) => {
    const { Keys } = require('./meeting-program.js');
    const start = (/** @type {string} */ host) =>
      sim.on(host, async () => {
        const keys = new Keys('stateless', { host, port: PORT, ring: RING });
        await keys.start();
        return { host, keys, id: keys.view().id };
      });
    for (const host of ['a', 'b']) sim.host(host, () => new Promise(() => {}));
    const a = await start('a');
    const b = await start('b');
    /** @type {(from: typeof a, into: typeof a) => Promise<unknown>} */
    const move = ({ host, keys, id }, into) => {
      const body = { from: id, into: into.id, to: [addressOf(into.host)], isWhole: true };
      return sim.on(host, () => keys.node?.requestTo(keys.node.whoami(), 'meeting/move', body));
    };
    await move(a, b);
    await sleep(40); // `a` has connected to `b`, and is not registered yet
    await move(b, a);
    await sleep(12_000);
    for (const { host, keys } of [a, b])
      assert.equal(await sim.on(host, () => keys.view().live), 2);
  }));

for (const [failures, warnings] of [
  [2, 0],
  [60, 1],
]) {
  test(`a restore that fails ${failures} times warns ${warnings} times`, () =>
    simulate({ seeds: 1 }, async (sim) => {
      const { CARRY, Keys } = require('./meeting-program.js');
      let attempts = 0;
      /** @type {typeof CARRY.restore} */
      const restore = async (node, keys) => {
        assert.ok(++attempts > failures, 'injected');
        await CARRY.restore(node, keys);
      };
      const start = (/** @type {string} */ host) =>
        sim.on(host, async () => {
          const carry = { ...CARRY, restore };
          const keys = new Keys('carried', { host, port: PORT, ring: RING, carry });
          await keys.start();
          return keys.add(host).then(() => keys);
        });
      for (const host of ['a', 'b']) sim.host(host, () => new Promise(() => {}));
      const [a, b] = [await start('a'), await start('b')];
      const met = sim.on('a', () => a.meet(addressOf('b')).catch(ignoreRingError));
      await Promise.all([met, until('the restore is not retried', () => attempts > failures)]);
      assert.deepEqual(await sim.on('a', () => a.keys()), ['a', 'b']);
      const texts = [...a.warnings, ...b.warnings].filter((text) => /not restored yet/.test(text));
      assert.equal(texts.length, warnings);
    }));
}
