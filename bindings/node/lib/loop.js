// @ts-check
'use strict';
// The part that processors and workers share. The library's worker loop claims, extends and ends
// the claims on its own threads. This file only calls the handler.

const { setMaxListeners } = require('node:events');
const { constants } = require('./addon.js');
const { toNanos } = require('./args.js');
const { Call } = require('./calls.js');
const check = require('./check.js');
const { safely, throwUncaught } = require('./dispatch.js');
const { RingError } = require('./error.js');
const { attach, capture, isAwaitedBy } = require('./origin.js');
const { INTERRUPTED, isModule } = require('./runner.js');
const { textOf, verdictOf } = require('./thrown.js');
const { warnOnce } = require('./warn.js');
const { detach, sleep } = require('./simulated.js');

const { RING_EV_RUN, RING_EV_WORKING, RING_ACKED, RING_CANCELLED, RING_TIMEOUT } = constants;
const { RING_ARG_CONCURRENCY, RING_ARG_MAX_RUN_TIME } = constants;
const { RING_ARG_OUTPUT, RING_ARG_ERROR, RING_ARG_DELAY, RING_ARG_STOP_WITHIN } = constants;
const { RING_ARG_RELEASE, RING_ARG_WAIT_FOR_CANCELLED } = constants;

/** @typedef {import('./args.js').Arg} Arg */
/** @typedef {import('./calls.js').Calls} Calls */
/** @typedef {import('./record.js').Record} Record */
/** @typedef {import('./run.js').Runnable} Run */
/** @typedef {import('./runner.js').Runner} Runner */
/** @typedef {(error: any, subject?: any) => void} OnError */
/**
 * What distinguishes a processor from a worker.
 * @typedef {object} Role
 * @property {number} op the operation that runs the loop
 * @property {string} call the name of the call that starts it
 * @property {(record: Record) => Run} toRun
 * @property {(error: unknown) => Arg[] | undefined} [toPostponement]
 * @property {(error: unknown) => Arg[]} toFailure
 * @property {(error: unknown) => boolean} [mayBeCancellation] whether the job's cancellation may
 *   have caused a handler's error, by refusing its ack
 */

const nothing = () => undefined;
const isJobCancelled = (/** @type {Record} */ record) => record.b === 1;

const WORK = { flags: 0, answer: RING_CANCELLED, read: nothing };
const STOP = { op: constants.RING_OP_WORK_STOP, flags: 0, read: nothing };
const RESIZE = { op: constants.RING_OP_QUEUE_WORK_CONCURRENCY, flags: 0, read: nothing };
const BEGIN = { op: constants.RING_OP_RUN_BEGIN, flags: 0, read: nothing };
const FINISH = { op: constants.RING_OP_RUN_FINISH, ...WORK, read: isJobCancelled };

/** The pause after a worker thread has failed to start, in milliseconds. */
const START_PAUSE = 2560;
/** The longest delay of a retry: 10 years. */
const DELAY_MAX = 3650 * 24 * 3_600_000;

let loops = 0;

/** A handler running on this node. */
class Loop {
  #calls;
  #role;
  #onError;
  #newRunner;
  #id = 0n;
  #stop = new AbortController();
  /** The runners that have no run. Those that are ready come last. @type {Runner[]} */
  #idle = [];
  /** The runs whose handlers have begun. @type {Map<bigint, Run>} */
  #runs = new Map();
  /** Awaits a handler. Its unique name lets `stop` find it on the stack. */
  #wait;
  #isWorking = false;
  /**
   * Resolves when the loop has stopped, with the error if one caused the stop.
   * @type {Promise<unknown>}
   */
  ended = Promise.resolve();

