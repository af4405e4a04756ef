// @ts-check
'use strict';

const assert = require('node:assert/strict');
const { execFileSync } = require('node:child_process');
const { test } = require('node:test');
const { open, RingError } = require('../index.js');
const { findBuilt, lonely, makeFolder, openOne, openTwo } = require('./nodes.js');

/** Bypasses the type checker. @param {unknown} value @returns {any} */
const any = (value) => value;

test('a wrong option is a TypeError that names the field', async () => {
  const wrong = {
    name: 7,
    cluster: '',
    client: 'yes',
    members: ['nowhere'],
    join: 4701,
    expect: 1.5,
    weight: -1,
    tags: { role: 1 },
    listen: 4701,
    data: null,
    shards: -1,
    timeout: '10s',
    openTimeout: 0,
    suspicionMax: 2 ** 40,
    log: 'loud',
    logLevel: 3,
    onGathering: true,
    signal: {},
    nonsense: true,
  };
  for (const [field, value] of Object.entries(wrong)) {
    await assert.rejects(
      open(any({ memory: true, [field]: value })),
      (/** @type {any} */ error) => {
        assert.ok(error instanceof TypeError, `${field}: ${error}`);
        assert.equal(any(error).code, 'RING_INVALID');
        assert.match(error.message, new RegExp(`^(options\\.)?${field}`));
        return true;
      },
    );
  }
  await assert.rejects(open(any('memory')), {
    name: 'TypeError',
    message: /^options: expected a plain object/,
  });
});

test('an option that the library refuses is a TypeError, too', async () => {
  await assert.rejects(open({ memory: true, listen: 'nonsense' }), {
    name: 'TypeError',
    message: /listen/,
  });
  await assert.rejects(open({ memory: true, data: 'here' }), {
    name: 'TypeError',
    message: /^data/,
  });
  await assert.rejects(open({ memory: true, keys: '/nowhere' }), {
    name: 'TypeError',
    message: /keys/,
  });
});

test('a wrong argument is a TypeError that names it, and async calls reject', async (t) => {
  const node = await openOne(t);
  const users = node.partition('users');
  /** @type {[string, () => unknown][]} */
  const calls = [
    ['key', () => users.get(any(undefined))],
    ['key', () => users.get(any(7))],
    ['value', () => users.put('ada', any({ name: 'Ada' }))],
    ['value', () => users.put('ada', any(undefined))],
    ['expect', () => users.compareAndSet('ada', any(undefined), 'x')],
    ['expect.revision', () => users.compareAndSet('ada', any({ revision: '1' }), 'x')],
    ['expect', () => users.compareAndSet('ada', any({ rev: 1 }), 'x')],
    ['changes', () => users.batch(any('put'))],
    [
      'changes[1].type',
      () =>
        users.batch(
          any([
            { type: 'put', key: 'a', value: 'b' },
            { type: 'del', key: 'a' },
          ]),
        ),
    ],
    ['changes[0].value', () => users.batch(any([{ type: 'put', key: 'a' }]))],
    ['timeout', () => users.get('ada', { timeout: -1 })],
    ['signal', () => users.get('ada', any({ signal: 'now' }))],
    ['limit', () => users.scan({ limit: -1 })],
    ['prefix', () => users.scan({ prefix: 'a', from: 'b' })],
    ['options.order', () => users.scan(any({ order: 'desc' }))],
    ['after', () => users.watch(any({ after: 'now' }))],
    ['ttl', () => users.put('ada', 'countess', { ttl: 0 })],
    ['ttl', () => users.put('ada', 'countess', { ttl: 1000, whileUp: true })],
    ['whileUp', () => users.put('ada', 'countess', any({ whileUp: 'yes' }))],
    ['name', () => node.semaphore('')],
    ['permits', () => node.semaphore('jobs', 0)],
    ['permits', () => node.semaphore('jobs').create()],
    ['lease', () => node.lock('door').acquire({ lease: 0 })],
    ['wait', () => node.lock('door').acquire({ wait: -1 })],
    ['options.wait', () => node.lock('door').tryAcquire(any({ wait: 1 }))],
    ['signal', () => node.lock('door').acquire(any({ signal: 'now' }))],
    ['work', () => node.lock('door').run(any('work'))],
    ['holder', () => node.semaphore('jobs', 1).acquireAs('')],
    ['holder', () => node.semaphore('jobs', 1).acquireAs('x'.repeat(100 << 10))],
    ['token', () => node.semaphore('jobs', 1).release('me', any('1'))],
    ['token', () => node.semaphore('jobs', 1).renew('me', -1)],
    ['value', () => node.election('boss').elect(any({ address: 'here' }))],
    ['name', () => node.partition('')],
    ['name', () => node.partition('x'.repeat(256))],
    ['key', () => node.owner(any(null))],
    ['member', () => node.status(any(7))],
    ['member', () => node.requestTo(any('one'), 'route')],
    ['route', () => node.request('key', any(undefined))],
    ['route', () => node.handle('', () => {})],
    ['handler', () => node.handle('route', any(undefined))],
    [
      'body',
      () =>
        node.request(
          'key',
          'route',
          any(() => {}),
        ),
    ],
    ['streams.s', () => node.request('key', 'route', '', any({ streams: { s: 'sideways' } }))],
    ['headers.h', () => node.request('key', 'route', '', any({ headers: { h: 1 } }))],
    ['addresses[0]', () => node.join(any([1]))],
  ];
  for (const [field, call] of calls) {
    await assert.rejects(
      async () => call(),
      (/** @type {any} */ error) => {
        assert.ok(error instanceof TypeError, `${field}: ${error}`);
        assert.ok(error.message.startsWith(`${field}:`), error.message);
        return true;
      },
    );
  }
});

