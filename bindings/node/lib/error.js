// @ts-check
'use strict';

const addon = require('./addon.js');

const { RING_CANCELLED, RING_OUTCOME_UNKNOWN, RING_PANICKED } = addon.constants;

const CAUSES = Object.entries(addon.constants).filter(([name]) => name.startsWith('RING_CAUSE_'));

/**
 * The message for each status when the library supplies none.
 * @type {{ [code: string]: string }}
 */
const MEANINGS = {
  RING_AGAIN: 'too many calls are in flight: wait for some to complete',
  RING_CLOSED: 'the node is closed; nothing happened',
  RING_CANCELLED: 'cancelled; the call had no effect',
  RING_TIMEOUT: 'timed out; the call had no effect',
  RING_INVALID: 'an argument is malformed or exceeds a limit; nothing happened',
  RING_MISUSE: 'the request was already answered',
  RING_CONFLICT: 'the route already has a handler on this node',
  RING_IO: 'the operating system could not provide a file, a socket or a thread',
  RING_HALTED: 'the node has halted; nothing happened',
  RING_INTERRUPTED:
    "the scan's snapshot is gone: scan again from `resume` (the serving replica was lost, or " +
    'the scan exceeded limits.cursorTtl or limits.cursors)',
  RING_RESET: 'the stream is broken',
  RING_NOT_HELD: 'the lease was released or lost',
};

/**
 * The error of a failed call. `code` is the name of the status in ring.h. The optional fields that
 * errors.d.ts declares are set only where they apply.
 */
class RingError extends Error {
  /**
   * @param {number} status
   * @param {string} [text]
   * @param {string} [call] the call and its subject, to be put before the text
   */
  constructor(status, text, call) {
    const code = addon.statusName(status);
    const cause = text || (MEANINGS[code] ?? code);
    super(call ? `${call}: ${cause}` : cause);
    this.code = code;
    /** Whether the operation may have taken effect, or still may. */
    this.outcomeUnknown = status === RING_OUTCOME_UNKNOWN || status === RING_PANICKED;
  }

  /**
   * Marks this error as caused by the abort of the call's signal.
   * @param {AbortSignal} signal
   */
  causedBy(signal) {
    this.name = 'AbortError';
    this.cause = signal.reason;
    return this;
  }
}
RingError.prototype.name = 'RingError';

/**
 * Creates the error for a call that was aborted by its signal before it had any effect.
 * @param {string} call
 * @param {AbortSignal} signal
 */
function cancelled(call, signal) {
  return new RingError(RING_CANCELLED, undefined, call).causedBy(signal);
}

/**
 * Sets the field `causeCode` of an error or an event, if the library has reported a cause.
 * @template {object} T
 * @param {T} target
 * @param {number} cause one of RING_CAUSE_*, or 0
 * @returns {T}
 */
function withCause(target, cause) {
  const [causeCode] = CAUSES.find(([, value]) => value === cause) ?? [];
  return causeCode ? Object.assign(target, { causeCode }) : target;
}

/** An error for a handler to respond with. The caller receives its code and message. */
class HandlerError extends Error {
  /**
   * @param {number} code an application-defined integer below 0xFFFFFFF0
   * @param {string} message
   */
  constructor(code, message) {
    super(message);
    this.code = code;
  }
}
HandlerError.prototype.name = 'HandlerError';

exports.RingError = RingError;
exports.HandlerError = HandlerError;
exports.cancelled = cancelled;
exports.withCause = withCause;
