// @ts-check
'use strict';
// Handles with a budget. A small key counts as 1 KiB.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { keysOf, openOne } = require('./nodes.js');

/** @typedef {import('../index.js').Partition} Partition */
/** @typedef {{ ttl?: number, expiresAt?: number, whileUp?: boolean }} Expiry */

const HOUR = 3_600_000;
const TWO_KEYS = { maxBytes: 2048 };

/** @type {{ [name: string]: (it: Partition, key: string, expiry: Expiry) => Promise<unknown> }} */
const WRITES = {
  put: (it, key, expiry) => it.put(key, '1', expiry),
  compareAndSet: (it, key, expiry) => it.compareAndSet(key, { absent: true }, '1', expiry),
  batch: (it, key, expiry) => it.batch([{ type: 'put', key, value: '1', ...expiry }]),
  increment: (it, key, expiry) => it.increment(key, 1, expiry),
};

for (const [name, write] of Object.entries(WRITES))
  test(`${name} is evictable only with a budget, and a TTL or a time`, async (t) => {
    const node = await openOne(t);
    const pages = node.partition('pages', TWO_KEYS);
    await write(pages, 'lasting', {});
    await write(pages, 'up', { whileUp: true });
    await write(node.partition('pages'), 'session', { ttl: HOUR });
    await write(node.partition('pages', { maxBytes: Infinity }), 'token', { ttl: HOUR });
    await write(pages, 'a', { ttl: HOUR });
    await write(pages, 'b', { expiresAt: Date.now() + HOUR });
    await write(pages, 'c', { ttl: HOUR / 2 });
    await write(pages, 'd', { expiresAt: Date.now() + HOUR / 2 });
    assert.deepEqual(await keysOf(pages), ['c', 'd', 'lasting', 'session', 'token', 'up']);
    assert.match(await node.metrics(), /^ring_evictions_total(\{.*\})? 2$/m);
  });

test('a kept TTL makes a key the newest, and a watch reports an eviction', async (t) => {
  const pages = (await openOne(t)).partition('pages', TWO_KEYS);
  for (const key of 'ab') await pages.put(key, '', { ttl: HOUR });
  await pages.put('a', 'new', { keepTtl: true });
  const watch = pages.watch({ prefix: 'b' });
  await watch.ready();
  await pages.put('c', '', { ttl: HOUR });
  assert.equal((await watch.next()).value?.type, 'delete');
  await watch.return();
  assert.deepEqual(await keysOf(pages), ['a', 'c']);
});

test('a handle with a budget also deletes', async (t) => {
  const pages = (await openOne(t)).partition('pages', TWO_KEYS);
  for (const key of 'abcd') await pages.put(key, '');
  await pages.delete('a');
  await pages.compareAndSet('b', { value: '' });
  await pages.batch([{ type: 'delete', key: 'c' }]);
  assert.equal(await pages.clear(), 1);
});

test('a write above the budget is refused, and changes nothing', async (t) => {
  const pages = (await openOne(t)).partition('pages', TWO_KEYS);
  const [key, value, ttl] = ['k', 'x'.repeat(2048), HOUR];
  const revision = await pages.put(key, value.slice(1), { ttl });
  const refused = { code: 'RING_TOO_LARGE', outcomeUnknown: false, message: /2049.*2048/ };
  await assert.rejects(pages.put(key, value, { ttl }), refused);
  await assert.rejects(pages.compareAndSet(key, { revision }, value, { ttl }), refused);
  await assert.rejects(pages.batch([{ type: 'put', key, value, ttl }]), refused);
  assert.equal((await pages.get(key))?.revision, revision);
});

test('a budget is never ignored', async (t) => {
  /** @type {any} */
  const node = await openOne(t);
  const refused = { name: 'TypeError', code: 'RING_INVALID' };
  for (const maxBytes of [0, -1, 1.5, NaN, 2 ** 53, '1024', 1024n, null])
    assert.throws(() => node.partition('p', { maxBytes }), { ...refused, message: /^maxBytes: / });
  for (const rest of [[1024], [{ max_bytes: 1024 }], [undefined, TWO_KEYS]])
    assert.throws(() => node.partition('p', ...rest), refused);

  const [pages, options] = [node.partition('pages', TWO_KEYS), { ttl: HOUR, ...TWO_KEYS }];
  await assert.rejects(pages.put('k', '', options), refused);
  const transaction = node.transaction();
  assert.throws(() => transaction.put(pages, 'k', '', { ttl: HOUR }), refused);
  assert.throws(() => transaction.increment(pages, 'k', 1, { ttl: HOUR }), refused);
  assert.throws(() => transaction.put('pages', 'k', '', options), refused);
  assert.throws(() => transaction.increment('pages', 'k', 1, options), refused);
  assert.equal(['a', 'b'].map(node.partition, node)[1].name, 'b');
});

test("`info` has a budget's use, and `ttl` tells which keys count", async (t) => {
  const node = await openOne(t);
  const pages = node.partition('pages', { maxBytes: 4096 });
  await pages.put('lasting', '');
  await node.partition('pages').put('session', '', { ttl: HOUR });
  assert.equal((await pages.info()).budget, undefined);
  for (const key of 'abc') await pages.put(key, 'x'.repeat(1499), { ttl: HOUR });
  const budget = { maxBytes: 4096, bytes: 3000, keys: 2, evictions: 1 };
  assert.deepEqual((await pages.info()).budget, budget);
  const lives = await Promise.all(['a', 'c', 'lasting', 'session'].map((key) => pages.ttl(key)));
  assert.deepEqual(lives.map((life) => life?.evictable), [undefined, true, false, false]);

  await node.partition('pages', { maxBytes: Number.MAX_SAFE_INTEGER }).put('d', '', { ttl: HOUR });
  assert.equal((await pages.info()).budget?.maxBytes, Number.MAX_SAFE_INTEGER);
});

test('a key is evictable from an `expire` with a budget until `persist`', async (t) => {
  const node = await openOne(t);
  const [pages, plain] = [node.partition('pages', TWO_KEYS), node.partition('pages')];
  await pages.put('a', '');
  const states = [];
  for (const change of [
    () => plain.expire('a', { ttl: HOUR }),
    () => pages.expire('a', { expiresAt: Date.now() + HOUR }),
    () => plain.expire('a', { ttl: HOUR }),
    () => pages.persist('a'),
    () => pages.expire('a', { ttl: HOUR }),
  ]) {
    await change();
    states.push((await plain.ttl('a'))?.evictable);
  }
  assert.deepEqual(states, [false, true, true, false, true]);
});
