// @ts-check
'use strict';
// Taking jobs: answers, cancellation, and the ends of jobs that get no answer.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { setFlagsFromString } = require('node:v8');
const { runInNewContext } = require('node:vm');
const { PermanentError, Postpone } = require('../index.js');
const addon = require('../lib/addon.js');
const { openOne, openTwo, runAlone } = require('./nodes.js');

const HOUR = 3_600_000;
/** No job stalls during a test, so one that returns was released. */
const SETTINGS = { keepCompleted: HOUR, stallTimeout: HOUR };

/** Opens a client whose queue has one job. @param {import('node:test').TestContext} t */
async function withJob(t) {
  const { member, client } = await openTwo(t);
  const queue = member.queue('q');
  await queue.configure(SETTINGS);
  const { id } = await queue.add('data');
  return { member, client, queue, id };
}

/** @param {import('../index.js').RingNode} node */
async function takeHistory(node) {
  const [{ attempt, wasDelivered }] = await node.take(['q']);
  return { attempt, wasDelivered };
}

test('each job has the name and the codec of its queue', async (t) => {
  const node = await openOne(t);
  const codec = { encode: String, decode: (/** @type {Buffer} */ it) => `<${it}>` };
  const texts = node.queue('texts', { proc: 'reader', codec });
  await texts.add('a');
  const [first] = await node.take(['json', texts]);
  const { id } = await node.queue('json').add({ b: 1 }, { key: 'k', headers: { h: 'v' } });
  const [second] = await node.take(['json', texts]);
  assert.deepEqual([first.queue, first.data], ['texts', '<a>']);
  const absent = { lastError: undefined, schedule: undefined, scheduledAt: undefined };
  const given = { id, queue: 'json', data: { b: 1 }, key: 'k', priority: 0, headers: { h: 'v' } };
  const attempt = { attempt: 1, wasDelivered: false, token: second.token };
  assert.deepEqual({ ...second }, { ...given, ...attempt, ...absent });
  assert.deepEqual(await node.take(['json', texts], { wait: 0 }), []);
});

test('a job is answered once, and a refused result leaves it held', async (t) => {
  const { client, queue, id } = await withJob(t);
  const [job] = await client.take(['q']);
  await assert.rejects(job.complete('x'.repeat(70_000)), { code: 'RING_INVALID' });
  assert.equal(job.isHeld, true);
  await job.complete({ sent: true });
  assert.equal(job.isHeld, false);
  for (const again of [job.complete(1), job.fail('late'), job.release()])
    await assert.rejects(again, { code: 'RING_MISUSE', message: /answered already/ });
  assert.deepEqual((await queue.get(id))?.result, { sent: true });
});

test('the error of `fail` decides what follows', async (t) => {
  const { client, queue, id } = await withJob(t);
  await (await client.take(['q']))[0].fail(new Postpone(0));
  const [job] = await client.take(['q']);
  assert.deepEqual([job.attempt, job.wasDelivered], [1, true]);
  await job.fail(new PermanentError('gone'));
  const { state, failures: [failure] = [] } = (await queue.get(id)) ?? assert.fail();
  assert.deepEqual([state, failure.type, failure.error], ['dead', 'PermanentError', 'gone']);
});

test('a transaction completes a taken job', async (t) => {
  const { client, queue, id } = await withJob(t);
  {
    await using job = (await client.take(['q']))[0];
    job.setResult(7);
    await client.transact((transaction) => transaction.ack(job));
  }
  const { state, result } = (await queue.get(id)) ?? assert.fail();
  assert.deepEqual([state, result], ['completed', 7]);
});

test('the answer to a cancelled job fails', async (t) => {
  const { client, queue, id } = await withJob(t);
  const [job] = await client.take(['q']);
  await queue.cancel(id);
  await assert.rejects(job.complete(), { code: 'RING_FENCED', message: /was cancelled/ });
  assert.equal((await queue.wait(id))?.state, 'dead');
});

test('a cancelled job needs no release', async (t) => {
  const { client, queue, id } = await withJob(t);
  const [job] = await client.take(['q']);
  await queue.cancel(id);
  await job.release();
  assert.equal((await queue.wait(id))?.state, 'dead');
});

