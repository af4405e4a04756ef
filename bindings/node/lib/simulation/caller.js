// @ts-check
'use strict';
// Finds the test that has called `simulate`. Test runners have no stable interface for this, so an
// unknown shape only makes the replay command select more tests.

const { executionAsyncResource } = require('node:async_hooks');
const path = require('node:path');

/**
 * @typedef {object} Caller
 * @property {string} command the shell command that runs the test
 * @property {() => boolean} isCancelled whether the runner has stopped waiting for the test
 */

const globals = /** @type {any} */ (globalThis);

/** @returns {Caller} */
function findCaller() {
  return inVitest() ?? inJest() ?? inNode();
}

/** @returns {Caller | undefined} */
function inVitest() {
  const { filepath, current } = globals.__vitest_worker__ ?? {};
  if (!filepath) return undefined;
  const test = current?.type === 'test' && !current.concurrent ? current : undefined;
  return {
    command: `npx vitest run ${quotePath(filepath)}${select('-t ', test?.name)}`,
    isCancelled: sinceNow(() => test?.context?.signal?.aborted),
  };
}

/** @returns {Caller | undefined} */
function inJest() {
  const file = globals[Symbol.for('$$jest-matchers-object')]?.state?.testPath;
  if (!file) return undefined;
  const key = Object.getOwnPropertySymbols(globals).find(
    ({ description }) => description === 'JEST_STATE_SYMBOL',
  );
  const current = key && globals[key].currentlyRunningTest;
  const test = current?.concurrent ? undefined : current;
  return {
    command: `npx jest ${quotePath(file)}${select('-t ', test?.name)}`,
    isCancelled: sinceNow(() => test?.errors?.length > 0),
  };
}

/** @returns {Caller} */
function inNode() {
  // A test of `node:test` is the current resource until its function first waits.
  const resource = /** @type {any} */ (executionAsyncResource());
  const test = isTest(resource) ? resource : undefined;
  // A subtest runs only if its parent does.
  let outermost = test;
  while (isTest(outermost?.parent)) outermost = outermost.parent;
  const file = process.argv[1] ? path.relative('.', process.argv[1]) : '';
  const isOwnProgram = file && !file.includes('node_modules');
  const filter = select('--test-name-pattern=', outermost?.name);
  return {
    command: isOwnProgram ? `node${filter} ${quote(file)}` : 'npm test',
    isCancelled: sinceNow(() => test?.signal?.aborted && test.error),
  };
}

/** Whether this is a test of `node:test` other than the root. @param {any} resource */
function isTest(resource) {
  return resource?.constructor?.name === 'Test' && Boolean(resource.parent);
}

/** Ignores a condition that holds already, as in a retried test. @param {() => unknown} holds */
function sinceNow(holds) {
  return holds() ? () => false : () => Boolean(holds());
}

/**
 * The argument that selects a test. Runners put the names of its suites before its own.
 * @param {string} flag
 * @param {unknown} name
 */
function select(flag, name) {
  if (typeof name !== 'string') return '';
  return ` ${flag}${quote(`${name.replace(/[$()*+./?[\\\]^{|}]|^-/g, '\\$&')}$`)}`;
}

/** @param {string} file */
function quotePath(file) {
  return quote(path.relative('.', file));
}

/** @param {string} text */
function quote(text) {
  return `'${text.replaceAll("'", "'\\''")}'`;
}

exports.findCaller = findCaller;
