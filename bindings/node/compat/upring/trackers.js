// @ts-check
'use strict';
// One-time notifications: `track` when this node loses a key, and `replica` when it gains one.
//
// Owners are compared after each change of the ring, so trackers keep working after the libring
// node is reopened.

const { EventEmitter } = require('node:events');
const { safely } = require('../shared/callbacks.js');

/** @typedef {import('./types.js').Key} Key */
/** @typedef {import('./types.js').Peer} Peer */
/**
 * @typedef {object} Tracked
 * @property {number} slot
 * @property {(peer: Peer | null) => void} onMove
 * @property {(next: Peer, previous: Peer | null) => void} [onNext]
 * @property {Peer} [next]
 */

class Trackers {
  #ring;
  /** @type {Set<Tracked>} */
  #tracked = new Set();
  /** @type {Set<{ key: Key, callback: () => void }>} */
  #awaited = new Set();
  #isClosed = false;

  /** @param {import('./ring.js').Ring} ring */
  constructor(ring) {
    this.#ring = ring;
  }

  /**
   * @param {Tracked} tracked
   * @returns {() => void} cancels
   */
  track(tracked) {
    // Plugins track a key again when it moves, so a `move` after `close` would repeat for ever.
    if (!this.#isClosed) this.#tracked.add(tracked);
    if (tracked.onNext) process.nextTick(() => this.#checkOne(tracked));
    return () => void this.#tracked.delete(tracked);
  }

  /**
   * @param {number} slot
   * @param {boolean} withReplica
   * @returns {EventEmitter & { end(): void }}
   */
  emitter(slot, withReplica) {
    const emitter = new EventEmitter();
    /** @type {Tracked} */
    const tracked = { slot, onMove: (peer) => emitter.emit('move', peer) };
    if (withReplica) tracked.onNext = (next, previous) => emitter.emit('replica', next, previous);
    return Object.assign(emitter, { end: this.track(tracked) });
  }

  /**
   * @param {Key} key
   * @param {() => void} callback
   */
  awaitKey(key, callback) {
    this.#awaited.add({ key, callback });
  }

  /** Checks all trackers. Called after each change of the ring. */
  check() {
    // Iterate over copies, because a callback may add a tracker.
    for (const tracked of [...this.#tracked]) this.#checkOne(tracked);
    for (const awaited of [...this.#awaited]) {
      const hasArrived = this.#ring.isMine(this.#ring.slot(awaited.key));
      if (hasArrived && this.#awaited.delete(awaited)) safely(() => awaited.callback());
    }
  }

  close() {
    this.#isClosed = true;
    this.#awaited.clear();
    for (const tracked of [...this.#tracked]) {
      if (this.#tracked.delete(tracked)) safely(() => tracked.onMove(null));
    }
  }

  /** @param {Tracked} tracked */
  #checkOne(tracked) {
    if (!this.#tracked.has(tracked)) return;
    const isMine = this.#ring.isMine(tracked.slot);
    if (isMine && !tracked.onNext) return;
    const [owner, next] = this.#ring.owners(tracked.slot, 2);
    if (isMine) {
      const previous = tracked.next;
      tracked.next = next;
      if (next && next.id !== previous?.id) safely(() => tracked.onNext?.(next, previous ?? null));
    } else if (owner) {
      this.#tracked.delete(tracked);
      safely(() => tracked.onMove(owner));
    }
  }
}

module.exports = { Trackers };
