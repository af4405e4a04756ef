// @ts-check
'use strict';
// Results that are lazy, unfinished, or not representable as JSON.

const assert = require('node:assert/strict');
const { execFileSync } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const net = require('node:net');
const path = require('node:path');
const { PassThrough, Readable, Writable } = require('node:stream');
const { test } = require('node:test');
const { setImmediate: turn } = require('node:timers/promises');
const { LINUX, makeFolder, openOne, warnings } = require('./nodes.js');

/** @typedef {import('../index.js').RingNode} RingNode */

/** @param {RingNode} node @param {string} topic */
async function texts(node, topic) {
  return (await node.topic(topic).range().toArray()).map((log) => log.text());
}

/**
 * Runs a handler once, on the only record of the topic `in`.
 * @param {RingNode} node
 * @param {string} name
 * @param {any} handler
 * @param {{ to?: string, reclaimTimeout?: number }} [options]
 * @returns {Promise<string>} 'acked', or the failure
 */
async function runOnce(node, name, handler, options) {
  let outcome = 'acked';
  const onError = (/** @type {unknown} */ error) => (outcome = String(error));
  const all = { from: 'in', maxReclaims: 1, onError, ...options };
  const processor = await node.processor(name, all, handler);
  await node.waitForProcs(name).catch((error) => assert.equal(error.code, 'RING_DISABLED'));
  await processor.stop();
  assert.equal((await processor.procs[0].inspect()).lag, outcome === 'acked' ? 0 : 1, name);
  return outcome;
}

/** Each function returns first, and only later calls `step` for 'a' and 'b'. */
const LAZY = {
  asyncGenerator: async function* (/** @type {Function} */ step) {
    for (const item of 'ab') yield await step(item);
  },
  generator: function* (/** @type {Function} */ step) {
    for (const item of 'ab') yield step(item);
  },
  /** @param {Function} step */
  wrapped: async (step) => LAZY.generator(step),
  /** @param {Function} step */
  promises: (step) => ['a', 'b'].map((item) => step(item)),
  /** @param {Function} step */
  stream: (step) => Readable.from(['a', 'b']).map((item) => step(item)),
};

test('lazy results become the output, and their failure fails the run', async (t) => {
  const node = await openOne(t);
  warnings(t);
  await node.topic('in').commit('x');
  const fails = () => turn().then(() => Promise.reject(new Error('late')));
  for (const [name, lazy] of Object.entries(LAZY)) {
    assert.equal(await runOnce(node, name, () => lazy(turn), { to: name }), 'acked');
    assert.deepEqual(await texts(node, name), ['a', 'b']);
    assert.equal(await runOnce(node, `${name}1`, () => lazy(fails), { to: name }), 'Error: late');
    assert.equal(await runOnce(node, `${name}2`, () => lazy(fails)), 'Error: late');
  }
  function* reuses() {
    const buffer = Buffer.alloc(1);
    for (const item of 'ab') yield buffer.fill(item);
  }
  await runOnce(node, 'reuses', reuses, { to: 'reused' });
  assert.deepEqual(await texts(node, 'reused'), ['a', 'b']);
});

test('a processor without output waits for a pipe, and ignores finished values', async (t) => {
  const node = await openOne(t);
  warnings(t);
  await node.topic('in').commit('x');
  const broken = () =>
    new Writable({ write: (_, _encoding, done) => setImmediate(done, new Error('late')) });
  assert.equal(await runOnce(node, 'a', () => Readable.from('a').pipe(broken())), 'Error: late');
  const logger = new PassThrough();
  const finished = [
    () => new Set().add(1),
    () => logger,
    () => Readable.from('a').pipe(logger, { end: false }),
    () => Readable.from([Buffer.alloc(1 << 20)]).pipe(new PassThrough()),
  ];
  for (const [i, handler] of finished.entries())
    assert.equal(await runOnce(node, `b${i}`, handler), 'acked');
  const bytes = () => Readable.from('a', { objectMode: false });
  assert.match(await runOnce(node, 'c', bytes, { to: 'out' }), /TypeError: body: .*Readable/);
});

test('a generator runs on a worker thread, too', async (t) => {
  const node = await openOne(t);
  await node.topic('in').commit('x');
  const file = path.join(makeFolder(t), 'handler.mjs');
  fs.writeFileSync(file, 'export default async function* ({ logs }) { yield* logs; yield 1; }');
  assert.equal(await runOnce(node, 'p', file, { to: 'out' }), 'acked');
  assert.deepEqual(await texts(node, 'out'), ['x', '1']);
});

test('the children of a worker end with its run', { ...LINUX, timeout: 60_000 }, async (t) => {
  const folder = makeFolder(t);
  const server = net.createServer().listen(`${folder}/socket`);
  t.after(() => server.close());
  // This grandchild of the worker runs until it is killed or the server closes its connection.
  fs.writeFileSync(`${folder}/child.js`, `require('net').connect('${folder}/socket').resume();`);
  const command = JSON.stringify(`"${process.execPath}" ${folder}/child.js; true`);
  for (const call of ['execSync', 'exec']) {
    const node = await openOne(t);
    await node.topic('in').commit('x');
    const source = `import { ${call} } from 'node:child_process';
      export default () => new Promise(() => ${call}(${command}));`;
    fs.writeFileSync(`${folder}/${call}.mjs`, source);
    const connected = once(server, 'connection');
    await node.processor('p', { from: 'in', reclaimTimeout: Infinity }, `${folder}/${call}.mjs`);
    const [socket] = await connected;
    t.after(() => socket.destroy());
    await Promise.all([once(socket.resume(), 'close'), node.close()]);
  }
});

