// @ts-check
'use strict';
// Values that an encoding could change: they are kept exact, or refused.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { openOne } = require('./nodes.js');

const ID = 1234567890123456789n;
/** These digits are also those of a number, whose exact value differs. */
const ROUND = 1234567890123456800n;

test('a value that JSON writes as null is refused', async (t) => {
  const node = await openOne(t);
  const [topic, queue] = [node.topic('t'), node.queue('q')];
  await topic.commit({ sum: 1.5, at: new Date(0), absent: undefined, none: [null] });

  /** @type {[value: any, message: RegExp][]} */
  const cases = [
    [{ sum: NaN }, /\.sum: JSON would write NaN as null/],
    [{ deep: { at: new Date(NaN) } }, /\.deep\.at: .* an invalid Date/],
    [new Date(NaN), /: .* an invalid Date/],
    [[1, -Infinity], /\[1\]: .* -Infinity/],
    [[undefined], /\[0\]: .* undefined/],
    [{ list: [() => {}], id: ID }, /\.list\[0\]: .* a function/],
    [{ samples: Float64Array.of(NaN) }, /\.samples\.0: .* NaN/],
  ];
  for (const [value, message] of cases) {
    const refused = { name: 'TypeError', code: 'RING_INVALID', message };
    await assert.rejects(topic.commit(value), refused);
    await assert.rejects(queue.add(value), refused);
    await assert.rejects(node.fire('key', 'route', value), refused);
  }
  assert.deepEqual([await topic.length(), await node.queues()], [1, []]);
});

test('json() returns the large integers of other languages as bigints', async (t) => {
  const node = await openOne(t);
  const users = node.partition('users');
  const text = `{"id":${ID},"low":-${ID},"round":${ROUND},"text":"${ID}","small":1}`;
  await users.put('ada', text);
  await node.topic('t').commit(text);
  node.handle({ id: ID }, () => text);
  const mirror = await users.mirror();
  t.after(() => mirror.close());
  const sources = [
    await users.get('ada'),
    mirror.get('ada'),
    ...(await node.topic('t').range().toArray()),
    await node.request('ada', 'user', text),
  ];
  const exact = { id: ID, low: -ID, round: ROUND, text: `${ID}`, small: 1 };
  for (const source of sources) {
    assert.deepEqual(await source?.json(), exact);
    assert.deepEqual(await source?.json({ bigint: false }), JSON.parse(text));
  }
});

test('numbers that JavaScript has written stay numbers', async (t) => {
  const users = (await openOne(t)).partition('users');
  const value = [`${ID}`, `"${ID}`, 0.1 + 0.2, 2 ** 53 - 1, 2 ** 53, { sum: -(2 ** 60) }, 1e21];
  for (const indent of [0, 2]) {
    await users.put('ada', JSON.stringify(value, null, indent));
    assert.deepEqual((await users.get('ada'))?.json(), value);
  }
  assert.equal((await users.get('ada'))?.json({ bigint: true })[4], 2n ** 53n);
});

test('large integers keep their value and their type when they are written again', async (t) => {
  const topic = (await openOne(t)).topic('t');
  const values = [ID, ROUND, [-ROUND], { id: ID, sum: 2 ** 60, text: '$1' }, [10n ** 30n, 1e30]];
  await topic.commitAll(values);
  const records = await topic.range().toArray();
  assert.deepEqual(
    records.map((record) => record.json()),
    values,
  );
  assert.equal(records[3].text(), `{"id":${ID},"sum":1152921504606847000\t,"text":"$1"}`);

  /** @type {any[]} */
  const cycle = [ID];
  cycle.push(cycle);
  await assert.rejects(topic.commit(cycle), /^TypeError: body: .*circular/);
});

test('a job keeps large integers in its data and its result', async (t) => {
  const node = await openOne(t);
  const queue = node.queue('q');
  await queue.configure({ keepCompleted: 60_000 });
  const codec = { encode: String, decode: String };
  const { id } = await node.queue('q', { codec }).add(`{"user":${ID}}`);
  await queue.work((job) => job.setResult({ next: job.data.user + 1n }));
  const { data, result } = (await queue.wait(id)) ?? {};
  assert.deepEqual([data, result], [{ user: ID }, { next: ID + 1n }]);
});

test('a lone surrogate is refused, except inside JSON, which escapes it', async (t) => {
  const node = await openOne(t);
  const [p, topic, half] = [node.partition('p'), node.topic('t'), '😀'.slice(0, 1)];
  await p.put('😀', '😀');
  await topic.commit({ half });
  const calls = [
    () => p.put(half, 'v'),
    () => p.put('k', half),
    () => p.get(half),
    () => topic.commit(half),
    () => topic.commit('a', { dedupe: half }),
    () => topic.commit('a', { headers: { half } }),
    async () => node.lock(half),
  ];
  for (const call of calls) await assert.rejects(call, /^TypeError: .* lone surrogate/);
  const bodies = (await topic.range().toArray()).map((record) => record.json());
  assert.deepEqual([(await p.info()).keys, bodies], [1, [{ half }]]);
});

test('a Date that was made from seconds is refused', async (t) => {
  const node = await openOne(t);
  const [topic, p] = [node.topic('t'), node.partition('p')];
  for (const at of [new Date(0), 0, new Date(Date.now() - 1000)]) await topic.commit('a', { at });
  await p.put('gone', 'v', { expiresAt: new Date(0) });

  const at = new Date(Date.now() / 1000);
  const calls = [
    () => topic.commit('a', { at }),
    () => node.queue('q').add('a', { at }),
    () => p.put('k', 'v', { expiresAt: at }),
    () => p.increment('k', 1, { expiresAt: at }),
    () => p.batch([{ type: 'put', key: 'k', value: 'v', expiresAt: at }]),
    () => node.transact((transaction) => transaction.put('p', 'k', 'v', { expiresAt: at })),
  ];
  await p.put('k', '1');
  for (const call of calls) await assert.rejects(call, /^TypeError: .* before 1973.* seconds/);
  assert.equal((await p.get('k'))?.text(), '1');
});
