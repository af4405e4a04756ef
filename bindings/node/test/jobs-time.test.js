// @ts-check
'use strict';
// Backoffs, schedules and cancellations of jobs, in virtual time.

const { simulate } = require('../simulation.js');

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { Postpone, Retry, RingError, open } = require('../index.js');
const { constants } = require('../lib/addon.js');

/** @typedef {import('../index.js').ActiveJob} Job */
/** @typedef {import('../index.js').Queue} Queue */

/**
 * Runs a scenario on a client of one member.
 * @param {(queue: Queue, node: import('../index.js').RingNode) => Promise<void>} scenario
 * @param {import('../simulation.js').SimulationOptions} [options]
 */
function withQueue(scenario, options = {}) {
  return simulate(options, async (sim) => {
    const node = await open({ client: true, join: sim.cluster(1, { shards: 1 }) });
    await scenario(node.queue('q'), node);
  });
}

/**
 * Starts a worker that records its starts, in tenths of a second from now, and its failures.
 * @param {Queue} queue
 * @param {import('../index.js').ActiveJobHandler} [handler]
 * @param {import('../index.js').WorkerOptions} [options]
 */
async function watch(queue, handler = () => {}, options = {}) {
  const begun = Date.now();
  /** @type {{ job: Job, at: number }[]} */
  const starts = [];
  /** @type {any[]} */
  const errors = [];
  const record = (/** @type {Job} */ job) => {
    starts.push({ job, at: Math.round((Date.now() - begun) / 100) / 10 });
    return handler(job);
  };
  const worker = await queue.work(record, { onError: (error) => errors.push(error), ...options });
  const timesOf = (/** @type {unknown} */ data) =>
    starts.filter(({ job }) => job.data === data).map(({ at }) => at);
  return { worker, starts, errors, timesOf };
}

/**
 * Times are in seconds, and the network may add a little.
 * @param {number[]} actual
 * @param {number[]} expected
 */
function assertNear(actual, expected, slack = 0.5) {
  const isNear = actual.every((at, i) => at >= expected[i] && at <= expected[i] + slack);
  assert.ok(actual.length === expected.length && isNear, `[${actual}] is not [${expected}]`);
}

test('what a handler throws decides the next start, and whether an attempt is used', () =>
  withQueue(async (queue) => {
    await queue.configure({ attempts: 4, backoff: { min: 1000, max: 8000 }, jitter: 0 });
    const errors = [
      new Error('first'),
      new Postpone(10_000),
      new Retry(20_000, 'busy'),
      Reflect.construct(RingError, [constants.RING_DISK_FULL]),
      Reflect.construct(RingError, [constants.RING_DIRECTORY_LOST]),
      'third',
      new Error('last'),
    ];
    const seen = await watch(queue, () => Promise.reject(errors.shift()));
    const { id } = await queue.add(1);
    await sleep(60_000);
    assertNear(seen.timesOf(1), [0, 1, 11, 31, 36, 41, 45], 1);
    const attempts = seen.starts.map(({ job }) => `${job.attempt} ${job.lastError ?? '-'}`);
    const postponed = ['3 busy', '3 busy', '3 busy'];
    assert.deepEqual(attempts, ['1 -', '2 first', '2 first', ...postponed, '4 third']);
    const reported = seen.errors.map(String);
    assert.deepEqual(reported, ['Error: first', 'Retry: busy', 'third', 'Error: last']);
    const job = await queue.get(id);
    assert.deepEqual([job?.state, job?.attempts, job?.lastError], ['dead', 4, 'last']);
  }));

test('an endless postponement lasts ten years', () =>
  withQueue(async (queue) => {
    await watch(queue, () => Promise.reject(new Postpone(Infinity)));
    const { id } = await queue.add(1);
    await sleep(500);
    const job = (await queue.get(id)) ?? assert.fail();
    const days = Math.round((Number(job.dueAt) - Date.now()) / 86_400_000);
    assert.deepEqual([job.state, job.attempts, days], ['retrying', 0, 3650]);
  }));

// 2026-01-04 is a Sunday, and Paris is one hour ahead of UTC.
const NINE = Date.parse('2026-01-04T08:00:00Z');

test('a schedule and its job show what `schedule` was given', () =>
  withQueue(
    async (queue) => {
      const { starts } = await watch(queue);
      const timeZone = 'Europe/Paris';
      const cron = '0 9 * * 7';
      await queue.schedule('s0', { cron, timeZone }, 0, { key: 'k', priority: 2 });
      await queue.schedule('daily', { cron: '@daily' }, 'daily');
      await sleep(60_000);
      const seen = starts.map(({ job }) => [job.schedule, job.data, job.scheduledAt, job.priority]);
      assert.deepEqual(seen, [['s0', 0, NINE, 2]]);
      const [daily, first] = await queue.schedules();
      assert.deepEqual([daily.timeZone, daily.next], ['UTC', Date.parse('2026-01-05T00:00Z')]);
      assert.deepEqual(first, {
        ...{ name: 's0', cron, timeZone, key: 'k', priority: 2, overlap: false },
        ...{ next: NINE + 7 * 86_400_000, added: 1, skipped: 0 },
        ...{ data: 0, payload: Buffer.from('0'), decodeError: undefined },
        lastJob: starts.find(({ job }) => job.data === 0)?.job.id,
      });
    },
    { start: new Date(NINE - 30_000) },
  ));

