// @ts-check
'use strict';
// A partition with the interface of LevelDOWN.

const { failure, settle } = require('../shared/callbacks.js');
const { Iterator } = require('./iterator.js');
const { decodeValue, encodeKey, encodeValue } = require('./values.js');

/** @typedef {import('../../index.js').Change} Change */
/** @typedef {import('../../index.js').Partition} NativePartition */
/** @typedef {(error: Error | null, result?: unknown) => void} Callback */
/** @typedef {<T>(work: (partition: NativePartition) => Promise<T>) => Promise<T>} Access */
/**
 * The operations of the node that a partition uses.
 * @typedef {{ read: Access, write: Access, info(): Promise<unknown> }} Store
 */

/**
 * The methods do not use `this`, so they can be copied onto another object. For example, a
 * request's `partition` is a function that has these methods as properties.
 * @param {string} name
 * @param {Store} store
 */
function createPartition(name, store) {
  /** @type {(...args: unknown[]) => void} */
  const nothing = (...args) => {
    const callback = args.at(-1);
    if (typeof callback === 'function') process.nextTick(callback);
  };
  return {
    name,
    status: 'open',
    open: nothing,
    close: nothing,
    /** @type {(key: unknown, ...rest: unknown[]) => void} */
    get(key, ...rest) {
      const callback = callbackOf('get', rest);
      settle(get(store, key), callback);
    },
    /** @type {(key: unknown, value: unknown, ...rest: unknown[]) => void} */
    put(key, value, ...rest) {
      acknowledge(callbackOf('put', rest), () => {
        const [encodedKey, encoded] = [encodeKey(key), encodeValue(value)];
        return store.write((partition) => partition.put(encodedKey, encoded));
      });
    },
    /** @type {(key: unknown, ...rest: unknown[]) => void} */
    del(key, ...rest) {
      acknowledge(callbackOf('del', rest), () => {
        const encodedKey = encodeKey(key);
        return store.write((partition) => partition.delete(encodedKey));
      });
    },
    /** @type {(...args: unknown[]) => ChainedBatch | undefined} */
    batch(...args) {
      if (args.length === 0) return new ChainedBatch(store);
      const [operations] = args;
      acknowledge(callbackOf('batch', args), () => {
        if (Array.isArray(operations)) return commit(store, Array.from(operations, toChange));
        throw failure('RING_INVALID', 'batch(array) requires an array argument');
      });
      return undefined;
    },
    /** @param {import('./types.js').IteratorOptions | null} [options] */
    iterator: (options) => new Iterator(store.read, { ...options }),
    /** @type {(from: unknown, to: unknown, ...rest: unknown[]) => void} */
    approximateSize(from, to, ...rest) {
      const callback = callbackOf('approximateSize', rest);
      settle(sizeOf(store, from, to), callback);
    },
    /** @type {(...args: unknown[]) => void} */
    info(...args) {
      const callback = callbackOf('info', args);
      settle(store.info(), callback);
    },
  };
}

/**
 * @param {Store} store
 * @param {unknown} key
 */
async function get(store, key) {
  const encodedKey = encodeKey(key);
  const found = await store.read((partition) => partition.get(encodedKey));
  if (found) return decodeValue(found.value);
  const error = failure('RING_NOT_FOUND', 'Key not found in database');
  throw Object.assign(error, { notFound: true, status: 404 });
}

/**
 * @param {Store} store
 * @param {unknown} from
 * @param {unknown} to
 * @returns {Promise<number>} the total bytes of the keys and values in [`from`, `to`)
 */
async function sizeOf(store, from, to) {
  const range = { from: encodeKey(from), to: encodeKey(to) };
  return store.read(async (partition) => {
    let bytes = 0;
    for await (const { key, value } of partition.scan(range)) bytes += key.length + value.length;
    return bytes;
  });
}

/**
 * @param {Store} store
 * @param {Change[]} changes
 */
async function commit(store, changes) {
  if (changes.length > 0) await store.write((partition) => partition.batch(changes));
}

/**
 * @param {unknown} operation
 * @param {number} place
 * @returns {Change}
 */
function toChange(operation, place) {
  const { type, key, value } = Object(operation);
  if (type === 'put') return { type, key: encodeKey(key), value: encodeValue(value) };
  if (type === 'del') return { type: 'delete', key: encodeKey(key) };
  const text = `batch: the type of operation ${place} must be 'put' or 'del', not ${String(type)}`;
  throw failure('RING_INVALID', text);
}

class ChainedBatch {
  #store;
  /** The changes so far. Undefined after `write`. @type {Change[] | undefined} */
  #changes = [];

  /** @param {Store} store */
  constructor(store) {
    this.#store = store;
  }

  /**
   * @param {unknown} key
   * @param {unknown} value
   */
  put(key, value) {
    this.#open().push({ type: 'put', key: encodeKey(key), value: encodeValue(value) });
    return this;
  }

  /** @param {unknown} key */
  del(key) {
    this.#open().push({ type: 'delete', key: encodeKey(key) });
    return this;
  }

  clear() {
    this.#open().length = 0;
    return this;
  }

  /** @param {unknown[]} args */
  write(...args) {
    const [changes, callback] = [this.#open(), callbackOf('write', args)];
    this.#changes = undefined;
    acknowledge(callback, () => commit(this.#store, changes));
  }

  #open() {
    if (this.#changes) return this.#changes;
    throw failure('RING_MISUSE', 'write() already called on this batch');
  }
}

/**
 * Runs a write and calls back without a result.
 * @param {Callback} callback
 * @param {() => Promise<unknown>} write
 */
function acknowledge(callback, write) {
  try {
    settle(write(), (error) => callback(error));
  } catch (error) {
    process.nextTick(callback, error);
  }
}

/**
 * @param {string} call
 * @param {unknown[]} args the callback, with or without options before it
 * @returns {Callback}
 */
function callbackOf(call, args) {
  const callback = args.findLast((arg) => typeof arg === 'function');
  if (callback) return /** @type {Callback} */ (callback);
  throw failure('RING_INVALID', `${call}() requires a callback argument`);
}

module.exports = { callbackOf, createPartition };
