// @ts-check
'use strict';
// Port 0, and the reuse of a port and a directory after a node has ended.

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { test } = require('node:test');
const { setTimeout: delay } = require('node:timers/promises');
const { Worker } = require('node:worker_threads');
const { open } = require('../index.js');
const { makeFolder, openOne } = require('./nodes.js');
const { reservePort } = require('./reserve-port.js');

const ANY = '127.0.0.1:0';

/**
 * @param {import('../index.js').RingNode} node
 * @param {bigint} [member]
 */
function addressOf(node, member = node.whoami()) {
  return node.members().find(({ id }) => id === member)?.address ?? '';
}

/** @param {() => boolean} holds */
async function until(holds) {
  while (!holds()) await delay(10);
}

async function freeAddress() {
  return `127.0.0.1:${await reservePort()}`;
}

test('members at port 0 report and register their ports', { timeout: 60_000 }, async (t) => {
  const a = await openOne(t, { name: 'a', listen: ANY });
  assert.match(addressOf(a), /^127\.0\.0\.1:[1-9]\d*$/);
  const join = [addressOf(a)];
  const b = await openOne(t, { name: 'b', listen: ANY, advertise: 'localhost:0', join });
  assert.match(addressOf(b), /^localhost:[1-9]\d*$/);
  assert.equal(addressOf(b, a.whoami()), addressOf(a));
  await until(() => addressOf(a, b.whoami()) === addressOf(b));

  const client = await open({ client: true, join: [addressOf(b)] });
  t.after(() => client.close());
  assert.equal((await client.status(b.whoami())).member, b.whoami());
});

test('an aborted open has freed its port and its directory', { timeout: 60_000 }, async (t) => {
  const listen = await freeAddress();
  for (const place of [{ memory: true }, { data: makeFolder(t) }]) {
    const options = { ...place, shards: 1, listen, expect: 2, join: [listen] };
    for (const when of ['at once', 'starting', 'waiting', 'at once', 'waiting']) {
      const end = new AbortController();
      const onGathering = () => end.abort();
      const opening = open({ ...options, signal: end.signal, onGathering });
      if (when === 'at once') end.abort();
      if (when === 'starting') setTimeout(() => end.abort(), 1);
      await assert.rejects(opening, { name: 'AbortError' }, when);
    }
    await (await open({ ...place, shards: 1, listen, expect: 1, join: [listen] })).close();
  }
});

test('an open that is aborted after its node is up frees the port', async () => {
  const options = { memory: true, shards: 1, listen: await freeAddress() };
  const end = new AbortController();
  const opening = open({ ...options, signal: end.signal });
  // The node starts while the event loop is blocked.
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200);
  end.abort();
  await assert.rejects(opening, { name: 'AbortError' });
  await (await open(options)).close();
});

test('a closed node has freed its port, also with a client connected', async (t) => {
  const listen = await freeAddress();
  for (let round = 0; round < 3; round++) {
    const node = await open({ memory: true, shards: 1, listen });
    const client = await open({ client: true, join: [listen] });
    t.after(() => client.close());
    await node.close();
  }
});

test('a worker that ends while it opens a node frees the port', { timeout: 60_000 }, async () => {
  const listen = await freeAddress();
  const program = `
    const { parentPort, workerData: [libring, listen] } = require('node:worker_threads');
    const onGathering = () => parentPort.postMessage(0);
    require(libring).open({ memory: true, listen, expect: 2, join: [listen], onGathering });`;
  const workerData = [require.resolve('../index.js'), listen];
  const worker = new Worker(program, { eval: true, workerData });
  await once(worker, 'message');
  await worker.terminate();
  // Terminating the worker does not wait for the thread that opens the node.
  let node;
  while (!(node = await open({ memory: true, listen }).catch(() => delay(10, undefined))));
  await node.close();
});
