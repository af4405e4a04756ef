// @ts-check
'use strict';
// The bounds of the outbox of the Socket.IO adapter.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { setImmediate: nextTurn } = require('node:timers/promises');
const { Outbox } = require('../../adapters/socket.io/outbox.js');
const { warnings } = require('../nodes.js');

const MIB = 1 << 20;

/** An outbox whose commits wait until the test calls `drain`. */
function create() {
  let resume = () => {};
  const resumed = new Promise((resolve) => (resume = () => resolve(undefined)));
  let committed = 0;
  const commitAll = (/** @type {Buffer[]} */ all) => resumed.then(() => (committed += all.length));
  const topic = async () => Object({ commitAll });
  const outbox = new Outbox(topic, 'test', 'server', new AbortController().signal);
  return {
    /** Returns how many of the records fit. @param {number} count @param {number} bytes */
    add(count, bytes) {
      const entry = { body: Buffer.allocUnsafe(bytes), isEssential: true };
      return Array.from({ length: count }, () => outbox.add(entry)).filter(Boolean).length;
    },
    async drain() {
      resume();
      await outbox.flush();
      return committed;
    },
  };
}

test('a burst of large or of many records is committed whole', async () => {
  const { add, drain } = create();
  add(70, MIB);
  await nextTurn();
  add(150_000, 200);
  assert.equal(await drain(), 150_070);
});

test('a burst ends in a gap at 512 MiB', async (t) => {
  const warned = warnings(t);
  const { add, drain } = create();
  assert.equal(add(600, MIB - 512), 512);
  assert.equal(await drain(), 513);
  assert.match(warned().join(), /because 512 MiB are waiting$/);
});

test('the bound is 64 MiB while a commit takes over 5 s', async (t) => {
  const warned = warnings(t);
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const { add, drain } = create();
  add(1, MIB - 512);
  await nextTurn();
  t.mock.timers.tick(5000);
  assert.equal(add(70, MIB - 512), 63);
  assert.match(warned().join(), /because 64 MiB are waiting$/);
  await drain();
  assert.equal(add(70, MIB), 70);
});

test('a record that no node accepts takes no room, and is no gap', async (t) => {
  const warned = warnings(t);
  const { add, drain } = create();
  add(10, 65 * MIB);
  add(1, 100);
  assert.equal(await drain(), 1);
  assert.equal(warned().filter((text) => /miss a message/.test(text)).length, 10);
});
