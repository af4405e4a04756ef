// @ts-check
'use strict';
// Procs and their claims.

const { constants } = require('./addon.js');
const check = require('./check.js');
const { RingError } = require('./error.js');
const { toCamel } = require('./json.js');
const { Log, flattenLogs, idsOf } = require('./log.js');
const { readId } = require('./message.js');

const { RING_OK, RING_CANCELLED, RING_NOT_FOUND, RING_OP_CLAIM, RING_SKIP_DISABLED } = constants;
const { RING_PROC_EXISTING, RING_PROC_CONTINUE } = constants;

/** @typedef {import('./calls.js').Calls} Calls */
/** @typedef {import('./calls.js').CallOptions} CallOptions */
/** @typedef {import('./record.js').Record} Record */
/** @typedef {import('../index.js').ClaimOptions} ClaimOptions */
/** @typedef {import('../index.js').ProcOptions} ProcOptions */

const nothing = () => undefined;
const infoOf = (/** @type {Record} */ record) => toCamel(record.text());

const ACK = { op: constants.RING_OP_ACK, flags: 0, read: idsOf };
const RECLAIM = { op: constants.RING_OP_RECLAIM, flags: 0, read: nothing };
const GIVE_BACK = { op: constants.RING_OP_GIVE_BACK, flags: 0, read: nothing };
const CREATE = { op: constants.RING_OP_PROC_CREATE, flags: 0, read: nothing };
const INSPECT = { op: constants.RING_OP_PROC_INSPECT, flags: 0, read: infoOf };
const DISABLE = { op: constants.RING_OP_PROC_DISABLE, flags: 0, read: nothing };
const RESUME = { op: constants.RING_OP_PROC_RESUME, flags: 0, read: nothing };
const DESTROY = { op: constants.RING_OP_PROC_DESTROY, flags: 0, read: nothing };
const PROCS = { op: constants.RING_OP_PROCS, flags: 0, read: infoOf };
const WAIT = { op: constants.RING_OP_WAIT_FOR_PROCS, flags: 0, read: nothing };

const PROC_OPTIONS = ['offset', 'maxReclaims', 'reclaimTimeout', 'onMaxReclaims', 'deadLetter'];
/** Codes of errors that come of an outage or of load. */
const PASSING = ['RING_AGAIN', 'RING_TIMEOUT', 'RING_OUTCOME_UNKNOWN', 'RING_LOCKED'];
/** Bytes of a number in a claim. */
const WORD = 8;
const WITHOUT_END = (1n << 64n) - 1n;

/** A named reader of a topic. It hands out the next logs to one holder at a time. */
class Proc {
  #calls;
  #fields;

  /**
   * @param {Calls} calls
   * @param {string} topic
   * @param {string} name
   * @param {ProcOptions} [options] without them it must exist
   */
  constructor(calls, topic, name, options) {
    this.#calls = calls;
    this.#fields = flattenProc(topic, check.name('name', name), options);
    this.topic = topic;
    this.name = name;
  }

