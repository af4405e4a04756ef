// @ts-check
'use strict';
// The rules by which the example `service` extends a session.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { promisify } = require('node:util');
const { Partition } = require('../../index.js');
const { SessionStore } = require('../../examples/service/session-store.js');
const { openOne } = require('../nodes.js');

const START = Date.now();

/** A session that expires some minutes after the start. @param {number} minutes */
function sessionUntil(minutes) {
  return { cookie: { originalMaxAge: null, expires: new Date(START + minutes * 60_000) } };
}

/** @param {import('node:test').TestContext} t */
async function openStore(t) {
  const store = new SessionStore(await openOne(t));
  await promisify(store.set).call(store, 'id', sessionUntil(60));
  return {
    touch: (/** @type {number} */ minutes) =>
      promisify(store.touch).call(store, 'id', sessionUntil(minutes)),
    destroy: () => promisify(store.destroy).call(store, 'id'),
    async minutes() {
      const session = await promisify(store.get).call(store, 'id');
      return session && (Date.parse(String(session.cookie.expires)) - START) / 60_000;
    },
  };
}

test('a touch extends a session only by ten minutes or more', async (t) => {
  const store = await openStore(t);
  await store.touch(69);
  assert.equal(await store.minutes(), 60);
  await store.touch(70);
  assert.equal(await store.minutes(), 70);
});

test('a touch does not undo a logout that follows its read', async (t) => {
  const store = await openStore(t);
  const { get } = Partition.prototype;
  /** @this {Partition} @param {string} key */
  async function getAndLogOut(key) {
    const found = await get.call(this, key);
    await store.destroy();
    return found;
  }
  t.mock.method(Partition.prototype, 'get', getAndLogOut, { times: 1 });
  await store.touch(120);
  assert.equal(await store.minutes(), undefined);
});
