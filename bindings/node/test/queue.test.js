// @ts-check
'use strict';
// Job queues: headers, schedules, deduplication, shared procs and their processors.

const assert = require('node:assert/strict');
const { EventEmitter, once } = require('node:events');
const fs = require('node:fs');
const path = require('node:path');
const { test } = require('node:test');
const { setImmediate: turn } = require('node:timers/promises');
const { makeFolder, openOne, openTwo } = require('./nodes.js');

/** @typedef {import('../index.js').RingNode} RingNode */

const HOUR = 3_600_000;
const WAIT = { wait: 60_000 };
const SHARED = { from: 'in', shared: true };
const NO_BACKOFF = { min: 0, max: 0 };

const onError = () => {};

/** @param {RingNode} node @param {string} topic */
async function texts(node, topic) {
  return (await node.topic(topic).range().toArray()).map((log) => log.text());
}

/** A promise with the function that resolves it. */
function gate() {
  /** @type {(value?: any) => void} */
  let open = () => {};
  /** @type {Promise<any>} */
  const opened = new Promise((resolve) => (open = resolve));
  return { open, opened };
}

test('headers reach ranges, claims and worker threads, and are not enumerable', async (t) => {
  const node = await openOne(t);
  const [topic, raw] = [node.topic('in'), Buffer.of(0, 255)];
  await topic.commit('a', { headers: { é: 'ü', raw } });
  await node.commit([
    { topic: 'in', body: 'b' },
    { topic: 'in', body: 'c', headers: new Map([['é', 'x'.repeat(2000)]]) },
  ]);
  const logs = await topic.range().toArray();
  const claimed = (await topic.proc('p').claim({ count: 3 }))?.logs ?? [];
  assert.deepEqual(Object.keys(logs[0]), ['id', 'ms', 'seq', 'body']);
  for (const [a, b, c] of [logs, claimed]) {
    assert.deepEqual([a.text(), a.headers.é, a.rawHeaders[1]], ['a', 'ü', ['raw', raw]]);
    assert.deepEqual([b.text(), b.headers, c.text(), c.headers.é.length], ['b', {}, 'c', 2000]);
  }
  const file = path.join(makeFolder(t), 'handler.mjs');
  fs.writeFileSync(file, 'export default ({ logs }) => logs[0].headers.é?.[0] ?? "none";');
  await node.processor('q', { ...SHARED, to: 'out.eu:1', concurrency: 2 }, file);
  await node.waitForProcs('q');
  assert.deepEqual((await texts(node, 'out.eu:1')).sort(), ['none', 'x', 'ü']);
});

test('a scheduled record appears when it is due, unless it is cancelled', async (t) => {
  const node = await openOne(t);
  const [topic, at] = [node.topic('t'), new Date(Date.now() + HOUR)];
  const id = await topic.commit('never', { at });
  assert.equal(id.split('-')[0], String(at.getTime()));
  assert.deepEqual(await topic.scheduled(), { records: 1, nextDue: at.getTime() });
  assert.deepEqual([await topic.cancel(id), await topic.cancel(id)], [true, false]);
  assert.deepEqual(await topic.scheduled(), { records: 0, nextDue: undefined });

  await topic.commitAll(['a', 'b'], { at: 0 });
  const [transaction, value] = [node.transaction(), Buffer.from('1')];
  transaction.append('t', 'c', { delay: 20, headers: { value } });
  value.fill('2');
  const [due] = (await transaction.commit())[0].split('-');
  const [a, b, c] = await topic.tail({ limit: 3 }).toArray();
  assert.deepEqual([a.text(), b.text(), c.text(), c.headers], ['a', 'b', 'c', { value: '1' }]);
  assert.ok(c.ms >= Number(due));
});

test('a commit with a known key adds nothing, and returns the first ids', async (t) => {
  const node = await openOne(t);
  const topic = node.topic('t');
  const first = await topic.commitAll(['a', 'b'], { dedupe: 'k', dedupeWindow: HOUR });
  const ids = (await topic.range().toArray()).map(({ id }) => id);
  assert.deepEqual(first, { ids, duplicate: false, scheduled: false });
  const again = await topic.commitAll(['c', 'd'], { dedupe: Buffer.from('k') });
  assert.deepEqual(again, { ...first, duplicate: true });
  const { id } = await topic.commit('e', { dedupe: 'later', delay: HOUR });
  const later = await topic.commit('f', { dedupe: 'later' });
  assert.deepEqual(later, { id, duplicate: true, scheduled: true });
  assert.deepEqual(await texts(node, 't'), ['a', 'b']);

  await topic.cancel(id);
  assert.deepEqual(await topic.commit('g', { dedupe: 'later' }), { ...later, cancelled: true });
  const other = node.topic('u');
  const remind = () => other.commit('h', { dedupe: 'k', delay: HOUR });
  await other.cancel((await remind()).id, { freeKey: true });
  assert.equal((await remind()).duplicate, false);
  await other.retain({ age: 0, finished: true });
  const [, listed] = await node.topics({ scheduled: true });
  assert.deepEqual([listed.scheduled, listed.retention?.finished], [1, true]);
});