  /**
   * @param {Calls} calls
   * @param {Role} role
   * @param {(onError: OnError) => Runner} newRunner
   * @param {OnError} onError
   */
  constructor(calls, role, newRunner, onError) {
    this.#calls = calls;
    this.#role = role;
    this.#onError = onError;
    this.#newRunner = () => newRunner((error) => this.#report(error));
    const name = `libringProcessor${++loops}Run`;
    this.#wait = { [name]: async (/** @type {Promise<any>} */ work) => await work }[name];
    setMaxListeners(0, this.#stop.signal);
  }

  /**
   * Loads the handler, and starts the loop. Resolves once the procs exist.
   * @param {Loop} self
   * @param {string | undefined} queue
   * @param {import('./calls.js').More} more
   * @param {(record: Record) => void} [onProcs] receives the event that names the procs
   */
  static async start(self, queue, more, onProcs) {
    const origin = capture(Loop.start);
    self.#idle.push(self.#newRunner());
    try {
      await self.#idle[0].start(self.#stop.signal);
      await new Promise((onWorking, onRefused) => {
        const done = new Promise((resolve, reject) => {
          const call = new Call(resolve, reject, { op: self.#role.op, ...WORK }, false);
          call.onEvent = (record) => {
            if (record.kind === RING_EV_WORKING) onWorking(self.#onWorking(record, onProcs));
            else if (record.kind === RING_EV_RUN) self.#onRun(record);
            else self.#onCancelled(record);
          };
          self.#id = self.#calls.begin(call, undefined, queue, undefined, undefined, more);
        });
        self.ended = done.catch((error) => error).then((error) => {
          onRefused(attach(error ?? new RingError(RING_CANCELLED, '', self.#role.call), origin));
          self.#close();
          if (error && self.#isWorking) self.#report(error);
          return error;
        });
      });
    } catch (error) {
      self.#close();
      throw error;
    }
  }

  /**
   * Stops claiming records and waits for running handlers and their acks. The procs remain.
   * @param {{ timeout?: number }} [options]
   */
  async stop(options) {
    // As a callback of `process.on` or `map`, this method receives other values.
    if (options?.constructor === Object) check.options(options, ['timeout']);
    const timeout = options?.timeout;
    if (timeout !== undefined) check.time('timeout', timeout);
    const args = /** @type {Arg[]} */ ([[RING_ARG_STOP_WITHIN, toNanos(timeout)]]);
    const more = { target: this.#id, args };
    this.#stop.abort();
    // The call fails only if the node has stopped, which ends the loop too.
    await this.#calls.run(STOP, undefined, undefined, undefined, undefined, more).catch(nothing);
    if (!isAwaitedBy(this.#wait)) await this.ended;
  }

  /**
   * @param {Loop} self the loop of a queue
   * @param {number} limit
   */
  static setConcurrency(self, limit) {
    const more = { target: self.#id, limit };
    // The call fails only if the node has stopped, which ends the loop too.
    self.#calls.run(RESIZE, undefined, undefined, undefined, undefined, more).catch(nothing);
  }

  [Symbol.asyncDispose]() {
    return this.stop();
  }

  /**
   * @param {Record} record
   * @param {((record: Record) => void) | undefined} onProcs
   */
  #onWorking(record, onProcs) {
    this.#isWorking = true;
    onProcs?.(record);
    while (this.#idle.length < record.a) this.#putBack(this.#newRunner());
  }

  /** @param {Record} record */
  #onRun(record) {
    // With a task for each run, the outcome of a handler is sent before the next one can block.
    detach(this.#serve, this.#role.toRun(record));
  }

  /** @param {Record} record */
  #onCancelled(record) {
    const run = this.#runs.get(record.id);
    if (!run) return;
    const text = record.text().replace(/_([a-z])/g, (_, first) => first.toUpperCase());
    const isLost = record.status !== RING_CANCELLED && record.status !== RING_TIMEOUT;
    const cause = isLost ? { cause: new RingError(record.status, text) } : undefined;
    const reason = new Error(`${run.label}: ${text}`, cause);
    const isError = record.status !== RING_CANCELLED && !isJobCancelled(record);
    if (isError) this.#report(reason, run.subject);
    safely(() => run.cancel(reason));
  }

  #serve = async (/** @type {Run} */ run) => {
    const runner = this.#idle.pop() ?? this.#newRunner();
    if ((runner.isReady || (await this.#prepare(runner))) && this.#begin(run)) {
      /** @type {Arg[] | undefined} */
      let outcome;
      try {
        const result = runner.run(run);
        const bodies = Array.isArray(result) ? result : await this.#wait(result);
        if (bodies.length > 0) outcome = bodies.map(toOutput);
      } catch (error) {
        outcome = this.#onThrown(run, error);
      }
      this.#finish(run, outcome);
    }
    this.#putBack(runner);
  };

  /**
   * @param {Run} run
   * @param {unknown} error
   * @returns {Arg[]} the outcome
   */
  #onThrown(run, error) {
    if (error === INTERRUPTED) return [[RING_ARG_RELEASE, 1]];
    const postponement = this.#role.toPostponement?.(error);
    if (postponement) return postponement;
    if (this.#role.mayBeCancellation?.(error)) run.heldError = error;
    else if (!run.reason) this.#reportBeforeOutcome(error, run);
    return this.#role.toFailure(error);
  }

  /**
   * An error of `onError` is uncaught, and may end the process, so it waits for the run's outcome.
   * @param {unknown} error
   * @param {Run} run
   */
  #reportBeforeOutcome(error, run) {
    if (this.#calls.isClosing) return;
    const finished = new Promise((resolve) => (run.onFinished = resolve));
    try {
      const reported = this.#onError(error, run.subject);
      Promise.resolve(reported).catch((thrown) => finished.then(() => Promise.reject(thrown)));
    } catch (thrown) {
      finished.then(() => throwUncaught(thrown));
    }
  }

  /**
   * Waits for a runner before the run begins, so that a thread's startup costs no attempt.
   * @param {Runner} runner
   * @returns {Promise<boolean>} false if the loop is stopping
   */
  async #prepare(runner) {
    const signal = this.#stop.signal;
    while (!signal.aborted) {
      try {
        await runner.start(signal);
        return true;
      } catch (error) {
        if (!signal.aborted) this.#report(error);
        await sleep(START_PAUSE, undefined, { signal }).catch(nothing);
      }
    }
    return false;
  }

  /** Returns false if the library has withdrawn the run. @param {Run} run */
  #begin(run) {
    try {
      this.#calls.ask(BEGIN, undefined, 0, run.id);
    } catch {
      return false;
    }
    this.#runs.set(run.id, run);
    return true;
  }

  /**
   * @param {Run} run
   * @param {Arg[] | undefined} args the outcome
   */
  #finish(run, args) {
    const { id } = run;
    // A held error waits for the outcome, and for a cancellation that is already on its way.
    if (!run.heldError) this.#runs.delete(id);
    const onDone = run.heldError ? this.#releaseError.bind(this, run) : (run.onFinished ?? nothing);
    const onError = (/** @type {any} */ error) => {
      onDone(false);
      if (error.code === 'RING_ACKED') this.#onDiscarded(run);
      else this.#report(error, run.subject);
    };
    try {
      const call = new Call(onDone, onError, FINISH, false);
      this.#calls.begin(call, undefined, undefined, undefined, undefined, { target: id, args });
    } catch (error) {
      onError(error);
    }
  }

  /**
   * @param {Run} run
   * @param {boolean} isCancelled whether its job was cancelled
   */
  #releaseError(run, isCancelled) {
    this.#runs.delete(run.id);
    if (!isCancelled && !run.reason) this.#report(run.heldError, run.subject);
  }

  /**
   * The handler's own ack has preceded its result or its output. The library stops a processor for
   * that, with an error that `ended` reports.
   * @param {Run} run
   */
  #onDiscarded(run) {
    if (!run.reporter) return;
    const text = 'the result is discarded; set it before the commit that acks the job';
    this.#report(new RingError(RING_ACKED, text, run.label), run.subject);
  }

  /** @param {Runner} runner */
  #putBack(runner) {
    if (this.#stop.signal.aborted) return runner.close();
    if (runner.isReady) return void this.#idle.push(runner);
    // If this fails, the runner's next run tries again and reports the error.
    runner.start(this.#stop.signal).catch(nothing);
    this.#idle.unshift(runner);
  }

  #close() {
    this.#stop.abort();
    for (const runner of this.#idle.splice(0)) runner.close();
  }

  /**
   * @param {unknown} error
   * @param {unknown} [subject] the claim or the job
   */
  #report(error, subject) {
    if (!this.#calls.isClosing) safely(() => this.#onError(error, subject));
  }
}

/**
 * Encodes the options that every loop has.
 * @param {unknown} handler
 * @param {number | undefined} concurrency
 * @param {number | undefined} maxRunTime
 * @returns {Arg[]}
 */
function loopArgs(handler, concurrency, maxRunTime) {
  if (maxRunTime !== undefined) check.milliseconds('maxRunTime', maxRunTime);
  return [
    [RING_ARG_CONCURRENCY, concurrency],
    [RING_ARG_MAX_RUN_TIME, toNanos(maxRunTime)],
    [RING_ARG_WAIT_FOR_CANCELLED, Number(isModule(handler))],
  ];
}

/**
 * @param {string | Uint8Array} body
 * @returns {Arg}
 */
function toOutput(body) {
  return [RING_ARG_OUTPUT, body];
}

/**
 * @param {unknown} error
 * @returns {Arg[]}
 */
function toFailure(error) {
  return [
    [RING_ARG_ERROR, textOf(error)],
    [RING_ARG_DELAY, toNanos(retryDelayOf(error))],
  ];
}

/**
 * Returns the `retryDelay` of a handler's error in milliseconds, if it is set and valid.
 * @param {any} error
 * @returns {number | undefined}
 */
function retryDelayOf(error) {
  const delay = verdictOf(error).retryDelay;
  if (delay === undefined || (typeof delay === 'number' && delay >= 0 && delay <= DELAY_MAX))
    return delay;
  const { message } = check.wrong('error.retryDelay', 'milliseconds, up to 10 years', delay);
  warnOnce(`${message}; the backoff applies instead`);
  return undefined;
}

/** The maximum `concurrency` of a worker or a shared processor. */
exports.SHARED_CONCURRENCY_MAX = 4096;
exports.Loop = Loop;
exports.loopArgs = loopArgs;
exports.toFailure = toFailure;