test('the library explains why it rejects a call', async (t) => {
  const users = (await openOne(t)).partition('users');
  const invalid = { name: 'RingError', code: 'RING_INVALID', outcomeUnknown: false };
  await assert.rejects(users.put('x'.repeat(65 << 10), ''), { ...invalid, message: /key/ });
  await assert.rejects(users.put('x', Buffer.alloc(9 << 20)), { ...invalid, message: /value/ });
  assert.equal(await users.get('x'), undefined);
});

test('a failed open reports its cause', async (t) => {
  const { join } = lonely(t);
  await assert.rejects(open({ client: true, join, openTimeout: 200 }), {
    name: 'RingError',
    code: 'RING_TIMEOUT',
  });
  await assert.rejects(open({ memory: true, singleConnection: true }), /only for clients/);
  await assert.rejects(open({ data: '/proc/nowhere' }), {
    name: 'RingError',
    code: 'RING_IO',
    message: /proc/,
  });
});

test('a client that asks for its own status, or leaves, is refused', async (t) => {
  const { client, member } = await openTwo(t);
  const invalid = { code: 'RING_INVALID', message: /is a client, not a member/ };
  await assert.rejects(client.status(), invalid);
  await assert.rejects(client.leave(), invalid);
  assert.equal((await client.status(member.whoami())).member, member.whoami());
});

test('a signal cancels a call, and the error shows if the outcome is unknown', async (t) => {
  const { client, member } = await openTwo(t);
  member.handle('wait', () => new Promise(() => {}));
  const reason = new Error('enough');
  const controller = new AbortController();
  const request = client.request('key', 'wait', '', { signal: controller.signal });
  const rejected = assert.rejects(request, (error) => {
    assert.ok(error instanceof RingError);
    assert.equal(error.name, 'AbortError');
    assert.equal(error.outcomeUnknown, true);
    assert.equal(error.cause, reason);
    return true;
  });
  // Both requests take the same path, so the first has arrived when the second completes.
  member.handle('seen', () => controller.abort(reason));
  await client.request('key', 'seen');
  await rejected;

  const users = client.partition('users');
  const aborted = AbortSignal.abort(reason);
  const cancelled = { name: 'AbortError', code: 'RING_CANCELLED', outcomeUnknown: false };
  await assert.rejects(users.put('ada', 'countess', { signal: aborted }), cancelled);
  await assert.rejects(open({ memory: true, signal: aborted }), cancelled);
  await assert.rejects(users.scan({ signal: aborted }).next(), cancelled);
  const watching = new AbortController();
  const watch = users.watch({ signal: watching.signal });
  await watch.ready();
  const next = watch.next();
  watching.abort();
  await assert.rejects(next, cancelled);
  assert.equal(await users.get('ada'), undefined);
});

test('a call ends at its deadline', async (t) => {
  const { client, member } = await openTwo(t);
  member.handle('wait', () => new Promise(() => {}));
  await assert.rejects(client.request('key', 'wait', '', { timeout: 2000 }), {
    code: 'RING_OUTCOME_UNKNOWN',
    outcomeUnknown: true,
  });
});

test('calls beyond `maxInflight` are rejected, and the others complete', async (t) => {
  const node = await openOne(t, { maxInflight: 10 });
  const users = node.partition('users');
  const puts = await Promise.allSettled(
    Array.from({ length: 1000 }, (_, i) => users.put(`${i}`, 'x')),
  );
  const refused = puts.filter((put) => put.status === 'rejected').map((put) => put.reason.code);
  assert.ok(refused.length > 0 && refused.every((code) => code === 'RING_AGAIN'));
  assert.equal((await users.info()).keys, 1000 - refused.length);
});

test('a call that exceeds the permission of the keys is denied', async (t) => {
  const keys = makeFolder(t);
  const names = ['--member', 'a', '--client', 'x', '--right', 'read'];
  execFileSync(findBuilt('ring', 'ring-cli'), ['keys', 'new', keys, ...names]);
  const listen = `unix:${keys}/socket`;
  await openOne(t, { name: 'a', gossip: false, listen, keys: `${keys}/members/a` });
  const client = await open({ client: true, join: [listen], keys: `${keys}/clients/x` });
  t.after(() => client.close());
  const denied = { code: 'RING_DENIED', outcomeUnknown: false, message: /--right write/ };
  await assert.rejects(client.partition('p').put('k', 'v'), denied);
  await assert.rejects(client.request('k', 'work'), denied);
  assert.equal(await client.partition('p').get('k'), undefined);
});
