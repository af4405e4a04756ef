// @ts-check
'use strict';
// The life cycle of plugins: `use`, `after` and `onClose`.

const { failure, toError } = require('../shared/callbacks.js');

/** @typedef {(error?: unknown) => void} Done */
/** @typedef {(error: Error | null) => Promise<Error | null>} Step */

class Plugins {
  #instance;
  #onError;
  /** Steps that `use` and `after` have added and that `load` has not yet taken. @type {Step[]} */
  #steps = [];
  /** @type {Function[]} */
  #onClose = [];
  #isIdle = false;

  /**
   * @param {object} instance
   * @param {(error: Error) => void} onError gets the failure of a step that is added after `load`
   */
  constructor(instance, onError) {
    this.#instance = instance;
    this.#onError = onError;
  }

  /**
   * Adds a plugin. It is skipped if an earlier step failed.
   * @param {unknown} plugin
   * @param {unknown} options
   */
  use(plugin, options) {
    const run = callable('use', plugin);
    this.#add(async (error) => error ?? call(run, [this.#instance, options]));
  }

  /**
   * Adds a hook: `()`, `(error)`, `(error, done)` or `(error, instance, done)`. If the hook has an
   * `error` parameter, the error of an earlier step counts as handled.
   * @param {unknown} hook
   */
  after(hook) {
    const run = callable('after', hook);
    this.#add(async (error) => {
      const own = await call(run, run.length < 3 ? [error] : [error, this.#instance]);
      return run.length === 0 ? (error ?? own) : own;
    });
  }

  /** @param {unknown} hook */
  onClose(hook) {
    this.#onClose.push(callable('onClose', hook));
  }

  /**
   * Runs the steps in order. If a step adds new steps, the new ones run next.
   * @returns {Promise<Error | null>} the error that no hook handled
   */
  async load() {
    this.#isIdle = false;
    let error = null;
    /** @type {Step[]} */
    const stack = [];
    for (;;) {
      stack.unshift(...this.#steps.splice(0));
      const step = stack.shift();
      if (!step) break;
      error = await step(error);
    }
    this.#isIdle = true;
    return error;
  }

  /**
   * Runs the hooks of `onClose`, the last one first.
   * @returns {Promise<Error | null>} the first failure
   */
  async close() {
    let first = null;
    for (const hook of this.#onClose.splice(0).reverse()) {
      const error = await call(hook, [this.#instance]);
      first ??= error;
    }
    return first;
  }

  /** @param {Step} step */
  #add(step) {
    this.#steps.push(step);
    if (!this.#isIdle) return;
    this.#isIdle = false;
    process.nextTick(async () => {
      const error = await this.load();
      if (error) process.nextTick(this.#onError, error);
    });
  }
}

/**
 * Calls a function and waits for its end. The function may call a callback that follows `args`,
 * return a promise, or just return.
 * @param {Function} run
 * @param {unknown[]} args
 * @returns {Promise<Error | null>}
 */
function call(run, args) {
  return new Promise((resolve) => {
    const fail = (/** @type {unknown} */ thrown) => resolve(toError(thrown));
    /** @type {Done} */
    const done = (error) => (error ? fail(error) : resolve(null));
    try {
      const result = run(...args, done);
      if (typeof result?.then === 'function') result.then(() => done(), fail);
      else if (run.length <= args.length) done();
    } catch (thrown) {
      fail(thrown);
    }
  });
}

/**
 * @param {string} call
 * @param {unknown} value
 * @returns {Function}
 */
function callable(call, value) {
  if (typeof value === 'function') return value;
  throw failure('RING_INVALID', `${call}: the argument must be a function`);
}

module.exports = { Plugins, callable };
