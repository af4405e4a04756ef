// @ts-check
'use strict';

const addon = require('./addon.js');

const { RING_CANCELLED, RING_OUTCOME_UNKNOWN, RING_PANICKED } = addon.constants;

/**
 * What a status means when the library gives no text with it.
 * @type {{ [code: string]: string }}
 */
const MEANINGS = {
  RING_AGAIN: 'too many calls are under way: wait for some of them',
  RING_CLOSED: 'the node is closed; nothing happened',
  RING_CANCELLED: 'cancelled; it did not happen',
  RING_TIMEOUT: 'timed out; it did not happen',
  RING_INVALID: 'an argument is malformed or exceeds a limit; nothing happened',
  RING_MISUSE: 'the request was answered before',
  RING_CONFLICT: 'the route has a handler on this node',
  RING_IO: 'the system refused a file, a socket or a thread',
  RING_HALTED: 'the node has halted; nothing happened',
  RING_INTERRUPTED:
    "the scan's snapshot is gone: scan again from `resume` (its replica was lost, or the scan " +
    'exceeded limits.cursorTtl or limits.cursors)',
  RING_RESET: 'the stream is broken',
  RING_NOT_HELD: 'the lease was released, or it is lost',
};

/**
 * A call failed. `code` is the name of the status in ring.h. The further fields of index.d.ts are
 * assigned only to errors that have them.
 */
class RingError extends Error {
  /**
   * @param {number} status
   * @param {string} [text]
   * @param {string} [call] the call and its subject, unless the text is the library's
   */
  constructor(status, text, call) {
    const code = addon.statusName(status);
    const cause = text || (MEANINGS[code] ?? code);
    super(call ? `${call}: ${cause}` : cause);
    this.code = code;
    /** It may have happened, or may still happen. */
    this.outcomeUnknown = status === RING_OUTCOME_UNKNOWN || status === RING_PANICKED;
  }

  /**
   * The same error, of a call that its signal ended.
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
 * The error of a call that its signal ended before it had any effect.
 * @param {string} call
 * @param {AbortSignal} signal
 */
function cancelled(call, signal) {
  return new RingError(RING_CANCELLED, undefined, call).causedBy(signal);
}

/** An error that a handler answers with: its code and its text reach the caller. */
class HandlerError extends Error {
  /**
   * @param {number} code an integer of the application's own, below 0xFFFFFFF0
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
