// @ts-check
'use strict';
// Procs, and the calls that claim their records.

const { constants } = require('./addon.js');
const check = require('./check.js');
const { Claim } = require('./claim.js');
const { describe } = require('./describe.js');
const { RingError, cancelled } = require('./error.js');
const { toCamel } = require('./json.js');
const { BACKGROUND } = require('./origin.js');
const { CHANGEABLE, OFFSET, flattenProc, merge } = require('./rules.js');
const { warnOnce } = require('./warn.js');

const { RING_OK, RING_NOT_FOUND, RING_OP_CLAIM, RING_SKIP_DISABLED, RING_WITH_HEADERS } = constants;

/** @typedef {import('./calls.js').Calls} Calls */
/** @typedef {import('./calls.js').CallOptions} CallOptions */
/** @typedef {import('./record.js').Record} Record */
/** @typedef {import('../index.js').ClaimOptions} ClaimOptions */
/** @typedef {import('../index.js').ProcOptions} ProcOptions */

const nothing = () => undefined;

const CREATE = { op: constants.RING_OP_PROC_CREATE, flags: 0, read: nothing };
const UPDATE = { op: constants.RING_OP_PROC_UPDATE, flags: 0, read: nothing };
const APPLY = { op: constants.RING_OP_PROC_APPLY, flags: 0, read: nothing };
const SEEK = { op: constants.RING_OP_PROC_SEEK, flags: 0, read: nothing };
const INSPECT = { op: constants.RING_OP_PROC_INSPECT, flags: 0, read: infoOf };
const DISABLE = { op: constants.RING_OP_PROC_DISABLE, flags: 0, read: nothing };
const RESUME = { op: constants.RING_OP_PROC_RESUME, flags: 0, read: nothing };
const DESTROY = { op: constants.RING_OP_PROC_DESTROY, flags: 0, read: nothing };
const PROCS = { op: constants.RING_OP_PROCS, flags: 0, read: infoOf };
const WAIT = { op: constants.RING_OP_WAIT_FOR_PROCS, flags: 0, read: nothing };

/** The duration of a long poll for records, in milliseconds. */
const LONG_WAIT = 30_000;
const QUEUE_FIELDS = 'shared backoff pending retries oldest oldestAt oldestAge lastError'
  .split(' ');

/** A durable, named consumer of a topic. It delivers each record to one holder at a time. */
class Proc {
  #calls;
  #fields;
  /**
   * The options given to this handle. Undefined if the proc must already exist.
   * @type {ProcOptions | undefined}
   */
  #given;
  /** Whether the stored proc may still lack some of the given options. */
  #isPending;

  /**
   * @param {Calls} calls
   * @param {string} topic
   * @param {string} name
   * @param {ProcOptions} [options] if omitted, the proc must exist
   */
  constructor(calls, topic, name, options) {
    this.#calls = calls;
    this.#fields = flattenProc(topic, check.name('name', name), options);
    this.#given = options && merge({}, options);
    this.#isPending = Object.values(this.#given ?? {}).some((value) => value !== undefined);
    this.topic = topic;
    this.name = name;
  }

  /**
   * Claims from any of several procs. A disabled proc counts as having no records.
   * @param {Calls} calls
   * @param {Proc[]} procs
   * @param {ClaimOptions} [options]
   */
  static async available(calls, procs, options) {
    if (!Array.isArray(procs) || !procs.every((proc) => proc instanceof Proc))
      throw check.wrong('procs', 'an array of Procs', procs);
    return Proc.#claim(calls, procs, RING_SKIP_DISABLED, options);
  }

  /**
   * Waits for the next claim from an existing proc, and retries after transient errors. Resolves
   * with undefined once the signal is aborted.
   * @param {Proc} proc
   * @param {number} count
   * @param {AbortSignal} signal
   * @returns {Promise<Claim | undefined>}
   */
  static async poll(proc, count, signal) {
    const calls = proc.#calls;
    const operation = claiming(calls, RING_SKIP_DISABLED);
    const options = { signal, [BACKGROUND]: true };
    /** @type {import('./calls.js').More} */
    const more = {
      procs: proc.#fields,
      limit: count,
      wait: LONG_WAIT,
      args: [[constants.RING_ARG_SKIP_TRANSIENT, true]],
    };
    while (!signal.aborted) {
      try {
        const claim = await calls.run(operation, options, undefined, undefined, undefined, more);
        if (claim && !signal.aborted) return claim;
        // The claim was already in the completion queue when the caller aborted.
        await claim?.giveBack().catch(nothing);
      } catch (error) {
        if (!signal.aborted) throw error;
      }
    }
    return undefined;
  }

