// @ts-check
'use strict';
// Dispatches the addon's messages. Each completion queue has a number, by which a message finds the
// queue's reader.

const addon = require('./addon.js');
const { Record, listen } = require('./record.js');

/** @typedef {import('./addon.js').Handle} Handle */
/**
 * The callbacks of a queue's reader.
 * @typedef {object} Reader
 * @property {() => void} onWake the queue has events
 * @property {() => void} [onOpened] the node is open, or did not open
 * @property {() => void} [onFreed] the node has ended
 * @property {(level: number, line: string, lost: number) => void} [onLine]
 */

/** @type {Map<number, Reader>} */
const readers = new Map();
let last = 0;

/** The values of `enum message` in src/addon.h. */
const [LINE, WAKE, OPENED, FREED] = [0, 1, 2, 3];

/** @type {(kind: number, number: number, ...line: any[]) => void} */
function deliver(kind, number, ...line) {
  const reader = readers.get(number);
  if (!reader) return;
  if (kind === WAKE) reader.onWake();
  else if (kind === LINE) reader.onLine?.(line[0], line[1], line[2]);
  else if (kind === OPENED) reader.onOpened?.();
  else if (kind === FREED) reader.onFreed?.();
}
listen(deliver);

/**
 * Registers a reader, and returns its number.
 * @param {Reader} reader
 * @returns {number}
 */
function addReader(reader) {
  // Numbers wrap around at 2^32, so skip those that are still in use.
  do last = (last + 1) >>> 0;
  while (readers.has(last));
  readers.set(last, reader);
  return last;
}

/** @param {number} number */
function removeReader(number) {
  readers.delete(number);
}

const record = new Record();

/**
 * `EVENTS` is the maximum number of events per drain. `TURN` is the number of events to read
 * before yielding to the event loop.
 */
const [EVENTS, TURN] = [256, 4096];

/**
 * Passes each event of a queue to `onEvent`, as a record that is valid only during that call.
 * @param {Handle} queue
 * @param {(record: Record) => void} onEvent
 * @param {number} [most]
 * @returns {boolean} whether there may be more
 */
function drain(queue, onEvent, most = TURN) {
  for (let read = 0; read < most; read += EVENTS) {
    record.bodies = [];
    const count = addon.drain(queue, record.bodies);
    record.at = 0;
    for (let i = 0; i < count; i++) {
      onEvent(record);
      record.next();
    }
    if (count < EVENTS) return false;
  }
  return true;
}

/**
 * Runs an application callback during event dispatch. An exception that it throws belongs to the
 * application, and must not prevent the dispatch of the remaining events.
 * @param {() => void} run
 */
function safely(run) {
  try {
    run();
  } catch (error) {
    throwUncaught(error);
  }
}

/** @param {unknown} error */
function throwUncaught(error) {
  process.nextTick(() => {
    throw error;
  });
}

exports.addReader = addReader;
exports.deliver = deliver;
exports.drain = drain;
exports.removeReader = removeReader;
exports.safely = safely;
exports.throwUncaught = throwUncaught;
exports.EVENTS = EVENTS;
exports.FREED = FREED;
exports.TURN = TURN;
