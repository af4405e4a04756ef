// @ts-check
'use strict';
// Opens that are aborted or fail, and timeouts that exceed the node's default, in virtual time.

const { simulate } = require('../simulation.js');

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { open } = require('../index.js');
const { warnings } = require('./nodes.js');

/** @typedef {import('../simulation.js').Sim} Sim */

const MEMBER = { memory: true, insecure: true, shards: 1 };

/** Opens a cluster of one on the host `a`. @param {Sim} sim */
function openFirst(sim, options = {}) {
  for (const host of ['a', 'b']) sim.host(host, () => new Promise(() => {}));
  return sim.on('a', () => open({ ...MEMBER, name: 'a', listen: 'a:7000', ...options }));
}

/**
 * Aborts a join while the joiner's event loop has been blocked for `time`.
 * @param {Sim} sim
 * @param {number} time
 */
function abortJoin(sim, time, onAbort = () => {}) {
  const name = `joiner-${time}`;
  const signal = AbortSignal.timeout(time);
  signal.addEventListener('abort', onAbort);
  return new Promise((resolve, reject) =>
    sim.host(name, () => {
      sim.stall(name, time + 1);
      const options = { ...MEMBER, name, listen: `${name}:7000`, join: 'a:7000', signal };
      return open(options).then(resolve, reject);
    }),
  );
}

test('an aborted join is undone, even if the member is a voter already', () =>
  simulate({ seeds: 1 }, async (sim) => {
    const first = await openFirst(sim);
    for (const time of [2, 20, 150, 3000]) {
      await assert.rejects(abortJoin(sim, time), { name: 'AbortError', code: 'RING_CANCELLED' });
      await sleep(1000);
      await sim.on('a', () => first.partition('p').put('key', 'value'));
      assert.equal(await sim.on('a', () => first.members().length), 1);
    }
  }));

test('an aborted join that cannot be undone has an unknown outcome', () =>
  simulate({ seeds: 1 }, async (sim) => {
    await openFirst(sim);
    const aborted = abortJoin(sim, 3000, () => sim.pause('a', 30_000));
    const expected = { name: 'AbortError', outcomeUnknown: true, message: /could not leave/ };
    await assert.rejects(aborted, expected);
  }));

test('failed opens and refusals have a typed cause', () =>
  simulate({ seeds: 1 }, async (sim) => {
    const first = await openFirst(sim);
    const causeOf = (/** @type {import('../index.js').OpenOptions} */ options) =>
      sim.on('a', () => open({ ...options, timeout: 2000 }).catch((error) => error.causeCode));
    assert.equal(await causeOf({ client: true, join: 'b:1' }), 'RING_CAUSE_CONNECTION_REFUSED');
    const misnamed = { client: true, join: 'a:7000', cluster: 'other' };
    assert.equal(await causeOf(misnamed), 'RING_CAUSE_CLUSTER_NAME');
    assert.equal(await causeOf({ ...MEMBER, listen: 'a:7000' }), 'RING_CAUSE_CANNOT_LISTEN');

    const second = await sim.on('b', () => open({ ...MEMBER, name: 'b', listen: 'b:7000' }));
    const refused = sim.on('a', () => once(first, 'refused'));
    await sim.on('b', () => second.join('a:7000'));
    assert.equal((await refused)[0].causeCode, 'RING_CAUSE_OTHER_CLUSTER');
  }));

test("the node's timeout does not shorten a longer one", () =>
  simulate({ seeds: 1 }, async (sim) => {
    await openFirst(sim);
    const options = { client: true, join: 'a:7000', timeout: 1000 };
    const node = await open(options);
    const timeout = 20_000;
    await node.topic('t').commit('record');
    const calls = {
      open: () => open({ ...options, openTimeout: timeout }),
      get: () => node.partition('p').get('key', { timeout }),
      scan: () => node.partition('p').scan({ timeout })[Symbol.asyncIterator]().next(),
      partitions: () => node.partitions({ timeout }),
      topics: () => node.topics({ timeout }),
      procs: () => node.procs({ timeout }),
      queues: () => node.queues({ timeout }),
      transact: () => node.transact((t) => t.get('p', 'key'), { timeout }),
      lock: () => node.lock('door').acquire({ wait: timeout }),
      semaphore: () => node.semaphore('pool', 2).acquire({ wait: timeout }),
      contended: () => node.contended({ timeout }),
      replication: () => node.replication({ timeout }),
      commit: () => node.topic('t').commit('record', { timeout }),
      status: () => node.queue('q').status({ timeout }),
      waitForProcs: () => node.waitForProcs(undefined, { timeout }),
    };
    sim.pause('a', 5000);
    const failures = Object.entries(calls).map(([name, call]) =>
      call().then(
        () => [],
        (error) => [`${name}: ${error.message}`],
      ),
    );
    assert.deepEqual((await Promise.all(failures)).flat(), []);
  }));

test('an open warns once of why it waits, and times out with that reason', (t) =>
  simulate({ seeds: 1 }, async (sim) => {
    const seen = warnings(t);
    await openFirst(sim);
    const options = { ...MEMBER, name: 'a', listen: 'b:7000', join: 'a:7000', openTimeout: 17_000 };
    const message = /another running member has this name: rename/;
    const opening = sim.on('b', () => open(options));
    await assert.rejects(opening, { code: 'RING_TIMEOUT', message });
    const waits = seen().filter((text) => /is not up yet/.test(text));
    assert.equal(waits.filter((text) => message.test(text)).length, 1);

    await assert.rejects(open({ client: true, join: 'a:1' }), /cannot connect to a:1: /);
  }));
