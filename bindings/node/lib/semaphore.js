// @ts-check
'use strict';
// Distributed semaphores, locks and leader elections.

const addon = require('./addon.js');
const check = require('./check.js');
const { acquire, releaseLease, hold } = require('./lease.js');
const { Observer, sourceOf } = require('./pages.js');
const { checkWork } = require('./result.js');

const { RING_OK, RING_NOT_FOUND } = addon.constants;
const { RING_OP_RENEW, RING_OP_CREATE, RING_OP_DESTROY, RING_OP_HOLDERS, RING_OP_OBSERVE } =
  addon.constants;
const { RING_EXCLUSIVE, RING_SHARED, RING_LEAD, RING_TRY, RING_BY_HAND } = addon.constants;
const { RING_OP_RESIZE, RING_ARG_CREATE } = addon.constants;

/** @typedef {import('./calls.js').Calls} Calls */
/** @typedef {import('./calls.js').CallOptions} CallOptions */
/** @typedef {import('./calls.js').Operation} Operation */
/** @typedef {import('./record.js').Record} Record */
/** @typedef {import('./lease.js').HoldOptions} HoldOptions */
/** @typedef {import('./lease.js').Lease} Lease */
/** @typedef {import('./lease.js').Want} Want */
/** @typedef {{ token: number, left: number }} Holding */

const nothing = () => undefined;

/** @param {any} info in the library's JSON format */
function toInfo({ holders, ...info }) {
  return { ...info, holders: holders.map(toHolder) };
}
/** @param {any} holder in the library's JSON format */
function toHolder({ left_ms: left, holder_hex: name, value_hex: value, ...holder }) {
  if (name) holder.holderBytes = Buffer.from(name, 'hex');
  if (value) holder.valueBytes = Buffer.from(value, 'hex');
  return { ...holder, left };
}
/** @type {Operation} */
const READ = {
  op: RING_OP_HOLDERS,
  flags: 0,
  answer: RING_NOT_FOUND,
  read: (record) => (record.status === RING_OK ? toInfo(JSON.parse(record.text())) : undefined),
};
/** @type {Operation} */
const CONTENDED = {
  op: RING_OP_HOLDERS,
  flags: 0,
  read: (record) => JSON.parse(record.text()).map(toInfo),
};
/** @type {Operation} */
const CREATE = { op: RING_OP_CREATE, flags: 0, read: nothing };
/** @type {Operation} */
const DESTROY = { op: RING_OP_DESTROY, flags: 0, read: nothing };
/** @type {Operation} */
const RESIZE = { op: RING_OP_RESIZE, flags: 0, read: (record) => record.a };
const holdingOf = (/** @type {Record} */ record) => ({ token: record.a, left: record.b / 1e6 });
/** @type {Operation} */
const RENEW = { op: RING_OP_RENEW, flags: 0, read: holdingOf };
const OBSERVE = { op: RING_OP_OBSERVE, flags: 0, read: nothing };

const HOLD = ['lease', 'wait', 'signal'];

/** The methods common to semaphores and locks. Waiters are served in FIFO order. */
class Queue {
  #calls;
  #want;

  /**
   * @param {Calls} calls
   * @param {string} name
   * @param {Want} want
   */
  constructor(calls, name, want) {
    this.#calls = calls;
    this.#want = want;
    this.name = check.name('name', name);
  }

