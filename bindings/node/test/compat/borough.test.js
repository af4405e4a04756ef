// @ts-check
'use strict';
// libring/borough in one process.

const assert = require('node:assert/strict');
const { EventEmitter, once } = require('node:events');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { PassThrough, Readable } = require('node:stream');
const { describe, test } = require('node:test');
const { promisify } = require('node:util');
const Borough = require('../../compat/borough/index.js');
const { open, RingNode } = require('../../index.js');
const { settled, until } = require('./processes.js');
const { deafAddress, outcome, runNode } = require('./upring-nodes.js');

/** @typedef {import('node:test').TestContext} TestContext */

/**
 * Calls a method that takes a callback.
 * @param {object} target
 * @param {string} method
 * @param {unknown[]} args
 * @returns {Promise<any>}
 */
function call(target, method, ...args) {
  return promisify(Reflect.get(target, method)).apply(target, args);
}

/**
 * @param {TestContext} t
 * @param {Borough.Options} [options]
 */
function create(t, options) {
  const node = Borough({ ...options, ring: { shards: 2, ...options?.ring } });
  t.after(() => call(node, 'stop'));
  return node;
}

/**
 * @param {TestContext} t
 * @param {number} count
 * @param {Borough.Options} [options]
 */
async function boot(t, count, options) {
  /** @type {Borough.Instance[]} */
  const nodes = [];
  while (nodes.length < count) {
    const node = create(t, { base: nodes.slice(0, 1).map((one) => one.whoami()), ...options });
    await call(node, 'start');
    nodes.push(node);
  }
  return nodes;
}

/** @param {Borough.Iterator} iterator @returns {Promise<any[][]>} keys and values */
async function drain(iterator) {
  /** @type {unknown[][]} */
  const entries = [];
  for (;;) {
    const args = await outcome((done) => iterator.next(done));
    if (args.length === 0) return call(iterator, 'end').then(() => entries);
    assert.equal(args[0], null);
    entries.push(args.slice(1));
  }
}

/** @param {Borough.Partition} partition @param {string[]} keys each is its own value */
function fill(partition, keys) {
  return call(
    partition,
    'batch',
    keys.map((key) => ({ type: 'put', key, value: key })),
  );
}

