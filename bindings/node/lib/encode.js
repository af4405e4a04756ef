// @ts-check
'use strict';
// Encodes bodies as JSON, and rejects values whose content `JSON.stringify` would drop. Worker
// threads load this file, so it does not use the addon.

const { Stream } = require('node:stream');
const types = require('node:util/types');
const check = require('./check.js');
const { warnOnce } = require('./warn.js');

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
 * @param {string} [field] names the value in errors and warnings
 * @param {string} [expected] what the caller accepts
 * @returns {string}
 */
function toJson(value, field = 'body', expected = 'bytes, a string or a JSON value') {
  const top = remedyFor(value);
  if (top) throw unencodable(field, value, top);
  let json;
  try {
    json = JSON.stringify(value);
  } catch (error) {
    throw check.invalid(`${field}: ${error}`);
  }
  if (json === undefined || (typeof value === 'number' && !Number.isFinite(value)))
    throw check.wrong(field, expected, value);
  // `JSON.stringify` has already rejected cycles, so the search terminates.
  const found = findInside(value, field);
  if (found) throw unencodable(`${field}${found.path}`, found.value, found.remedy);
  if (isInvalidDate(value)) warnOnce(`${field}: an invalid Date is written as null`);
  return json;
}

/**
 * The first value inside an object or array whose content JSON would drop. Also warns about values
 * that become `null`.
 * @param {any} parent
 * @param {string} field
 * @returns {{ path: string, value: unknown, remedy: string } | undefined}
 */
function findInside(parent, field) {
  if (!isEncodedByKeys(parent) || types.isTypedArray(parent)) return undefined;
  for (const key of Array.isArray(parent) ? parent.keys() : Object.keys(parent)) {
    const value = parent[key];
    warnOfNull(field, key, value);
    const remedy = remedyFor(value);
    const found = remedy ? { path: '', value, remedy } : findInside(value, field);
    if (!found) continue;
    return { ...found, path: `${typeof key === 'number' ? `[${key}]` : `.${key}`}${found.path}` };
  }
  return undefined;
}

/**
 * @param {string} field
 * @param {string | number} key
 * @param {unknown} value
 */
function warnOfNull(field, key, value) {
  const isElement = typeof key === 'number';
  let what;
  if (typeof value === 'number') what = Number.isFinite(value) ? undefined : `${value}`;
  else if (typeof value === 'object') what = isInvalidDate(value) ? 'an invalid Date' : undefined;
  // An object omits such a property, but an array must keep its length.
  else if (isElement && OMITTED.has(typeof value)) what = `of type ${typeof value}`;
  if (!what) return;
  const where = isElement ? 'an element of an array' : JSON.stringify(key);
  warnOnce(`${field}: ${where} is ${what}, which JSON writes as null`);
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

/**
 * @param {string} field
 * @param {unknown} value
 * @param {string} remedy
 */
function unencodable(field, value, remedy) {
  const kind = check.kindOf(value);
  return check.invalid(`${field}: JSON would lose the content of this ${kind}; ${remedy}`);
}

exports.toJson = toJson;
