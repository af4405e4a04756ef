// @ts-check
'use strict';
// Today's modules and adapters beside those of 0.8.0, which come from the repository's history.

const assert = require('node:assert/strict');
const { spawnSync } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { after, describe, test } = require('node:test');
const { promisify } = require('node:util');
const { RECOVERY, join, openNode, serve, settle } = require('../adapters/socket-servers.js');
const { openOne } = require('../nodes.js');
const { until } = require('./processes.js');

const PACKAGE = path.resolve(__dirname, '../..');
const root = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));
after(() => fs.rmSync(root, { recursive: true }));

const archive = spawnSync('git', ['archive', '46f69e47', 'compat', 'adapters'], { cwd: PACKAGE });
const skip = archive.status !== 0 && 'the checkout lacks the commit of 0.8.0';
if (skip && process.env.RING_SKIPS)
  fs.appendFileSync(process.env.RING_SKIPS, `meetings with 0.8.0: ${skip}\n`);
spawnSync('tar', ['-x'], { cwd: root, input: archive.stdout });
const index = JSON.stringify(path.join(PACKAGE, 'index.js'));
fs.writeFileSync(path.join(root, 'index.js'), `module.exports = require(${index});`);
fs.symlinkSync(path.join(PACKAGE, 'lib'), path.join(root, 'lib'));

/** @type {(release: string, name: string, folder?: string) => any} */
const load = (release, name, folder = 'compat') =>
  require(path.join(release === 'old' ? root : PACKAGE, folder, name));
/** @type {(target: any, method: string, ...args: unknown[]) => Promise<any>} */
const call = (target, method, ...args) => promisify(target[method]).apply(target, args);

/** @type {(t: import('node:test').TestContext, release: string, id: string) => Promise<any>} */
async function startLocks(t, release, id) {
  const cl = load(release, 'clusterluck');
  const node = cl.createCluster(id, '127.0.0.1', 0, { ring: { shards: 2, logLevel: 'error' } });
  t.after(() => once(node.stop(), 'stop'));
  await once(node.start(undefined, t.name), 'ready');
  const server = cl.createDLM(node).start('locks');
  return {
    meet: (/** @type {any} */ other) => once(node.gossip().meet(other.self), 'idle'),
    self: node.kernel().self().toJSON(),
    size: () => node.gossip().ring().numberNodes(),
    lock: (/** @type {string} */ name, holder = id) =>
      new Promise((resolve) => server.wlock(name, holder, 600_000, resolve, undefined, 0)),
  };
}

describe('meetings with 0.8.0', { concurrency: 2, timeout: 120_000, skip }, () => {
  test('both releases give the cargo of a cluster the same id', async (t) => {
    const node = await require('../../index.js').open({ memory: true, shards: 1 });
    t.after(() => node.close());
    const save = (/** @type {string} */ release) =>
      new (load(release, 'shared/cargo.js').Carrier)(undefined, { save: () => 'data' }).save(node);
    assert.deepEqual(await save('new'), await save('old'));
  });

  for (const [first, second] of [
    ['old', 'new'],
    ['new', 'old'],
  ]) {
    test(`an upring node joins: ${second} to ${first}`, async (t) => {
      const options = { name: t.name, logLevel: 'silent', hashring: { joinTimeout: 30_000 } };
      const a = load(first, 'upring')(options);
      await once(a, 'up');
      const b = load(second, 'upring')({ ...options, base: [a.whoami()] });
      t.after(() => Promise.all([a, b].map((node) => call(node, 'close'))));
      await once(b, 'up');
      await until('both are peers', () => a.peers().length + b.peers().length === 2);
    });

    test(`a borough node hands its data over: ${first} to ${second}`, async (t) => {
      const upring = { hashring: { joinTimeout: 30_000 } };
      const options = { cluster: { name: t.name, upring }, ring: { shards: 2 } };
      const [a, b] = [first, second].map((release) => load(release, 'borough')(options));
      t.after(() => Promise.all([a, b].map((node) => call(node, 'stop'))));
      await Promise.all([call(a.partition('p'), 'put', 'key', 'kept'), call(b, 'start')]);
      await call(a, 'join', b.whoami());
      await call(a, 'stop');
      assert.equal(await call(b.partition('p'), 'get', 'key'), 'kept');
    });

    test(`a mixed ring moves with its locks, led by ${first}`, async (t) => {
      const releases = [first, second, first, second, second];
      const all = await Promise.all(releases.map((it, at) => startLocks(t, it, `n${at}`)));
      const [leader, follower, ...larger] = all;
      assert.deepEqual([await leader.lock('a'), await larger[0].lock('b')], [null, null]);
      await follower.meet(leader);
      for (const node of larger) await node.meet(larger[0]);
      await until('two rings', () => all.map((node) => node.size()).join() === '2,2,3,3,3');
      await leader.meet(larger[0]);
      await until('one ring', () => all.every((node) => node.size() === 5));
      for (const [node, name] of [
        [follower, 'b'],
        [larger[1], 'a'],
      ])
        assert.equal((await node.lock(name, 'late'))?.code, 'RING_TAKEN');
    });
  }
});

