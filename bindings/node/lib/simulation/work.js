// @ts-check
'use strict';
// Work for the real thread pool: files, `crypto` and `zlib`. A turn lasts until the work that it
// began is done, and the results arrive in the order of the calls. No fault can thus come between a
// call and its result, so an object that hosts share, such as a logger, survives a crash.

const { AsyncResource, createHook } = require('node:async_hooks');
const crypto = require('node:crypto');
const fs = require('node:fs');
const realTimers = { ...require('node:timers') };
const { isPromise } = require('node:util/types');
const zlib = require('node:zlib');
const { contexts, intercept } = require('./context.js');

/** @typedef {import('./context.js').Real} Real */
/** @typedef {import('./process.js').Process} Process */
/**
 * A call of a process. It gets `deliver` once it has its result.
 * @typedef {{ process: Process, deliver?: () => void }} Call
 */

/** After this many successive calls, a turn ends: its code may be waiting for time to pass. */
const ROUNDS_MAX = 1000;
/** Real milliseconds. Node.js may create a request, and then not begin it. */
const REQUEST_TIMEOUT = 30_000;
/** Classes, and functions that are synchronous, create a stream, or call back repeatedly. */
const NOT_WORK = /^[A-Z_]|^constructor$|^create|Sync$|watch/;

/** The real work of one run. */
class Work {
  /** The calls whose results were not yet delivered, oldest first. @type {Call[]} */
  #calls = [];
  /** What the turn waits for: calls, and the async ids of requests. @type {Set<Call | number>} */
  #pending = new Set();
  #onDone = () => {};
  #hasRequests = false;
  #fail;
  /** It slows down every promise, so it is enabled only in a turn with requests. */
  #responses = createHook({ before: (id) => this.remove(id) });

  /** @param {(text: string) => void} fail fails the run */
  constructor(fail) {
    this.#fail = fail;
  }

  get isBusy() {
    return this.#calls.length > 0 || this.#hasRequests;
  }

  /**
   * Makes the turn wait for a request that Node.js has begun itself, as for `import()`.
   * @param {number} id the request's async id
   */
  addRequest(id) {
    this.#pending.add(id);
    this.#hasRequests = true;
    this.#responses.enable();
  }

  /**
   * Calls a function that may take a callback or return a promise.
   * @param {Process} process
   * @param {Real} real
   * @param {any[]} args
   * @param {{ mayWait?: boolean, outlivesExit?: boolean }} [traits] With `mayWait`, the call may
   *   wait for code of the host, so the turn waits only for the call's requests.
   */
  call(process, real, args, { mayWait, outlivesExit } = {}) {
    /** @type {Call} */
    const call = { process };
    /** @type {(receive: Real) => Real} */
    const inOrder = (receive) =>
      /** @this {unknown} */
      function (...results) {
        call.deliver = () => (process.isAlive || outlivesExit) && receive.apply(this, results);
        process.run.work.remove(call);
      };
    const hasCallback = typeof args.at(-1) === 'function';
    const given = hasCallback ? args.with(-1, inOrder(AsyncResource.bind(args.at(-1)))) : args;
    const result = mayWait ? real(...given) : contexts.run(undefined, real, ...given);
    if (!hasCallback && !isPromise(result)) return result;

    this.#calls.push(call);
    // A function that returns a value may ignore its callback.
    const willEnd = !mayWait && (result === undefined || isPromise(result));
    if (willEnd && !call.deliver) this.#pending.add(call);
    if (!isPromise(result)) return result;
    return new Promise((resolve, reject) => void result.then(inOrder(resolve), inOrder(reject)));
  }

  /** Delivers the results of a turn's work, and of the work that follows from them. */
  async finish() {
    await this.#untilDone();
    for (let round = 0; ; round++) {
      const done = this.#calls.filter((call) => call.deliver);
      if (done.length === 0) return this.close();
      this.#calls = this.#calls.filter((call) => !call.deliver);
      for (const { process, deliver } of /** @type {Required<Call>[]} */ (done)) {
        if (round < ROUNDS_MAX) process.schedule(deliver);
        else process.postpone(deliver);
        await untilIdle();
        await this.#untilDone();
      }
    }
  }

  /** Ends the wait for a call or a request. @param {Call | number} work */
  remove(work) {
    if (this.#pending.delete(work) && this.#pending.size === 0) this.#onDone();
  }

  close() {
    this.#hasRequests = false;
    this.#responses.disable();
  }

  async #untilDone() {
    while (this.#pending.size > 0) {
      const timer = realTimers.setInterval(() => this.#onRequestTimeout(), REQUEST_TIMEOUT);
      await new Promise((resolve) => (this.#onDone = () => resolve(undefined)));
      realTimers.clearInterval(timer);
      await untilIdle();
    }
  }

  #onRequestTimeout() {
    for (const id of [...this.#pending].filter((work) => typeof work === 'number')) {
      this.#fail(`a file request has not ended in ${REQUEST_TIMEOUT} ms: use \`sim.outside\``);
      this.remove(id);
    }
  }
}

/** Resolves once the pending promise reactions and ticks have run. @returns {Promise<void>} */
function untilIdle() {
  return new Promise((resolve) => realTimers.setImmediate(resolve));
}

/**
 * The names of the functions that may begin work. No list names them, because each version of
 * Node.js has more.
 * @param {any} owner
 */
function functionsOf(owner) {
  return Object.entries(Object.getOwnPropertyDescriptors(owner))
    .filter(([name, { configurable }]) => configurable && !NOT_WORK.test(name))
    .filter(([name, { value, enumerable }]) => {
      // Modules load some functions in getters. Hidden getters print deprecation warnings.
      return typeof (value ?? (enumerable && owner[name])) === 'function';
    })
    .map(([name]) => name);
}

/**
 * @param {object} owner
 * @param {string[]} [names]
 */
function wrap(owner, names = functionsOf(owner)) {
  for (const name of names) {
    intercept(owner, name, ({ process }, real, args) => {
      if (process.run.hasEnded) return real(...args);
      // `writeFile` can read from a stream, and closing a handle waits for its streams.
      const hasStream = args.some((argument) => argument?.[Symbol.asyncIterator]);
      const mayWait = hasStream || handles.has(owner);
      // A logger writes nothing more until its last write has ended.
      const outlivesExit = owner === fs && name === 'write';
      return process.run.work.call(process, real, args, { mayWait, outlivesExit });
    });
  }
}

/** File handles and their prototype, which Node.js does not export. @type {WeakSet<object>} */
const handles = new WeakSet();

/** @param {object} handle */
function wrapHandle(handle) {
  for (const owner of [handle, Object.getPrototypeOf(handle)]) {
    if (!handles.has(owner)) wrap(owner);
    handles.add(owner);
  }
  return handle;
}

for (const owner of [fs, fs.promises, crypto, zlib]) wrap(owner);
wrap(fs.realpath, ['native']);
wrap(fs.Dir.prototype, ['read', 'close']);
wrap(crypto.subtle, functionsOf(Object.getPrototypeOf(crypto.subtle)));
intercept(fs.promises, 'open', (_, real, args) => real(...args).then(wrapHandle));
const { WebAssembly } = /** @type {any} */ (globalThis);
if (WebAssembly) wrap(WebAssembly, ['compile', 'instantiate']);

exports.Work = Work;
exports.untilIdle = untilIdle;
