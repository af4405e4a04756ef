// @ts-check
'use strict';
// Processors: handlers that claim records automatically.

const { constants } = require('./addon.js');
const check = require('./check.js');
const { Claim } = require('./claim.js');
const { withRecords } = require('./log.js');
const { SHARED_CONCURRENCY_MAX, Loop, loopArgs, toFailure } = require('./loop.js');
const { Proc } = require('./proc.js');
const { PROC_OPTIONS, flattenProc } = require('./rules.js');
const { Run } = require('./run.js');
const { runnersOf } = require('./runner.js');

const { RING_OP_WORK, RING_ARG_FROM, RING_ARG_TO } = constants;

/** @typedef {import('./calls.js').Calls} Calls */

const OPTIONS = [
  ...['from', 'to', 'count', 'concurrency', 'maxRunTime', 'restartAfter', 'onError'],
  ...PROC_OPTIONS,
];

class Processor extends Loop {
  /** @type {Proc[]} */
  procs = [];
}

/** A run on the records of one claim. */
class BatchRun extends Run {
  /**
   * @param {bigint} id
   * @param {Claim} claim
   */
  constructor(id, claim) {
    super(id);
    this.subject = claim;
  }

  get label() {
    return `proc "${this.subject.proc}"`;
  }

  toArgument() {
    const { logs, topic, token, reclaims } = this.subject;
    const run = this;
    return withRecords({
      logs: [...logs],
      topic,
      token,
      reclaims,
      get signal() {
        return run.signal;
      },
      set signal(value) {
        const property = { value, writable: true, enumerable: true, configurable: true };
        Object.defineProperty(this, 'signal', property);
      },
    });
  }

  toMessage() {
    const { logs, topic, token, reclaims } = this.subject;
    const plain = logs.map(({ ms, seq, body, rawHeaders }) => ({ ms, seq, body, rawHeaders }));
    return { batch: { logs: plain, topic, token, reclaims } };
  }
}

/**
 * Creates the procs of a processor, and starts it.
 * @param {Calls} calls
 * @param {string} name
 * @param {import('../index.js').ProcessorOptions} options
 * @param {unknown} handler
 */
async function processor(calls, name, options, handler) {
  const given = check.options(options, OPTIONS);
  const { from = [], to = [], count = 1, concurrency, maxRunTime, ...others } = given;
  const { restartAfter, onError, ...rules } = others;
  const [sources, outputs] = [topicsOf('from', from), topicsOf('to', to)];
  if (sources.length === 0) throw check.invalid('from: at least one input topic is required');
  const { shared = false } = rules;
  const procs = flattenProc(sources[0], check.name('name', name), { ...rules, shared });
  const args = loopArgs(handler, concurrency, maxRunTime);
  if (concurrency !== undefined)
    check.positive('concurrency', concurrency, shared ? SHARED_CONCURRENCY_MAX : undefined);
  for (const topic of sources.slice(1)) args.push([RING_ARG_FROM, topic]);
  for (const topic of outputs) args.push([RING_ARG_TO, topic]);
  const more = { procs, limit: check.positive('count', count), args };
  const warn = (/** @type {unknown} */ error, /** @type {Claim | undefined} */ claim) =>
    console.error('libring: processor %s:', claim ? `${name} at ${claim.logs[0].id}` : name, error);
  const report = check.callable('onError', onError ?? warn);
  const runners = runnersOf(handler, outputs.length > 0, restartAfter);
  const made = new Processor(calls, roleOf(calls), runners, report);
  await Loop.start(made, undefined, more, (record) => {
    /** @type {string[]} */
    const names = JSON.parse(record.text());
    made.procs = names.map((proc, at) => new Proc(calls, sources[at], proc));
  });
  return made;
}

/**
 * @param {Calls} calls
 * @returns {import('./loop.js').Role}
 */
function roleOf(calls) {
  return {
    op: RING_OP_WORK,
    call: 'node.processor',
    toRun: (record) => new BatchRun(record.id, new Claim(calls, record)),
    toFailure,
  };
}

/**
 * Validates topic names, so that an error can name its option.
 * @param {string} field
 * @param {string | string[]} topics
 */
function topicsOf(field, topics) {
  return [topics].flat().map((topic, place, all) => {
    if (all.indexOf(topic) < place) throw check.invalid(`${field}: ${topic} is listed twice`);
    if (/^(\{[^}]+\})?[\w.:-]+$/.test(check.name(field, topic))) return topic;
    throw check.wrong(field, 'a name of letters, digits, _, -, . and :', topic);
  });
}

exports.processor = processor;
