// @ts-check
'use strict';
// Mirrors. The library keeps the copy current on its own threads, and each read is a direct call.

const addon = require('./addon.js');
const { toNanos } = require('./args.js');
const { Call } = require('./calls.js');
const check = require('./check.js');
const { fromJson } = require('./decode.js');
const { RingError, withCause } = require('./error.js');
const { WORD, readWord } = require('./fields.js');
const { boundsOf } = require('./range.js');
const { ASKED, Record, numbers } = require('./record.js');
const simulated = require('./simulated.js');

const { RING_OP_MIRROR_OPEN, RING_OP_MIRROR_REFRESH, RING_OP_MIRROR_CHANGED } = addon.constants;
const { RING_ARG_MAX_BYTES, RING_ARG_MAX_STALENESS, RING_AFTER, RING_REVERSE } = addon.constants;

/** @typedef {import('./addon.js').Failure} Failure */
/** @typedef {import('./addon.js').IterationHandle} IterationHandle */
/** @typedef {import('./addon.js').MirrorHandle} MirrorHandle */
/** @typedef {import('./calls.js').CallOptions} CallOptions */
/** @typedef {import('./calls.js').Calls} Calls */
/** @typedef {import('./calls.js').Operation} Operation */

const RANGE = ['prefix', 'from', 'to'];
/** The index in `numbers.ids` at which the addon stores a second result. */
const ID = 6;

const nothing = () => undefined;
const revisionOf = (/** @type {Record} */ record) => record.a;
/** @type {Operation['annotate']} */
const annotate = (error, record) => void withCause(error, record.b);

const OPEN = { op: RING_OP_MIRROR_OPEN, read: nothing, annotate };
const REFRESH = { op: RING_OP_MIRROR_REFRESH, flags: 0, read: nothing, annotate };
const CHANGED = { op: RING_OP_MIRROR_CHANGED, flags: 0, read: revisionOf, annotate };
const CHANGED_AFTER = { ...CHANGED, flags: RING_AFTER };

/** The result of the last get. */
const found = new Record();
found.at = ASKED;

/**
 * The mirrors of each simulated node. They live as long as the node, because the end of a collected
 * mirror would change a replay.
 * @type {WeakMap<Calls, MirrorHandle[]>}
 */
const simulatedMirrors = new WeakMap();

/** A copy of a key range in this process's memory. */
class Mirror {
  #calls;
  #handle;
  #id;
  /** Names the mirror in errors. */
  #label;

  /**
   * @param {Calls} calls
   * @param {MirrorHandle} handle
   * @param {bigint} id
   * @param {string} label
   */
  constructor(calls, handle, id, label) {
    this.#calls = calls;
    this.#handle = handle;
    this.#id = id;
    this.#label = label;
  }

