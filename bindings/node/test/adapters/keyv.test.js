// @ts-check
'use strict';
// The store for Keyv. RING_KEYV names another release than Keyv 6.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { RingStore } = require('../../adapters/keyv.js');
const { Partition } = require('../../index.js');
const { keysOf, openOne, warnings } = require('../nodes.js');
const { openFragile } = require('./web.js');

const { RING_KEYV } = process.env;
/** @type {typeof import('keyv')} */
const { Keyv } = require(RING_KEYV ?? 'keyv');
const IS_5 = 'useKeyPrefix' in Keyv.prototype;
const HOUR = 3_600_000;

/** @param {import('../../index.js').RingNode} node */
const cacheOn = (node, namespace = 'cache') => new Keyv({ store: new RingStore(node), namespace });

/** @param {import('keyv').Keyv} cache */
async function entriesOf(cache) {
  const entries = [];
  for await (const entry of Object(cache).iterator()) entries.push(entry);
  return entries;
}

test('the expected release of Keyv is tested', () => assert.equal(IS_5, RING_KEYV === 'keyv-5'));

test('values are shared, and namespaces are separate', async (t) => {
  const node = await openOne(t);
  const [cache, twin, other] = [cacheOn(node), cacheOn(node), cacheOn(node, 'cache:other')];
  const value = { text: 'é\ud800', bytes: Buffer.from([0, 255]) };
  assert.equal(await cache.set('a', value), true);
  await other.set('a', 1);
  assert.deepEqual(await twin.getMany(['b', 'a']), [undefined, value]);
  assert.deepEqual(await twin.hasMany(['b', 'a']), [false, true]);
  assert.deepEqual(await entriesOf(twin), [['a', value]]);
  await cache.clear();
  assert.deepEqual([await twin.has('a'), await other.get('a')], [false, 1]);
  assert.deepEqual([await other.delete('a'), await other.delete('a')], [true, false]);
  await other.set('a', 1);
  assert.deepEqual(await other.deleteMany(['a', 'b']), IS_5 ? true : [true, false]);
});

test('the cluster removes an entry when its TTL ends', async (t) => {
  const node = await openOne(t);
  const cache = cacheOn(node);
  const partition = node.partition('keyv:cache');
  await cache.set('a', 1, 600_000.5);
  await cache.setMany([{ key: 'b', value: 1, ttl: 1_200_000 }, { key: 'c', value: 1 }]);
  const minutes = [];
  for await (const { key } of partition.scan())
    minutes.push(Math.round(Number((await partition.ttl(key))?.left) / 60_000));
  assert.deepEqual(minutes, [10, 20, Infinity]);
});

test('a TTL may be huge, or text', async (t) => {
  const node = await openOne(t);
  const cache = cacheOn(node);
  assert.equal(await cache.set('a', 1, Number.MAX_SAFE_INTEGER), true);
  await cache.setMany([{ key: 'b', value: 2, ttl: Number.MAX_SAFE_INTEGER }]);
  assert.deepEqual(await cache.getMany(['a', 'b']), [1, 2]);
  const text = /** @type {any} */ ('600000');
  assert.equal(await cache.set('c', 3, text), true);

  const store = new RingStore(node);
  await store.set('a', '', text);
  assert.equal(Math.round(Number((await node.partition('keyv:').ttl('a'))?.left) / 60_000), 10);
  await assert.rejects(store.set('a', '', `${text} ms`), /ttl: expected a number/);
});

const SECOND_NAMESPACE = /^TypeError: namespace: .* its own `RingStore`/;
const SECOND_UNNAMED = /^TypeError: namespace: two caches without one .* `prefix` 'keyv:'/;

test('a store refuses a second namespace, and keeps the first', async (t) => {
  const node = await openOne(t);
  for (const [first, second] of [['users', 'pages'], ['pages', 'users'], [undefined, 'pages']]) {
    const store = new RingStore(node, { prefix: `${first}/` });
    const cache = new Keyv({ store, ...(first && { namespace: first }) });
    await cache.set('a', 1);
    assert.throws(() => new Keyv({ store, namespace: second }), SECOND_NAMESPACE);
    assert.throws(() => (new Keyv({ namespace: second }).store = Object(store)), SECOND_NAMESPACE);
    assert.deepEqual(await entriesOf(cache), [['a', 1]]);
  }
});

