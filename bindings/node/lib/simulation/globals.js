// @ts-check
'use strict';
// Replaces timers, clocks and random numbers for the code of simulated hosts. All other code still
// gets the real ones. Loading this module installs the replacements, so that modules which are
// loaded later capture those.

const crypto = require('node:crypto');
const { syncBuiltinESMExports } = require('node:module');
const timers = require('node:timers');
const promises = require('node:timers/promises');
const zlib = require('node:zlib');
const { contexts } = require('./context.js');
const { Timer } = require('./process.js');

/** @typedef {import('./context.js').Context} Context */
/** @typedef {{ signal?: AbortSignal, ref?: boolean }} TimerOptions */

const realImmediate = timers.setImmediate;
const RealDate = Date;
/** The longest delay of a timer. Node.js changes a longer one to 1 ms. */
const DELAY_MAX = 2 ** 31 - 1;

/**
 * Replaces a method of each owner.
 * @param {any[]} owners
 * @param {string} name
 * @param {(context: Context, ...args: any[]) => unknown} simulate
 */
function replace(owners, name, simulate) {
  for (const owner of owners) {
    const value = new Proxy(owner[name], {
      apply(real, self, args) {
        const context = contexts.getStore();
        return context ? simulate(context, ...args) : Reflect.apply(real, self, args);
      },
    });
    Object.defineProperty(owner, name, { value, writable: true, configurable: true });
  }
}

/** @param {unknown} delay */
function toDelay(delay) {
  const number = Math.trunc(Number(delay));
  return number >= 1 && number <= DELAY_MAX ? number : 1;
}

/**
 * @param {Context} context
 * @param {number} delay
 * @param {boolean} isRepeated
 * @param {Function} callback
 * @param {unknown[]} args
 */
function start({ process }, delay, isRepeated, callback, args) {
  if (typeof callback !== 'function') throw new TypeError('the callback must be a function');
  return new Timer(process, delay, isRepeated, () => callback(...args));
}

/**
 * @param {Context} context
 * @param {number} delay
 * @param {unknown} [value]
 * @param {TimerOptions} [options]
 */
function sleep(context, delay, value, { signal, ref = true } = {}) {
  return new Promise((resolve, reject) => {
    const onAbort = () => {
      timer.close();
      const error = new Error('The operation was aborted', { cause: signal?.reason });
      reject(Object.assign(error, { name: 'AbortError', code: 'ABORT_ERR' }));
    };
    const timer = new Timer(context.process, delay, false, () => {
      signal?.removeEventListener('abort', onAbort);
      resolve(value);
    });
    if (!ref) timer.unref();
    if (signal?.aborted) onAbort();
    else signal?.addEventListener('abort', onAbort, { once: true });
  });
}

const owners = [globalThis, timers];
replace(owners, 'setTimeout', (it, run, delay, ...args) =>
  start(it, toDelay(delay), false, run, args),
);
replace(owners, 'setInterval', (it, run, delay, ...args) =>
  start(it, toDelay(delay), true, run, args),
);
replace(owners, 'setImmediate', (it, run, ...args) => start(it, 0, false, run, args));
for (const name of /** @type {const} */ (['clearTimeout', 'clearInterval', 'clearImmediate'])) {
  const real = /** @type {(timer: unknown) => void} */ (timers[name]);
  replace(owners, name, ({ process }, timer) => {
    const byId = () => process.timers.find((one) => one.asyncId() === Number(timer));
    const found = timer instanceof Timer ? timer : typeof timer !== 'object' && byId();
    return found ? void found.close() : real(timer);
  });
}

replace([promises], 'setTimeout', (it, delay, ...rest) => sleep(it, toDelay(delay), ...rest));
replace([promises], 'setImmediate', (it, ...rest) => sleep(it, 0, ...rest));
replace([promises], 'setInterval', async function* (it, delay, value, options) {
  for (let due = it.process.run.now; ;) {
    due += toDelay(delay);
    yield await sleep(it, Math.max(0, due - it.process.run.now), value, options);
  }
});
replace([promises.scheduler], 'wait', (it, delay, options) =>
  sleep(it, toDelay(delay), undefined, options),
);
replace([promises.scheduler], 'yield', (it) => sleep(it, 0));
replace([AbortSignal], 'timeout', (it, delay) => {
  const controller = new AbortController();
  const reason = new DOMException('The operation was aborted due to timeout', 'TimeoutError');
  start(it, toDelay(delay), false, () => controller.abort(reason), []).unref();
  return controller.signal;
});

replace([RealDate], 'now', ({ process, host }) => process.run.wallClock(host));
replace([performance], 'now', ({ process }) => process.run.now);
replace([process], 'uptime', ({ process }) => process.run.now / 1000);
replace([process.hrtime], 'bigint', ({ process }) => BigInt(process.run.now) * 1_000_000n);
replace([process], 'hrtime', ({ process }, [seconds, nanos] = [0, 0]) => {
  const time = process.run.now - seconds * 1000 - nanos / 1e6;
  return [Math.floor(time / 1000), (time % 1000) * 1e6];
});

replace([Math], 'random', ({ process }) => process.run.random());
replace([crypto, globalThis.crypto], 'randomUUID', ({ process }) =>
  'xxxxxxxx-xxxx-4xxx-8xxx-xxxxxxxxxxxx'.replace(/x/g, () =>
    Math.floor(process.run.random() * 16).toString(16),
  ),
);
replace([process], 'exit', ({ process }, code) => {
  throw process.run.exit(process, code);
});

// Work for the thread pool runs while virtual time stands still.
const { subtle } = globalThis.crypto;
for (const name of Object.getOwnPropertyNames(Object.getPrototypeOf(subtle))) {
  const real = Reflect.get(subtle, name).bind(subtle);
  if (name !== 'constructor')
    replace([subtle], name, (it, ...args) => it.process.outside(() => real(...args)));
}
for (const [owner, names] of /** @type {[any, string][]} */ ([
  [crypto, 'scrypt pbkdf2 hkdf generateKey generateKeyPair randomBytes randomFill sign verify'],
  [zlib, 'gzip gunzip deflate inflate deflateRaw inflateRaw unzip brotliCompress brotliDecompress'],
])) {
  for (const name of names.split(' ')) {
    const real = owner[name];
    replace([owner], name, (it, ...args) => {
      if (typeof args.at(-1) !== 'function') return real(...args);
      const callback = args.pop();
      const work = () =>
        new Promise((resolve) =>
          real(...args, (/** @type {any[]} */ ...results) => resolve(results)),
        );
      return void it.process.outside(work).then((results) => callback(...results));
    });
  }
}
syncBuiltinESMExports();

/**
 * Replaces `Date` itself. Returns a function that restores it, because `date.constructor` differs
 * from the replacement.
 */
function replaceDate() {
  const before = Date;
  globalThis.Date = new Proxy(before, {
    construct: (real, args, target) =>
      Reflect.construct(real, args.length === 0 ? [RealDate.now()] : args, target),
    apply: (real) => new real(RealDate.now()).toString(),
  });
  return () => void (globalThis.Date = before);
}

/** Resolves once the pending promise reactions and ticks have run. @returns {Promise<void>} */
function untilIdle() {
  return new Promise((resolve) => realImmediate(resolve));
}

exports.replaceDate = replaceDate;
exports.untilIdle = untilIdle;
