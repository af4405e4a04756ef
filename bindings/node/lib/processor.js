// @ts-check
'use strict';
// Processors: handlers that claim (reserve) records automatically. Their output is committed
// atomically with the ack of their input. A processor reads each source topic through a *proc*
// (durable consumer). A *run* is one call of the handler. A *shared* processor handles many records
// of a topic at once, in any order.

const { setMaxListeners } = require('node:events');
const { setTimeout: sleep } = require('node:timers/promises');
const { constants } = require('./addon.js');
const check = require('./check.js');
const { Claim } = require('./claim.js');
const { failAs } = require('./describe.js');
const { safely } = require('./dispatch.js');
const { RingError } = require('./error.js');
const { BACKGROUND } = require('./origin.js');
const { PROCS, Proc, findProc, mayPass } = require('./proc.js');
const { PROC_OPTIONS } = require('./rules.js');
const { Run, Runs } = require('./run.js');
const { runnerOf } = require('./runner.js');
const { warnOnce } = require('./warn.js');

/** @typedef {import('./calls.js').Calls} Calls */
/** @typedef {import('./runner.js').Runner} Runner */
/**
 * @typedef {object} Work
 * @property {string[]} to
 * @property {number} count
 * @property {boolean} isShared
 * @property {number | undefined} maxRunTime if undefined, claims are not extended
 * @property {Map<string, number>} timeouts each source's `reclaimTimeout`, if claims are extended
 * @property {(error: any, claim?: any) => void} onError
 */

/** The first and the maximum exponential backoff after a failure, in milliseconds. */
const [PAUSE_FIRST, PAUSE_MAX] = [20, 2560];
/** The defaults of `concurrency` and `maxRunTime` for a shared processor. */
const [SHARED_CONCURRENCY, SHARED_RUN_TIME] = [16, 3_600_000];
const SHARED_CONCURRENCY_MAX = 4096;
/** A shared processor prefetches claims while its runs are shorter than this, in milliseconds. */
const AHEAD_RUN_TIME = 50;
/** The longest delay of a retry: 10 years. */
const DELAY_MAX = 3650 * 24 * 3_600_000;
/** @type {{}} */
const ACK_OPTIONS = { [BACKGROUND]: true };
const OPTIONS = [
  ...['from', 'to', 'count', 'concurrency', 'maxRunTime', 'restartAfter', 'onError'],
  ...PROC_OPTIONS,
];

const nothing = () => undefined;

/** A handler running on this node. */
class Processor {
  #calls;
  #work;
  #stop = new AbortController();
  #runs = new Runs();
  /** The number of concurrent loops, each of which claims records and runs the handler. */
  #concurrency;
  /** Whether the last run took less than `AHEAD_RUN_TIME`. */
  #isQuick = false;
  /** @type {unknown} */
  #error = undefined;

