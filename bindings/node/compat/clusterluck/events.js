// @ts-check
'use strict';

/**
 * Emits an event without arguments. As in clusterluck, the event is emitted synchronously.
 * If there is no listener yet, the event is emitted in the next tick instead, so that a listener
 * added after the call receives it.
 * @param {import('node:events').EventEmitter} emitter
 * @param {string} event
 * @returns {void}
 */
function announce(emitter, event) {
  if (!emitter.emit(event)) process.nextTick(() => emitter.emit(event));
}

module.exports = { announce };
