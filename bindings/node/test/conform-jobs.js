// @ts-check
'use strict';
// The calls of conform.js for job queues.

const { PermanentError, Postpone, Retry } = require('../index.js');
const { recordOf } = require('./conform-topics.js');

/** @typedef {import('../index.js').ActiveJob<Buffer>} Job */
/** @typedef {import('../index.js').Queue<Buffer>} Queue */
/** @typedef {import('../index.js').RingNode} RingNode */
/** @typedef {import('./conform.js').Args} Args */
/** @typedef {{ node: RingNode, t: import('../index.js').Transaction }} Host */
/** @typedef {[name: string, value: unknown]} Pair */

/** @type {import('../index.js').Codec<Buffer>} */
const codec = { encode: (data) => data, decode: (payload) => payload };
const onError = () => {};
/** The errors of the values of `does`. @type {{ [does: string]: () => Error }} */
const FAILURES = {
  fail: () => new Error('no luck'),
  retry: () => new Retry(0, 'busy'),
  permanent: () => new PermanentError('gone'),
  postpone: () => new Postpone(3_600_000),
};
/** The taken jobs, by their bodies. @type {{ [body: string]: import('../index.js').TakenJob }} */
const taken = {};

/** @type {(args: Args, name: string) => string | undefined} */
const textOf = (args, name) => args.optional(name)?.toString();
/** @param {Args} args */
const placeOf = (args) => ({ key: textOf(args, 'key'), priority: args.number('priority') });
/** @param {Args} args */
const targetOf = (args) => (args.has('ref') ? { ref: args.text('ref') } : args.text('id'));
/** @param {Buffer[]} parts */
const toNewJob = ([data, key, rank]) => ({ data, key: `${key}` || undefined, priority: +rank });

/** @param {Args} args */
function optionsOf(args) {
  const children = args.has('child') ? args.all('child').map(toNewJob) : undefined;
  return { ...placeOf(args), ...recordOf(args), ref: textOf(args, 'ref'), children };
}

/** @type {(args: Args, name: string) => import('../index.js').Rate | null | undefined} */
function rateOf(args, name) {
  if (!args.has(name)) return undefined;
  const [limit, per, burst] = args.all(name)[0].map(Number);
  return args.text(name) === 'none' ? null : { limit, per, burst };
}

/** @param {Args} args */
function limitsOf(args) {
  return { concurrency: args.number('key_concurrency'), rate: rateOf(args, 'key_rate') };
}

/** @param {Args} args */
function settingsOf(args) {
  const [min, max] = [args.number('backoff_min_ms'), args.number('backoff_max_ms')];
  const percent = args.number('jitter_percent');
  return {
    attempts: args.text('attempts') === 'none' ? Infinity : args.number('attempts'),
    backoff: min === undefined || max === undefined ? undefined : { min, max },
    jitter: percent && percent / 100,
    stallTimeout: args.number('stall_timeout_ms'),
    maxRunning: args.number('max_running'),
    rate: rateOf(args, 'rate'),
    perKey: limitsOf(args),
    keepDead: args.number('keep_dead_ms'),
    keepCompleted: args.number('keep_completed_ms'),
  };
}

/** @param {import('../index.js').Rate | undefined} rate */
const showRate = (rate) => rate && [rate.limit, rate.per, rate.burst];
/** @param {import('../index.js').KeyLimits} it */
const showLimits = (it) => ({ key_concurrency: it.concurrency, key_rate: showRate(it.rate) });
/** @param {Partial<import('../index.js').JobDetails>} details */
function showDetails({ key, priority, lastError, ref, parent, children: it }) {
  const children = it && [it.pending, it.completed, it.dead, it.cancelled, it.removed];
  return { key, priority: priority || undefined, error: lastError, ref, parent, children };
}
/** @type {(job: import('../index.js').JobDetails) => Pair[]} */
const showHeaders = (job) => Object.entries(job.headers).map((header) => ['header', header]);

/** @param {import('../index.js').QueueStatus} status */
function showStatus({ paused, counts, totals }) {
  const { delayed, waiting, running, retrying, dead, completed } = counts;
  return Object.entries({
    paused,
    counts: [delayed, waiting, running, retrying, dead, completed],
    totals: [totals.completed, totals.failed, totals.dead],
  });
}

