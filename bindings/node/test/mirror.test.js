// @ts-check
'use strict';

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { test } = require('node:test');
const { Worker } = require('node:worker_threads');
const { Mirror, open } = require('../index.js');
const { neighbours, openOne, openTwo, runAlone } = require('./nodes.js');

/** @typedef {import('../index.js').Change} Change */

const CLOSED = { name: 'RingError', code: 'RING_CLOSED', causeCode: 'RING_CAUSE_MIRROR_CLOSED' };
const TOO_LARGE = { code: 'RING_TOO_LARGE', causeCode: 'RING_CAUSE_MIRROR_TOO_LARGE' };
const INVALID = { name: 'TypeError', code: 'RING_INVALID' };
/** Gives a program the function `gc`. */
const WITH_GC = `require('node:v8').setFlagsFromString('--expose-gc');
  const gc = require('node:vm').runInNewContext('gc');`;

const toPlain = (/** @type {object | undefined} */ result) => result && { ...result };

/**
 * Sets the keys from `000` on.
 * @param {number} length
 * @param {string} value
 * @returns {Change[]}
 */
function putAll(length, value) {
  return Array.from({ length }, (_, n) => ({ type: 'put', key: `${n}`.padStart(3, '0'), value }));
}

/**
 * @param {Mirror} mirror
 * @param {object} error
 */
async function assertEnded(mirror, error) {
  assert.throws(() => mirror.get('key'), error);
  assert.throws(() => mirror.scan(), error);
  assert.throws(() => mirror.size, error);
  assert.throws(() => mirror.revision, error);
  assert.throws(() => mirror.staleness, error);
  await assert.rejects(mirror.refresh(), error);
  await assert.rejects(mirror.changed(), error);
}

test('a mirror returns what its partition returns', async (t) => {
  const { member, client } = await openTwo(t);
  const values = member.partition('values');
  const lengths = [0, 1, 96, 97, 1024, 1025, 100_000, 2];
  for (const length of lengths) await values.put(`ä${length}`, Buffer.alloc(length, `${length}`));
  const revision = await values.put(Buffer.from([0, 255]), '{"a":1}');

  for (const node of [member, client]) {
    const mirror = await node.partition('values').mirror();
    assert.ok(mirror instanceof Mirror);
    // Each result is a copy, which later gets leave alone.
    const keys = [...lengths.map((length) => `ä${length}`), 'absent'];
    assert.deepEqual(keys.map(mirror.get, mirror).map(toPlain), await values.getMany(keys));
    const found = mirror.get(new Uint8Array([0, 255]));
    assert.deepEqual([found?.text(), found?.json()], ['{"a":1}', { a: 1 }]);
    assert.deepEqual([...mirror].map(toPlain), await values.scan().toArray());
    assert.deepEqual([mirror.size, mirror.revision], [lengths.length + 1, revision]);
  }
});

test('a scan selects among the mirrored keys', async (t) => {
  const many = (await openOne(t)).partition('many');
  await many.batch(putAll(300, '1'));
  const mirror = await many.mirror({ from: '100', to: '250' });
  const keysOf = (/** @type {import('../index.js').MirrorScanOptions} */ options) =>
    Array.from(mirror.scan(options), ({ key }) => String(key));
  assert.equal(keysOf({}).length, 150);
  assert.deepEqual(keysOf({ prefix: '12', reverse: true, limit: 2 }), ['129', '128']);
  assert.deepEqual(keysOf({ from: '050', to: '102' }), ['100', '101']);
  assert.throws(() => keysOf({ prefix: '0' }), { causeCode: 'RING_CAUSE_MIRROR_OUT_OF_RANGE' });
  assert.equal(mirror.scan().next().value?.json(), 1);

  const scan = mirror.scan();
  const [first] = scan; // destructuring ends the iterator, as `break` does
  assert.deepEqual([String(first.key), scan.toArray()], ['100', []]);
});

test('a scan sees one state, while the mirror changes and ends', async (t) => {
  const many = (await openOne(t)).partition('many');
  const revision = await many.batch(putAll(200, 'old'));
  const mirror = await many.mirror();
  const scan = mirror.scan();
  assert.equal(scan.next().value?.text(), 'old');

  await many.batch(putAll(300, 'new'));
  await mirror.refresh();
  assert.deepEqual([mirror.size, mirror.get('199')?.text()], [300, 'new']);
  mirror.close();
  const rest = scan.toArray().map((item) => item.text());
  assert.deepEqual([scan.revision, rest], [revision, Array(199).fill('old')]);
});

test("after `refresh`, a mirror has the program's own write", async (t) => {
  const counts = (await openTwo(t)).client.partition('counts');
  const mirror = await counts.mirror();
  for (let count = 1; count <= 30; count++) {
    await counts.put('count', String(count));
    await mirror.refresh();
    assert.equal(mirror.get('count')?.json(), count);
  }
  await counts.delete('count');
  await mirror.refresh();
  assert.equal(mirror.get('count'), undefined);
});

test('a mirror follows its partition while the event loop is blocked', async (t) => {
  const flags = (await openOne(t)).partition('flags');
  const mirror = await flags.mirror();
  const put = flags.put('flag', 'on');
  const deadline = performance.now() + 60_000;
  while (!mirror.get('flag')) assert.ok(performance.now() < deadline);
  await put;
});

