// @ts-check
'use strict';

/**
 * Makes texts of the numbers in a JSON text that JavaScript would round, as ids are.
 * @param {string} json
 * @returns {string}
 */
function toIds(json) {
  const texts = /"(?:[^"\\]|\\.)*"|\d{16,}/g;
  return json.replace(texts, (found) =>
    found[0] === '"' || Number.isSafeInteger(Number(found)) ? found : `"${found}"`,
  );
}

/** Fields whose names are not just written otherwise here. @type {{ [name: string]: string }} */
const DATES = {
  created_ms: 'createdAt',
  claimed_ms: 'claimedAt',
  acked_ms: 'ackedAt',
  begun_ms: 'begunAt',
  last_ms: 'lastAt',
};

/**
 * Reads the library's JSON: names in camel case and without a unit, and no nulls.
 * @param {string} json
 */
function toCamel(json) {
  const rename = (/** @type {string} */ name) =>
    DATES[name] ?? name.replace(/_ms$/, '').replace(/_(.)/g, (_, first) => first.toUpperCase());
  return JSON.parse(json, (_, value) => {
    if (value?.constructor !== Object) return value ?? undefined;
    return Object.fromEntries(Object.entries(value).map(([name, one]) => [rename(name), one]));
  });
}

exports.toCamel = toCamel;
exports.toIds = toIds;
