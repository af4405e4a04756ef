// @ts-check
'use strict';
// Leases on permits, locks and leaderships. The library renews them on its own threads.

const { randomBytes } = require('node:crypto');
const addon = require('./addon.js');
const check = require('./check.js');
const { describe } = require('./describe.js');
const { RingError, cancelled } = require('./error.js');
const { attach, sample } = require('./origin.js');
const { checkWork, unfinishedOf } = require('./result.js');
const simulated = require('./simulated.js');

const { RING_OK, RING_TAKEN, RING_FENCED, RING_NOT_HELD } = addon.constants;
const { RING_OP_ACQUIRE, RING_OP_RELEASE, RING_TRY, RING_BY_HAND } = addon.constants;

/** @typedef {import('./calls.js').Calls} Calls */
/** @typedef {import('./calls.js').CallOptions} CallOptions */
/** @typedef {import('./record.js').Record} Record */
/**
 * An acquire request. `flags` is `more_flags` of ring.h.
 * @typedef {{ flags: number, permits?: number, value?: string | Uint8Array }} Want
 */
/**
 * The lease duration, and how long the acquire waits.
 * @typedef {{ lease?: number, wait?: number, signal?: AbortSignal }} HoldOptions
 */

const nothing = () => {};

/**
 * Options for releasing a lease that the caller no longer uses. The timeout is short because
 * `close()` waits for every call; the library keeps retrying the release afterwards.
 */
const BRIEFLY = { timeout: 500 };

/** The random part that makes this process's holder names unique. */
const START = randomBytes(8).toString('hex');
let last = 0;
/** Maximum bytes of the node's name that a holder name includes, for diagnostics. */
const NAME_SHOWN = 200;

/** @param {Calls} calls */
function newHolder(calls) {
  const name = Buffer.from(calls.name).toString('utf8', 0, NAME_SHOWN);
  return `${name}/${simulated.current()?.nextNumber() ?? `${START}/${++last}`}`;
}

/**
 * Acquires a lease for a holder. After an error the library releases anything that this call
 * acquired.
 * @param {Calls} calls
 * @param {string} name
 * @param {string} holder
 * @param {Want} want
 * @param {HoldOptions} options
 * @param {(record: Record) => any} read builds the result
 * @returns {Promise<any>} undefined if nothing was free and the call does not wait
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
  // A named holder may have held its permit before this call, so an abort must not release the
  // permit.
  if (!signal?.aborted || (held && flags & RING_BY_HAND)) return held;
  if (held) {
    // The signal was aborted while the grant was on its way.
    calls.leases.delete(holder);
    releaseLease(calls, name, holder, held.token, BRIEFLY).catch(nothing);
  }
  throw cancelled(describe(RING_OP_ACQUIRE, name), signal);
}

/**
 * Acquires a lease that this node renews.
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
    // Register the lease now, because the next event may report its loss.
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
 * Releases a holder's lease.
 * @param {Calls} calls
 * @param {string} name
 * @param {string} holder
 * @param {number} token
 * @param {CallOptions} [options]
 * @returns {Promise<boolean>} false if the holder had none
 */
function releaseLease(calls, name, holder, token, options) {
  return calls.run(RELEASE, options, name, holder, undefined, { expect: token });
}

/** A permit, a lock or a leadership that this node holds and renews until it is released. */
class Lease {
  #calls;
  #origin;
  #lost = new AbortController();
  /** @type {Promise<boolean> | undefined} */
  #released = undefined;
  /** The number of functions that `run` has begun, and that have not ended. */
  #running = 0;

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
    /** The name of the semaphore, lock or election. */
    this.name = name;
    /** The holder name that this node generated. */
    this.holder = holder;
    /** The fencing token, greater than that of every earlier holder. */
    this.token = token;
  }

  /** Aborted when the lease is lost, shortly before another holder can acquire it. */
  get signal() {
    return this.#lost.signal;
  }

  /** Milliseconds for which the lease is valid without renewal; 0 if it is lost or released. */
  get left() {
    return this.signal.aborted ? 0 : addon.leaseLeft(this.#calls.queue, this.holder);
  }

  get isHeld() {
    return this.left > 0;
  }

  /**
   * Releases the lease. The call is idempotent.
   * @param {unknown[]} surplus
   * @returns {Promise<boolean>} false if it was already lost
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
      return await releaseLease(this.#calls, this.name, this.holder, this.token, options);
    } catch (error) {
      if (/** @type {RingError} */ (error).code === addon.statusName(RING_FENCED)) return false;
      throw error;
    }
  }

  /**
   * Ignores a failed release, so that it does not hide the block's outcome. The lease then expires.
   * A `run` that the block has not awaited releases the lease itself.
   */
  async [Symbol.asyncDispose]() {
    if (this.#running === 0) await this.release().catch(nothing);
  }

  /**
   * Runs a function and then releases the lease. Rejects as soon as the lease is lost.
   * @template T
   * @param {(lease: Lease) => T | Promise<T>} work
   * @param {unknown[]} surplus
   * @returns {Promise<T>}
   */
  async run(work, ...surplus) {
    checkWork(work);
    check.noSurplus('lease.run', surplus);
    this.#mustBeHeld();
    const { signal } = this;
    const lost = new Promise((_, reject) => {
      signal.addEventListener('abort', () => reject(signal.reason), { once: true });
    });
    const working = this.#work(work);
    // Keep the process alive while `work` runs, as for any call in flight.
    addon.hold(1);
    try {
      const result = await Promise.race([working, lost]);
      // The event that reports the loss may still be queued. `work` may also have released the
      // lease itself.
      if (!this.#released) this.#mustBeHeld();
      return result;
    } finally {
      addon.hold(-1);
      // A lost lease is still exclusive for a moment, in which `work` can stop.
      const released = working.catch(nothing).then(() => this.#endWork());
      if (!signal.aborted) await released;
    }
  }

  /**
   * @template T
   * @param {(lease: Lease) => T | Promise<T>} work
   */
  async #work(work) {
    this.#running++;
    const result = await work(this);
    await unfinishedOf(result);
    return result;
  }

  /** Releases the lease after the last running function. */
  async #endWork() {
    if (--this.#running > 0) return;
    this.#released ??= this.#release(this.signal.aborted ? BRIEFLY : undefined);
    await this.#released.catch(nothing);
  }

  #mustBeHeld() {
    if (this.isHeld) return;
    if (!this.#released) this.lose();
    throw this.signal.reason ?? new RingError(RING_NOT_HELD, undefined, `lease of "${this.name}"`);
  }

  /** Marks the lease as released by a transaction, which is not a loss. */
  end() {
    this.#calls.leases.delete(this.holder);
    this.#released ??= Promise.resolve(true);
  }

  /** Marks the lease as lost: another holder has the permit, or can soon acquire it. */
  lose() {
    this.#calls.leases.delete(this.holder);
    const text = 'the lease is lost: another holder can acquire it';
    const error = new RingError(RING_NOT_HELD, text, `lease of "${this.name}"`);
    this.#lost.abort(attach(error, this.#origin));
  }
}

exports.Lease = Lease;
exports.acquire = acquire;
exports.releaseLease = releaseLease;
exports.hold = hold;
