// @ts-check
'use strict';
// Runners, which execute a handler on this thread or on a worker thread. A *run* is one call of the
// handler.

const { pathToFileURL } = require('node:url');
const { Worker } = require('node:worker_threads');
const abort = require('./abort.js');
const { constants } = require('./addon.js');
const check = require('./check.js');
const children = require('./children.js');
const { Receiver } = require('./queue/relay.js');
const { outputOf } = require('./result.js');
const simulated = require('./simulated.js');
const { keepVerdict } = require('./thrown.js');
const { keepTrace } = require('./trace.js');

/** @typedef {import('./run.js').Runnable} Run */
/** @typedef {(string | Uint8Array)[]} Bodies */
/**
 * Runs a handler on one claim at a time. `start` rejects when its signal is aborted. `run` settles
 * when the handler has ended.
 * @typedef {object} Runner
 * @property {boolean} isReady whether `start` has nothing to do
 * @property {(signal: AbortSignal) => Promise<void>} start
 * @property {(run: Run) => Bodies | Promise<Bodies>} run
 * @property {() => void} close
 */

/**
 * The worker's entry point, as source text. A worker inherits the flag `--input-type`, and Node.js
 * refuses to run a file when that flag is set.
 */
const PROGRAM = `import(${JSON.stringify(pathToFileURL(require.resolve('./worker.js')))})`;

/** Thrown by a run that was stopped through no fault of its own. */
const INTERRUPTED = Symbol('interrupted');

/**
 * Runs a module on a worker thread. The thread is replaced when it dies, hangs or reaches `runsMax`
 * runs.
 */
class Thread {
  #workerData;
  #runsMax;
  #runs = 0;
  /** @type {Worker | undefined} */
  #worker = undefined;
  /** @type {Receiver | undefined} */
  #receiver = undefined;
  /** The worker's directory in /proc. @type {string | undefined} */
  #task = undefined;
  /**
   * Receives the worker's next reply.
   * @type {(answer: { error?: unknown, bodies?: any }) => void}
   */
  #settle = () => {};
  /** @type {Promise<void> | undefined} */
  #starting = undefined;
  #isBusy = false;
  #onError;

  /**
   * @param {{ url: string, hasOutput: boolean }} workerData
   * @param {number} runsMax
   * @param {(error: unknown) => void} onError receives the errors that belong to no current run
   */
  constructor(workerData, runsMax, onError) {
    const refusal = simulated
      .current()
      ?.refuse('threads are not simulated: pass the handler itself');
    if (refusal) throw refusal;
    this.#workerData = workerData;
    this.#runsMax = runsMax;
    this.#onError = onError;
  }

  get isReady() {
    return this.#worker !== undefined && !this.#starting && this.#runs < this.#runsMax;
  }

  /** @param {AbortSignal} signal */
  start(signal) {
    return (this.#starting ??= this.#spawn(signal).finally(() => (this.#starting = undefined)));
  }

  /** @param {Run} run */
  async run(run) {
    this.#worker?.postMessage(run.toMessage());
    this.#runs++;
    this.#receiver?.setRun(run.reporter);
    try {
      return (await this.#answer(run.signal)).bodies;
    } finally {
      this.#receiver?.setRun(undefined);
    }
  }

  close() {
    this.#worker?.terminate();
    this.#worker = undefined;
  }

  /** @param {AbortSignal} signal */
  async #spawn(signal) {
    this.close();
    this.#receiver = new Receiver(constants.RING_PROGRESS_BYTES_MAX);
    const workerData = { ...this.#workerData, memory: this.#receiver.memory };
    const worker = new Worker(PROGRAM, { eval: true, workerData });
    const onEnd = (/** @type {unknown} */ error) => {
      if (this.#worker !== worker) return;
      this.#worker = undefined;
      if (this.#isBusy) this.#settle({ error });
      else this.#onError(error);
    };
    worker.on('message', (answer) => {
      if (this.#worker !== worker) return;
      if (answer.report) return this.#receiver?.onReport(answer.report, worker);
      if (!answer.isLate) return this.#settle(answer);
      this.#runs = Infinity; // after an uncaught error, the thread's state is not to be trusted
      this.#onError(answer.error);
      // The current run may wait for the work that has failed.
      if (this.#isBusy) this.#settle({ error: INTERRUPTED });
    });
    worker.on('error', onEnd);
    worker.on('exit', (code) => onEnd(new Error(`the worker has exited with code ${code}`)));
    [this.#worker, this.#task, this.#runs] = [worker, undefined, 0];
    this.#task = (await this.#answer(signal)).task;
  }

  /** Waits for the worker's reply. An abort kills the worker. @param {AbortSignal} signal */
  async #answer(signal) {
    this.#isBusy = true;
    const next = new Promise((resolve) => {
      this.#settle = (answer) => {
        this.#isBusy = false;
        resolve(answer);
      };
    });
    const answer = await unlessAborted(next, signal).catch((error) => {
      this.#kill();
      throw error;
    });
    if (answer.error === INTERRUPTED) this.#kill();
    if (answer.verdict) keepVerdict(answer.error, answer.verdict);
    if (answer.trace) keepTrace(answer.error, answer.trace);
    if ('error' in answer) throw answer.error;
    return answer;
  }

  /** The next attempt must not run concurrently with this attempt's child processes. */
  #kill() {
    const started = this.#worker && this.#task ? children.descendantsOf(this.#task) : [];
    this.close();
    children.kill(started);
  }
}

/**
 * @param {unknown} handler
 * @returns {handler is string | URL}
 */
function isModule(handler) {
  return typeof handler === 'string' || handler instanceof URL;
}

/**
 * @param {unknown} handler a function, or the path or URL of a module
 * @param {boolean} hasOutput whether the handler's return value is used
 * @param {number | undefined} restartAfter
 * @returns {(onError: (error: unknown) => void) => Runner} a function that creates a runner
 */
function runnersOf(handler, hasOutput, restartAfter) {
  if (isModule(handler)) {
    const isPath = typeof handler === 'string' && !handler.startsWith('file:');
    const url = String(isPath ? pathToFileURL(handler) : handler);
    if (restartAfter !== undefined) check.positive('restartAfter', restartAfter);
    return (onError) => new Thread({ url, hasOutput }, restartAfter ?? Infinity, onError);
  }
  if (typeof handler !== 'function')
    throw check.wrong('handler', 'a function, or the path or URL of a module', handler);
  if (restartAfter !== undefined) throw check.invalid('restartAfter: needs a module handler');
  return () => ({
    isReady: true,
    async start() {},
    run(run) {
      const returned = handler(run.toArgument());
      return returned === undefined ? [] : outputOf(returned, hasOutput, run);
    },
    close() {},
  });
}

/**
 * @param {Promise<any>} promise
 * @param {AbortSignal} signal
 * @returns {Promise<any>}
 */
function unlessAborted(promise, signal) {
  return new Promise((resolve, reject) => {
    const onAbort = () => reject(signal.reason);
    if (signal.aborted) onAbort();
    else abort.listen(signal, onAbort);
    promise.then(resolve, reject).finally(() => abort.forget(signal, onAbort));
  });
}

exports.INTERRUPTED = INTERRUPTED;
exports.isModule = isModule;
exports.runnersOf = runnersOf;
