// @ts-check
'use strict';
// What this node holds: permits, locks and leaderships. The library renews them, on its own
// threads.

const { randomBytes } = require('node:crypto');
const addon = require('./addon.js');
const check = require('./check.js');
const { describe } = require('./describe.js');
const { RingError, cancelled } = require('./error.js');
const { attach, sample } = require('./origin.js');
const { checkWork, warnIfUnfinished } = require('./result.js');

const { RING_OK, RING_TAKEN, RING_FENCED, RING_NOT_HELD } = addon.constants;
const { RING_OP_ACQUIRE, RING_OP_RELEASE, RING_TRY, RING_BY_HAND } = addon.constants;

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

/**
 * For the release of a lease that the caller no longer uses. `close()` waits for every call, and
 * the library keeps trying a release after a short timeout.
 */
const BRIEFLY = { timeout: 500 };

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
 * Waits for the turn of a holder. After an error the library releases what this call has taken.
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
  const more = { limit: permits, lease };
  const held = await calls
    .run(operation, { timeout: wait, signal }, name, holder, value, more)
    .catch((error) => {
      if (!signal?.aborted || !(error instanceof RingError) || error.name === 'AbortError')
        throw error;
    });
  // A named holder may have had its permit before this call, so only its caller may release it.
  if (!signal?.aborted || (held && flags & RING_BY_HAND)) return held;
  if (held) {
    // The signal was aborted while the grant was on its way.
    calls.leases.delete(holder);
    giveBack(calls, name, holder, held.token, BRIEFLY).catch(nothing);
  }
  throw cancelled(describe(RING_OP_ACQUIRE, name), signal);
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
  const origin = sample(acquire);
  return hold(calls, name, holder, want, options, (record) => {
    const lease = new Lease(calls, name, holder, record.a, origin);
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
 * @param {number} token
 * @param {CallOptions} [options]
 * @returns {Promise<boolean>} false: it had nothing there
 */
function giveBack(calls, name, holder, token, options) {
  return calls.run(RELEASE, options, name, holder, undefined, { expect: token });
}

/** A permit, a lock or a leadership that this node holds and renews until it is released. */
class Lease {
  #calls;
  #origin;
  #lost = new AbortController();
  /** @type {Promise<boolean> | undefined} */
  #released = undefined;

  /**
   * @param {Calls} calls
   * @param {string} name
   * @param {string} holder
   * @param {number} token
   * @param {import('./origin.js').Origin | undefined} origin where it was acquired
   */
  constructor(calls, name, holder, token, origin) {
    this.#calls = calls;
    this.#origin = origin;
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
   * @param {unknown[]} surplus
   * @returns {Promise<boolean>} false: it was lost before
   */
  release(...surplus) {
    check.noOptions('lease.release', surplus);
    this.#released ??= this.#release();
    return this.#released;
  }

  /** @param {CallOptions} [options] */
  async #release(options) {
    this.#calls.leases.delete(this.holder);
    try {
      return await giveBack(this.#calls, this.name, this.holder, this.token, options);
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
   * @param {unknown[]} surplus
   * @returns {Promise<T>}
   */
  async run(work, ...surplus) {
    checkWork(work);
    check.noOptions('lease.run', surplus);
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
      warnIfUnfinished('run under a lease', result);
      return result;
    } finally {
      addon.hold(-1);
      if (signal.aborted) this.#released ??= this.#release(BRIEFLY);
      const released = this.release().catch(nothing);
      if (!signal.aborted) await released;
    }
  }

  #mustBeHeld() {
    if (this.isHeld) return;
    if (!this.#released) this.lose();
    throw this.signal.reason ?? new RingError(RING_NOT_HELD, undefined, `lease of "${this.name}"`);
  }

  /** A transaction has given it back. That is no loss. */
  end() {
    this.#calls.leases.delete(this.holder);
    this.#released ??= Promise.resolve(true);
  }

  /** Another can have it soon, or has it. */
  lose() {
    this.#calls.leases.delete(this.holder);
    const text = 'the lease is lost: another holder can acquire it';
    const error = new RingError(RING_NOT_HELD, text, `lease of "${this.name}"`);
    this.#lost.abort(attach(error, this.#origin));
  }
}

exports.Lease = Lease;
exports.acquire = acquire;
exports.giveBack = giveBack;
exports.hold = hold;
