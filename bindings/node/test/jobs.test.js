// @ts-check
'use strict';
// The calls of queues, their bad input, and handlers on threads. jobs-time.test.js has what depends
// on time.

const assert = require('node:assert/strict');
const { AsyncLocalStorage } = require('node:async_hooks');
const { EventEmitter, on, once } = require('node:events');
const fs = require('node:fs');
const path = require('node:path');
const { test } = require('node:test');
const { pathToFileURL } = require('node:url');
const { PermanentError, Postpone, Queue, Retry } = require('../index.js');
const { makeFolder, openOne, openTwo, runAlone } = require('./nodes.js');

/** @typedef {import('../index.js').Job} Job */

const HOUR = 3_600_000;
const onError = () => {};
/** @type {import('../index.js').Codec<Buffer>} */
const BYTES = { encode: (data) => data, decode: (payload) => payload };

/**
 * Works until `count` attempts have ended, and returns their jobs.
 * @param {import('../index.js').Queue} queue
 * @param {number} count
 * @param {import('../index.js').JobHandler} [handler]
 * @param {import('../index.js').WorkerOptions} [options]
 */
async function take(queue, count, handler = () => {}, options = {}) {
  const events = new EventEmitter();
  const done = once(events, 'done');
  /** @type {Job[]} */
  const jobs = [];
  const record = (/** @type {Job} */ job) => {
    if (jobs.push(job) === count) events.emit('done');
    return handler(job);
  };
  const worker = await queue.work(record, { concurrency: 1, onError, ...options });
  await done;
  await worker.stop();
  return jobs;
}

/**
 * Starts a worker whose handler returns only when it is cancelled, and waits for its first job.
 * @param {import('../index.js').Queue} queue
 */
async function hold(queue) {
  const events = new EventEmitter();
  const started = once(events, 'job');
  const handler = (/** @type {Job} */ job) => events.emit('job', job) && once(job.signal, 'abort');
  const worker = await queue.work(handler, { concurrency: 1, onError });
  return { worker, job: /** @type {Job} */ ((await started)[0]) };
}

/** @param {{ data: unknown }[]} jobs */
const dataOf = (jobs) => jobs.map((job) => job.data);

test('a handler and `get` see what `add` was given', async (t) => {
  const { member, client } = await openTwo(t);
  const queue = client.queue('q');
  assert.ok(queue instanceof Queue);
  await queue.configure({ keepCompleted: HOUR });
  const given = { key: 'é', priority: -2, headers: { traceparent: '00-1' } };
  const { id, duplicate } = await queue.add({ a: [1] }, given);
  const absent = { lastError: undefined, schedule: undefined, scheduledAt: undefined };
  const common = { id, data: { a: [1] }, ...given, ...absent };
  const stored = { payload: Buffer.from('{"a":[1]}'), dueAt: undefined, decodeError: undefined };
  const unstarted = { state: 'waiting', attempts: 0, cancelled: false, failures: [] };
  assert.deepEqual(await queue.get(id), { ...common, ...stored, ...unstarted });
  const [job] = await take(member.queue('q'), 1);
  assert.deepEqual({ ...job }, { ...common, attempt: 1, wasDelivered: false, token: job.token });
  assert.deepEqual([duplicate, job.signal.aborted], [false, false]);
  assert.equal((await queue.get(id))?.state, 'completed');
});

