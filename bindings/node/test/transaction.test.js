// @ts-check
'use strict';

const assert = require('node:assert/strict');
const { after, before, test } = require('node:test');
const { inspect } = require('node:util');
const { open } = require('../index.js');
const { openTwo } = require('./nodes.js');

/** @typedef {import('../index.js').Transaction} Transaction */

/** Bypasses the type checker. @param {unknown} value @returns {any} */
const any = (value) => value;

/** @type {import('../index.js').RingNode} */
let node;
before(async () => (node = await open({ memory: true, shards: 4, timeout: 60_000 })));
after(() => node.close());

/** @param {string} partition @param {string} key */
const stored = async (partition, key) =>
  (await node.partition(partition).get(key))?.value.toString();

test('concurrent transfers lose no update', async () => {
  await node.partition('checking').put('ada', '100');
  const transfer = async (/** @type {Transaction} */ t) => {
    const [from, to] = await Promise.all([t.get('checking', 'ada'), t.get('savings', 'ada')]);
    t.put('checking', 'ada', `${Number(from) - 1}`);
    t.put('savings', 'ada', `${Number(to ?? 0) + 1}`);
    return Number(from) + Number(to ?? 0);
  };
  const totals = await Promise.all(Array.from({ length: 8 }, () => node.transact(transfer)));
  assert.deepEqual(totals, Array(8).fill(100));
  assert.equal(await stored('savings', 'ada'), '8');
});

test('a value that a transaction reads has json(), and remains a Buffer', async () => {
  const text = '{"n":9007199254740993}';
  await node.partition('json').put('stored', text);
  const t = node.transaction();
  t.put('json', 'own', text);
  for (const key of ['stored', 'own']) {
    const value = await t.get('json', key);
    assert.deepEqual([value?.text(), value?.json({ bigint: true })], [text, { n: 2n ** 53n + 1n }]);
    assert.equal(inspect(value), inspect(Buffer.from(text)));
    assert.deepEqual(value, Buffer.from(text));
  }
  assert.equal(await t.get('json', 'absent'), undefined);
});

test('reads repeat and see own changes, and no bytes are shared with the caller', async () => {
  for (const key of 'abcd') await node.partition('own').put(key, key);
  const t = node.transaction();
  const scan = async (/** @type {object} */ range) =>
    (await t.scan('own', range)).map(({ key, value }) => `${key}=${value}`).join();
  const value = Buffer.from('new');
  t.put('own', 'bb', value);
  value.fill(0);
  t.put('other', 'b', 'x');
  t.delete('own', 'a');
  for (const key of ['bb', 'c']) (await t.get('own', key))?.fill(0);
  assert.equal(await t.get('own', 'a'), undefined);
  assert.equal(await scan({ limit: 1 }), 'b=b');
  assert.equal(await scan({ prefix: 'b', reverse: true }), 'bb=new,b=b');
  assert.equal(await scan({ from: 'c' }), 'c=c,d=d');
  await node.partition('own').put('c', 'changed');
  assert.equal(String(await t.get('own', 'c')), 'c');
  const conflict = { code: 'RING_CONFLICT', partition: 'own', key: Buffer.from('c') };
  await assert.rejects(t.commit(), { ...conflict, outcomeUnknown: false });
  assert.equal(await stored('other', 'b'), undefined);
});

test('a scan conflicts only within the range that it has read', async () => {
  const bytes = (/** @type {string} */ text) => Buffer.from(text, 'latin1');
  /** @type {[range: object, outside: string, inside: string][]} */
  const cases = [
    [{ limit: 1 }, 'b\0', 'b'],
    [{ limit: 1, reverse: true }, 'c', 'e'],
    [{ limit: 9, to: 'x' }, 'x', 'w'],
    [{ prefix: bytes('b\xff') }, 'c', 'b\xff\xff'],
    [{ prefix: bytes('\xff') }, 'c', '\xff\xff'],
  ];
  for (const [place, [range, outside, inside]] of cases.entries()) {
    const partition = node.partition(`range${place}`);
    for (const key of 'bd') await partition.put(key, '');
    const [first, second] = [node.transaction(), node.transaction()];
    for (const t of [first, second]) await t.scan(partition.name, range);
    await partition.put(bytes(outside), '');
    await first.commit();
    await partition.put(bytes(inside), '');
    await assert.rejects(second.commit(), { code: 'RING_CONFLICT' });
  }
});

test('a function is retried only for stale reads', async () => {
  let runs = 0;
  const throws = async (/** @type {Transaction} */ t) => {
    await t.get('again', 'a');
    if (++runs === 1) await node.partition('again').put('a', 'changed');
    await t.get('again', 'b');
    t.put('again', 'b', 'never');
    throw new Error(`run ${runs}`);
  };
  await assert.rejects(node.transact(throws), { message: 'run 2' });
  assert.equal(await stored('again', 'b'), undefined);

  const expects = async (/** @type {Transaction} */ t) => {
    runs++;
    await t.get('again', 'b');
    t.expect('again', 'a', { absent: true });
  };
  await assert.rejects(node.transact(expects), { code: 'RING_CONFLICT', key: Buffer.from('a') });
  const signal = AbortSignal.abort();
  await assert.rejects(node.transact(expects, { signal }), { name: 'AbortError' });
  assert.equal(runs, 3);
});

