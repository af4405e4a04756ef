// @ts-check
'use strict';
// An iterator over a partition, with the LevelDOWN interface.

const { failure, settle } = require('../shared/callbacks.js');
const { decodeValue, encodeKey } = require('./values.js');

/** @typedef {import('../../index.js').Item} Item */
/** @typedef {import('./types.js').IteratorOptions} IteratorOptions */
/** @typedef {(error?: Error | null, key?: string, value?: unknown) => void} NextCallback */

const NOTHING = Buffer.alloc(0);
const ZERO = Buffer.alloc(1);

class Iterator {
  #read;
  #options;
  /** The remaining keys: `#from` inclusive, `#to` exclusive. An empty bound means no limit. */
  #from;
  #to;
  #left;
  /** @type {import('../../index.js').Scan | undefined} */
  #scan;
  #isReading = false;
  #isEnded = false;

  /**
   * @param {import('./partition.js').Access} read
   * @param {IteratorOptions} options
   */
  constructor(read, options) {
    this.#read = read;
    this.#options = options;
    const { gt, gte, lt, lte, start, end, reverse, limit = -1 } = options;
    const [first, last] = reverse ? [end, start] : [start, end];
    const lower = [after(bound(gt)), bound(gte), bound(first)].sort(Buffer.compare);
    const upper = [bound(lt), after(bound(lte)), after(bound(last))].sort(Buffer.compare);
    this.#from = lower[2];
    this.#to = upper.find((key) => key.length > 0) ?? NOTHING;
    this.#left = typeof limit === 'number' && limit >= 0 ? Math.floor(limit) : Infinity;
  }

  /** @param {NextCallback} callback gets no arguments at the end */
  next(callback) {
    if (typeof callback !== 'function')
      throw failure('RING_INVALID', 'next() requires a callback argument');
    if (this.#isEnded || this.#isReading) {
      const when = this.#isEnded ? 'after end()' : 'before previous next() has completed';
      process.nextTick(callback, failure('RING_MISUSE', `cannot call next() ${when}`));
      return this;
    }
    this.#isReading = true;
    settle(this.#next(), (error, entry) => {
      this.#isReading = false;
      if (error) callback(error);
      else if (entry) callback(null, ...entry);
      else callback();
    });
    return this;
  }

  /** @param {(error: Error | null) => void} [callback] */
  end(callback = () => {}) {
    this.#isEnded = true;
    settle(Promise.resolve(this.#scan?.return()), (error) => callback(error));
  }

  /** @returns {Promise<[string | undefined, unknown] | undefined>} */
  async #next() {
    const item = await this.#nextItem();
    if (!item) return undefined;
    const { reverse, keys, values } = this.#options;
    if (reverse) this.#to = item.key;
    else this.#from = after(item.key);
    if (--this.#left === 0) await this.#scan?.return();
    const key = keys === false ? undefined : item.key.toString();
    return [key, values === false ? undefined : decodeValue(item.value)];
  }

  /** @returns {Promise<Item | undefined>} */
  async #nextItem() {
    if (this.#scan) {
      try {
        return (await this.#scan.next()).value;
      } catch (error) {
        // The scan lost its replica or its node. A new scan continues after the last key.
        this.#scan = undefined;
        if (!['RING_INTERRUPTED', 'RING_CLOSED'].includes(Object(error).code)) throw error;
      }
    }
    return this.#read(async (partition) => {
      const [from, to] = [this.#from, this.#to];
      const isEmpty = this.#left === 0 || (to.length > 0 && from.compare(to) >= 0);
      if (isEmpty || this.#isEnded) return undefined;
      const limit = this.#left <= Number.MAX_SAFE_INTEGER ? this.#left : undefined;
      this.#scan = partition.scan({ from, to, limit, reverse: Boolean(this.#options.reverse) });
      try {
        return (await this.#scan.next()).value;
      } catch (error) {
        this.#scan = undefined;
        throw error;
      }
    });
  }
}

/**
 * @param {unknown} key
 * @returns {Buffer} empty if there is no bound
 */
function bound(key) {
  const isOpen = key === undefined || key === null || Object(key).length === 0;
  return isOpen ? NOTHING : Buffer.from(encodeKey(key));
}

/**
 * @param {Buffer} key
 * @returns {Buffer} the smallest key greater than `key`
 */
function after(key) {
  return key.length === 0 ? key : Buffer.concat([key, ZERO]);
}

module.exports = { Iterator };