test('the namespace can change while only one Keyv has the store', async (t) => {
  const node = await openOne(t);
  const store = new RingStore(node);
  const first = new Keyv(store, { namespace: 'zero' });
  store.on('error', assert.ifError);
  first.namespace = 'first';
  const twin = new Keyv({ store, namespace: 'first' });
  await first.set('a', 1);
  assert.deepEqual([await twin.get('a'), await node.partitions()], [1, ['keyv:first']]);
  assert.throws(() => (twin.namespace = 'second'), SECOND_NAMESPACE);
  assert.equal(await first.get('a'), 1);
});

test('a second cache without a namespace is refused, and clears nothing', async (t) => {
  const node = await openOne(t);
  const promise = Promise.resolve(node);
  for (const source of [() => node, () => promise, () => ({ memory: true, shards: 1 })]) {
    const stores = [new RingStore(source(), { maxBytes: Infinity }), new RingStore(source())];
    t.after(() => Promise.all(stores.map((store) => store.disconnect())));
    const users = new Keyv({ store: stores[0] });
    await users.set('ada', 1);
    for (const call of ['clear', 'delete', 'get']) {
      const use = async () => Object(new Keyv({ store: stores[1] }))[call]('ada');
      await assert.rejects(use, SECOND_UNNAMED);
    }
    assert.equal(await users.get('ada'), 1);
  }
});

test('caches may share a partition by its prefix, after a reload, or in turn', async (t) => {
  const node = await openOne(t);
  const create = (options = {}) => new Keyv({ store: new RingStore(node, options) });
  const spare = new RingStore(node);
  const caches = [create(), create({ prefix: 'keyv:' }), create({ prefix: 'keyv:' })];
  const named = [cacheOn(node, 'a'), cacheOn(node, 'b')];
  await caches[0].set('a', 1);
  caches.push(create());
  for (const cache of caches) assert.equal(await cache.get('a'), 1);
  for (const cache of named) assert.equal(await cache.has('a'), false);
  await caches[0].disconnect();
  assert.equal(await new Keyv({ store: spare }).get('a'), 1);
});

test('an entry that a tight disk refuses is not cached, and removes the old one', async (t) => {
  const node = await openOne(t);
  const [store, unbounded] = [{}, { maxBytes: Infinity }].map((it) => new RingStore(node, it));
  const partition = node.partition('keyv:');
  const full = Object.assign(new Error('the disk is full'), { code: 'RING_DISK_FULL' });
  for (const key of 'abcde') await store.set(key, 'old');
  const { put, batch } = Partition.prototype;
  let isFull = false;
  /** @this {Partition} @param {Parameters<typeof put>} all */
  function refusePut(...all) {
    return isFull || all[2]?.ttl ? Promise.reject(full) : put.apply(this, all);
  }
  /** @this {Partition} @param {any[]} changes */
  function refuseBatch(changes) {
    const isRefused = changes.some(({ type, ttl }) => type === 'put' && (isFull || ttl));
    return isRefused ? Promise.reject(full) : batch.call(this, changes);
  }
  t.mock.method(Partition.prototype, 'put', refusePut);
  const batches = t.mock.method(Partition.prototype, 'batch', refuseBatch).mock;

  assert.equal(await store.set('a', 'new', HOUR), false);
  const entries = [{ key: 'b', ttl: HOUR }, { key: 'c' }, { key: 'd', ttl: HOUR }];
  const stored = await store.setMany(entries.map((entry) => ({ ...entry, value: 'new' })));
  assert.deepEqual(stored, [false, true, false]);
  await assert.rejects(unbounded.set('e', 'new', HOUR), full);
  isFull = true;
  await assert.rejects(store.set('e', 'new'), full);
  assert.deepEqual(await keysOf(partition), ['c', 'e']);
  assert.deepEqual(await store.getMany(['c', 'e']), ['new', 'old']);

  batches.mockImplementation(() => Promise.reject(new Error('the deletion has failed')));
  await assert.rejects(store.set('e', 'new', HOUR), /the deletion has failed/);
});

test('calls with more than 4,096 keys are split', async (t) => {
  const cache = cacheOn(await openOne(t));
  const keys = Array.from({ length: 4100 }, (_, index) => `k${index}`);
  const all = keys.map(() => true);
  assert.deepEqual(await cache.setMany(keys.map((key) => ({ key, value: key }))), all);
  assert.deepEqual(await cache.getMany(keys), keys);
  assert.deepEqual(await cache.hasMany(keys), all);
  assert.deepEqual((await entriesOf(cache)).map(([key]) => key), keys.toSorted());
  await cache.deleteMany(keys);
  assert.deepEqual(await entriesOf(cache), []);
});

