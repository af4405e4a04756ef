// @ts-check
'use strict';
// Which simulated process the running code belongs to.

const { AsyncLocalStorage } = require('node:async_hooks');
const simulated = require('../simulated.js');

/**
 * `host` gets the nodes that the code opens. It differs from the process's own host in `sim.on`.
 * @typedef {{ process: import('./process.js').Process, host: string }} Context
 */

/** @type {AsyncLocalStorage<Context>} */
const contexts = new AsyncLocalStorage();

simulated.current = () => {
  const context = contexts.getStore();
  if (!context) return undefined;
  const { run, life } = context.process;
  return {
    label: `${context.host}:${life + 1}`,
    nextNumber: () => run.nextNumber(),
    refuse: (problem) => run.refuse(problem),
  };
};

exports.contexts = contexts;
