// @ts-check
'use strict';
// A small logger with the interface and the line format of pino.

const os = require('node:os');
const { format } = require('node:util');
const { failure } = require('../shared/callbacks.js');

/** @typedef {import('./types.js').Logger} Logger */

const LEVELS = new Map(
  Object.entries({ trace: 10, debug: 20, info: 30, warn: 40, error: 50, fatal: 60 }),
).set('silent', Infinity);

/**
 * @param {string} level the lowest level that is written to stdout
 * @param {object} [bindings] fields of every line
 * @returns {Logger}
 */
function createLogger(level, bindings = { pid: process.pid, hostname: os.hostname() }) {
  let lowest = rankOf(level);
  /** @type {(name: string) => (...args: unknown[]) => void} */
  const method = (name) => {
    const rank = rankOf(name);
    return (...args) => {
      if (rank >= lowest) process.stdout.write(toLine(rank, bindings, args));
    };
  };
  return {
    get level() {
      return level;
    },
    set level(name) {
      lowest = rankOf(name);
      level = name;
    },
    child(fields = {}) {
      const own = Object.entries(fields).filter(([name]) => !/^(level|serializers)$/.test(name));
      const childLevel = typeof fields.level === 'string' ? fields.level : level;
      return createLogger(childLevel, { ...bindings, ...Object.fromEntries(own) });
    },
    trace: method('trace'),
    debug: method('debug'),
    info: method('info'),
    warn: method('warn'),
    error: method('error'),
    fatal: method('fatal'),
  };
}

/**
 * @param {string} level
 * @returns {number}
 */
function rankOf(level) {
  const rank = LEVELS.get(level);
  if (rank !== undefined) return rank;
  throw failure('RING_INVALID', `unknown level ${level}: use ${[...LEVELS.keys()].join(', ')}`);
}

/**
 * @param {number} level
 * @param {object} bindings
 * @param {unknown[]} args an optional object or error, then a format and its values
 * @returns {string}
 */
function toLine(level, bindings, args) {
  const [first] = args;
  const hasFields = typeof first === 'object' && first !== null;
  const texts = hasFields ? args.slice(1) : args;
  const fields = first instanceof Error ? { ...describe(first), msg: first.message } : first;
  const head = { level, time: Date.now() };
  const message = texts.length > 0 ? { msg: format(...texts) } : {};
  try {
    const line = { ...head, ...bindings, ...(hasFields ? Object(fields) : {}), ...message };
    return `${JSON.stringify(line, toPlain)}\n`;
  } catch {
    // A circular value must not make a log call throw.
    return `${JSON.stringify({ ...head, msg: format(...args) })}\n`;
  }
}

/**
 * @param {string} _name
 * @param {unknown} value
 */
function toPlain(_name, value) {
  if (typeof value === 'bigint') return String(value);
  return value instanceof Error ? { ...describe(value), message: value.message } : value;
}

/** @param {Error} error */
function describe(error) {
  return { ...error, type: error.name, stack: error.stack };
}

module.exports = { createLogger };
