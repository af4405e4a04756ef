// @ts-check
'use strict';
// Queues of jobs.

const { constants } = require('../addon.js');
const check = require('../check.js');
const { idsOf } = require('../log.js');
const { dedupeOf } = require('../writes.js');
const { FAMILY_OPTIONS, encodeFamily, encodeJobs } = require('./additions.js');
const { encodeRef, flattenJobs } = require('./additions.js');
const { codecOf } = require('./codec.js');
const { readPage, readStatus } = require('./items.js');
const { toChild, toJobInfo, toKeyStatus, toScheduleStatus } = require('./items.js');
const { FILTER, KEY, QUEUE, SCHEDULE, encode, encodeRule } = require('./options.js');
const { work } = require('./work.js');

/** @typedef {import('../args.js').Arg} Arg */
/** @typedef {import('../calls.js').Calls} Calls */
/** @typedef {import('../calls.js').CallOptions} CallOptions */
/** @typedef {import('../calls.js').Operation} Operation */
/** @typedef {import('../record.js').Record} Record */
/** @typedef {import('../../index.js').JobOptions} JobOptions */
/** @typedef {import('../../index.js').AddOptions} AddOptions */
/** @typedef {import('../../index.js').JobTarget} JobTarget */

const nothing = () => undefined;
const isTrue = (/** @type {Record} */ record) => record.a === 1;

/** The default name of a queue's proc, `queue:NAME`, must fit in 255 bytes. */
const NAME_BYTES_MAX = 249;
const CALL_OPTIONS = ['timeout', 'signal'];
const ADD_MANY_OPTIONS = ['dedupe', 'dedupeWindow', ...CALL_OPTIONS];
const ADD_OPTIONS = [...FAMILY_OPTIONS, ...ADD_MANY_OPTIONS];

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
const JOB_WAIT = operationOf(constants.RING_OP_JOB_WAIT, readPage);
const CHILDREN = operationOf(constants.RING_OP_JOB_CHILDREN, readPage);
const CANCEL = operationOf(constants.RING_OP_JOB_CANCEL, isTrue);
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
   * Encodes a job and its children for a transaction.
   * @param {Queue} queue
   * @param {unknown} data
   * @param {JobOptions | undefined} options
   */
  static toSteps(queue, data, options) {
    const { codec, args } = queue.#target;
    const jobs = encodeFamily(codec, data, check.options(options, FAMILY_OPTIONS));
    for (const job of jobs) job.args.push(...args);
    return jobs;
  }

  /**
   * The target of a queue's handle or name.
   * @param {Calls} calls
   * @param {string} field
   * @param {unknown} queue
   */
  static targetOf(calls, field, queue) {
    if (queue instanceof Queue) return queue.#target;
    if (typeof queue !== 'string') throw check.wrong(field, 'a queue or its name', queue);
    return new Target(calls, check.name(field, queue, NAME_BYTES_MAX), undefined);
  }

  /**
   * Adds a job. One node's additions to a queue are applied in call order.
   * @param {unknown} data
   * @param {AddOptions} [options]
   */
  async add(data, options) {
    const { calls, name, codec, args } = this.#target;
    const isPlain = options === undefined && args.length === 0;
    if (isPlain) return calls.run(ADD, undefined, name, undefined, codec.encode('data', data));
    const given = check.options(options, ADD_OPTIONS);
    const more = { ...dedupeOf(given), ...flattenJobs(encodeFamily(codec, data, given), args) };
    return calls.run(ADD, given, name, undefined, undefined, more);
  }

  /**
   * Adds jobs atomically.
   * @param {import('../../index.js').NewJob<unknown>[]} jobs
   * @param {import('../../index.js').AddManyOptions} [options]
   */
  async addMany(jobs, options) {
    const { calls, name, codec, args } = this.#target;
    const given = check.options(options, ADD_MANY_OPTIONS);
    const more = { ...dedupeOf(given), ...flattenJobs(encodeJobs(codec, 'jobs', jobs), args) };
    // The library reads an empty list as one job with an empty payload.
    if (jobs.length === 0) return { ids: [], duplicate: false };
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
   * @param {JobTarget} id
   * @param {CallOptions} [options]
   */
  async get(id, options) {
    const { items } = await this.#target.runOn(jobOf(id), GET, options);
    return items[0] && toJobInfo(items[0], this.#target.codec);
  }

  /**
   * As `get`, once the job is completed or dead.
   * @param {JobTarget} id
   * @param {CallOptions} [options]
   */
  async wait(id, options) {
    const { items } = await this.#target.runOn(jobOf(id), JOB_WAIT, options);
    return items[0] && toJobInfo(items[0], this.#target.codec);
  }

  /**
   * If the result is true, the job never completes.
   * @param {JobTarget} id
   * @param {CallOptions} [options]
   */
  async cancel(id, options) {
    return this.#target.runOn(jobOf(id), CANCEL, options);
  }

  /**
   * @param {JobTarget} id
   * @param {CallOptions} [options]
   */
  children(id, options) {
    return this.#target.list(CHILDREN, options, toChild, jobOf(id));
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
   * @param {JobTarget} id
   * @param {CallOptions} [options]
   */
  async retry(id, options) {
    return this.#target.runOn(jobOf(id), RETRY, options);
  }

  /** @param {CallOptions} [options] */
  async retryDead(options) {
    return this.#target.run(RETRY_DEAD, options);
  }

  /**
   * @param {JobTarget} id
   * @param {CallOptions} [options]
   */
  async remove(id, options) {
    return this.#target.runOn(jobOf(id), REMOVE, options);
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
   * @param {unknown[]} surplus
   */
  key(key, ...surplus) {
    if (surplus[0]?.constructor === Object)
      throw check.invalid('options: `key` takes none; pass them to its `configure`');
    check.noSurplus('queue.key', surplus);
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
    this.proc = proc;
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
   * @param {ReturnType<typeof jobOf>} job
   * @param {ReturnType<typeof operationOf>} operation
   * @param {CallOptions | undefined} options
   * @param {Uint8Array} [cursor]
   */
  runOn(job, operation, options, cursor) {
    return this.run(operation, options, job.id, cursor, job.args);
  }

  /**
   * Returns an iterator that reads the next page once the previous one is consumed.
   * @template T
   * @param {ReturnType<typeof operationOf>} operation
   * @param {CallOptions | undefined} options
   * @param {(item: import('./items.js').Item, codec: import('./codec.js').Codec) => T} convert
   * @param {ReturnType<typeof jobOf>} [job] the job to which the list belongs
   */
  list(operation, options, convert, job) {
    const given = { ...check.options(options, operation.options) };
    const items = (async function* (target) {
      let page;
      do {
        if (job) page = await target.runOn(job, operation, given, page?.cursor);
        else page = await target.run(operation, given, page?.cursor);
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

/**
 * Encodes an id or a ref. A whole job is refused, because its ref may name a later job by now.
 * @param {unknown} id
 * @returns {{ id?: string, args?: Arg[] }}
 */
function jobOf(id) {
  if (typeof id === 'string') return { id };
  if (typeof id !== 'object' || id === null || !('ref' in id) || 'id' in id)
    throw check.wrong('id', 'the `.id` of a job or of the result of `add`, or { ref }', id);
  return { args: [encodeRef(check.options(id, ['ref'], 'id').ref)] };
}

exports.Queue = Queue;
exports.QueueKey = QueueKey;
exports.Target = Target;
exports.queues = queues;
