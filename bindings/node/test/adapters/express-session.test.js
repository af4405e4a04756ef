// @ts-check
'use strict';
// The store for express-session.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const session = require('express-session');
const { RingStore } = require('../../adapters/express-session.js');
const { Partition } = require('../../index.js');
const { openOne, warnings } = require('../nodes.js');
const { openFragile, serve } = require('./web.js');

/** @typedef {import('node:test').TestContext} TestContext */
/** @typedef {import('../../index.js').RingNode} RingNode */

const MINUTE = 60_000;
const CENTURY = 100 * 365 * 1440;

/** @param {number} minutes the time until it expires @returns {any} */
function lasting(minutes, user = 'ada') {
  return { cookie: { expires: new Date(Date.now() + minutes * MINUTE) }, user };
}

/** The stored form of a session. @param {RingNode} node @param {string} id */
async function stored(node, id) {
  const partition = node.partition(`sess:${(node.slot(id) % 16).toString(16)}`);
  const [found, lifetime] = await Promise.all([partition.get(id), partition.ttl(id)]);
  return { revision: found?.revision, minutes: lifetime && Math.round(lifetime.left / MINUTE) };
}

/** @param {TestContext} t @param {RingStore} store */
function serveSessions(t, store) {
  const options = { secret: 's', resave: false, saveUninitialized: false, rolling: true };
  return serve(t, session({ store, ...options, cookie: { maxAge: 60 * MINUTE } }), (req, res) => {
    if (req.path === '/login') Object(req.session).user = 'ada';
    if (req.path === '/logout') req.session.destroy(() => res.end());
    else res.send(Object(req.session).user ?? 'guest');
  });
}

/** @param {Response} response */
async function cookieOf(response) {
  await response.text(); // the session is stored before the response ends
  return String(response.headers.get('set-cookie')).split(';')[0];
}

test('two servers share a session, and a page view writes nothing', async (t) => {
  const node = await openOne(t);
  const store = new RingStore(node);
  const [a, b] = [await serveSessions(t, store), await serveSessions(t, new RingStore(node))];
  const cookie = await cookieOf(await a('/login'));
  const [id] = await store.ids();
  const before = await stored(node, id);
  assert.equal(before.minutes, 60);
  assert.equal(await (await b('/', cookie)).text(), 'ada');
  assert.deepEqual(await stored(node, id), before);
  await b('/logout', cookie);
  assert.equal(await (await a('/', cookie)).text(), 'guest');
});

test('a touch writes once a tenth of the lifetime has passed, and keeps the data', async (t) => {
  const node = await openOne(t);
  const store = new RingStore(node);
  for (const [left, expected] of [[92, 92], [89, 100], [200, 100]]) {
    await store.set('id', lasting(left));
    await store.touch('id', lasting(100, 'stale'));
    assert.equal((await stored(node, 'id')).minutes, expected);
    assert.equal(Object(await store.get('id')).user, 'ada');
  }
});

test('a late touch undoes neither a logout nor a change', async (t) => {
  const store = new RingStore(await openOne(t));
  const { get } = Partition.prototype;
  const rivals = [() => store.set('id', lasting(10, 'alan')), () => store.destroy('id')];
  const users = [];
  for (const rival of rivals) {
    await store.set('id', lasting(10));
    /** @this {Partition} @param {string} key */
    async function getBeforeRival(key) {
      const found = await get.call(this, key);
      await rival();
      return found;
    }
    t.mock.method(Partition.prototype, 'get', getBeforeRival, { times: 1 });
    await store.touch('id', lasting(100));
    users.push(Object(await store.get('id')).user);
  }
  assert.deepEqual(users, ['alan', undefined]);
  await store.touch('id', lasting(100));
  assert.equal(await store.get('id'), null);
});

/**
 * Loads a session as a request does, and returns it with a function that ends that request.
 * @param {RingStore} store
 */
async function load(store) {
  const loaded = store.createSession(Object({ sessionID: 'id' }), Object(await store.get('id')));
  return { loaded, end: () => store.touch('id', loaded.touch()) };
}

/** @param {number} minutes @returns {any} a session with half of this lifetime left */
function halfway(minutes) {
  const cookie = { path: '/', httpOnly: true, originalMaxAge: minutes * MINUTE };
  return { cookie: { ...cookie, ...lasting(minutes / 2).cookie } };
}