test('each job of `addMany` has its own options, and `dedupe` covers a call', async (t) => {
  const queue = (await openOne(t)).queue('q');
  assert.deepEqual(await queue.addMany([]), { ids: [], duplicate: false });
  const at = Date.now() + HOUR;
  const jobs = [
    { data: 'low', priority: -1 },
    { data: null },
    { data: 'later', at: new Date(at) },
    { data: 'high', priority: 5, key: 'k', headers: { a: 'b' } },
  ];
  const { ids } = await queue.addMany(jobs, { dedupe: 'once' });
  assert.deepEqual(await queue.addMany(jobs, { dedupe: 'once' }), { ids, duplicate: true });
  const { id } = await queue.add(0, { dedupe: 'one', dedupeWindow: HOUR });
  assert.deepEqual(await queue.add(1, { dedupe: 'one' }), { id, duplicate: true });
  const run = await take(queue, 4);
  assert.deepEqual(dataOf(run), ['high', null, 0, 'low']);
  assert.deepEqual([run[0].id, run[0].key, run[0].headers], [ids[3], 'k', { a: 'b' }]);
  const [delayed, ...others] = await queue.jobs().toArray();
  assert.deepEqual([delayed.id, delayed.state, delayed.dueAt, others], [ids[2], 'delayed', at, []]);
});

test('a transaction adds and completes jobs together with its writes', async (t) => {
  const node = await openOne(t);
  const [first, second] = [node.queue('first'), node.queue('second', { proc: 'mine' })];
  const transaction = node.transaction();
  transaction.append('log', 'a');
  transaction.add(first, 'a', { key: 'k', priority: 1, headers: { h: 'v' } });
  const [, id] = await transaction.commit();
  const refused = node.transact((t) => {
    t.add(first, 'b');
    t.expect('p', 'k', { value: 'other' });
  });
  await assert.rejects(refused, { code: 'RING_CONFLICT' });
  const [job] = await take(first, 1, async (job) => {
    await node.transact((t) => {
      t.add(second, job.data, { delay: HOUR });
      t.ack(job);
    });
    throw new Error('too late to fail');
  });
  assert.deepEqual([job.id, job.key, job.priority, job.headers], [id, 'k', 1, { h: 'v' }]);
  assert.deepEqual(await first.jobs().toArray(), []);
  assert.deepEqual(dataOf(await second.jobs({ state: 'delayed' }).toArray()), ['a']);
  const names = (await node.queues()).map(({ name, proc }) => `${name} ${proc}`);
  assert.deepEqual(names, ['first queue:first', 'second mine']);
});

test('dead jobs are listed in pages, retried and removed', async (t) => {
  const queue = (await openOne(t)).queue('q');
  const all = Array.from({ length: 300 }, (_, data) => ({ data, key: `k${data}` }));
  const { ids } = await queue.addMany(all);
  assert.equal(new Set((await queue.keys().toArray()).map(({ key }) => key)).size, 300);
  const fail = () => Promise.reject(new PermanentError('<gone>', { cause: new Error('410') }));
  await take(queue, 300, fail, { concurrency: 64 });
  const dead = await queue.jobs({ state: 'dead' }).toArray();
  assert.deepEqual(new Set(dead.map(({ id }) => id)), new Set(ids));
  assert.deepEqual([dead.length, dead[0].lastError, dead[0].attempts], [300, '<gone>: 410', 1]);
  assert.deepEqual(dataOf(await queue.jobs({ key: 'k299' }).toArray()), [299]);
  assert.deepEqual([await queue.retry(ids[0]), await queue.retry(ids[0])], [true, false]);
  assert.deepEqual([await queue.remove(ids[1]), await queue.remove(ids[1])], [true, false]);
  assert.equal(await queue.get(ids[1]), undefined);
  assert.equal(await queue.retryDead(), 298);
  const { counts, totals } = (await queue.status()) ?? assert.fail();
  assert.deepEqual([counts.waiting, counts.dead, totals.dead], [299, 0, 300]);
});

