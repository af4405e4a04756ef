// @ts-check
'use strict';
// Memory that the addon and JavaScript share: an operation's numeric arguments and results, and the
// *records*, which are events in packed form.

const addon = require('./addon.js');

/** @type {(kind: number, number: number, ...line: any[]) => void} */
let listener = () => {};
/** Tools that look for open handles with async_hooks, such as jest, call `hasRef`. */
const resource = { hasRef: () => addon.hold(0) > 0 };
const [slate, records, asked] = addon.start((...message) => listener(...message), resource);

/**
 * Sets the listener for queue wakeups and log lines.
 * @param {typeof listener} onMessage
 */
function listen(onMessage) {
  listener = onMessage;
}

/** Views of an operation's numeric arguments and results: `slate_t` of src/addon.h. */
const numbers = {
  /** Indexes 0: op, 1: flags, 2: tag, 3: code. */
  words: new Uint32Array(slate),
  /**
   * Indexes 2: timeout, 3: limit, 5: expect, 7: taken, 8: lease, 9: wait, 10: age, 11: bytes,
   * 12: window, 13: ahead.
   */
  floats: new Float64Array(slate),
  /** Indexes 4: target, 6: id, 14: amount. */
  ids: new BigUint64Array(slate),
};

const words = new Uint32Array(records);
const signed = new Int32Array(records);
const ids = new BigUint64Array(records);
const memory = Buffer.from(records);

const HEAD_WORDS = 12;
const BY_HAND_MAX = 96;
const UPPER = 2 ** 32;

/**
 * A view of an event. It is valid only until the next event, but the values that it returns belong
 * to the caller.
 */
class Record {
  /** The record's offset in the shared memory, in 32-bit words. */
  at = 0;
  /** Event data that is too large to be stored inline. @type {Buffer[]} */
  bodies = [];

  get tag() {
    return words[this.at];
  }

  get id() {
    return ids[(this.at + 2) >> 1];
  }

  get kind() {
    return words[this.at + 4];
  }

  get status() {
    return signed[this.at + 5];
  }

  /** `a` as a number: exact for revisions and counts, which stay below 2^53. */
  get a() {
    return words[this.at + 6] + words[this.at + 7] * UPPER;
  }

  /** `a` as a member id. */
  get aId() {
    return ids[(this.at + 6) >> 1];
  }

  get b() {
    return words[this.at + 8] + words[this.at + 9] * UPPER;
  }

  get bId() {
    return ids[(this.at + 8) >> 1];
  }

  get length() {
    return words[this.at + 10];
  }

  /** Returns a copy of the data. */
  bytes() {
    const [body, length] = [words[this.at + 11], this.length];
    if (body !== 0) return this.bodies[body - 1];
    const bytes = Buffer.allocUnsafe(length);
    const begin = (this.at + HEAD_WORDS) * 4;
    // `copy` creates a view first, which costs more than copying a few bytes in a loop.
    if (length > BY_HAND_MAX) memory.copy(bytes, 0, begin, begin + length);
    else for (let i = 0; i < length; i++) bytes[i] = memory[begin + i];
    return bytes;
  }

  text() {
    const body = words[this.at + 11];
    if (body !== 0) return this.bodies[body - 1].toString();
    const begin = (this.at + HEAD_WORDS) * 4;
    return memory.toString('utf8', begin, begin + this.length);
  }

  /** Moves on to the next record. */
  next() {
    const inline = words[this.at + 11] === 0 ? this.length : 0;
    this.at += HEAD_WORDS + ((inline + 7) >> 3) * 2;
  }
}

exports.Record = Record;
exports.listen = listen;
exports.numbers = numbers;
exports.ASKED = asked / 4;
