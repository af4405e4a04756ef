// @ts-check
'use strict';
// Workers: handlers that run on the jobs of a queue.

const { constants } = require('../addon.js');
const check = require('../check.js');
const { WORD, prefixEnd } = require('../fields.js');
const { SHARED_CONCURRENCY_MAX, Loop, loopArgs } = require('../loop.js');
const { Run } = require('../run.js');
const { runnersOf } = require('../runner.js');
const { traceOf } = require('../trace.js');
const { Attempt, report, toJobFailure, toPostponement } = require('./attempt.js');
const { readItems } = require('./items.js');

const { RING_OP_QUEUE_WORK, RING_ARG_BRIDGE } = constants;

/** @typedef {import('./queue.js').Target} Target */

const OPTIONS = ['concurrency', 'maxRunTime', 'restartAfter', 'bridge', 'onError'];

class Worker extends Loop {
  /** @param {number} concurrency */
  setConcurrency(concurrency) {
    check.count('concurrency', concurrency, SHARED_CONCURRENCY_MAX);
    Loop.setConcurrency(this, concurrency);
  }
}

/** The job that a handler receives. */
class Job extends Attempt {
  #run;

  /**
   * @param {JobRun} run
   * @param {import('./items.js').Item} item
   * @param {string} token
   */
  constructor(run, item, token) {
    super(run, item, token);
    this.#run = run;
  }

  get signal() {
    return this.#run.signal;
  }
}

class JobRun extends Run {
  #target;
  #payload;

  /**
   * @param {Target} target
   * @param {import('../record.js').Record} record
   */
  constructor(target, record) {
    super(record.id);
    const data = record.bytes();
    const [item] = readItems(data);
    this.#target = target;
    this.#payload = item.payload;
    this.subject = new Job(this, item, data.toString('utf8', WORD, prefixEnd(data)));
  }

  get label() {
    return `job ${this.subject.id} of queue "${this.#target.name}"`;
  }

  get reporter() {
    return this;
  }

  /** @type {import('./active.js').Reporter['report']} */
  report(kind, json) {
    report(this.#target.calls, this, kind, json);
  }

  /** Decoding is part of the run, so that its error fails the attempt. */
  toArgument() {
    this.subject.data = this.#target.codec.decode(this.#payload);
    return this.subject;
  }

  toMessage() {
    const job = this.toArgument();
    return { job: { ...job }, isBuffer: Buffer.isBuffer(job.data) };
  }
}

/**
 * Creates the queue if necessary, and starts a worker.
 * @param {Target} target
 * @param {unknown} handler
 * @param {import('../../index.js').WorkerOptions<any> | undefined} options
 */
async function work(target, handler, options) {
  const { calls, name } = target;
  const warn = (/** @type {unknown} */ error, /** @type {Job | undefined} */ job) =>
    console.error('libring: queue %s:', job ? `${name}, job ${job.id}` : name, error);
  const given = check.options(options, OPTIONS);
  const { concurrency, maxRunTime, restartAfter, bridge = false, onError } = given;
  const runners = runnersOf(handler, false, restartAfter);
  if (concurrency !== undefined) check.positive('concurrency', concurrency, SHARED_CONCURRENCY_MAX);
  const args = [...target.args, ...loopArgs(handler, concurrency, maxRunTime)];
  args.push([RING_ARG_BRIDGE, Number(check.flag('bridge', bridge))]);
  /** @type {import('../loop.js').Role} */
  const role = {
    op: RING_OP_QUEUE_WORK,
    call: 'queue.work',
    toRun: (record) => new JobRun(target, record),
    toPostponement,
    toFailure: toJobFailure,
    mayBeCancellation: (error) => traceOf(error).isFenced === true,
  };
  const worker = new Worker(calls, role, runners, check.callable('onError', onError ?? warn));
  await Loop.start(worker, name, { args });
  return worker;
}

exports.work = work;