test('`changed` misses no change, also after a timeout or an abort', async (t) => {
  const flags = (await openOne(t)).partition('flags');
  const mirror = await flags.mirror();
  const first = await flags.put('a', '1');
  await mirror.refresh();
  assert.equal(await mirror.changed(), first);
  assert.equal(await mirror.changed({ after: first - 1 }), first);

  const timedOut = await mirror.changed({ timeout: 10 }).catch((error) => error);
  assert.deepEqual([timedOut.code, timedOut.causeCode], ['RING_TIMEOUT', undefined]);
  const controller = new AbortController();
  const aborted = mirror.changed({ signal: controller.signal });
  controller.abort();
  await assert.rejects(aborted, { name: 'AbortError', code: 'RING_CANCELLED' });

  const waits = Promise.all([mirror.changed({ after: first }), mirror.changed()]);
  const second = await flags.put('a', '2');
  assert.deepEqual(await waits, [second, second]);
});

test('invalid arguments are refused, and leave a mirror working', async (t) => {
  /** @type {any} */
  const users = (await openOne(t)).partition('users');
  const wrong = [{ limit: 1 }, { reverse: true }, { maxBytes: -1 }, { maxStaleness: '1s' }];
  for (const options of [...wrong, { prefix: 'a', to: 'b' }])
    await assert.rejects(users.mirror(options), INVALID);
  await assert.rejects(users.mirror({ maxStaleness: 999 }), { code: 'RING_INVALID' });
  await assert.rejects(users.mirror({ signal: AbortSignal.abort() }), { name: 'AbortError' });

  const mirror = await users.mirror({ prefix: 'a', maxStaleness: Infinity });
  assert.throws(() => mirror.get(1), INVALID);
  assert.throws(() => mirror.scan({ local: true }), INVALID);
  assert.throws(() => mirror.scan({ limit: 0 }), INVALID);
  await assert.rejects(mirror.changed({ after: 'now' }), INVALID);
  assert.throws(() => mirror.get('bob'), {
    code: 'RING_INVALID',
    causeCode: 'RING_CAUSE_MIRROR_OUT_OF_RANGE',
    message: /^mirror of "users": outside the mirrored range/,
  });
  assert.equal(mirror.get('ada'), undefined);
});

test('a mirror that outgrows `maxBytes` ends', async (t) => {
  const files = (await openOne(t)).partition('files');
  const mirror = await files.mirror({ maxBytes: 1000 });
  const ended = assert.rejects(mirror.changed(), TOO_LARGE);
  await files.put('key', Buffer.alloc(1000));
  await ended;
  await assertEnded(mirror, TOO_LARGE);
  await assert.rejects(files.mirror({ maxBytes: 1000 }), TOO_LARGE);
});

test('a mirror ends when it is closed or disposed of, and when its node closes', async (t) => {
  const node = await openOne(t);
  const users = node.partition('users');
  /** @type {((mirror: Mirror) => unknown)[]} */
  const ends = [(it) => it.close(), (it) => it[Symbol.dispose](), () => node.close()];
  for (const end of ends) {
    const mirror = await users.mirror();
    const pending = assert.rejects(mirror.changed(), CLOSED);
    await end(mirror);
    await pending;
    await assertEnded(mirror, CLOSED);
    mirror.close();
  }
  await assert.rejects(users.mirror(), { code: 'RING_CLOSED' });
});

test('a mirror ends when another cluster replaces its own', async (t) => {
  const options = neighbours(t)('one');
  const member = await openOne(t, options);
  const client = await open({ client: true, join: options.listen, timeout: 60_000 });
  t.after(() => client.close());
  const mirror = await client.partition('users').mirror({ timeout: 2000 });
  const replaced = { code: 'RING_CLOSED', causeCode: 'RING_CAUSE_MIRROR_REPLACED' };
  const ended = assert.rejects(mirror.changed(), replaced);
  await member.close();
  await openOne(t, options);
  await ended;
  await assertEnded(mirror, replaced);
});

test('a mirror keeps the process alive until it ends', async () => {
  const ends = ['mirror.close()', 'node.close()', "users.put('key', Buffer.alloc(1000))"];
  for (const end of ends) {
    // The timer alone does not keep the process alive.
    const out = await runAlone(`
      const node = await open({ memory: true, shards: 1 });
      const users = node.partition('users');
      globalThis.mirror = await users.mirror({ maxBytes: 1000 });
      setTimeout(() => { console.log('alive'); ${end}; }, 200).unref();`);
    assert.equal(out, 'alive\n', end);
  }
});

test('garbage collection ends a mirror, unless a call is pending', async () => {
  const out = await runAlone(`${WITH_GC}
    const users = (await open({ memory: true, shards: 1 })).partition('users');
    await users.put('ada', 'countess');
    const scan = await users.mirror().then((mirror) => mirror.scan());
    await users.mirror().then((mirror) => mirror.scan().next());
    const [changed] = await users.mirror().then((mirror) => [mirror.changed()]);
    for (let round = 0; round < 3; round++) await new Promise((next) => setImmediate(next, gc()));
    const revision = await users.put('alan', 'logician');
    console.log((await changed) === revision, scan.toArray().length);
    // The process exits only once all three mirrors are collected.
    setInterval(gc, 10).unref();`);
  assert.equal(out, 'true 1\n');
});

test('a worker thread may end with an open mirror and an open scan', async () => {
  const program = `
    const { parentPort, workerData } = require('node:worker_threads');
    require(workerData).open({ memory: true, shards: 1 }).then(async (node) => {
      const mirror = await node.partition('users').mirror();
      globalThis.kept = [mirror, mirror.scan(), mirror.changed()];
      parentPort.postMessage(mirror.size);
    });`;
  const worker = new Worker(program, { eval: true, workerData: require.resolve('../index.js') });
  assert.deepEqual(await once(worker, 'message'), [0]);
  assert.equal(await worker.terminate(), 1);
});
