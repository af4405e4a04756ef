// @ts-check
'use strict';
// Tracks the deadlines of a processor's runs. A run is the processing of one claim (records that
// are reserved for a limited time). Most runs end before their first deadline, so all runs share
// one timer, and each run creates its AbortSignal only on demand.

/** @typedef {import('./claim.js').Claim} Claim */

/** The longest delay of a Node.js timer. A timer with a longer delay would fire at once. */
const TIMER_MAX = 2 ** 31 - 1;
/**
 * In milliseconds: the shortest claim extension that the library accepts, and the pause before a
 * failed extension is retried.
 */
const [EXTENSION_MIN, PAUSE] = [100, 20];
/** Error codes that mean that the claim has ended without an ack. */
const LOST = ['RING_FENCED', 'RING_NO_CLAIM', 'RING_NO_PROC', 'RING_NO_TOPIC'];

const nothing = () => undefined;

/** The runs in progress. All times are on the clock of `performance.now()`. */
class Runs {
  /** @type {Set<Run>} */
  all = new Set();
  /** @type {NodeJS.Timeout | undefined} */
  #timer = undefined;
  #due = Infinity;

  /** Makes sure that the runs are checked no later than `due`. @param {number} due */
  wakeAt(due) {
    if (due >= this.#due) return;
    clearTimeout(this.#timer);
    this.#due = due;
    const time = Math.max(1, Math.ceil(due - performance.now()));
    this.#timer = setTimeout(this.#onTimer, Math.min(time, TIMER_MAX));
  }

  /** Stops the timer, once all runs have ended. */
  close() {
    clearTimeout(this.#timer);
  }

  #onTimer = () => {
    const now = performance.now();
    this.#due = Infinity;
    for (const run of this.all) run.check(now);
  };
}

/** The processing of one claim, from the call of the handler to the end of the claim. */
class Run {
  #runs;
  /** @type {'handling' | 'acking' | 'ending'} */
  #phase = 'handling';
  /** When to extend the claim (in the phase `handling`) or release it (in the phase `acking`). */
  #actAt;
  /** When the claim times out, unless it is extended. */
  #until;
  /** The time at which the run exceeds `maxRunTime`. */
  #end;
  /** The length of each extension. 0: the claim is not extended. */
  #extension;
  /** Why the last extension failed. @type {unknown} */
  #failure = undefined;
  /** Why the run was cancelled. @type {Error | undefined} */
  #reason = undefined;
  /** @type {AbortController | undefined} */
  #controller = undefined;
  /** @type {(reason: Error) => void} */
  #reject = nothing;

  /**
   * @param {Runs} runs
   * @param {Claim} claim
   * @param {number | undefined} maxRunTime if undefined, the claim is not extended
   * @param {number} timeout the consumer's `reclaimTimeout`, or 0 if it is unknown
   */
  constructor(runs, claim, maxRunTime, timeout) {
    const left = claim.left;
    this.claim = claim;
    this.begun = performance.now();
    this.#runs = runs;
    this.#until = this.begun + left;
    this.#end = this.begun + (maxRunTime ?? Infinity);
    this.#extension = maxRunTime === undefined ? 0 : Math.max(timeout, left, EXTENSION_MIN);
    this.#actAt = maxRunTime === undefined ? Infinity : this.begun + left / 3;
    runs.all.add(this);
    this.check(this.begun);
  }

  /** Aborted when the run is cancelled. */
  get signal() {
    this.#controller ??= new AbortController();
    if (this.#reason) this.#controller.abort(this.#reason);
    return this.#controller.signal;
  }

  /**
   * Settles as `work` does, or rejects when the run is cancelled.
   * @template T
   * @param {Promise<T>} work
   * @returns {Promise<T>}
   */
  unlessCancelled(work) {
    return new Promise((resolve, reject) => {
      if (this.#reason) reject(this.#reason);
      this.#reject = reject;
      work.then(resolve, reject);
    });
  }

  /** @param {Error} reason */
  cancel(reason) {
    this.#phase = 'ending';
    this.#reason ??= reason;
    this.#reject(reason);
    this.#controller?.abort(reason);
  }

  /**
   * Schedules a release of the claim, in case the ack is still pending shortly before the claim
   * times out. An outage of the output topic's shard then does not count as a failed attempt. If
   * the ack and the release race, only the call that commits first takes effect.
   */
  onAcking() {
    this.#phase = 'acking';
    this.#actAt = performance.now() + this.claim.left * 0.75;
    this.#runs.wakeAt(this.#actAt);
  }

  onFailing() {
    this.#phase = 'ending';
  }

  onEnded() {
    this.#phase = 'ending';
    this.#runs.all.delete(this);
  }

  /** Acts on the deadlines that have passed, and schedules the next one. @param {number} now */
  check(now) {
    if (this.#phase === 'handling') this.#checkHandler(now);
    else if (this.#phase === 'acking') this.#checkAck(now);
  }

  /** @param {number} now */
  #checkHandler(now) {
    if (now >= this.#end) return this.#fail('the handler took longer than maxRunTime');
    if (now >= this.#until && this.#extension === 0)
      return this.#fail('the handler took longer than reclaimTimeout');
    if (now >= this.#until)
      return this.#fail('the claim timed out before it could be extended', this.#failure);
    if (now >= this.#actAt) this.#extend();
    this.#runs.wakeAt(Math.min(this.#end, this.#until, this.#actAt));
  }

  /** @param {number} now */
  #checkAck(now) {
    if (now < this.#actAt) return this.#runs.wakeAt(this.#actAt);
    this.#phase = 'ending';
    this.claim.giveBack().catch(nothing);
  }

  async #extend() {
    this.#actAt = Infinity;
    /** @type {any} */
    const error = await this.claim.extend(this.#extension).catch((failure) => failure);
    if (this.#phase !== 'handling') return;
    const now = performance.now();
    this.#failure = error;
    if (!error) {
      const left = this.claim.left;
      [this.#until, this.#actAt] = [now + left, now + left / 3];
    } else if (error.code === 'RING_ACKED') {
      this.#until = Infinity; // the handler has acked the claim itself
    } else if (LOST.includes(error.code)) {
      this.#fail('the claim has ended while the handler was running', error);
    } else {
      this.#actAt = now + PAUSE;
    }
    this.check(now);
  }

  /**
   * @param {string} text
   * @param {unknown} [cause]
   */
  #fail(text, cause) {
    this.cancel(new Error(`proc "${this.claim.proc}": ${text}`, cause ? { cause } : undefined));
  }
}

exports.Run = Run;
exports.Runs = Runs;