test('the stores of both releases share data, through a finalization', { skip }, async (t) => {
  const node = await openOne(t, { previousFormat: true });
  const hour = 3_600_000;
  const releases = ['old', 'new'].map((release) => {
    const [cache, sessions, limiter] = ['keyv', 'express-session', 'express-rate-limit'].map(
      (name) => new (load(release, name, 'adapters').RingStore)(node),
    );
    limiter.init({ windowMs: hour });
    return { cache, sessions, limiter };
  });
  let hits = 0;
  for (const format of [9, 11, 12]) {
    await node.finalizeUpgrade(format);
    for (const [writer, reader] of [releases, releases.toReversed()]) {
      const id = `id${hits}`;
      await writer.cache.set('page', id, hour);
      await writer.sessions.set(id, { user: 'ada' });
      await writer.limiter.increment(id);
      assert.equal(await reader.cache.get('page'), id);
      assert.deepEqual(await reader.sessions.get(id), { user: 'ada' });
      assert.equal((await reader.limiter.increment(id)).totalHits, 2);
      assert.equal((await reader.limiter.increment('ada')).totalHits, ++hits);
    }
  }
});

test('the old release can save a session that the new one has extended', { skip }, async (t) => {
  const node = await openOne(t);
  const hour = 3_600_000;
  const stores = ['new', 'old'].map(
    (release) => new (load(release, 'express-session', 'adapters').RingStore)(node),
  );
  const read = async (/** @type {any} */ store) =>
    store.createSession({ sessionID: 'id' }, await store.get('id'));
  // The clock passes the cookie's first date, and ends at the true time, which 0.8.0 needs.
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() - 2 * hour });
  const cookie = { originalMaxAge: hour, expires: new Date(Date.now() + hour) };
  await stores[0].set('id', { cookie });
  const partition = node.partition(`sess:${(node.slot('id') % 16).toString(16)}`);
  for (let count = 0; count < 4; count++) {
    t.mock.timers.tick(hour / 2);
    await partition.expire('id', { ttl: hour / 2 });
    await stores[0].touch('id', (await read(stores[0])).touch());
  }
  await stores[1].set('id', Object.assign(await read(stores[1]), { user: 'ada' }));
  assert.equal((await stores[0].get('id')).user, 'ada');
  assert.equal(Math.round(Number((await partition.ttl('id'))?.left) / 60_000), 60);
});

for (const [saver, restorer, isAdmitted, isRecovered] of /** @type {const} */ ([
  ['old', 'new', false, true],
  ['new', 'old', false, true],
  // 0.8.0 would replay the messages from before the admission.
  ['new', 'old', true, false],
])) {
  const subject = `a Socket.IO session${isAdmitted ? ' with a later room' : ''}`;
  test(`${subject} passes from the ${saver} to the ${restorer} release`, { skip }, async (t) => {
    const node = await openNode(t);
    const [a, b] = await Promise.all(
      [saver, restorer].map((release) => {
        const adapter = load(release, 'socket.io.js', 'adapters').createAdapter(node);
        return serve(t, node, { ...RECOVERY, adapter });
      }),
    );
    await Promise.all([a, b].map((io) => io.of('/').adapter.serverCount()));
    const client = await join(t, a);
    // No message is delivered without its offset.
    const now = performance.now();
    t.mock.method(performance, 'now', () => now);
    b.emit('message', 'first');
    await client.until('first');
    Object.assign(client.socket.io.engine.transport, { onData() {} });
    b.to('board').emit('message', 'confidential');
    await settle(b, a);
    if (isAdmitted) client.peer.join('board');
    b.emit('message', 'missed');
    await settle(b, a);
    await settle(a, b);
    await client.drop(client.peer);
    await a.close();
    assert.equal((await client.connect(b)).recovered, isRecovered);
    b.emit('message', 'last');
    const expected = isRecovered ? ['first', 'missed', 'last'] : ['first', 'last'];
    assert.deepEqual(await client.until('last'), expected);
  });
}
