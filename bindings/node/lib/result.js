// @ts-check
'use strict';
// Deals with returned values that represent unfinished work: generators, streams, and promises
// inside arrays. Worker threads load this file, so it does not use the addon.

const { Stream, finished } = require('node:stream');
const { isGeneratorFunction, isGeneratorObject, isPromise } = require('node:util/types');
const check = require('./check.js');
const { toBody } = require('./log.js');

/**
 * One call of a handler. Aborting `signal` stops the iteration over the handler's result. Creating
 * a signal is slow, so the signal is created on first access.
 * @typedef {{ readonly signal: AbortSignal }} Run
 */

/**
 * Completes the work that a processor's handler has returned, and resolves with its output.
 * @param {unknown} returned
 * @param {boolean} hasOutput whether the processor has output topics
 * @param {Run} run
 * @returns {Promise<(string | Uint8Array)[]>}
 */
async function outputOf(returned, hasOutput, run) {
  /** @type {any} */
  const result = await returned;
  if (result === undefined || result === null) return [];
  if (!hasOutput) return complete(result, run).then(() => []);
  if (Array.isArray(result))
    return Array.from(result.some(isThenable) ? await all(result) : result, toBody);
  // The chunks of a byte stream have arbitrary boundaries, so `toBody` rejects such a stream.
  if (!isIterator(result) && !result.readableObjectMode) return [toBody(result)];
  const bodies = [];
  for await (const item of result) {
    run.signal.throwIfAborted();
    const body = toBody(item);
    // A generator may reuse its buffer for the next item.
    bodies.push(typeof body === 'string' ? body : Buffer.from(body));
  }
  return bodies;
}

/**
 * Waits for the unfinished work that a value represents, and discards its results.
 * @param {any} value
 * @param {Run} run
 * @param {Set<unknown>} [seen] the arrays visited so far
 * @returns {Promise<void>}
 */
async function complete(value, run, seen = new Set()) {
  if (typeof value !== 'object' || value === null || seen.has(value)) return;
  if (isThenable(value)) return complete(await value, run, seen);
  if (Array.isArray(value)) {
    seen.add(value);
    await all(value.map((element) => complete(element, run, seen)));
  } else if (value instanceof Stream && 'write' in value) {
    await written(value, run.signal);
  } else if (isIterator(value) || Symbol.asyncIterator in value) {
    for await (const item of value) {
      run.signal.throwIfAborted();
      await complete(item, run);
    }
  }
}

/**
 * Waits for a writable stream that is ending, or that is the target of `pipe()`. Other streams may
 * never end, and a handler may return one by accident: loggers and sockets return themselves from
 * many methods.
 * @param {any} stream
 * @param {AbortSignal} [signal]
 * @returns {Promise<void> | undefined}
 */
function written(stream, signal) {
  const isPiped = stream.listenerCount('unpipe') > 0;
  if (!isPiped && !stream.writableEnded) return undefined;
  // A transform at the end of a pipe stalls unless it is read.
  if (isPiped && stream._transform && stream.readableFlowing === null) stream.resume();
  return new Promise((resolve, reject) => {
    const end = (/** @type {unknown} */ error) => {
      cleanUp();
      stream.off('unpipe', onUnpipe);
      if (error) reject(error);
      else resolve();
    };
    // A pipe to stdout, or one with `end: false`, leaves its target open.
    const onUnpipe = (/** @type {import('node:stream').Readable} */ source) => {
      if (source.readableEnded && !stream.writableEnded) end(undefined);
    };
    const cleanUp = finished(stream, { readable: false, signal }, end);
    stream.on('unpipe', onUnpipe);
  });
}

/**
 * Like `Promise.all`, but rejects only after all have settled, so that a retry cannot overlap with
 * unfinished work.
 * @param {unknown[]} values
 */
async function all(values) {
  await Promise.allSettled(values);
  return Promise.all(values);
}

/**
 * Checks a function that runs in a transaction or under a lease.
 * @param {unknown} work
 */
function checkWork(work) {
  if (!isGeneratorFunction(check.callable('work', work))) return;
  throw check.invalid('work: a generator would run only after the call; use an async function');
}

/**
 * Waits for the work that a function has returned from a transaction or from under a lease:
 * promises and the targets of pipes, also in arrays. Unlike `complete`, it consumes nothing,
 * because the caller receives the value. It therefore rejects for a generator.
 * @param {any} value
 * @param {Set<unknown>} [seen] the arrays visited so far
 * @returns {Promise<unknown> | undefined} undefined if there is no such work
 */
function unfinishedOf(value, seen) {
  if (typeof value !== 'object' || value === null) return undefined;
  if (isPromise(value)) return value.then((result) => unfinishedOf(result, seen));
  if (Array.isArray(value)) {
    if (seen?.has(value)) return undefined;
    const visited = (seen ?? new Set()).add(value);
    const pending = value.map((element) => unfinishedOf(element, visited)).filter(Boolean);
    return pending.length > 0 ? all(pending) : undefined;
  }
  if (isGeneratorObject(value) || value[Symbol.toStringTag] === 'Iterator Helper') {
    const text = 'work: it returned a generator, which would run only after the call';
    return Promise.reject(check.invalid(`${text}; iterate it inside \`work\``));
  }
  // The caller may have to read a duplex stream before that can finish.
  const isSink = value instanceof Stream && 'write' in value && !('read' in value);
  return isSink ? written(value) : undefined;
}

/** @param {any} value */
function isThenable(value) {
  return typeof value?.then === 'function';
}

/** @param {any} value */
function isIterator(value) {
  if (typeof value?.next !== 'function') return false;
  return Symbol.iterator in value || Symbol.asyncIterator in value;
}

exports.checkWork = checkWork;
exports.outputOf = outputOf;
exports.unfinishedOf = unfinishedOf;