test('`configure` changes only the given options', async (t) => {
  const queue = (await openOne(t)).queue('q');
  const rate = { limit: 5, per: 1000, burst: 2 };
  const options = {
    ...{ attempts: Infinity, backoff: { min: 5, max: 50 }, jitter: 0.35, stallTimeout: 2000 },
    ...{ maxRunning: 7, rate, perKey: { concurrency: 3, rate }, keepDead: 0, keepCompleted: 9 },
  };
  await queue.configure(options);
  assert.deepEqual((await queue.status())?.options, options);
  await queue.configure({ attempts: 2, rate: null, perKey: { rate: { limit: 1, per: 500 } } });
  const perKey = { concurrency: 3, rate: { limit: 1, per: 500, burst: 1 } };
  const changed = (await queue.status())?.options;
  assert.deepEqual({ ...changed, rate }, { ...options, attempts: 2, perKey });
  assert.equal(changed?.rate, undefined);
});

test('a key is paused, overridden and reset', async (t) => {
  const queue = (await openOne(t)).queue('q');
  await queue.configure({ perKey: { rate: { limit: 1000, per: 1000 } } });
  await queue.key('a').pause();
  await queue.key('a').configure({ concurrency: 2, rate: null });
  await queue.addMany([...'ab'].map((key) => ({ data: key, key })));
  assert.deepEqual(dataOf(await take(queue, 1)), ['b']);
  const [status] = await queue.keys().toArray();
  assert.deepEqual(status, {
    ...{ key: 'a', waiting: 1, running: 0, retrying: 0, paused: true },
    ...{ limits: { concurrency: 2 }, overrides: { concurrency: 2, rate: null } },
  });
  await queue.key('a').resume();
  assert.equal((await queue.keys().next()).value?.paused, false);
  await queue.key('a').reset();
  assert.deepEqual((await queue.keys().next()).value?.overrides, {});
});

test('a running job cannot be removed, and a stop with a timeout costs no attempt', async (t) => {
  const queue = (await openOne(t)).queue('q');
  const { id } = await queue.add(1, { key: 'k' });
  const { worker, job } = await hold(queue);
  await assert.rejects(queue.remove(id), { code: 'RING_RUNNING' });
  await worker.stop({ timeout: 0 });
  assert.deepEqual([job.signal.aborted, await worker.ended], [true, undefined]);
  const [again] = await take(queue, 1);
  assert.deepEqual([again.id, again.attempt], [id, 1]);
});

test('a payload that cannot be encoded adds nothing', async (t) => {
  const node = await openOne(t);
  const queue = node.queue('q');
  const cyclic = { self: {} };
  cyclic.self = cyclic;
  const error = { name: 'TypeError', code: 'RING_INVALID', message: /^(jobs\[1\]\.)?data\b/ };
  for (const data of [undefined, [NaN], NaN, cyclic, { a: new Map() }, Buffer.alloc(1), () => {}]) {
    await assert.rejects(queue.add(data), error);
    await assert.rejects(queue.addMany([{ data: 1 }, { data }]), error);
    await assert.rejects(queue.schedule('s', { every: 1000 }, data), error);
    assert.throws(() => node.transaction().add(queue, data), error);
  }
  for (const encode of [() => assert.fail('no'), () => 1, async () => 'a']) {
    const codec = /** @type {any} */ ({ encode, decode: String });
    await assert.rejects(node.queue('q', { codec }).add(1), error);
  }
  assert.deepEqual(await node.queues(), []);
});

test('a payload that cannot be decoded fails its attempt, and is still shown', async (t) => {
  const node = await openOne(t);
  const [queue, raw] = [node.queue('q'), node.queue('q', { codec: BYTES })];
  await queue.configure({ attempts: 1 });
  const payloads = [Buffer.from('{'), Buffer.from('"\xff"', 'latin1'), Buffer.alloc(0)];
  const { ids } = await raw.addMany(payloads.map((data) => ({ data, key: 'k' })));
  await queue.add('good', { key: 'k' });
  /** @type {unknown[]} */
  const failed = [];
  const run = await take(queue, 1, undefined, { onError: (_, job) => failed.push(job?.id) });
  assert.deepEqual([dataOf(run), failed], [['good'], ids]);
  const dead = await queue.jobs({ state: 'dead' }).toArray();
  assert.deepEqual(dataOf(await raw.jobs().toArray()), payloads);
  assert.equal(dead.length, 3);
  for (const [at, { data, payload, decodeError, lastError }] of dead.entries()) {
    assert.deepEqual([data, payload, decodeError?.message], [undefined, payloads[at], lastError]);
    assert.match(String(lastError), /^the payload is not JSON: /);
  }
  const strict = node.queue('q', { codec: { encode: String, decode: () => assert.fail('no') } });
  assert.match(`${(await strict.get(ids[0]))?.decodeError}`, /cannot decode the payload: no/);
});

