// @ts-check
'use strict';
// What the finalization of format 11 changes for a program.

const { simulate } = require('../simulation.js');

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { open } = require('../index.js');
const { openOne, persist } = require('./nodes.js');

const MINUTE = 60_000;

test('a TTL counts a stop once the upgrade is finalized', () =>
  simulate({ seeds: 2 }, async (sim) => {
    const options = { data: 'ring-data', listen: 'm1:7000', shards: 1, previousFormat: true };
    sim.host('m1', async () => (await open(options)).ref());
    const node = await open({ client: true, join: options.listen });
    const codes = node.partition('codes');
    /** Returns the minutes that are left of two TTLs after a stop of two minutes. */
    async function stop() {
      await codes.put('short', '', { ttl: MINUTE });
      await codes.put('long', '', { ttl: 10 * MINUTE });
      sim.crash('m1');
      await sleep(2 * MINUTE);
      sim.restart('m1');
      const lives = await persist(() => Promise.all([codes.ttl('short'), codes.ttl('long')]));
      return lives.map((life) => life && Math.round(life.left / MINUTE));
    }
    assert.deepEqual(await stop(), [1, 10]);

    await node.finalizeUpgrade(11);
    assert.deepEqual(await stop(), [undefined, 8]);
  }));

test("the expiry of a transaction's increment needs the finalization", async (t) => {
  const node = await openOne(t, { previousFormat: true });
  const count = (/** @type {number | undefined} */ ttl) =>
    node.transact((it) => it.increment('quotas', 'ada', 1, { max: 5, ttl }));
  await count(undefined);
  await assert.rejects(count(MINUTE), { code: 'RING_OLD_CLUSTER' });
  await node.finalizeUpgrade(11);
  await count(MINUTE);
  assert.equal((await node.partition('quotas').get('ada'))?.text(), '2');
});