describe('borough', { concurrency: 4 }, () => {
  test('the example reads what a stopped node has stored', async () => {
    assert.equal(await runNode('examples/borough.js'), 'ada: countess\n');
  });

  test('import works and loads no other module', async () => {
    const program = `
      import Borough from 'libring/borough';
      import { createRequire } from 'node:module';
      const files = Object.keys(createRequire(import.meta.url).cache).join();
      console.log(/compat.(?!borough|shared)/.test(files), new Borough() instanceof Borough);`;
    assert.equal(await runNode('--input-type=module', '-e', program), 'false true\n');
  });

  test('a node starts once, and a repeated or early stop is harmless', async (t) => {
    const node = create(t, { subnode: { retryMS: 1 }, cluster: { requestTimeoutMS: 1 } });
    assert.ok(node instanceof EventEmitter);
    const started = outcome((done) => node.start(done));
    assert.throws(() => node.start(), { message: 'already starting...' });
    assert.deepEqual(await started, [null]);
    assert.match(node.whoami(), /^127\.0\.0\.1:[1-9]\d*$/);
    await Promise.all([node, node, create(t)].map((one) => call(one, 'stop')));
    await assert.rejects(call(node.partition('p'), 'get', 'k'), { code: 'RING_CLOSED' });

    const hashring = { port: Number(node.whoami().split(':')[1]) };
    const [again] = await boot(t, 1, { cluster: { upring: { host: '127.0.0.1', hashring } } });
    assert.equal(again.whoami(), node.whoami());
  });

  test('a start fails with no base, a wrong cluster or no protection', async (t) => {
    const upring = { hashring: { joinTimeout: 50 } };
    const lost = create(t, { base: [await deafAddress(t)], cluster: { upring } });
    const [[error]] = await Promise.all([
      once(lost.start(), 'error'),
      assert.rejects(call(lost.partition('p'), 'put', 'k', 'v'), { name: 'JoinFailedError' }),
    ]);
    assert.equal(error.name, 'JoinFailedError');
    const [first] = await boot(t, 1);
    await assert.rejects(boot(t, 1, { base: first.whoami(), cluster: { name: 'other', upring } }));
    await assert.rejects(boot(t, 1, { address: { host: '0.0.0.0' } }), /RING_SECRET/);
  });

  test('a lone surrogate becomes U+FFFD, as in LevelDB', async (t) => {
    const partition = create(t).partition('\ud83d');
    await call(partition, 'put', '\ud83d', '\ud83d');
    assert.equal(await call(partition, 'get', '\ufffd'), '\ufffd');
  });

  test('any call starts the node, and values keep their types', async (t) => {
    const node = create(t);
    const partition = node.partition('p');
    const same = ['é', '', Buffer.of(255, 106), Buffer.alloc(0), { a: [1, null], b: { c: 'd' } }];
    const rich = { when: new Date(5), bytes: Buffer.of(1), none: undefined, nan: NaN };
    const pairs = [...[...same, rich].map((value) => [value, value]), [42, '42'], [undefined, '']];
    for (const [value, read] of pairs) {
      assert.deepEqual(await outcome((done) => partition.put('k', value, {}, done)), [null]);
      assert.deepEqual(await call(partition, 'get', 'k', {}), read);
    }
    await assert.rejects(call(partition, 'put', 'k', { f() {} }), /cannot be stored/);
    await call(node, 'start');

    await call(partition, 'put', 7, 'text');
    const native = await open({ client: true, cluster: 'borough', join: node.whoami() });
    const stored = await native
      .partition('p')
      .get('7')
      .finally(() => native.close());
    assert.equal(stored?.value.toString(), 'text');
  });

  test('a partition has the calls and errors of LevelDOWN', async (t) => {
    const node = create(t);
    const partition = node.partition('p');
    assert.equal(partition.name, 'p');
    await call(partition, 'open');
    await call(partition, 'close');
    const missing = { message: 'Key not found in database', notFound: true };
    await call(partition, 'put', 'k', 'v');
    await assert.rejects(call(node.partition('other'), 'get', 'k'), missing);
    await call(partition, 'del', 'k');
    await call(partition, 'del', 'k', {});
    await assert.rejects(call(partition, 'get', 'k'), missing);
    for (const [method, ...rest] of [['get'], ['put', 'v'], ['del']]) {
      const message = 'key cannot be `null` or `undefined`';
      await assert.rejects(call(partition, method, null, ...rest), { message });
      await assert.rejects(call(partition, method, '', ...rest), /key cannot be an empty String/);
    }
    const message = 'get() requires a callback argument';
    assert.throws(() => partition.get('k', Object(null)), { message });
    for (const name of ['', 'libring.meeting'])
      assert.throws(() => node.partition(name), { code: 'RING_INVALID' });
  });

  test('a batch is all or nothing, as an array and chained', async (t) => {
    const partition = create(t).partition('p');
    await fill(partition, ['a', 'b']);
    const put = { type: 'put', key: 'c', value: { n: 1 } };
    await assert.rejects(call(partition, 'batch', [put, { type: 'delete', key: 'a' }]), /'del'/);
    await assert.rejects(call(partition, 'batch', [put, { type: 'del' }]), /key cannot be/);
    await call(partition, 'batch', []);
    assert.equal((await drain(partition.iterator())).length, 2);
    await call(partition, 'batch', [put, { type: 'del', key: 'a' }], {});
    const chained = partition.batch().put('x', 1).clear().put('d', 2).del('b');
    await call(chained, 'write');
    assert.throws(() => chained.del('d'), /already called/);
    assert.deepEqual(await drain(partition.iterator()), [
      ['c', { n: 1 }],
      ['d', '2'],
    ]);
    await fill(
      partition,
      Array.from({ length: 5000 }, (_, number) => String(number)),
    );
  });

  test('an iterator keeps its bounds, and may end early', async (t) => {
    const partition = create(t).partition('p');
    await fill(partition, ['a', 'b', 'bb', 'c', 'd']);
    /** @type {[import('../../compat/borough/types.js').IteratorOptions, string][]} */
    const cases = [
      [{ limit: -1, lt: '' }, 'a b bb c d'],
      [{ gt: 'b', lt: 'd' }, 'bb c'],
      [{ gte: 'b', lte: 'c' }, 'b bb c'],
      [{ gt: 'a', lte: 'b', reverse: true }, 'b'],
      [{ reverse: true, limit: 2 }, 'd c'],
      [{ start: 'c', end: 'b', reverse: true }, 'c bb b'],
      [{ gt: 'c', lt: 'b' }, ''],
      [{ limit: 0 }, ''],
    ];
    for (const [options, keys] of cases) {
      const entries = await drain(partition.iterator(options));
      assert.equal(entries.map(([key]) => key).join(' '), keys, JSON.stringify(options));
    }
    assert.deepEqual(await drain(partition.iterator({ gt: 'c', keys: false })), [[undefined, 'd']]);
    assert.deepEqual(await drain(partition.iterator({ gt: 'c', values: false })), [
      ['d', undefined],
    ]);
    assert.equal(await call(partition, 'approximateSize', 'b', 'd'), 8);
    const early = partition.iterator();
    assert.equal(await call(early, 'next'), 'a');
    await call(early, 'end');
    await assert.rejects(call(early, 'next'), /after end/);
  });

  test('an iterator continues when the node that it reads from stops', async (t) => {
    const nodes = await boot(t, 3);
    const keys = Array.from({ length: 150 }, (_, number) => String(1000 + number));
    const value = 'v'.repeat(20_000);
    await call(
      nodes[0].partition('p'),
      'batch',
      keys.map((key) => ({ type: 'put', key, value })),
    );
    const info = await call(nodes[0].partition('p'), 'info');
    const [leader] = nodes.splice(
      nodes.findIndex((node) => node.whoami() === info.node),
      1,
    );
    const iterator = nodes[0].partition('p').iterator({ values: false });
    assert.equal(await call(iterator, 'next'), keys.shift());
    await call(leader, 'stop');
    assert.deepEqual(
      (await drain(iterator)).map(([key]) => key),
      keys,
    );
  });

  test('info and partitionPeers list redundancy + 1 replicas', async (t) => {
    const nodes = await boot(t, 3, { cluster: { redundancy: 1 } });
    const [node, partition] = [nodes[2], nodes[2].partition('p')];
    const long = (/** @type {string} */ id) => `/ip4/${id.replace(':', '/tcp/')}/p/p`;
    const [info, peers] = await until('two replicas that stay', async () => {
      const both = [await call(partition, 'info'), await call(node, 'partitionPeers', 'p')];
      const isSame = both[0].peers.join() === both[1].map((/** @type {any} */ p) => p.skiff).join();
      return isSame && both[0].subnode.peers[0].leader && both[1].length === 2 ? both : undefined;
    });
    const ids = nodes.map((one) => one.whoami()).filter((id) => info.peers.includes(long(id)));
    ids.sort((a, b) => Number(b === info.node) - Number(a === info.node));
    assert.deepEqual(
      peers,
      ids.map((address) => ({ address, skiff: long(address) })),
    );
    const listed = ids.map((id, place) => ({ id: long(id), leader: place === 0, connected: true }));
    assert.deepEqual(info.subnode, { source: long(ids[0]), peers: listed });
  });

  test('a request has a body and access to all partitions, and may carry streams', async (t) => {
    const nodes = await boot(t, 2);
    assert.equal((await call(nodes[1].partition('p'), 'info')).peers.length, 2);
    await assert.rejects(call(nodes[0], 'request', 'p', {}), { message: 'no request listener' });
    for (const node of nodes) {
      node.on(
        'request',
        /** @this {unknown} */ async function (request, reply) {
          const { body, partition, otherPartition } = request;
          assert.equal(this, node);
          if (body === 'fail') throw new Error('from the listener');
          await call(partition, 'put', 'k', partition.name);
          await call(partition('q'), 'put', 'k', body.value);
          const value = await call(otherPartition('q'), 'get', 'k');
          const out = body.streams.in.pipe(new PassThrough({ objectMode: true }));
          reply(null, { value, streams: { out } });
        },
      );
    }
    for (const [value, node] of nodes.entries()) {
      const streams = { in: Readable.from([{ a: 1 }, 2]) };
      const answer = await call(node, 'request', 'p', { value, streams });
      assert.deepEqual(
        [answer.value, await answer.streams.out.toArray()],
        [`${value}`, [{ a: 1 }, 2]],
      );
      assert.equal(await call(node.partition('p'), 'get', 'k'), 'p');
      await assert.rejects(call(node, 'request', 'p', 'fail'), { message: 'from the listener' });
    }
  });

  test('nodes stop one by one under requests, and no error reaches the caller', async (t) => {
    const [caller, ...others] = (await boot(t, 3)).reverse();
    for (const node of [caller, ...others])
      node.on('request', ({ body, partition }, reply) => partition.put(body, body, reply));
    const names = ['a', 'b', 'c', 'd'];
    let isStopping = true;
    const counts = names.map(async (name) => {
      let count = 0;
      while (isStopping) await call(caller, 'request', name, String(++count));
      return count;
    });
    for (const node of others) await call(node, 'stop');
    isStopping = false;
    for (const [place, count] of (await Promise.all(counts)).entries())
      assert.equal((await drain(caller.partition(names[place]).iterator())).length, count);
  });

  test('join moves the side without data, and fails if both hold data', async (t) => {
    const [full, empty, other] = await Promise.all(
      [1, 2, 3].map(async () => (await boot(t, 1))[0]),
    );
    await Promise.all(
      [full, other].map((node) => call(node.partition('p'), 'put', 'k', node.whoami())),
    );
    /** @param {Borough.Request} request @param {Borough.Reply} reply */
    const read = (request, reply) => request.partition.get('k', reply);
    full.on('request', read);
    const underWay = call(empty, 'request', 'p', null);
    await once(empty, 'request');
    empty.on('request', read);
    await call(full, 'join', [empty.whoami()]);
    assert.equal(await underWay, full.whoami());
    await assert.rejects(call(other, 'join', empty.whoami()), { code: 'RING_CONFLICT' });
    assert.equal(await call(other.partition('p'), 'get', 'k'), other.whoami());
  });

  test('location keeps data for the next node, unless db is memdown', async (t) => {
    const location = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));
    process.on('exit', () => fs.rmSync(location, { recursive: true }));
    const inMemory = create(t, { subnode: { skiff: { location, db: class MemDOWN {} } } });
    await call(inMemory.partition('p'), 'put', 'k', 'lost');
    assert.deepEqual(fs.readdirSync(location), []);
    const options = { subnode: { skiff: { location } } };
    const nodes = await boot(t, 2, options);
    await call(nodes[0].partition('p'), 'put', 'k', 'kept');
    for (const node of nodes) node.stop();
    const again = nodes.map(() => call(create(t, options).partition('p'), 'get', 'k'));
    assert.deepEqual(await Promise.all(again), ['kept', 'kept']);
  });

  test('without a majority, calls fail at their timeout', async (t) => {
    const location = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));
    process.on('exit', () => fs.rmSync(location, { recursive: true }));
    const [node, other] = await boot(t, 2, {
      subnode: { skiff: { location } },
      ring: { timeout: 2000, cluster: 'no-majority' },
    });
    const partition = node.on('request', () => {}).partition('p');
    const succeeds = (/** @type {Promise<any>} */ result) => result.catch(() => undefined);
    await until('two replicas', async () => (await succeeds(call(partition, 'info')))?.peers[1]);
    await settled({ port: Number(node.whoami().split(':')[1]) }, 'no-majority');
    await call(other, 'stop'); // a node on disk keeps its replicas
    const [error] = await Promise.all([
      until('the leader steps down', () => call(partition, 'info').then(() => undefined, Object)),
      assert.rejects(call(partition, 'put', 'k', 'v')),
      assert.rejects(call(node, 'request', 'p', {}), { code: 'RING_TIMEOUT' }),
    ]);
    assert.match(error.message, /no majority/);
  });

  test('an ignored option that protects data or membership is reported', async (t) => {
    const cluster = { upring: { hashring: { ringname: 'other', replicaPoints: 1 } } };
    /** @type {string[]} */
    const warned = [];
    const node = create(t, { cluster, subnode: { skiff: { db: function MemDOWN() {} } } });
    node.on('warning', ({ message }) => warned.push(message.split(' ')[0]));
    await new Promise(setImmediate);
    assert.deepEqual(warned, ['cluster.upring.hashring.ringname']);
  });

  test('a `db` other than memdown keeps its data on disk', async (t) => {
    const db = function LevelDOWN() {};
    assert.throws(() => create(t, { subnode: { skiff: { db } } }), /set subnode.skiff.location/);
    const location = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));
    const [first, second] = [1, 2].map(() => create(t, { subnode: { skiff: { db, location } } }));
    t.after(() => fs.rmSync(location, { recursive: true }));
    await call(first.partition('p'), 'put', 'k', 'v');
    await call(first, 'stop');
    assert.equal(await call(second.partition('p'), 'get', 'k'), 'v');
    await call(second, 'stop');
  });

  test("the node's warnings are emitted as `warning` events", async (t) => {
    const [node] = await boot(t, 1);
    const warned = once(node, 'warning');
    const stranger = open({
      client: true,
      cluster: 'other',
      join: node.whoami(),
      openTimeout: 2000,
    });
    await assert.rejects(stranger);
    assert.ok((await warned)[0] instanceof Error);
  });
});

test("start waits until the new node's replicas have caught up", async (t) => {
  const [first] = await boot(t, 1);
  const { mock } = t.mock.method(RingNode.prototype, 'readiness');
  mock.mockImplementationOnce(() => ({ ok: false, reason: 'catching_up', message: '' }));
  await call(create(t, { base: [first.whoami()] }), 'start');
  assert.deepEqual(mock.calls.at(-1)?.result, { ok: true });
});
