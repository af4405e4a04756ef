// @ts-check
'use strict';
// What the jobs of workers and taken jobs share: their fields, their reports and their failures.

const addon = require('../addon.js');
const { toNanos } = require('../args.js');
const { RingError } = require('../error.js');
const { toFailure } = require('../loop.js');
const { textOf, verdictOf } = require('../thrown.js');
const { traceOf } = require('../trace.js');
const { ActiveJob } = require('./active.js');

const { RING_ARG_ERROR, RING_ARG_PERMANENT, RING_ARG_POSTPONE } = addon.constants;
const { RING_ARG_DISK_FULL, RING_ARG_ERROR_TYPE, RING_ARG_STACK } = addon.constants;
const { RING_OK, RING_CLOSED } = addon.constants;

/** @typedef {import('../args.js').Arg} Arg */

/** One attempt of a job. */
class Attempt extends ActiveJob {
  /**
   * @param {import('./active.js').Reporter} reporter
   * @param {import('./items.js').Item} item
   * @param {string} token
   */
  constructor(reporter, item, token) {
    super(reporter);
    this.id = item.id;
    /** @type {unknown} */
    this.data = undefined;
    this.key = item.key;
    this.priority = item.priority;
    this.attempt = item.attempts + 1;
    this.wasDelivered = item.wasDelivered;
    this.lastError = item.lastError;
    this.schedule = item.schedule;
    this.scheduledAt = item.scheduledAt;
    this.headers = item.headers;
    this.token = token;
    if (item.relations) Object.assign(this, item.relations);
  }
}

/**
 * Passes the progress or the result of a run to the library, and throws if it is refused.
 * @param {import('../calls.js').Calls} calls
 * @param {{ id: bigint, label: string }} run
 * @param {import('./active.js').Kind} kind
 * @param {string} json
 */
function report(calls, run, kind, json) {
  const outcome = addon.report(calls.queue, run.id, json, kind === 'result');
  if (outcome === RING_OK) return;
  const [status, text] = typeof outcome === 'number' ? [outcome] : outcome;
  // A timer may still set progress after the node has closed.
  if (kind === 'progress' && status === RING_CLOSED) return;
  throw new RingError(status, text, run.label);
}

/**
 * @param {unknown} error
 * @returns {Arg[] | undefined}
 */
function toPostponement(error) {
  const { postponeBy, isDiskFull } = verdictOf(error);
  if (isDiskFull) return [[RING_ARG_DISK_FULL, true]];
  const isValid = typeof postponeBy === 'number' && postponeBy >= 0;
  return isValid ? [[RING_ARG_POSTPONE, toNanos(postponeBy)]] : undefined;
}

/**
 * @param {unknown} error
 * @returns {Arg[]}
 */
function toJobFailure(error) {
  const { type, stack } = traceOf(error);
  /** @type {Arg[]} */
  const details = [
    [RING_ARG_ERROR_TYPE, type],
    [RING_ARG_STACK, stack],
  ];
  if (!verdictOf(error).isPermanent) return [...toFailure(error), ...details];
  return [[RING_ARG_ERROR, textOf(error)], [RING_ARG_PERMANENT, true], ...details];
}

exports.Attempt = Attempt;
exports.report = report;
exports.toJobFailure = toJobFailure;
exports.toPostponement = toPostponement;
