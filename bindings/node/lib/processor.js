// @ts-check
'use strict';
// Processors: handlers that claim (reserve) records automatically. The library's worker loop
// claims, extends and ends the claims on its own threads (RING_OP_WORK). This file only calls the
// handler.

const { setMaxListeners } = require('node:events');
const { constants } = require('./addon.js');
const { toNanos } = require('./args.js');
const { Call } = require('./calls.js');
const check = require('./check.js');
const { Claim } = require('./claim.js');
const { safely } = require('./dispatch.js');
const { RingError } = require('./error.js');
const { attach, capture, isAwaitedBy } = require('./origin.js');
const { Proc } = require('./proc.js');
const { PROC_OPTIONS, flattenProc } = require('./rules.js');
const { Run } = require('./run.js');
const { INTERRUPTED, isModule, runnersOf } = require('./runner.js');
const { givenDelay, textOf } = require('./thrown.js');
const { warnOnce } = require('./warn.js');
const { setImmediate, sleep } = require('./simulated.js');

const { RING_EV_RUN, RING_EV_WORKING, RING_CANCELLED, RING_TIMEOUT } = constants;
const { RING_ARG_FROM, RING_ARG_TO, RING_ARG_CONCURRENCY, RING_ARG_MAX_RUN_TIME } = constants;
const { RING_ARG_OUTPUT, RING_ARG_ERROR, RING_ARG_DELAY, RING_ARG_STOP_WITHIN } = constants;
const { RING_ARG_RELEASE, RING_ARG_WAIT_FOR_CANCELLED } = constants;

/** @typedef {import('./args.js').Arg} Arg */
/** @typedef {import('./calls.js').Calls} Calls */
/** @typedef {import('./record.js').Record} Record */
/** @typedef {import('./runner.js').Runner} Runner */
/** @typedef {(error: any, claim?: any) => void} OnError */

const nothing = () => undefined;

const WORK = { op: constants.RING_OP_WORK, flags: 0, answer: RING_CANCELLED, read: nothing };
const STOP = { op: constants.RING_OP_WORK_STOP, flags: 0, read: nothing };
const BEGIN = { op: constants.RING_OP_RUN_BEGIN, flags: 0, read: nothing };
const FINISH = { ...WORK, op: constants.RING_OP_RUN_FINISH };

/** The pause after a worker thread has failed to start, in milliseconds. */
const START_PAUSE = 2560;
const SHARED_CONCURRENCY_MAX = 4096;
/** The longest delay of a retry: 10 years. */
const DELAY_MAX = 3650 * 24 * 3_600_000;
const OPTIONS = [
  ...['from', 'to', 'count', 'concurrency', 'maxRunTime', 'restartAfter', 'onError'],
  ...PROC_OPTIONS,
];

let processors = 0;

/** A handler running on this node. */
class Processor {
  #calls;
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
  /** @type {Proc[]} */
  procs = [];
  /**
   * Resolves when the processor has stopped, with the error if one caused the stop.
   * @type {Promise<unknown>}
   */
  ended = Promise.resolve();