  /**
   * Waits in the queue and acquires a lease.
   * @param {HoldOptions} [options]
   * @returns {Promise<Lease>}
   */
  async acquire(options) {
    return acquire(this.#calls, this.name, this.#want, check.options(options, HOLD));
  }

  /**
   * @param {Omit<HoldOptions, 'wait'>} [options]
   * @returns {Promise<Lease | undefined>} undefined if no permit is free or there are waiters
   */
  async tryAcquire(options) {
    const want = { ...this.#want, flags: this.#want.flags | RING_TRY };
    return acquire(this.#calls, this.name, want, check.options(options, ['lease', 'signal']));
  }

  /**
   * Acquires a lease, runs a function and releases the lease. Rejects as soon as the lease is lost.
   * @template T
   * @param {(lease: Lease) => T | Promise<T>} work
   * @param {HoldOptions} [options]
   * @returns {Promise<T>}
   */
  async run(work, options) {
    checkWork(work);
    const lease = await this.acquire(options);
    return lease.run(work);
  }

  /**
   * Returns the holders and the number of waiters, or undefined if the semaphore or lock does not
   * exist.
   * @param {CallOptions} [options]
   */
  async read(options) {
    return this.#calls.run(READ, options, this.name);
  }

  /**
   * Acquires for a named holder, which must call `renew`. Repeating the call returns the holder's
   * current lease.
   * @param {string} holder
   * @param {HoldOptions} [options]
   * @returns {Promise<Holding>}
   */
  async acquireAs(holder, options) {
    return this.#holdAs(holder, 0, check.options(options, HOLD));
  }

  /**
   * As `acquireAs`, without waiting.
   * @param {string} holder
   * @param {Omit<HoldOptions, 'wait'>} [options]
   * @returns {Promise<Holding | undefined>} undefined if no permit is free or there are waiters
   */
  async tryAcquireAs(holder, options) {
    return this.#holdAs(holder, RING_TRY, check.options(options, ['lease', 'signal']));
  }

  /**
   * @param {string} holder
   * @param {number} flags
   * @param {HoldOptions} options
   */
  #holdAs(holder, flags, options) {
    const want = { ...this.#want, flags: this.#want.flags | RING_BY_HAND | flags };
    return hold(this.#calls, this.name, check.name('holder', holder), want, options, holdingOf);
  }

  /**
   * Extends a lease from now; never shortens it.
   * @param {string} holder
   * @param {number} token
   * @param {CallOptions & { lease?: number }} [options]
   * @returns {Promise<Holding>}
   */
  async renew(holder, token, options) {
    const { lease, ...rest } = check.options(options, ['lease', 'timeout', 'signal']);
    const more = {
      expect: check.count('token', token),
      lease: lease === undefined ? undefined : check.milliseconds('lease', lease),
    };
    const name = check.name('holder', holder);
    return this.#calls.run(RENEW, rest, this.name, name, undefined, more);
  }

  /**
   * Releases a named holder's lease.
   * @param {string} holder
   * @param {number} [token] if omitted, the holder's current lease is released
   * @param {CallOptions} [options]
   * @returns {Promise<boolean>} false if the holder had no lease
   */
  async release(holder, token, options) {
    if (token !== undefined) check.positive('token', token, Number.MAX_SAFE_INTEGER);
    return releaseLease(this.#calls, this.name, check.name('holder', holder), token ?? 0, options);
  }
}

/** A distributed counting semaphore. */
class Semaphore extends Queue {
  #calls;
  #permits;

  /**
   * @param {Calls} calls
   * @param {string} name
   * @param {number} [permits] if omitted, the semaphore must exist
   */
  constructor(calls, name, permits) {
    if (permits !== undefined) check.positive('permits', permits);
    super(calls, name, { flags: 0, permits });
    this.#calls = calls;
    this.#permits = permits;
  }

  /**
   * Creates the semaphore, unless it exists with the same number of permits.
   * @param {CallOptions} [options]
   * @returns {Promise<void>}
   */
  async create(options) {
    const limit = check.positive('permits', this.#permits);
    return this.#calls.run(CREATE, options, this.name, undefined, undefined, { limit });
  }

  /**
   * Changes the number of permits.
   * @param {number} permits
   * @param {CallOptions} [options]
   * @returns {Promise<number>} the previous number
   */
  async resize(permits, options) {
    /** @type {import('./calls.js').More} */
    const more = {
      limit: check.positive('permits', permits),
      args: [[RING_ARG_CREATE, this.#permits]],
    };
    return this.#calls.run(RESIZE, options, this.name, undefined, undefined, more);
  }

  /**
   * Deletes the semaphore. Permits that are still held count against a new semaphore of the same
   * name until their leases end.
   * @param {CallOptions} [options]
   * @returns {Promise<void>}
   */
  async destroy(options) {
    return this.#calls.run(DESTROY, options, this.name);
  }
}

/** A distributed lock, exclusive or shared. */
class Lock extends Queue {
  #calls;

  /**
   * @param {Calls} calls
   * @param {string} name
   * @param {number} [flags]
   */
  constructor(calls, name, flags = RING_EXCLUSIVE) {
    super(calls, name, { flags });
    this.#calls = calls;
  }

  /** The same lock in shared mode. */
  get shared() {
    return new Lock(this.#calls, this.name, RING_SHARED);
  }
}

/** A leader election: at most one candidate leads, and any node can observe the leader. */
class Election {
  #calls;

  /**
   * @param {Calls} calls
   * @param {string} name
   */
  constructor(calls, name) {
    this.#calls = calls;
    this.name = check.name('name', name);
  }

  /**
   * Becomes a candidate, and resolves when this node is elected. Releasing the lease resigns.
   * @param {string | Uint8Array} value the value to publish as the leader, such as an address
   * @param {HoldOptions} [options]
   * @returns {Promise<Lease>}
   */
  async elect(value, options) {
    const want = { flags: RING_LEAD, value: check.bytes('value', value) };
    return acquire(this.#calls, this.name, want, check.options(options, HOLD));
  }

  /**
   * Yields the current leader and each new one.
   * @param {{ signal?: AbortSignal }} [options]
   */
  observe(options) {
    const { signal } = check.options(options, ['signal']);
    return new Observer(this.#calls, signal, sourceOf(OBSERVE, undefined, this.name));
  }

  /**
   * Returns the leader and the number of candidates, or undefined if there are none.
   * @param {CallOptions} [options]
   */
  async read(options) {
    return this.#calls.run(READ, options, this.name);
  }
}

exports.CONTENDED = CONTENDED;
exports.Election = Election;
exports.Lock = Lock;
exports.Semaphore = Semaphore;
