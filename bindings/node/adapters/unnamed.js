// @ts-check
'use strict';
// The stores of one kind that have no `prefix`. Two of them on one node would share their data by
// accident, as after a move from two databases of Redis.
//
// Only stores that are created together count as two. A later one may be the first one again, after
// a reload or in another bundle.

const { keyOf } = require('../lib/once.js');
const { isNode } = require('./source.js');

/** @template Store */
class Unnamed {
  /** The stores that the running script has created, by source. @type {Map<unknown, Store[]>} */
  #starting = new Map();

  /**
   * Adds a store, and returns those that are created with it, in their order. The list includes the
   * store, and grows until the running script ends.
   * @param {any} source a valid source
   * @param {Store} store
   * @returns {readonly Store[]}
   */
  add(source, store) {
    const identity = isNode(source) || typeof source.then === 'function' ? source : keyOf(source);
    if (this.#starting.size === 0) queueMicrotask(() => this.#starting.clear());
    const stores = this.#starting.get(identity) ?? [];
    this.#starting.set(identity, stores);
    stores.push(store);
    return stores;
  }
}

exports.Unnamed = Unnamed;
