// @ts-check
'use strict';
// The clock of a web server does not decide how long its sessions and cache entries last.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { RingStore: SessionStore } = require('../../adapters/express-session.js');
const { RingStore: CacheStore } = require('../../adapters/keyv.js');
const { openOne, warnings } = require('../nodes.js');

const MINUTE = 60_000;
const YEAR = 365 * 24 * 60 * MINUTE;

/**
 * Writes keys in every way, each for a minute, while `Date` is wrong by `error`.
 * @param {import('node:test').TestContext} t
 * @param {import('../../index.js').RingNode} node
 * @param {number} error
 * @returns {Promise<number[]>} their remaining lifetimes
 */
async function lifetimes(t, node, error) {
  const [cache, sessions] = [new CacheStore(node), new SessionStore(node, { ttl: 60 })];
  const expiring = (/** @type {number} */ time) =>
    Object({ cookie: { expires: new Date(Date.now() + time) } });
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() + error });
  await cache.set('set', 'v', MINUTE);
  await cache.setMany(['a', 'b'].map((key) => ({ key, value: 'v', ttl: MINUTE })));
  await cache.set('past', 'v', -1);
  await sessions.set('option', Object({ cookie: {} }));
  await sessions.set('cookie', expiring(MINUTE));
  await sessions.set('touch', expiring(1000 * MINUTE));
  await sessions.touch('touch', expiring(MINUTE));
  await new SessionStore(node, { ttl: () => 60 }).set('function', Object({ cookie: {} }));
  t.mock.timers.reset();

  assert.equal(await cache.has('past'), false);
  const found = await Promise.all([
    ...['set', 'a', 'b'].map((key) => node.partition('keyv:').ttl(key)),
    ...['option', 'cookie', 'touch', 'function'].map((id) =>
      node.partition(`sess:${(node.slot(id) % 16).toString(16)}`).ttl(id),
    ),
  ]);
  return found.map((lifetime) => Math.round((lifetime?.left ?? 0) / MINUTE));
}

test('a duration reaches the shard as a duration', async (t) => {
  const node = await openOne(t);
  for (const error of [-20 * YEAR, -2 * MINUTE, 2 * MINUTE, 20 * YEAR])
    assert.deepEqual(await lifetimes(t, node, error), Array(7).fill(1), `${error}`);
});

test('a date is sent only while a TTL would stand still during a stop', async (t) => {
  const node = await openOne(t, { previousFormat: true });
  warnings(t);
  // As in the moment after an open.
  t.mock.getter(node, 'format', () => 1, { times: 1 });
  assert.deepEqual(await lifetimes(t, node, 2 * MINUTE), Array(7).fill(3));
  assert.equal(node.format, 9);

  await node.finalizeUpgrade(11);
  assert.equal(node.format, 11);
  assert.deepEqual(await lifetimes(t, node, 2 * MINUTE), Array(7).fill(1));
  await node.close();
  assert.equal(node.format, 0);
});