test('`await using` releases a job, and a worker sees that it was delivered', async (t) => {
  const { client, queue } = await withJob(t);
  {
    await using job = (await client.take(['q']))[0];
    assert.equal(job.wasDelivered, false);
  }
  const { promise, resolve } = Promise.withResolvers();
  await using worker = await queue.work((job) => resolve([job.attempt, job.wasDelivered]));
  assert.deepEqual(await Promise.race([promise, worker.ended]), [1, true]);
});

test('the garbage collector releases a dropped job, and no other', async (t) => {
  const { member, client, queue } = await withJob(t);
  const [kept] = await client.take(['q']);
  const { id } = await queue.add('dropped');
  await client.take(['q']).then(() => {});
  setFlagsFromString('--expose-gc');
  while ((await queue.get(id))?.state === 'running') runInNewContext('gc')();
  assert.deepEqual(await takeHistory(member), { attempt: 1, wasDelivered: true });
  await kept.complete();
});

test('a close releases the held jobs, and ends a take that waits', async (t) => {
  const { member, client } = await withJob(t);
  const [job] = await client.take(['q']);
  const waiting = assert.rejects(client.take(['empty']), { code: 'RING_CANCELLED' });
  await client.close();
  await waiting;
  assert.equal(job.isHeld, false);
  await assert.rejects(job.complete(), { code: 'RING_CLOSED' });
  assert.deepEqual(await takeHistory(member), { attempt: 1, wasDelivered: true });
});

test('an abort ends a take that waits', async (t) => {
  const node = await openOne(t);
  const controller = new AbortController();
  const taking = node.take(['q'], { signal: controller.signal });
  controller.abort('enough');
  await assert.rejects(taking, { name: 'AbortError', cause: 'enough' });
  await node.queue('q').add('data');
  assert.deepEqual(await takeHistory(node), { attempt: 1, wasDelivered: false });
});

test('an abort that follows the result in the library returns the job unmarked', async (t) => {
  const { member, client } = await withJob(t);
  const controller = new AbortController();
  const cancel = t.mock.method(addon, 'cancel', () => addon.constants.RING_INVALID);
  const taking = client.take(['q'], { signal: controller.signal });
  controller.abort();
  await assert.rejects(taking, { name: 'AbortError', code: 'RING_CANCELLED' });
  assert.equal(cancel.mock.callCount(), 1);
  assert.deepEqual(await takeHistory(member), { attempt: 1, wasDelivered: false });
});

test('a payload that cannot be decoded fails its attempt, and the take goes on', async (t) => {
  const node = await openOne(t);
  const logged = t.mock.method(console, 'error', () => {});
  const raw = node.queue('q', { codec: { encode: String, decode: String } });
  await raw.configure({ ...SETTINGS, attempts: 1 });
  const { id } = await raw.add('{');
  const taking = node.take(['q']);
  assert.match(String((await raw.wait(id))?.lastError), /^the payload is not JSON/);
  await raw.add('1');
  assert.deepEqual([(await taking)[0].data, logged.mock.callCount()], [1, 1]);
});

test('a take that waits keeps the process alive, and a held job does not', async () => {
  const printed = await runAlone(`
    const node = await open({ memory: true, shards: 1 });
    await node.queue('q').add('late', { delay: 300 });
    [globalThis.job] = await node.take(['q']);
    console.log(job.data, job.isHeld);`);
  assert.equal(printed, 'late true\n');
});

test('invalid arguments are named', async (t) => {
  const node = /** @type {any} */ (await openOne(t));
  /** @type {[unknown[], RegExp][]} */
  const cases = [
    [['q'], /^queues: expected an array/],
    [[['q', 7]], /^queues\[1\]: expected a queue or its name/],
    [[['']], /^queues\[0\]: expected 1 to 249 bytes/],
    [[[]], /1,024/],
    [[['q', node.queue('q')]], /^take from queue "q"/],
    [[['q'], { count: 0 }], /^count: expected an integer from 1 to 4096/],
    [[['q'], { wait: -1 }], /^wait: expected a number/],
    [[['q'], { limit: 1 }], /^options.limit: unknown option/],
    [[['q'], {}, 1], /surplus argument/],
  ];
  for (const [args, message] of cases)
    await assert.rejects(node.take(...args), { code: 'RING_INVALID', message });
  assert.deepEqual(await node.queues(), []);
});