test('calls with more than 12 MiB are split', async (t) => {
  const store = new RingStore(await openOne(t));
  const keys = ['a', 'b', 'c'];
  await store.setMany(keys.map((key) => ({ key, value: key.repeat(4_300_000) })));
  const found = (await store.getMany(keys)).map((value) => [value[0], value.length]);
  assert.deepEqual(found, keys.map((key) => [key, 4_300_000]));
});

test('the oldest entries with a TTL are evicted, and no others', async (t) => {
  const node = await openOne(t);
  const cache = new Keyv({ store: new RingStore(node, { maxBytes: 2048 }) });
  const lasting = new RingStore(node, { prefix: 'keyv:', maxBytes: Infinity });
  const unbounded = new Keyv({ store: lasting });
  await cache.set('lasting', 'x'.repeat(4096));
  await unbounded.set('session', 1, HOUR);
  await cache.set('a', 1, HOUR);
  await cache.setMany([{ key: 'b', value: 1, ttl: HOUR }, { key: 'plain', value: 1 }]);
  await cache.set('c', 1, HOUR);
  await cache.set('d', 1, HOUR);
  const keys = (await entriesOf(cache)).map(([key]) => key);
  assert.deepEqual(keys, ['c', 'd', 'lasting', 'plain', 'session']);
});

test('the default budget is 256 MiB', async (t) => {
  const node = await openOne(t);
  const { mock } = t.mock.method(node, 'partition');
  await new RingStore(node).set('a', '', HOUR);
  assert.deepEqual(mock.calls[0].arguments, ['keyv:', { maxBytes: 256 << 20 }]);
  for (const maxBytes of [0, 256])
    assert.throws(() => new RingStore(node, { maxBytes }), /^TypeError: maxBytes: expected/);
});

for (const [limit, options, limits, length] of /** @type {const} */ ([
  ['the budget', { maxBytes: 4096 }, {}, 4096],
  ['a lowered value limit', {}, { valueBytes: 4096 }, 4097],
  ['the limit of all calls in flight', {}, {}, 65 << 20],
]))
  test(`a value above ${limit} is not cached, and removes the old one`, async (t) => {
    const node = await openOne(t, { limits });
    const seen = warnings(t);
    const store = new RingStore(node, { ...options, prefix: limit });
    const entry = (/** @type {string} */ key, value = 'small') => ({ key, value, ttl: HOUR });
    const large = 'x'.repeat(length);
    await store.setMany([entry('a'), entry('c')]);
    assert.equal(await store.set('a', large, HOUR), false);
    const results = await store.setMany([entry('b'), entry('c', large), entry('d')]);
    assert.deepEqual(results, [true, false, true]);
    assert.deepEqual(await keysOf(node.partition(limit)), ['b', 'd']);
    assert.match(seen().join('\n'), /^a value was not cached in .*`maxBytes`.*$/);
  });

test('a value without a TTL that is too large is an error, and so is such a key', async (t) => {
  const store = new RingStore(await openOne(t, { limits: { valueBytes: 4096 } }));
  await store.set('a', 'old');
  await assert.rejects(store.set('a', 'x'.repeat(4097)), { code: 'RING_INVALID' });
  assert.equal(await store.get('a'), 'old');
  await assert.rejects(store.set('k'.repeat(1 << 17), '', HOUR), { code: 'RING_INVALID' });
});

test('an outage is one `error` event for each call, and a miss', async (t) => {
  const { node, stop } = await openFragile(t);
  const cache = cacheOn(node);
  /** @type {string[]} */
  const errors = [];
  cache.on('error', (error) => errors.push(error.name));
  const strict = new Keyv({ store: new RingStore(node), throwOnErrors: true });
  await stop();
  const failed = assert.rejects(strict.get('a'), { name: 'RingError' });
  assert.deepEqual(await Promise.all([cache.get('a'), cache.set('a', 1)]), [undefined, false]);
  assert.deepEqual(errors, ['RingError', 'RingError']);
  await failed;
});

test('invalid values are refused, and `disconnect` ends the store', async () => {
  const store = new RingStore({ memory: true, shards: 1 });
  await assert.rejects(store.set('a', {}), /value: expected a string/);
  await assert.rejects(store.set('a', '', NaN), /ttl: expected a number/);
  await store.set('a', '', 50 * 365 * 86_400_000);
  await new Keyv({ store }).disconnect();
  await assert.rejects(store.has('a'), { code: 'RING_CLOSED' });
});
