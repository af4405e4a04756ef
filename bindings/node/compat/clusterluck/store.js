// @ts-check
'use strict';
// Semaphores and locks as they are stored in the cluster.
//
// They are native semaphores and locks with named holders. A node that moves to another cluster
// must copy all of them. However, libring cannot list their names, and lists only the first 256
// holders of each. A partition called the catalog records the missing names and holders:
//
//   semaphore/NAME      each semaphore
//   holder/NAME\nHOLDER each lock holder, and each semaphore holder that `read` may omit
//   long/NAME\nHOLDER   each holder whose time exceeds the longest lease
//
// An entry is written before the call is acknowledged. The entry may outlive its holder, so only
// the lease shows whether the holder still exists. Its TTL times the holder, because the clocks of
// its writer and its readers may differ.

const { codeOf, shorten } = require('./limits.js');

/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {{ name: string, holder: string }} Hold */
/**
 * `ends` is in milliseconds since 1970, by the clock of the entry's writer.
 * @typedef {Hold & { token: number, ends: number, key: Buffer, revision: number }} Entry
 */
/**
 * The cached result of a `read` of a semaphore. Holders with a token up to `upTo` are among the 256
 * that `read` lists. If `isSmall`, the semaphore has at most 256 permits, so all holders are
 * listed. No new `read` is made before `expires`.
 * @typedef {{ upTo: number, isSmall: boolean, expires: number }} Listing
 */

const CATALOG = 'libring.clusterluck';
const [SEMAPHORES, HOLDERS, LONG] = ['semaphore/', 'holder/', 'long/'];
/** Prefixes of a holder's name. They record the mode, which `read` does not report. */
const [PERMIT, READER, WRITER] = ['', 'read:', 'write:'];
/** Matches holder names that need no encoding and cannot collide with an encoded name. */
const PLAIN = /^[\w .:@/-]{1,200}$/;

const LISTED_MAX = 256;
const CACHED_MAX = 16_384;
/** The fraction that libring subtracts from a lease's remaining time to allow for clock drift. */
const DRIFT = 0.02;
/** The next five constants are in milliseconds. */
const LISTING_TTL = 1000;
const LEASE_MIN = 100;
const LEASE_MAX = 24 * 3600 * 1000;
/** How long the entry of a long holder outlasts its time, so that a sweep can still end it. */
const GRACE = 30 * LEASE_MAX;
const TIME_MAX = 3650 * LEASE_MAX - GRACE;

/**
 * @param {'dsm' | 'dlm'} kind
 * @param {string} server
 * @returns {(id: string) => string} maps an id of that server to its native name
 */
function namesOf(kind, server) {
  /**
   * A cache, because encoding the name in every call would cost 10% of the throughput.
   * @type {Map<string, string>}
   */
  const names = new Map();
  return (id) => {
    let name = names.get(id);
    if (name !== undefined) return name;
    if (names.size >= CACHED_MAX) names.clear();
    names.set(id, (name = shorten(JSON.stringify([server, id]), kind)));
    return name;
  };
}

/**
 * @param {string} mode
 * @param {string} holder
 */
function holderOf(mode, holder) {
  return PLAIN.test(holder) ? mode + holder : shorten(JSON.stringify(holder), mode);
}

/** @param {Hold} hold */
function isLock({ name }) {
  return name.startsWith('dlm');
}

/**
 * @param {RingNode} node
 * @param {Hold} hold
 */
function queueOf(node, hold) {
  if (!isLock(hold)) return node.semaphore(hold.name);
  return hold.holder.startsWith(READER) ? node.lock(hold.name).shared : node.lock(hold.name);
}

/** A lease on which a holder can rely for this time. @param {number} time */
function leaseOf(time) {
  return Math.min(Math.max(time, LEASE_MIN) / (1 - DRIFT), LEASE_MAX);
}

/** Whether an error means that a token is no longer held. @param {unknown} error */
function isOver(error) {
  return codeOf(error) === 'RING_NOT_HELD' || codeOf(error) === 'RING_FENCED';
}

/** The semaphores and locks of one open node. Every call is idempotent. */
class Store {
  /** @type {Map<string, Listing>} */
  #listings = new Map();
  /** @type {Map<string, Promise<Listing>>} */
  #reading = new Map();