  /** @param {import('../index.js').Bytes} key */
  get(key) {
    const exists = addon.mirrorGet(this.#handle, check.bytes('key', key), found.bodies);
    if (exists === false) return undefined;
    if (exists !== true) throw errorOf(exists, this.#label);
    // A large value is handed over, so that the record does not retain it.
    const value = found.bodies.pop() ?? found.bytes();
    return new Found(value, found.a);
  }

  /** @param {import('../index.js').MirrorScanOptions} [options] */
  scan(options) {
    const known = [...RANGE, 'reverse', 'limit'];
    const { reverse = false, limit, ...range } = check.options(options, known);
    if (limit !== undefined) check.positive('limit', limit, Number.MAX_SAFE_INTEGER);
    const { key, end, flag } = boundsOf(range);
    const flags = flag | (check.flag('reverse', reverse) ? RING_REVERSE : 0);
    const iteration = addon.mirrorScan(this.#handle, key, end, flags, limit ?? 0);
    return new MirrorScan(unwrap(iteration, this.#label), Number(numbers.ids[ID]), this.#label);
  }

  [Symbol.iterator]() {
    return this.scan();
  }

  get size() {
    return unwrap(addon.mirrorSize(this.#handle), this.#label);
  }

  get revision() {
    return unwrap(addon.mirrorRevision(this.#handle), this.#label);
  }

  get staleness() {
    return unwrap(addon.mirrorStaleness(this.#handle), this.#label) / 1e6;
  }

  /**
   * Waits until the mirror has every write that was acknowledged before this call.
   * @param {CallOptions} [options]
   * @returns {Promise<void>}
   */
  async refresh(options) {
    return this.#run(REFRESH, check.callOptions(options), 0);
  }

  /**
   * Waits for a newer state, and returns its revision.
   * @param {import('../index.js').MirrorChangedOptions} [options]
   * @returns {Promise<number>}
   */
  async changed(options) {
    const { after, ...rest } = check.callOptions(options, ['after']);
    if (after === undefined) return this.#run(CHANGED, rest, 0);
    return this.#run(CHANGED_AFTER, rest, check.count('after', after));
  }

  close() {
    addon.mirrorClose(this.#handle);
  }

  [Symbol.dispose]() {
    this.close();
  }

  /**
   * @param {Operation} operation
   * @param {CallOptions} options
   * @param {number} expect
   */
  async #run(operation, options, expect) {
    const more = { target: this.#id, expect };
    try {
      return await this.#calls.run(operation, options, undefined, undefined, undefined, more);
    } catch (error) {
      // A refused submission has no cause. If the mirror has ended, this throws the reason. The use
      // of `this` also keeps the mirror from being collected during the call.
      const isPlain = error instanceof RingError && !('causeCode' in error || 'cause' in error);
      if (isPlain) unwrap(addon.mirrorRevision(this.#handle), this.#label);
      throw error;
    }
  }
}

/** An iterator over one state of a mirror. */
class MirrorScan {
  #handle;
  #label;
  /** The items that were fetched, as `mirror_next` in src/mirror.c packs them. @type {Buffer} */
  #page = Buffer.alloc(0);
  #at = 0;

  /**
   * @param {IterationHandle} handle
   * @param {number} revision
   * @param {string} label
   */
  constructor(handle, revision, label) {
    this.#handle = handle;
    this.#label = label;
    this.revision = revision;
  }

  /** @returns {IteratorResult<Item, undefined>} */
  next() {
    if (this.#at === this.#page.length) {
      const page = unwrap(addon.mirrorNext(this.#handle), this.#label);
      if (!page) return this.return();
      this.#page = page;
      this.#at = 0;
    }
    const page = this.#page;
    const revision = readWord(page, this.#at);
    const keyBegin = this.#at + 3 * WORD;
    const valueBegin = keyBegin + readWord(page, this.#at + WORD);
    this.#at = valueBegin + readWord(page, this.#at + 2 * WORD);
    const key = page.subarray(keyBegin, valueBegin);
    const value = page.subarray(valueBegin, this.#at);
    return { done: false, value: new Item(key, value, revision) };
  }

  /** Releases the state. @returns {IteratorReturnResult<undefined>} */
  return() {
    addon.mirrorEndScan(this.#handle);
    this.#at = this.#page.length;
    return { done: true, value: undefined };
  }

  toArray() {
    return [...this];
  }

  [Symbol.iterator]() {
    return this;
  }

  [Symbol.dispose]() {
    this.return();
  }
}

/** A result inherits its methods, because `decodable` would cost more than the rest of a get. */
class Found {
  /**
   * @param {Buffer} value
   * @param {number} revision
   */
  constructor(value, revision) {
    this.value = value;
    this.revision = revision;
  }

  text() {
    return this.value.toString();
  }

  /** @param {import('../index.js').JsonOptions} [options] */
  json(options) {
    return fromJson(this.text(), options);
  }
}

class Item extends Found {
  /**
   * @param {Buffer} key
   * @param {Buffer} value
   * @param {number} revision
   */
  constructor(key, value, revision) {
    super(value, revision);
    this.key = key;
  }
}

/**
 * Loads a mirror.
 * @param {Calls} calls
 * @param {string} partition
 * @param {import('../index.js').MirrorOptions | undefined} options
 */
async function openMirror(calls, partition, options) {
  const given = check.callOptions(options, [...RANGE, 'maxBytes', 'maxStaleness']);
  const { maxBytes, maxStaleness, timeout, signal, ...range } = given;
  if (maxBytes !== undefined) check.count('maxBytes', maxBytes);
  if (maxStaleness !== undefined) check.milliseconds('maxStaleness', maxStaleness);
  const { key, end, flag } = boundsOf(range);
  /** @type {import('./args.js').Arg[]} */
  const args = [
    [RING_ARG_MAX_BYTES, maxBytes],
    [RING_ARG_MAX_STALENESS, toNanos(maxStaleness)],
  ];

  const label = `mirror of ${JSON.stringify(partition)}`;
  const handle = unwrap(addon.mirrorNew(calls.queue), label);
  const target = numbers.ids[ID];
  if (simulated.current()) retain(calls, handle);
  try {
    const operation = { ...OPEN, flags: flag };
    await calls.run(operation, { timeout, signal }, partition, key, end, { target, args });
    unwrap(addon.mirrorRevision(handle), label); // it may have ended since the load
    keepProcessAlive(calls, target);
  } catch (error) {
    addon.mirrorClose(handle);
    throw error;
  }
  return new Mirror(calls, handle, target, label);
}

/**
 * @param {Calls} calls
 * @param {MirrorHandle} handle
 */
function retain(calls, handle) {
  if (!simulatedMirrors.has(calls)) simulatedMirrors.set(calls, []);
  simulatedMirrors.get(calls)?.push(handle);
}

/**
 * Waits for a revision that never comes. The call ends when the mirror fails, is closed or is
 * collected, and until then keeps the process alive, as a watch does.
 * @param {Calls} calls
 * @param {bigint} target
 */
function keepProcessAlive(calls, target) {
  const call = new Call(nothing, nothing, CHANGED_AFTER, false);
  const more = { target, expect: Number.MAX_SAFE_INTEGER };
  calls.begin(call, undefined, undefined, undefined, undefined, more);
}

/**
 * Returns a result of the addon, or throws its failure.
 * @template T
 * @param {T | Failure} result
 * @param {string} label
 * @returns {T}
 */
function unwrap(result, label) {
  if (Array.isArray(result)) throw errorOf(result, label);
  return result;
}

/**
 * @param {Failure} failure
 * @param {string} label
 */
function errorOf([status, text, cause], label) {
  return withCause(new RingError(status, text, label), cause);
}

exports.Mirror = Mirror;
exports.openMirror = openMirror;
