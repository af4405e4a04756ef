// @ts-check
'use strict';
// What the rest of the package knows of `libring/simulation`, which replaces `current`.

const timers = require('node:timers');
const promises = require('node:timers/promises');

/**
 * A process on a simulated host.
 * @typedef {object} Simulated
 * @property {string} label the host's name, and a number that stands for the process id
 * @property {() => number} nextNumber a number that is unique in the run
 * @property {(problem: string) => Error} refuse fails the run
 */

/** The simulated process whose code is running. @type {() => Simulated | undefined} */
exports.current = () => undefined;

// Outside a simulation the package keeps its first timers, so that fake timers do not stop it.
const [firstSleep, firstImmediate] = [promises.setTimeout, timers.setImmediate];

/** @type {(time: number, _?: undefined, options?: { signal?: AbortSignal }) => Promise<void>} */
exports.sleep = (...args) => (exports.current() ? promises.setTimeout : firstSleep)(...args);

/** @type {<T>(callback: (argument: T) => void, argument: T) => void} */
exports.setImmediate = (callback, argument) =>
  void (exports.current() ? timers.setImmediate : firstImmediate)(callback, argument);
