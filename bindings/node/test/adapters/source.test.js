// @ts-check
'use strict';
// How an adapter gets its node, and when it closes that node.

const assert = require('node:assert/strict');
const fs = require('node:fs');
const path = require('node:path');
const { test } = require('node:test');
const { setImmediate: nextTurn } = require('node:timers/promises');
const { Source } = require('../../adapters/source.js');
const { createAdapter } = require('../../adapters/socket.io.js');
const { open, openOnce } = require('../../index.js');
const { lonely, makeFolder, openOne } = require('../nodes.js');

/** @param {import('../../index.js').RingNode} node */
const use = (node) => node.partition('p').get('k');

test('a given node, or a promise of one, stays open', async (t) => {
  const node = await openOne(t);
  for (const source of [new Source(node), new Source(Promise.resolve(node))]) {
    assert.equal(await source.node(), node);
    await source.close();
    await assert.rejects(source.node(), { code: 'RING_CLOSED' });
    await use(node);
  }
});

test('sources with the same options share a node, which the last one closes', async () => {
  const [first, second] = [1, 2].map(() => new Source({ memory: true, shards: 1 }));
  const node = await first.node();
  assert.equal(await second.node(), node);
  await first.close();
  await first.close();
  await use(node);
  await second.close();
  await assert.rejects(use(node), { code: 'RING_CLOSED' });
});

test('a source does not close a node that `openOnce` has also returned', async (t) => {
  const options = { memory: true, shards: 2 };
  const source = new Source(options);
  const node = await source.node();
  t.after(() => node.close());
  assert.equal(await openOnce(options), node);
  await source.close();
  await use(node);
});

test('options are opened at the first call, and again after a failure', async (t) => {
  const options = { data: path.join(makeFolder(t), 'data'), shards: 1 };
  const source = new Source(options);
  await nextTurn();
  assert.ok(!fs.existsSync(options.data));
  const rival = await open(options);
  await assert.rejects(source.node(), { name: 'RingError' });
  await rival.close();
  await use(await source.node());
  await source.close();
});

test('a call does not wait for peers beyond the timeout, and `close` ends the open', async (t) => {
  const source = new Source({ ...lonely(t), timeout: 50 });
  await assert.rejects(source.node(), { code: 'RING_TIMEOUT', message: /still opening/ });
  const waiting = assert.rejects(source.node(), { code: 'RING_CLOSED' });
  await source.close();
  await waiting;
});

test('a rejected promise fails the calls, and is not an unhandled rejection', async () => {
  const source = new Source(Promise.reject(new Error('no disk')));
  await nextTurn();
  await assert.rejects(source.node(), /no disk/);
});

test('an invalid source is refused', async () => {
  const create = (/** @type {any} */ given) => new Source(given);
  for (const given of [undefined, null, 'redis://localhost', []])
    assert.throws(() => create(given), /source: expected a node, a promise of one, or the options/);
  assert.throws(() => create({ url: 'x' }), /options.url: unknown option/);
  await assert.rejects(create(Promise.resolve({})).node(), /expected a promise of a node/);
});

test('a partition is refused, so no adapter takes over its budget', async (t) => {
  const handle = (await openOne(t)).partition('cache', { maxBytes: 4096 });
  assert.throws(() => new Source(handle), /^TypeError: source: pass the node, not a partition/);
  await assert.rejects(new Source(Object(Promise.resolve(handle))).node(), /a promise of a node/);
});

test('a node in the place of a Redis client is refused with advice', async (t) => {
  const node = /** @type {any} */ (await openOne(t));
  const options = /** @type {any} */ ({ client: node, prefix: 'a' });
  assert.throws(() => new Source(options), /pass the node as the first argument/);
  assert.throws(() => createAdapter(node, node), /pass only one node/);
});