/** @param {import('../index.js').QueueStatus} status */
function showOptions({ options }) {
  return Object.entries({
    attempts: options.attempts === Infinity ? undefined : options.attempts,
    backoff: [options.backoff.min, options.backoff.max],
    jitter_percent: Math.round(options.jitter * 100),
    stall_timeout_ms: options.stallTimeout,
    max_running: options.maxRunning,
    rate: showRate(options.rate),
    ...showLimits(options.perKey),
    keep_dead_ms: options.keepDead,
    keep_completed_ms: options.keepCompleted,
  });
}

/** @type {(queue: Queue, args: Args, host: Host) => Promise<Pair[]>} */
async function work(queue, args, { node }) {
  /** @type {Pair[]} */
  const pairs = [];
  let left = args.number('count') ?? 1;
  const handler = async (/** @type {Job} */ job) => {
    const { data, attempt, schedule, scheduledAt } = job;
    const origin = { schedule: schedule && [schedule, scheduledAt] };
    pairs.push(...Object.entries({ job: data, attempt, ...showDetails(job), ...origin }));
    pairs.push(...showHeaders(job));
    if (args.has('progress')) {
      job.setProgress(args.number('progress'));
      let stored;
      while (stored === undefined) stored = (await queue.get(job.id))?.progress;
      pairs.push(['progress', stored]);
    }
    if (args.has('result')) job.setResult(args.number('result'));
    if (--left === 0) await (await starting).stop();
    const does = args.text('does');
    if (does in FAILURES) throw FAILURES[does]();
    if (does === 'remove')
      await queue.remove(job.id).catch(({ code }) => {
        pairs.push(['refused', code.slice('RING_'.length).toLowerCase()]);
      });
    if (does === 'ack')
      await node.transact((t) => {
        t.put('acked', data, 'yes');
        t.ack(job);
      });
  };
  const starting = queue.work(handler, { concurrency: args.number('concurrency') ?? 1, onError });
  await (await starting).ended;
  return pairs;
}

/** @type {(host: Host, args: Args) => Promise<Pair[]>} */
async function take({ node }, args) {
  const options = { proc: textOf(args, 'proc'), codec };
  const queues = args.all('queue').map(([name]) => node.queue(`${name}`, options));
  const limits = { count: args.number('count'), wait: args.number('wait_ms') ?? 0 };
  return (await node.take(queues, limits)).flatMap((job) => {
    const { data, queue, attempt, wasDelivered: delivered } = job;
    taken[`${data}`] = job;
    const pairs = Object.entries({ job: [data, queue], attempt, ...showDetails(job) });
    return [...pairs, ...showHeaders(job), ...Object.entries({ delivered })];
  });
}

