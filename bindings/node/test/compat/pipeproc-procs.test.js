// @ts-check
'use strict';

const assert = require('node:assert/strict');
const { once, EventEmitter } = require('node:events');
const { test } = require('node:test');
const { connected, fill, numbers, spawned } = require('./pipeproc-nodes.js');
const { until } = require('./processes.js');

/** @typedef {import('./pipeproc-nodes.js').Client} Client */

const OUT = { topic: 'out', body: {} };
const P = { name: 'p', reclaimTimeout: -1 };

/** @type {(promise: Promise<unknown>, message: string) => Promise<void>} */
const fails = (promise, message) => assert.rejects(promise, { message });
const span = (/** @type {string} */ first, last = first) => `${first}..${last}`;

/** @param {Client} client */
async function rangesOf(client) {
  const state = await client.inspectProc('p');
  return [state.lastClaimedRange, state.previousClaimedRange, state.lastAckedRange];
}

test('proc gives undefined, one log, or an array of several', async (t) => {
  const client = await spawned(t);
  const next = () => client.proc('t', { ...P, count: 2 });
  assert.equal(await next(), undefined);
  const ids = await fill(client, 't', [0, 1, 2]);
  assert.deepEqual(numbers(await next()), [0, 1]);
  assert.equal(await next(), undefined);
  assert.equal(await client.ack('p'), span(ids[0], ids[1]));
  assert.deepEqual(await next(), { id: ids[2], body: { n: 2 } });
  assert.equal(await client.ack('p'), span(ids[2]));
  assert.equal(await client.ack('p'), span(ids[2]));
  await fails(client.proc('other', P), 'proc_name_not_unique');
});

test('a proc has defaults, and keeps the options of its first call', async (t) => {
  const client = await spawned(t);
  await client.proc('t', { name: 'p', maxReclaims: 0, onMaxReclaimsReached: 'unknown' });
  const other = await connected(t, client);
  await other.proc('t', { name: 'p', offset: '$>', maxReclaims: 3, reclaimTimeout: 500 });
  const { createdAt, ...state } = await client.inspectProc('p');
  assert.ok(Math.abs(createdAt - Date.now()) < 600_000);
  assert.deepEqual(state, {
    ...{ name: 'p', topic: 't', offset: '>', status: 'active', lastClaimedAt: 0, lastAckedAt: 0 },
    ...{ lastClaimedRange: '', previousClaimedRange: '', lastAckedRange: '', reclaims: 0 },
    ...{ maxReclaims: 10, reclaimTimeout: 10_000, onMaxReclaimsReached: 'disable' },
  });
  await client.proc('t', { name: 'q', maxReclaims: -1, reclaimTimeout: -1 });
  const { maxReclaims, reclaimTimeout } = await client.inspectProc('q');
  assert.deepEqual([maxReclaims, reclaimTimeout], [-1, -1]);
  await client.proc('t', { name: 'r', reclaimTimeout: 1 });
  assert.equal((await client.inspectProc('r')).reclaimTimeout, 100);
  await assert.rejects(client.proc('t', { name: 's', count: -2 }), /count must be a positive/);
});

test('a proc name may be any string', async (t) => {
  const client = await spawned(t);
  await fill(client, 't', [0]);
  for (const name of ['__proto__', 'a@b', 'a%40b', '~a', 'a#b\n']) {
    assert.deepEqual(numbers(await client.proc('t', { name })), [0]);
    await client.ack(name);
    assert.equal((await client.inspectProc(name)).name, name);
  }
});

test('the ranges follow claims, acks and reclaims of all clients', async (t) => {
  const client = await spawned(t);
  const other = await connected(t, client);
  const [a, b, c] = (await fill(client, 't', [0, 1, 2])).map((id) => span(id));
  await client.proc('t', P);
  assert.deepEqual(await rangesOf(other), [a, '', '']);
  assert.equal(await client.reclaimProc('p'), '');
  assert.deepEqual(await rangesOf(other), ['', '', '']);
  await client.proc('t', P);
  await client.ack('p');
  assert.deepEqual(await rangesOf(other), [a, '', a]);
  await other.proc('t', P);
  assert.deepEqual(await rangesOf(client), [b, a, a]);
  await other.ack('p');
  assert.deepEqual(await rangesOf(client), [b, a, b]);
  await client.proc('t', P);
  assert.equal(await other.reclaim('p'), b);
  assert.deepEqual(await rangesOf(client), [b, b, b]);
  await client.proc('t', P);
  await client.ack('p');
  assert.deepEqual(await rangesOf(other), [c, b, c]);
});

