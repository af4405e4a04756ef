// @ts-check
'use strict';
// A run: one call of a handler, on one claim or one job.

/**
 * A run with what its subclass adds.
 * @typedef {Run & Input} Runnable
 * @typedef {object} Input
 * @property {unknown} subject what `onError` receives
 * @property {string} label names the subject in messages
 * @property {() => object} toArgument for a handler on this thread
 * @property {() => object} toMessage for `worker.js`
 * @property {import('./queue/active.js').Reporter} [reporter] only a job has one
 */

class Run {
  /** Why the run was cancelled. @type {Error | undefined} */
  reason = undefined;
  /** An error that is reported unless the job turns out to be cancelled. @type {unknown} */
  heldError = undefined;
  /** Called when its claim has ended. @type {((_: unknown) => void) | undefined} */
  onFinished = undefined;
  /** @type {AbortController | undefined} */
  #controller = undefined;

  /** @param {bigint} id */
  constructor(id) {
    this.id = id;
  }

  /** Aborted when the run is cancelled. Creating a signal is slow, and most runs need none. */
  get signal() {
    this.#controller ??= new AbortController();
    if (this.reason) this.#controller.abort(this.reason);
    return this.#controller.signal;
  }

  /** @param {Error} reason */
  cancel(reason) {
    this.reason = reason;
    this.#controller?.abort(reason);
  }
}

exports.Run = Run;