test('a codec may reuse its buffer', async (t) => {
  const buffer = Buffer.alloc(1);
  const encode = (/** @type {number} */ it) => buffer.fill(it);
  const queue = (await openOne(t)).queue('q', { codec: { encode, decode: (it) => it[0] } });
  await queue.addMany([{ data: 1 }, { data: 2 }]);
  assert.deepEqual(dataOf(await take(queue, 2)), [1, 2]);
});

test('bad input is refused with its name, and creates nothing', async (t) => {
  const node = /** @type {any} */ (await openOne(t));
  const queue = node.queue('q');
  const daily = { cron: '@daily' };
  const tooMany = { children: Array(1000).fill({ data: 1 }) };
  /** @type {[() => unknown, RegExp][]} */
  const cases = [
    [() => node.queue(''), /^name:/],
    [() => node.queue('q', { codec: JSON }), /^codec\.encode:/],
    [() => node.queue('a b').add(1), /name/],
    [() => queue.add(1, { priority: 6 }), /priority/],
    [() => queue.add(1, { priority: -256 }), /priority/],
    [() => queue.add(1, { priority: 0.5 }), /^priority:/],
    [() => queue.add(1, { key: '' }), /key/],
    [() => queue.add(1, { key: 'é'.repeat(128) }), /key/],
    [() => queue.add(1, { key: 7 }), /^key:/],
    [() => queue.add(1, { delay: -1 }), /^delay:/],
    [() => queue.add(1, { delay: Infinity }), /years/],
    [() => queue.add(1, { delay: 1, at: new Date() }), /^delay:/],
    [() => queue.addMany([1]), /^jobs\[0\]:/],
    [() => queue.addMany([{ data: 1, dedupe: 'k' }]), /^jobs\[0\]\.dedupe: unknown/],
    [() => queue.addMany(Array(1001).fill({ data: 1 })), /1,?000/],
    [() => node.transaction().add('q', 1), /^queue:/],
    [() => node.transact((/** @type {any} */ t) => t.add(queue, 1, { priority: 6 })), /priority/],
    [() => node.transaction().ack({ id: '1-0' }), /^token:/],
    [() => queue.get({ id: '1-0' }), /^id:/],
    [() => queue.get('first'), /\bid\b/],
    [() => queue.add(1, { ref: '' }), /^ref: expected 1 to 255 bytes/],
    [() => queue.add(1, { ref: 7 }), /^ref: expected a string/],
    [() => queue.add(1, { ref: 'r' }), /keep_?completed/i],
    [() => queue.add(1, { ref: 'r', dedupe: 'k' }), /dedup/],
    [() => queue.addMany([{ data: 1, ref: 'r' }]), /^jobs\[0\]\.ref: unknown/],
    [() => queue.cancel({ ref: 'é'.repeat(128) }), /^ref: expected 1 to 255 bytes/],
    [() => queue.cancel({ id: '1-0', ref: 'r' }), /^id:/],
    [() => queue.wait({ ref: 'r', timeout: 1 }), /^id\.timeout: unknown/],
    [() => queue.children(), /^id:/],
    [() => queue.add(1, { children: { data: 1 } }), /^children: expected an array/],
    [() => queue.add(1, { children: Array(1) }), /^children\[0\]:/],
    [() => queue.add(1, { children: [{}] }), /^children\[0\]\.data:/],
    [() => queue.add(1, { children: [{ data: 1, ref: 'r' }] }), /^children\[0\]\.ref: unknown/],
    [() => queue.add(1, { children: [{ data: 1, children: [] }] }), /\.children: unknown/],
    [() => queue.add(1, { children: [{ data: 1 }], delay: 1 }), /delay/],
    [() => queue.add(1, tooMany), /999/],
    [() => node.transact((/** @type {any} */ t) => t.add(queue, 1, tooMany)), /999/],
    [() => queue.jobs({ state: 'failed' }).next(), /state/],
    [() => queue.configure({ attempts: 0 }), /attempts/],
    [() => queue.configure({ attempts: -1 }), /attempts/],
    [() => queue.configure({ jitter: 1.5 }), /jitter/],
    [() => queue.configure({ jitter: NaN }), /^jitter:/],
    [() => queue.configure({ backoff: 1000 }), /^backoff: expected { min, max }/],
    [() => queue.configure({ backoff: { min: 2, max: 1 } }), /backoff/],
    [() => queue.configure({ rate: { limit: 0, per: 1000 } }), /rate/],
    [() => queue.configure({ rate: { limit: 1, per: 0 } }), /rate/],
    [() => queue.configure({ rate: { limit: 1 } }), /^rate\.per: is required/],
    [() => queue.configure({ perKey: { rate: { max: 1 } } }), /^perKey\.rate\.max: unknown/],
    [() => queue.key('k').configure({ concurrency: 0 }), /concurrency/],
    [() => queue.key('').pause(), /key/],
    [() => queue.key('k', { concurrency: 2 }), /configure/],
    [() => queue.schedule('s', '@daily', 1), /^rule:/],
    [() => queue.schedule('s', {}, 1), /cron/],
    [() => queue.schedule('s', { ...daily, every: 1000 }, 1), /every/],
    [() => queue.schedule('s', { ...daily, tz: 'UTC' }, 1), /^rule\.tz: unknown/],
    [() => queue.schedule('s', { cron: '61 * * * *' }, 1), /61/],
    [() => queue.schedule('s', { cron: '0 0 30 2 *' }, 1), /occur/],
    [() => queue.schedule('s', { ...daily, timeZone: 'Mars/Olympus' }, 1), /Mars\/Olympus/],
    [() => queue.schedule('s', { every: 999 }, 1), /1 s/],
    [() => queue.work({}), /^handler:/],
    [() => queue.work(onError, { concurrency: 0 }), /^concurrency: .* from 1 to 4096,/],
    [() => node.queue(''), /^name: expected 1 to 249 bytes/],
    [() => node.queue('', { proc: 'p' }), /^name: expected 1 to 255 bytes/],
    [() => queue.work(onError, { concurrency: 4097 }), /concurrency/],
    [() => new Postpone(-1), /^delay:/],
    [() => new Retry(NaN), /^delay:/],
  ];
  const calls = [
    ...'keys jobs status pause resume clear destroy configure retryDead schedules'
      .split(' ')
      .map((name) => queue[name].bind(queue)),
    ...'get wait cancel children retry remove unschedule add'
      .split(' ')
      .map((name) => queue[name].bind(queue, '1-0')),
    queue.addMany.bind(queue, []),
    queue.work.bind(queue, onError),
    queue.schedule.bind(queue, 's', daily, 1),
    node.queue.bind(node, 'q'),
    node.queues.bind(node),
    (/** @type {object} */ options) => node.transaction().add(queue, 1, options),
    (/** @type {object} */ options) => queue.key('k').configure(options),
  ];
  for (const call of calls) cases.push([() => call({ typo: 1 }), /^options\.typo: unknown/]);
  for (const [call, message] of cases)
    await assert.rejects(async () => call(), { code: 'RING_INVALID', message }, `${call}`);
  assert.deepEqual(await node.queues(), []);
});