  /**
   * Claims from any of some procs. A disabled one counts as one without logs.
   * @param {Calls} calls
   * @param {Proc[]} procs
   * @param {ClaimOptions} [options]
   */
  static async available(calls, procs, options) {
    if (!Array.isArray(procs) || !procs.every((proc) => proc instanceof Proc))
      throw check.wrong('procs', 'an array of Procs', procs);
    const fields = procs.flatMap((proc) => proc.#fields);
    return claim(calls, fields, RING_SKIP_DISABLED, options);
  }

  /**
   * Makes it now. One that exists keeps its place, and takes the other options.
   * @param {CallOptions} [options]
   */
  async create(options) {
    const more = { procs: this.#fields };
    await this.#calls.run(CREATE, options, undefined, undefined, undefined, more);
  }

  /** Claims the next logs; undefined: there were none in time. @param {ClaimOptions} [options] */
  claim(options) {
    return claim(this.#calls, this.#fields, 0, options);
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
}

/** Logs that the caller alone holds, until it acks or reclaims them, or their time is over. */
class Claim {
  #calls;
  #until;

  /**
   * @param {Calls} calls
   * @param {Record} record as ring_logs() of ring.h reads it
   */
  constructor(calls, record) {
    const data = record.bytes();
    const word = (/** @type {number} */ at) => Number(readId(data, at));
    this.#calls = calls;
    this.#until = record.bId === WITHOUT_END ? Infinity : performance.now() + record.b / 1e6;
    this.token = data.toString('utf8', WORD, WORD + word(0));
    const [, proc, topic] = /** @type {string[]} */ (/^\d+\.\d+\.(.*?)@(.*)/s.exec(this.token));
    this.proc = proc;
    this.topic = topic;
    this.reclaims = record.a;
    /** @type {Log[]} */
    this.logs = [];
    for (let at = WORD + word(0); at < data.length;) {
      const end = at + 3 * WORD + word(at + 2 * WORD);
      this.logs.push(new Log(word(at), word(at + WORD), data.subarray(at + 3 * WORD, end)));
      at = end;
    }
  }

  /** Milliseconds for which it lasts at least. */
  get left() {
    return Math.max(0, this.#until - performance.now());
  }

  /** @param {CallOptions} [options] */
  async ack(options) {
    await this.ackCommit([], options);
  }

  /**
   * @param {unknown} logs
   * @param {CallOptions} [options]
   */
  ackCommit(logs, options) {
    return ackCommit(this.#calls, this.token, logs, options);
  }

  /** @param {CallOptions} [options] */
  reclaim(options) {
    return this.#calls.run(RECLAIM, options, undefined, this.token);
  }

  /** @param {CallOptions} [options] */
  giveBack(options) {
    return this.#calls.run(GIVE_BACK, options, undefined, this.token);
  }
}

/**
 * @param {Calls} calls
 * @param {(string | Uint8Array)[]} procs
 * @param {number} flags
 * @param {ClaimOptions | undefined} options
 * @returns {Promise<Claim | undefined>}
 */
async function claim(calls, procs, flags, options) {
  const known = ['count', 'wait', 'timeout', 'signal'];
  const { count = 1, wait = 0, ...rest } = check.options(options, known);
  const more = { procs, limit: check.positive('count', count), wait: check.time('wait', wait) };
  const read = (/** @type {Record} */ record) =>
    record.status === RING_OK ? new Claim(calls, record) : undefined;
  const operation = { op: RING_OP_CLAIM, flags: flags << 16, answer: RING_NOT_FOUND, read };
  const claimed = await calls.run(operation, rest, undefined, undefined, undefined, more);
  if (!rest.signal?.aborted) return claimed;
  // It was in the queue when its caller gave up.
  await claimed?.giveBack().catch(nothing);
  throw new RingError(RING_CANCELLED).causedBy(rest.signal);
}

/**
 * @param {Calls} calls
 * @param {string} token
 * @param {unknown} logs
 * @param {CallOptions | undefined} options
 * @returns {Promise<string[]>}
 */
async function ackCommit(calls, token, logs, options) {
  const more = { logs: flattenLogs(logs) };
  return calls.run(ACK, options, undefined, check.text('token', token), undefined, more);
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

/**
 * A proc as `read_procs` of src/op.c takes it.
 * @param {string} topic
 * @param {string} name
 * @param {ProcOptions} [options] without them it must exist
 */
function flattenProc(topic, name, options) {
  const given = check.options(options, PROC_OPTIONS);
  const { offset = '', maxReclaims, reclaimTimeout, onMaxReclaims, deadLetter } = given;
  if (![undefined, 'disable', 'continue'].includes(onMaxReclaims))
    throw check.wrong('onMaxReclaims', "'disable' or 'continue'", onMaxReclaims);
  if (onMaxReclaims && deadLetter !== undefined)
    throw check.invalid('deadLetter: it stands in place of `onMaxReclaims`');
  if (reclaimTimeout !== undefined) check.milliseconds('reclaimTimeout', reclaimTimeout);
  const numbers = Float64Array.of(
    (options ? 0 : RING_PROC_EXISTING) | (onMaxReclaims === 'continue' ? RING_PROC_CONTINUE : 0),
    maxReclaims === undefined ? 0 : check.positive('maxReclaims', maxReclaims),
    reclaimTimeout === Infinity ? -1 : (reclaimTimeout ?? 0),
  );
  const dead = deadLetter === undefined ? '' : check.name('deadLetter', deadLetter);
  return [Buffer.from(numbers.buffer), topic, name, check.text('offset', offset), dead];
}

/** Whether the same call may succeed later. @param {unknown} error */
function mayPass(error) {
  return error instanceof RingError && PASSING.includes(error.code);
}

exports.Claim = Claim;
exports.GIVE_BACK = GIVE_BACK;
exports.PROCS = PROCS;
exports.PROC_OPTIONS = PROC_OPTIONS;
exports.Proc = Proc;
exports.RECLAIM = RECLAIM;
exports.ackCommit = ackCommit;
exports.findProc = findProc;
exports.flattenProc = flattenProc;
exports.mayPass = mayPass;
exports.waitForProcs = waitForProcs;
