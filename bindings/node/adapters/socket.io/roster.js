// @ts-check
'use strict';
// The adapters of other servers that have recently written to the topic, in all namespaces. A
// namespace that this server creates later finds its peers here.

/** Socket.IO's `MessageType.ADAPTER_CLOSE`, and its `uid` for a sender that is no server. */
const ADAPTER_CLOSE = 13;
const EMITTER = 'emitter';

/**
 * @typedef {object} Sighting
 * @property {number} time the `Date.now()` at which this server read the adapter's last record
 * @property {boolean} isPast whether that record is from before this server followed the topic
 */

class Roster {
  /** By namespace, and by the adapter's `uid`. @type {Map<string, Map<string, Sighting>>} */
  #namespaces = new Map();
  #timeout;
  #pruned = 0;

  /** @param {number} timeout the silence after which an adapter is forgotten */
  constructor(timeout) {
    this.#timeout = timeout;
  }

  /** @param {{ nsp: string, uid: string, type: number }} message @param {boolean} isPast */
  note({ nsp, uid, type }, isPast) {
    if (uid === EMITTER) return;
    const adapters = this.of(nsp);
    if (type === ADAPTER_CLOSE) adapters.delete(uid);
    else this.#namespaces.set(nsp, adapters.set(uid, { time: Date.now(), isPast }));
  }

  /** @param {string} namespace @returns {Map<string, Sighting>} */
  of(namespace) {
    return this.#namespaces.get(namespace) ?? new Map();
  }

  /**
   * Forgets silent adapters. A silence counts only while this server receives records.
   * @param {{ first: number, last: number }} reception
   */
  prune({ first, last }) {
    if (last - this.#pruned < this.#timeout / 10) return;
    this.#pruned = last;
    for (const [namespace, adapters] of this.#namespaces) {
      for (const [uid, { time }] of adapters)
        if (last - Math.max(first, time) > this.#timeout) adapters.delete(uid);
      if (adapters.size === 0) this.#namespaces.delete(namespace);
    }
  }
}

exports.EMITTER = EMITTER;
exports.Roster = Roster;
