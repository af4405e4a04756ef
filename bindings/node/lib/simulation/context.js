// @ts-check
'use strict';
// Which simulated process the running code belongs to, and functions that depend on it.

const { AsyncLocalStorage } = require('node:async_hooks');
const simulated = require('../simulated.js');

/**
 * `host` gets the nodes that the code opens. It differs from the process's own host in `sim.on`.
 * `origin` has the stack of the call for which Node.js runs the code.
 * @typedef {{ process: import('./process.js').Process, host: string, origin?: Error }} Context
 */
/** @typedef {(...args: any[]) => any} Real */

/** @type {AsyncLocalStorage<Context | undefined>} */
const contexts = new AsyncLocalStorage();

simulated.current = () => {
  const context = contexts.getStore();
  if (!context) return undefined;
  const { run, life } = context.process;
  return {
    label: `${context.host}:${life + 1}`,
    process: context.process,
    nextNumber: () => run.nextNumber(),
    refuse: (problem) => run.refuse(problem),
  };
};

/**
 * Passes the calls that simulated hosts make of a method to `simulate`.
 * @param {any} owner
 * @param {string} name
 * @param {(context: Context, real: Real, args: any[], self: any) => unknown} simulate
 */
function intercept(owner, name, simulate) {
  // A test environment may lack the method.
  if (typeof owner[name] !== 'function') return;
  const value = new Proxy(owner[name], {
    apply(real, self, args) {
      const context = contexts.getStore();
      if (!context) return Reflect.apply(real, self, args);
      return simulate(context, (...given) => Reflect.apply(real, self, given), args, self);
    },
  });
  Object.defineProperty(owner, name, { value, writable: true, configurable: true });
}

/**
 * Replaces a method of each owner for simulated hosts.
 * @param {any[]} owners
 * @param {string} name
 * @param {(context: Context, ...args: any[]) => unknown} simulate
 */
function replace(owners, name, simulate) {
  for (const owner of owners)
    intercept(owner, name, (context, _, args) => simulate(context, ...args));
}

/**
 * Observes the instances that simulated hosts create of a derived class. It intercepts the call of
 * `super`, so the class keeps its identity, and the instances that Node.js creates are included.
 * @param {Function} type
 * @param {(context: Context, instance: object, superArgs: any[]) => void} observe
 */
function onConstruct(type, observe) {
  const parent = new Proxy(Object.getPrototypeOf(type), {
    construct(real, args, target) {
      const instance = /** @type {object} */ (Reflect.construct(real, args, target));
      const context = contexts.getStore();
      if (context) observe(context, instance, args);
      return instance;
    },
  });
  Object.setPrototypeOf(type, parent);
}

exports.contexts = contexts;
exports.intercept = intercept;
exports.onConstruct = onConstruct;
exports.replace = replace;
