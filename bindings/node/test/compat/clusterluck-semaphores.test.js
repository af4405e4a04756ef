// @ts-check
'use strict';
// Semaphores and locks of libring/clusterluck.

const assert = require('node:assert/strict');
const { once } = require('node:events');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { describe, test } = require('node:test');
const cl = require('../../compat/clusterluck/index.js');
const { save } = require('../../compat/clusterluck/carry.js');
const { Holds } = require('../../compat/clusterluck/holds.js');
const { keepLongHolds } = require('../../compat/clusterluck/long-holds.js');
const { LONG, storeOf } = require('../../compat/clusterluck/store.js');
const { open } = require('../../index.js');
const { openOne } = require('../nodes.js');
const { reservePort } = require('../reserve-port.js');
const { HOUR, formed, meet, outcome, start, startRing } = require('./clusterluck-nodes.js');
const { until } = require('./processes.js');

/** @typedef {import('./clusterluck-nodes.js').Started} Started */

const MISSING = { message: "Semaphore 'jobs' does not exist.", code: 'RING_NOT_FOUND' };
const NO_READER = { message: 'Failed to acquire rlock, retry count exhausted.' };
const NO_WRITER = { message: 'Failed to acquire wlock, retry count exhausted.' };

/**
 * Resolves when exactly `count` calls are waiting for the ring's semaphores and locks.
 * @param {Started} node
 * @param {number} count
 */
async function queued({ self }, count) {
  const client = await open({ client: true, cluster: 'ring', join: `127.0.0.1:${self.port()}` });
  const waiting = async () => (await client.contended()).reduce((sum, one) => sum + one.waiting, 0);
  await until('the waiters', async () => (await waiting()) === count).finally(() => client.close());
}

describe('jobs', () => {
  test('parseJob returns the job, or an error that names the bad fields', () => {
    const job = { id: 'jobs', holder: 'me', timeout: 1, n: 1 };
    /** @type {[typeof cl.DSMServer | typeof cl.DLMServer, string, string[]][]} */
    const commands = [
      [cl.DSMServer, 'create', ['id', 'n']],
      [cl.DSMServer, 'read', ['id']],
      [cl.DSMServer, 'destroy', ['id']],
      [cl.DSMServer, 'post', ['id', 'holder', 'timeout']],
      [cl.DSMServer, 'close', ['id', 'holder']],
      [cl.DLMServer, 'wlock', ['id', 'holder', 'timeout']],
      [cl.DLMServer, 'runlock', ['id', 'holder']],
    ];
    for (const [type, command, fails] of commands) {
      assert.equal(type.parseJob(job, command), job);
      const error = type.parseJob({ id: 1, n: 0, timeout: -1 }, command);
      assert.ok(error instanceof Error);
      assert.deepEqual(
        [error.message, Object.keys(error.fails ?? {})],
        [`Malformed job for command '${command}'.`, fails],
      );
    }
    assert.match(`${cl.DSMServer.parseJob(null, 'read')}`, /: Malformed job; must be an object\.$/);
    const unknown = cl.DSMServer.parseJob(job, 'toString');
    assert.equal(String(unknown), "Error: Malformed job; unrecognized command 'toString'");
  });

  test('decodeJob and decodeSingleton check a job, and never throw', () => {
    const dsm = cl.createDSM(cl.createCluster('a'));
    const good = { event: 'create', data: { id: 'jobs', n: 1 } };
    assert.deepEqual(dsm.decodeJob(Buffer.from(JSON.stringify(good))), good);
    assert.deepEqual(dsm.decodeSingleton(good), good);
    for (const bad of [null, 1, {}, { event: 'create', data: { id: 'jobs' } }, { event: 'x' }]) {
      assert.ok(dsm.decodeSingleton(bad) instanceof Error);
      assert.ok(dsm.decodeJob(Buffer.from(JSON.stringify(bad))) instanceof Error);
    }
    for (const text of ['', '{']) assert.ok(dsm.decodeJob(Buffer.from(text)) instanceof Error);
  });

  test('calculateWaitTime is random between its bounds', () => {
    const times = Array.from({ length: 100 }, () => cl.DSMServer.calculateWaitTime(10, 20));
    assert.ok(times.every((time) => time >= 10 && time <= 20) && new Set(times).size > 1);
  });

  test('disk needs a path', () => {
    const message = "Missing 'path' option in options object.";
    assert.throws(() => cl.createDSM(cl.createCluster('a'), { disk: true }), { message });
  });
});

