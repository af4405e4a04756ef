// @ts-check
'use strict';

const addon = require('./addon.js');
const { mergePartition, restorePartition } = require('./backup.js');
const check = require('./check.js');
const { WORD, readWord } = require('./fields.js');
const { Scan, Watch, sourceOf, timeOf } = require('./pages.js');
const { decodable, toIds, withJson } = require('./json.js');
const { openMirror } = require('./mirror.js');
const { boundsOf } = require('./range.js');
const { request } = require('./requests.js');
const { END, EXPIRY, endOf, expiryOf, flattenExpiry, flattenWrites } = require('./writes.js');

const { RING_NOT_FOUND, RING_CONFLICT, RING_OK } = addon.constants;
const { RING_OP_GET, RING_OP_PUT, RING_OP_DELETE, RING_OP_CAS, RING_OP_BATCH, RING_OP_INFO } =
  addon.constants;
const { RING_OP_SCAN, RING_OP_WATCH } = addon.constants;
const { RING_REVERSE, RING_LOCAL, RING_IF_VALUE, RING_REMOVE, RING_AFTER } = addon.constants;
const { RING_OP_TTL, RING_OP_INCREMENT, RING_OP_GET_MANY, RING_OP_EXPIRE } = addon.constants;
const { RING_OP_DELETE_RANGE, RING_OP_PARTITIONS, RING_ARG_MAX_BYTES } = addon.constants;

/** @typedef {import('./calls.js').Calls} Calls */
/** @typedef {import('./calls.js').CallOptions} CallOptions */
/** @typedef {import('./calls.js').Operation} Operation */
/** @typedef {import('./record.js').Record} Record */
/** @typedef {string | Uint8Array} Bytes */
/** @typedef {{ revision: number } | { value: Bytes } | { absent: true }} Expect */
/** @typedef {import('../index.js').Change} Change */
/** @typedef {import('../index.js').PutOptions} PutOptions */
/** @typedef {CallOptions & { prefix?: Bytes, from?: Bytes, to?: Bytes }} RangeOptions */
/** @typedef {RangeOptions & { reverse?: boolean, limit?: number, local?: boolean }} ScanOptions */
/** @typedef {RangeOptions & { after?: number }} WatchOptions */

const revisionOf = (/** @type {Record} */ record) => record.a;
const sumOf = (/** @type {Record} */ record) => BigInt.asIntN(64, record.bId);

/** @type {Operation} */
const GET = {
  op: RING_OP_GET,
  flags: 0,
  answer: RING_NOT_FOUND,
  read: (record) =>
    record.status === RING_OK
      ? decodable({ value: record.bytes(), revision: record.a })
      : undefined,
};
/** @type {Operation} */
const GET_LOCAL = {
  op: RING_OP_GET,
  flags: RING_LOCAL,
  answer: RING_NOT_FOUND,
  read: (record) => Object.assign(GET.read(record) ?? {}, { staleness: timeOf(record.bId) }),
};
/** @type {Operation} */
const GET_MANY = { op: RING_OP_GET_MANY, flags: 0, read: (record) => valuesOf(record.bytes()) };
/** @type {Operation} */
const TTL = {
  op: RING_OP_TTL,
  flags: 0,
  answer: RING_NOT_FOUND,
  read: (record) =>
    record.status === RING_OK
      ? { left: timeOf(record.aId), whileUp: record.b === 1, evictable: record.length > 0 }
      : undefined,
};
const WRITE_OPTIONS = [...EXPIRY, 'timeout', 'signal'];
/** @type {Operation} */
const PUT = { op: RING_OP_PUT, flags: 0, read: revisionOf, options: WRITE_OPTIONS };
/** @type {Operation} */
const PARTITIONS = {
  op: RING_OP_PARTITIONS,
  flags: 0,
  read: (record) => JSON.parse(record.text()),
};
/** @type {Operation} */
const DELETE = { op: RING_OP_DELETE, flags: 0, read: (record) => record.b === 1 };
/** @type {Operation} */
const CLEAR = { op: RING_OP_DELETE_RANGE, flags: 0, read: (record) => record.a };
/** @type {Operation} */
const BATCH = { op: RING_OP_BATCH, flags: 0, read: revisionOf };
/** @type {Operation} */
const INFO = {
  op: RING_OP_INFO,
  flags: 0,
  read: (record) => {
    const {
      applied_term: appliedTerm,
      budget,
      leader,
      replicas,
      voters,
      ...info
    } = JSON.parse(toIds(record.text()));
    return withJson({
      ...info,
      appliedTerm,
      replicas: replicas.map(BigInt),
      voters: voters.map(BigInt),
      leader: leader === null ? undefined : BigInt(leader),
      budget: budget ? toBudget(budget) : undefined,
    });
  },
};
/** @type {Operation} */
const CAS = {
  op: RING_OP_CAS,
  flags: 0,
  answer: RING_CONFLICT,
  read: (record) => ({ swapped: record.status === RING_OK, revision: record.a }),
  options: WRITE_OPTIONS,
};
/** @type {Operation} */
const EXPIRE = { op: RING_OP_EXPIRE, flags: 0, answer: RING_CONFLICT, read: CAS.read };
const CHANGE = ['type', 'key', 'value', ...EXPIRY];
const NO_EXPIRY = 'a key that is deleted cannot have `ttl`, `expiresAt`, `whileUp` or `keepTtl`';

