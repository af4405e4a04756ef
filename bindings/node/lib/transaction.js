// @ts-check
'use strict';
// Transactions. Reads and changes are buffered here and submitted as one list of steps.

const addon = require('./addon.js');
const check = require('./check.js');
const { describe } = require('./describe.js');
const { RingError, cancelled } = require('./error.js');
const { decodable } = require('./json.js');
const { Lease } = require('./lease.js');
const { idsOf, toBody } = require('./log.js');
const { Partition } = require('./partition.js');
const { Queue } = require('./queue/queue.js');
const { checkWork, unfinishedOf } = require('./result.js');
const { DELIVERY, END, EXPIRY, deliveryOf, endOf, expiryOf } = require('./writes.js');
const { flattenWrites } = require('./writes.js');
const { sleep } = require('./simulated.js');

const { RING_OK, RING_CONFLICT, RING_INVALID, RING_MISUSE } = addon.constants;
const { RING_NOT_HELD, RING_OP_TRANSACT, RING_IF_VALUE, RING_STEP_EXPECT } = addon.constants;
const { RING_STEP_EXPECT_RANGE, RING_STEP_PUT, RING_STEP_DELETE, RING_STEP_RELEASE } =
  addon.constants;
const { RING_STEP_ADD, RING_STEP_APPEND, RING_STEP_ACK, RING_OP_SCAN } = addon.constants;
const { RING_STEP_INCREMENT, RING_STEP_EXPECT_HELD, RING_STEP_EXPIRE } = addon.constants;
const { RING_ARG_AMOUNT, RING_ARG_MIN, RING_ARG_MAX } = addon.constants;

/** @typedef {import('./calls.js').Calls} Calls */
/** @typedef {import('./calls.js').CallOptions} CallOptions */
/** @typedef {import('./partition.js').Bytes} Bytes */
/** @typedef {import('./record.js').Record} Record */
/**
 * One step of a transaction. It corresponds to `ring_step_t` of ring.h.
 * @typedef {object} Step
 * @property {number} kind
 * @property {string} partition
 * @property {Buffer} key
 * @property {Buffer} [value]
 * @property {number} [flags]
 * @property {number} [keys]
 * @property {number} [expect]
 * @property {import('./writes.js').Write} [write]
 * @property {import('./args.js').Arg[]} [args]
 * @property {boolean} [isStated] set on a change that another step of its key must follow
 */

const INCREMENT_ERRORS = ['RING_OUT_OF_BOUNDS', 'RING_NOT_INTEGER', 'RING_OVERFLOW'];
/** The maximum total number of keys that the scans of one transaction may read. */
const RANGE_KEYS_MAX = 4096;
/** The first and the maximum exponential backoff after a conflict, in milliseconds. */
const [PAUSE_FIRST, PAUSE_MAX] = [2, 250];

const CALL = 'transaction';

const nothing = () => undefined;

/** An optimistic transaction over any partitions. It holds no lock before its commit. */
class Transaction {
  #calls;
  #options;
  /** The first value read for each key. @type {Map<string, { step: Step, value?: Buffer }>} */
  #reads = new Map();
  /** @type {Step[]} */
  #scans = [];
  /**
   * Conditions, records and acks; increments and expiries, with the changes before them.
   * @type {Step[]}
   */
  #stated = [];
  /** The increments of keys that no later change has replaced. @type {Map<string, Step>} */
  #increments = new Map();
  /** The last change of each key. @type {Map<string, Step>} */
  #changes = new Map();
  /** The ids of the appended records, after the commit. @type {string[]} */
  #ids = [];
  /** The number of reads in progress. */
  #reading = 0;
  #isOver = false;
  /** Whether `transact` owns this transaction, so that the caller must not commit it. */
  #isLent = false;

  /**
   * @param {Calls} calls
   * @param {CallOptions} [options] for each read and for the commit
   */
  constructor(calls, options) {
    const { timeout = calls.timeout, signal } = check.options(options, ['timeout', 'signal']);
    if (signal !== undefined) check.signal('signal', signal);
    this.#calls = calls;
    this.#options = { timeout: check.milliseconds('timeout', timeout), signal };
  }