test('`maxRunTime` aborts the signal and fails the attempt', () =>
  withQueue(async (queue) => {
    await queue.configure({ attempts: 1, stallTimeout: 1000 });
    const seen = await watch(queue, (job) => once(job.signal, 'abort'), { maxRunTime: 5000 });
    const { id } = await queue.add(1);
    await sleep(4000);
    assert.equal((await queue.get(id))?.state, 'running');
    await sleep(2000);
    assert.equal((await queue.get(id))?.state, 'dead');
    assert.deepEqual(seen.errors, [seen.starts[0].job.signal.reason]);
    assert.match(seen.errors[0].message, new RegExp(`^job ${id} of queue "q": .*maxRunTime`));
  }));

test('`clear` cancels running jobs, and `destroy` also ends the worker', () =>
  withQueue(async (queue, node) => {
    const { worker, starts } = await watch(queue, (job) => once(job.signal, 'abort'));
    await queue.addMany([{ data: 1 }, { data: 2, delay: 60_000 }]);
    await sleep(1000);
    await queue.clear();
    await once(starts[0].job.signal, 'abort');
    assert.deepEqual(await queue.jobs().toArray(), []);
    await queue.add(3);
    await sleep(1000);
    assert.equal(await queue.destroy(), true);
    assert.equal((await worker.ended)?.code, 'RING_NO_PROC');
    const aborted = starts.map(({ job }) => job.signal.aborted && job.data);
    assert.deepEqual([aborted, await node.queues(), await node.topics()], [[1, 3], [], []]);
  }));

test('`cancel` aborts a handler and refuses its ack, and neither is an error', () =>
  withQueue(async (queue, node) => {
    await queue.configure({ keepCompleted: 60_000 });
    const { errors, starts } = await watch(queue, async (job) => {
      assert.equal(await queue.cancel(job.id), true);
      if (job.data === 'sleep') await sleep(60_000, undefined, { signal: job.signal });
      if (job.data === 'result') job.setResult(1);
      if (job.data !== 'ack') return;
      const acked = node.transact((t) => t.ack(job));
      await acked.catch((cause) => Promise.reject(new Error('no charge', { cause })));
    });
    for (const data of ['sleep', 'return', 'result', 'ack']) {
      const { id } = await queue.add(data);
      const info = await queue.wait(id, { timeout: 5500 });
      assert.deepEqual([info?.state, info?.cancelled, info?.result], ['dead', true, undefined]);
      assert.deepEqual([await queue.cancel(id), await queue.retry(id)], [true, false]);
    }
    await sleep(20_000);
    assert.deepEqual([errors, starts.length], [[], 4]);
    assert.match(starts[0].job.signal.reason.message, /the job was cancelled$/);
    const status = await queue.status();
    assert.deepEqual([status?.cancelled, status?.totals.dead, status?.workers], [4, 0, 1]);
  }));

test('an ack that is refused for another reason is an error', () =>
  withQueue(async (queue, node) => {
    const { errors } = await watch(queue, async (job) => {
      await queue.clear();
      await node.transact((t) => t.ack(job));
    });
    await queue.add(1);
    await sleep(5000);
    assert.deepEqual([errors.length, errors[0].code], [1, 'RING_FENCED']);
  }));

test('progress is throttled, and ends with its attempt, as does a result', () =>
  withQueue(async (queue) => {
    await queue.configure({ keepCompleted: 60_000 });
    await watch(queue, async (job) => {
      if (job.attempt > 1) return;
      for (const step of [0, 1, 2]) job.setProgress(await sleep(10, step));
      job.setResult('lost');
      await sleep(2000);
      throw new RangeError('outer', { cause: new Error('inner') });
    });
    const { id } = await queue.add(1);
    await sleep(500);
    for (const expected of [0, 2, undefined]) {
      assert.equal((await queue.get(id))?.progress, expected);
      await sleep(1000);
    }
    const info = await queue.wait(id);
    assert.deepEqual([info?.state, info?.result], ['completed', undefined]);
    assert.equal(info?.failures?.[0].stack, 'RangeError: outer\nCaused by: Error: inner');
  }));

test('`wait` ends with its timeout, its signal or a removal, and has no other limit', () =>
  withQueue(async (queue) => {
    const { id } = await queue.add(1);
    await assert.rejects(queue.wait(id), { code: 'RING_INVALID', message: /keep_?completed/i });
    await queue.configure({ keepCompleted: 60_000 });
    const unlimited = queue.wait(id);
    const begun = Date.now();
    await assert.rejects(queue.wait(id, { timeout: 90_000 }), { code: 'RING_TIMEOUT' });
    const signal = AbortSignal.timeout(1000);
    await assert.rejects(queue.wait(id, { signal }), { name: 'AbortError' });
    await queue.remove(id);
    assert.deepEqual([await unlimited, await queue.wait({ ref: 'none' })], [undefined, undefined]);
    assertNear([(Date.now() - begun) / 1000], [91]);
  }));

test('a clock error is reported, and does not stop a schedule', () =>
  simulate({}, async (sim) => {
    const node = await sim.on('a', () => open({ memory: true, shards: 1 }));
    const queue = node.queue('q');
    await queue.schedule('tick', { every: 10_000 }, null, { overlap: true });
    sim.stepClock('a', 8 * 3_600_000);
    await sleep(1000);
    sim.stepClock('a', -8 * 3_600_000);
    const [{ problem }] = await once(node, 'scheduleStalled');
    assert.match(problem, /ahead of this member's clock/);
    await sleep(31_000);
    assert.equal((await queue.schedules())[0].added, 3);
    await node.close();
  }));
