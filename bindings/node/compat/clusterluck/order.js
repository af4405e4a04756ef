// @ts-check
'use strict';

const { QUEUED_MAX, overloaded } = require('./limits.js');

/**
 * Calls of one `kind` on a name may overlap if their holders differ.
 * @typedef {{ name: string, kind: string, holder: unknown }} Place
 */
/**
 * @typedef {object} Lane
 * @property {string} kind that of the running calls
 * @property {Set<unknown>} holders those of the running calls
 * @property {{ place: Place, start: () => void }[]} queue
 */

/**
 * Keeps the order of one node's calls on a semaphore or lock. Programs rely on it: they call
 * `post` without waiting for `create`, and `read` after `closeAsync`.
 */
class Order {
  /** @type {Map<string, Lane>} */
  #lanes = new Map();
  #queued = 0;

  /**
   * @template T
   * @param {Place} place
   * @param {() => Promise<T>} work
   * @returns {Promise<T>}
   */
  async run(place, work) {
    let lane = this.#lanes.get(place.name);
    if (!lane) {
      lane = { kind: place.kind, holders: new Set(), queue: [] };
      this.#lanes.set(place.name, lane);
    }
    const { queue } = lane;
    if (queue.length === 0 && fits(lane, place)) {
      enter(lane, place);
    } else {
      if (this.#queued >= QUEUED_MAX) throw overloaded();
      this.#queued++;
      await new Promise((resolve) => queue.push({ place, start: () => resolve(undefined) }));
      this.#queued--;
    }
    try {
      return await work();
    } finally {
      this.#leave(lane, place);
    }
  }

  /**
   * @param {Lane} lane
   * @param {Place} place
   */
  #leave(lane, { name, holder }) {
    lane.holders.delete(holder);
    while (lane.queue.length > 0 && fits(lane, lane.queue[0].place)) {
      enter(lane, lane.queue[0].place);
      lane.queue.shift()?.start();
    }
    if (lane.holders.size === 0) this.#lanes.delete(name);
  }
}

/**
 * @param {Lane} lane
 * @param {Place} place
 */
function fits(lane, { kind, holder }) {
  return lane.holders.size === 0 || (lane.kind === kind && !lane.holders.has(holder));
}

/**
 * @param {Lane} lane
 * @param {Place} place
 */
function enter(lane, { kind, holder }) {
  lane.kind = kind;
  lane.holders.add(holder);
}

exports.Order = Order;