  /**
   * @param {Calls} calls
   * @param {Work} work
   * @param {Proc[]} procs
   * @param {Runner[]} runners one for each loop
   */
  constructor(calls, work, procs, runners) {
    this.#calls = calls;
    this.#work = work;
    this.procs = procs;
    setMaxListeners(0, this.#stop.signal);
    calls.consumers.add(this.#onClose);
    this.#concurrency = runners.length;
    const servesAll = work.isShared || runners.length < procs.length;
    const loops = runners.map((runner, i) => this.#serve(servesAll ? procs : [procs[i]], runner));
    /** Resolves when the processor has stopped, with the error if one caused the stop. */
    this.ended = Promise.all(loops).then(() => {
      calls.consumers.delete(this.#onClose);
      this.#runs.close();
      return this.#error;
    });
  }

  /**
   * Stops claiming records and waits for running handlers and their acks. The procs remain.
   * @param {unknown[]} surplus
   */
  async stop(...surplus) {
    check.noOptions('processor.stop', surplus);
    this.#stop.abort();
    await this.ended;
  }

  [Symbol.asyncDispose]() {
    return this.stop();
  }

  #onClose = (/** @type {number} */ timeout) => {
    this.#stop.abort();
    for (const run of this.#runs.all) {
      run.claim.giveBack({ timeout }).catch(nothing);
      run.cancel(new Error('the node is closing'));
    }
  };

  /**
   * @param {Proc[]} procs
   * @param {Runner} runner
   */
  async #serve(procs, runner) {
    const signal = this.#stop.signal;
    const { count, isShared, maxRunTime, timeouts } = this.#work;
    const nextClaim = Proc.poller(this.#calls, procs, count, signal);
    /**
     * The pending ack or reclaim of this loop's previous claim.
     * @type {Promise<void> | undefined}
     */
    let ending;
    try {
      while (runner.isReady ? !signal.aborted : await this.#prepare(runner)) {
        const claim = await nextClaim(isShared && this.#isQuick ? this.#concurrency : 0);
        if (!claim || claim.left === 0 || signal.aborted) {
          await claim?.giveBack().catch(nothing);
          continue;
        }
        const run = new Run(this.#runs, claim, maxRunTime, timeouts.get(claim.topic) ?? 0);
        let bodies, failure;
        try {
          bodies = await runner.run(run);
        } catch (error) {
          failure = error;
        }
        this.#isQuick = performance.now() - run.begun < AHEAD_RUN_TIME;
        await ending;
        ending = bodies ? this.#ack(run, bodies) : this.#fail(run, failure);
        if (!isShared) await ending;
      }
    } catch (error) {
      this.#error ??= error;
      this.#stop.abort();
      this.#report(error);
    } finally {
      runner.close();
      await ending;
    }
  }

  /**
   * Starts the runner before claiming, so that a worker's startup does not use up the claim's time.
   * @param {Runner} runner
   * @returns {Promise<boolean>} false if the processor is stopping
   */
  async #prepare(runner) {
    const signal = this.#stop.signal;
    while (!signal.aborted) {
      try {
        await runner.start(signal);
        return true;
      } catch (error) {
        if (!signal.aborted) this.#report(error);
        await this.#pause(PAUSE_MAX);
      }
    }
    return false;
  }

  /**
   * Acks a run's claim, and commits its output.
   * @param {Run} run
   * @param {import('./runner.js').Bodies} bodies
   */
  async #ack(run, bodies) {
    const { to } = this.#work;
    const logs = to.flatMap((topic) => bodies.map((body) => ({ topic, body })));
    run.onAcking();
    try {
      let attempts = 0;
      const ids = await this.#insist(() => {
        attempts++;
        return run.claim.ackCommit(logs, ACK_OPTIONS);
      });
      // Warn only if the first attempt returned no ids. A retry also returns no ids if an earlier
      // attempt has committed the output.
      if (attempts === 1 && logs.length > 0 && ids.length === 0)
        warnOnce(
          `proc "${run.claim.proc}": the handler's output is discarded, because its claim was ` +
            'already acked; append the output in the transaction that acks',
        );
    } catch (error) {
      if (!mayPass(error)) return this.#fail(run, error);
      // The processor is stopping during an outage. The handler has succeeded, so this attempt must
      // not count as failed.
      this.#report(error, run.claim);
      await run.claim.giveBack().catch(nothing);
    }
    run.onEnded();
  }

  /**
   * @param {Run} run
   * @param {unknown} error
   */
  async #fail(run, error) {
    const { claim } = run;
    run.onFailing();
    this.#report(error, claim);
    const delay = retryDelayOf(error);
    // Keep the claim during the pause, so that other nodes do not immediately use up the record's
    // remaining attempts.
    if (delay === undefined && !Claim.hasBackoff(claim))
      await this.#pause(Math.min(PAUSE_FIRST * 2 ** claim.reclaims, PAUSE_MAX, claim.left));
    // `#insist` retries transient errors. Any other error means that the claim has ended or the
    // node has closed, so it is ignored.
    await this.#insist(() => claim.reclaim({ delay, error })).catch(nothing);
    run.onEnded();
  }

  /**
   * Repeats a call on a claim until it has a clear outcome, or the processor stops.
   * @template T
   * @param {() => Promise<T>} call
   */
  async #insist(call) {
    for (;;) {
      try {
        return await call();
      } catch (error) {
        if (!mayPass(error) || this.#stop.signal.aborted) throw error;
        await this.#pause(PAUSE_FIRST);
      }
    }
  }

