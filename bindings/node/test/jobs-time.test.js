// @ts-check
'use strict';
// Delays, backoffs, rates, schedules and cancellations of jobs, in virtual time.

const { simulate } = require('../simulation.js');

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { PermanentError, Postpone, Retry, RingError, open } = require('../index.js');
const { constants } = require('../lib/addon.js');

/** @typedef {import('../index.js').Job} Job */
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
 * @param {import('../index.js').JobHandler} [handler]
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

test('a job starts after its delay, at its time, or when it is retried', () =>
  withQueue(async (queue) => {
    const { timesOf } = await watch(queue);
    await queue.add('delay', { delay: 20_000 });
    await queue.add('at', { at: Date.now() + 10_000 });
    const jobs = ['early', 'never'].map((data) => ({ data, delay: 25_000 }));
    const { ids } = await queue.addMany(jobs);
    await sleep(5000);
    assert.deepEqual([await queue.retry(ids[0]), await queue.remove(ids[1])], [true, true]);
    await sleep(30_000);
    assertNear(['early', 'at', 'delay', 'never'].flatMap(timesOf), [5, 10, 20]);
  }));

test('what a handler throws decides the next start, and whether an attempt is used', () =>
  withQueue(async (queue) => {
    await queue.configure({ attempts: 4, backoff: { min: 1000, max: 8000 }, jitter: 0 });
    const errors = [
      new Error('first'),
      new Postpone(10_000),
      new Retry(20_000, 'busy'),
      Reflect.construct(RingError, [constants.RING_DISK_FULL]),
      'third',
      new Error('last'),
    ];
    const seen = await watch(queue, () => Promise.reject(errors.shift()));
    const { id } = await queue.add(1);
    await sleep(60_000);
    assertNear(seen.timesOf(1), [0, 1, 11, 31, 36, 40], 1);
    const attempts = seen.starts.map(({ job }) => `${job.attempt} ${job.lastError ?? '-'}`);
    assert.deepEqual(attempts, ['1 -', '2 first', '2 first', '3 busy', '3 busy', '4 third']);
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

test('a key keeps its order through failures, and does not delay other keys', () =>
  withQueue(async (queue) => {
    await queue.addMany(['a1', 'a2', 'a3', 'b1'].map((data) => ({ data, key: data[0] })));
    const { timesOf } = await watch(queue, ({ data, attempt }) => {
      if (data === 'a1' && attempt === 1) throw new Retry(5000);
      if (data === 'a2') throw new PermanentError('gone');
      return sleep(2000);
    });
    await sleep(20_000);
    assertNear(['b1', 'a1', 'a2', 'a3'].flatMap(timesOf), [0, 0, 5, 7, 7]);
  }));

test('rates space the starts of a key and of a queue', () =>
  withQueue(async (queue, node) => {
    await queue.configure({ perKey: { rate: { limit: 1, per: 2000 } } });
    await queue.key('slow').configure({ rate: { limit: 1, per: 5000 } });
    for (const key of ['usual', 'slow']) await queue.addMany(Array(3).fill({ data: key, key }));
    const whole = node.queue('whole');
    await whole.configure({ rate: { limit: 1, per: 3000, burst: 2 } });
    await whole.addMany(Array(4).fill({ data: 1 }));
    const [keyed, plain] = [await watch(queue), await watch(whole)];
    await sleep(20_000);
    assertNear(['usual', 'slow'].flatMap(keyed.timesOf), [0, 2, 4, 0, 5, 10]);
    assertNear(plain.timesOf(1), [0, 0, 3, 6]);
  }));

test('a pause holds jobs back until `resume`', () =>
  withQueue(async (queue) => {
    await queue.pause();
    const { timesOf } = await watch(queue);
    await queue.add(1);
    await sleep(10_000);
    assert.equal((await queue.status())?.paused, true);
    await queue.resume();
    await sleep(1000);
    assertNear(timesOf(1), [10]);
  }));

// 2026-01-04 is a Sunday, and Paris is one hour ahead of UTC.
const NINE = Date.parse('2026-01-04T08:00:00Z');

test('schedules add jobs at their occurrences, as people write them', () =>
  withQueue(
    async (queue) => {
      const { starts } = await watch(queue);
      const timeZone = 'Europe/Paris';
      const crons = ['0 9 * * 7', '  0  9 * jan Sun ', '0 0 9 * JAN-mar SUN', '@hourly'];
      for (const [at, cron] of crons.entries())
        await queue.schedule(`s${at}`, { cron, timeZone }, at, { key: 'k', priority: 2 });
      await queue.schedule('daily', { cron: '@daily' }, 'daily');
      await sleep(60_000);
      const seen = starts.map(({ job }) => [job.schedule, job.data, job.scheduledAt, job.priority]);
      assert.deepEqual(
        seen.sort(),
        crons.map((_, at) => [`s${at}`, at, NINE, 2]),
      );
      const [daily, first] = await queue.schedules();
      assert.deepEqual([daily.timeZone, daily.next], ['UTC', Date.parse('2026-01-05T00:00Z')]);
      assert.deepEqual(first, {
        ...{ name: 's0', cron: crons[0], timeZone, key: 'k', priority: 2, overlap: false },
        ...{ next: NINE + 7 * 86_400_000, added: 1, skipped: 0 },
        ...{ data: 0, payload: Buffer.from('0'), decodeError: undefined },
        lastJob: starts.find(({ job }) => job.data === 0)?.job.id,
      });
    },
    { start: new Date(NINE - 30_000) },
  ));

test('a schedule skips occurrences while its job is unfinished, unless it overlaps', () =>
  withQueue(async (queue) => {
    await queue.schedule('alone', { every: 10_000 }, 1);
    await queue.schedule('overlapping', { every: 10_000 }, 2, { overlap: true });
    await sleep(35_000 - (Date.now() % 10_000));
    const counts = (await queue.schedules()).map((it) => [it.every, it.added, it.skipped]);
    assert.deepEqual(counts.flat(), [10_000, 1, 2, 10_000, 3, 0]);
    assert.equal(await queue.unschedule('overlapping'), true);
    await sleep(20_000);
    assert.equal((await queue.status())?.counts.waiting, 4);
  }));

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

test('the id of a job in another queue names no job', () =>
  withQueue(async (queue, node) => {
    await queue.add(1, { delay: 60_000 });
    await sleep(10);
    const { id } = await node.queue('other').add(2);
    const results = [await queue.get(id), await queue.retry(id), await queue.remove(id)];
    assert.deepEqual(results, [undefined, false, false]);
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