test('retries after conflicts stop at the timeout of the node', async (context) => {
  let now = 0;
  context.mock.method(performance, 'now', () => now);
  const loses = async (/** @type {Transaction} */ t) => {
    await t.get('hot', 'k');
    await node.partition('hot').put('k', '');
    now += 25_000;
  };
  await assert.rejects(node.transact(loses), { code: 'RING_CONFLICT' });
  assert.equal(now, 75_000);
});

test('a lease that a commit releases is not lost', async () => {
  const lease = await node.lock('door').acquire({ lease: 600_000 });
  const refused = node.transaction();
  refused.release(lease);
  refused.expect('work', 'k', { value: 'other' });
  await assert.rejects(refused.commit(), { code: 'RING_CONFLICT' });
  const finish = (/** @type {Transaction} */ t) => {
    t.put('work', 'k', 'done');
    t.release(lease);
  };
  await lease.run(() => node.transact(finish));
  assert.deepEqual([lease.isHeld, lease.signal.aborted], [false, false]);
  await assert.rejects(node.transact(finish), { code: 'RING_NOT_HELD' });
  await node.lock('door').run(() => {});
});

test('an unknown outcome is not retried, and the lease is lost', async (context) => {
  const { member, client } = await openTwo(context);
  const lease = await client.lock('door').acquire({ lease: 600_000 });
  await member.close();
  const controller = new AbortController();
  const work = context.mock.fn((/** @type {Transaction} */ t) => {
    t.release(lease);
    setImmediate(() => controller.abort());
  });
  const { signal } = controller;
  await assert.rejects(client.transact(work, { signal }), { outcomeUnknown: true });
  assert.deepEqual([work.mock.callCount(), lease.signal.aborted], [1, true]);
  await client.close({ timeout: 1 });
});

test('a transaction ends once, and not while it reads', async () => {
  const misuse = { code: 'RING_MISUSE' };
  const early = node.transaction();
  early.put('misuse', 'k', 'never');
  const read = early.get('misuse', 'other');
  await assert.rejects(early.commit(), misuse);
  assert.equal(await read, undefined);
  assert.equal(await stored('misuse', 'k'), undefined);
  await node.transact((t) => assert.rejects(t.commit(), misuse));
  for (const t of [early, await node.transact((t) => t)]) {
    assert.throws(() => t.put('misuse', 'k', ''), misuse);
    for (const call of [() => t.get('a', 'k'), () => t.scan('a'), () => t.commit()])
      await assert.rejects(call, misuse);
  }
});

test('errors name a wrong argument or an exceeded limit', async () => {
  const t = node.transaction();
  const wrong = {
    work: () => node.transact(any(7)),
    timeout: () => node.transaction({ timeout: 0 }),
    partition: () => t.get('', 'k'),
    key: () => t.delete('a', any(1)),
    value: () => t.put('a', 'k', any(undefined)),
    expect: () => t.expect('a', 'k', any({})),
    lease: () => t.release(any('door')),
    token: () => t.releaseAs('door', 'me', 0),
    limit: () => t.scan('a', { limit: 0 }),
    prefix: () => t.scan('a', { prefix: 'a', to: 'b' }),
    'options.local': () => t.scan('a', any({ local: true })),
  };
  for (const [field, call] of Object.entries(wrong))
    await assert.rejects(async () => call(), { name: 'TypeError', message: RegExp(`^${field}:`) });

  const fill = (/** @type {number} */ count) =>
    node.transact((many) => {
      for (let i = 0; i < count; i++) many.put('many', `${i}`, '');
    });
  const tooMany = { code: 'RING_INVALID', message: /4096/ };
  await assert.rejects(fill(4097), tooMany);
  await fill(4096);
  await node.partition('many').put('more', '');
  await assert.rejects(t.scan('many'), tooMany);
  t.put('a', Buffer.alloc(1 << 17), '');
  await assert.rejects(t.commit(), { code: 'RING_INVALID', message: /key/ });
});

test('an increment that fails names its key', async () => {
  const sale = node.transact((it) => {
    it.increment('shop', 'sold');
    it.increment('stock', 'pens', -1, { min: 0 });
  });
  const key = Buffer.from('pens');
  await assert.rejects(sale, { code: 'RING_OUT_OF_BOUNDS', partition: 'stock', key });
});

test('the expiry of an increment applies only to a key that it creates', async () => {
  const hour = 3_600_000;
  const quotas = node.partition('quotas');
  await quotas.put('old', '1');
  const count = (/** @type {number} */ hours) =>
    node.transact((it) => {
      it.increment('quotas', 'ttl', 1, { max: 2, ttl: hours * hour });
      it.increment('quotas', 'time', 1, { expiresAt: Date.now() + hours * hour });
      it.increment('quotas', 'up', 1, { whileUp: true });
      it.increment('quotas', 'old', 1, { ttl: hour });
    });
  await count(2);
  await count(5);
  await assert.rejects(count(5), { code: 'RING_OUT_OF_BOUNDS' });
  const lives = await Promise.all(['ttl', 'time', 'up', 'old'].map((key) => quotas.ttl(key)));
  const hours = lives.map((life) => (life?.whileUp ? 'up' : Math.round(Number(life?.left) / hour)));
  assert.deepEqual([hours, await stored('quotas', 'ttl')], [[2, 2, 'up', Infinity], '2']);

  const refuse = (/** @type {object} */ options) => () =>
    node.transaction().increment('quotas', 'k', 1, options);
  assert.throws(refuse({ keepTtl: true }), /options.keepTtl: unknown/);
  assert.throws(refuse({ ttl: 1, whileUp: true }), /ttl: cannot be combined/);
});