test('any client may ack a claim, also of a client that is gone', async (t) => {
  const client = await spawned(t);
  const other = await connected(t, client);
  const ids = await fill(client, 't', [0, 1, 2, 3]);
  await other.proc('t', { ...P, count: 3 });
  assert.equal(await client.ack('p'), span(ids[0], ids[2]));
  assert.equal(await other.ack('p'), span(ids[0], ids[2]));
  await other.proc('t', P);
  await other.shutdown();
  const result = await client.ackCommit('p', OUT);
  assert.deepEqual(result, { ackedLogId: span(ids[3]), id: (await client.range('out'))[0].id });
});

test('ackCommit adds logs only with an open claim', async (t) => {
  const client = await spawned(t);
  await client.proc('t', P);
  await fails(client.ack('p'), 'invalid_ack');
  await fails(client.reclaimProc('p'), 'nothing_to_reclaim');
  await fails(client.ackCommit('p', OUT), 'invalid_ack_or_commit');
  const ids = await fill(client, 't', [0, 1]);
  await client.proc('t', P);
  await fails(client.ackCommit('p', [OUT, { topic: '#', body: {} }]), 'invalid_topic_format');
  assert.equal((await client.ackCommit('p', [OUT, OUT])).id.length, 2);
  await fails(client.ackCommit('p', OUT), 'invalid_ack_or_commit');
  assert.equal(await client.length('out'), 2);

  await client.proc('t', P);
  assert.equal((await client.ackCommit('p', Array(5000).fill(OUT))).id.length, 5000);
  assert.equal((await client.inspectProc('p')).lastAckedRange, span(ids[1]));
});

test("a late ack does not end another client's claim", async (t) => {
  const late = await spawned(t);
  const other = await connected(t, late);
  const [id] = await fill(late, 't', [0]);
  await late.proc('t', P);
  await other.reclaimProc('p');
  await other.proc('t', P);
  await fails(late.ack('p'), 'invalid_ack');
  await fails(late.ackCommit('p', OUT), 'invalid_ack_or_commit');
  await fails(late.reclaimProc('p'), 'nothing_to_reclaim');
  assert.deepEqual(await rangesOf(late), [span(id), '', '']);
  await other.ackCommit('p', OUT);
  assert.equal(await late.length('out'), 1);
});

test("a repeated ack gives the same range, and does not end another's claim", async (t) => {
  const first = await spawned(t);
  const other = await connected(t, first);
  const ids = await fill(first, 't', [0, 1, 2, 3]);
  for (const [at, end] of [() => first.ack('p'), () => first.ackCommit('p', OUT)].entries()) {
    const [own, others] = [span(ids[2 * at]), span(ids[2 * at + 1])];
    await first.proc('t', P);
    await end();
    await other.proc('t', P);
    assert.equal(await first.proc('t', P), undefined);
    assert.equal(await first.ack('p'), own);
    await fails(first.ackCommit('p', OUT), 'invalid_ack_or_commit');
    assert.deepEqual(await rangesOf(first), [others, own, own]);
    assert.equal(await other.ack('p'), others);
    assert.equal(await first.ack('p'), own);
  }
  assert.equal(await first.length('out'), 1);
});

test('a commit does not overtake an ackCommit that is not awaited', async (t) => {
  const client = await spawned(t);
  const out = (/** @type {number} */ n) => ({ topic: 'out', body: { n } });
  await fill(client, 't', [0]);
  await client.proc('t', P);
  await Promise.all([client.ackCommit('p', out(1)), client.commit(out(2))]);
  const live = client.liveProc({ topic: 't', mode: 'all' });
  await new Promise((resolve) => live.changes(resolve));
  await Promise.all([live.ackCommit(out(3)), client.commit(out(4))]);
  assert.deepEqual(numbers(await client.range('out')), [1, 2, 3, 4]);
});

test('an ack does not overtake an availableProc that is not awaited', async (t) => {
  const client = await spawned(t);
  const [id] = await fill(client, 't', [0]);
  const found = client.availableProc([{ ...P, topic: 't' }]);
  assert.equal(await client.ack('p'), span(id));
  assert.equal((await found)?.procName, 'p');
});

