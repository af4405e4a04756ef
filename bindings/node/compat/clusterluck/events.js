// @ts-check
'use strict';

/**
 * Emits an event without arguments that the old package emitted inside the call that caused it. If
 * there is no listener yet, it is emitted in the next tick, for a listener added after the call.
 * @param {import('node:events').EventEmitter} emitter
 * @param {string} event
 * @returns {void}
 */
function announce(emitter, event) {
  if (!emitter.emit(event)) process.nextTick(() => emitter.emit(event));
}

module.exports = { announce };
