// @ts-check
'use strict';
// Queues of jobs.

const { constants } = require('../addon.js');
const check = require('../check.js');
const { idsOf } = require('../log.js');
const { DELIVERY, dedupeOf, deliveryOf, flattenWrites } = require('../writes.js');
const { codecOf } = require('./codec.js');
const { readPage, readStatus, toJobInfo, toKeyStatus, toScheduleStatus } = require('./items.js');
const { FILTER, JOB, KEY, QUEUE, SCHEDULE, encode, encodeRule } = require('./options.js');
const { work } = require('./work.js');

/** @typedef {import('../args.js').Arg} Arg */
/** @typedef {import('../calls.js').Calls} Calls */
/** @typedef {import('../calls.js').CallOptions} CallOptions */
/** @typedef {import('../calls.js').Operation} Operation */
/** @typedef {import('../record.js').Record} Record */
/** @typedef {import('../../index.js').JobOptions} JobOptions */
/** @typedef {import('../../index.js').AddOptions} AddOptions */

const nothing = () => undefined;
const isTrue = (/** @type {Record} */ record) => record.a === 1;

/** The default name of a queue's proc, `queue:NAME`, must fit in 255 bytes. */
const NAME_BYTES_MAX = 249;
const CALL_OPTIONS = ['timeout', 'signal'];
const JOB_OPTIONS = [...Object.keys(JOB), ...DELIVERY];
const JOB_FIELDS = ['data', ...JOB_OPTIONS];
const ADD_MANY_OPTIONS = ['dedupe', 'dedupeWindow', ...CALL_OPTIONS];
const ADD_OPTIONS = [...JOB_OPTIONS, ...ADD_MANY_OPTIONS];

/**
 * @param {number} op
 * @param {Operation['read']} [read]
 * @param {object} [table] the encoders of its options
 */
function operationOf(op, read = nothing, table = {}) {
  const options = [...Object.keys(table), ...CALL_OPTIONS];
  return { op, flags: 0, read, options, table: /** @type {typeof SCHEDULE} */ (table) };
}

const ADD = {
  ...operationOf(constants.RING_OP_JOB_ADD, (record) => ({
    id: idsOf(record)[0],
    duplicate: isTrue(record),
  })),
  options: ADD_OPTIONS,
};
const ADD_MANY = {
  ...operationOf(constants.RING_OP_JOB_ADD, (record) => ({
    ids: idsOf(record),
    duplicate: isTrue(record),
  })),
  options: ADD_MANY_OPTIONS,
};
const GET = operationOf(constants.RING_OP_JOB_GET, readPage);
const JOBS = operationOf(constants.RING_OP_JOB_LIST, readPage, FILTER);
const RETRY = operationOf(constants.RING_OP_JOB_RETRY, isTrue);
const RETRY_DEAD = operationOf(constants.RING_OP_JOB_RETRY_DEAD, (record) => record.a);
const REMOVE = operationOf(constants.RING_OP_JOB_REMOVE, isTrue);
const CONFIGURE = operationOf(constants.RING_OP_QUEUE_CONFIGURE, nothing, QUEUE);
const STATUS = operationOf(constants.RING_OP_QUEUE_STATUS, readStatus);
const QUEUES = operationOf(constants.RING_OP_QUEUE_LIST, readStatus);
const PAUSE = operationOf(constants.RING_OP_QUEUE_PAUSE);
const RESUME = operationOf(constants.RING_OP_QUEUE_RESUME);
const CLEAR = operationOf(constants.RING_OP_QUEUE_CLEAR);
const WAIT = operationOf(constants.RING_OP_QUEUE_WAIT);
const DESTROY = operationOf(constants.RING_OP_QUEUE_DESTROY, isTrue);
const KEYS = operationOf(constants.RING_OP_QUEUE_KEYS, readPage);
const KEY_CONFIGURE = operationOf(constants.RING_OP_QUEUE_KEY_CONFIGURE, nothing, KEY);
const KEY_PAUSE = operationOf(constants.RING_OP_QUEUE_KEY_PAUSE);
const KEY_RESUME = operationOf(constants.RING_OP_QUEUE_KEY_RESUME);
const KEY_RESET = operationOf(constants.RING_OP_QUEUE_KEY_RESET);
const SCHEDULE_SET = operationOf(constants.RING_OP_SCHEDULE_SET, nothing, SCHEDULE);
const UNSCHEDULE = operationOf(constants.RING_OP_SCHEDULE_REMOVE, isTrue);
const SCHEDULES = operationOf(constants.RING_OP_SCHEDULE_LIST, readPage);

/** A queue of jobs. Its first job, option or worker creates it. */
class Queue {
  #target;