test('a touch does not undo a change of the cookie since its request began', async (t) => {
  const node = await openOne(t);
  const store = new RingStore(node);
  for (const [key, value, minutes] of /** @type {const} */ ([
    ['maxAge', 5 * MINUTE, 5],
    ['maxAge', 900 * MINUTE, 900],
    ['sameSite', 'strict', 50],
  ])) {
    await store.set('id', halfway(100));
    const [early, { loaded }] = [await load(store), await load(store)];
    Object.assign(loaded.cookie, { [key]: value });
    await store.set('id', loaded);
    const changed = await store.get('id');
    await early.end();
    assert.deepEqual(await store.get('id'), changed);
    assert.equal((await stored(node, 'id')).minutes, minutes);
  }
});

test("a touch stores its request's own cookie, also after another extension", async (t) => {
  const node = await openOne(t);
  const store = new RingStore(node);
  await store.set('id', halfway(100));
  const [view, stale, change] = [await load(store), await load(store), await load(store)];
  await view.end();
  assert.equal((await stored(node, 'id')).minutes, 100);
  change.loaded.cookie.maxAge = 5 * MINUTE;
  await change.end();
  await stale.end();
  assert.equal((await stored(node, 'id')).minutes, 5);
});

/**
 * Lets half of the lifetime of the session `id` pass, which is 100 minutes.
 * @param {RingNode} node
 */
async function age(node) {
  const partition = node.partition(`sess:${(node.slot('id') % 16).toString(16)}`);
  await partition.put('id', Object(await partition.get('id')).value, { ttl: 50 * MINUTE });
}

/** @param {any} session */
function minutesOf({ cookie }) {
  return Math.round((new Date(cookie.expires).getTime() - Date.now()) / MINUTE);
}

test('an extension sends only the expiry, once the upgrade is finalized', async (t) => {
  const node = await openOne(t, { previousFormat: true });
  const store = new RingStore(node);
  const { mock: expires } = t.mock.method(Partition.prototype, 'expire');
  const { mock: swaps } = t.mock.method(Partition.prototype, 'compareAndSet');
  for (const [format, calls] of [[9, [0, 3]], [11, [0, 3]], [12, [2, 1]]]) {
    await node.finalizeUpgrade(Number(format));
    await store.set('id', { ...halfway(100), user: 'ada' });
    for (const mock of [expires, swaps]) mock.resetCalls();
    for (const call of /** @type {const} */ (['touch', 'touch', 'set'])) {
      await age(node);
      const { loaded } = await load(store);
      assert.equal(minutesOf(loaded), 50);
      await store[call]('id', loaded.touch());
      assert.equal((await stored(node, 'id')).minutes, 100);
      assert.deepEqual([await store.get('id'), ...(await store.all())].map(minutesOf), [100, 100]);
    }
    assert.deepEqual([expires.callCount(), swaps.callCount()], calls);

    // A save before the end of a request keeps the date that the request has read.
    await store.set('id', Object.assign((await load(store)).loaded, { user: 'alan' }));
    assert.equal((await stored(node, 'id')).minutes, 100);
  }
});

test('a page view of an extended session reads its TTL once, and writes nothing', async (t) => {
  const node = await openOne(t);
  const store = new RingStore(node);
  await store.set('id', halfway(100));
  await (await load(store)).end();
  const before = await stored(node, 'id');
  const { mock } = t.mock.method(Partition.prototype, 'ttl');
  await (await load(store)).end();
  assert.equal(mock.callCount(), 1);
  assert.deepEqual(await stored(node, 'id'), before);
});

test('a cookie keeps its date with a `ttl` function or a serializer', async (t) => {
  const node = await openOne(t);
  const serializer = { parse: JSON.parse, stringify: JSON.stringify };
  for (const options of [{ ttl: () => 12_000 }, { serializer }]) {
    const store = new RingStore(node, options);
    await store.set('id', halfway(100));
    await age(node);
    const { loaded, end } = await load(store);
    await end();
    assert.equal((await store.get('id'))?.cookie.expires, loaded.cookie.expires?.toISOString());
  }
});

for (const previousFormat of [true, false]) {
  const time = previousFormat ? 'before' : 'after';
  test(`a new expiry does not apply to a later write, ${time} the finalization`, async (t) => {
    const node = await openOne(t, { previousFormat });
    const store = new RingStore(node, { ttl: 6000 });
    const { get } = Partition.prototype;
    const admin = () => store.set('id', lasting(5, 'admin'));
    for (const [rival, minutes] of /** @type {const} */ ([
      [async () => {}, 100],
      [admin, 5],
      [() => store.destroy('id'), undefined],
    ])) {
      await store.set('id', Object({ cookie: {} }));
      await age(node);
      /** @this {Partition} @param {string} key */
      async function getBeforeRival(key) {
        const found = await get.call(this, key);
        await rival();
        return found;
      }
      t.mock.method(Partition.prototype, 'get', getBeforeRival, { times: 1 });
      await store.touch('id', Object({ cookie: {} }));
      assert.equal((await stored(node, 'id')).minutes, minutes);
    }
  });
}