  /** @param {number} time */
  #pause(time) {
    return sleep(time, undefined, { signal: this.#stop.signal }).catch(nothing);
  }

  /**
   * @param {unknown} error
   * @param {Claim} [claim]
   */
  #report(error, claim) {
    if (!this.#calls.isClosing) safely(() => this.#work.onError(error, claim));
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
  const sources = topicsOf('from', from);
  if (sources.length === 0) throw check.invalid('from: at least one input topic is required');
  check.name('name', name);
  const warn = (/** @type {unknown} */ error, /** @type {Claim | undefined} */ claim) =>
    console.error('libring: processor %s:', claim ? `${name} at ${claim.logs[0].id}` : name, error);
  const isShared = rules.shared !== undefined && check.flag('shared', rules.shared);
  if (maxRunTime !== undefined) check.milliseconds('maxRunTime', maxRunTime);
  /** @type {Work} */
  const work = {
    to: topicsOf('to', to),
    count: check.positive('count', count),
    isShared,
    maxRunTime: maxRunTime ?? (isShared ? SHARED_RUN_TIME : undefined),
    timeouts: new Map(),
    onError: check.callable('onError', onError ?? warn),
  };
  const length = isShared
    ? check.positive('concurrency', concurrency ?? SHARED_CONCURRENCY, SHARED_CONCURRENCY_MAX)
    : serialLoops(name, concurrency, sources.length);
  const procs = [];
  const runners = Array.from({ length }, () => runnerOf(handler, work.to.length > 0, restartAfter));
  try {
    const { signal } = new AbortController();
    await Promise.all(runners.map((runner) => runner.start(signal)));
    for (const topic of sources) {
      const own = await procName(calls, name, topic, sources.length > 1);
      await Proc.ensure(calls, topic, own, rules).catch(async (error) => {
        throw (await explain(calls, error, topic, own, isShared).catch(nothing)) ?? error;
      });
      const proc = new Proc(calls, topic, own);
      if (work.maxRunTime) work.timeouts.set(topic, (await proc.inspect()).reclaimTimeout ?? 0);
      procs.push(proc);
    }
  } catch (error) {
    for (const runner of runners) runner.close();
    failAs('node.processor: setup')(error);
  }
  return new Processor(calls, work, procs, runners);
}

/**
 * Replaces `error` with a more precise error if the existing proc with this name belongs to another
 * topic or has a different `shared` setting.
 * @param {Calls} calls
 * @param {any} error
 * @param {string} topic
 * @param {string} name the proc's name
 * @param {boolean} isShared
 */
async function explain(calls, error, topic, name, isShared) {
  if (error.code !== 'RING_NAME_TAKEN' && error.code !== 'RING_WRONG_KIND') return undefined;
  const found = await findProc(calls, name, undefined);
  const because = (/** @type {string} */ text) =>
    new RingError(constants[error.code], `the proc "${name}" ${text}`, 'node.processor');
  if (found.topic !== topic)
    return because(`belongs to the topic "${found.topic}", not to "${topic}"`);
  if ((await found.inspect()).shared === isShared) return undefined;
  return because(
    isShared
      ? 'is serial: omit `shared`, or choose another name'
      : 'is shared, and `shared: true` is missing',
  );
}

/**
 * Returns the `retryDelay` of a handler's error in milliseconds, if it is set and valid.
 * @param {any} error
 * @returns {number | undefined}
 */
function retryDelayOf(error) {
  const delay = error?.retryDelay;
  if (delay === undefined || (typeof delay === 'number' && delay >= 0 && delay <= DELAY_MAX))
    return delay;
  const { message } = check.wrong('error.retryDelay', 'milliseconds, up to 10 years', delay);
  warnOnce(`${message}; the backoff applies instead`);
  return undefined;
}

/**
 * Returns the number of loops of a processor that is not shared.
 * @param {string} name
 * @param {number | undefined} concurrency
 * @param {number} sources the number of source topics
 */
function serialLoops(name, concurrency, sources) {
  const most = check.positive('concurrency', concurrency ?? sources);
  if (most > sources)
    warnOnce(
      `processor "${name}": concurrency is ${most}, but each proc allows one run at a time, and ` +
        `the processor has ${sources} proc(s); set \`shared: true\` if order does not matter`,
    );
  return Math.min(sources, most);
}

/**
 * Returns the name of a processor's proc on a topic. An existing proc is preferred, so a topic
 * keeps its proc when other source topics are added or removed.
 * @param {Calls} calls
 * @param {string} name the processor's name
 * @param {string} topic
 * @param {boolean} hasOthers
 */
async function procName(calls, name, topic, hasOthers) {
  const names = hasOthers ? [`${name}__${topic}`, name] : [name, `${name}__${topic}`];
  /** @type {{ name: string }[]} */
  const known = await calls.run(PROCS, undefined, topic);
  return names.find((one) => known.some((proc) => proc.name === one)) ?? names[0];
}

/**
 * Validates topic names. An invalid output name would otherwise fail every record.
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
