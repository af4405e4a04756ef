// @ts-check
'use strict';
// The thread of a processor or a worker. It loads the handler's module, and replies to each batch
// of records or job.

const {
  AsyncLocalStorage,
  AsyncResource,
  createHook,
  executionAsyncResource,
} = require('node:async_hooks');
const { inspect } = require('node:util');
const { parentPort, workerData } = require('node:worker_threads');
const { ownTask } = require('./children.js');
const { Log, withRecords } = require('./log.js');
const { ActiveJob } = require('./queue/active.js');
const { Sender } = require('./queue/relay.js');
const { outputOf } = require('./result.js');
const { textOf, verdictOf } = require('./thrown.js');
const { traceOf } = require('./trace.js');

const port = /** @type {import('node:worker_threads').MessagePort} */ (parentPort);
/** The run that has started the current work. @type {AsyncLocalStorage<{ hasEnded: boolean }>} */
const runs = new AsyncLocalStorage();
const CREATOR = Symbol('creator');
/** @typedef {{ [CREATOR]?: { hasEnded: boolean } }} Resource */

// Marks each promise with the run that creates it. The store of an unhandled rejection is
// that of the code that rejects.
const creators = createHook({
  init(_id, type, _trigger, /** @type {Resource} */ resource) {
    if (type === 'PROMISE') resource[CREATOR] = runs.getStore();
  },
});

/**
 * Rebuilds a `Log`, whose Buffers arrive from the parent as plain `Uint8Array`s.
 * @param {Log} log
 */
function revive({ ms, seq, body, rawHeaders }) {
  const headers = rawHeaders.map(([name, value]) => [name, toBuffer(value)]);
  return new Log(ms, seq, toBuffer(body), /** @type {Log['rawHeaders']} */ (headers));
}

/**
 * @param {any} message the result of a run's `toMessage`
 * @param {AbortSignal} signal
 * @param {{ hasEnded: boolean }} state
 */
function argumentOf({ batch, job, isBuffer }, signal, state) {
  if (batch) return withRecords({ ...batch, logs: batch.logs.map(revive), signal });
  const data = isBuffer ? toBuffer(job.data) : job.data;
  const sender = new Sender(port, workerData.memory, state);
  return Object.assign(new ActiveJob(sender), job, { data, signal });
}

/** @param {Uint8Array} bytes */
function toBuffer(bytes) {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Flushes output before replying, since the thread may then be terminated. @param {object} what */
async function answer(what) {
  for (const stream of [process.stdout, process.stderr]) {
    if (stream.writableLength > 0) await new Promise((resolve) => stream.write('', resolve));
  }
  port.postMessage(what);
}

/**
 * @param {Function} handler
 * @param {object} message
 */
async function run(handler, message) {
  const state = { hasEnded: false };
  try {
    // This signal is never aborted: if the handler times out, the whole thread is terminated.
    const { signal } = new AbortController();
    const bodies = await runs.run(state, () => {
      const returned = handler(argumentOf(message, signal, state));
      return outputOf(returned, workerData.hasOutput, { signal });
    });
    state.hasEnded = true;
    await answer({ bodies });
  } catch (error) {
    state.hasEnded = true;
    // `postMessage` drops an error's class and its custom properties.
    await answerError(error, { verdict: verdictOf(error), trace: traceOf(error) });
  }
}

/**
 * @param {unknown} error
 * @param {{ verdict?: object, trace?: object, isLate?: true }} details
 */
function answerError(error, details) {
  // `postMessage` drops the content of these errors.
  if (error instanceof DOMException || error instanceof AggregateError)
    error = Object.assign(new Error(textOf(error)), { stack: error.stack });
  return answer({ error, ...details }).catch(() =>
    answer({ error: new Error(inspect(error)), trace: details.trace, isLate: details.isLate }),
  );
}

/**
 * An error from an earlier run must not fail the current one. Any other error ends the thread,
 * unless the handler's module has a listener of its own.
 * @param {unknown} error
 * @param {NodeJS.UncaughtExceptionOrigin} origin
 */
function onUncaught(error, origin) {
  if (process.listenerCount('uncaughtException') > 1) return;
  const resource = /** @type {Resource} */ (executionAsyncResource());
  const owner = origin === 'unhandledRejection' ? resource[CREATOR] : runs.getStore();
  if (!owner?.hasEnded) throw error;
  answerError(error, { isLate: true });
}

async function main() {
  const { default: exported } = await import(workerData.url);
  const handler = exported?.default ?? exported;
  if (typeof handler !== 'function')
    throw new TypeError(`${workerData.url}: the default export is not a function`);
  process.on('uncaughtException', onUncaught);
  creators.enable();
  // With a scope for each run, a store that a handler enters does not outlive its run.
  port.on('message', (message) =>
    new AsyncResource('RingRun').runInAsyncScope(run, undefined, handler, message),
  );
  await answer({ task: ownTask() });
}

main().catch((error) =>
  process.nextTick(() => {
    throw error;
  }),
);