test('a claim is extended, delayed and fenced', async (t) => {
  const node = await openOne(t);
  await node.topic('t').commitAll(['a', 'b']);
  const proc = node.topic('t').proc('p', { shared: true, reclaimTimeout: 60_000 });
  const [a, b] = [await proc.claim(WAIT), await proc.claim(WAIT)];
  assert.ok(a && b);
  assert.deepEqual(Object.keys(a), ['token', 'proc', 'topic', 'reclaims', 'logs']);
  await a.extend(HOUR);
  await a.extend(100);
  assert.ok(a.left > HOUR / 2 && a.left <= HOUR);
  assert.ok((await node.extend(b.token, HOUR)) > HOUR / 2);
  await b.reclaim({ delay: HOUR });
  const info = { ...(await proc.inspect()) };
  assert.deepEqual([info.shared, info.pending, info.retries], [true, 1, 1]);
  assert.deepEqual([info.oldest, info.oldestAt], [a.logs[0].id, a.logs[0].ms]);
  assert.ok(Number(info.oldestAge) >= 0);
  await proc.seek(':0');
  await assert.rejects(a.extend(HOUR), { code: 'RING_FENCED' });
  assert.equal((await proc.claim(WAIT))?.logs[0].text(), 'b');
});

test('the status of a serial proc enumerates no queue fields', async (t) => {
  const topic = (await openOne(t)).topic('t');
  await topic.commit('a');
  await topic.proc('p').create();
  const [info] = await topic.procs();
  const names =
    'claimed createdAt disabled lag maxReclaims name next offset onMaxReclaims reclaimTimeout ' +
    'reclaims topic';
  assert.equal(Object.keys(info).sort().join(' '), names);
  assert.deepEqual([info.shared, info.pending, info.retries], [false, 0, 0]);
});

test('the options of a shared proc change only where they are given', async (t) => {
  const node = await openOne(t);
  const proc = node.topic('in').proc('p', { shared: true, maxPending: 5, maxReclaims: 2 });
  const rules = async () => {
    const { maxPending, maxReclaims, backoff, deadLetter } = await proc.inspect();
    return [maxPending, maxReclaims, backoff, deadLetter];
  };
  await proc.create();
  await proc.update({ maxPending: 6, backoff: { min: 1, max: 2 } });
  await proc.claim();
  assert.deepEqual(await rules(), [6, 2, { min: 1, max: 2 }, 'in-dead']);
  await node.processor('p', { ...SHARED, maxReclaims: 3, backoff: NO_BACKOFF }, () => {});
  assert.deepEqual(await rules(), [6, 3, undefined, 'in-dead']);

  const wrongKind = { code: 'RING_WRONG_KIND' };
  await assert.rejects(node.processor('p', { from: 'in' }, onError), wrongKind);
  await node.topic('in').proc('serial').create();
  await assert.rejects(node.processor('serial', SHARED, onError), wrongKind);
});

test('shared processors run jobs concurrently up to their limits, and each job once', async (t) => {
  const { member, client } = await openTwo(t);
  const jobs = Array.from({ length: 200 }, (_, i) => `${i}`);
  const [full, seen] = [gate(), /** @type {string[]} */ ([])];
  let [running, most] = [0, 0];
  /** @param {import('../index.js').Batch} batch */
  const handler = async ({ logs: [log] }) => {
    most = Math.max(most, ++running);
    if (running === 19) full.open();
    await full.opened.then(turn);
    running--;
    seen.push(log.text());
    return log;
  };
  const options = { from: ['a', 'b'], to: 'out', shared: true, reclaimTimeout: HOUR };
  await member.processor('p', options, handler);
  await client.processor('p', { ...options, concurrency: 3 }, handler);
  await member.commit(jobs.map((body, i) => ({ topic: 'ab'[i % 2], body })));
  await member.waitForProcs();
  jobs.sort();
  assert.deepEqual([most, seen.sort(), (await texts(member, 'out')).sort()], [19, jobs, jobs]);
});

