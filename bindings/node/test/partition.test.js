// @ts-check
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { openOne, openTwo } = require('./nodes.js');

test('a value is read with its revision', async (t) => {
  const users = (await openOne(t)).partition('users');
  const revision = await users.put('ada', 'countess');
  assert.deepEqual(await users.get('ada'), { value: Buffer.from('countess'), revision });
  const local = await users.getLocal('ada');
  assert.equal(local.value?.toString(), 'countess');
  assert.ok(local.staleness >= 0);
  assert.equal(await users.get('nobody'), undefined);
  assert.equal(await users.delete('ada'), true);
  assert.equal(await users.delete('ada'), false);
});

test('keys and values are any bytes, of any length', async (t) => {
  const { client } = await openTwo(t);
  const bytes = client.partition('bytes');
  for (const length of [0, 1, 1023, 1024, 1025, 100_000, 8 << 20]) {
    const value = Buffer.alloc(length, 'ä\0\xff');
    await bytes.put('key', value);
    assert.ok((await bytes.get('key'))?.value.equals(value), `${length} bytes`);
  }
  const long = 'ü€😀'.repeat(3000);
  await bytes.put(long, long);
  assert.equal((await bytes.get(Buffer.from(long)))?.value.toString(), long);
  const view = new Uint16Array([1, 2, 3]);
  await bytes.put(view, view.buffer);
  assert.equal((await bytes.get(new DataView(view.buffer, 0, 6)))?.value.length, 6);
});

test('a scan reads one snapshot in order, and a batch is atomic', async (t) => {
  const fruit = (await openOne(t)).partition('fruit');
  const changes = Array.from({ length: 1000 }, (_, i) => ({
    type: /** @type {const} */ ('put'),
    key: String(i).padStart(4, '0'),
    value: Buffer.alloc(i * 3, 1),
  }));
  const revision = await fruit.batch(changes);
  const scan = fruit.scan();
  let count = 0;
  for await (const { key, value, revision: changed } of scan) {
    assert.equal(key.toString(), changes[count].key);
    assert.equal(value.length, count * 3);
    assert.equal(changed, revision);
    if (count === 0) await fruit.put('0001', 'changed while it is scanned');
    count++;
  }
  assert.equal(count, 1000);
  assert.equal(scan.revision, revision);

  const keysOf = async (/** @type {import('../index.js').ScanOptions} */ options) => {
    const keys = [];
    for await (const { key } of fruit.scan(options)) keys.push(key.toString());
    return keys;
  };
  assert.deepEqual(await keysOf({ prefix: '099', reverse: true, limit: 2 }), ['0999', '0998']);
  assert.deepEqual(await keysOf({ from: '0500', to: '0503' }), ['0500', '0501', '0502']);
  await fruit.batch([
    { type: 'delete', key: '0500' },
    { type: 'put', key: '0501', value: '' },
  ]);
  assert.deepEqual(await keysOf({ from: '0500', to: '0502', local: true }), ['0501']);
  assert.equal((await fruit.info()).keys, 999);
});

test('a scan that is abandoned early releases its resources', async (t) => {
  const node = await openOne(t);
  const many = node.partition('many');
  await many.batch(
    Array.from({ length: 4000 }, (_, i) => ({ type: 'put', key: `${i}`, value: 'x'.repeat(500) })),
  );
  for (let i = 0; i < 2000; i++) {
    for await (const { key } of many.scan()) {
      assert.equal(key.toString(), '0');
      break;
    }
  }
});

test('a watch reports changes in order, from any revision', async (t) => {
  const { member, client } = await openTwo(t);
  const users = member.partition('users');
  const first = await users.put('a1', 'one');
  const watch = client.partition('users').watch({ prefix: 'a' });
  assert.equal(await watch.ready(), first);
  await users.put('b1', 'not watched');
  const second = await users.put('a2', 'two');
  await users.delete('a1');
  assert.deepEqual((await watch.next()).value, {
    type: 'put',
    key: Buffer.from('a2'),
    value: Buffer.from('two'),
    revision: second,
  });
  const { value: removed } = await watch.next();
  assert.deepEqual([removed?.type, removed?.key.toString()], ['delete', 'a1']);
  await watch.return();
  assert.deepEqual(await watch.next(), { done: true, value: undefined });

  for await (const change of users.watch({ after: first - 1 })) {
    assert.equal(change.revision, first);
    break;
  }
});

test("a watch's revision advances only after the last change of a batch", async (t) => {
  const users = (await openOne(t)).partition('users');
  const start = await users.put('first', '');
  // The events of a page are drained 256 at a time.
  const sizes = [256, 1, 2, 255, 600];
  const revisions = [];
  for (const length of sizes) {
    const keys = Array.from({ length }, (_, index) => String(index));
    revisions.push(await users.batch(keys.map((key) => ({ type: 'put', key, value: '' }))));
  }

  const watch = users.watch({ after: start });
  assert.equal(watch.revision, undefined);
  await watch.ready();
  for (const [batch, size] of sizes.entries()) {
    for (let change = 0; change < size; change++) {
      assert.equal(watch.revision, revisions[batch - 1] ?? start);
      await watch.next();
    }
    assert.equal(watch.revision, revisions[batch]);
  }
  await watch.return();
  assert.deepEqual([await watch.ready(), watch.revision], [start, revisions.at(-1)]);
});

test('a watch ends with its node', async (t) => {
  const node = await openOne(t);
  const watch = node.partition('users').watch();
  await watch.ready();
  const next = watch.next();
  await node.close();
  assert.equal((await next).done, true);
});

test('two concurrent readers of an iterator get different items', async (t) => {
  const few = (await openOne(t)).partition('few');
  await few.batch([
    { type: 'put', key: 'a', value: '1' },
    { type: 'put', key: 'b', value: '2' },
  ]);
  const scan = few.scan();
  const items = await Promise.all([scan.next(), scan.next(), scan.next()]);
  assert.deepEqual(
    items.map(({ value }) => value?.key.toString()),
    ['a', 'b', undefined],
  );
});
