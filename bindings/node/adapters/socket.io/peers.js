// @ts-check
'use strict';
// The other servers of one namespace, whose responses a request waits for. Socket.IO's base class
// keeps their list, which begins empty. A new adapter completes it in these steps:
//
// 1. The list has a placeholder, so that a request is sent, but cannot succeed.
// 2. The tail reaches the adapter's announcement. The servers of the roster replace the
//    placeholder. They were announced earlier, so they receive all requests of this adapter.
// 3. A server that is known only from the past may have been killed, and this one may be its
//    replacement. Unless it responds to the announcement in time, it is removed.

/** A server counts as silent once its heartbeat is late by this factor. */
const HEARTBEAT_MARGIN = 1.2;
/** The time for step 3. It is well below the 5 s after which Socket.IO fails a request. */
const CONFIRM_TIMEOUT = 2000;
const PLACEHOLDER = 'unknown servers';

/**
 * The private members of `ClusterAdapterWithHeartbeat` that hold the list.
 * @typedef {object} Base
 * @property {Map<string, number>} nodesMap the `Date.now()` of each server's last message
 * @property {Map<string, { missingUids: Set<string> }>} customRequests
 * @property {(uid: string) => void} removeNode
 * @property {() => void} init announces the adapter
 * @property {{ name: string }} nsp
 */

class Peers {
  #base;
  #channel;
  /** Removes a server, and completes the requests that waited only for it. */
  #remove;
  /** The servers of step 3. @type {Set<string>} */
  #unconfirmed = new Set();
  /** @type {NodeJS.Timeout | undefined} */
  #timer;
  #isOverdue = false;
  /** Called at each step, until they return true. @type {Set<() => boolean>} */
  #waiters = new Set();

  /**
   * @param {Base} base
   * @param {import('./channel.js').Channel} channel
   * @param {import('./channel.js').Settings} settings
   */
  constructor(base, channel, { heartbeatInterval, heartbeatTimeout }) {
    this.#base = base;
    this.#channel = channel;
    this.#remove = base.removeNode.bind(base);
    base.nodesMap.set(PLACEHOLDER, Infinity);

    // The base class forgets a silent server, after which requests succeed without its results. In
    // an outage all servers seem silent, so a silence counts only while this one receives records.
    base.removeNode = (uid) => {
      const lastSeen = base.nodesMap.get(uid) ?? Infinity;
      const hasClosed = Date.now() - lastSeen <= heartbeatTimeout;
      const { first, last } = channel.reception;
      const silence = last - Math.max(first, lastSeen);
      if (!hasClosed && silence <= heartbeatInterval * HEARTBEAT_MARGIN) return;
      this.#remove(uid);
      this.confirm(uid);
    };
  }

  /**
   * Counts the servers that receive a request which is sent now, including this one.
   * @returns {Promise<number>}
   */
  count() {
    const { nodesMap } = this.#base;
    return new Promise((resolve) => {
      /** @type {string[] | undefined} */
      let uids;
      const check = () => {
        if (nodesMap.has(PLACEHOLDER)) return false;
        uids ??= [...nodesMap.keys()];
        if (this.#unconfirmed.size > 0) return false;
        resolve(1 + uids.filter((uid) => nodesMap.has(uid)).length);
        return true;
      };
      if (!check()) this.#waiters.add(check);
    });
  }

  /**
   * Resolves when the list is complete, with the milliseconds that are left of the timeout.
   * @param {number} timeout
   * @returns {Promise<number>}
   */
  async complete(timeout) {
    if (this.#isComplete()) return timeout;
    const deadline = performance.now() + timeout;
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => {
        this.#waiters.delete(check);
        reject(new Error('timeout reached: the other servers are not known yet'));
      }, timeout);
      const check = () => {
        if (!this.#isComplete()) return false;
        clearTimeout(timer);
        resolve(Math.max(1, Math.ceil(deadline - performance.now())));
        return true;
      };
      this.#waiters.add(check);
    });
  }

  /** The tail has reached a record of this adapter. */
  onEcho() {
    const { nodesMap, customRequests, nsp } = this.#base;
    if (this.#isOverdue) this.close();
    if (!nodesMap.has(PLACEHOLDER)) return;

    for (const [uid, { time, isPast }] of this.#channel.roster.of(nsp.name)) {
      nodesMap.set(uid, time);
      if (isPast) this.#unconfirmed.add(uid);
    }
    for (const { missingUids } of customRequests.values())
      for (const uid of nodesMap.keys()) missingUids.add(uid);
    if (this.#unconfirmed.size > 0)
      this.#timer = setTimeout(() => this.#onConfirmTimeout(), CONFIRM_TIMEOUT);
    this.#remove(PLACEHOLDER);
    this.#notify();
  }

  /** Ends the wait for a server that has sent a message, or is removed. @param {string} uid */
  confirm(uid) {
    if (this.#unconfirmed.delete(uid)) this.#notify();
  }

  /** Ends the steps with the servers that are confirmed. */
  close() {
    clearTimeout(this.#timer);
    this.#isOverdue = false;
    const uids = [PLACEHOLDER, ...this.#unconfirmed];
    this.#unconfirmed.clear();
    for (const uid of uids) this.#remove(uid);
    this.#notify();
  }

  /** The silence may be an outage, so it counts only when another record has passed the topic. */
  #onConfirmTimeout() {
    if (this.#isComplete()) return;
    this.#isOverdue = true;
    this.#base.init();
  }

  #isComplete() {
    return !this.#base.nodesMap.has(PLACEHOLDER) && this.#unconfirmed.size === 0;
  }

  #notify() {
    for (const check of this.#waiters) if (check()) this.#waiters.delete(check);
  }
}

exports.Peers = Peers;