  /**
   * Runs a function in a transaction and commits it. Retries if a read was stale.
   * @template T
   * @param {Calls} calls
   * @param {(transaction: Transaction) => T | Promise<T>} work
   * @param {CallOptions} [options]
   * @returns {Promise<T>}
   */
  static async run(calls, work, options) {
    checkWork(work);
    const begun = performance.now();
    for (let longest = PAUSE_FIRST; ; longest = Math.min(PAUSE_MAX, longest * 2)) {
      const transaction = new Transaction(calls, options);
      const { timeout, signal } = transaction.#options;
      if (signal?.aborted) throw cancelled(CALL, signal);
      transaction.#isLent = true;
      let result, stale;
      try {
        result = await work(transaction);
        // Await an array such as `keys.map(async …)`, or the commit would miss its changes.
        const unfinished = unfinishedOf(result);
        if (unfinished) await unfinished;
      } catch (error) {
        // The error may result from reads of an inconsistent state.
        stale = await transaction.#checkReads();
        if (!stale) throw error;
      }
      stale ??= await transaction.#commit();
      if (!stale) return /** @type {T} */ (result);
      const pause = Math.random() * longest;
      if (performance.now() + pause >= begun + timeout) throw stale;
      await sleep(pause, undefined, { signal }).catch(nothing);
    }
  }

