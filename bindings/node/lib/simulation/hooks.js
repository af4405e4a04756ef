// @ts-check
'use strict';
// Watches the code of simulated hosts during a series of runs: which queues it opens, which errors
// it does not handle, and whether it starts real I/O.

const { createHook } = require('node:async_hooks');
const { runInThisContext } = require('node:vm');
const addon = require('../addon.js');
const { ensureVirtualDate } = require('./clocks.js');
const { contexts, intercept } = require('./context.js');
const { STUB, checkResource } = require('./refusals.js');

/** @typedef {import('../addon.js').Addon} Addon */
/** @typedef {import('./run.js').Run} Run */

/** The process of a promise. A rejection has the context of its cause instead. */
const CREATOR = Symbol('creator');
/** Jest gives a test only a copy of `process`, which gets no events. @type {NodeJS.Process} */
const realProcess = runInThisContext('process');

const realIo = createHook({
  init(id, type, _, /** @type {any} */ resource) {
    const process = contexts.getStore()?.process;
    if (process && type === 'PROMISE') return void (resource[CREATOR] = process);
    if (!process?.isAlive) return;
    if (/^(FSREQ|FILEHANDLECLOSE)/.test(type)) return trackFileRequest(process.run, resource, id);
    if (type === 'ZLIB') return trackWrites(resource, id);
    if (type === 'MESSAGEPORT') return process.addPort(resource);
    checkResource(process.run, type, resource);
  },
});

/**
 * @param {Run} run
 * @param {any} request
 * @param {number} id
 */
function trackFileRequest(run, request, id) {
  // A request gets its callback after its creation. No hook reports the end of one that has none.
  queueMicrotask(() => {
    if (request.oncomplete || !/^(FSReqCallback|Object)$/.test(request.constructor.name)) return;
    run.refuse(`blobs and web streams of files are not simulated: ${STUB}`);
    run.work.remove(id);
  });
  run.work.addRequest(id);
}

/**
 * Each write to the handle of a `zlib` stream is a request to the thread pool.
 * @param {object} handle
 * @param {number} id
 */
function trackWrites(handle, id) {
  intercept(handle, 'write', ({ process }, real, args) => {
    real(...args);
    if (process.isAlive) process.run.work.addRequest(id);
  });
}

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

  // The test runner must not see the errors of hosts.
  const { emit } = realProcess;
  realProcess.emit = /** @type {any} */ (
    (/** @type {string} */ event, /** @type {any[]} */ ...args) => {
      const isError = event === 'uncaughtException' || event === 'unhandledRejection';
      const failed = isError && (args[1]?.[CREATOR] ?? contexts.getStore()?.process);
      if (!failed) return Reflect.apply(emit, realProcess, [event, ...args]);
      failed.onError(args[0]);
      return true;
    }
  );
  const restoreDate = ensureVirtualDate();
  realIo.enable();
  return () => {
    realIo.disable();
    restoreDate();
    realProcess.emit = emit;
    Object.assign(addon, { hold, openNode, openQueue, freeNode, freeQueue });
    contexts.disable();
  };
}

exports.install = install;