  /** @param {RingNode} node */
  constructor(node) {
    this.node = node;
    this.catalog = node.partition(CATALOG);
  }

  /**
   * @param {string} name
   * @param {number} permits
   */
  async create(name, permits) {
    const semaphore = this.node.semaphore(name, permits);
    this.#listings.delete(name);
    // The first put keeps the semaphore in the catalog if this process crashes right after creating
    // it. The second put restores the entry if a concurrent `destroy` deleted it.
    await this.catalog.put(SEMAPHORES + name, '');
    await semaphore.create();
    await this.catalog.put(SEMAPHORES + name, '');
  }

  /**
   * @param {string} name
   * @returns {Promise<{ n: number, active: number } | undefined>}
   */
  async read(name) {
    const found = await this.node.semaphore(name).read();
    return found?.permits ? { n: found.permits, active: found.active } : undefined;
  }

  /** @param {string} name */
  async destroy(name) {
    const semaphore = this.node.semaphore(name);
    const entry = await this.catalog.get(SEMAPHORES + name);
    await semaphore.destroy().catch((error) => {
      if (codeOf(error) !== 'RING_NOT_FOUND') throw error;
    });
    // Stop if the semaphore has permits: it was created again, and its holders may be new.
    for (let found = await semaphore.read(); found?.permits === 0; found = await semaphore.read()) {
      const ends = found.holders.map(({ holder, token }) => this.end({ name, holder }, token));
      await Promise.all(ends);
    }
    if (entry) await this.catalog.compareAndSet(SEMAPHORES + name, { revision: entry.revision });
  }

  /**
   * Acquires without waiting. A repeated call restarts the holder's lease.
   * @param {Hold} hold
   * @param {number} time milliseconds
   * @param {AbortSignal} [signal]
   * @returns {Promise<boolean>} false if other holders prevent the grant
   */
  async acquire(hold, time, signal) {
    const options = { lease: leaseOf(time), signal };
    const held = await queueOf(this.node, hold).tryAcquireAs(hold.holder, options);
    if (!held) return false;
    const { token, left } = held;
    // The lease is longer than `time` if an earlier call of the holder asked for more.
    const lease = Math.max(options.lease, left / (1 - DRIFT));
    if (lease > LEASE_MAX / 2 && (await this.#recordLong(hold, token, time))) return true;
    const listing = isLock(hold) ? undefined : this.#listing(hold.name, token);
    if (!isListed(await listing, token)) {
      const value = JSON.stringify({ token, ends: Date.now() + lease });
      await this.catalog.put(keyOf(HOLDERS, hold), value, { ttl: Math.ceil(lease) });
    }
    return true;
  }

  /**
   * Records the end time of a holder that asked for more time than one lease covers. A repeated
   * call never makes the end time earlier.
   * @param {Hold} hold
   * @param {number} token
   * @param {number} time
   * @returns {Promise<boolean>} false if the lease covers all of `time`, so nothing is recorded
   */
  async #recordLong(hold, token, time) {
    const key = keyOf(LONG, hold);
    const before = JSON.parse((await this.catalog.get(key))?.value.toString() ?? '{}');
    if (time <= LEASE_MAX * (1 - DRIFT) && before.token !== token) return false;
    const earlier = before.token === token ? await this.timeLeft({ key, ends: before.ends }) : 0;
    const left = Math.min(Math.max(earlier, time), TIME_MAX);
    const value = JSON.stringify({ token, ends: Date.now() + left });
    await this.catalog.put(key, value, { ttl: left + GRACE });
    return true;
  }

  /**
   * @param {Hold} hold
   * @returns {Promise<boolean>} false: there is no such semaphore
   */
  async release(hold) {
    // Delete the catalog entry first. After the release, the entry could belong to the holder's
    // next lease.
    if (isLock(hold)) await this.catalog.delete(keyOf(HOLDERS, hold));
    const wasHeld = await queueOf(this.node, hold).release(hold.holder);
    return wasHeld || isLock(hold) || (await this.read(hold.name)) !== undefined;
  }

  /**
   * Releases one lease, unless it has already ended.
   * @param {Hold} hold
   * @param {number} token
   */
  async end(hold, token) {
    try {
      await queueOf(this.node, hold).release(hold.holder, token);
    } catch (error) {
      if (!isOver(error)) throw error;
    }
  }

  /**
   * Restarts the lease of the holder in a catalog entry.
   * @param {Entry} entry
   * @returns {Promise<boolean>} false if the lease has ended
   */
  async renew(entry) {
    try {
      await queueOf(this.node, entry).renew(entry.holder, entry.token, { lease: LEASE_MIN });
      return true;
    } catch (error) {
      if (isOver(error)) return false;
      throw error;
    }
  }

  /**
   * The milliseconds that the holder of a catalog entry has left, possibly negative.
   * @param {{ key: Buffer | string, ends: number }} entry
   */
  async timeLeft({ key, ends }) {
    const left = (await this.catalog.ttl(key))?.left ?? 0;
    // 0.8.0 and earlier have stored long holders without a TTL.
    if (left === Infinity) return ends - Date.now();
    return key.toString().startsWith(LONG) ? left - GRACE : left;
  }

  /** @returns {Promise<string[]>} the names of all semaphores, possibly including destroyed ones */
  async semaphores() {
    const names = [];
    for await (const { key } of this.catalog.scan({ prefix: SEMAPHORES }))
      names.push(key.toString().slice(SEMAPHORES.length));
    return names;
  }

  /**
   * @param {string} prefix `HOLDERS` or `LONG`
   * @returns {Promise<Entry[]>}
   */
  async entries(prefix) {
    const entries = [];
    for await (const { key, value, revision } of this.catalog.scan({ prefix })) {
      const [name, holder] = key.toString().slice(prefix.length).split('\n');
      entries.push({ ...JSON.parse(value.toString()), name, holder, key, revision });
    }
    return entries;
  }

  /**
   * Returns the `Listing` of a semaphore. The cached listing covers most tokens, which saves a
   * `read`.
   * @param {string} name
   * @param {number} token
   * @returns {Listing | Promise<Listing>}
   */
  #listing(name, token) {
    const listing = this.#listings.get(name);
    if (listing && (token <= listing.upTo || performance.now() < listing.expires)) return listing;
    const reading = this.#reading.get(name) ?? this.#readListing(name, token);
    this.#reading.set(name, reading);
    return reading;
  }