describe('semaphores and locks', { concurrency: 4 }, () => {
  test('create, read, post, close and destroy work from any node', async (t) => {
    const [a, b] = await startRing(t, 'ab');
    for (const call of [b.read('jobs'), b.post('jobs', 'ada'), b.close('jobs', 'ada')])
      await assert.rejects(
        call,
        (error) => error instanceof Error && error.message === MISSING.message,
      );
    await Promise.all([b.destroy('jobs'), b.create('jobs', 2)]);
    await a.create('jobs', 2);
    const message = "Semaphore 'jobs' already exist with n equal to 2.";
    await assert.rejects(a.create('jobs', 3), { message, code: 'RING_CONFLICT' });

    await Promise.all([a.post('jobs', 'ada'), b.post('jobs', 'bob')]);
    await b.post('jobs', 'ada', 0);
    assert.deepEqual(await a.read('jobs'), { n: 2, active: 2 });
    const full = {
      message: 'Failed to grab semaphore jobs with holder eve.',
      outcomeUnknown: false,
    };
    await assert.rejects(a.post('jobs', 'eve', 0), full);
    const began = performance.now();
    await assert.rejects(a.post('jobs', 'eve', 4), full);
    assert.ok(performance.now() - began >= 4 * 55);

    const waiting = a.post('jobs', 'eve');
    await b.close('jobs', 'absent');
    await b.close('jobs', 'ada');
    await waiting;

    const refused = assert.rejects(a.post('jobs', 'ada'), MISSING);
    await queued(a, 1);
    await Promise.all([b.destroy('jobs'), refused]);
    await assert.rejects(a.read('jobs'), MISSING);
    await a.create('jobs', 1);
    assert.deepEqual(await b.read('jobs'), { n: 1, active: 0 });
  });

  test('calls on one id take effect in the order in which they are made', async (t) => {
    const a = await start(t, 'a');
    a.dsm.create('jobs', 1).post('jobs', 'ada', HOUR);
    const held = a.read('jobs');
    a.dsm.closeAsync('jobs', 'ada');
    const [free, posted] = [a.read('jobs'), a.post('jobs', 'bob', 0)];
    a.dsm.destroy('jobs').create('jobs', 5);
    assert.deepEqual(await Promise.all([held, free, posted, a.read('jobs')]), [
      { n: 1, active: 1 },
      { n: 1, active: 0 },
      undefined,
      { n: 5, active: 0 },
    ]);
  });

  test('calls wait for a kernel that starts later than their default timeout', async (t) => {
    const node = cl.createCluster('a', '127.0.0.1', 0, { ring: { shards: 1, timeout: 1 } });
    t.after(() => once(node.stop(), 'stop'));
    const dsm = cl.createDSM(node).start('dsm').create('jobs', 1);
    const posted = outcome((done) => dsm.post('jobs', 'ada', HOUR, done));
    node.start(undefined, 'ring', undefined, { ring: { timeout: 30_000 } });
    await posted;
  });

  test('a holder expires without renewal, however short or long its time', async (t) => {
    const a = await start(t, 'a');
    await a.create('jobs', 3);
    await a.post('jobs', 'long', 0, 2 ** 31);
    await a.post('jobs', 'endless', 0, Infinity);
    await a.post('jobs', 'short', undefined, 1);
    await a.post('jobs', 'next');
    await assert.rejects(a.post('jobs', 'short', 0), /Failed to grab/);
  });

  test('bad input gets an error, and closeAsync on a missing semaphore is logged', async (t) => {
    const a = await start(t, 'a');
    const positive = 'must be a positive number';
    await assert.rejects(a.create('jobs', 0), { code: 'RING_INVALID', fails: { n: positive } });
    await assert.rejects(a.create('jobs', 1.5), { code: 'RING_INVALID' });
    await assert.rejects(a.post('jobs', 'me', 0, 0), { fails: { timeout: positive } });
    await assert.rejects(a.wlock('door', 'me', 0, NaN), { fails: { timeout: positive } });
    a.dsm.closeAsync('jobs', 'me');
    assert.match(
      await until('the warning', () => a.warnings[0]),
      /close failed: .* does not exist/,
    );
  });

  test('a server emits the valid jobs of its own calls', async (t) => {
    const a = await start(t, 'a');
    /** @type {unknown[]} */
    const seen = [];
    for (const event of ['create', 'close'])
      a.dsm.on(event, (...args) => seen.push([event, ...args]));
    a.dlm.on('wlock', (...args) => seen.push(['wlock', ...args]));
    await assert.rejects(a.create('jobs', 0));
    await Promise.all([a.create('jobs', 1), a.close('jobs', 'me'), a.wlock('door', 'me', 0, 500)]);
    const from = { tag: null, node: a.self };
    assert.deepEqual(seen, [
      ['create', { id: 'jobs', n: 1 }, from],
      ['close', { id: 'jobs', holder: 'me' }, from],
      ['wlock', { id: 'door', holder: 'me', timeout: 500 }, from],
    ]);
  });

  test('ids and holders may be any strings, and are scoped by server name', async (t) => {
    const a = await start(t, 'a');
    const long = 'x'.repeat(1000);
    const names = ['', '__proto__', '{a}', 'a\nb', '\ud800', '\ud801', `${long}1`, `${long}2`];
    await Promise.all(names.map((name, at) => a.create(name, at + 1)));
    await a.create('jobs', 100);
    await Promise.all(names.map((name) => a.post('jobs', name, 0)));
    assert.equal((await a.read('jobs')).active, names.length);
    const other = cl.createDSM(a.node).start('other');
    await assert.rejects(
      outcome((done) => other.read('jobs', done)),
      MISSING,
    );
  });

  test('stop waits until no call is under way', async (t) => {
    const a = await start(t, 'a');
    await a.create('jobs', 1);
    assert.ok(a.dsm.idle());
    /** @type {string[]} */
    const events = [];
    a.dsm.post('jobs', 'me', HOUR, () => events.push('posted'));
    assert.ok(!a.dsm.idle());
    a.dsm.stop().on('stop', () => events.push('stop'));
    await once(a.dsm, 'stop');
    assert.deepEqual(events, ['posted', 'stop']);
    a.dsm.start('dsm');
    const waiting = assert.rejects(a.post('jobs', 'you'), { code: 'RING_CLOSED' });
    await queued(a, 1);
    await Promise.all([a.stop(), waiting]);
  });

  test('a lock has readers or one writer', async (t) => {
    const [a, b] = await startRing(t, 'ab');
    assert.deepEqual(await a.rlock('door', 'ada'), a.gossip.range('door', 3));
    await Promise.all([b.rlock('door', 'bob', 0), b.rlock('door', 'ada', 0)]);
    await a.wunlock('door', 'ada');
    await b.runlock('door', 'bob');
    await assert.rejects(b.wlock('door', 'eve', 1), NO_WRITER);
    await assert.rejects(b.wlock('door', 'ada', 0), NO_WRITER);
    b.dlm.runlockAsync('door', 'ada');
    await b.wlock('door', 'eve', 0);

    await a.wlock('door', 'eve', 0);
    await Promise.all([a.runlock('door', 'eve'), a.wunlock('door', 'stranger')]);
    await assert.rejects(a.rlock('door', 'ada', 0), NO_READER);
    const reader = a.rlock('door', 'ada', undefined, 100);
    b.dlm.wunlockAsync('door', 'eve');
    await reader;
    await b.wlock('door', 'after the reader has expired');
  });

  test('both sides of a meeting keep their semaphores, holders, locks and waiters', async (t) => {
    const sides = await Promise.all([start(t, 'a'), start(t, 'b')]);
    const holders = Array.from({ length: 300 }, (_, at) => `holder ${at}`);
    const waiters = await Promise.all(
      sides.map(async (side) => {
        const id = side.self.id();
        await Promise.all([side.create(`large ${id}`, 400), side.create(`one ${id}`, 1)]);
        await Promise.all(holders.map((holder) => side.post(`large ${id}`, holder)));
        await Promise.all([
          side.close(`large ${id}`, 'holder 290'),
          side.post(`one ${id}`, 'first'),
        ]);
        await Promise.all([side.wlock(`write ${id}`, 'w'), side.rlock(`read ${id}`, 'r')]);
        await side.wlock(`brief ${id}`, 'w', undefined, 2000);
        const waiting = Promise.all([
          side.post(`one ${id}`, 'next'),
          side.rlock(`write ${id}`, 'r'),
        ]);
        await queued(side, 2);
        return { waiting };
      }),
    );
    await meet(...sides);
    for (const [at, side] of sides.entries()) {
      const id = sides[1 - at].self.id();
      assert.deepEqual(await side.read(`large ${id}`), { n: 400, active: 299 });
      await side.close(`large ${id}`, 'holder 299');
      assert.equal((await side.read(`large ${id}`)).active, 298);
      await side.rlock(`read ${id}`, 'another', 0);
      await side.runlock(`read ${id}`, 'another');
      await assert.rejects(side.wlock(`read ${id}`, 'x', 0), NO_WRITER);
      await assert.rejects(side.rlock(`write ${id}`, 'x', 0), NO_READER);
      await side.post(`one ${id}`, 'first', 0);
      await Promise.all([side.close(`one ${id}`, 'first'), side.wunlock(`write ${id}`, 'w')]);
      await waiters[1 - at].waiting;
      await side.wlock(`brief ${id}`, 'after its time');
      assert.deepEqual(side.warnings, []);
    }
  });

  test('a meeting carries the state of a stopped node, and logs conflicts', async (t) => {
    const [[a, maker], [b, c]] = await Promise.all([startRing(t, 'am'), startRing(t, 'bc')]);
    const own = cl.createDSM(maker.node).start('only on the maker');
    await outcome((done) => own.create('jobs', 7, done));
    await Promise.all([maker.create('jobs', 2), b.create('jobs', 1)]);
    await Promise.all([maker.post('jobs', 'ada'), b.post('jobs', 'bob')]);
    await Promise.all([maker.wlock('door', 'ada'), b.wlock('door', 'bob')]);
    await maker.stop();
    await meet(a, b, c);
    const late = cl.createDSM(c.node).start('only on the maker');
    assert.deepEqual(await outcome((done) => late.read('jobs', done)), { n: 7, active: 0 });
    assert.deepEqual(await a.read('jobs'), { n: 1, active: 1 });
    assert.equal(a.warnings.length, 3);
    assert.match(a.warnings[0], /"jobs".* had n = 2, and has n = 1/);
    for (const id of ['jobs', 'door'])
      assert.ok(a.warnings.some((line) => line.match(`ada .*"${id}".* does not fit`)));
  });

  test('on disk, semaphores and holders survive a clean stop of the whole ring', async (t) => {
    const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));
    const obsolete = {
      name: 'x',
      writeThreshold: 1,
      autoSave: 1,
      fsyncInterval: 1,
      compress: true,
    };
    const dsm = { disk: true, path: folder, ...obsolete };
    const port = await reservePort();
    const [a, b] = await Promise.all([
      start(t, 'a', { port }),
      start(t, 'b', { dsm, port: port + 1 }),
    ]);
    t.after(() => fs.rmSync(folder, { recursive: true }));
    await a.create('jobs', 1);
    await a.post('jobs', 'ada');
    const waiting = a.post('jobs', 'bob');
    await outcome((done) => cl.createDLM(a.node, dsm).start().load(done));
    await meet(a, b);
    await Promise.all([b.close('jobs', 'ada'), waiting]);
    await Promise.all([a.stop(), b.stop()]);

    const again = await Promise.all(
      [a, b].map(({ self }) => start(t, self.id(), { dsm, port: self.port() })),
    );
    await formed(...again);
    assert.deepEqual(await again[1].read('jobs'), { n: 1, active: 1 });
    await again[0].post('jobs', 'bob', 0);
  });
});

