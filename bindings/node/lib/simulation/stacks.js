// @ts-check
'use strict';
// Stack traces: that of an error, and those at which a scenario waits.

const path = require('node:path');
const { inspect } = require('node:util');
const { promiseHooks } = require('node:v8');
const { contexts } = require('./context.js');

const PACKAGE = path.resolve(__dirname, '../..');
const OWN_PATHS = ['lib/', 'simulation.js'].map((name) => path.join(PACKAGE, name));
const FRAMES_MAX = 40;
const WAITS_MAX = 3;

/** Records where the scenario's pending promises were created. That slows a run down. */
class Waits {
  /** @type {Map<Promise<unknown>, { origin: Error, isAwait: boolean }>} */
  #pending = new Map();

  /** @param {import('./process.js').Process} scenario */
  constructor(scenario) {
    this.stop = promiseHooks.createHook({
      init: (promise, parent) => {
        if (contexts.getStore()?.process !== scenario) return;
        this.#pending.set(promise, { origin: deepError(''), isAwait: Boolean(parent) });
      },
      settled: (promise) => void this.#pending.delete(promise),
    });
  }

  /**
   * The latest stacks.
   * @param {string} caller the name of the function that awaits the scenario
   */
  describe(caller) {
    const found = [...this.#pending.values()]
      .filter(({ origin }) => String(origin.stack).includes(caller))
      .map(({ origin, isAwait }) => ({ frames: framesOf(origin), isAwait }))
      .filter(({ frames }) => frames);
    // A scenario may only return a promise.
    const awaits = found.filter(({ isAwait }) => isAwait);
    const all = (awaits.length > 0 ? awaits : found).map(({ frames }) => frames);
    // An `await` has the line of its call, whose stack is the longer one.
    const byLines = new Map(all.map((stack) => [stack.replace(/:\d+\)?$|async /gm, ''), stack]));
    const keys = [...byLines.keys()];
    // Other lines of the scenario have only left work in the background.
    const current = keys.at(-1)?.split('\n').at(-1) ?? '';
    const lines = keys.filter((one) => one.endsWith(current));
    const longest = lines.filter((one) => !lines.some((other) => other.endsWith(`\n${one}`)));
    const latest = longest.slice(-WAITS_MAX).reverse();
    return latest.map((one) => byLines.get(one)).join('\nand at:\n');
  }
}

/** @param {Error} origin */
function framesOf(origin) {
  return trim(String(origin.stack)).split('\n').slice(1).join('\n');
}

/** An error whose stack reaches past hooks and Node.js. @param {string} message */
function deepError(message) {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = FRAMES_MAX;
  const error = new Error(message);
  Error.stackTraceLimit = stackTraceLimit;
  return error;
}

/** Whether Node.js or Jest is evaluating a module. */
function isImporting() {
  const loader = /^ +at (?!async )(.*node:internal\/modules\/|\S*requireModule)/m;
  return loader.test(String(deepError('').stack));
}

/** The text of what a host has thrown. @param {any} error */
function describe(error) {
  // The fields of an assertion repeat its message, unless that replaces the compared values.
  const hasValues = error?.generatedMessage === false && error.expected !== true;
  const isAssertion = error?.name === 'AssertionError' || error?.matcherResult;
  const isWhole = isAssertion && !hasValues && !error.showDiff && error.stack;
  return trim(isWhole ? String(error.stack) : inspect(error));
}

/** Removes the frames of Node.js and of this package. @param {string} text */
function trim(text) {
  return text.replace(/\n +at (.*?)(?=( \{|,)?$)/gm, (line, frame) => {
    const isBuiltIn = /(^|[ (])node:|\((<anonymous>|index \d+)\)$/.test(frame);
    return isBuiltIn || OWN_PATHS.some((own) => frame.includes(own)) ? '' : line;
  });
}

exports.Waits = Waits;
exports.deepError = deepError;
exports.describe = describe;
exports.framesOf = framesOf;
exports.isImporting = isImporting;
