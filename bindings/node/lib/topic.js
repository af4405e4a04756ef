// @ts-check
'use strict';
// Topics: appending (committing) records, reading ranges, following new records, and retention.

const { constants } = require('./addon.js');
const check = require('./check.js');
const { failAs } = require('./describe.js');
const { WORD, readHeaders, readWord } = require('./fields.js');
const { toCamel } = require('./json.js');
const { Log, idsOf, toBody } = require('./log.js');
const { Pages, sourceOf } = require('./pages.js');
const { PROCS, Proc } = require('./proc.js');
const { subscribe } = require('./subscription.js');
const { DELIVERY, dedupeOf, deliveryOf, flattenLogs, flattenWrites } = require('./writes.js');

const { RING_OP_COMMIT, RING_OP_RANGE, RING_OP_TAIL, RING_OP_TOPICS, RING_OP_GC } = constants;
const { RING_OP_RETAIN, RING_EV_LOG, RING_REVERSE, RING_SKIP_START, RING_SKIP_END } = constants;
const { RING_ARG_FINISHED, RING_ARG_FREE_KEY, RING_ARG_PROC, RING_ARG_CANCELLED } = constants;
const { RING_BY_AGE, RING_BY_BYTES, RING_BY_COUNT, RING_EV_RECORD } = constants;

/** @typedef {import('./calls.js').Calls} Calls */
/** @typedef {import('./calls.js').CallOptions} CallOptions */
/** @typedef {import('./calls.js').More} More */
/** @typedef {import('./calls.js').Operation} Operation */
/** @typedef {import('./record.js').Record} Record */
/** @typedef {import('../index.js').CommitOptions} CommitOptions */
/** @typedef {import('../index.js').LogRangeOptions} LogRangeOptions */
/** @typedef {import('../index.js').PruneOptions} PruneOptions */

const nothing = () => undefined;
const numberOf = (/** @type {Record} */ record) => record.a;

/** @type {Operation} */
const COMMIT = { op: RING_OP_COMMIT, flags: 0, read: (record) => `${record.a}-${record.b}` };
const COMMIT_ALL = { op: RING_OP_COMMIT, flags: 0, read: idsOf };
const COMMIT_OPTIONS = [...DELIVERY, 'dedupe', 'dedupeWindow', 'timeout', 'signal'];
/**
 * The operations of `topic.commit` and `topic.commitAll`, which accept more options than
 * `node.commit`.
 */
const PUBLISH = { ...COMMIT, options: COMMIT_OPTIONS };
const PUBLISH_ALL = { ...COMMIT_ALL, options: COMMIT_OPTIONS };
/** @type {Operation} */
const PUBLISH_ONCE = {
  ...PUBLISH,
  read: (record) => ({ id: idsOf(record)[0], ...fateOf(record) }),
};
/** @type {Operation} */
const PUBLISH_ALL_ONCE = {
  ...PUBLISH,
  read: (record) => ({ ids: idsOf(record), ...fateOf(record) }),
};
/** @type {Operation} */
const UNSCHEDULE = { op: constants.RING_OP_UNSCHEDULE, flags: 0, read: (record) => record.a === 1 };
/** @type {Operation} */
const SCHEDULED = {
  op: constants.RING_OP_SCHEDULED,
  flags: 0,
  read: (record) => ({ records: record.a, nextDue: record.a === 0 ? undefined : record.b }),
};
const REPLAY = { op: constants.RING_OP_REPLAY, flags: 0, read: numberOf };
const WITH_HEADERS = constants.RING_WITH_HEADERS << 16;
const TAIL = { op: RING_OP_TAIL, flags: WITH_HEADERS, read: nothing };
const LENGTH = { op: RING_OP_TOPICS, flags: 0, read: numberOf };
/** @type {Operation} */
const TOPICS = { op: RING_OP_TOPICS, flags: 0, read: (record) => toCamel(record.text()) };

const PRUNE = ['age', 'bytes', 'count', 'timeout', 'signal'];
/** The flags for each value of `exclusive`. @type {Map<unknown, number>} */
const SKIPS = new Map()
  .set(false, 0)
  .set('start', RING_SKIP_START)
  .set('end', RING_SKIP_END)
  .set(true, RING_SKIP_START | RING_SKIP_END);

/** An ordered, replicated sequence of records. Its first commit creates it. */
class Topic {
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
   * Appends or schedules a record. One node's commits to a topic are applied in call order.
   * @param {unknown} body
   * @param {CommitOptions} [options]
   * @returns {Promise<any>} the record's id; with `dedupe`, an object that contains the id
   */
  async commit(body, options) {
    const more = publishingOf(options);
    const operation = more?.dedupe === undefined ? PUBLISH : PUBLISH_ONCE;
    return this.#calls.run(operation, options, this.name, undefined, toBody(body), more);
  }