test('a holder of more than 24 hours is renewed, and released at its end', async (t) => {
  const node = await openOne(t, { shards: 1 });
  const store = storeOf(node);
  const [hold, closed] = ['ada', 'bob'].map((holder) => ({ name: 'jobs', holder }));
  t.mock.timers.enable({ apis: ['setInterval', 'setTimeout', 'Date'] });
  // The catalog's TTLs follow the mocked time.
  const [put, ends] = [store.catalog.put.bind(store.catalog), new Map()];
  const now = Date.now;
  t.mock.method(store.catalog, 'put', (/** @type {Parameters<typeof put>} */ ...args) => {
    ends.set(String(args[0]), now() + (args[2]?.ttl ?? Infinity));
    return put(...args);
  });
  t.mock.method(store.catalog, 'ttl', async (/** @type {unknown} */ key) => ({
    left: ends.get(String(key)) - now(),
  }));
  await store.create('jobs', 2);
  await Promise.all([store.acquire(hold, 30 * HOUR), store.acquire(closed, 30 * HOUR)]);
  await store.release(closed);
  const sweep = 5 * 60 * 1000;
  t.mock.timers.tick(30 * HOUR - sweep - 1000);
  /** @type {Promise<unknown>[]} */
  const calls = [];
  const use = (/** @type {Function} */ work) => calls[calls.push(work(node)) - 1];
  t.after(keepLongHolds(/** @type {any} */ ({ node, use, write: use, warn: assert.fail })));
  const renew = t.mock.method(store, 'renew');
  /** @param {number} time */
  const pass = async (time) => {
    t.mock.timers.tick(time);
    await Promise.all(calls.splice(0));
    return (await store.read('jobs'))?.active;
  };
  assert.equal(await pass(sweep), 1);
  assert.equal(renew.mock.callCount(), 2);
  assert.equal((await store.entries(LONG)).length, 1);
  // The timer for the original end time is already set. A repeated call postpones the end.
  await store.acquire(hold, sweep + 1000);
  assert.equal(await pass(1000), 1);
  assert.equal(await pass(sweep - 1000), 1);
  assert.equal(await pass(999), 1);
  assert.equal(await pass(1), 0);
});

