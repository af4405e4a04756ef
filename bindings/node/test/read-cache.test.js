// @ts-check
'use strict';
// The read cache, the program order of calls, and a transaction's `getMany`.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { openOne } = require('./nodes.js');

/**
 * Whether a promise settles without a turn of the event loop, as only a hit does.
 * @param {Promise<unknown>} call
 */
async function hits(call) {
  let hasEnded = false;
  const ended = call.then(() => (hasEnded = true));
  for (let step = 0; step < 10; step++) await undefined;
  const isHit = hasEnded;
  await ended;
  return isHit;
}

/** @param {() => Promise<unknown>} read */
async function warm(read) {
  while (!(await hits(read())));
}

test('a hit has the result of a miss, in a buffer of its own', async (t) => {
  const partition = (await openOne(t)).partition('p');
  for (const value of ['', '{"a":1}', 'x'.repeat(100_000)]) {
    const revision = await partition.put('k', value);
    const expected = { value: Buffer.from(value), revision };
    await warm(() => partition.getMany(['k', 'absent']));
    (await partition.get('k'))?.value.fill(0);
    assert.ok(await hits(partition.get(Buffer.from('k'), { timeout: 1000 })));
    assert.deepEqual(await partition.get('k'), expected);
    assert.equal((await partition.get('k'))?.text(), value);
    assert.deepEqual(await partition.getMany(['absent', 'k']), [undefined, expected]);
    const lasting = { left: Infinity, whileUp: false, evictable: false };
    assert.deepEqual(await partition.ttl('k'), lasting);
    assert.equal(await partition.ttl('absent'), undefined);
  }
});

test('a hit knows whether a key is evictable, and follows its expiry', async (t) => {
  const partition = (await openOne(t)).partition('p', { maxBytes: 4096 });
  await partition.put('k', 'v', { ttl: 3_600_000 });
  await warm(() => partition.ttl('k'));
  assert.equal((await partition.ttl('k'))?.evictable, true);
  const { revision } = await partition.persist('k');
  assert.deepEqual(await partition.ttl('k'), { left: Infinity, whileUp: false, evictable: false });
  assert.equal((await partition.get('k'))?.revision, revision);
});

test('a wrong or cancelled call fails although it could hit', async (t) => {
  const node = await openOne(t);
  const partition = node.partition('p');
  await warm(() => partition.get('k'));
  await assert.rejects(partition.get('k', { timeout: -1 }), { code: 'RING_INVALID' });
  const signal = AbortSignal.abort();
  await assert.rejects(partition.get('k', { signal }), { code: 'RING_CANCELLED' });
  await node.close();
  await assert.rejects(partition.get('k'), { code: 'RING_CLOSED' });
});

test('a limit of 0 turns the cache off', async (t) => {
  const node = await openOne(t, { limits: { cacheBytes: 0 } });
  assert.match(await node.metrics(), /^ring_limit\{name="cache_bytes"\} 0$/m);
  for (let read = 0; read < 20; read++) assert.ok(!(await hits(node.partition('p').get('k'))));
});

test('a loop that polls a key lets a timer write it', async (t) => {
  const partition = (await openOne(t)).partition('p');
  await warm(() => partition.get('done'));
  setTimeout(() => partition.put('done', ''), 20);
  let polls = 0;
  while (!(await partition.get('done'))) polls++;
  assert.ok(polls > 0);
});

test('a read sees an earlier write that was not awaited', async (t) => {
  const partition = (await openOne(t)).partition('p');
  for (let round = 0; round < 50; round++) {
    await warm(() => partition.get('k'));
    const [, found] = await Promise.all([partition.put('k', `${round}`), partition.get('k')]);
    assert.equal(found?.text(), `${round}`);
  }
});

test('a transaction reads many keys beside its own changes', async (t) => {
  const node = await openOne(t);
  const partition = node.partition('p');
  for (const key of ['kept', 'deleted', 'changed']) await partition.put(key, 'old');
  const transaction = node.transaction();
  transaction.put('p', 'changed', 'new');
  transaction.delete('p', 'deleted');
  const values = await transaction.getMany('p', ['changed', 'absent', 'kept', 'deleted']);
  assert.deepEqual(
    values.map((value) => value?.text()),
    ['new', undefined, 'old', undefined],
  );
  transaction.increment('p', 'count', 1);
  await assert.rejects(transaction.getMany('p', ['count']), { code: 'RING_INVALID' });
  await partition.put('absent', 'other');
  await assert.rejects(transaction.commit(), { code: 'RING_CONFLICT', key: Buffer.from('absent') });
});
