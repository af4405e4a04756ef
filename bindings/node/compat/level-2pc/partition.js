// @ts-check
'use strict';
// The layout of the partition, and how a database adds its own keys to it.
//
// | key          | value                                                             |
// | `d` + key    | the value in the databases                                        |
// | `f` + name   | the initial members' names, or []; set once `name` added its keys |
// | `h`          | the head: the ids of the replicator and member that wrote last    |
//
// Every write batch ends with a put of the head. So the head's revision equals the partition's
// latest revision, and a watcher (`follower.js`) can tell where a batch ends.

const { failure } = require('../shared/callbacks.js');
const { chunks } = require('./store.js');

/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {import('./store.js').Entry} Entry */

const PARTITION = 'level-2pc';
const DATA = Buffer.from('d');
const STARTED = 'f';
const HEAD = Buffer.from('h');
const KEY_BYTES = 65535;
const CHUNK_KEYS = 256;
const CHUNK_BYTES = 1 << 20;

/**
 * @param {import('./store.js').Change} change
 * @returns {import('../../index.js').Change}
 */
function toPartition({ key, value }) {
  const prefixed = Buffer.concat([DATA, key]);
  return value ? { type: 'put', key: prefixed, value } : { type: 'delete', key: prefixed };
}

/**
 * Adds a database's keys to the partition, except keys that the partition already has.
 * @param {RingNode} node
 * @param {import('./store.js').Store} store
 * @param {{ signal: AbortSignal, dryRun?: boolean }} options
 * @returns {Promise<{ count: number, first?: Buffer }>} the keys whose values differ
 */
async function addMissing(node, store, { signal, dryRun = false }) {
  /** @type {{ count: number, first?: Buffer }} */
  const conflicts = { count: 0 };
  for await (const chunk of chunks(store.entries(), CHUNK_KEYS, CHUNK_BYTES)) {
    const keys = chunk.map(({ key }) => Buffer.concat([DATA, key]));
    /** @param {import('../../index.js').Transaction} transaction */
    const add = async (transaction) => {
      const found = await Promise.all(keys.map((key) => transaction.get(PARTITION, key)));
      if (!dryRun && found.includes(undefined)) {
        chunk.forEach(({ value }, at) => found[at] || transaction.put(PARTITION, keys[at], value));
        transaction.put(PARTITION, HEAD, '');
      }
      return chunk.filter(({ value }, at) => found[at]?.equals(value) === false);
    };
    const different = await node.transact(add, { signal }).catch((error) => {
      throw error.code === 'RING_INVALID' ? tooLarge(chunk, error) : error;
    });
    conflicts.count += different.length;
    conflicts.first ??= different[0]?.key;
  }
  return conflicts;
}

/** @param {Entry[]} chunk @param {Error} cause @returns {Error} */
function tooLarge(chunk, cause) {
  const size = (/** @type {Entry} */ { key, value }) => key.length + value.length;
  const { key } =
    chunk.find((entry) => entry.key.length > KEY_BYTES) ??
    chunk.reduce((a, b) => (size(a) < size(b) ? b : a));
  const name = JSON.stringify(key.toString('utf8', 0, 100));
  const remedy = 'delete it without a replicator, or raise ring.limits.valueBytes';
  const text = `the existing key ${name} cannot be replicated: ${remedy} (${cause.message})`;
  return failure('RING_INVALID', text, cause);
}

/**
 * Records that a member has added its keys.
 * @param {RingNode} node
 * @param {string} name
 * @param {string[]} initial
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
async function markStarted(node, name, initial, signal) {
  const partition = node.partition(PARTITION);
  const key = STARTED + name;
  if (await partition.get(key, { signal })) return;
  const head = /** @type {const} */ ({ type: 'put', key: HEAD, value: '' });
  await partition.batch([{ type: 'put', key, value: JSON.stringify(initial) }, head], { signal });
}

/**
 * Whether every initial member has added its keys. Until then a read could miss a key, and a
 * deleted key could return.
 * @param {RingNode} node
 * @param {AbortSignal} signal
 * @returns {Promise<boolean>}
 */
async function haveAllStarted(node, signal) {
  /** @type {Map<string, string[]>} */
  const started = new Map();
  for await (const { key, value } of node.partition(PARTITION).scan({ prefix: STARTED, signal }))
    started.set(key.toString('utf8', 1), JSON.parse(value.toString()));
  const isComplete = (/** @type {string[]} */ names) => names.every((name) => started.has(name));
  return [...started.values()].some((initial) => initial.length > 0 && isComplete(initial));
}

module.exports = { DATA, HEAD, PARTITION, addMissing, haveAllStarted, markStarted, toPartition };
