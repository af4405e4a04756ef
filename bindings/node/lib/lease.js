// @ts-check
'use strict';
// What this node holds: permits, locks and leaderships. The library renews them, on its own
// threads.

const { randomBytes } = require('node:crypto');
const addon = require('./addon.js');
const check = require('./check.js');
const { RingError } = require('./error.js');

const { RING_OK, RING_CANCELLED, RING_TAKEN, RING_FENCED, RING_NOT_HELD } = addon.constants;
const { RING_OP_ACQUIRE, RING_OP_RELEASE, RING_TRY } = addon.constants;

/** @typedef {import('./calls.js').Calls} Calls */
/** @typedef {import('./calls.js').CallOptions} CallOptions */
/** @typedef {import('./record.js').Record} Record */
/**
 * What is asked for. `flags` are the further ones of ring.h.
 * @typedef {{ flags: number, permits?: number, value?: string | Uint8Array }} Want
 */
/**
 * For how long it is held without being renewed, and how long its holder waits for its turn.
 * @typedef {{ lease?: number, wait?: number, signal?: AbortSignal }} HoldOptions
 */

const nothing = () => {};

/** What the names of this process's holders have in common, and no others. */
const START = randomBytes(8).toString('hex');
let last = 0;
/** Bytes of the node's name in those of its holders: people see there who holds something. */
const NAME_SHOWN = 200;

/** @param {Calls} calls */
function newHolder(calls) {
  const name = Buffer.from(calls.name).toString('utf8', 0, NAME_SHOWN);
  return `${name}/${START}/${++last}`;
}

/**
 * Waits for the turn of a holder. After an error that holder has nothing there.
 * @param {Calls} calls
 * @param {string} name
 * @param {string} holder
 * @param {Want} want
 * @param {HoldOptions} options
 * @param {(record: Record) => any} read what the caller gets
 * @returns {Promise<any>} undefined: nothing was free, and it does not wait
 */
async function hold(calls, name, holder, { flags, permits, value }, options, read) {
  const { lease, wait, signal } = options;
  if (lease !== undefined) check.milliseconds('lease', lease);
  if (wait !== undefined) check.milliseconds('wait', wait);
  const operation = {
    op: RING_OP_ACQUIRE,
    flags: flags << 16,
    answer: flags & RING_TRY ? RING_TAKEN : undefined,
    read: (/** @type {Record} */ record) => (record.status === RING_OK ? read(record) : undefined),
  };
  const isLate = signal?.aborted;
  try {
    const more = { limit: permits, lease };
    const held = await calls.run(operation, { timeout: wait, signal }, name, holder, value, more);
    if (!signal?.aborted) return held;
  } catch (error) {
    if (isLate || !signal?.aborted) throw error;
  }
  // Nobody waits any more, perhaps since the moment in which its turn came: the next one has it.
  calls.leases.delete(holder);
  giveBack(calls, name, holder, 0).catch(nothing);
  throw new RingError(RING_CANCELLED).causedBy(signal);
}

/**
 * Waits for a lease that this node keeps.
 * @param {Calls} calls
 * @param {string} name
 * @param {Want} want
 * @param {HoldOptions} options
 * @returns {Promise<any>}
 */
function acquire(calls, name, want, options) {
  const holder = newHolder(calls);
  return hold(calls, name, holder, want, options, (record) => {
    const lease = new Lease(calls, name, holder, record.a);
    // Now: that it is lost may be the next event.
    calls.leases.set(holder, lease);
    return lease;
  });
}

const RELEASE = {
  op: RING_OP_RELEASE,
  flags: 0,
  answer: RING_NOT_HELD,
  read: (/** @type {Record} */ record) => record.status === RING_OK,
};

/**
 * Gives back what a holder has.
 * @param {Calls} calls
 * @param {string} name
 * @param {string} holder
 * @param {number} token 0: whatever it has
 * @param {CallOptions} [options]
 * @returns {Promise<boolean>} false: it had nothing there
 */
function giveBack(calls, name, holder, token, options) {
  return calls.run(RELEASE, options, name, holder, undefined, { expect: token });
}

/** A permit, a lock or a leadership that this node holds and renews until it is released. */
class Lease {
  #calls;
  #lost = new AbortController();
  /** @type {Promise<boolean> | undefined} */
  #released = undefined;

  /**
   * @param {Calls} calls
   * @param {string} name
   * @param {string} holder
   * @param {number} token
   */
  constructor(calls, name, holder, token) {
    this.#calls = calls;
    /** What is held. */
    this.name = name;
    /** The name that this node gave to its holder. */
    this.holder = holder;
    /** Greater than that of any holder before. */
    this.token = token;
  }

  /** Aborted when the lease is lost, a moment before another can have it. */
  get signal() {
    return this.#lost.signal;
  }

  /** Milliseconds for which it may be relied on if it is not renewed; 0: it is lost or released. */
  get left() {
    return this.signal.aborted ? 0 : addon.leaseLeft(this.#calls.queue, this.holder);
  }

  get isHeld() {
    return this.left > 0;
  }

  /**
   * Gives it back. To release it twice is to release it once.
   * @returns {Promise<boolean>} false: it was lost before
   */
  release() {
    this.#released ??= this.#release();
    return this.#released;
  }

  async #release() {
    this.#calls.leases.delete(this.holder);
    try {
      return await giveBack(this.#calls, this.name, this.holder, this.token);
    } catch (error) {
      if (/** @type {RingError} */ (error).code === addon.statusName(RING_FENCED)) return false;
      throw error;
    }
  }

  /** What the block came to counts: a lease that cannot be given back ends by itself. */
  async [Symbol.asyncDispose]() {
    await this.release().catch(nothing);
  }

  /**
   * Runs a function under it, and gives it back. Rejects as soon as it is lost.
   * @template T
   * @param {(lease: Lease) => T | Promise<T>} work
   * @returns {Promise<T>}
   */
  async run(work) {
    check.callable('work', work);
    this.#mustBeHeld();
    const { signal } = this;
    const lost = new Promise((_, reject) => {
      signal.addEventListener('abort', () => reject(signal.reason), { once: true });
    });
    const begin = async () => work(this);
    // As any call that is under way this one keeps the process alive.
    addon.hold(1);
    try {
      const result = await Promise.race([begin(), lost]);
      // The event that tells the loss may still wait. Work may also have released it by itself.
      if (!this.#released) this.#mustBeHeld();
      return result;
    } finally {
      addon.hold(-1);
      const released = this.release().catch(nothing);
      if (!signal.aborted) await released;
    }
  }

  #mustBeHeld() {
    if (this.isHeld) return;
    if (!this.#released) this.lose();
    throw this.signal.reason ?? new RingError(RING_NOT_HELD);
  }

  /** A transaction has given it back. That is no loss. */
  end() {
    this.#calls.leases.delete(this.holder);
    this.#released ??= Promise.resolve(true);
  }

  /** Another can have it soon, or has it. */
  lose() {
    this.#calls.leases.delete(this.holder);
    this.#lost.abort(new RingError(RING_NOT_HELD, 'the lease is lost: another can have it now'));
  }
}

exports.Lease = Lease;
exports.acquire = acquire;
exports.giveBack = giveBack;
exports.hold = hold;