  /**
   * Appends or schedules records atomically and contiguously. The options apply to each record.
   * @param {unknown[]} bodies
   * @param {CommitOptions} [options]
   */
  async commitAll(bodies, options) {
    if (!Array.isArray(bodies)) throw check.wrong('bodies', 'an array', bodies);
    const logs = [];
    for (const body of bodies) logs.push(this.name, toBody(body));
    const more = { ...publishingOf(options), logs };
    const operation = more.dedupe === undefined ? PUBLISH_ALL : PUBLISH_ALL_ONCE;
    return this.#calls.run(operation, options, undefined, undefined, undefined, more);
  }

  /**
   * Removes a scheduled record. Returns false if it was already appended or cancelled.
   * @param {string} id
   * @param {CallOptions & { freeKey?: boolean }} [options]
   */
  async cancel(id, options) {
    const { freeKey = false, ...rest } = check.callOptions(options, ['freeKey']);
    if (typeof id === 'object' && id !== null && 'id' in id)
      throw check.wrong('id', "a string, such as the `.id` of a commit's result", id);
    /** @type {More} */
    const more = { args: [[RING_ARG_FREE_KEY, check.flag('freeKey', freeKey)]] };
    return this.#calls.run(UNSCHEDULE, rest, this.name, check.text('id', id), undefined, more);
  }

  /**
   * Returns the number of scheduled records, and the earliest due time.
   * @param {CallOptions} [options]
   */
  async scheduled(options) {
    return this.#calls.run(SCHEDULED, check.callOptions(options), this.name);
  }

  /**
   * Removes the topic, including its records, scheduled records and retention rule.
   * @param {CallOptions & { force?: boolean }} [options]
   */
  async delete(options) {
    const { force = false, ...rest } = check.callOptions(options, ['force']);
    const flags = check.flag('force', force) ? constants.RING_FORCE : 0;
    const operation = { op: constants.RING_OP_TOPIC_DELETE, flags, read: nothing };
    await this.#calls.run(operation, rest, this.name);
  }

  /**
   * Moves the records of this dead-letter topic back to their original topics. Returns the number
   * of records moved.
   * @param {CallOptions & { to?: string, proc?: string }} [options]
   */
  async replay(options) {
    const { to, proc, ...rest } = check.callOptions(options, ['to', 'proc']);
    const target = to === undefined ? undefined : check.name('to', to);
    /** @type {More} */
    const more = { args: [[RING_ARG_PROC, proc === undefined ? proc : check.name('proc', proc)]] };
    return this.#calls.run(REPLAY, rest, this.name, target, undefined, more);
  }

  /**
   * Yields the records between two positions, oldest first.
   * @param {LogRangeOptions} [options]
   */
  range(options) {
    return this.#range(0, options);
  }

  /**
   * Yields the same records as `range` with the same bounds, newest first.
   * @param {LogRangeOptions} [options]
   */
  revrange(options) {
    return this.#range(RING_REVERSE, options);
  }

