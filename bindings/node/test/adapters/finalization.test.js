// @ts-check
'use strict';
// The stores in one partition, before and after the finalization of format 11.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { RingStore: RateStore } = require('../../adapters/express-rate-limit.js');
const { RingStore: SessionStore } = require('../../adapters/express-session.js');
const { RingStore: CacheStore } = require('../../adapters/keyv.js');
const { keysOf, openOne, warnings } = require('../nodes.js');

const HOUR = 3_600_000;

test('only cache entries from after the finalization are evicted', async (t) => {
  const node = await openOne(t, { previousFormat: true });
  warnings(t);
  // The last character of a partition of sessions depends on the session's id.
  const ids = Array.from({ length: 256 }, (_, number) => `session${number}`);
  const [early, late] = ids.filter((id) => node.slot(id) % 16 === 0);
  const sessions = new SessionStore(node, { prefix: 'all' });
  const limiter = new RateStore(node, { prefix: 'all0' });
  const cache = new CacheStore(node, { prefix: 'all0', maxBytes: 2048 });
  limiter.init({ windowMs: HOUR });

  /** @param {string} id @param {string} client @param {string} pages one key for each letter */
  async function serve(id, client, pages) {
    await sessions.set(id, Object({ cookie: {} }));
    await sessions.touch(id, Object({ cookie: { expires: new Date(Date.now() + HOUR) } }));
    await limiter.increment(client);
    await limiter.increment(client);
    await limiter.decrement(client);
    for (const page of pages) assert.equal(await cache.set(page, 'page', HOUR), true);
    await cache.set('large', 'old');
    assert.equal(await cache.set('large', 'x'.repeat(2048), HOUR), false);
  }

  await serve(early, 'ada', 'bcde');
  await node.finalizeUpgrade(11);
  await serve(late, 'alan', 'wxyz');
  const expected = [early, late, 'ada', 'alan', ...'bcde', ...'yz'];
  assert.deepEqual(await keysOf(node.partition('all0')), expected.sort());
  assert.equal((await limiter.increment('ada')).totalHits, 2);
});
