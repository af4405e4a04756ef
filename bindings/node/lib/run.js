// @ts-check
'use strict';
// A run: one call of a processor's handler, on one claim.

/** @typedef {import('./claim.js').Claim} Claim */

class Run {
  /** Why the run was cancelled. @type {Error | undefined} */
  reason = undefined;
  /** @type {AbortController | undefined} */
  #controller = undefined;

  /**
   * @param {bigint} id
   * @param {Claim} claim
   */
  constructor(id, claim) {
    this.id = id;
    this.claim = claim;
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
