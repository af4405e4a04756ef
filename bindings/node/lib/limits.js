// @ts-check
'use strict';
// The option `limits`. The library supplies the table of names, units and ranges.

const addon = require('./addon.js');
const check = require('./check.js');

/** The limits, in the library's order. `scale` converts a value to the unit of the C API. */
const TABLE = addon.limits.map(([name, unit, lowest, highest]) => {
  const scale = unit === addon.constants.RING_UNIT_NS ? 1e6 : 1;
  return {
    name: name.replace(/_(.)/g, (_, letter) => letter.toUpperCase()),
    scale,
    lowest: lowest / scale,
    highest: highest / scale,
  };
});
const NAMES = TABLE.map(({ name }) => name);

/**
 * Validates the option `limits`.
 * @param {unknown} given
 * @returns {Float64Array} a value for each limit in `TABLE`; -1 if it is not set
 */
function read(given = {}) {
  if (typeof given !== 'object' || given === null || Array.isArray(given))
    throw check.wrong('limits', 'an object', given);
  const values = new Float64Array(TABLE.length).fill(-1);
  for (const [name, value] of check.entries(given)) {
    const index = NAMES.indexOf(name);
    if (index < 0) throw check.invalid(`limits.${name}: unknown; use one of ${NAMES.join(', ')}`);
    if (value === undefined) continue;
    const { scale, lowest, highest } = TABLE[index];
    const isNumber = scale === 1 ? Number.isInteger(value) : typeof value === 'number';
    if (!(isNumber && value >= lowest && value <= highest)) {
      const kind = scale === 1 ? 'an integer' : 'a number of milliseconds';
      throw check.wrong(`limits.${name}`, `${kind} from ${lowest} to ${highest}`, value);
    }
    values[index] = value * scale;
  }
  return values;
}

exports.NAMES = NAMES;
exports.read = read;
