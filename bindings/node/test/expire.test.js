// @ts-check
'use strict';
// `expire` and `persist`, which change only the expiry of a key.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { openOne, openTwo } = require('./nodes.js');

/** @typedef {import('../index.js').Transaction} Transaction */

const HOUR = 3_600_000;

/**
 * Returns a key's value and its remaining hours.
 * @param {import('../index.js').Partition} partition
 * @param {string} key
 */
async function stateOf(partition, key) {
  const [found, life] = await Promise.all([partition.get(key), partition.ttl(key)]);
  return life && [found?.text(), Math.round(life.left / HOUR)];
}

test('a key keeps its value, and a watch sees each new revision', async (t) => {
  const { client, member } = await openTwo(t);
  const sessions = client.partition('sessions');
  await sessions.put('ada', 'data', { whileUp: true });
  const watch = member.partition('sessions').watch();
  await watch.ready();
  for (const [change, hours] of /** @type {const} */ ([
    [() => sessions.expire('ada', { ttl: HOUR }), 1],
    [() => sessions.expire('ada', { expiresAt: new Date(Date.now() + 2 * HOUR) }), 2],
    [() => sessions.persist('ada'), Infinity],
  ])) {
    const { swapped, revision } = await change();
    assert.deepEqual([swapped, await stateOf(sessions, 'ada')], [true, ['data', hours]]);
    const [key, value] = [Buffer.from('ada'), Buffer.from('data')];
    assert.deepEqual((await watch.next()).value, { type: 'put', key, value, revision });
  }
  await watch.return();
  assert.equal((await sessions.ttl('ada'))?.whileUp, false);
});

test('another revision changes nothing, and an expired key is not revived', async (t) => {
  const sessions = (await openOne(t)).partition('sessions');
  const stale = await sessions.put('ada', 'user');
  const revision = await sessions.put('ada', 'admin', { ttl: HOUR });
  const refused = { swapped: false, revision };
  assert.deepEqual(await sessions.expire('ada', { ttl: 9 * HOUR, revision: stale }), refused);
  assert.deepEqual(await sessions.persist('ada', { revision: stale }), refused);
  assert.deepEqual(await stateOf(sessions, 'ada'), ['admin', 1]);

  assert.equal((await sessions.expire('ada', { expiresAt: 0, revision })).swapped, true);
  const absent = { swapped: false, revision: 0 };
  assert.deepEqual(await sessions.expire('ada', { ttl: HOUR }), absent);
  assert.deepEqual(await sessions.persist('ada'), absent);
  assert.equal(await sessions.get('ada'), undefined);
});

test("in a transaction, the expiry follows the key's earlier changes", async (t) => {
  const node = await openOne(t);
  const partition = node.partition('p');
  /** @type {{ [name: string]: (it: Transaction) => unknown }} */
  const steps = {
    expire: (it) => it.expire('p', 'k', { ttl: 2 * HOUR }),
    date: (it) => it.expire('p', 'k', { expiresAt: Date.now() + 3 * HOUR }),
    persist: (it) => it.persist('p', 'k'),
    put: (it) => it.put('p', 'k', '5', { ttl: 4 * HOUR }),
    keep: (it) => it.put('p', 'k', '7', { keepTtl: true }),
    increment: (it) => it.increment('p', 'k'),
    delete: (it) => it.delete('p', 'k'),
    read: async (it) => assert.equal((await it.get('p', 'k'))?.text(), '5'),
  };
  for (const [names, expected] of Object.entries({
    expire: ['1', 2],
    persist: ['1', Infinity],
    'persist date': ['1', 3],
    'put expire read': ['5', 2],
    'expire put': ['5', 4],
    'put expire keep': ['7', 2],
    'put persist increment': ['6', Infinity],
    'increment expire': ['2', 2],
    'delete expire': undefined,
    'delete expire keep': ['7', Infinity],
    'expire delete': undefined,
  })) {
    await partition.put('k', '1', { ttl: HOUR });
    const transaction = node.transaction();
    for (const name of names.split(' ')) await steps[name](transaction);
    await transaction.commit();
    assert.deepEqual(await stateOf(partition, 'k'), expected, names);
  }
});

test('a new expiry makes a read of another transaction stale', async (t) => {
  const node = await openOne(t);
  await node.partition('p').put('k', 'v');
  const transaction = node.transaction();
  await transaction.get('p', 'k');
  transaction.persist('p', 'k');
  await node.partition('p').expire('k', { ttl: HOUR });
  await assert.rejects(transaction.commit(), { code: 'RING_CONFLICT' });
  assert.deepEqual(await stateOf(node.partition('p'), 'k'), ['v', 1]);
});

test('the calls need the finalization of format 12', async (t) => {
  const node = await openOne(t, { previousFormat: true });
  const partition = node.partition('p');
  await partition.put('k', 'v');
  const calls = [
    () => partition.persist('k'),
    () => partition.expire('k', { ttl: HOUR }),
    () => node.transact((it) => it.expire('p', 'k', { ttl: 2 * HOUR })),
  ];
  for (const call of calls)
    await assert.rejects(call(), { code: 'RING_OLD_CLUSTER', outcomeUnknown: false });
  await node.finalizeUpgrade(12);
  for (const call of calls) await call();
  assert.deepEqual(await stateOf(partition, 'k'), ['v', 2]);
});

test('a missing or wrong expiry is refused, and never makes a key permanent', async (t) => {
  /** @type {any} */
  const node = await openOne(t);
  const [partition, transaction] = [node.partition('p'), node.transaction()];
  await partition.put('k', 'v', { ttl: HOUR });
  const refused = { name: 'TypeError', code: 'RING_INVALID' };
  for (const rest of [
    [],
    [HOUR],
    [{ ttl: undefined }],
    [{ ttl: null }],
    [{ ttl: 0 }],
    [{ tll: HOUR }],
    [{ whileUp: true }],
    [{ keepTtl: true }],
    [{ ttl: HOUR, expiresAt: Date.now() }],
    [{ expiresAt: Date.now() / 1000 }],
    [{ ttl: HOUR, revision: 0 }],
    [{ ttl: HOUR }, 1],
  ]) {
    await assert.rejects(partition.expire('k', ...rest), refused);
    assert.throws(() => transaction.expire('p', 'k', ...rest), refused);
  }
  for (const options of [{ ttl: HOUR }, { revision: 0 }, { revision: null }, 1]) {
    await assert.rejects(partition.persist('k', options), refused);
    assert.throws(() => transaction.persist('p', 'k', options), refused);
  }
  await assert.rejects(partition.expire('k'), /set `ttl` or `expiresAt`; `persist` removes/);
  await transaction.commit();
  assert.deepEqual(await stateOf(partition, 'k'), ['v', 1]);
});