test('the clock of a member does not end a long holder, or shorten it in a move', async (t) => {
  const node = await openOne(t, { shards: 1 });
  const store = storeOf(node);
  t.mock.timers.enable({ apis: ['setInterval', 'setTimeout', 'Date'], now: Date.now() });
  await store.create('jobs', 1);
  await store.acquire({ name: 'jobs', holder: 'ada' }, 30 * HOUR);
  t.mock.timers.tick(100 * HOUR);
  /** @type {Promise<unknown>[]} */
  const calls = [];
  const use = (/** @type {Function} */ work) => calls[calls.push(work(node)) - 1];
  t.after(keepLongHolds(/** @type {any} */ ({ node, use, write: use, warn: assert.fail })));
  for (const time of [5 * 60 * 1000, 1]) {
    t.mock.timers.tick(time);
    await Promise.all(calls);
  }
  assert.equal(calls.length, 1);
  assert.equal((await store.read('jobs'))?.active, 1);
  const { at, items } = await save(node, assert.fail);
  assert.equal(Math.round((items[0].holders[0].ends - at) / HOUR), 30);

  // Earlier releases have stored only a date.
  const key = `${LONG}jobs\nbob`;
  await store.catalog.put(key, '');
  assert.equal(await store.timeLeft({ key, ends: Date.now() + HOUR }), HOUR);
});