test('the warning about a disabled proc advises resumeProc', async (t) => {
  const client = await spawned(t);
  /** @type {string[]} */
  const texts = [];
  const onWarning = (/** @type {Error} */ { message }) =>
    message.includes('"broken"') && texts.push(message);
  process.on('warning', onWarning);
  t.after(() => process.off('warning', onWarning));
  await fill(client, 't', [0]);
  await client.proc('t', { ...P, name: 'broken', maxReclaims: 1 });
  await client.reclaimProc('broken');
  await client.waitForProcs();
  await until('a warning', () => texts.length > 0);
  for (const text of texts) assert.match(text, /is disabled.* then call resumeProc$/);
});

test('a claim that times out counts as a reclaim, and its logs come again', async (t) => {
  const client = await spawned(t);
  await fill(client, 't', [0]);
  const next = () => client.proc('t', { name: 'p', reclaimTimeout: 100 });
  await next();
  await until('the timeout', async () => (await client.inspectProc('p')).reclaims === 1);
  await fails(client.ack('p'), 'invalid_ack');
  assert.deepEqual(numbers(await next()), [0]);
});

test('maxReclaims disables a proc, unless set to continue', async (t) => {
  const client = await spawned(t);
  await fill(client, 't', [0]);
  for (let round = 0; round < 2; round++) {
    await client.proc('t', { ...P, maxReclaims: 2 });
    await client.proc('t', { ...P, name: 'q', maxReclaims: 2, onMaxReclaimsReached: 'continue' });
    await Promise.all([client.reclaimProc('p'), client.reclaimProc('q')]);
  }
  const { status, reclaims } = await client.inspectProc('q');
  assert.deepEqual([status, reclaims], ['active', 2]);
  await fails(client.proc('t', P), 'proc_is_disabled');
  await fails(client.reclaimProc('p'), 'proc_is_disabled');
  await fails(client.disableProc('p'), 'proc_already_disabled');
  const resumed = await client.resumeProc('p');
  assert.deepEqual([resumed.status, resumed.reclaims], ['active', 0]);
  await fails(client.resumeProc('p'), 'proc_already_active');
  await client.proc('t', P);
  assert.equal((await client.disableProc('p')).status, 'disabled');
  assert.match(await client.ack('p'), /-0$/);
});

test('destroyProc removes one proc, whose name can be reused', async (t) => {
  const client = await spawned(t);
  const other = await connected(t, client);
  await fill(client, 't', [0]);
  for (const name of ['p', 'pp', 'q']) {
    await client.proc('t', { name });
    await client.ack(name);
  }
  const states = () => Promise.all(['pp', 'q'].map(client.inspectProc));
  const [before, state] = [await states(), await client.inspectProc('p')];
  assert.deepEqual(await other.destroyProc('p'), state);
  assert.deepEqual(await states(), before);
  const { ack, reclaimProc, inspectProc, disableProc, resumeProc, destroyProc } = client;
  for (const call of [ack, reclaimProc, inspectProc, disableProc, resumeProc, destroyProc])
    await fails(call('p'), 'invalid_proc');
  await fails(client.ackCommit('p', OUT), 'invalid_proc');
  assert.deepEqual(numbers(await client.proc('t', P)), [0]);
  assert.deepEqual((await rangesOf(client)).slice(1), ['', '']);
});

test('availableProc gives the active procs with logs a turn each', async (t) => {
  const client = await spawned(t);
  const list = ['a', 'b', 'c'].map((name, at) => ({ name, topic: 't', count: at + 1 }));
  assert.equal(await client.availableProc(list), undefined);
  await client.disableProc('c');
  await fill(client, 't', [0, 1, 2]);
  const turns = [];
  for (let found; (found = await client.availableProc(list)); await client.ack(found.procName))
    turns.push(`${found.procName}${numbers(found.log)}`);
  assert.deepEqual(turns, ['a0', 'b0,1', 'a1', 'b2', 'a2']);
});

test('waitForProcs waits for the acks of the active procs that it names', async (t) => {
  const client = await spawned(t);
  await fill(client, 't', [0]);
  await Promise.all([client.proc('t', P), client.proc('t', { ...P, name: 'q' })]);
  let isDone = false;
  const all = client.waitForProcs().then(() => (isDone = true));
  await client.ack('p');
  assert.equal(await client.waitForProcs('p'), undefined);
  await client.waitForProcs(['p', 'unknown']);
  assert.equal(isDone, false);
  await client.disableProc('q');
  await all;
  await client.waitForProcs(['q', 'unknown']);

  await client.resumeProc('q');
  await Promise.all([fails(client.waitForProcs('q'), 'no_active_node'), client.shutdown()]);
});