/** @type {{ [call: string]: [string, (queue: Queue, args: Args, host: Host) => unknown] }} */
const CALLS = {
  txn_add: [
    'transaction.add',
    (queue, args, { t }) => t.add(queue, args.bytes('body'), optionsOf(args)),
  ],
  job_add: [
    'queue.add',
    async (queue, args) => {
      const options = { ...optionsOf(args), dedupe: args.optional('dedupe') };
      return [['id', (await queue.add(args.bytes('body'), options)).id]];
    },
  ],
  job_add_many: [
    'queue.addMany',
    async (queue, args) => {
      const jobs = args.all('job').map(toNewJob);
      return (await queue.addMany(jobs)).ids.map((id) => ['id', id]);
    },
  ],
  job_get: [
    'queue.get',
    async (queue, args) => {
      const job = await queue.get(targetOf(args));
      if (!job) return [];
      const { data, state, id, attempts, dueAt: due } = job;
      const fields = { job: [data, state], id, attempts, ...showDetails(job), due };
      return [...Object.entries(fields), ...showHeaders(job)];
    },
  ],
  jobs: [
    'queue.jobs',
    async (queue, args) => {
      /** @type {any} */
      const filter = { state: textOf(args, 'state'), key: textOf(args, 'key') };
      return (await queue.jobs(filter).toArray()).map((job) => ['job', [job.data, job.state]]);
    },
  ],
  job_retry: ['queue.retry', async (it, args) => [['retried', await it.retry(targetOf(args))]]],
  job_retry_dead: ['queue.retryDead', async (queue) => [['retried', await queue.retryDead()]]],
  job_remove: ['queue.remove', async (it, args) => [['removed', await it.remove(targetOf(args))]]],
  job_cancel: [
    'queue.cancel',
    async (queue, args) => [['cancelled', await queue.cancel(targetOf(args))]],
  ],
  job_wait: [
    'queue.wait',
    async (queue, args) => {
      const job = await queue.wait(targetOf(args), { timeout: args.number('wait_ms') });
      if (!job) return [];
      const { data, state, cancelled, result, worker, failures = [] } = job;
      const pairs = Object.entries({ job: [data, state], cancelled, result, worker });
      return [...pairs, ...failures.map((it) => ['failure', [it.attempt, it.worker]])];
    },
  ],
  job_children: [
    'queue.children',
    async (queue, args) =>
      (await queue.children(targetOf(args)).toArray()).flatMap(({ id, outcome, result }) =>
        Object.entries({ child: [id, outcome], result }),
      ),
  ],
  work: ['queue.work', work],
  worker_ended: [
    'worker.ended',
    async (queue) => {
      const worker = await queue.work(() => {}, { onError });
      await queue.destroy();
      throw await worker.ended;
    },
  ],
  queue_configure: ['queue.configure', (queue, args) => queue.configure(settingsOf(args))],
  queue_status: [
    'queue.status',
    async (queue, args) => {
      const status = await queue.status();
      return status && (args.has('options') ? showOptions : showStatus)(status);
    },
  ],
  queue_pause: ['queue.pause', (queue) => queue.pause()],
  queue_resume: ['queue.resume', (queue) => queue.resume()],
  queue_clear: ['queue.clear', (queue) => queue.clear()],
  queue_wait: [
    'queue.waitUntilDone',
    (queue, args) => queue.waitUntilDone({ timeout: args.number('wait_ms') }),
  ],
  queue_destroy: ['queue.destroy', async (queue) => [['existed', await queue.destroy()]]],
  queue_keys: [
    'queue.keys',
    async (queue) =>
      (await queue.keys().toArray()).flatMap(({ key, paused, limits, ...it }) => {
        const counts = [it.waiting, it.running, it.retrying];
        return Object.entries({ key, counts, paused, ...showLimits(limits) });
      }),
  ],
  key_configure: [
    'queue.key(…).configure',
    (queue, args) => queue.key(args.text('key')).configure(limitsOf(args)),
  ],
  key_pause: ['queue.key(…).pause', (queue, args) => queue.key(args.text('key')).pause()],
  key_resume: ['queue.key(…).resume', (queue, args) => queue.key(args.text('key')).resume()],
  key_reset: ['queue.key(…).reset', (queue, args) => queue.key(args.text('key')).reset()],
  schedule_set: [
    'queue.schedule',
    (queue, args) => {
      const every = args.number('every_ms');
      const cron = { cron: args.text('cron'), timeZone: textOf(args, 'time_zone') };
      const options = { ...placeOf(args), overlap: args.has('overlap') };
      const rule = every === undefined ? cron : { every };
      return queue.schedule(args.text('name'), rule, args.bytes('body'), options);
    },
  ],
  schedule_remove: [
    'queue.unschedule',
    async (queue, args) => [['removed', await queue.unschedule(args.text('name'))]],
  ],
  schedules: [
    'queue.schedules',
    async (queue) =>
      (await queue.schedules()).flatMap((it) => {
        const rule = { cron: it.cron && [it.cron, it.timeZone], every_ms: it.every };
        const { name, data, overlap } = it;
        return Object.entries({ schedule: [name, data], ...rule, ...showDetails(it), overlap });
      }),
  ],
};

/** @type {{ [call: string]: [string, (host: Host, args: Args) => any] }} */
const JOB_CALLS = {
  queues: [
    'node.queues',
    async ({ node }) => (await node.queues()).map(({ name, proc }) => ['queue', [name, proc]]),
  ],
  take: ['node.take', take],
  taken_held: ['job.isHeld', (_, args) => [['held', taken[args.text('job')].isHeld]]],
  taken_complete: [
    'job.complete',
    (_, args) => taken[args.text('job')].complete(args.number('result')),
  ],
  taken_fail: [
    'job.fail',
    (_, args) => taken[args.text('job')].fail(FAILURES[args.text('does')]()),
  ],
  taken_release: ['job.release', (_, args) => taken[args.text('job')].release()],
};
for (const [call, [spelling, perform]] of Object.entries(CALLS)) {
  JOB_CALLS[call] = [
    spelling,
    (host, args) => {
      const queue = host.node.queue(args.text('queue'), { proc: textOf(args, 'proc'), codec });
      return perform(queue, args, host);
    },
  ];
}

exports.JOB_CALLS = JOB_CALLS;