  /**
   * Yields records from an offset on, and waits for more. It starts immediately.
   * @param {CallOptions & { offset?: string, limit?: number }} [options]
   */
  tail(options) {
    const given = check.options(options, ['offset', 'limit', 'timeout', 'signal']);
    const begin = this.#reader(TAIL, check.text('offset', given.offset ?? ''), '', given);
    const tail = new Tail(this.#calls, given.signal, begin);
    tail.begin();
    return tail;
  }

  /** Returns the number of stored records. @param {CallOptions} [options] */
  async length(options) {
    return this.#calls.run(LENGTH, options, this.name).catch(failAs('length'));
  }

  /**
   * Returns the topic's length, size, last id and retention rule.
   * @param {CallOptions} [options]
   */
  async info(options) {
    return this.#calls.run(TOPICS, options, this.name);
  }

  /** Removes old records now, and returns their number. @param {PruneOptions} options */
  async gc(options) {
    return gc(this.#calls, this.name, options);
  }

  /**
   * Sets the retention rule. With no limit given, clears the rule.
   * @param {PruneOptions & { interval?: number, finished?: boolean }} [options]
   */
  async retain(options) {
    const known = [...PRUNE, 'interval', 'finished'];
    const { interval, finished = false, ...given } = check.options(options, known);
    const wait = interval === undefined ? 0 : check.milliseconds('interval', interval);
    /** @type {More} */
    const more = { wait, args: [[RING_ARG_FINISHED, check.flag('finished', finished)]] };
    await prune(this.#calls, RING_OP_RETAIN, this.name, given, more);
  }

  /**
   * Returns a handle to a proc of this topic. The handle's first `claim` call creates the proc, or
   * applies these options if the proc exists.
   * @param {string} name
   * @param {import('../index.js').ProcOptions} [options]
   */
  proc(name, options) {
    return new Proc(this.#calls, this.name, name, options ?? {});
  }

  /**
   * Returns a handle to an existing proc of this topic. Claims do not create it.
   * @param {string} name
   * @param {unknown[]} surplus
   */
  existingProc(name, ...surplus) {
    check.noSurplus('topic.existingProc', surplus);
    return new Proc(this.#calls, this.name, name);
  }

  /** Lists the topic's procs and subscriptions, ordered by name. @param {CallOptions} [options] */
  async procs(options) {
    return this.#calls.run(PROCS, options, this.name);
  }

  /**
   * Creates a subscription, which yields the topic's records as claims.
   * @param {import('../index.js').SubscribeOptions} [options]
   */
  subscribe(options) {
    return subscribe(this.#calls, this.name, options);
  }

  /**
   * @param {number} flags
   * @param {LogRangeOptions | undefined} options
   */
  #range(flags, options) {
    const known = ['start', 'end', 'exclusive', 'limit', 'timeout', 'signal'];
    const { start = '', end = '', exclusive = false, ...given } = check.options(options, known);
    const skips = SKIPS.get(exclusive);
    if (skips === undefined) throw check.wrong('exclusive', "true, 'start' or 'end'", exclusive);
    const range = { op: RING_OP_RANGE, flags: flags | (skips << 16) | WITH_HEADERS, read: nothing };
    const begin = this.#reader(range, check.text('start', start), check.text('end', end), given);
    return new Logs(this.#calls, given.signal, begin);
  }

  /**
   * @param {Operation} operation
   * @param {string} start
   * @param {string} end
   * @param {{ limit?: number, timeout?: number }} options
   * @returns {import('./pages.js').Source}
   */
  #reader(operation, start, end, { limit, timeout }) {
    if (limit !== undefined) check.positive('limit', limit, Number.MAX_SAFE_INTEGER);
    if (timeout !== undefined) check.milliseconds('timeout', timeout);
    return sourceOf(operation, timeout, this.name, start, end, { limit });
  }
}

/** @extends {Pages<Log>} */
class Logs extends Pages {
  /** @param {Record} record */
  read(record) {
    if (record.kind === RING_EV_LOG) return new Log(record.a, record.b, record.bytes());
    if (record.kind !== RING_EV_RECORD) return undefined;
    const data = record.bytes();
    const size = readWord(data, 0);
    return new Log(record.a, record.b, data.subarray(WORD + size), readHeaders(data, WORD, size));
  }
}

class Tail extends Logs {
  /**
   * Resolves once the start position is fixed. With the offset `$>` (new records only), every
   * record committed afterwards is delivered.
   */
  ready() {
    return this.begun();
  }

  /** @param {Record} record */
  onEnd(record) {
    return this.calls.isClosing ? undefined : super.onEnd(record);
  }
}

/**
 * Checks the options of a topic's commit.
 * @param {CommitOptions | undefined} options
 * @returns {More | undefined} undefined for a plain commit
 */
function publishingOf(options) {
  if (options === undefined || options === null) return undefined;
  const writes = flattenWrites([deliveryOf(options)]);
  const dedupe = dedupeOf(options);
  return dedupe ? { writes, ...dedupe, args: [[RING_ARG_CANCELLED, true]] } : writes && { writes };
}

/**
 * Reads whether a commit with `dedupe` was a duplicate, and whether its records are scheduled.
 * @param {Record} record
 */
function fateOf(record) {
  const fate = { duplicate: record.a !== 0, scheduled: record.b === 1 };
  return record.a === 2 ? { ...fate, cancelled: true } : fate;
}

/**
 * @param {Calls} calls
 * @param {unknown} given
 * @param {CallOptions | undefined} options
 */
async function commit(calls, given, options) {
  const more = flattenLogs(given);
  const operation = Array.isArray(given) ? COMMIT_ALL : COMMIT;
  return calls.run(operation, options, undefined, undefined, undefined, more);
}

/**
 * @param {Calls} calls
 * @param {string | undefined} topic undefined for all topics
 * @param {PruneOptions} options
 */
async function gc(calls, topic, options) {
  const given = check.options(options, PRUNE);
  if ((given.age ?? given.bytes ?? given.count) === undefined)
    throw check.invalid('gc: set `age`, `bytes` or `count`; `age: 0` removes all acked records');
  return prune(calls, RING_OP_GC, topic, given, {});
}

/**
 * @param {Calls} calls
 * @param {number} op
 * @param {string | undefined} topic
 * @param {PruneOptions} options
 * @param {More} further
 */
function prune(calls, op, topic, { age, bytes, count, ...options }, further) {
  let flags = 0;
  if (age !== undefined) flags |= RING_BY_AGE;
  if (bytes !== undefined) flags |= RING_BY_BYTES;
  if (count !== undefined) flags |= RING_BY_COUNT;
  const more = {
    ...further,
    age: age === undefined ? 0 : check.time('age', age),
    bytes: bytes === undefined ? 0 : check.count('bytes', bytes),
    limit: count === undefined ? 0 : check.count('count', count),
  };
  const operation = { op, flags: flags << 16, read: numberOf };
  return calls.run(operation, options, topic, undefined, undefined, more);
}

exports.TOPICS = TOPICS;
exports.Topic = Topic;
exports.commit = commit;
exports.gc = gc;
