// @ts-check
'use strict';
// The store for express-rate-limit.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { rateLimit } = require('express-rate-limit');
const { RingStore } = require('../../adapters/express-rate-limit.js');
const { Partition } = require('../../index.js');
const { openOne, openTwo } = require('../nodes.js');
const { openFragile, serve } = require('./web.js');

/** @typedef {import('node:test').TestContext} TestContext */
/** @typedef {import('../../index.js').RingNode} RingNode */

const HOUR = 3_600_000;

/**
 * @param {TestContext} t
 * @param {RingStore} store
 * @param {Partial<import('express-rate-limit').Options>} options
 */
async function serveLimited(t, store, options) {
  const limiter = rateLimit({ store, windowMs: HOUR, ...options });
  const send = await serve(t, limiter, (req, res) => {
    res.sendStatus(req.path === '/fail' ? 400 : 200);
  });
  return async (path = '/') => (await send(path)).status;
}

/** @param {RingNode} node */
function storeOn(node, windowMs = HOUR) {
  const store = new RingStore(node);
  store.init({ windowMs });
  return store;
}

test('concurrent requests to two nodes share a limit, with one increment each', async (t) => {
  const { member, client } = await openTwo(t);
  const { mock } = t.mock.method(Partition.prototype, 'increment');
  const a = await serveLimited(t, new RingStore(member), { limit: 10 });
  const b = await serveLimited(t, new RingStore(client), { limit: 10 });
  const statuses = await Promise.all(Array.from({ length: 30 }, (_, n) => (n % 2 ? a : b)()));
  assert.deepEqual(statuses.sort(), [...Array(10).fill(200), ...Array(20).fill(429)]);
  assert.equal(mock.callCount(), 30);
});

test('a `limit` function can admit a client that was refused', async (t) => {
  const store = new RingStore(await openOne(t));
  const send = await serveLimited(t, store, { limit: (req) => (req.path === '/paid' ? 3 : 1) });
  const statuses = [await send(), await send(), await send('/paid'), await send('/paid')];
  assert.deepEqual(statuses, [200, 429, 200, 429]);
});

test('with `skipFailedRequests`, failures and refusals add no allowance', async (t) => {
  const store = new RingStore(await openOne(t));
  const { mock } = t.mock.method(store, 'decrement');
  const send = await serveLimited(t, store, { limit: 2, skipFailedRequests: true });
  const statuses = [];
  for (const path of ['/fail', '/', '/fail', '/', '/', '/', '/']) {
    statuses.push(await send(path));
    await Promise.all(mock.calls.map((call) => call.result));
  }
  assert.deepEqual(statuses, [400, 200, 400, 200, 429, 429, 429]);
  assert.equal((await store.get('127.0.0.1'))?.totalHits, 2);
});

test('a window begins with its first hit, and a decrement creates none', async (t) => {
  const { member, client } = await openTwo(t);
  const store = storeOn(member);
  await store.decrement('ada');
  assert.equal(await store.get('ada'), undefined);
  await storeOn(client, HOUR / 2).increment('ada');
  await store.decrement('ada');
  const { totalHits, resetTime } = await store.increment('ada');
  assert.deepEqual([totalHits, Math.round((+resetTime - Date.now()) / 60_000)], [1, 30]);

  await store.increment('alan');
  await store.resetKey('ada');
  assert.deepEqual([await store.get('ada'), (await store.get('alan'))?.totalHits], [undefined, 1]);
  await store.resetAll();
  assert.equal(await store.get('alan'), undefined);
});

for (const hours of [-2, -0.5, 0.5, 2])
  test(`a worker's clock that is off by ${hours} h does not change a window`, async (t) => {
    const node = await openOne(t);
    const store = storeOn(node);
    t.mock.method(Date, 'now', () => new Date().getTime() + hours * HOUR);
    const hits = await Promise.all([1, 2, 3].map(() => store.increment('ada')));
    assert.deepEqual(hits.map((hit) => hit.totalHits), [1, 2, 3]);
    const stored = Number((await node.partition('rl:').ttl('ada'))?.left);
    const reported = +hits[0].resetTime - Date.now();
    assert.deepEqual([stored, reported].map((left) => Math.round(left / 60_000)), [60, 60]);
    await store.decrement('ada');
    assert.equal((await store.get('ada'))?.totalHits, 2);
  });

