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
      run('get', rest, async () => {
        const encodedKey = encodeKey(key);
        const found = await store.read((partition) => partition.get(encodedKey));
        if (found) return decodeValue(found.value);
        const error = failure('RING_NOT_FOUND', 'Key not found in database');
        throw Object.assign(error, { notFound: true, status: 404 });
      });
    },
    /** @type {(key: unknown, value: unknown, ...rest: unknown[]) => void} */
    put(key, value, ...rest) {
      run('put', rest, async () => {
        const [encodedKey, encoded] = [encodeKey(key), encodeValue(value)];
        await store.write((partition) => partition.put(encodedKey, encoded));
      });
    },
    /** @type {(key: unknown, ...rest: unknown[]) => void} */
    del(key, ...rest) {
      run('del', rest, async () => {
        const encodedKey = encodeKey(key);
        await store.write((partition) => partition.delete(encodedKey));
      });
    },
    /** @type {(...args: unknown[]) => ChainedBatch | void} */
    batch(...args) {
      if (args.length === 0) return new ChainedBatch(store);
      run('batch', args, async () => {
        if (Array.isArray(args[0])) return commit(store, Array.from(args[0], toChange));
        throw failure('RING_INVALID', 'batch(array) requires an array argument');
      });
    },
    /** @param {import('./types.js').IteratorOptions | null} [options] */
    iterator: (options) => new Iterator(store.read, { ...options }),
    /** @type {(from: unknown, to: unknown, ...rest: unknown[]) => void} */
    approximateSize(from, to, ...rest) {
      run('approximateSize', rest, async () => {
        const range = { from: encodeKey(from), to: encodeKey(to) };
        return store.read(async (partition) => {
          let bytes = 0;
          for await (const item of partition.scan(range))
            bytes += item.key.length + item.value.length;
          return bytes;
        });
      });
    },
    /** @type {(...args: unknown[]) => void} */
    info: (...args) => run('info', args, () => store.info()),
  };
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
    const changes = this.#open();
    run('write', args, () => commit(this.#store, changes));
    this.#changes = undefined;
  }

  #open() {
    if (this.#changes) return this.#changes;
    throw failure('RING_MISUSE', 'write() already called on this batch');
  }
}

/**
 * Runs a call, and passes its outcome to its callback. As in LevelDOWN, a write's callback gets
 * only one argument.
 * @param {string} call
 * @param {unknown[]} args
 * @param {() => Promise<unknown>} work
 */
function run(call, args, work) {
  const callback = callbackOf(call, args);
  settle(work(), (error, result) =>
    result === undefined ? callback(error) : callback(error, result),
  );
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
