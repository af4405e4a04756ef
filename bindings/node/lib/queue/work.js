// @ts-check
'use strict';
// Workers: handlers that run on the jobs of a queue.

const addon = require('../addon.js');
const { toNanos } = require('../args.js');
const check = require('../check.js');
const { RingError } = require('../error.js');
const { WORD, prefixEnd } = require('../fields.js');
const { SHARED_CONCURRENCY_MAX, Loop, loopArgs, toFailure } = require('../loop.js');
const { Run } = require('../run.js');
const { runnersOf } = require('../runner.js');
const { textOf, verdictOf } = require('../thrown.js');
const { traceOf } = require('../trace.js');
const { ActiveJob } = require('./active.js');
const { readItems } = require('./items.js');

const { RING_OP_QUEUE_WORK, RING_ARG_ERROR, RING_ARG_PERMANENT } = addon.constants;
const { RING_ARG_POSTPONE, RING_ARG_DISK_FULL, RING_ARG_BRIDGE } = addon.constants;
const { RING_ARG_ERROR_TYPE, RING_ARG_STACK, RING_OK, RING_CLOSED } = addon.constants;

/** @typedef {import('../args.js').Arg} Arg */
/** @typedef {import('./queue.js').Target} Target */

const OPTIONS = ['concurrency', 'maxRunTime', 'restartAfter', 'bridge', 'onError'];

class Worker extends Loop {
  /** @param {number} concurrency */
  setConcurrency(concurrency) {
    check.count('concurrency', concurrency, SHARED_CONCURRENCY_MAX);
    Loop.setConcurrency(this, concurrency);
  }
}

/** One attempt of a job. */
class Job extends ActiveJob {
  #run;

  /**
   * @param {JobRun} run
   * @param {import('./items.js').Item} item
   * @param {string} token
   */
  constructor(run, item, token) {
    super(run);
    this.#run = run;
    this.id = item.id;
    /** @type {unknown} */
    this.data = undefined;
    this.key = item.key;
    this.priority = item.priority;
    this.attempt = item.attempts + 1;
    this.lastError = item.lastError;
    this.schedule = item.schedule;
    this.scheduledAt = item.scheduledAt;
    this.headers = item.headers;
    this.token = token;
    if (item.relations) Object.assign(this, item.relations);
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
    const outcome = addon.report(this.#target.calls.queue, this.id, json, kind === 'result');
    if (outcome === RING_OK) return;
    const [status, text] = typeof outcome === 'number' ? [outcome] : outcome;
    // A timer may still set progress after the node has closed.
    if (kind === 'progress' && status === RING_CLOSED) return;
    throw new RingError(status, text, this.label);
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

/**
 * @param {unknown} error
 * @returns {Arg[] | undefined}
 */
function toPostponement(error) {
  const { postponeBy, isDiskFull } = verdictOf(error);
  if (isDiskFull) return [[RING_ARG_DISK_FULL, true]];
  const isValid = typeof postponeBy === 'number' && postponeBy >= 0;
  return isValid ? [[RING_ARG_POSTPONE, toNanos(postponeBy)]] : undefined;
}

/**
 * @param {unknown} error
 * @returns {Arg[]}
 */
function toJobFailure(error) {
  const { type, stack } = traceOf(error);
  /** @type {Arg[]} */
  const details = [
    [RING_ARG_ERROR_TYPE, type],
    [RING_ARG_STACK, stack],
  ];
  if (!verdictOf(error).isPermanent) return [...toFailure(error), ...details];
  return [[RING_ARG_ERROR, textOf(error)], [RING_ARG_PERMANENT, true], ...details];
}

exports.work = work;