  /**
   * @param {Calls} calls
   * @param {(onError: OnError) => Runner} newRunner
   * @param {OnError} onError
   */
  constructor(calls, newRunner, onError) {
    this.#calls = calls;
    this.#onError = onError;
    this.#newRunner = () => newRunner((error) => this.#report(error));
    const name = `libringProcessor${++processors}Run`;
    this.#wait = { [name]: async (/** @type {Promise<any>} */ work) => await work }[name];
    setMaxListeners(0, this.#stop.signal);
  }

  /**
   * Loads the handler, and starts the loop. Resolves once the procs exist.
   * @param {Processor} self
   * @param {string[]} sources
   * @param {import('./calls.js').More} more
   */
  static async start(self, sources, more) {
    const origin = capture(Processor.start);
    self.#idle.push(self.#newRunner());
    try {
      await self.#idle[0].start(self.#stop.signal);
      await new Promise((onWorking, onRefused) => {
        const done = new Promise((resolve, reject) => {
          const call = new Call(resolve, reject, WORK, false);
          call.onEvent = (record) => {
            if (record.kind === RING_EV_WORKING) onWorking(self.#onWorking(record, sources));
            else if (record.kind === RING_EV_RUN) self.#onRun(record);
            else self.#onCancelled(record);
          };
          self.#id = self.#calls.begin(call, undefined, undefined, undefined, undefined, more);
        });
        self.ended = done.catch((error) => error).then((error) => {
          onRefused(attach(error ?? new RingError(RING_CANCELLED, '', 'node.processor'), origin));
          self.#close();
          if (error && self.procs.length > 0) self.#report(error);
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
    if (options?.constructor === Object)
      check.lenientOptions('processor.stop', options, ['timeout']);
    const timeout = options?.timeout;
    if (timeout !== undefined) check.time('timeout', timeout);
    const args = /** @type {Arg[]} */ ([[RING_ARG_STOP_WITHIN, toNanos(timeout)]]);
    const more = { target: this.#id, args };
    this.#stop.abort();
    // The call fails only if the node has stopped, which ends the loop too.
    await this.#calls.run(STOP, undefined, undefined, undefined, undefined, more).catch(nothing);
    if (!isAwaitedBy(this.#wait)) await this.ended;
  }

  [Symbol.asyncDispose]() {
    return this.stop();
  }

  /**
   * @param {Record} record
   * @param {string[]} sources
   */
  #onWorking(record, sources) {
    /** @type {string[]} */
    const names = JSON.parse(record.text());
    this.procs = names.map((name, at) => new Proc(this.#calls, sources[at], name));
    while (this.#idle.length < record.a) this.#putBack(this.#newRunner());
  }

  /** @param {Record} record */
  #onRun(record) {
    // With a task for each run, the outcome of a handler is sent before the next one can block.
    setImmediate(this.#serve, new Run(record.id, new Claim(this.#calls, record)));
  }

  /** @param {Record} record */
  #onCancelled(record) {
    const run = this.#runs.get(record.id);
    if (!run) return;
    const text = record.text().replace(/_([a-z])/g, (_, first) => first.toUpperCase());
    const isLost = record.status !== RING_CANCELLED && record.status !== RING_TIMEOUT;
    const cause = isLost ? { cause: new RingError(record.status, text) } : undefined;
    const reason = new Error(`proc "${run.claim.proc}": ${text}`, cause);
    if (record.status !== RING_CANCELLED) this.#report(reason, run.claim);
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
        if (!run.reason && error !== INTERRUPTED) this.#report(error, run.claim);
        outcome = toFailure(error);
      }
      this.#finish(run, outcome);
    }
    this.#putBack(runner);
  };

  /**
   * Waits for a runner before the run begins, so that a thread's startup costs no attempt.
   * @param {Runner} runner
   * @returns {Promise<boolean>} false if the processor is stopping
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
  #finish({ id, claim }, args) {
    this.#runs.delete(id);
    const onError = (/** @type {any} */ error) => {
      if (error.code !== 'RING_ACKED') return this.#report(error, claim);
      warnOnce(
        `proc "${claim.proc}": the handler's output is discarded, because its claim was ` +
          'already acked; append the output in the transaction that acks',
      );
    };
    try {
      const call = new Call(nothing, onError, FINISH, false);
      this.#calls.begin(call, undefined, undefined, undefined, undefined, { target: id, args });
    } catch (error) {
      onError(error);
    }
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
   * @param {Claim} [claim]
   */
  #report(error, claim) {
    if (!this.#calls.isClosing) safely(() => this.#onError(error, claim));
  }
}

/**
 * Creates the procs of a processor, and starts it.
 * @param {Calls} calls
 * @param {string} name
 * @param {import('../index.js').ProcessorOptions} options
 * @param {unknown} handler
 */
async function processor(calls, name, options, handler) {
  const given = check.options(options, OPTIONS);
  const { from = [], to = [], count = 1, concurrency, maxRunTime, ...others } = given;
  const { restartAfter, onError, ...rules } = others;
  const [sources, outputs] = [topicsOf('from', from), topicsOf('to', to)];
  if (sources.length === 0) throw check.invalid('from: at least one input topic is required');
  const { shared = false } = rules;
  const procs = flattenProc(sources[0], check.name('name', name), { ...rules, shared });
  if (maxRunTime !== undefined) check.milliseconds('maxRunTime', maxRunTime);
  if (concurrency !== undefined)
    check.positive('concurrency', concurrency, shared ? SHARED_CONCURRENCY_MAX : undefined);
  /** @type {Arg[]} */
  const args = [
    [RING_ARG_CONCURRENCY, concurrency],
    [RING_ARG_MAX_RUN_TIME, toNanos(maxRunTime)],
    [RING_ARG_WAIT_FOR_CANCELLED, Number(isModule(handler))],
  ];
  for (const topic of sources.slice(1)) args.push([RING_ARG_FROM, topic]);
  for (const topic of outputs) args.push([RING_ARG_TO, topic]);
  const more = { procs, limit: check.positive('count', count), args };
  const warn = (/** @type {unknown} */ error, /** @type {Claim | undefined} */ claim) =>
    console.error('libring: processor %s:', claim ? `${name} at ${claim.logs[0].id}` : name, error);
  const report = check.callable('onError', onError ?? warn);
  const made = new Processor(calls, runnersOf(handler, outputs.length > 0, restartAfter), report);
  await Processor.start(made, sources, more);
  return made;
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
  if (error === INTERRUPTED) return [[RING_ARG_RELEASE, 1]];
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
  const delay = givenDelay(error);
  if (delay === undefined || (typeof delay === 'number' && delay >= 0 && delay <= DELAY_MAX))
    return delay;
  const { message } = check.wrong('error.retryDelay', 'milliseconds, up to 10 years', delay);
  warnOnce(`${message}; the backoff applies instead`);
  return undefined;
}

/**
 * Validates topic names, so that an error can name its option.
 * @param {string} field
 * @param {string | string[]} topics
 */
function topicsOf(field, topics) {
  return [topics].flat().map((topic, place, all) => {
    if (all.indexOf(topic) < place) throw check.invalid(`${field}: ${topic} is listed twice`);
    if (/^(\{[^}]+\})?[\w.:-]+$/.test(check.name(field, topic))) return topic;
    throw check.wrong(field, 'a name of letters, digits, _, -, . and :', topic);
  });
}

exports.processor = processor;
