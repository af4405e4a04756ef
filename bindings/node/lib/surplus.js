// @ts-check
'use strict';
// Refuses an argument after the options of a call, which JavaScript would silently drop.

const { isAsyncFunction } = require('node:util/types');
const check = require('./check.js');

/** Captures the parameters of a method whose last one is `options`. */
const PARAMETERS = /^(?:async )?\w+\(([^()]*\boptions\b[^(),]*)\)/;
/** Methods that return no promise, and so must throw. An async method may have the same name. */
const SYNCHRONOUS = new Set([
  ...['add', 'append', 'expire', 'increment', 'put'],
  ...['level', 'members', 'proc', 'queue', 'transaction'],
  ...['children', 'jobs', 'keys', 'observe', 'range', 'revrange', 'scan', 'tail', 'watch'],
]);

/**
 * Adds the check to each method of a class whose last parameter is named `options`.
 * @param {{ prototype: any }} type
 */
function refuseSurplus({ prototype }) {
  for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(prototype))) {
    const parameters = typeof value === 'function' && PARAMETERS.exec(String(value))?.[1];
    if (!parameters) continue;
    const names = parameters.split(',').map((it) => it.split('=')[0].trim());
    prototype[name] = checked(value, names);
  }
}

/**
 * @param {Function} method
 * @param {string[]} parameters
 */
function checked(method, parameters) {
  const { name, length } = method;
  const count = parameters.length;
  const signature = `${name}(${parameters.join(', ')})`;
  const remedy = name === 'add' ? 'a job has no name, so put one into its data' : undefined;
  const isSynchronous = SYNCHRONOUS.has(name) && !isAsyncFunction(method);

  /** @this {unknown} @param {any[]} given */
  function call(...given) {
    if (given.length <= count || check.isFromIteration(given)) return method.apply(this, given);
    const surplus = given.slice(count).find((value) => value !== undefined && value !== null);
    if (surplus === undefined) return method.apply(this, given);
    const error = check.surplusError(signature, surplus, remedy);
    if (isSynchronous) throw error;
    return Promise.reject(error);
  }
  return Object.defineProperties(call, { name: { value: name }, length: { value: length } });
}

exports.refuseSurplus = refuseSurplus;