test('hits that are delayed beyond their window do not all count as the first', async (t) => {
  const store = storeOn(await openOne(t));
  // The hits read the clock two windows before the node applies them.
  const { mock } = t.mock.method(Date, 'now', () => new Date().getTime() - 2 * HOUR);
  const hits = Promise.all([1, 2, 3].map(() => store.increment('ada')));
  setImmediate(() => mock.restore());
  assert.deepEqual((await hits).map((hit) => hit.totalHits).sort(), [1, 2, 3]);
});

test('a decrement that waits through an outage ends with its window', async (t) => {
  const { node, stop } = await openFragile(t);
  const store = storeOn(node);
  const { resetTime } = await store.increment('ada');
  await stop();
  const { mock } = t.mock.method(Partition.prototype, 'increment');
  t.mock.method(Date, 'now', () => +resetTime - 20);
  await store.decrement('ada');
  await assert.rejects(async () => mock.calls[0].result, { name: 'AbortError' });
});

test('an outage is an error of the request, unless `passOnStoreError` is set', async (t) => {
  const { node, stop } = await openFragile(t);
  t.mock.method(console, 'error', () => {});
  const strict = await serveLimited(t, new RingStore(node), {});
  const lenient = await serveLimited(t, new RingStore(node), { passOnStoreError: true });
  await stop();
  assert.deepEqual(await Promise.all([strict(), lenient()]), [503, 200]);
});

test('a program cannot create two limiters without a prefix', async (t) => {
  const node = await openOne(t);
  const promise = Promise.resolve(node);
  for (const source of [() => node, () => promise, () => ({ memory: true, name: 'limits' })]) {
    rateLimit({ store: new RingStore(source()) });
    rateLimit({ store: new RingStore(source(), { prefix: 'logins' }) });
    assert.throws(() => new RingStore(source()), /^TypeError: prefix: .* its own `prefix`/);
  }
});

test('a later limiter shares the counters, or takes them over if its window differs', async (t) => {
  const node = await openOne(t);
  await node.partition('rl:').put('ada', '5', { ttl: HOUR });
  const earlier = storeOn(node);
  assert.equal((await earlier.increment('ada')).totalHits, 6);
  const later = storeOn(node);
  assert.equal((await later.increment('ada')).totalHits, 7);
  assert.equal((await earlier.increment('ada')).totalHits, 8);
  later.init({ windowMs: HOUR / 2 });
  await assert.rejects(earlier.increment('ada'), /^TypeError: prefix: another limiter/);
  assert.equal((await later.increment('ada')).totalHits, 9);
});

test('limiters may share an explicit prefix, but only with the same window', async (t) => {
  const node = await openOne(t);
  const [first, second, short] = [HOUR, HOUR, HOUR / 2].map((windowMs) => {
    const store = new RingStore(node, { prefix: 'api' });
    store.init({ windowMs });
    return store;
  });
  await second.increment('ada');
  assert.equal((await first.increment('ada')).totalHits, 2);
  await short.increment('alan');
  await assert.rejects(first.increment('alan'), /^TypeError: prefix: another limiter/);
});

test('a window may be text, or endless', async (t) => {
  const node = await openOne(t);
  const century = 100 * 365 * 24;
  for (const [windowMs, hours] of [[`${HOUR}`, 1], [2 ** 53 - 1, century], [Infinity, century]]) {
    const store = new RingStore(node, { prefix: `p${windowMs}` });
    const send = await serveLimited(t, store, Object({ limit: 1, windowMs }));
    assert.deepEqual([await send(), await send()], [200, 429]);
    const { resetTime } = await store.increment('ada');
    assert.equal(Math.round((+resetTime - Date.now()) / HOUR), hours);
  }
});

test('each hit names an invalid window', async () => {
  for (const windowMs of ['15m', '', 0, NaN]) {
    const store = new RingStore({ memory: true }, { prefix: 'p' });
    assert.throws(() => store.init({ windowMs }), /windowMs: expected/);
    await assert.rejects(store.increment('ada'), /windowMs: expected/);
  }
});

test('invalid use is refused', async () => {
  const options = /** @type {any} */ ({ sendCommand() {} });
  assert.throws(() => new RingStore({ memory: true }, options), /sendCommand: unknown option/);
  await assert.rejects(new RingStore({ memory: true }).increment('ada'), /pass it to `rateLimit`/);
});