test('waitForProcs goes on waiting beside a disabled and a missing proc', async (t) => {
  const client = await spawned(t);
  await fill(client, 't', [0]);
  for (const name of ['p', 'p__t', 'q']) await client.proc('t', { ...P, name });
  await Promise.all([client.disableProc('p__t'), client.disableProc('q')]);
  let ended = 0;
  const waits = [[], ['p'], ['p', 'q', 'unknown']].map((names) =>
    client.waitForProcs(names).then(() => ended++),
  );
  await client.waitForProcs(['q', 'unknown']);
  assert.equal(ended, 0);
  await client.ack('p');
  await Promise.all(waits);
});

test('a range and a proc skip the logs that were removed after their start', async (t) => {
  const client = await spawned(t, { gc: { minPruneTime: 1, interval: 100 } });
  const claim = () => client.proc('t', { ...P, name: 'keeps', count: 2 });
  await claim(); // a topic without a proc would lose its logs at once
  const ids = await fill(client, 't', [0, 1, 2, 3]);
  await claim();
  await client.ack('keeps');
  await until('two logs remain', async () => (await client.length('t')) === 2);
  assert.deepEqual(numbers(await client.range('t', { start: ids[0], exclusive: true })), [2, 3]);
  assert.deepEqual(numbers(await client.revrange('t', { end: ids[0] })), [3, 2]);
  assert.deepEqual(numbers(await client.proc('t', { ...P, offset: ids[0] })), [2]);
});

test('a live proc gets later logs, or all, and resumes after next or a promise', async (t) => {
  const client = await spawned(t);
  await fill(client, 't', [0, 1]);
  /** @type {number[][][]} */
  const [later, all] = [[], []];
  const live = client.liveProc({ topic: 't', mode: 'live' });
  const returned = live.changes(function (error, logs, next) {
    assert.deepEqual([error, this], [null, live]);
    later.push(numbers(logs));
    this.ack().then(next);
  });
  assert.equal(returned, live);
  await fill(client, 't', [2, 3]);
  client.liveProc({ topic: 't', mode: 'all', count: 3 }).changes(async function (_error, logs) {
    all.push(numbers(logs));
    await this.ackCommit(OUT);
  });
  await client.waitForProcs();
  assert.deepEqual(later, [[2], [3]]);
  assert.deepEqual(all, [[0, 1, 2], [3]]);
  assert.equal(await client.length('out'), 2);
});

test('a live proc can reclaim, be disabled, resumed and destroyed', async (t) => {
  const client = await spawned(t);
  const [id] = await fill(client, 't', [0]);
  const calls = new EventEmitter();
  const live = client.liveProc({ topic: 't', mode: 'all' });
  live.changes((_error, logs, next) => calls.emit('call', logs, next));
  const [, next] = await once(calls, 'call');
  assert.equal(await live.reclaim(), '');
  assert.equal((await live.disable()).status, 'disabled');
  next();
  const [[again]] = await Promise.all([once(calls, 'call'), live.resume()]);
  assert.equal(again.id, id);
  await live.ack();
  const { name, lastAckedRange, onMaxReclaimsReached } = await live.inspect();
  assert.deepEqual([lastAckedRange, onMaxReclaimsReached], [span(id), 'continue']);
  assert.equal((await live.destroy()).name, name);
  await fails(live.inspect(), 'invalid_proc');
});

test('a cancelled live proc gets no logs and keeps none, but may ack its last', async (t) => {
  const client = await spawned(t, { gc: { minPruneTime: 1, interval: 20 } });
  const idle = client.liveProc({ topic: 't' }).changes(() => assert.fail('it was cancelled'));
  await idle.cancel();
  await idle.cancel();
  assert.equal((await idle.inspect()).status, 'disabled');
  await fill(client, 't', [0]);
  await until('gc', async () => (await client.length('t')) === 0);

  const holding = client.liveProc({ topic: 'u' });
  await Promise.all([new Promise((resolve) => holding.changes(resolve)), fill(client, 'u', [0])]);
  await holding.cancel();
  assert.match(await holding.ack(), /-0$/);
});

test('a live proc passes errors to its listener', async (t) => {
  const client = await spawned(t);
  /** @type {(topic: string) => Promise<Error | null>} */
  const errorOf = (topic) => new Promise((resolve) => client.liveProc({ topic }).changes(resolve));
  assert.equal((await errorOf('a b'))?.message, 'invalid_topic_format');
  await client.shutdown();
  assert.equal((await errorOf('t'))?.message, 'no_active_node');
  await fails(client.liveProc({ topic: 't' }).ack(), 'no_active_node');
});
