// @ts-check
'use strict';
// The stores accept every string of their frameworks.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { RingStore: RateStore } = require('../../adapters/express-rate-limit.js');
const { RingStore: SessionStore } = require('../../adapters/express-session.js');
const { RingStore: CacheStore } = require('../../adapters/keyv.js');
const { openOne } = require('../nodes.js');

/** In the order of their bytes. UTF-8 would encode the first three alike. */
const TEXTS = ['é\ud83d', 'é\udfff', 'é\ufffd', 'é😀\ude00\ud83d!'];

test('a cache keeps keys and values with lone surrogates exact', async (t) => {
  const store = new CacheStore(await openOne(t));
  await store.set(TEXTS[0], TEXTS[0]);
  await store.setMany(TEXTS.slice(1).map((text) => ({ key: text, value: text })));
  assert.deepEqual([await store.get(TEXTS[1]), await store.getMany(TEXTS)], [TEXTS[1], TEXTS]);
  const entries = [];
  for await (const entry of store.iterator()) entries.push(entry);
  assert.deepEqual(entries.flat(), TEXTS.flatMap((text) => [text, text]));

  await store.delete(TEXTS[0]);
  await store.deleteMany([TEXTS[1]]);
  assert.deepEqual(await store.hasMany(TEXTS), [false, false, true, true]);
});

test('clients with lone surrogates have their own counters', async (t) => {
  const store = new RateStore(await openOne(t));
  store.init({ windowMs: 3_600_000 });
  for (const text of TEXTS) assert.equal((await store.increment(text)).totalHits, 1);
  await store.decrement(TEXTS[0]);
  await store.resetKey(TEXTS[1]);
  const usages = await Promise.all(TEXTS.map((text) => store.get(text)));
  assert.deepEqual(
    usages.map((usage) => usage?.totalHits),
    [0, undefined, 1, 1],
  );
});

test('a session may have lone surrogates in its id and its serialized form', async (t) => {
  /** @type {any} */
  const serializer = {
    stringify: (/** @type {{ name: string }} */ { name }) => name,
    parse: (/** @type {string} */ name) => ({ name }),
  };
  /** @type {any} */
  const store = new SessionStore(await openOne(t), { serializer });
  for (const name of TEXTS) await store.set(name, { name });
  await store.touch(TEXTS[0], { cookie: { expires: new Date(Date.now() + 3_600_000) } });
  for (const name of TEXTS) assert.deepEqual(await store.get(name), { name });
  await store.destroy(TEXTS[0]);
  assert.deepEqual((await store.ids()).sort(), TEXTS.slice(1).sort());
});
