// @ts-check
'use strict';
// Warns about an object after the options of a call, which JavaScript would silently drop.

const { warnOnce } = require('./warn.js');

/** Captures the parameters of a method whose last one is `options`. */
const PARAMETERS = /^(?:async )?\w+\(([^()]*\boptions\b[^(),]*)\)/;

/**
 * Adds the check to each method of a class whose last parameter is named `options`.
 * @param {{ prototype: any }} type
 */
function warnOfSurplus({ prototype }) {
  for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(prototype))) {
    const parameters = typeof value === 'function' && PARAMETERS.exec(String(value))?.[1];
    if (!parameters) continue;
    const names = parameters.split(',').map((it) => it.split('=')[0].trim());
    const remedy = name === 'add' ? '; a job has no name, so put one into its data' : '';
    const text = `${name}(${names.join(', ')}): an object after the options is ignored`;
    prototype[name] = checked(value, names.length, text + remedy);
  }
}

/**
 * Only a plain object counts, because a callback of `map` also receives an index and an array.
 * @param {Function} method
 * @param {number} count the number of its parameters
 * @param {string} warning
 */
function checked(method, count, warning) {
  /** @this {unknown} @param {any[]} given */
  function call(...given) {
    for (let index = count; index < given.length; index++)
      if (given[index]?.constructor?.name === 'Object') warnOnce(warning);
    return method.apply(this, given);
  }
  const { name, length } = method;
  return Object.defineProperties(call, { name: { value: name }, length: { value: length } });
}

exports.warnOfSurplus = warnOfSurplus;
