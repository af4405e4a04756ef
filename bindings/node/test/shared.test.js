// @ts-check
'use strict';
// Shared members, and `openOnce`. The folder shared-server has the trial with real servers.

const { simulate } = require('../simulation.js');

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { test } = require('node:test');
const { Worker } = require('node:worker_threads');
const { Transport, open, openOnce } = require('../index.js');
const { makeFolder, runAlone } = require('./nodes.js');

const INDEX = JSON.stringify(require.resolve('../index.js'));

/** @param {import('node:test').TestContext} t */
const sharedOptions = (t) => ({ data: makeFolder(t), shared: true, shards: 2, timeout: 60_000 });
/** @param {import('../index.js').RingNode} node */
const visit = (node) => node.partition('visits').increment('home');
const unusedTransport = () => new Transport(() => assert.fail('nothing is dialled'));

test('a node takes over from a host that closes, and keeps its lease', async (t) => {
  const options = sharedOptions(t);
  const [first, second] = [await open(options), await open(options)];
  assert.deepEqual([first.isHost, second.isHost], [true, false]);
  const lease = await second.lock('report').acquire({ lease: 60_000 });
  await visit(first);

  await first.close();
  assert.equal(await visit(second), 2);
  assert.deepEqual([first.isHost, second.isHost], [false, true]);
  assert.equal(await lease.release(), true);
  await second.close();
});

test('with `client`, a node follows takeovers and never hosts', async (t) => {
  const options = sharedOptions(t);
  await assert.rejects(open({ ...options, client: true }), { message: /no process hosts/ });
  const first = await open(options);
  const client = await open({ ...options, client: true });
  await first.close();
  const second = await open(options);
  assert.equal(await visit(client), 1);
  assert.deepEqual([client.isHost, second.isHost], [false, true]);
  await client.close();
  await second.close();
});

test('a member that is not shared is no host', async (t) => {
  const node = await open({ data: makeFolder(t), shards: 1 });
  assert.equal(node.isHost, false);
  await node.close();
});

test('conflicting options and request handlers are refused with the reason', async (t) => {
  const options = sharedOptions(t);
  for (const [conflict, message] of /** @type {[object, RegExp][]} */ ([
    [{ client: true, shared: false }, /data: cannot be combined with `client`/],
    [{ memory: true, data: undefined }, /shared: conflicts with `memory`/],
    [{ transport: unusedTransport() }, /shared: conflicts with `transport`/],
    [{ leaveOnClose: 1000 }, /leaveOnClose: a shared node cannot leave/],
    [{ shared: 'yes' }, /shared: expected/],
  ]))
    await assert.rejects(open({ ...options, ...conflict }), { name: 'TypeError', message });

  const node = await open(options);
  const refusal = { code: 'RING_INVALID', message: /a shared node cannot handle requests/ };
  assert.throws(() => node.handle('greet', () => ''), refusal);
  assert.throws(() => node.handle({ kind: 'greet' }, () => ''), refusal);
  assert.throws(() => node.handle(() => ''), refusal);
  await node.close();
});

test('a script hosts for its lifetime, and exits with or without a close', async (t) => {
  const options = JSON.stringify(sharedOptions(t));
  const program = `const node = await open(${options});
    console.log(node.isHost, await node.partition('visits').increment('home'));`;
  assert.equal(await runAlone(`${program} await node.close();`), 'true 1\n');
  assert.equal(await runAlone(program), 'true 2\n');
  assert.equal(await runAlone(`${program} process.exit();`), 'true 3\n');
});

test('a thread takes over from a worker thread that is terminated', async (t) => {
  const options = sharedOptions(t);
  const program = `const { parentPort, workerData } = require('node:worker_threads');
    require(${INDEX}).openOnce(workerData).then(async (node) => {
      await node.ref().partition('visits').increment('home');
      parentPort.postMessage(node.isHost);
    });`;
  const worker = new Worker(program, { eval: true, workerData: options });
  assert.deepEqual(await once(worker, 'message'), [true]);
  const node = await openOnce(options);
  assert.deepEqual([await visit(node), node.isHost], [2, false]);

  await worker.terminate();
  assert.deepEqual([await visit(node), node.isHost], [3, true]);
  await node.close();
});

test('simulated nodes share a member, and each life of a host opens its own node once', () =>
  simulate({ seeds: 2 }, async (sim) => {
    const options = { data: 'ring-data', shared: true, shards: 2 };
    /** @type {(result: unknown) => void} */
    let report = () => {};
    const nextLife = () => new Promise((resolve) => (report = resolve));
    sim.host('web', async () => {
      const [first, second] = [await openOnce(options), await open(options)];
      const before = [first.isHost, second.isHost, first === (await openOnce(options))];
      await visit(first);
      await first.close();
      const visits = await visit(second);
      await openOnce(options);
      report([before, visits, second.isHost]);
    });
    assert.deepEqual(await nextLife(), [[true, false, true], 2, true]);

    sim.crash('web');
    sim.restart('web');
    assert.deepEqual(await nextLife(), [[true, false, true], 4, true]);
  }));

test('openOnce returns one promise for equal options, until the node is closed', async (t) => {
  const data = makeFolder(t);
  const opening = openOnce({ data, shards: 1, log: () => {} });
  assert.equal(openOnce({ log: () => {}, shards: 1, data, zone: undefined }), opening);
  const node = await opening;
  assert.equal(openOnce({ data, shards: 1, log: () => {} }), opening);
  await assert.rejects(openOnce({ data, shards: 1, zone: 'other' }), { message: /is in use/ });

  node.close();
  const next = openOnce({ data, shards: 1, log: () => {} });
  assert.equal(openOnce({ data, shards: 1, log: () => {} }), next);
  assert.equal(await visit(await next), 1);
  assert.equal(openOnce({ data, shards: 1, log: () => {} }), next);
  await (await next).close();

  const last = await openOnce({ data, shards: 1, log: () => {} });
  assert.equal(await visit(last), 2);
  await last.close();
});

test('openOnce tries again after a failure, and rejects invalid options', async (t) => {
  const options = { data: makeFolder(t), shards: 1 };
  const other = await open(options);
  await assert.rejects(openOnce(options), { message: /is in use/ });
  await other.close();
  await (await openOnce(options)).close();
  await assert.rejects(openOnce(Object({ date: 'x' })), /options.date: unknown option/);
});

test('openOnce distinguishes secrets and transports', async () => {
  const transport = unusedTransport();
  const variants = [{ secret: 'ab'.repeat(8) }, { secret: 'cd'.repeat(8) }, { transport }];
  variants.push({ transport: unusedTransport() });
  const openAll = () => variants.map((it) => openOnce({ memory: true, shards: 1, ...it }));
  const nodes = await Promise.all([...openAll(), ...openAll()]);
  assert.equal(new Set(nodes).size, variants.length);
  await Promise.all(nodes.map((node) => node.close()));
});

test('a reloaded copy of the package gets the same node', async (t) => {
  const out = await runAlone(`
    const options = ${JSON.stringify(sharedOptions(t))};
    const first = libring.openOnce(options);
    for (const file in require.cache) delete require.cache[file];
    const reloaded = require(${INDEX});
    console.log(reloaded === libring, reloaded.openOnce({ ...options }) === first);
    (await first).close();
    const node = await reloaded.openOnce(options);
    console.log(node instanceof reloaded.RingNode, node.isHost);
    await node.close();`);
  assert.equal(out, 'false true\ntrue true\n');
});