  /**
   * Holders are listed in token order, and each new holder gets a new token. So at most
   * `active + t - token` holders precede the holder with token `t`.
   * @param {string} name
   * @param {number} token a token that was granted before this call
   * @returns {Promise<Listing>}
   */
  async #readListing(name, token) {
    try {
      const { permits = 0, active = 0 } = (await this.node.semaphore(name).read()) ?? {};
      const isSmall = permits > 0 && permits <= LISTED_MAX;
      const isCrowded = active > (LISTED_MAX * 3) / 4;
      const expires = isSmall || isCrowded ? performance.now() + LISTING_TTL : 0;
      const upTo = active > LISTED_MAX ? 0 : token + LISTED_MAX - active;
      const listing = { upTo, isSmall, expires };
      if (this.#listings.size >= CACHED_MAX) this.#listings.clear();
      this.#listings.set(name, listing);
      return listing;
    } finally {
      this.#reading.delete(name);
    }
  }
}

/**
 * @param {Listing | undefined} listing
 * @param {number} token
 * @returns {boolean} whether `read` lists the holder for the whole of its lease
 */
function isListed(listing, token) {
  return listing !== undefined && (listing.isSmall || token <= listing.upTo);
}

/**
 * @param {string} prefix
 * @param {Hold} hold neither name has a line break
 */
function keyOf(prefix, { name, holder }) {
  return `${prefix}${name}\n${holder}`;
}

/** @type {WeakMap<RingNode, Store>} */
const stores = new WeakMap();

/** @param {RingNode} node */
function storeOf(node) {
  let store = stores.get(node);
  if (!store) stores.set(node, (store = new Store(node)));
  return store;
}

exports.HOLDERS = HOLDERS;
exports.LEASE_MIN = LEASE_MIN;
exports.LONG = LONG;
exports.PERMIT = PERMIT;
exports.READER = READER;
exports.Store = Store;
exports.WRITER = WRITER;
exports.holderOf = holderOf;
exports.isLock = isLock;
exports.leaseOf = leaseOf;
exports.namesOf = namesOf;
exports.queueOf = queueOf;
exports.storeOf = storeOf;