  /**
   * Creates the proc now. An existing proc keeps its position; its other options are replaced.
   * @param {CallOptions} [options]
   */
  async create(options) {
    await this.#write(CREATE, this.#given, options);
    this.#isPending = false;
    // The only purpose of this read is to warn if the offset was ignored, so it may fail silently.
    if (this.#given?.offset) this.#warnOfOffset(await this.inspect(options).catch(nothing));
  }

  /**
   * Changes the given options of the stored proc, and keeps the others.
   * @param {import('../index.js').ProcUpdate} options
   */
  async update(options) {
    const { timeout, signal, ...rules } = check.callOptions(options, CHANGEABLE);
    if (Object.values(rules).every((value) => value === undefined))
      throw check.invalid(`update: set at least one of ${CHANGEABLE.join(', ')}`);
    await this.#write(UPDATE, rules, { timeout, signal });
    // Also update this handle's options. Otherwise a later claim or `create` would restore the old
    // options.
    this.#given &&= merge(this.#given, rules);
    this.#fields = flattenProc(this.topic, this.name, this.#given);
  }

  /**
   * Moves the proc to an offset. This ends its open claims and drops its retries.
   * @param {string} offset
   * @param {CallOptions} [options]
   */
  async seek(offset, options) {
    check.callOptions(options);
    if (check.text('offset', offset) === '' || !OFFSET.test(offset))
      throw check.wrong('offset', '>, $>, MS-SEQ, MS or :SEQ', offset);
    await this.#calls.run(SEEK, options, this.topic, this.name, offset);
  }

  /**
   * Claims the next records, or returns undefined if none arrive in time.
   * @param {ClaimOptions} [options]
   */
  claim(options) {
    return Proc.#claim(this.#calls, [this], 0, options);
  }

  /** @param {CallOptions} [options] */
  inspect(options) {
    return this.#calls.run(INSPECT, options, this.topic, this.name);
  }

  /** @param {CallOptions} [options] */
  disable(options) {
    return this.#calls.run(DISABLE, options, this.topic, this.name);
  }

  /** @param {CallOptions} [options] */
  resume(options) {
    return this.#calls.run(RESUME, options, this.topic, this.name);
  }

  /** @param {CallOptions} [options] */
  destroy(options) {
    return this.#calls.run(DESTROY, options, this.topic, this.name);
  }

  /**
   * @param {Calls} calls
   * @param {Proc[]} all
   * @param {number} flags
   * @param {ClaimOptions | undefined} options
   * @returns {Promise<Claim | undefined>}
   */
  static async #claim(calls, all, flags, options) {
    const known = ['count', 'wait', 'timeout', 'signal'];
    const { count = 1, wait = 0, ...rest } = check.options(options, known);
    const procs = all.flatMap((proc) => proc.#fields);
    const more = { procs, limit: check.positive('count', count), wait: check.time('wait', wait) };
    const pending = all.filter((proc) => proc.#isPending);
    const call = () => describe(RING_OP_CLAIM, undefined, undefined, more);
    if (pending.length > 0) {
      await Promise.all(pending.map((proc) => proc.#apply(rest)));
      // The node began to close during the wait. Cancel this call like any pending claim call.
      if (calls.isClosing) throw new RingError(constants.RING_CANCELLED, undefined, call());
    }
    const operation = claiming(calls, flags);
    const claimed = await calls.run(operation, rest, undefined, undefined, undefined, more);
    if (!rest.signal?.aborted) return claimed;
    // The claim was already in the completion queue when the caller aborted.
    await claimed?.giveBack().catch(nothing);
    throw cancelled(call(), rest.signal);
  }

  /**
   * Creates the proc, or applies this handle's options and leaves its other options unchanged.
   * @param {CallOptions | undefined} options
   */
  async #apply(options) {
    await this.#write(APPLY, this.#given, options);
    this.#isPending = false;
  }

  /** @param {import('../index.js').ProcInfo | undefined} stored */
  #warnOfOffset(stored) {
    const offset = this.#given?.offset;
    if (stored && offset && offset !== stored.offset)
      warnOnce(
        `proc "${this.name}": offset "${offset}" is ignored, because the proc exists with offset ` +
          `"${stored.offset}" and keeps its position; destroy it to start elsewhere`,
      );
  }

  /**
   * @param {import('./calls.js').Operation} operation
   * @param {ProcOptions | undefined} rules
   * @param {CallOptions | undefined} options
   */
  #write(operation, rules, options) {
    const procs = flattenProc(this.topic, this.name, rules);
    return this.#calls.run(operation, options, undefined, undefined, undefined, { procs });
  }
}

/**
 * Parses the status of one proc, or a list of statuses.
 * @param {Record} record
 */
function infoOf(record) {
  const parsed = toCamel(record.text());
  for (const info of [parsed].flat()) {
    if (info.oldestAt !== undefined) info.oldestAge = Math.max(0, Date.now() - info.oldestAt);
    // Make the queue fields of a serial proc non-enumerable, so that existing programs can still
    // compare its status with `deepEqual`.
    for (const name of info.shared ? [] : QUEUE_FIELDS)
      if (name in info) Object.defineProperty(info, name, { enumerable: false });
  }
  return parsed;
}

/**
 * @param {Calls} calls
 * @param {number} flags
 * @returns {import('./calls.js').Operation}
 */
function claiming(calls, flags) {
  return {
    op: RING_OP_CLAIM,
    flags: (flags | RING_WITH_HEADERS) << 16,
    answer: RING_NOT_FOUND,
    read: (record) => (record.status === RING_OK ? new Claim(calls, record) : undefined),
  };
}

/**
 * @param {Calls} calls
 * @param {string} name
 * @param {CallOptions | undefined} options
 */
async function findProc(calls, name, options) {
  const { topic } = await calls.run(INSPECT, options, undefined, check.name('name', name));
  return new Proc(calls, topic, name);
}

/**
 * @param {Calls} calls
 * @param {string | string[]} names
 * @param {CallOptions | undefined} options
 */
async function waitForProcs(calls, names, options) {
  const procs = [names].flat().flatMap((name) => flattenProc('', check.name('names', name)));
  await calls.run(WAIT, options, undefined, undefined, undefined, { procs });
}

exports.PROCS = PROCS;
exports.Proc = Proc;
exports.findProc = findProc;
exports.waitForProcs = waitForProcs;
