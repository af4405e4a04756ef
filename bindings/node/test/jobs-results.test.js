// @ts-check
'use strict';
// Results, progress, failures, refs and children of jobs.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { decodeReport } = require('../lib/queue/codec.js');
const { neighbours, openOne } = require('./nodes.js');

const KEPT = { keepCompleted: 3_600_000, attempts: 1 };
const HANDLERS = {
  'a function': require('./jobs-handler.js'),
  'a thread': require.resolve('./jobs-handler.js'),
};

/**
 * @param {import('node:test').TestContext} t
 * @param {import('../index.js').ActiveJobHandler | string} handler
 */
async function start(t, handler) {
  const options = neighbours(t)('one');
  const queue = (await openOne(t, options)).queue('q');
  await queue.configure(KEPT);
  /** @type {any[]} */
  const errors = [];
  const worker = await queue.work(handler, { concurrency: 1, onError: (it) => errors.push(it) });
  /** Runs an action of jobs-handler.js. @param {string} ref */
  const run = async (ref, state = 'completed') => {
    await queue.add(ref, { ref, headers: { join: options.listen } });
    const info = (await queue.wait({ ref })) ?? assert.fail();
    assert.equal(info.state, state, info.failures?.[0]?.stack ?? ref);
    return info;
  };
  const stop = () => worker.stop().then(() => errors.map((error) => error.code ?? error));
  return { queue, run, stop };
}

for (const [name, handler] of Object.entries(HANDLERS)) {
  test(`${name} sets a result once, within its limits and its run`, async (t) => {
    const { run, stop } = await start(t, handler);
    assert.equal((await run('returns')).result, undefined);
    assert.equal((await run('limits')).result, 'x'.repeat(65_534));
    const { result, rawResult, worker, startedAt, endedAt } = await run('clone');
    assert.deepEqual([result, `${rawResult}`, worker], ['clone', '"clone"', 'one']);
    assert.ok(Number(startedAt) <= Number(endedAt));
    assert.equal((await run('stale')).result, undefined);
    assert.deepEqual(await stop(), []);
  });

  test(`${name} publishes its result with its own ack`, async (t) => {
    const { run, stop } = await start(t, handler);
    assert.equal((await run('ack')).result, null);
    assert.equal((await run('cancel', 'dead')).cancelled, true);
    assert.equal((await run('late')).result, undefined);
    assert.deepEqual(await stop(), ['RING_ACKED']);
  });

  test(`${name} that is stuck shows its last progress, and can be cancelled`, async (t) => {
    const { queue, run, stop } = await start(t, handler);
    await queue.configure({ stallTimeout: 5000 });
    const ended = run('block', 'dead');
    while ((await queue.get({ ref: 'block' }))?.progress?.step !== 10_000) await sleep(50);
    assert.equal(await queue.cancel({ ref: 'block' }), true);
    assert.equal((await ended).progress, undefined);
    assert.equal((await run('clone')).result, 'clone');
    assert.deepEqual(await stop(), []);
  });

  test(`${name} fails with a type, and a stack that has the causes`, async (t) => {
    const { run } = await start(t, handler);
    const [failure] = (await run('fail', 'dead')).failures ?? [];
    assert.deepEqual([failure.attempt, failure.type, failure.worker], [1, 'QuotaError', 'one']);
    assert.ok(Number(failure.startedAt) <= failure.endedAt);
    const stack = String(failure.stack);
    assert.match(stack, /outer\n +at .*jobs-handler\.js/);
    const causes = stack.match(/(?<=^Caused by: ).*/gm);
    assert.deepEqual(causes, ['AggregateError: all', 'RangeError: inner']);
    assert.doesNotMatch(stack, /hunter2/);
  });
}

test('any thrown value is a failure', async (t) => {
  const unreadable = Object.defineProperty(new Error('x'), 'stack', { get: assert.fail });
  const values = [undefined, 'text', Object.create(null), unreadable];
  const { run } = await start(t, (job) => Promise.reject(values[job.data]));
  for (const index of values.keys()) {
    const { failures = [] } = await run(String(index), 'dead');
    assert.deepEqual([failures.length, failures[0].type], [1, undefined]);
  }
});

