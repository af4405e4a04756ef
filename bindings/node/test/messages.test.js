// @ts-check
'use strict';
// The contents of an error: the call, its subject, and the caller's stack frame.

const assert = require('node:assert/strict');
const fs = require('node:fs');
const { test } = require('node:test');
const { checkBackup, open } = require('../index.js');
const { constants } = require('../lib/addon.js');
const { nameOf } = require('../lib/describe.js');
const { neighbours, openOne, openTwo } = require('./nodes.js');

/** @param {() => Promise<unknown>} call @returns {Promise<any>} */
const failure = (call) => call().then(assert.fail.bind(null, 'it succeeded'), (error) => error);

test('an error has the frame of a caller that does not await it, and no empty field', async (t) => {
  const node = await openOne(t);
  const calls = [
    () => node.topic('none').length(),
    () => node.topic('none').range().next(),
    () => node.request('key', 'none'),
    () => checkBackup('/nowhere/backup'),
    () => open({ data: '/proc/nowhere' }),
  ];
  for (const call of calls) {
    /** @type {any} */
    const error = await new Promise(function theCaller(resolve) {
      call().catch(resolve);
    });
    assert.match(error.stack, /^RingError: .*theCaller/s);
    assert.deepEqual(Object.keys(error), ['code', 'outcomeUnknown']);
  }
});

test('under load an error has the frame of the function that awaits it', async (t) => {
  const topic = (await openOne(t)).topic('none');
  // With a frozen clock, the calls exhaust the budget for capturing stacks.
  const now = performance.now();
  t.mock.method(performance, 'now', () => now);
  async function theCaller() {
    await topic.length();
  }
  const errors = await Promise.all(Array.from({ length: 500 }, () => failure(theCaller)));
  for (const { stack } of errors) assert.match(stack, /theCaller/);
  assert.match(errors[499].stack, /async theCaller/);
});

test('errors that the package creates name the call and its subject', async (t) => {
  const node = await openOne(t);
  const lease = await node.lock('door').acquire();
  /** @type {[string, (options?: { signal: AbortSignal }) => Promise<unknown>][]} */
  const calls = [
    ['put in "users"', (options) => node.partition('users').put('k', 'v', options)],
    ['scan of "users"', (options) => node.partition('users').scan(options).next()],
    ['commit to topic "jobs"', (options) => node.topic('jobs').commitAll(['x'], options)],
    ['claim from proc "p"', (options) => node.topic('jobs').proc('p').claim(options)],
    ['inspect of proc "p"', (options) => node.topic('jobs').proc('p').inspect(options)],
    ['acquire of "door"', (options) => node.lock('door').acquire(options)],
    ['request to route "greet"', (options) => node.request('k', 'greet', '', options)],
  ];
  for (const [name, call] of calls) {
    const message = `${name}: cancelled; the call had no effect`;
    await assert.rejects(call({ signal: AbortSignal.abort() }), { message });
  }
  const { message } = await failure(() => node.topic('jobs').range({ start: 'soon' }).next());
  assert.match(message, /^range of topic "jobs": (?!range of)/);
  await node.close();
  for (const [name, call] of calls)
    await assert.rejects(call(), { message: `${name}: the node is closed; nothing happened` });
  assert.match(lease.signal.reason.message, /^lease of "door": /);
});

test('every operation has a name, and every code a type', () => {
  const types = fs.readFileSync(require.resolve('../errors.d.ts'), 'utf8');
  for (const [name, value] of Object.entries(constants)) {
    if (name.startsWith('RING_OP_')) assert.notEqual(nameOf(value), 'call', name);
    if (value < 0) assert.ok(types.includes(`| '${name}'`), name);
  }
});

test('a response that cannot be sent is an error for the caller', async (t) => {
  const node = await openOne(t);
  const names = Array.from({ length: 65 }, (_, i) => `s${i}`);
  node.handle('streams', async (request, response) => {
    for (const name of names.slice(0, await request.json())) response.addStream(name, 'down').end();
  });
  node.handle('headers', async (_, response) => {
    response.headers = Object.fromEntries(Array.from({ length: 5000 }, (_, i) => [`h${i}`, '']));
  });
  const ask = (/** @type {number} */ count) =>
    node.request('key', 'streams', count, { takeStreams: true });
  assert.equal(Object.keys((await ask(64)).streams).length, 64);
  await assert.rejects(ask(65), { code: 'RING_HANDLER_ERROR', message: /at most 64/ });
  await assert.rejects(node.request('key', 'headers'), { code: 'RING_HANDLER_ERROR' });
  const streams = Object.fromEntries(names.map((name) => [name, /** @type {const} */ ('up')]));
  await assert.rejects(node.request('key', 'streams', 0, { streams }), /^TypeError: streams/);
});

test('a named holder keeps its permit when a repeated acquire is aborted late', async (t) => {
  const { client, member } = await openTwo(t);
  const jobs = client.semaphore('jobs', 1);
  const { token } = await jobs.acquireAs('me', { lease: 600_000 });
  const end = new AbortController();
  // The signal is aborted after the permit is granted, but before the call's promise resolves.
  const { Call } = require('../lib/calls.js');
  const ended = Call.prototype.end;
  t.mock.method(Call.prototype, 'end', /** @this {any} @param {any} record */ function (record) {
    ended.call(this, record);
    end.abort();
  });
  assert.equal((await jobs.acquireAs('me', { signal: end.signal })).token, token);
  assert.equal(await member.semaphore('jobs', 1).tryAcquire(), undefined);
});

test('close does not wait for the timeout of an aborted election', async (t) => {
  const options = neighbours(t)('one');
  const member = await openOne(t, options);
  const client = await open({ client: true, join: options.listen, timeout: 60_000 });
  await member.close();
  const end = new AbortController();
  const standing = client.election('boss').elect('me', { signal: end.signal });
  end.abort();
  await assert.rejects(standing, { name: 'AbortError' });
  const begin = performance.now();
  await client.close();
  assert.ok(performance.now() - begin < 30_000);
});
