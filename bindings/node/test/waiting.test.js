// @ts-check
'use strict';
// The waits of a member that has restarted without a majority, in virtual time.

const { simulate } = require('../simulation.js');

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { open } = require('../index.js');
const { warnings } = require('./nodes.js');

/** @typedef {import('../simulation.js').Sim} Sim */
/** @typedef {import('../index.js').RingNode} RingNode */

const NAMES = ['a', 'b', 'c'];
const join = NAMES.map((name) => `${name}:7000`);
const MEMBER = { data: 'data', join, expect: 3, insecure: true, shards: 1 };

/** @param {Sim} sim @param {string} name */
function openMember(sim, name, options = {}) {
  return sim.on(name, () => open({ ...MEMBER, name, listen: `${name}:7000`, ...options }));
}

/** @param {Sim} sim */
async function restartAlone(sim, options = {}) {
  for (const name of NAMES) sim.host(name, () => new Promise(() => {}));
  const nodes = await Promise.all(NAMES.map((name) => openMember(sim, name)));
  await Promise.all(nodes.map((node) => node.waitUntilReady()));
  for (const node of nodes) await node.close();
  return openMember(sim, 'a', options);
}

/** @param {RingNode} node */
function startWorkers(node) {
  return [node.queue('jobs').work(() => {}), node.processor('copy', { from: 'in' }, () => {})];
}

test('workers wait for the first majority, and warn of the reason', (t) =>
  simulate({ seeds: 1 }, async (sim) => {
    const seen = warnings(t);
    const node = await restartAlone(sim);
    const waits = Promise.all([...startWorkers(node), node.waitUntilReady()]);
    const late = node.waitUntilReady({ timeout: 30_000 });
    await assert.rejects(late, { code: 'RING_TIMEOUT', message: /reaches 1 of 3 members/ });
    const reasons = seen().filter((text) => /has not started yet: .* 1 of 3 members/.test(text));
    assert.equal(reasons.length, 2);

    await openMember(sim, 'b');
    await waits;
    assert.equal(node.readiness().ok, true);
  }));

test('a signal ends the wait for readiness, and a close ends all waits', (t) =>
  simulate({ seeds: 1 }, async (sim) => {
    warnings(t);
    const node = await restartAlone(sim);
    const waits = [...startWorkers(node), node.waitUntilReady()];
    const ended = waits.map((wait) => assert.rejects(wait, { code: 'RING_CANCELLED' }));
    const aborted = node.waitUntilReady({ signal: AbortSignal.timeout(1000) });
    await assert.rejects(aborted, { name: 'AbortError' });
    await sleep(20_000);
    await node.close();
    await Promise.all(ended);
  }));

test('a subscription does not start at removed records', () =>
  simulate({ seeds: 1 }, async (sim) => {
    const node = await open({ client: true, join: sim.cluster(1, { shards: 1 }) });
    const topic = node.topic('orders');
    const ids = await topic.commitAll(['0', '1', '2', '3']);
    await topic.gc({ count: 1 });
    await assert.rejects(topic.subscribe({ offset: ids[0] }), { code: 'RING_COLLECTED' });
    await node.close();
  }));