test('an unchanged save undoes neither a logout, a change nor a short expiry', async (t) => {
  const node = await openOne(t);
  /** @type {[(session: any) => unknown, string | undefined, number | undefined][]} */
  const rivals = [
    [(it) => Object.assign(it, { user: 'admin' }).touch(), 'admin', 100],
    [(it) => (it.cookie.maxAge = 5 * MINUTE), 'ada', 5],
    [(it) => (Object.assign(it, { user: 'admin' }).cookie.maxAge = 5 * MINUTE), 'admin', 5],
    [(it) => (it.cookie.maxAge = -1), undefined, undefined],
  ];
  for (const options of [{}, { disableTouch: true }, { disableTTL: true }]) {
    const store = new RingStore(node, options);
    for (const [change, user, minutes] of rivals) {
      await store.set('id', { ...halfway(100), user: 'ada' });
      const [poll, rival] = [await load(store), await load(store)];
      change(rival.loaded);
      await store.set('id', rival.loaded);
      await store.set('id', poll.loaded.touch());
      assert.equal(Object(await store.get('id')).user, user);
      const expected = minutes && options.disableTTL ? Infinity : minutes;
      assert.equal((await stored(node, 'id')).minutes, expected);
    }
  }
});

test('with `resave`, a slow request does not undo a logout', async (t) => {
  const store = new RingStore(await openOne(t));
  const options = { store, secret: 's', resave: true, saveUninitialized: false };
  const send = await serve(t, session(options), async (req, res) => {
    if (req.path === '/login') Object(req.session).user = 'ada';
    if (req.path === '/slow') await store.destroy(req.sessionID);
    res.send(Object(req.session).user ?? 'guest');
  });
  const cookie = await cookieOf(await send('/login'));
  const users = [];
  for (const path of ['/', '/slow', '/']) users.push(await (await send(path, cookie)).text());
  assert.deepEqual(users, ['ada', 'ada', 'guest']);
});

test('an unchanged save after its own end keeps a session that others have extended', async (t) => {
  const store = new RingStore(await openOne(t));
  await store.set('id', { ...halfway(100), user: 'ada' });
  const [stale, active] = [await load(store), await load(store)];
  await store.set('id', active.loaded.touch());
  const later = Date.now() + 101 * MINUTE;
  const clock = t.mock.method(Date, 'now', () => later);
  await store.set('id', stale.loaded);
  clock.mock.restore();
  assert.equal(Object(await store.get('id')).user, 'ada');
});

test('an unchanged save extends a session, and every change is stored', async (t) => {
  const node = await openOne(t);
  const store = new RingStore(node);
  await store.set('id', { ...halfway(100), user: 'ada' });
  const loaded = Object((await load(store)).loaded);
  await store.set('id', loaded.touch());
  assert.equal((await stored(node, 'id')).minutes, 100);

  // The second save has what was read, while the first is still in flight.
  const saves = ['alan', 'ada'].map((user) => store.set('id', Object.assign(loaded, { user })));
  await Promise.all(saves);
  assert.equal(Object(await store.get('id')).user, 'ada');

  t.mock.method(Partition.prototype, 'put', () => Promise.reject(Error('outage')), { times: 1 });
  await assert.rejects(store.set('id', Object.assign(loaded, { user: 'grace' })), /outage/);
  await store.set('id', loaded);
  assert.equal(Object(await store.get('id')).user, 'grace');
  loaded.cookie.priority = 'high';
  await store.set('id', loaded);
  assert.equal(Object(await store.get('id')).cookie.priority, 'high');
  await store.set('copy', loaded);
  assert.equal(Object(await store.get('copy')).user, 'grace');
});

test('a program cannot create two stores without a prefix', async (t) => {
  const node = await openOne(t);
  const promise = Promise.resolve(node);
  for (const source of [() => node, () => promise, () => ({ memory: true, name: 'sessions' })]) {
    new RingStore(source());
    new RingStore(source(), { prefix: 'sess:' });
    assert.throws(() => new RingStore(source(), { ttl: 60 }), /^TypeError: prefix: two stores/);
  }
  await new RingStore(node, { prefix: 'sess:' }).set('id', lasting(10));
  assert.deepEqual(await new RingStore(node).ids(), ['id']);
});

