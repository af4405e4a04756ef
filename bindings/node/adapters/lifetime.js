// @ts-check
'use strict';
// The durations that frameworks pass to an adapter. Redis also takes them as text, such as that of
// an environment variable, and takes a huge one for "never". A node refuses both.

const YEAR = 365 * 86_400_000;
/** A node reports the remaining time of a key only up to a few centuries. */
const LIFETIME_MAX = 100 * YEAR;
const TTL_MAX = 10 * YEAR;
/** As `expiresAt`, whatever the clocks say. */
const PAST = 0;
/** The oldest format of a running cluster. Its TTLs stand still while a shard has no leader. */
const PAUSING_FORMAT = 9;
/** The first format with `expire`. */
const EXPIRE_FORMAT = 12;

/**
 * Returns a number, or the number in a text. Anything else gives NaN.
 * @param {unknown} value
 */
function numberOf(value) {
  if (typeof value === 'string' && value.trim() !== '') return Number(value);
  return typeof value === 'number' ? value : NaN;
}

/** Returns a lifetime whose rest a node reports. @param {number} lifetime in milliseconds */
function clamp(lifetime) {
  return Math.min(lifetime, LIFETIME_MAX);
}

/** Returns a `ttl` that is not too long for a node. @param {number} lifetime in milliseconds */
function ttlOf(lifetime) {
  return Math.min(lifetime, TTL_MAX);
}

/**
 * Returns an expiry that does not depend on this process's clock, unless the lifetime is too long
 * for a `ttl`.
 * @param {number} lifetime in milliseconds
 * @returns {{ ttl: number } | { expiresAt: number }}
 */
function relativeExpiry(lifetime) {
  return lifetime <= TTL_MAX ? { ttl: lifetime } : dateAfter(lifetime);
}

/**
 * Returns a function like `relativeExpiry` for any lifetime, even a negative one. Its expiries also
 * pass while the cluster is stopped.
 * @param {import('../index.js').RingNode} node
 * @param {import('../index.js').Partition} partition the one to which the caller will write
 * @returns {Promise<typeof relativeExpiry>}
 */
async function expiriesOf(node, partition) {
  // This read waits until a node that has just opened knows the format.
  if (node.format < PAUSING_FORMAT) await partition.ttl('format');
  const expiryAfter = node.format === PAUSING_FORMAT ? dateAfter : relativeExpiry;
  return (lifetime) => (lifetime <= 0 ? { expiresAt: PAST } : expiryAfter(lifetime));
}

/**
 * Gives a key a new expiry, unless the key has changed. Before the finalization, that needs a write
 * of its value.
 * @param {import('../index.js').RingNode} node
 * @param {import('../index.js').Partition} partition
 * @param {{ key: string | Buffer, revision: number, value: string | Buffer }} entry
 * @param {import('../index.js').NewExpiry} expiry
 */
function renew(node, partition, { key, revision, value }, expiry) {
  if (node.format >= EXPIRE_FORMAT) return partition.expire(key, { ...expiry, revision });
  return partition.compareAndSet(key, { revision }, value, expiry);
}

/** @param {number} lifetime */
function dateAfter(lifetime) {
  return { expiresAt: Date.now() + clamp(lifetime) };
}

exports.clamp = clamp;
exports.expiriesOf = expiriesOf;
exports.numberOf = numberOf;
exports.relativeExpiry = relativeExpiry;
exports.renew = renew;
exports.ttlOf = ttlOf;
