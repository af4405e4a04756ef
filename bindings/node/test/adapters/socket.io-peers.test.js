// @ts-check
'use strict';
// How a new namespace or a new server of Socket.IO finds the other servers.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { Roster } = require('../../adapters/socket.io/roster.js');
const { faulty, join, openNode, serve, settle } = require('./socket-servers.js');

/** @typedef {import('socket.io').Namespace} Namespace */

/** Each call that counts the servers, with the number of other servers or clients that it found. */
const REQUESTS = Object.entries({
  fetchSockets: async (/** @type {Namespace} */ nsp) => (await nsp.fetchSockets()).length,
  emitWithAck: async (/** @type {Namespace} */ nsp) =>
    (await nsp.timeout(60_000).emitWithAck('ping')).length,
  serverSideEmitWithAck: async (/** @type {Namespace} */ nsp) =>
    (await nsp.serverSideEmitWithAck('ping')).length,
  serverCount: async (/** @type {Namespace} */ nsp) => (await nsp.adapter.serverCount()) - 1,
});

/**
 * Starts a server with a client in `/tenant`, and a second server without that namespace.
 * @param {import('node:test').TestContext} t
 */
async function start(t) {
  const node = await openNode(t);
  const faults = faulty(node);
  const [a, b] = [await serve(t, faults.node), await serve(t, node)];
  a.of('/tenant').on('ping', (ack) => ack());
  (await join(t, a, '/tenant')).socket.on('ping', (ack) => ack());
  await settle(a, b);
  return { node, faults, a, b };
}

for (const [name, request] of REQUESTS) {
  test(`${name} reaches the other servers from a new namespace`, async (t) => {
    const { a, b } = await start(t);
    assert.equal(await request(b.of('/tenant')), 1);
    assert.equal(await request(a.of('/unique')), 0);
  });

  test(`${name} reaches the other servers from a new server`, async (t) => {
    const { node } = await start(t);
    assert.equal(await request((await serve(t, node)).of('/tenant')), 1);
  });

  test(`${name} succeeds on a server that replaces a killed one`, async (t) => {
    const { node, faults } = await start(t);
    faults.commits.close();
    faults.tail.close();
    const replacement = await serve(t, node);
    assert.equal(await request(replacement.of('/tenant')), 0);
    faults.commits.open();
    faults.tail.open();
  });
}

test('a new namespace does not omit a server that is slow', async (t) => {
  const { faults, b } = await start(t);
  faults.tail.close();
  await assert.rejects(b.of('/tenant').timeout(100).fetchSockets(), /timeout reached/);
  faults.tail.open();
});

test('a new namespace does not wait for one that has emitted after its end', async (t) => {
  const { a, b } = await start(t);
  await a.of('/tenant').adapter.close();
  a.of('/tenant').emit('message', 'left');
  a.of('/tenant').serverSideEmit('left');
  await settle(a, b);
  assert.equal(await b.of('/tenant').adapter.serverCount(), 1);
});

test('until the servers are known, only a local request succeeds', async (t) => {
  const faults = faulty(await openNode(t));
  faults.commits.close();
  const io = await serve(t, faults.node);
  await join(t, io);
  assert.equal((await io.local.fetchSockets()).length, 1);
  await assert.rejects(io.timeout(50).fetchSockets(), /timeout reached: .* not known yet/);
  faults.commits.open();
  assert.equal((await io.fetchSockets()).length, 1);
});

test('the roster forgets a silent adapter, but not in an outage', () => {
  const roster = new Roster(10_000);
  roster.note({ nsp: '/', uid: 'a', type: 2 }, false);
  const later = Date.now() + 60_000;
  roster.prune({ first: later, last: later });
  assert.equal(roster.of('/').size, 1);
  roster.prune({ first: later, last: later + 10_001 });
  assert.equal(roster.of('/').size, 0);
});