test('a lock whose lease ends while the catalog is written is not reported as held', async (t) => {
  const node = await openOne(t, { shards: 1 });
  const [slow, next] = ['slow', 'next'].map((holder) => ({ name: 'dlm door', holder }));
  t.mock.method(storeOf(node).catalog, 'put', async () => {
    await node.lock(next.name).acquireAs(next.holder, { wait: 30_000 });
    return 1;
  });
  const host = { timeout: 30_000, write: (/** @type {Function} */ work) => work(node) };
  const holds = new Holds(/** @type {any} */ (host));
  assert.equal(await holds.acquire(slow, { time: 1000, wait: 0, timeout: Infinity }), false);
});

test('a lock call waits for an earlier insert', async (t) => {
  const [a, b] = await Promise.all(['a', 'b'].map((id) => start(t, id, { ringID: t.name })));
  await a.wlock('door', 'ada');
  b.gossip.insert(a.self);
  await assert.rejects(b.wlock('door', 'bob', 0), { code: 'RING_TAKEN' });
});

test('a node loads before its start, and meets the ring in its flushPath', async (t) => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));
  const peer = await start(t, 'a', { ringID: t.name });
  await peer.wlock('door', 'ada');
  for (const life of ['first', 'second']) {
    const gossipOpts = { flushPath: path.join(folder, 'ring.json') };
    const node = cl.createCluster(life, '127.0.0.1', 0, { gossipOpts, ring: { shards: 1 } });
    const disk = life === 'second' ? { disk: true, path: folder } : {};
    const dlm = cl.createDLM(node, disk).start('dlm');
    await Promise.all([outcome((done) => node.load(done)), outcome((done) => dlm.load(done))]);
    await once(node.start(undefined, t.name), 'ready');
    if (life === 'first') node.gossip().meet(peer.self);
    const locked = outcome((done) => dlm.wlock('door', 'bob', HOUR, done, undefined, 0));
    await assert.rejects(locked, { code: 'RING_TAKEN' });
    await until('the file', () => fs.existsSync(gossipOpts.flushPath));
    await once(node.stop(), 'stop');
  }
  fs.rmSync(folder, { recursive: true });
});
