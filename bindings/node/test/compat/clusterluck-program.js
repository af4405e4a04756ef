// @ts-check
'use strict';
// A node whose workers take a semaphore and a lock in turn, and report when they held them.

const { once } = require('node:events');
const { setTimeout: delay } = require('node:timers/promises');
const cl = require('../../compat/clusterluck/index.js');
const { hostOf } = require('../../compat/clusterluck/kernel.js');
const { outcome, promised } = require('./clusterluck-nodes.js');
const { report, serve } = require('./processes.js');

/** The hold duration that a worker requests, in milliseconds. */
const TIME = 1000;

const [id] = process.argv.slice(2);
const ring = { shards: 1, timeout: 3000, log: () => {} };
const node = cl.createCluster(id, '127.0.0.1', 0, { ring });
const dsm = cl.createDSM(node).start('dsm');
const calls = promised(dsm, cl.createDLM(node).start('dlm'));
let isWorking = false;
/** @type {Promise<unknown>} */
let workers = Promise.resolve();

/** The monotonic clock, which all processes of a machine share. */
const now = () => Number(process.hrtime.bigint()) / 1e6;

/**
 * @param {'post' | 'rlock' | 'wlock'} take
 * @param {'close' | 'runlock' | 'wunlock'} release
 * @param {number} worker
 */
async function work(take, release, worker) {
  for (let turn = 0; isWorking; turn++) {
    const [holder, asked] = [`${id} ${worker} ${turn}`, now()];
    const isHeld = await calls[take]('shared', holder, 8, TIME).then(
      () => true,
      () => false,
    );
    if (!isHeld) {
      await delay(50);
      continue;
    }
    // The lease began after `asked`, so it lasts at least `TIME` from then. Subtract 2 % for clock
    // drift.
    const from = now();
    await delay(40);
    report('held', { take, holder, from, to: Math.min(now(), asked + 0.98 * TIME) });
    await calls[release]('shared', holder).catch(() => {});
  }
}

serve({
  ...calls,
  start: async () => (await once(node.start(undefined, 'ring'), 'ready'), node.kernel().port()),
  meet: (other, port) => void node.gossip().meet(new cl.Node(other, '127.0.0.1', port)),
  ring: () =>
    node
      .gossip()
      .ring()
      .nodes()
      .map((each) => each.id()),
  postWithin: (name, holder, timeout) =>
    outcome((done) => dsm.post(name, holder, TIME, done, timeout)),
  /** Whether this member is up to date in the registry, and is assigned the only shard. */
  async isReplica() {
    const { node: native } = hostOf(/** @type {any} */ (node.kernel()));
    if (!native) return false;
    const { replicas } = await native.partition('any').info();
    const { groups } = await native.status();
    const current = groups.filter(({ leader, applied, last }) => leader && applied >= last - 20);
    return current.length === 2 && replicas.length === 3 && replicas.includes(native.whoami());
  },
  work() {
    isWorking = true;
    workers = Promise.all([
      ...[0, 1].map((worker) => work('post', 'close', worker)),
      work('rlock', 'runlock', 2),
      work('wlock', 'wunlock', 3),
    ]);
  },
  async leave() {
    // Stop the workers first: once the node has left, they would take the lock in a different ring.
    isWorking = false;
    await workers;
    await once(node.gossip().leave(), 'idle');
  },
  stop: () => once(node.stop(), 'stop').then(() => {}),
});