test('a touch gives the stored data to a `ttl` function', async (t) => {
  const node = await openOne(t);
  const store = new RingStore(node, { ttl: (it) => (Object(it).user === 'admin' ? 300 : 6000) });
  await store.set('id', lasting(10, 'admin'));
  await store.touch('id', lasting(10));
  assert.equal((await stored(node, 'id')).minutes, 5);
});

test('a touch does not rewrite a session with a far expiry', async (t) => {
  const node = await openOne(t);
  const store = new RingStore(node);
  await store.set('id', lasting(80 * CENTURY));
  const before = await stored(node, 'id');
  await store.touch('id', lasting(80 * CENTURY));
  assert.deepEqual(await stored(node, 'id'), before);
});

test('the lifetime comes from the cookie or from the options', async (t) => {
  const node = await openOne(t);
  const plain = /** @type {any} */ ({ cookie: { expires: null } });
  for (const [options, value, minutes] of [
    [{}, plain, 1440],
    [{ ttl: 600 }, plain, 10],
    [{ ttl: 600 }, lasting(30), 30],
    [{ ttl: () => 600 }, lasting(30), 10],
    [{ disableTTL: true }, lasting(30), Infinity],
    [{ disableTTL: true }, lasting(-1), undefined],
    [{ ttl: '600' }, plain, 10],
    [{ ttl: () => '1200' }, plain, 20],
    [{}, { cookie: { expires: new Date('9999-12-31') } }, CENTURY],
    [{ ttl: Number.MAX_SAFE_INTEGER }, plain, CENTURY],
    [{ ttl: () => Infinity }, plain, CENTURY],
    [{}, { cookie: { expires: new Date(0) } }, undefined],
  ]) {
    await new RingStore(node, options).set('id', value);
    assert.equal((await stored(node, 'id')).minutes, minutes);
  }
  await new RingStore(node).set('id', lasting(10));
  await new RingStore(node, { disableTouch: true }).touch('id', plain);
  assert.equal((await stored(node, 'id')).minutes, 10);
  await new RingStore(node).touch('id', plain);
  assert.equal((await stored(node, 'id')).minutes, 1440);
});

test('all, ids, length and clear cover one prefix', async (t) => {
  const node = await openOne(t);
  const serializer = {
    stringify: (/** @type {unknown} */ value) => btoa(JSON.stringify(value)),
    parse: async (/** @type {string} */ text) => JSON.parse(atob(text)),
  };
  const store = new RingStore(node, { serializer });
  const other = new RingStore(node, { prefix: 'sess:1' });
  const ids = Array.from({ length: 40 }, (_, index) => `id${index}`).sort();
  await other.set('x', lasting(9));
  await Promise.all(ids.map((id) => store.set(id, lasting(9, id))));
  assert.equal(await store.length(), 40);
  assert.deepEqual((await store.ids()).sort(), ids);
  const pairs = (await store.all()).map((it) => [it.id, Object(it).user]);
  assert.deepEqual(pairs.sort(), ids.map((id) => [id, id]).sort());
  await store.clear();
  assert.deepEqual([await store.length(), await other.length()], [0, 1]);
});

test('an outage is an error, and neither a logout nor an unhandled rejection', async (t) => {
  const { node, stop } = await openFragile(t);
  const store = new RingStore(node);
  const send = await serveSessions(t, store);
  const cookie = await cookieOf(await send('/login'));
  await stop();
  const taken = warnings(t);
  const destroyed = store.destroy('id');
  store.set('id', lasting(1));
  const response = await send('/login', cookie);
  assert.deepEqual([response.status, response.headers.get('set-cookie')], [503, null]);
  assert.match(await response.text(), /^RING_/);
  await assert.rejects(destroyed);
  assert.match(taken().join(), /a session may remain/);
});

test('a source that fails with ENOENT is not a missing session', async (t) => {
  const working = await serveSessions(t, new RingStore(await openOne(t)));
  const cookie = await cookieOf(await working('/login'));
  const missing = Object.assign(new Error('no file with the secret'), { code: 'ENOENT' });
  const send = await serveSessions(t, new RingStore(Promise.reject(missing)));
  assert.equal((await send('/', cookie)).status, 503);
});

test('invalid options are refused', () => {
  /** @type {any[]} */
  const invalid = [{ client: {} }, { ttl: 0 }, { ttl: '1h' }, { prefix: '' }, { serializer: {} }];
  for (const options of invalid) {
    const expected = { code: 'RING_INVALID', message: RegExp(Object.keys(options)[0]) };
    assert.throws(() => new RingStore({ memory: true }, options), expected);
  }
});
