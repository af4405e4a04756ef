// @ts-check
'use strict';
// A small application under chaos, whose digests the tests compare.

const { simulate } = require('../simulation.js');

const assert = require('node:assert/strict');
const { setTimeout: sleep } = require('node:timers/promises');
const { open } = require('../index.js');

/** @type {<T>(start: () => Promise<T>) => Promise<T>} */
const retry = (start) => start().catch(() => sleep(1000).then(() => retry(start)));

/**
 * Takes a lock, writes a key and commits a job, again and again, while it processes such jobs.
 * @param {string[]} join
 */
async function work(join) {
  const node = await retry(() => open({ client: true, join }));
  const options = { from: 'in', to: 'out', onError: () => {} };
  await retry(() => node.processor('copy', options, ({ logs }) => logs[0].body));
  const takeTurn = async () => {
    await node.partition('counts').increment('turns');
    await node.topic('in').commit('job');
  };
  for (;;) {
    await node
      .lock('turn')
      .run(takeTurn)
      .catch(() => {});
    await sleep(Math.random() * 2000);
  }
}

/**
 * The digest of each run.
 * @param {import('../simulation.js').SimulationOptions} options
 */
async function digests(options) {
  /** @type {bigint[]} */
  const found = [];
  await simulate(options, async (sim) => {
    const join = sim.cluster(3, { shards: 1 });
    for (const name of ['a', 'b']) sim.host(name, () => work(join));
    await sim.chaos(30_000);
    await sleep(15_000);
    assert.ok((await (await open({ client: true, join })).topic('out').length()) > 0);
    found.push(sim.digest());
  });
  return found;
}

exports.digests = digests;
