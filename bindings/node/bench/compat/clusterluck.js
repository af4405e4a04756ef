// @ts-check
'use strict';
// Two members in one process, with 32 calls under way.

const { once } = require('node:events');
const cl = require('../../compat/clusterluck/index.js');
const { open } = require('../../index.js');

/** @typedef {{ run(count: number): Promise<void>, close(): Promise<void> }} Subject */
/** @typedef {(worker: number, done: (error?: Error | null) => void) => void} Step */

const WORKERS = 32;
const LEASE = 60_000;
const MESSAGE = { user: 'ada', visits: 7 };

/**
 * @param {Step} step
 * @param {() => Promise<unknown>} close
 * @returns {Subject}
 */
function subject(step, close) {
  /** @param {number} count */
  const run = async (count) => {
    /** @param {unknown} _ @param {number} worker */
    const work = (_, worker) =>
      new Promise((resolve, reject) => {
        /** @param {Error | null} [error] */
        const next = (error) => {
          if (error) reject(error);
          else if (count-- > 0) step(worker, next);
          else resolve(undefined);
        };
        next();
      });
    await Promise.all(Array.from({ length: WORKERS }, work));
  };
  return { run, close: async () => void (await close()) };
}

async function moduleRing() {
  const nodes = ['a', 'b'].map((id) => cl.createCluster(id, '127.0.0.1', 0));
  await Promise.all(nodes.map((node) => once(node.start(undefined, 'bench'), 'ready')));
  const [a, b] = nodes;
  const met = nodes.map((node) => once(node.gossip(), 'process'));
  b.gossip().meet(a.kernel().self());
  await Promise.all(met);
  return { a, b, close: () => Promise.all(nodes.map((node) => once(node.stop(), 'stop'))) };
}

async function nativeRing() {
  const options = { memory: true, listen: '127.0.0.1:0', probeInterval: 200 };
  const a = await open({ ...options, name: 'a' });
  const b = await open({ ...options, name: 'b', join: a.members()[0].address });
  return { a, b, close: () => Promise.all([a.close(), b.close()]) };
}

/** Using many names spreads the work over the shards, and so over their leaders. */
const names = Array.from({ length: WORKERS }, (_, worker) => `jobs-${worker}`);

exports.cases = [
  {
    name: 'GenServer call',
    floor: 0.7,
    async module() {
      const { a, b, close } = await moduleRing();
      const [caller, server] = [a, b].map((node) => cl.createGenServer(node).start('echo'));
      server.on('echo', (data, from) => server.reply(from, data));
      const to = { id: 'echo', node: b.kernel().self() };
      return subject((_, done) => caller.call(to, 'echo', MESSAGE, done), close);
    },
    async native() {
      const { a, b, close } = await nativeRing();
      b.handle('echo', (request) => request.json());
      const to = b.whoami();
      const call = async () => (await a.requestTo(to, 'echo', MESSAGE, { once: true })).json();
      return subject((_, done) => call().then(() => done(), done), close);
    },
  },
  {
    name: 'post and close',
    floor: 0.7,
    async module() {
      const { a, close } = await moduleRing();
      const dsm = cl.createDSM(a).start('dsm');
      for (const name of names)
        await new Promise((resolve, reject) => {
          dsm.create(name, 2, (error) => (error ? reject(error) : resolve(undefined)));
        });
      return subject((worker, done) => {
        dsm.post(names[worker], 'me', LEASE, (error) => {
          if (error) done(error);
          else dsm.close(names[worker], 'me', done);
        });
      }, close);
    },
    async native() {
      const { a, close } = await nativeRing();
      const semaphores = names.map((name) => a.semaphore(name, 2));
      for (const semaphore of semaphores) await semaphore.create();
      /** @param {import('../../index.js').Semaphore} semaphore */
      const hold = async (semaphore) => {
        const { token } = await semaphore.acquireAs('me', { lease: LEASE });
        await semaphore.release('me', token);
      };
      return subject((worker, done) => hold(semaphores[worker]).then(() => done(), done), close);
    },
  },
];
