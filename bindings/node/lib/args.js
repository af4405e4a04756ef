// @ts-check
'use strict';
// Encodes the tagged arguments of an operation: `ring_arg_t` of ring.h.

/**
 * An argument. A switch is a boolean, and an undefined value omits the argument. `step` is the
 * index of the transaction's step to which it applies.
 * @typedef {[name: number, value: Value | undefined, step?: number]} Arg
 * @typedef {number | bigint | boolean | string | Uint8Array} Value
 */

const NANOS_MAX = 2n ** 63n - 1n;

/** Encodes arguments for `read_tagged` in src/op.c. @param {Arg[]} all */
function flattenArgs(all) {
  const given = all.filter(([, value]) => value !== undefined);
  const numbers = new BigInt64Array(3 * given.length);
  const views = given.map(([name, value = 0, step = 0], at) => {
    const isView = typeof value === 'string' || typeof value === 'object';
    numbers.set([BigInt(name), BigInt(step), isView ? 0n : BigInt(value)], 3 * at);
    return isView ? value : undefined;
  });
  return [Buffer.from(numbers.buffer), ...views];
}

/** Converts a time, which may be Infinity. @param {number | undefined} milliseconds */
function toNanos(milliseconds) {
  if (milliseconds === undefined) return undefined;
  const nanos = Math.ceil(milliseconds * 1e6);
  return nanos < NANOS_MAX ? BigInt(nanos) : NANOS_MAX;
}

exports.flattenArgs = flattenArgs;
exports.toNanos = toNanos;
