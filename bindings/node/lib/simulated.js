// @ts-check
'use strict';
// What the rest of the package knows of `libring/simulation`, which replaces `current`.

const { AsyncResource } = require('node:async_hooks');
const timers = require('node:timers');
const promises = require('node:timers/promises');

/**
 * A process on a simulated host.
 * @typedef {object} Simulated
 * @property {string} label the host's name, and a number that stands for the process id
 * @property {object} process the same object for all its code, until it crashes
 * @property {() => number} nextNumber a number that is unique in the run
 * @property {(problem: string) => Error} refuse fails the run
 */

/** The simulated process whose code is running. @type {() => Simulated | undefined} */
exports.current = () => undefined;

// Outside a simulation the package keeps its first timers, so that fake timers do not stop it.
const [firstSleep, firstImmediate] = [promises.setTimeout, timers.setImmediate];

/** @type {(time: number, _?: undefined, options?: { signal?: AbortSignal }) => Promise<void>} */
exports.sleep = (...args) => (exports.current() ? promises.setTimeout : firstSleep)(...args);

class Root extends AsyncResource {
  /** Tools that look for open handles with async_hooks, such as jest, call this method. */
  hasRef() {
    return false;
  }
}

/** The context in which the package was loaded. No code of the application runs in this scope. */
const root = new Root('RingRoot');

/**
 * Runs a callback as a task of its own, which inherits no AsyncLocalStorage store from listeners
 * that ran earlier. A simulated process needs its store, and has a new scope in each turn.
 * @type {<T>(callback: (argument: T) => void, argument: T) => void}
 */
exports.detach = (callback, argument) => {
  if (exports.current()) timers.setImmediate(callback, argument);
  else root.runInAsyncScope(/** @type {any} */ (firstImmediate), undefined, callback, argument);
};