test('a run is cancelled after `maxRunTime`, and when its claim is lost', async (t) => {
  const node = await openOne(t);
  await node.topic('in').commit('a');
  const hangs = () => new Promise(() => {});
  await node.processor('p', { ...SHARED, maxRunTime: 10, maxReclaims: 1, onError }, hangs);
  const [letter] = await node.topic('in-dead').tail({ limit: 1 }).toArray();
  assert.match(letter.headers['dead.error'], /longer than max_run_time/);

  const lost = gate();
  await node.processor('q', { ...SHARED, reclaimTimeout: 1000, onError }, async (batch) => {
    batch.signal.addEventListener('abort', () => lost.open(batch.signal.reason));
    await node.reclaim(batch.token, { delay: HOUR });
    await hangs();
  });
  assert.equal((await lost.opened).cause.code, 'RING_FENCED');
});

test('stopping waits for runs and their acks, and closing releases the claims', async (t) => {
  const { member, client } = await openTwo(t);
  await member.topic('in').commitAll(['a', 'b', 'c']);
  const [runs, finish] = [new EventEmitter(), gate()];
  const options = { ...SHARED, concurrency: 2, reclaimTimeout: HOUR };
  let count = 0;
  const both = once(runs, '2');
  const processor = await client.processor('p', options, () => {
    runs.emit(`${++count}`);
    return finish.opened;
  });
  await both;
  await Promise.all([processor.stop(), turn().then(finish.open)]);
  const proc = member.topic('in').existingProc('p');
  assert.deepEqual([count, (await proc.inspect()).lag], [2, 1]);

  const begun = gate();
  await client.processor('p', options, (batch) => new Promise(() => begun.open(batch)));
  const batch = await begun.opened;
  await client.close();
  const claim = await proc.claim(WAIT);
  assert.deepEqual([claim?.logs[0].text(), claim?.reclaims, batch.signal.aborted], ['c', 0, true]);
});

test('a failing job becomes a dead letter with its error, and is replayed', async (t) => {
  const node = await openOne(t);
  const [id] = await node.topic('in').commitAll(['bad', 'good'], { headers: { h: 'v' } });
  const attempts = /** @type {number[]} */ ([]);
  const options = { ...SHARED, to: 'out', maxReclaims: 3, backoff: NO_BACKOFF, onError };
  await node.processor('p', options, ({ logs: [log], reclaims }) => {
    if (log.id !== id) return { text: log.text(), ...log.headers };
    attempts.push(reclaims);
    throw new Error('fetch failed', { cause: new Error('no route') });
  });
  await node.waitForProcs('p');
  const dead = node.topic('in-dead');
  const [letter] = await dead.range().toArray();
  const origin = { 'dead.topic': 'in', 'dead.id': id, 'dead.proc': 'p', 'dead.attempts': '3' };
  assert.deepEqual(letter.headers, { h: 'v', ...origin, 'dead.error': 'fetch failed: no route' });
  assert.equal(await dead.replay({ proc: 'other' }), 0);
  assert.deepEqual([attempts, await dead.replay(), await dead.replay()], [[0, 1, 2], 1, 0]);
  await node.waitForProcs('p');
  const replayed = `{"text":"bad","h":"v","replay.id":"${id}"}`;
  assert.deepEqual(await texts(node, 'out'), ['{"text":"good","h":"v"}', replayed]);

  await dead.commit('stray');
  await assert.rejects(dead.replay(), { code: 'RING_INVALID' });
  assert.equal(await dead.replay({ to: 'other' }), 1);
});

