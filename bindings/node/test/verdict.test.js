// @ts-check
'use strict';
// The verdict on a cluster.

const { simulate } = require('../simulation.js');

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { open } = require('../index.js');

test('the verdict follows the members that stop', () =>
  simulate({ seeds: 2 }, async (sim) => {
    const node = await open({ client: true, join: sim.cluster(3, { shards: 1 }) });
    await sleep(10_000);
    assert.deepEqual(await node.verdict(), {
      level: 'healthy',
      summary: 'healthy: 3 members, 1 shard, nothing on the move',
      problems: [],
      notes: [],
    });

    sim.crash('m3');
    await sleep(5000);
    const { level, summary, problems } = await node.verdict({ timeout: 2000 });
    assert.equal(level, 'at risk');
    assert.match(summary, /m3 does not answer: start it/);
    assert.match(problems[0], /^m3 is unreachable: no answer within 1\.0s/);

    for (const member of ['m2', 'm1']) {
      sim.crash(member);
      const verdict = await node.verdict();
      assert.equal(verdict.level, 'not working');
      assert.match(verdict.problems.join('\n'), /no majority/);
    }
  }));

test('a signal or a close ends the call', () =>
  simulate({ seeds: 1 }, async (sim) => {
    const node = await open({ client: true, join: sim.cluster(3, { shards: 1 }) });
    sim.crash('m3');
    const controller = new AbortController();
    const { signal } = controller;
    const aborted = assert.rejects(node.verdict({ signal }), { name: 'AbortError' });
    const cancelled = assert.rejects(node.verdict(), { code: 'RING_CANCELLED' });
    await sleep(1000);
    controller.abort();
    await aborted;
    await node.close();
    await cancelled;
    await assert.rejects(node.verdict(), { code: 'RING_CLOSED' });
  }));

test('an upgrade that is not finalized is a note', () =>
  simulate({ seeds: 1 }, async () => {
    const node = await open({ data: 'ring-data', shared: true, shards: 1, previousFormat: true });
    await sleep(10_000);
    const { level, notes } = await node.verdict();
    assert.equal(level, 'healthy');
    assert.match(notes.join('\n'), /`ring upgrade finalize 12`/);
  }));
