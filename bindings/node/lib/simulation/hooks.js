// @ts-check
'use strict';
// Watches the code of simulated hosts during a series of runs: which queues it opens, which errors
// it does not handle, and whether it starts real I/O.

const { createHook } = require('node:async_hooks');
const { inspect } = require('node:util');
const addon = require('../addon.js');
const { contexts } = require('./context.js');
const { replaceDate } = require('./globals.js');

/** @typedef {import('../addon.js').Addon} Addon */
/** @typedef {import('./run.js').Run} Run */

const STUB = 'replace them with a stub in this test, or use `sim.outside`';
/** The types of async resource that would race with virtual time, and what to do about them. */
const REAL = /** @type {const} */ ([
  [/^(TCP|UDP|GETADDR|GETNAME|QUERY|PIPE(CONN|SERV))/, `real sockets are not simulated: ${STUB}`],
  [/^(PROCESSWRAP|WORKER)$/, `processes and threads are not simulated: ${STUB}`],
  [
    /^(FSREQ|FSEVENT|STATWATCHER)/,
    'asynchronous file calls are not simulated: use their synchronous forms, import modules ' +
      'before the run, or use `sim.outside`',
  ],
  [
    /^(Timeout|Immediate)$/,
    'a real timer was started: load `libring/simulation` before the modules of the application',
  ],
]);

const realIo = createHook({
  init(_, type) {
    const process = type === 'PROMISE' ? undefined : contexts.getStore()?.process;
    const found = process?.isAlive && REAL.find(([types]) => types.test(type));
    if (found) process.run.refuse(found[1]);
  },
});

/**
 * @param {() => Run | undefined} currentRun
 * @returns {() => void} removes the hooks
 */
function install(currentRun) {
  const { hold, openNode, openQueue, freeNode, freeQueue } = addon;
  addon.hold = (change) => {
    const process = contexts.getStore()?.process;
    return process ? (process.holds += change) : hold(change);
  };
  addon.openNode = (number, ...options) => open(number, true, () => openNode(number, ...options));
  addon.openQueue = (node, number) => open(number, false, () => openQueue(node, number));
  addon.freeNode = (queue) => {
    freeNode(queue);
    currentRun()?.forgetQueue(queue);
  };
  addon.freeQueue = (queue) => {
    freeQueue(queue);
    currentRun()?.forgetQueue(queue);
  };

  /** @type {<T>(number: number, isNode: boolean, create: () => T) => T} */
  const open = (number, isNode, create) => {
    const context = contexts.getStore();
    if (context && !context.process.isAlive) throw new Error('the simulated process has ended');
    const run = currentRun();
    const queue = run ? run.entered(context?.host ?? '', create) : create();
    if (context && queue && !Array.isArray(queue))
      run?.addQueue(context.process, /** @type {any} */ (queue), number, isNode);
    return queue;
  };

  // An error that would end a real process fails the run. The test runner must not see it.
  const { emit } = process;
  process.emit = /** @type {any} */ (
    (/** @type {string} */ event, /** @type {any[]} */ ...args) => {
      const isError = event === 'uncaughtException' || event === 'unhandledRejection';
      const failed = isError && contexts.getStore()?.process;
      if (!failed) return Reflect.apply(emit, process, [event, ...args]);
      if (failed.isAlive) failed.run.fail(inspect(args[0]));
      return true;
    }
  );
  const restoreDate = replaceDate();
  realIo.enable();
  return () => {
    realIo.disable();
    restoreDate();
    process.emit = emit;
    Object.assign(addon, { hold, openNode, openQueue, freeNode, freeQueue });
    contexts.disable();
  };
}

exports.install = install;