test('invalid queue options change nothing', async (t) => {
  /** @type {any} */
  const node = await openOne(t);
  const [topic, log, token] = [node.topic('in'), { topic: 'in', body: 'x' }, '1.1.p@in'];
  const proc = topic.existingProc('p');
  const commit = (/** @type {object} */ options) => () => topic.commit('x', options);
  const start = (/** @type {object} */ options) => () =>
    node.processor('p', { ...SHARED, ...options }, onError);
  /** @type {[() => unknown, RegExp][]} */
  const wrongs = [
    [commit({ delay: 1, at: 1 }), /^delay: cannot/],
    [commit({ at: Date.now() / 1000 + 3600 }), /^at: expected milliseconds.*may be seconds/],
    [() => topic.cancel({ id: '1-1' }), /`\.id`/],
    [start({ backoff: { min: 900 } }), /^backoff.max: .*got undefined$/],
    [commit({ delay: -1 }), /^delay: expected/],
    [commit({ delay: Infinity }), /10 years/],
    [commit({ at: new Date(NaN) }), /^at: expected/],
    [commit({ at: '2030-01-01' }), /^at: expected/],
    [commit({ headers: { a: 1 } }), /^headers.a: expected/],
    [commit({ headers: { a: 'x'.repeat(8192) } }), /headers/],
    [commit({ dedupe: '' }), /^dedupe: must not be empty/],
    [commit({ dedupeWindow: 1 }), /^dedupeWindow: needs/],
    [commit({ dedupe: 'k', dedupeWindow: 25 * HOUR }), /24 h/],
    [() => node.commit({ ...log, dedupe: 'k' }), /^logs.dedupe: not supported/],
    [() => node.commit(log, { dedupe: 'k' }), /^options.dedupe: not supported/],
    [() => node.ackCommit(token, { ...log, dedupe: 'k' }), /^logs.dedupe/],
    [() => node.transaction().append('in', 'x', { dedupe: 'k' }), /^options.dedupe/],
    [() => node.reclaim(token, { delay: '1' }), /^delay: expected/],
    [() => node.extend(token), /^time: expected/],
    [() => topic.cancel('soon'), /schedule id/],
    [() => topic.delete({ forse: true }), /^options.forse: unknown/],
    [() => topic.subscribe({ shared: true }), /^options.shared: unknown/],
    [() => proc.update({}), /^update: set at least one/],
    [() => proc.update({ offset: '>' }), /^options.offset: unknown/],
    [() => proc.seek(''), /^offset: expected/],
    [start({ shared: 'yes' }), /^shared: expected/],
    [start({ shared: undefined, maxPending: 1 }), /^maxPending: needs/],
    [start({ backoff: 1000 }), /^backoff: expected/],
    [start({ backoff: { min: 2, max: 1 } }), /^backoff.min: must not exceed/],
    [start({ backoff: { min: 1, max: 2, factor: 3 } }), /^backoff.factor: unknown/],
    [start({ maxRunTime: 0 }), /^maxRunTime: expected/],
    [start({ concurrency: 4097 }), /^concurrency: expected/],
    [start({ onMaxReclaims: 'disable' }), /shared proc/],
    [start({ reclaimTimeout: Infinity }), /shared proc/],
  ];
  for (const [call, message] of wrongs)
    await assert.rejects(async () => call(), { code: 'RING_INVALID', message });
  assert.deepEqual([await node.topics(), await node.procs()], [[], []]);
});

test('an error sets the delay of its retry, also on a worker thread', async (t) => {
  const node = await openOne(t);
  const handler = (/** @type {any} */ batch) => {
    if (batch.reclaims === 0) throw Object.assign(new Error('busy'), { retryDelay: 1 });
    [batch.signal, batch.logs[0].headers] = ['a', 'b'];
    return batch.signal + batch.logs[0].headers;
  };
  const file = path.join(makeFolder(t), 'busy.mjs');
  fs.writeFileSync(file, `export default ${handler}`);
  const options = { ...SHARED, to: 'out', concurrency: 1, backoff: { min: HOUR, max: HOUR } };
  await node.processor('p', { ...options, onError }, handler);
  await node.processor('q', { ...options, onError }, file);
  await node.topic('in').commit('x');
  await node.waitForProcs(['p', 'q']);
  assert.deepEqual(await texts(node, 'out'), ['ab', 'ab']);
});

test('a processor stops for lost output, and reports the topic and kind of its proc', async (t) => {
  const node = await openOne(t);
  const processor = await node.processor('p', { ...SHARED, to: 'out' }, async ({ token }) => {
    await node.ack(token);
    return 'lost';
  });
  await node.topic('in').commit('x');
  assert.match(String(await processor.ended), /Append it in the transaction that acks/);
  await assert.rejects(node.processor('p', { from: 'typo' }, onError), {
    code: 'RING_NAME_TAKEN',
    message: /belongs to the topic "in", not to "typo"/,
  });
  await assert.rejects(node.processor('p', { from: 'in' }, onError), {
    code: 'RING_WRONG_KIND',
    message: /is shared: set the option `shared`/,
  });
});
