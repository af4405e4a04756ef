'use strict';
// A store for express-session. A session is a key that expires.

const { callbackify } = require('node:util');
const { Store } = require('express-session');

/** @typedef {import('express-session').SessionData} SessionData */

const SESSION_LIFETIME = 24 * 3600_000;
/** An extension rewrites the whole session on each replica, so few page views cause one. */
const EXTENSION_INTERVAL = 10 * 60_000;
/** A partition is stored in one shard, so the sessions are spread over many partitions. */
const PARTITIONS = 64;

class SessionStore extends Store {
  #node;

  /** @param {import('libring').RingNode} node */
  constructor(node) {
    super();
    this.#node = node;
  }

  // express-session calls these four with a callback.
  get = /** @type {Store['get']} */ (callbackify(this.#get));
  set = /** @type {Store['set']} */ (callbackify(this.#set));
  touch = /** @type {Store['set']} */ (callbackify(this.#touch));
  destroy = /** @type {Store['destroy']} */ (callbackify(this.#destroy));

  /**
   * @param {string} id
   * @returns {Promise<SessionData | undefined>}
   */
  async #get(id) {
    const found = await this.#partitionOf(id).get(id);
    return found?.json();
  }

  /**
   * @param {string} id
   * @param {SessionData} session
   */
  async #set(id, session) {
    await this.#partitionOf(id).put(id, JSON.stringify(session), expiryOf(session));
  }

  /**
   * Extends a session after a request that has not changed it.
   * @param {string} id
   * @param {SessionData} session
   */
  async #touch(id, session) {
    const partition = this.#partitionOf(id);
    const found = await partition.get(id);
    if (!found) return;

    const stored = found.json();
    const expiry = expiryOf(session);
    if (expiry.expiresAt - expiryOf(stored).expiresAt < EXTENSION_INTERVAL) return;

    // A plain put would undo a logout, or another change, that has happened since the get.
    const extended = JSON.stringify({ ...stored, cookie: session.cookie });
    await partition.compareAndSet(id, { revision: found.revision }, extended, expiry);
  }

  /** @param {string} id */
  async #destroy(id) {
    await this.#partitionOf(id).delete(id);
  }

  /** @param {string} id */
  #partitionOf(id) {
    return this.#node.partition(`sessions-${this.#node.slot(id) % PARTITIONS}`);
  }
}

/** @param {SessionData} session */
function expiryOf({ cookie }) {
  const expiresAt = cookie.expires ?? Date.now() + SESSION_LIFETIME;
  return { expiresAt: new Date(expiresAt).getTime() };
}

module.exports = { SESSION_LIFETIME, SessionStore };