test('a result that is not JSON decodes as undefined', () => {
  for (const text of ['', '{', '"\xff"'])
    assert.equal(decodeReport(Buffer.from(text, 'latin1')), undefined);
});

test('a ref names one job in every call, until that job is removed', async (t) => {
  const node = await openOne(t);
  const queue = node.queue('q');
  await queue.configure(KEPT);
  const ref = 'é';
  const { id } = await queue.add(1, { ref, delay: 3_600_000 });
  assert.deepEqual(await queue.add(2, { ref }), { id, duplicate: true });
  const addAgain = () => node.transact((t) => t.add(queue, 3, { ref }));
  await assert.rejects(addAgain(), { code: 'RING_NAME_TAKEN' });
  assert.deepEqual([await queue.retry({ ref }), await queue.remove({ ref })], [true, true]);
  assert.deepEqual([await queue.get({ ref }), await queue.cancel({ ref })], [undefined, false]);
  await addAgain();
  const info = await queue.get({ ref });
  assert.deepEqual([info?.data, info?.ref], [3, ref]);
});

test('a parent runs after its children, and reads their outcomes in pages', async (t) => {
  const queue = (await openOne(t)).queue('q');
  await queue.configure(KEPT);
  const children = Array.from({ length: 40 }, (_, data) => ({ data, key: `k${data}` }));
  const { id } = await queue.add('parent', { ref: 'all', children });
  const ids = (await queue.children({ ref: 'all' }).toArray()).map((child) => child.id);
  const child = await queue.get(ids[5]);
  assert.deepEqual([child?.parent, child?.key, child?.data], [id, 'k5', 5]);
  const { state, dueAt, children: counts } = (await queue.get(id)) ?? assert.fail();
  assert.deepEqual([state, dueAt, counts?.pending], ['delayed', undefined, 40]);

  await Promise.all([queue.remove(ids[0]), queue.cancel(ids[1]), queue.cancel(ids[2])]);
  /** @type {import('../index.js').ActiveJobHandler} */
  const handler = (job) => {
    if (job.data < 6) throw new Error('no luck');
    job.setResult(structuredClone(job).children ?? [job.data, job.parent, 'x'.repeat(60_000)]);
  };
  await queue.work(handler, { onError: () => {} });
  const expected = { pending: 0, completed: 34, dead: 3, cancelled: 2, removed: 1 };
  assert.deepEqual((await queue.wait(id))?.result, expected);
  const ended = await queue.children({ ref: 'all' }).toArray();
  const failed = ['removed', 'cancelled', 'cancelled', 'dead', 'dead', 'dead'];
  assert.deepEqual(
    ended.map(({ outcome, result }) => result?.slice(0, 2) ?? outcome),
    children.map(({ data }) => failed[data] ?? [data, id]),
  );
});

test('a transaction returns one id for each family, and keeps none that is invalid', async (t) => {
  const node = await openOne(t);
  const queue = node.queue('q', { proc: 'mine' });
  const transaction = node.transaction();
  transaction.add(queue, 'full', { children: Array(997).fill({ data: 1, headers: { a: 'b' } }) });
  const children = [{ data: 1 }, { data: undefined }];
  assert.throws(() => transaction.add(queue, 'invalid', { children }), TypeError);
  transaction.add(queue, 'empty', { children: [] });
  transaction.add(queue, 'plain');
  const jobs = await Promise.all((await transaction.commit()).map((id) => queue.get(id)));
  assert.deepEqual(
    jobs.map((job) => `${job?.data} ${job?.state} ${job?.children?.pending}`),
    ['full delayed 997', 'empty waiting 0', 'plain waiting undefined'],
  );
  const { id } = await queue.add('most', { children: Array(999).fill({ data: 1 }) });
  assert.equal((await queue.children(id).toArray()).length, 999);
});

test('a closing or closed node ignores progress, and refuses a result', async (t) => {
  const node = await openOne(t);
  await node.queue('q').add(1);
  /** @type {import('../index.js').ActiveJob} */
  const job = await new Promise((resolve) => node.queue('q').work(resolve));
  const closed = node.close();
  job.setProgress(1);
  await closed;
  job.setProgress(2);
  assert.throws(() => job.setResult(1), { code: 'RING_CLOSED' });
});