/** A named, ordered map of bytes to bytes, replicated. */
class Partition {
  #calls;
  /**
   * The argument that makes writes evictable. It has no effect on those without a TTL or a time.
   * @type {import('./args.js').Arg[] | undefined}
   */
  #budget;

  /**
   * @param {Calls} calls
   * @param {string} name
   * @param {number} [maxBytes]
   */
  constructor(calls, name, maxBytes) {
    this.#calls = calls;
    if (maxBytes !== undefined) this.#budget = [[RING_ARG_MAX_BYTES, maxBytes]];
    this.name = check.name('name', name);
  }

  /**
   * @param {Bytes} key
   * @param {CallOptions} [options]
   * @returns {Promise<{ value: Buffer, revision: number } | undefined>}
   */
  async get(key, options) {
    return this.#calls.read(GET, options, this.name, check.bytes('key', key));
  }

  /**
   * Reads a key from any replica, without a majority.
   * @param {Bytes} key
   * @param {CallOptions} [options]
   * @returns {Promise<{ value?: Buffer, revision?: number, staleness: number }>}
   */
  async getLocal(key, options) {
    return this.#calls.run(GET_LOCAL, options, this.name, check.bytes('key', key));
  }

  /**
   * Reads up to 4,096 keys from one snapshot.
   * @param {Bytes[]} keys
   * @param {CallOptions} [options]
   * @returns {Promise<({ value: Buffer, revision: number } | undefined)[]>}
   */
  async getMany(keys, options) {
    check.callOptions(options);
    if (!Array.isArray(keys)) throw check.wrong('keys', 'an array', keys);
    const checked = Array.from(keys, (key, place) => check.bytes(`keys[${place}]`, key));
    return this.#calls.readMany(GET_MANY, options, this.name, checked, valuesOf);
  }

  /**
   * Returns a key's remaining lifetime, or undefined if the key does not exist.
   * @param {Bytes} key
   * @param {CallOptions} [options]
   * @returns {Promise<any>}
   */
  async ttl(key, options) {
    return this.#calls.read(TTL, check.callOptions(options), this.name, check.bytes('key', key));
  }

  /**
   * Sets a key: permanently, for `ttl` milliseconds, until `expiresAt`, or while this node is up.
   * @param {Bytes} key
   * @param {Bytes} value
   * @param {PutOptions} [options]
   * @returns {Promise<number>} the revision of the change
   */
  async put(key, value, options) {
    const expiry = expiryOf(options);
    return this.#calls.run(
      expiry ? { ...PUT, flags: expiry.flags << 16 } : PUT,
      options,
      this.name,
      check.bytes('key', key),
      check.bytes('value', value),
      expiry && flattenExpiry(expiry, this.#budget),
    );
  }

