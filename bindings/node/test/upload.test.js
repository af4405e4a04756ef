// @ts-check
'use strict';
// The example `upload.js` on simulated hosts, under chaos. RING_SEEDS sets the number of seeds.

const { simulate } = require('../simulation.js');

const assert = require('node:assert/strict');
const { EventEmitter, once } = require('node:events');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { open } = require('../index.js');
const { openUploads, startWorker } = require('../examples/upload.js');
const { persist } = require('./nodes.js');
const { checkUpload } = require('./upload-checks.js');

const UPLOADS = 30;
const PARTS = 4;
const CHAOS_TIME = 60_000;

/** What all runs have exercised. */
const seen = { completed: 0, cancelled: 0, cancelledTooLate: 0, retried: 0, progress: 0 };

/**
 * Starts an upload. A third of the users cancel it early, and a third race with its commit.
 * @param {import('./upload-checks.js').Uploads} uploads
 * @param {EventEmitter} stored emits a file's name after its last part
 * @param {number} user
 */
async function act(uploads, stored, user) {
  const file = `file-${user}`;
  const lastPart = once(stored, file);
  await sleep(Math.random() * CHAOS_TIME);
  await persist(() => uploads.start(file, PARTS));
  await sleep(Math.random() * 3000);
  const info = await persist(() => uploads.status(file));
  if (info?.progress) {
    assert.deepEqual([info.state, info.progress.parts, info.result], ['running', PARTS, undefined]);
    seen.progress++;
  }

  const plan = ['wait', 'cancel', 'race'][user % 3];
  if (plan === 'race') await lastPart.then(() => sleep(Math.random() * 120));
  const isCancelled = plan !== 'wait' && (await persist(() => uploads.cancel(file)));
  const { attempts } = await checkUpload(uploads, file, isCancelled);
  seen[isCancelled ? 'cancelled' : 'completed']++;
  if (plan !== 'wait' && !isCancelled) seen.cancelledTooLate++;
  if (attempts > 0) seen.retried++;
  return { file, isCancelled };
}

/** @param {import('../simulation.js').Sim} sim */
async function scenario(sim) {
  const join = sim.cluster(3, { shards: 2 });
  const connect = () => persist(() => open({ client: true, join }));
  const stored = new EventEmitter().setMaxListeners(UPLOADS);
  /** @type {import('../examples/upload.js').Store} */
  const store = async (file, part, signal) => {
    await sleep(1000, undefined, { signal });
    if (Math.random() < 0.03) throw new Error('the storage is busy');
    if (part === PARTS) stored.emit(file);
  };
  for (const host of ['a', 'b']) {
    sim.host(host, async () => {
      const node = await connect();
      await persist(() => startWorker(node, store, { onError: () => {} }));
    });
  }
  const node = await connect();
  const uploads = await openUploads(node);
  const shardOf = async (/** @type {string} */ name) => (await node.partition(name).info()).shard;
  assert.notEqual(await shardOf('uploads'), await shardOf('billing'));

  for (const host of ['a', 'b', 'scenario']) sim.loseResponses(host, 0.1);
  const users = Array.from({ length: UPLOADS }, (_, user) => act(uploads, stored, user));
  const [outcomes] = await Promise.all([Promise.all(users), sim.chaos(CHAOS_TIME)]);

  // A handler that has lost its job may still attempt its commit.
  await sleep(15_000);
  for (const { file, isCancelled } of outcomes) await checkUpload(uploads, file, isCancelled);
  assert.equal((await node.queue('uploads').jobs().toArray()).length, UPLOADS);
}

test('an upload is charged once if it completes, and never if it is cancelled', async (t) => {
  await simulate({ seeds: 2, limit: 1800_000 }, scenario);
  t.diagnostic(JSON.stringify(seen));
  for (const [name, count] of Object.entries(seen)) assert.ok(count > 0, `not exercised: ${name}`);
});
