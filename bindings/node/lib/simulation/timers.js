// @ts-check
'use strict';
// Replaces timers for the code of simulated hosts.

const timers = require('node:timers');
const promises = require('node:timers/promises');
const { replace } = require('./context.js');
const { Timer } = require('./process.js');

/** @typedef {import('./context.js').Context} Context */
/** @typedef {{ signal?: AbortSignal, ref?: boolean }} TimerOptions */

/** The longest delay of a timer. Node.js changes a longer one to 1 ms. */
const DELAY_MAX = 2 ** 31 - 1;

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
  /** @type {Timer} */
  const timer = new Timer(process, delay, isRepeated, () => Reflect.apply(callback, timer, args));
  return timer;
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
