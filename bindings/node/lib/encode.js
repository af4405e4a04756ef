// @ts-check
'use strict';
// Encodes bodies as JSON, and rejects values that `JSON.stringify` would drop or change. Worker
// threads load this file, so it does not use the addon.

const { randomUUID } = require('node:crypto');
const { Stream } = require('node:stream');
const types = require('node:util/types');
const check = require('./check.js');

/** Built-in types whose content is not in enumerable properties, so JSON would drop it. */
const OPAQUE = new Set(
  'Blob DataView DOMException File RegExp Request Response WeakMap WeakRef WeakSet'
    .split(' ')
    .map((name) => `[object ${name}]`),
);
/** The types for which `JSON.stringify` writes no value. */
const OMITTED = new Set(['undefined', 'function', 'symbol']);

/**
 * @param {unknown} value
 * @param {string} [field] names the value in errors
 * @param {string} [expected] what the caller accepts
 * @returns {string}
 */
function toJson(value, field = 'body', expected = 'bytes, a string or a JSON value') {
  const top = lossOf(value);
  if (top) throw check.invalid(`${field}: ${top}`);
  let json;
  try {
    json = stringify(value);
  } catch (error) {
    throw check.invalid(`${field}: ${error}`);
  }
  if (json === undefined) throw check.wrong(field, expected, value);
  // `JSON.stringify` has already rejected cycles, so the search terminates.
  const found = findInside(value);
  if (found) throw check.invalid(`${field}${found.path}: ${found.loss}`);
  return json;
}

/**
 * As `JSON.stringify`, but writes a bigint as an integer. A replacer is slow, so it is used only
 * after a failure. Other errors then occur again.
 * @param {unknown} value
 * @returns {string | undefined}
 */
function stringify(value) {
  try {
    return JSON.stringify(value);
  } catch {
    const prefix = randomUUID();
    const marked = JSON.stringify(value, (_, part) => {
      const literal = literalOf(part);
      return literal === undefined ? part : prefix + literal;
    });
    return marked.replace(new RegExp(`"${prefix}([^"]*)"`, 'g'), (_, it) => JSON.parse(`"${it}"`));
  }
}

/**
 * Writes a large integer so that `fromJson` restores its type: a number before a tab, and a
 * bigint before a space if its digits are also those of a number.
 * @param {unknown} value
 * @returns {string | undefined} undefined if `JSON.stringify` can write the value
 */
function literalOf(value) {
  if (typeof value === 'number')
    return Number.isInteger(value) && !Number.isSafeInteger(value) ? `${value}\t` : undefined;
  if (typeof value !== 'bigint') return undefined;
  const nearest = Number(value);
  const isAmbiguous = !Number.isSafeInteger(nearest) && `${nearest}` === `${value}`;
  return isAmbiguous ? `${value} ` : `${value}`;
}

/**
 * The first value inside an object or array that JSON would drop or change.
 * @param {any} parent
 * @returns {{ path: string, loss: string } | undefined}
 */
function findInside(parent) {
  if (!isEncodedByKeys(parent)) return undefined;
  const hasFloats = types.isFloat32Array(parent) || types.isFloat64Array(parent);
  if (hasFloats ? parent.every(Number.isFinite) : types.isTypedArray(parent)) return undefined;
  const isArray = Array.isArray(parent);
  for (const key of isArray ? parent.keys() : Object.keys(parent)) {
    const value = parent[key];
    // An object omits such a property, but an array must keep its length.
    const loss = isArray && OMITTED.has(typeof value) ? asNull(check.kindOf(value)) : lossOf(value);
    const found = loss ? { path: '', loss } : findInside(value);
    if (found) return { ...found, path: `${isArray ? `[${key}]` : `.${key}`}${found.path}` };
  }
  return undefined;
}

/**
 * Describes how JSON would drop or change a value itself, with the remedy.
 * @param {unknown} value
 * @returns {string | undefined}
 */
function lossOf(value) {
  if (typeof value === 'number') return Number.isFinite(value) ? undefined : asNull(`${value}`);
  if (typeof value !== 'object') return undefined;
  if (isInvalidDate(value)) return asNull('an invalid Date');
  const remedy = remedyFor(value);
  return remedy && `JSON would lose the content of this ${check.kindOf(value)}; ${remedy}`;
}

/** @param {string} what */
function asNull(what) {
  return `JSON would write ${what} as null; pass null or a string instead`;
}

/** @param {unknown} value */
function isInvalidDate(value) {
  return value !== null && types.isDate(value) && Number.isNaN(value.getTime());
}

/**
 * Returns a hint on how to make a value encodable, or undefined if it already is. This function
 * avoids `instanceof` with global classes, because test runners such as jest give each test its own
 * globals.
 * @param {any} value
 * @returns {string | undefined}
 */
function remedyFor(value) {
  if (!isEncodedByKeys(value) || Array.isArray(value)) return undefined;
  if (typeof value.then === 'function') return 'await it';
  if (Symbol.asyncIterator in value) return 'read it first';
  if (Object.getPrototypeOf(value) === Object.prototype && !(Symbol.iterator in value))
    return undefined;
  if (types.isNativeError(value)) return 'use its message';
  if (types.isMap(value)) return 'convert it with Object.fromEntries()';
  if (types.isTypedArray(value) || types.isBoxedPrimitive(value)) return undefined;
  const isBare = () => typeof value.next === 'function' || Object.keys(value).length === 0;
  if (types.isSet(value) || (Symbol.iterator in value && isBare()))
    return 'convert it with Array.from()';
  const isOpaque =
    value instanceof Stream ||
    types.isAnyArrayBuffer(value) ||
    OPAQUE.has(Object.prototype.toString.call(value));
  return isOpaque ? 'convert it to bytes, a string or plain data' : undefined;
}

/** @param {any} value */
function isEncodedByKeys(value) {
  return typeof value === 'object' && value !== null && typeof value.toJSON !== 'function';
}

exports.toJson = toJson;