test('a handler sees no store of `work`, of a listener or of another job', async (t) => {
  const node = await openOne(t);
  const [queue, storage] = [node.queue('q'), new AsyncLocalStorage()];
  t.after(() => storage.disable());
  node.handle('enter', () => storage.enterWith('request'));
  await node.request('k', 'enter');
  await queue.addMany([{ data: 1 }, { data: 2 }]);
  /** @type {unknown[]} */
  const stores = [];
  const handler = (/** @type {Job} */ job) => {
    stores.push(storage.getStore());
    storage.enterWith(job.id);
  };
  await storage.run('caller', () => take(queue, 2, handler));
  assert.deepEqual(stores, [undefined, undefined]);
});

test('a module runs on a thread, with the same job, outcomes and isolation', async (t) => {
  const file = path.join(makeFolder(t), 'handler.mjs');
  const source = `import { AsyncLocalStorage } from 'node:async_hooks';
    import { isMainThread } from 'node:worker_threads';
    import { PermanentError, Postpone, Retry } from '${pathToFileURL(`${__dirname}/../index.mjs`)}';
    const storage = new AsyncLocalStorage();
    export default ({ data, key, attempt, headers, signal }) => {
      const store = storage.getStore();
      storage.enterWith('job');
      if (\`\${data}\` === 'postpone') throw new Postpone(${HOUR});
      if (\`\${data}\` === 'retry') throw new Retry(${HOUR}, 'busy');
      const seen = [isMainThread, key, attempt, headers.a, signal.aborted, store];
      throw new PermanentError(seen.join());
    };`;
  fs.writeFileSync(file, source);
  const queue = (await openOne(t)).queue('q', { codec: BYTES });
  await queue.addMany(['postpone', 'retry'].map((text) => ({ data: Buffer.from(text) })));
  await queue.add(Buffer.from('last'), { key: 'k', priority: -1, headers: { a: 'b' } });
  const events = new EventEmitter();
  const failures = on(events, 'failed');
  const options = { concurrency: 1, onError: () => events.emit('failed') };
  const worker = await queue.work(file, options);
  await failures.next();
  await failures.next();
  await worker.stop();
  const [jobs, soon] = [await queue.jobs().toArray(), Date.now() + HOUR / 2];
  assert.deepEqual(
    jobs.map((job) => [job.state, job.attempts, job.lastError, Number(job.dueAt) > soon]),
    [
      ['retrying', 0, undefined, true],
      ['retrying', 1, 'busy', true],
      ['dead', 1, 'false,k,1,b,false,', false],
    ],
  );
});

test('failures go to stderr by default, and a stopped worker lets the process exit', async () => {
  const output = await runAlone(`
    const queue = (await open({ memory: true })).queue('q');
    const { id } = await queue.add(1);
    const logged = new Promise((resolve) => (console.error = (...args) => resolve(args)));
    const worker = await queue.work(() => Promise.reject('no route'));
    console.log(require('node:util').format(...(await logged)).replace(id, 'ID'));
    await worker.stop();`);
  assert.equal(output, 'libring: queue q, job ID: no route\n');
});

test('the concurrency of a worker changes while its handlers run', async (t) => {
  const queue = (await openOne(t)).queue('slots');
  await queue.addMany([{ data: 1 }, { data: 2 }]);
  const events = new EventEmitter();
  const starts = on(events, 'start');
  const hold = () => (events.emit('start'), once(events, 'end'));
  const worker = await queue.work(hold, { concurrency: 1, bridge: true });
  await starts.next();
  assert.throws(() => worker.setConcurrency(4097), /concurrency: .*0 to 4096/);

  worker.setConcurrency(2);
  await starts.next();
  worker.setConcurrency(0);
  events.emit('end');
  await queue.waitUntilDone();
  await worker.stop();
  worker.setConcurrency(1);
});