  /**
   * Adds to a key whose value is a decimal 64-bit integer. An expiry applies only to a new key.
   * @param {Bytes} key
   * @param {number | bigint} [by]
   * @param {import('../index.js').IncrementOptions} [options]
   * @returns {Promise<any>} the sum: a bigint if `by` is one, or if a number would round it
   */
  async increment(key, by = 1, options = undefined) {
    const given = check.callOptions(options, ['ttl', 'expiresAt', 'whileUp']);
    const { ttl, expiresAt, whileUp, ...rest } = given;
    const amount = check.int64('by', by);
    const expiry = expiryOf({ ttl, expiresAt, whileUp });
    const operation = { op: RING_OP_INCREMENT, flags: (expiry?.flags ?? 0) << 16, read: sumOf };
    const [name, more] = [this.name, { amount, ...flattenExpiry(expiry, this.#budget) }];
    const sum = await this.#calls.run(operation, rest, name, check.bytes('key', key), '', more);
    // An error would hide that the increment has taken effect.
    return typeof by === 'number' && Number.isSafeInteger(Number(sum)) ? Number(sum) : sum;
  }

  /**
   * @param {Bytes} key
   * @param {CallOptions} [options]
   * @returns {Promise<boolean>} whether the key existed
   */
  async delete(key, options) {
    return this.#calls.run(DELETE, options, this.name, check.bytes('key', key));
  }

  /**
   * Deletes a range of keys in batches, which is not atomic. Returns the number of keys.
   * @param {RangeOptions} options
   * @returns {Promise<number>}
   */
  async deleteRange(options) {
    const { timeout, signal, ...range } = check.callOptions(options, ['prefix', 'from', 'to']);
    const { key, end, flag } = boundsOf(range);
    if (key.length === 0 && end.length === 0)
      throw check.invalid('deleteRange: set `prefix`, `from` or `to`; `clear()` deletes all keys');
    return this.#calls.run({ ...CLEAR, flags: flag }, { timeout, signal }, this.name, key, end);
  }

  /**
   * Deletes all keys, as `deleteRange` does.
   * @param {CallOptions} [options]
   * @returns {Promise<number>}
   */
  async clear(options) {
    return this.#calls.run(CLEAR, check.callOptions(options), this.name);
  }

  /**
   * If a key matches `expect`, sets the key to `value`, or deletes it if `value` is omitted.
   * @param {Bytes} key
   * @param {Expect} expect
   * @param {Bytes} [value]
   * @param {PutOptions} [options]
   * @returns {Promise<{ swapped: boolean, revision: number }>} the key's revision now, or 0
   */
  async compareAndSet(key, expect, value, options) {
    const expiry = expiryOf(options);
    if (expiry && value === undefined) throw check.invalid(`options: ${NO_EXPIRY}`);
    const more = { ...check.expectation(expect), ...flattenExpiry(expiry, this.#budget) };
    const flags =
      (more.compare === undefined ? 0 : RING_IF_VALUE) | (value === undefined ? RING_REMOVE : 0);
    const operation = { ...CAS, flags: flags | ((expiry?.flags ?? 0) << 16) };
    const set = value === undefined ? undefined : check.bytes('value', value);
    return this.#calls.run(operation, options, this.name, check.bytes('key', key), set, more);
  }

  /**
   * Changes only the expiry of a key that exists.
   * @param {Bytes} key
   * @param {import('../index.js').ExpireOptions} options
   * @returns {Promise<{ swapped: boolean, revision: number }>} the key's revision now, or 0
   */
  async expire(key, options) {
    const given = check.callOptions(options, [...END, 'revision']);
    return this.#setExpiry(key, flattenExpiry(endOf(given), this.#budget), given);
  }

  /**
   * Removes the expiry of a key that exists.
   * @param {Bytes} key
   * @param {import('../index.js').PersistOptions} [options]
   * @returns {Promise<{ swapped: boolean, revision: number }>} the key's revision now, or 0
   */
  async persist(key, options) {
    return this.#setExpiry(key, {}, check.callOptions(options, ['revision']));
  }

  /**
   * @param {Bytes} key
   * @param {import('./calls.js').More} expiry
   * @param {import('../index.js').PersistOptions} options
   */
  #setExpiry(key, expiry, { revision, timeout, signal }) {
    // The library reads 0 as "any revision".
    if (revision !== undefined) check.positive('revision', revision, Number.MAX_SAFE_INTEGER);
    const [bytes, more] = [check.bytes('key', key), { ...expiry, expect: revision }];
    return this.#calls.run(EXPIRE, { timeout, signal }, this.name, bytes, undefined, more);
  }

  /**
   * Applies several changes atomically, at one revision.
   * @param {Change[]} changes
   * @param {CallOptions} [options]
   * @returns {Promise<number>} their revision
   */
  async batch(changes, options) {
    if (!Array.isArray(changes)) throw check.wrong('changes', 'an array', changes);
    /** @type {(import('./writes.js').Write | undefined)[]} */
    const expiries = [];
    const flat = changes.flatMap((change, place) => {
      const field = `changes[${place}]`;
      const key = check.bytes(`${field}.key`, change?.key);
      check.fields('batch', field, change, CHANGE);
      const expiry = expiryOf(/** @type {PutOptions} */ (change), `${field}.`);
      if (expiry && change.type === 'delete') throw check.invalid(`${field}: ${NO_EXPIRY}`);
      expiries.push(expiry);
      if (change.type === 'put') return [key, check.bytes(`${field}.value`, change.value)];
      if (change.type === 'delete') return [key, undefined];
      throw check.wrong(`${field}.type`, "'put' or 'delete'", /** @type {any} */ (change).type);
    });
    const more = { changes: flat, writes: flattenWrites(expiries), args: this.#budget };
    return this.#calls.run(BATCH, options, this.name, undefined, undefined, more);
  }

  /**
   * Reads a range of keys, in their order, from one consistent state.
   * @param {ScanOptions} [options]
   */
  scan(options) {
    const known = ['timeout', 'signal', 'prefix', 'from', 'to', 'reverse', 'limit', 'local'];
    const { reverse = false, limit, local = false, ...range } = check.options(options, known);
    if (limit !== undefined) check.positive('limit', limit, Number.MAX_SAFE_INTEGER);
    const flags =
      (check.flag('reverse', reverse) ? RING_REVERSE : 0) |
      (check.flag('local', local) ? RING_LOCAL : 0);
    return new Scan(this.#calls, range.signal, this.#ranged(RING_OP_SCAN, flags, range, { limit }));
  }

  /**
   * Yields the changes in a range of keys, in commit order.
   * @param {WatchOptions} [options]
   */
  watch(options) {
    const known = ['timeout', 'signal', 'prefix', 'from', 'to', 'after'];
    const { after, ...range } = check.options(options, known);
    const flags = after === undefined ? 0 : RING_AFTER;
    const more = { expect: after === undefined ? 0 : check.count('after', after) };
    const watch = new Watch(
      this.#calls,
      range.signal,
      this.#ranged(RING_OP_WATCH, flags, range, more),
    );
    watch.begin();
    return watch;
  }

  /**
   * Loads a range of keys into memory, and keeps it current.
   * @param {import('../index.js').MirrorOptions} [options]
   */
  mirror(options) {
    return openMirror(this.#calls, this.name, options);
  }

  /**
   * @param {number} op
   * @param {number} flags
   * @param {RangeOptions} range
   * @param {import('./calls.js').More} more
   * @returns {import('./pages.js').Source}
   */
  #ranged(op, flags, range, more) {
    const [{ key, end, flag }, { timeout }] = [boundsOf(range), range];
    if (timeout !== undefined) check.milliseconds('timeout', timeout);
    const operation = { op, flags: flags | flag, read: () => undefined };
    return sourceOf(operation, timeout, this.name, key, end, more);
  }

  /**
   * Returns statistics of the partition. The call counts the keys, which is slow in a large
   * partition.
   * @param {CallOptions} [options]
   */
  async info(options) {
    return this.#calls.run(INFO, options, this.name);
  }

  /**
   * Writes a backup's keys into this partition, with new revisions. Returns the number of keys.
   * @param {import('../index.js').Path} file
   * @param {import('../index.js').PartitionRestoreOptions} [options]
   */
  restore(file, options) {
    return restorePartition(this.#calls.queue, this.name, file, options);
  }

  /**
   * Writes those keys of a backup that this partition lacks.
   * @param {import('../index.js').Path} file
   * @param {import('../index.js').MergeOptions} [options]
   */
  restoreMerging(file, options) {
    return mergePartition(this.#calls.queue, this.name, file, options);
  }

  /**
   * Sends a request to the leader of this partition, which has its data locally.
   * @param {string} route
   * @param {unknown} [body]
   * @param {import('./requests.js').RequestOptions} [options]
   */
  request(route, body, options) {
    return request(this.#calls, { partition: this.name }, route, body, options);
  }

  /**
   * The partition as an abstract-level database.
   * @param {object} [options] the options of an abstract-level database
   */
  level(options) {
    // Accept any option name, because the options belong to abstract-level and its plugins.
    check.options(options, Object.keys(options ?? {}));
    return require('./level.js').open(this, options);
  }
}

/** @param {any} budget in the library's JSON format, in which a huge number is text */
function toBudget({ max_bytes: maxBytes, ...use }) {
  return { maxBytes: Number(maxBytes), ...use };
}

/** Reads the result of `getMany`, as ring_value_next() of ring.h does. @param {Buffer} data */
function valuesOf(data) {
  const values = [];
  for (let at = 0; at < data.length;) {
    const [revision, begin] = [readWord(data, at), at + 2 * WORD];
    at = begin + readWord(data, at + WORD);
    const value = data.subarray(begin, at);
    values.push(revision === 0 ? undefined : decodable({ value, revision }));
  }
  return values;
}

/**
 * Lists the partitions that have keys.
 * @param {Calls} calls
 * @param {import('../index.js').PartitionsOptions | undefined} options
 * @returns {Promise<string[]>}
 */
async function partitions(calls, options) {
  const known = ['prefix', 'after', 'limit'];
  const { prefix = '', after, limit, ...rest } = check.callOptions(options, known);
  const last = after === undefined ? undefined : check.name('after', after);
  const more = { limit: limit === undefined ? 0 : check.positive('limit', limit) };
  return calls.run(PARTITIONS, rest, check.text('prefix', prefix), last, undefined, more);
}

exports.Partition = Partition;
exports.partitions = partitions;
