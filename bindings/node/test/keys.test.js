// @ts-check
'use strict';
// Key expiry, counters and multi-key operations. tests/conformance covers their basic behavior.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { openOne } = require('./nodes.js');

const HOUR = 3_600_000;

test('values have text() and json(), and still compare as plain data', async (t) => {
  const node = await openOne(t);
  const p = node.partition('p');
  const watch = p.watch();
  await watch.ready();
  const revision = await p.put('k', '{"é":1}');
  const [key, value] = [Buffer.from('k'), Buffer.from('{"é":1}')];
  const local = await p.getLocal('k');
  /** @type {[any, object][]} */
  const results = [
    [await p.get('k'), { value, revision }],
    [local, { value, revision, staleness: local.staleness }],
    [(await p.getMany(['none', 'k']))[1], { value, revision }],
    [(await p.scan().toArray())[0], { key, value, revision }],
    [(await watch.next()).value, { type: 'put', key, value, revision }],
    [(await node.transaction().scan('p'))[0], { key, value }],
  ];
  for (const [result, plain] of results) {
    assert.deepEqual([result, result.text(), result.json()], [plain, '{"é":1}', { é: 1 }]);
  }
});

test('each change of a batch or a transaction has its own expiry', async (t) => {
  const node = await openOne(t);
  const p = node.partition('p');
  const lives = async (/** @type {string} */ keys) =>
    (await Promise.all([...keys].map((key) => p.ttl(key)))).map(
      (life) => life && (life.whileUp ? 'up' : Math.ceil(life.left / HOUR)),
    );
  await p.batch([
    { type: 'delete', key: 'a' },
    { type: 'put', key: 'b', value: '', ttl: 2 * HOUR },
    { type: 'put', key: 'c', value: '' },
    { type: 'put', key: 'd', value: '', whileUp: true },
  ]);
  assert.deepEqual(await lives('abcd'), [undefined, 2, Infinity, 'up']);
  await node.transact(async (txn) => {
    await txn.get('p', 'a');
    txn.put('p', 'a', '', { ttl: HOUR });
    txn.put('p', 'a', 'new', { keepTtl: true });
    txn.put('p', 'b', 'new', { keepTtl: true });
    txn.put('p', 'd', '');
  });
  await p.compareAndSet('e', { absent: true }, '', { ttl: 3 * HOUR });
  assert.deepEqual(await lives('abde'), [1, 2, Infinity, 3]);
});

test('a sum has the type of the amount, unless a number would round it', async (t) => {
  const p = (await openOne(t)).partition('p');
  assert.deepEqual([await p.increment('n'), await p.increment('n', -3)], [1, -2]);
  assert.equal(await p.increment('n', 2n ** 60n + 3n), 2n ** 60n + 1n);
  assert.equal(await p.increment('n'), 2n ** 60n + 2n);
  await assert.rejects(p.increment('n', 2n ** 63n - 1n), { code: 'RING_OVERFLOW' });
  await p.put('n', 'one');
  await assert.rejects(p.increment('n'), { code: 'RING_NOT_INTEGER', outcomeUnknown: false });
});

test('partitions are listed in pages', async (t) => {
  const node = await openOne(t);
  for (const name of ['a1', 'a2', 'a3', 'b']) await node.partition(name).put('k', 'v');
  const first = await node.partitions({ prefix: 'a', limit: 2 });
  const rest = await node.partitions({ prefix: 'a', after: first[1] });
  assert.deepEqual([first.length, [...first, ...rest].sort()], [2, ['a1', 'a2', 'a3']]);
});

test('invalid key operations change nothing', async (t) => {
  /** @type {any} */
  const node = await openOne(t);
  const p = node.partition('p');
  const revision = await p.put('k', '1');
  /** @type {[() => unknown, RegExp][]} */
  const wrongs = [
    [() => p.put('k', 'v', { ttl: 1, keepTtl: true }), /^ttl: cannot .* `keepTtl`/],
    [() => p.put('k', 'v', { keepTtl: 1 }), /^keepTtl: expected/],
    [() => p.compareAndSet('k', { revision }, undefined, { ttl: 1 }), /deleted cannot have/],
    [() => p.batch([{ type: 'delete', key: 'k', whileUp: true }]), /^changes\[0\]: a key/],
    [() => p.batch([{ type: 'put', key: 'k', value: '', ttl: 0 }]), /^changes\[0\]\.ttl/],
    [() => node.transaction().put('p', 'k', '', { whileUp: true, keepTtl: true }), /^whileUp/],
    [() => p.increment('k', 0.5), /^by: expected/],
    [() => p.increment('k', 2n ** 63n), /^by: expected/],
    [() => p.increment('k', { ttl: 1 }), /^by: expected/],
    [() => p.increment('k', 1, { keepTtl: true }), /^options.keepTtl: unknown/],
    [() => p.getMany('k'), /^keys: expected an array/],
    [() => p.getMany(['k', 1]), /^keys\[1\]/],
    [() => p.getMany(Array(4097).fill('k')), /4,?096/],
    [() => p.deleteRange(), /clear\(\)/],
    [() => p.deleteRange({ prefix: '' }), /clear\(\)/],
    [() => p.deleteRange({ prefix: 'k', to: 'z' }), /^prefix: cannot/],
    [() => p.clear({ prefix: 'x' }), /^options.prefix: unknown/],
    [() => node.partitions({ limit: 0 }), /^limit/],
  ];
  for (const [call, message] of wrongs)
    await assert.rejects(async () => call(), { code: 'RING_INVALID', message });
  assert.equal((await p.get('k')).revision, revision);
});

test('expiresAt takes a Date or milliseconds, and excludes the other expiries', async (t) => {
  const p = (await openOne(t)).partition('p');
  await p.put('date', '1', { expiresAt: new Date(Date.now() + HOUR) });
  await p.increment('number', 1, { expiresAt: Date.now() + HOUR });
  for (const key of ['date', 'number'])
    assert.equal(Math.round(((await p.ttl(key))?.left ?? 0) / HOUR), 1);
  await assert.rejects(p.put('k', '', { expiresAt: 1_900_000_000 }), /expiresAt: .* may be seconds/);
  await assert.rejects(p.put('k', '', { expiresAt: new Date(NaN) }), /expiresAt: /);
  await assert.rejects(p.put('k', '', { expiresAt: 1e15 }), /after the year 2999/);
  await assert.rejects(p.put('k', '', { ttl: 1, expiresAt: 0 }), /ttl: cannot be combined/);
  await assert.rejects(p.put('k', '', /** @type {any} */ ({ expireAt: 0 })), /called `expiresAt`/);
  await assert.rejects(p.delete('k', /** @type {any} */ ({ expiresAt: 0 })), /expiresAt/);
});

test('relative times count from the moment at which the program receives them', async (t) => {
  const node = await openOne(t);
  const p = node.partition('p');
  await p.put('k', 'v', { ttl: HOUR });
  const left = p.ttl('k');
  // Block the event loop. The library completes the call meanwhile.
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000);
  assert.ok(((await left)?.left ?? HOUR) < HOUR - 900);
});