test('a body whose content JSON would drop is rejected by every call', async (t) => {
  const node = await openOne(t);
  const topic = node.topic('t');
  const values = [
    ...[new Set([1]), new Map([[1, 2]]), new WeakMap(), new Error('x'), new Blob(['x']), /x/],
    ...[Promise.resolve(), { then() {} }, [1].values(), new Writable(), new URLSearchParams('a=1')],
  ];
  const inner = [...values, Readable.from('x'), new ArrayBuffer(1)];
  const nested = inner.map((a) => ({ list: [{ a }] }));
  /** @type {any} */
  let body;
  node.handle('get', () => ({ body }));
  for (body of [...values, ...nested, NaN]) {
    const message = nested.includes(body) ? /^body\.list\[0\]\.a: / : /^body: /;
    const calls = [
      () => topic.commit(body),
      () => topic.commitAll([body]),
      () => node.commit({ topic: 't', body }),
      () => node.transact((transaction) => transaction.append('t', body)),
      () => node.request('key', 'get', body),
      () => node.fire('key', 'get', body),
    ];
    for (const call of calls) await assert.rejects(call, { name: 'TypeError', message });
    if (!Number.isNaN(body)) await assert.rejects(node.request('key', 'get'), /JSON would lose/);
  }
  class Bag {
    items = [1];
    *[Symbol.iterator]() {}
  }
  const own = Object.assign(new Set(), { toJSON: () => 'own' });
  const plain = { at: new Date(0), bag: new Bag(), own, none: undefined, bytes: Buffer.of(1) };
  await topic.commit(plain);
  assert.deepEqual(await texts(node, 't'), [JSON.stringify(plain)]);
});

test('a request handler may be a generator, or return its pipe', async (t) => {
  const node = await openOne(t);
  node.handle('chunks', function* (request) {
    yield* [request.body, 'b'];
  });
  node.handle('pipe', (_, response) => Readable.from('ab').pipe(response));
  node.handle('echo', async (request) => request.text());
  assert.equal(await (await node.request('key', 'chunks', 'a')).text(), 'ab');
  assert.equal(await (await node.request('key', 'pipe')).text(), 'ab');
  assert.equal(await (await node.request('key', 'echo', LAZY.generator(String))).text(), 'ab');
});

test('a transaction waits for the work that it returns, or refuses it', async (t) => {
  /** @type {any} */
  const node = await openOne(t);
  await node.transact((/** @type {any} */ transaction) =>
    [['a'], ['b']].map((keys) =>
      keys.map((key) => turn().then(() => transaction.put('p', key, 'v'))),
    ),
  );
  const lazy = (/** @type {any} */ transaction) => {
    transaction.put('p', 'c', 'v');
    return LAZY.generator(String);
  };
  for (const work of [function* () {}, async function* () {}, lazy])
    await assert.rejects(node.transact(work), /^TypeError: work: .*a generator/);
  assert.equal((await node.partition('p').info()).keys, 2);
});

test('a lease lasts until the work that is returned under it has ended', async (t) => {
  const node = await openOne(t);
  const lock = node.lock('door');
  /** @type {boolean[]} */
  const held = [];
  // A release that was submitted earlier is applied before this write.
  const step = async () => {
    await turn();
    await node.partition('p').put('k', 'v');
    held.push((await lock.read())?.holders.length === 1);
  };
  const sink = () => new Writable({ write: (_, _encoding, done) => step().then(() => done()) });
  const works = [
    () => LAZY.promises(step),
    () => [[step()], turn().then(() => [step()])],
    () => Readable.from(['a', 'b']).pipe(sink()),
  ];
  for (const work of works) {
    await lock.run(/** @type {() => unknown} */ (work));
    assert.deepEqual(held.splice(0), [true, true]);
  }
  const failing = lock.run(() => [Promise.reject(new Error('early')), step()]);
  await assert.rejects(failing, /early/);
  assert.deepEqual(held.splice(0), [true]);

  const lease = await lock.acquire();
  const slow = lease.run(step);
  await Promise.all([lease.run(() => {}), lease[Symbol.asyncDispose](), slow]);
  assert.deepEqual([held.splice(0), lease.isHeld], [[true], false]);

  for (const work of [LAZY.generator, LAZY.asyncGenerator, () => LAZY.asyncGenerator(step)])
    await assert.rejects(lock.run(/** @type {any} */ (work)), /^TypeError: work: .*a generator/);
  assert.ok(await lock.tryAcquire());
});

test('a lease that is reported as lost is released only after its work', async (t) => {
  const lock = (await openOne(t)).lock('door');
  const lease = await lock.acquire();
  let finish = () => {};
  const running = lease.run(() => new Promise((resolve) => (finish = () => resolve(undefined))));
  Object(lease).lose();
  await assert.rejects(running, { code: 'RING_NOT_HELD' });
  assert.equal(await lock.tryAcquire(), undefined);
  finish();
  await lock.acquire();
});

test('garbage collection releases no lease', () => {
  const program = `(async () => {
    const node = await require(${JSON.stringify(require.resolve('../index.js'))})
      .open({ memory: true });
    await node.lock('door').tryAcquire();
    for (let round = 0; round < 3; round++) await new Promise(setImmediate).then(gc);
    console.log(await node.lock('door').tryAcquire());
  })()`;
  const output = execFileSync(process.execPath, ['--expose-gc', '-e', program]);
  assert.equal(String(output), 'undefined\n');
});
