// @ts-check
'use strict';

const { QUEUED_MAX, overloaded } = require('./limits.js');

/**
 * Describes a call on the semaphore or lock `name`. Calls with the same `name` and `kind` may
 * overlap if their holders differ.
 * @typedef {{ name: string, kind: string, holder: unknown }} Place
 */
/**
 * @typedef {object} Lane
 * @property {string} kind the kind of the running calls
 * @property {Set<unknown>} holders the holders of the running calls
 * @property {{ place: Place, start: () => void }[]} queue
 */

/**
 * A lane holds the running and queued calls on one name. Empty lanes are kept for reuse while the
 * number of lanes does not exceed this limit.
 */
const LANES_KEPT = 1024;

/**
 * Keeps the order of one node's calls on a semaphore or lock. Programs rely on this order: they
 * call `post` without waiting for `create`, and call `read` right after `closeAsync`.
 */
class Order {
  /** @type {Map<string, Lane>} */
  #lanes = new Map();
  #queued = 0;

  /**
   * Admits or queues a call. Unless this throws, the caller must call `leave` afterwards.
   * @param {Place} place
   * @returns {Promise<void> | undefined} undefined: the call may start at once
   */
  enter(place) {
    let lane = this.#lanes.get(place.name);
    if (!lane) this.#lanes.set(place.name, (lane = { kind: '', holders: new Set(), queue: [] }));
    if (lane.queue.length === 0 && fits(lane, place)) return void occupy(lane, place);
    if (this.#queued >= QUEUED_MAX) throw overloaded();
    this.#queued++;
    return new Promise((start) => lane.queue.push({ place, start }));
  }

  /** @param {Place} place */
  leave({ name, holder }) {
    const lane = /** @type {Lane} */ (this.#lanes.get(name));
    lane.holders.delete(holder);
    while (lane.queue.length > 0 && fits(lane, lane.queue[0].place)) {
      occupy(lane, lane.queue[0].place);
      lane.queue.shift()?.start();
      this.#queued--;
    }
    if (lane.holders.size === 0 && this.#lanes.size > LANES_KEPT) this.#lanes.delete(name);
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
function occupy(lane, { kind, holder }) {
  lane.kind = kind;
  lane.holders.add(holder);
}

exports.Order = Order;