  /**
   * @param {Calls} calls
   * @param {string} name
   * @param {import('../../index.js').QueueHandleOptions<any> | undefined} options
   */
  constructor(calls, name, options) {
    this.#target = new Target(calls, name, options);
    this.name = name;
  }

  /**
   * Encodes a job for a transaction.
   * @param {Queue} queue
   * @param {unknown} data
   * @param {JobOptions | undefined} options
   */
  static toStep(queue, data, options) {
    const [{ codec, args }, given] = [queue.#target, check.options(options, JOB_OPTIONS)];
    const payload = codec.encode('data', data);
    return { payload, write: deliveryOf(given), args: [...args, ...encode(JOB, given)] };
  }

  /**
   * Adds a job. One node's additions to a queue are applied in call order.
   * @param {unknown} data
   * @param {AddOptions} [options]
   */
  async add(data, options) {
    const { calls, name, codec, args } = this.#target;
    const given = check.options(options, ADD_OPTIONS);
    const payload = codec.encode('data', data);
    const isPlain = options === undefined && args.length === 0;
    if (isPlain) return calls.run(ADD, undefined, name, undefined, payload);
    const writes = flattenWrites([deliveryOf(given)]);
    const more = { ...dedupeOf(given), writes, args: [...args, ...encode(JOB, given)] };
    return calls.run(ADD, given, name, undefined, payload, more);
  }

  /**
   * Adds jobs atomically.
   * @param {import('../../index.js').NewJob<unknown>[]} jobs
   * @param {import('../../index.js').AddManyOptions} [options]
   */
  async addMany(jobs, options) {
    const { calls, name, codec } = this.#target;
    if (!Array.isArray(jobs)) throw check.wrong('jobs', 'an array of { data }', jobs);
    const given = check.options(options, ADD_MANY_OPTIONS);
    const dedupe = dedupeOf(given);
    const logs = [];
    const writes = [];
    const args = [...this.#target.args];
    for (const [index, job] of jobs.entries()) {
      const field = `jobs[${index}]`;
      if (typeof job !== 'object' || job === null) throw check.wrong(field, '{ data }', job);
      check.options(job, JOB_FIELDS, field);
      logs.push('', codec.encode(`${field}.data`, job.data));
      writes.push(deliveryOf(job));
      for (const [arg, value] of encode(JOB, job, `${field}.`)) args.push([arg, value, index]);
    }
    // The library reads an empty list as one job with an empty payload.
    if (jobs.length === 0) return { ids: [], duplicate: false };
    const more = { ...dedupe, logs, writes: flattenWrites(writes), args };
    return calls.run(ADD_MANY, given, name, undefined, undefined, more);
  }

  /**
   * Runs a handler on the queue's jobs.
   * @param {unknown} handler
   * @param {import('../../index.js').WorkerOptions<any>} [options]
   */
  work(handler, options) {
    return work(this.#target, handler, options);
  }

  /**
   * Returns undefined if the job is unknown, removed or no longer kept.
   * @param {string} id
   * @param {CallOptions} [options]
   */
  async get(id, options) {
    const { items } = await this.#target.run(GET, options, idOf(id));
    return items[0] && toJobInfo(items[0], this.#target.codec);
  }

  /** @param {import('../../index.js').JobFilter} [options] */
  jobs(options) {
    return this.#target.list(JOBS, options, toJobInfo);
  }

  /** @param {CallOptions} [options] */
  keys(options) {
    return this.#target.list(KEYS, options, toKeyStatus);
  }

  /**
   * Makes a delayed or retrying job due now, or restarts a dead job.
   * @param {string} id
   * @param {CallOptions} [options]
   */
  async retry(id, options) {
    return this.#target.run(RETRY, options, idOf(id));
  }

  /** @param {CallOptions} [options] */
  async retryDead(options) {
    return this.#target.run(RETRY_DEAD, options);
  }

  /**
   * @param {string} id
   * @param {CallOptions} [options]
   */
  async remove(id, options) {
    return this.#target.run(REMOVE, options, idOf(id));
  }

  /** Changes the given options. @param {import('../../index.js').QueueSettings} options */
  async configure(options) {
    await this.#target.run(CONFIGURE, options);
  }

  /** @param {CallOptions} [options] */
  async status(options) {
    return this.#target.run(STATUS, options);
  }

  /** @param {CallOptions} [options] */
  async pause(options) {
    await this.#target.run(PAUSE, options);
  }

  /** @param {CallOptions} [options] */
  async resume(options) {
    await this.#target.run(RESUME, options);
  }

  /** @param {CallOptions} [options] */
  async clear(options) {
    await this.#target.run(CLEAR, options);
  }

  /** @param {CallOptions} [options] */
  async waitUntilDone(options) {
    await this.#target.run(WAIT, options);
  }

  /** @param {CallOptions} [options] */
  async destroy(options) {
    return this.#target.run(DESTROY, options);
  }

  /**
   * @param {string} key
   * @param {unknown} [surplus]
   */
  key(key, surplus) {
    if (surplus?.constructor === Object)
      throw check.invalid('options: `key` takes none; pass them to its `configure`');
    return new QueueKey(this.#target, check.text('key', key));
  }

  /**
   * Creates or replaces a schedule.
   * @param {string} name
   * @param {import('../../index.js').ScheduleRule} rule
   * @param {unknown} data
   * @param {import('../../index.js').ScheduleOptions} [options]
   */
  async schedule(name, rule, data, options) {
    const [key, args] = [check.text('name', name), encodeRule('rule', rule)];
    const payload = this.#target.codec.encode('data', data);
    await this.#target.run(SCHEDULE_SET, options, key, payload, args);
  }

  /**
   * @param {string} name
   * @param {CallOptions} [options]
   */
  async unschedule(name, options) {
    return this.#target.run(UNSCHEDULE, options, check.text('name', name));
  }

  /** @param {CallOptions} [options] */
  async schedules(options) {
    return this.#target.list(SCHEDULES, options, toScheduleStatus).toArray();
  }
}

/** One key of a queue. Its settings stay until `reset`. */
class QueueKey {
  #target;

  /**
   * @param {Target} target
   * @param {string} key
   */
  constructor(target, key) {
    this.#target = target;
    this.key = key;
  }

  /** @param {import('../../index.js').KeySettings & CallOptions} options */
  async configure(options) {
    await this.#target.run(KEY_CONFIGURE, options, this.key);
  }

  /** @param {CallOptions} [options] */
  async pause(options) {
    await this.#target.run(KEY_PAUSE, options, this.key);
  }

  /** @param {CallOptions} [options] */
  async resume(options) {
    await this.#target.run(KEY_RESUME, options, this.key);
  }

  /** @param {CallOptions} [options] */
  async reset(options) {
    await this.#target.run(KEY_RESET, options, this.key);
  }
}

/** The queue that a handle names, and the calls on it. */
class Target {
  /**
   * @param {Calls} calls
   * @param {string} name
   * @param {import('../../index.js').QueueHandleOptions<any> | undefined} options
   */
  constructor(calls, name, options) {
    const { proc, codec } = check.options(options, ['proc', 'codec']);
    this.calls = calls;
    this.name = check.name('name', name, proc === undefined ? NAME_BYTES_MAX : undefined);
    this.codec = codecOf(codec);
    /** The arguments of every call. @type {Arg[]} */
    this.args = proc === undefined ? [] : [[constants.RING_ARG_PROC, check.name('proc', proc)]];
  }

  /**
   * @param {ReturnType<typeof operationOf>} operation
   * @param {CallOptions | undefined} options
   * @param {string | Uint8Array} [key]
   * @param {string | Uint8Array} [value]
   * @param {Arg[]} [further]
   */
  run(operation, options, key, value, further = []) {
    const given = check.options(options, operation.options);
    const args = [...this.args, ...encode(operation.table, given), ...further];
    return this.calls.run(operation, given, this.name, key, value, { args });
  }

  /**
   * Returns an iterator that reads the next page once the previous one is consumed.
   * @template T
   * @param {ReturnType<typeof operationOf>} operation
   * @param {CallOptions | undefined} options
   * @param {(item: import('./items.js').Item, codec: import('./codec.js').Codec) => T} convert
   */
  list(operation, options, convert) {
    const given = { ...check.options(options, operation.options) };
    const items = (async function* (target) {
      let page;
      do {
        page = await target.run(operation, given, page?.cursor);
        for (const item of page.items) yield convert(item, target.codec);
      } while (page.cursor.length > 0);
    })(this);
    const toArray = async () => {
      const all = [];
      for await (const item of items) all.push(item);
      return all;
    };
    return Object.assign(items, { toArray });
  }
}

/**
 * @param {Calls} calls
 * @param {CallOptions | undefined} options
 */
async function queues(calls, options) {
  return calls.run(QUEUES, check.callOptions(options));
}

/** @param {unknown} id */
function idOf(id) {
  if (typeof id === 'string') return id;
  throw check.wrong('id', 'a string, such as the `.id` of a job or of the result of `add`', id);
}

exports.Queue = Queue;
exports.QueueKey = QueueKey;
exports.Target = Target;
exports.queues = queues;
