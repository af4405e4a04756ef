// @ts-check
'use strict';
// Mirrors on simulated hosts.

const { simulate } = require('../simulation.js');

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const v8 = require('node:v8');
const vm = require('node:vm');
const { open } = require('../index.js');
const { persist } = require('./nodes.js');

const STALE = { code: 'RING_TIMEOUT', causeCode: 'RING_CAUSE_MIRROR_STALE' };

test('a mirror serves through an outage, unless it has `maxStaleness`', () =>
  simulate({ seeds: 1 }, async (sim) => {
    const join = sim.cluster(3, { shards: 1 });
    const node = await sim.on('app', () => open({ client: true, join }));
    const tokens = node.partition('tokens');
    await tokens.put('ada', 'valid');
    const lenient = await tokens.mirror();
    const strict = await tokens.mirror({ maxStaleness: 3000 });
    for (let step = 0; step < 20; step++) {
      await sleep(500);
      assert.equal(strict.get('ada')?.text(), 'valid');
    }

    sim.partition('app', ['m1', 'm2', 'm3']);
    await sleep(10_000);
    assert.equal(lenient.get('ada')?.text(), 'valid');
    assert.ok(strict.staleness >= 10_000 && strict.staleness < 12_000, `${strict.staleness} ms`);
    assert.throws(() => strict.get('ada'), STALE);
    assert.throws(() => strict.scan(), STALE);
    assert.throws(() => strict.size, STALE);
    await assert.rejects(lenient.refresh({ timeout: 1000 }), { code: 'RING_TIMEOUT' });

    await (await open({ client: true, join })).partition('tokens').delete('ada');
    sim.heal();
    for (const mirror of [lenient, strict]) {
      await persist(() => mirror.refresh());
      assert.equal(mirror.get('ada'), undefined);
    }
  }));

test('a mirror hides expired keys during an outage', () =>
  simulate({ seeds: 1 }, async (sim) => {
    const join = sim.cluster(3, { shards: 1 });
    const tokens = (await sim.on('app', () => open({ client: true, join }))).partition('tokens');
    await tokens.put('lasting', 'valid');
    await tokens.put('up', 'valid', { whileUp: true });
    await tokens.put('ttl', 'valid', { ttl: 10_000 });
    const mirror = await tokens.mirror();
    await tokens.put('at', 'valid', { expiresAt: new Date(Date.now() + 20_000) });
    await mirror.refresh();
    const keys = () => [...mirror].map((item) => `${item.key}`);

    sim.partition('app', ['m1', 'm2', 'm3']);
    await sleep(8000);
    assert.deepEqual(keys(), ['at', 'lasting', 'ttl', 'up']);
    await sleep(4000);
    assert.deepEqual([mirror.get('ttl'), mirror.size], [undefined, 3]);
    await sleep(10_000);
    assert.deepEqual([mirror.get('at'), keys()], [undefined, ['lasting', 'up']]);
  }));

test("a host's mirror keeps it alive, and is loaded again after a crash", () =>
  simulate({ seeds: 1, limit: 120_000 }, async (sim) => {
    const join = sim.cluster(1, { shards: 1 });
    const flags = (await open({ client: true, join })).partition('flags');
    /** @type {string | undefined} */
    let seen;
    sim.host('app', async () => {
      const mirror = await (await open({ client: true, join })).partition('flags').mirror();
      setInterval(() => (seen = mirror.get('theme')?.text()), 100).unref();
    });
    for (const theme of ['dark', 'light']) {
      await sleep(2000);
      await flags.put('theme', theme);
      while (seen !== theme) await sleep(100);
      sim.restart('app');
    }
  }));

test('garbage collection does not change a replay', async () => {
  v8.setFlagsFromString('--expose-gc');
  const gc = vm.runInNewContext('gc');
  let runs = 0;
  await simulate({ seed: 1 }, async (sim) => {
    const node = await open({ client: true, join: sim.cluster(1, { shards: 1 }) });
    await node.partition('flags').mirror().then(() => {});
    await sleep(1000);
    if (runs++ === 1) gc();
    await sleep(20_000);
  });
  assert.equal(runs, 2);
});
