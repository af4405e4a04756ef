// @ts-check
'use strict';
// Taking jobs. The library chooses among the queues, and holds each job until it is answered.

const addon = require('../addon.js');
const check = require('../check.js');
const { describe } = require('../describe.js');
const { RingError, cancelled } = require('../error.js');
const { flattenProc } = require('../rules.js');
const simulated = require('../simulated.js');
const { Attempt, report, toJobFailure, toPostponement } = require('./attempt.js');
const { readPage } = require('./items.js');
const { Queue } = require('./queue.js');

const { RING_OP_JOB_TAKE, RING_OP_RUN_FINISH, RING_CANCELLED, RING_MISUSE } = addon.constants;
const { RING_ARG_RELEASE, RING_ARG_UNRECEIVED, RING_FENCED } = addon.constants;

/** @typedef {import('../args.js').Arg} Arg */
/** @typedef {import('../calls.js').Calls} Calls */
/** @typedef {import('../record.js').Record} Record */
/** @typedef {import('./items.js').Item} Item */
/** @typedef {import('./queue.js').Target} Target */

const COUNT_MAX = 4096;
const OPTIONS = ['count', 'wait', 'timeout', 'signal'];
const TAKE = { op: RING_OP_JOB_TAKE, flags: 0, read: readPage };
const FINISH = { op: RING_OP_RUN_FINISH, flags: 0, answer: RING_CANCELLED, read: readLoss };
/** @type {Arg[]} */
const RELEASE = [[RING_ARG_RELEASE, true]];
/** @type {Arg[]} */
const UNRECEIVED = [...RELEASE, [RING_ARG_UNRECEIVED, true]];

/** Releases the jobs that the program has dropped. @type {FinalizationRegistry<TakenRun>} */
const dropped = new FinalizationRegistry((run) => void run.finishQuietly(RELEASE));

/** A job that the program must answer. */
class TakenJob extends Attempt {
  #run;

  /**
   * @param {TakenRun} run
   * @param {Item} item
   * @param {unknown} data
   */
  constructor(run, item, data) {
    super(run, item, item.token);
    this.#run = run;
    this.data = data;
    this.queue = run.queue;
    // A seed does not decide when the garbage collector runs.
    if (!simulated.current()) dropped.register(this, run, run);
  }

  get isHeld() {
    return this.#run.isHeld;
  }

  /**
   * @param {unknown} [result]
   * @param {unknown[]} surplus
   */
  async complete(result, ...surplus) {
    check.noSurplus('job.complete', surplus);
    this.#run.mustBeUnanswered();
    if (result !== undefined) this.setResult(result);
    await this.#run.finish([]);
  }

  /**
   * @param {unknown} error
   * @param {unknown[]} surplus
   */
  async fail(error, ...surplus) {
    check.noSurplus('job.fail', surplus);
    await this.#run.finish(toPostponement(error) ?? toJobFailure(error));
  }

  /** @param {unknown[]} surplus */
  async release(...surplus) {
    check.noOptions('job.release', surplus);
    await this.#run.finish(RELEASE);
  }

  [Symbol.asyncDispose]() {
    return this.#run.finishQuietly(RELEASE);
  }
}

/** The library's side of a taken job. It outlives the job, so it must not refer to it. */
class TakenRun {
  #calls;
  #job;
  #isAnswered = false;

  /**
   * @param {Calls} calls
   * @param {string} queue
   * @param {Item} item
   */
  constructor(calls, queue, item) {
    this.#calls = calls;
    this.#job = item.id;
    this.id = item.run;
    this.queue = queue;
  }

  get label() {
    return `job ${this.#job} of queue "${this.queue}"`;
  }

  get isHeld() {
    return addon.isHeld(this.#calls.queue, this.id);
  }

  /** @type {import('./active.js').Reporter['report']} */
  report(kind, json) {
    report(this.#calls, this, kind, json);
  }

  mustBeUnanswered() {
    if (this.#isAnswered) throw new RingError(RING_MISUSE, 'it was answered already', this.label);
  }

  /** @param {Arg[]} args the outcome */
  async finish(args) {
    this.mustBeUnanswered();
    this.#isAnswered = true;
    dropped.unregister(this);
    const more = { target: this.id, args };
    const loss = await this.#calls.run(FINISH, undefined, undefined, undefined, undefined, more);
    // A lost job needs no release.
    if (loss && args !== RELEASE)
      throw new RingError(RING_FENCED, `${loss}; the answer is ignored`, this.label);
  }

  /**
   * Ends an unanswered run. After a failure the job has ended otherwise, or will stall.
   * @param {Arg[]} args the outcome
   */
  async finishQuietly(args) {
    if (!this.#isAnswered) await this.finish(args).catch(() => {});
  }
}

/**
 * @param {Calls} calls
 * @param {unknown} queues
 * @param {import('../../index.js').TakeOptions | undefined} options
 * @returns {Promise<TakenJob[]>}
 */
async function take(calls, queues, options) {
  if (!Array.isArray(queues)) throw check.wrong('queues', 'an array of queues or names', queues);
  const targets = Array.from(queues, (queue, at) => Queue.targetOf(calls, `queues[${at}]`, queue));
  const { count = 1, wait = Infinity, timeout, signal } = check.options(options, OPTIONS);
  const more = {
    procs: targets.flatMap(({ name, proc = '' }) => flattenProc(name, proc, {})),
    limit: check.positive('count', count, COUNT_MAX),
    wait: check.time('wait', wait),
  };
  const until = performance.now() + wait;
  for (;;) {
    /** @type {{ items: Item[] }} */
    const { items } = await calls.run(TAKE, { timeout, signal }, '', '', '', more);
    const runs = items.map((item) => new TakenRun(calls, targets[item.queue].name, item));
    // The library may have completed the call before it learned of the abort, or of the close.
    if (signal?.aborted || calls.isClosing) {
      for (const run of runs) void run.finishQuietly(UNRECEIVED);
      const call = describe(RING_OP_JOB_TAKE, undefined, undefined, more);
      throw signal?.aborted ? cancelled(call, signal) : new RingError(RING_CANCELLED, '', call);
    }
    const jobs = items.flatMap((item, at) => toJob(runs[at], item, targets[item.queue]) ?? []);
    more.wait = until - performance.now();
    if (jobs.length > 0 || items.length === 0 || more.wait <= 0) return jobs;
  }
}

/**
 * Returns undefined if the payload cannot be decoded, which fails the attempt.
 * @param {TakenRun} run
 * @param {Item} item
 * @param {Target} target
 */
function toJob(run, item, { codec, name }) {
  try {
    return new TakenJob(run, item, codec.decode(item.payload));
  } catch (error) {
    void run.finishQuietly(toJobFailure(error));
    console.error('libring: queue %s:', `${name}, job ${item.id}`, error);
    return undefined;
  }
}

/** Returns why an answer was ignored, if it was. @param {Record} record */
function readLoss(record) {
  if (record.status !== RING_CANCELLED) return undefined;
  return record.b === 1 ? 'it was cancelled' : 'the node no longer holds it';
}

exports.take = take;
