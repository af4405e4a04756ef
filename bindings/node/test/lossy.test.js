// @ts-check
'use strict';
// Input that is accepted although its meaning changes, and the warnings about it.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { openOne, warnings } = require('./nodes.js');

const ID = '1234567890123456789';

test('a value that JSON writes as null causes a warning', async (t) => {
  const topic = (await openOne(t)).topic('t');
  const seen = warnings(t);
  await topic.commit({ sum: 1.5, at: new Date(0), absent: undefined, none: [null] });
  assert.deepEqual(seen(), []);

  await topic.commit({ sum: NaN, deep: { at: new Date(NaN) }, list: [-Infinity, undefined] });
  assert.deepEqual(seen(), [
    'body: "sum" is NaN, which JSON writes as null',
    'body: "at" is an invalid Date, which JSON writes as null',
    'body: an element of an array is -Infinity, which JSON writes as null',
    'body: an element of an array is of type undefined, which JSON writes as null',
  ]);
});

test('json() warns when it rounds an integer, and can return it as a bigint', async (t) => {
  const node = await openOne(t);
  const seen = warnings(t);
  const users = node.partition('users');
  await users.put('exact', `["${ID}", "\\"${ID}", 0.${ID}, ${2 ** 60}, ${2 ** 53 - 1}]`);
  (await users.get('exact'))?.json();
  assert.deepEqual(seen(), []);

  const text = `{"id":${ID},"low":-${ID},"text":"${ID}","small":1}`;
  await users.put('ada', text);
  await node.topic('t').commit(text);
  node.handle('user', () => text);
  const sources = [
    await users.get('ada'),
    ...(await node.topic('t').range().toArray()),
    await node.request('ada', 'user'),
  ];
  const exact = { id: BigInt(ID), low: -BigInt(ID), text: ID, small: 1 };
  for (const source of sources) assert.deepEqual(await source?.json({ bigint: true }), exact);
  assert.deepEqual(seen(), []);

  assert.equal((await sources[0]?.json())?.id, Number(ID));
  assert.match(seen().join(), /rounded; pass \{ bigint: true \}/);
});

test('a lone surrogate causes a warning', async (t) => {
  const node = await openOne(t);
  const seen = warnings(t);
  await node.partition('p').put('😀', '😀');
  assert.deepEqual(seen(), []);

  await node.partition('p').put('😀'.slice(0, 1), 'v');
  await node.topic('t').commit('a', { dedupe: '\udc00' });
  const problem = 'a lone surrogate is not Unicode, and becomes U+FFFD';
  assert.deepEqual(seen(), [`key: ${problem}`, `dedupe: ${problem}`]);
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
  for (const call of calls) await assert.rejects(call, /^TypeError: .* before 1973.*may be seconds/);
  assert.equal((await p.get('k'))?.text(), '1');
});