  /**
   * Reads a key. The transaction commits only if the key has not changed since.
   * @param {string} partition
   * @param {Bytes} key
   * @param {unknown[]} surplus
   * @returns {Promise<Buffer | undefined>}
   */
  async get(partition, key, ...surplus) {
    check.noSurplus('transaction.get', surplus);
    const step = this.#step(RING_STEP_EXPECT, partition, key);
    const place = placeOf(step);
    if (this.#changes.has(place)) return copyOf(this.#changes.get(place)?.value);
    if (this.#increments.has(place)) throw unknownSum();
    if (!this.#reads.has(place)) {
      this.#reading++;
      try {
        const found = await new Partition(this.#calls, partition).get(step.key, this.#options);
        step.expect = found?.revision;
        if (!this.#reads.has(place)) this.#reads.set(place, { step, value: found?.value });
      } finally {
        this.#reading--;
      }
    }
    return copyOf(this.#reads.get(place)?.value);
  }

  /**
   * Reads up to 4,096 keys of a partition with one call. Each counts as read by `get`.
   * @param {string} partition
   * @param {Bytes[]} keys
   * @param {unknown[]} surplus
   * @returns {Promise<(Buffer | undefined)[]>}
   */
  async getMany(partition, keys, ...surplus) {
    check.noSurplus('transaction.getMany', surplus);
    this.#mustBeOpen();
    const stored = new Partition(this.#calls, check.name('partition', partition));
    if (!Array.isArray(keys)) throw check.wrong('keys', 'an array', keys);
    const all = Array.from(keys, (key) => {
      const step = this.#step(RING_STEP_EXPECT, partition, key);
      const place = placeOf(step);
      return { step, place, own: this.#changes.get(place) };
    });
    if (all.some(({ place, own }) => !own && this.#increments.has(place))) throw unknownSum();
    const unread = all.filter(({ place, own }) => !own && !this.#reads.has(place));
    this.#reading++;
    try {
      const unreadKeys = unread.map(({ step }) => step.key);
      const found = unread.length > 0 ? await stored.getMany(unreadKeys, this.#options) : [];
      unread.forEach(({ step, place }, at) => {
        step.expect = found[at]?.revision;
        if (!this.#reads.has(place)) this.#reads.set(place, { step, value: found[at]?.value });
      });
    } finally {
      this.#reading--;
    }
    return all.map(({ place, own }) => copyOf((own ?? this.#reads.get(place))?.value));
  }

  /**
   * Reads a range. The transaction commits only if no key in the part that was read has since been
   * changed, added or deleted.
   * @param {string} partition
   * @param {import('../index.js').TransactionScanOptions} [options]
   * @returns {Promise<{ key: Buffer, value: Buffer }[]>}
   */
  async scan(partition, options) {
    const { from, to, reverse, limit } = rangeOf(options);
    const step = { ...this.#step(RING_STEP_EXPECT_RANGE, partition, from), value: to };
    const isInRange = (/** @type {Step} */ { partition: name, key }) =>
      name === partition && key.compare(from) >= 0 && (!to.length || key.compare(to) < 0);
    const own = [...this.#changes.values()].filter(isInRange);
    for (const [place, increment] of this.#increments)
      if (isInRange(increment) && !this.#changes.has(place)) throw unknownSum();
    const removed = own.filter(({ value }) => !value).length;
    const readLimit = Math.min(limit + removed, RANGE_KEYS_MAX + 1);
    const items = [];
    this.#reading++;
    try {
      const range = { ...this.#options, from, to, reverse, limit: readLimit };
      for await (const item of new Partition(this.#calls, partition).scan(range)) items.push(item);
    } finally {
      this.#reading--;
    }
    if (items.length > RANGE_KEYS_MAX) {
      const text = `a transaction scans at most ${RANGE_KEYS_MAX} keys`;
      throw new RingError(RING_INVALID, text, describe(RING_OP_SCAN, partition));
    }
    // A scan that reached its limit has read nothing beyond its last key.
    const last = items.at(readLimit - 1)?.key;
    if (last && reverse) step.key = Buffer.from(last);
    else if (last) step.value = Buffer.concat([last, Buffer.alloc(1)]);
    step.keys = items.length;
    step.expect = items.reduce((most, { revision }) => Math.max(most, revision), 0);
    this.#scans.push(step);

    const merged = new Map([...items, ...own].map((item) => [item.key.toString('latin1'), item]));
    const shown = [...merged.values()].flatMap(({ key, value }) =>
      value ? [decodable({ key: Buffer.from(key), value: Buffer.from(value) })] : [],
    );
    return shown.sort((a, b) => a.key.compare(b.key) * (reverse ? -1 : 1)).slice(0, limit);
  }

  /**
   * Sets a key. The last change of a key wins.
   * @param {string} partition
   * @param {Bytes} key
   * @param {Bytes} value
   * @param {import('../index.js').Expiry} [options]
   */
  put(partition, key, value, options) {
    check.writeOptions('transaction.put', options, EXPIRY);
    const step = this.#step(RING_STEP_PUT, partition, key);
    step.value = owned('value', value);
    step.write = expiryOf(options);
    // With `keepTtl`, reuse the expiry of this transaction's earlier change to the key, if any.
    const earlier = options?.keepTtl && this.#changes.get(placeOf(step));
    if (earlier && !earlier.isStated) step.write = earlier.write;
    this.#changes.set(placeOf(step), step);
  }

  /**
   * @param {string} partition
   * @param {Bytes} key
   * @param {unknown[]} surplus
   */
  delete(partition, key, ...surplus) {
    check.noSurplus('transaction.delete', surplus);
    const step = this.#step(RING_STEP_DELETE, partition, key);
    this.#changes.set(placeOf(step), step);
  }

  /**
   * Adds to a counter. The shard computes the sum, so concurrent increments do not conflict. An
   * expiry applies only to a new key.
   * @param {string} partition
   * @param {Bytes} key
   * @param {number | bigint} [by]
   * @param {import('../index.js').TransactionIncrementOptions} [options]
   */
  increment(partition, key, by = 1, options = undefined) {
    const { min, max } = check.options(options, ['min', 'max', 'ttl', 'expiresAt', 'whileUp']);
    const step = this.#step(RING_STEP_INCREMENT, partition, key);
    step.write = expiryOf(options);
    step.args = [
      [RING_ARG_AMOUNT, check.int64('by', by)],
      [RING_ARG_MIN, min === undefined ? min : check.int64('min', min)],
      [RING_ARG_MAX, max === undefined ? max : check.int64('max', max)],
    ];
    const place = placeOf(step);
    this.#addAfterChange(step);
    this.#changes.delete(place);
    this.#increments.set(place, step);
  }

  /**
   * Changes only the expiry of a key, if it exists after this transaction's earlier changes.
   * @param {string} partition
   * @param {Bytes} key
   * @param {import('../index.js').NewExpiry} options
   */
  expire(partition, key, options) {
    const step = this.#step(RING_STEP_EXPIRE, partition, key);
    this.#addAfterChange({ ...step, write: endOf(check.options(options, END)) });
  }

  /**
   * As `expire`, but removes the expiry.
   * @param {string} partition
   * @param {Bytes} key
   * @param {unknown[]} surplus
   */
  persist(partition, key, ...surplus) {
    check.noSurplus('transaction.persist', surplus);
    this.#addAfterChange(this.#step(RING_STEP_EXPIRE, partition, key));
  }

  /**
   * Adds a condition on a key. It is checked before the transaction's own changes are applied.
   * @param {string} partition
   * @param {Bytes} key
   * @param {import('./partition.js').Expect} expect
   * @param {unknown[]} surplus
   */
  expect(partition, key, expect, ...surplus) {
    check.noSurplus('transaction.expect', surplus);
    const step = this.#step(RING_STEP_EXPECT, partition, key);
    const { expect: revision, compare } = check.expectation(expect);
    if (compare === undefined) this.#stated.push({ ...step, expect: revision });
    else this.#stated.push({ ...step, flags: RING_IF_VALUE, value: Buffer.from(compare) });
  }

  /**
   * Releases a lease as part of the commit, which succeeds only if the lease is still held.
   * @param {Lease} lease
   * @param {unknown[]} surplus
   */
  release(lease, ...surplus) {
    check.noSurplus('transaction.release', surplus);
    if (!(lease instanceof Lease)) throw check.wrong('lease', 'a Lease', lease);
    this.releaseAs(lease.name, lease.holder, lease.token);
  }

  /**
   * As `release`, for a lease that was acquired with `semaphore.acquireAs`.
   * @param {string} name
   * @param {string} holder
   * @param {number} token
   * @param {unknown[]} surplus
   */
  releaseAs(name, holder, token, ...surplus) {
    check.noSurplus('transaction.releaseAs', surplus);
    this.#addLease(RING_STEP_RELEASE, name, holder, token);
  }

  /**
   * Adds the condition that a lease is still held, and keeps the lease.
   * @param {Lease} lease
   * @param {unknown[]} surplus
   */
  expectHeld(lease, ...surplus) {
    check.noSurplus('transaction.expectHeld', surplus);
    if (!(lease instanceof Lease)) throw check.wrong('lease', 'a Lease', lease);
    this.expectHeldAs(lease.name, lease.holder, lease.token);
  }

  /**
   * As `expectHeld`, for a lease that was acquired with `semaphore.acquireAs`.
   * @param {string} name
   * @param {string} holder
   * @param {number} token
   * @param {unknown[]} surplus
   */
  expectHeldAs(name, holder, token, ...surplus) {
    check.noSurplus('transaction.expectHeldAs', surplus);
    this.#addLease(RING_STEP_EXPECT_HELD, name, holder, token);
  }

  /**
   * Appends a record to a topic as part of the commit.
   * @param {string} topic
   * @param {unknown} body
   * @param {import('../index.js').RecordOptions} [options]
   */
  append(topic, body, options) {
    check.writeOptions('transaction.append', options, DELIVERY);
    const step = this.#step(RING_STEP_APPEND, check.name('topic', topic), '');
    const write = deliveryOf(options);
    this.#addRecord(step, toBody(body), write);
  }

  /**
   * Adds a job and its children to a queue as part of the commit.
   * @param {Queue} queue
   * @param {unknown} data
   * @param {import('../index.js').JobOptions} [options]
   */
  add(queue, data, options) {
    if (!(queue instanceof Queue)) throw check.wrong('queue', 'a Queue', queue);
    const step = this.#step(RING_STEP_ADD, queue.name, '');
    for (const { payload, write, args } of Queue.toSteps(queue, data, options))
      this.#addRecord({ ...step, args }, payload, write);
  }

  /**
   * Completes a job, or acks a claim, at commit time. The commit fails if the claim has ended.
   * @param {string | { token: string }} job a job, or the token of a claim
   * @param {unknown[]} surplus
   */
  ack(job, ...surplus) {
    check.noSurplus('transaction.ack', surplus);
    this.#mustBeOpen();
    const token = typeof job === 'object' ? (job?.token ?? job) : job;
    const key = Buffer.from(check.text('token', token));
    this.#stated.push({ kind: RING_STEP_ACK, partition: '', key });
  }

  /**
   * Applies all changes atomically and ends the transaction. Resolves with the ids of the appended
   * records and the added jobs.
   * @param {unknown[]} surplus
   */
  async commit(...surplus) {
    check.noSurplus('transaction.commit', surplus);
    if (this.#isLent) throw misuse('`transact` commits its transaction itself');
    const stale = await this.#commit();
    if (stale) throw stale;
    return this.#ids;
  }

  /**
   * @param {number} kind
   * @param {string} partition
   * @param {Bytes} key
   * @returns {Step}
   */
  #step(kind, partition, key) {
    this.#mustBeOpen();
    return { kind, partition: check.name('partition', partition), key: owned('key', key) };
  }

  /** Adds a step that applies to the result of its key's earlier change. @param {Step} step */
  #addAfterChange(step) {
    const earlier = this.#changes.get(placeOf(step));
    if (earlier && !earlier.isStated) {
      earlier.isStated = true;
      this.#stated.push(earlier);
    }
    this.#stated.push(step);
  }

  /**
   * Keeps copies, because the caller may change its bytes before the commit.
   * @param {Step} step
   * @param {string | Uint8Array} body
   * @param {Step['write']} write
   */
  #addRecord(step, body, write) {
    if (write) write.headers = write.headers?.map((part) => Buffer.from(part));
    this.#stated.push({ ...step, value: Buffer.from(body), write });
  }

  /**
   * @param {number} kind
   * @param {string} name
   * @param {string} holder
   * @param {number} token
   */
  #addLease(kind, name, holder, token) {
    const step = this.#step(kind, check.name('name', name), check.name('holder', holder));
    step.expect = check.positive('token', token, Number.MAX_SAFE_INTEGER);
    this.#stated.push(step);
  }

  #mustBeOpen() {
    if (this.#isOver) throw misuse('already ended; begin a new transaction');
  }

  #commit() {
    this.#mustBeOpen();
    this.#isOver = true;
    // Changes that depend on an unfinished read would be missing from the commit.
    if (this.#reading > 0)
      throw misuse('a read was not awaited before the commit; nothing changed');
    const changes = this.#changes.values().filter(({ isStated }) => !isStated);
    return this.#send([...this.#stated, ...changes]);
  }

  /** Aborts the transaction and validates its reads. A single read is always consistent. */
  async #checkReads() {
    this.#isOver = true;
    return this.#reads.size + this.#scans.length > 1 ? this.#send([]).catch(nothing) : undefined;
  }

  /**
   * Commits the recorded reads together with the steps in `further`.
   * @param {Step[]} further
   * @returns {Promise<RingError | undefined>} an error if a read was stale; other errors are thrown
   */
  async #send(further) {
    const reads = [...Array.from(this.#reads.values(), ({ step }) => step), ...this.#scans];
    const steps = [...reads, ...further];
    const leases = further.flatMap(({ kind, key, expect }) => {
      const lease = kind === RING_STEP_RELEASE && this.#calls.leases.get(key.toString());
      return lease && lease.token === expect ? [lease] : [];
    });
    const read = (/** @type {Record} */ record) => {
      if (record.status !== RING_OK) return { place: record.a, text: record.text() };
      for (const lease of leases) lease.end();
      if (record.length > 0) this.#ids = idsOf(record);
      return undefined;
    };
    const annotate = (/** @type {RingError} */ error, /** @type {Record} */ { a: place }) => {
      if (!INCREMENT_ERRORS.includes(error.code)) return;
      Object.assign(error, { partition: steps[place].partition, key: steps[place].key });
    };
    const operation = { op: RING_OP_TRANSACT, flags: 0, answer: RING_CONFLICT, read, annotate };
    const conflict = await this.#calls
      .run(operation, this.#options, undefined, undefined, undefined, flatten(steps))
      .catch((error) => {
        // The commit may have released these leases, so their holders must stop.
        for (const lease of error.outcomeUnknown ? leases : []) {
          lease.lose();
          lease.release().catch(nothing);
        }
        throw error;
      });
    if (!conflict) return undefined;
    const { kind, partition, key } = steps[conflict.place];
    if (kind === RING_STEP_RELEASE || kind === RING_STEP_EXPECT_HELD) {
      const text = `the lease of "${partition}" had ended; nothing changed`;
      throw new RingError(RING_NOT_HELD, text, CALL);
    }
    const error = Object.assign(new RingError(RING_CONFLICT, conflict.text), { partition, key });
    if (conflict.place < reads.length) return error;
    throw error;
  }
}

function unknownSum() {
  const text = 'a key cannot be read after its increment: the sum is not known before the commit';
  return new RingError(RING_INVALID, text, CALL);
}

/** @param {string} text */
function misuse(text) {
  return new RingError(RING_MISUSE, text, CALL);
}

/**
 * A copy of an argument: the caller may change its bytes before the commit.
 * @param {string} field
 * @param {unknown} value
 * @returns {Buffer}
 */
function owned(field, value) {
  return Buffer.from(check.bytes(field, value));
}

/** @param {Buffer | undefined} value */
function copyOf(value) {
  return value && decodable(Buffer.from(value));
}

/** Returns a map key that identifies the step's partition and key. @param {Step} step */
function placeOf({ partition, key }) {
  return `${key.length}:${key.toString('latin1')}${partition}`;
}

/**
 * Validates the options of a scan. An empty `to` means the end of the partition.
 * @param {import('../index.js').TransactionScanOptions | undefined} options
 */
function rangeOf(options) {
  const known = ['prefix', 'from', 'to', 'reverse', 'limit'];
  const { prefix, from = '', to = '', reverse = false, limit } = check.options(options, known);
  const range = {
    from: owned('from', from),
    to: owned('to', to),
    reverse: check.flag('reverse', reverse),
    limit: limit === undefined ? Infinity : check.positive('limit', limit),
  };
  if (prefix === undefined) return range;
  if (from !== '' || to !== '')
    throw check.invalid('prefix: cannot be combined with `from` or `to`');
  range.from = owned('prefix', prefix);
  const last = range.from.findLastIndex((byte) => byte < 0xff);
  range.to = Buffer.from(range.from.subarray(0, last + 1));
  if (last >= 0) range.to[last]++;
  return range;
}

/** Encodes steps for `read_steps` and `read_writes` in src/op.c. @param {Step[]} steps */
function flatten(steps) {
  const numbers = Float64Array.from(
    steps.flatMap(({ kind, flags = 0, keys = 0, expect = 0 }) => [kind, flags, keys, expect]),
  );
  const views = steps.flatMap(({ partition, key, value }) => [partition, key, value]);
  const writes = flattenWrites(steps.map(({ write }) => write));
  /** @type {import('./args.js').Arg[]} */
  const args = [];
  steps.forEach((step, at) => step.args?.forEach(([name, value]) => args.push([name, value, at])));
  return { steps: [Buffer.from(numbers.buffer), ...views], writes, args };
}

exports.Transaction = Transaction;
