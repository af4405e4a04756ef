// @ts-check
'use strict';
// Taken jobs through faults, in virtual time.

const { simulate } = require('../simulation.js');

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { open } = require('../index.js');

/** @param {import('../simulation.js').Sim} sim */
async function withJob(sim) {
  const join = sim.cluster(1, { shards: 1 });
  const node = await open({ client: true, join });
  const queue = node.queue('q');
  await queue.add('data');
  return { node, queue, openClient: () => open({ client: true, join }) };
}

test('a take waits for its time, and for a job that is added meanwhile', () =>
  simulate(async (sim) => {
    const { node } = await withJob(sim);
    const begun = sim.now();
    assert.deepEqual(await node.take(['a', 'b'], { wait: 90_000 }), []);
    assert.equal(Math.round((sim.now() - begun) / 1000), 90);
    await node.queue('b').add('late', { delay: 600_000 });
    assert.equal((await node.take(['a', 'b']))[0].data, 'late');
  }));

test('a take returns up to `count` jobs, by priority', () =>
  simulate(async (sim) => {
    const { node, queue } = await withJob(sim);
    await queue.add('last', { priority: -1 });
    await node.queue('other').add('urgent', { priority: 1 });
    const jobs = await node.take(['q', 'other'], { count: 2 });
    const taken = jobs.map((job) => `${job.queue}: ${job.data}`);
    assert.deepEqual(taken, ['other: urgent', 'q: data']);
    await Promise.all(jobs.map((job) => job.complete()));
    assert.equal((await queue.status())?.counts.waiting, 1);
  }));

test('a blocked event loop loses no job', () =>
  simulate(async (sim) => {
    const { queue, openClient } = await withJob(sim);
    /** @type {boolean[]} */
    const held = [];
    sim.host('a', async () => {
      const [job] = await (await openClient()).take(['q']);
      await sleep(5000);
      held.push(job.isHeld);
      await job.complete();
    });
    await sleep(3000);
    sim.stall('a', 120_000);
    await queue.waitUntilDone();
    const { completed, failed } = (await queue.status())?.totals ?? assert.fail();
    assert.deepEqual([held, completed, failed], [[true], 1, 0]);
  }));

test('the job of a crashed host stalls, and was delivered', () =>
  simulate(async (sim) => {
    const { node, openClient } = await withJob(sim);
    sim.host('a', async () => void (await (await openClient()).ref().take(['q'])));
    await sleep(60_000);
    assert.deepEqual(await node.take(['q'], { wait: 0 }), []);
    sim.crash('a');
    const [{ attempt, wasDelivered }] = await node.take(['q']);
    assert.deepEqual([attempt, wasDelivered], [2, true]);
  }));

test('a node that is cut off knows that it may have lost its job', () =>
  simulate(async (sim) => {
    const { node, openClient } = await withJob(sim);
    const [lost] = await (await sim.on('a', openClient)).take(['q']);
    sim.partition('a', 'm1');
    const [job] = await node.take(['q']);
    assert.deepEqual([lost.isHeld, job.isHeld], [false, true]);
    sim.heal();
    await assert.rejects(lost.complete(), { code: 'RING_FENCED' });
    await job.complete();
  }));
