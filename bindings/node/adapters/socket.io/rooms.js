// @ts-check
'use strict';
// The rooms of one socket, with their recent changes. A recovery matches each missed message
// against the rooms that the socket had at that message's place in the topic.

/** The bound on the changes of a socket. Each counts `CHANGE_BYTES`, and the name of its room. */
const BYTES_MAX = 64 << 10;
const CHANGE_BYTES = 32;

/**
 * A change applies to the records after the `seq` in `after`.
 * @typedef {[after: number, room: string, isJoined: boolean]} Change
 */
/** @typedef {{ rooms: string[], except: string[], flags?: { volatile?: boolean } }} Target */

class Rooms {
  /** @type {Set<string>} */
  current;
  /** The `seq` after which all changes are known. */
  since;
  /** Whether a change has followed a message whose place in the topic was not known yet. */
  isAhead = false;
  /** Oldest first. @type {Change[]} */
  #changes;
  #bytes;

  /**
   * @param {number} since
   * @param {Iterable<string>} [current]
   * @param {Change[]} [changes] those that have led to `current`
   */
  constructor(since, current = [], changes = []) {
    this.since = since;
    this.current = new Set(current);
    this.#changes = [...changes];
    this.#bytes = changes.reduce((sum, change) => sum + sizeOf(change), 0);
  }

  /** The `seq` after which the socket has had its current rooms. */
  get lastChange() {
    return this.#changes.at(-1)?.[0] ?? this.since;
  }

  get changes() {
    return [...this.#changes];
  }

  copy() {
    return new Rooms(this.since, this.current, this.#changes);
  }

  /**
   * Joins or leaves rooms, and returns whether that has changed any.
   * @param {Iterable<string>} rooms
   * @param {boolean} isJoined
   * @param {number} after
   */
  change(rooms, isJoined, after) {
    const before = this.current.size;
    for (const room of rooms) {
      if (this.current.has(room) === isJoined) continue;
      toggle(this.current, room, isJoined);
      /** @type {Change} */
      const change = [after, room, isJoined];
      this.#changes.push(change);
      this.#bytes += sizeOf(change);
    }
    while (this.#bytes > BYTES_MAX) {
      const oldest = /** @type {Change} */ (this.#changes.shift());
      this.#bytes -= sizeOf(oldest);
      this.since = Math.max(this.since, oldest[0]);
    }
    return this.current.size !== before;
  }

  /** Drops the changes, because no recovery can start before this record. @param {number} seq */
  startAt(seq) {
    this.since = seq;
    this.#changes = [];
    this.#bytes = 0;
  }

  /**
   * Returns a function that gives the rooms for a record. Its calls must be in the order of the
   * topic. Beyond the changes so far, it gives the current rooms.
   * @returns {(seq: number) => Set<string>}
   */
  rewind() {
    const rooms = new Set(this.current);
    const undone = this.#changes.toReversed();
    for (const [, room, isJoined] of undone) toggle(rooms, room, !isJoined);
    return (seq) => {
      for (let next; (next = undone.at(-1)) && next[0] < seq; undone.pop())
        toggle(rooms, next[1], next[2]);
      return undone.length > 0 ? rooms : this.current;
    };
  }
}

/** @param {Set<string>} rooms @param {string} room @param {boolean} isJoined */
function toggle(rooms, room, isJoined) {
  if (isJoined) rooms.add(room);
  else rooms.delete(room);
}

/** Socket.IO also accepts a number as a room. @param {Change} change */
function sizeOf([, room]) {
  return CHANGE_BYTES + String(room).length;
}

/** @param {Target} target @param {Set<string>} rooms those of a socket */
function reaches(target, rooms) {
  const isJoined = (/** @type {string} */ room) => rooms.has(room);
  if (target.except.some(isJoined)) return false;
  return target.rooms.length === 0 || target.rooms.some(isJoined);
}

exports.Rooms = Rooms;
exports.reaches = reaches;
