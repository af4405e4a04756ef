// @ts-check
'use strict';
// Scans, watches and election observers. Each has its own queue, which is drained on demand. The
// library fetches the next page once the previous one is read, so neither side buffers more than
// one page.

const abort = require('./abort.js');
const addon = require('./addon.js');
const check = require('./check.js');
const { errorOf, submit } = require('./calls.js');
const { describe } = require('./describe.js');
const { addReader, drain, removeReader, EVENTS } = require('./dispatch.js');
const { RingError, cancelled } = require('./error.js');
const { decodable } = require('./json.js');
const { attach, capture } = require('./origin.js');

const { RING_OK, RING_IO, RING_EV_DONE } = addon.constants;
const { RING_EV_ITEM, RING_EV_STALENESS, RING_EV_WATCHING, RING_EV_CHANGED, RING_EV_REMOVED } =
  addon.constants;
const { RING_EV_ELECTED } = addon.constants;

/** @typedef {import('./calls.js').Calls} Calls */
/** @typedef {import('./record.js').Record} Record */
/** @typedef {import('./addon.js').Handle} Handle */
/**
 * An operation that has not begun. `call` describes the operation in error messages.
 * @typedef {{ call: string, submit: (queue: Handle) => RingError | undefined }} Source
 */

/**
 * The prefetch interval in milliseconds. A scan loses its snapshot after 30 s without a page
 * request.
 */
const AHEAD = 10_000;

/**
 * An async iterator over the events of an operation.
 * @template T
 */
class Pages {
  #source;
  #origin = capture(this.constructor);
  #signal;
  #number = 0;
  /** @type {Handle | undefined} */
  #queue = undefined;
  /** @type {'new' | 'open' | 'ended'} */
  #state = 'new';
  /** Buffered items. Those from `#at` on have not been taken. @type {T[]} */
  #items = [];
  #at = 0;
  /** Whether the last drain may have left a part of its page in the queue. */
  #isPagePartial = false;
  /** @type {Error | undefined} */
  #error = undefined;
  /** Ends a wait for events. */
  #wake = () => {};
  /** Each call of `next` waits for the previous call. @type {Promise<unknown>} */
  #last = Promise.resolve();
  #waiting = 0;
  #isBegun = false;
  /** Whether to prefetch pages, so that the library does not time out a slow reader. */
  readsAhead = false;
  /** @type {NodeJS.Timeout | undefined} */
  #timer = undefined;
  #resolveBegun = () => {};
  /** @type {Promise<void>} */
  #begun = new Promise((resolve) => (this.#resolveBegun = resolve));

  /**
   * @param {Calls} calls
   * @param {AbortSignal | undefined} signal
   * @param {Source} source
   */
  constructor(calls, signal, source) {
    this.calls = calls;
    this.#signal = signal === undefined ? undefined : check.signal('signal', signal);
    this.#source = source;
  }

  /**
   * Converts an event to an item, if it carries one.
   * @param {Record} _record
   * @returns {T | undefined}
   */
  read(_record) {
    return undefined;
  }

  /**
   * Called just before `next` yields an item.
   * @param {T} _item
   */
  onYield(_item) {}

  /** Starts the operation. `next` does so implicitly. */
  begin() {
    if (this.#state !== 'new') return;
    this.#state = 'open';
    const signal = this.#signal;
    if (signal?.aborted) {
      this.#onAbort();
      return;
    }
    this.#number = addReader({ onWake: () => this.#onWake() });
    this.#queue = addon.openQueue(this.calls.queue, this.#number);
    const { call, submit } = this.#source;
    const error = this.#queue ? submit(this.#queue) : new RingError(RING_IO, undefined, call);
    if (error) this.#end(error);
    else if (signal) abort.listen(signal, this.#onAbort);
  }

  /** @returns {Promise<IteratorResult<T, undefined>>} */
  next() {
    if (this.#waiting === 0 && this.#at < this.#items.length) return Promise.resolve(this.#yield());
    this.#waiting++;
    const next = this.#last.then(() => this.#next()).finally(() => this.#waiting--);
    this.#last = next.catch(() => {});
    return next;
  }

  /** Reads all remaining items into memory. */
  async toArray() {
    const all = [];
    for await (const item of this) all.push(item);
    return all;
  }

  /** Takes the buffered items without waiting. @returns {T[]} */
  take() {
    const items = this.#items.slice(this.#at);
    this.#items = [];
    this.#at = 0;
    return items;
  }

  /** Returns the next item without taking it, or undefined at the end of a page. */
  peek() {
    if (this.#at === this.#items.length && this.#isPagePartial) this.#fill();
    return this.#items.at(this.#at);
  }

  /** Whether all items were read without an error. */
  get isOver() {
    return this.#state === 'ended' && !this.#error;
  }

  /** Waits for the first event, which determines the state that the operation reads. */
  async begun() {
    await this.#begun;
    if (this.#error) throw this.#error;
  }

  /** Ends the iteration early. @returns {Promise<{ done: true, value: undefined }>} */
  return() {
    this.#items = [];
    this.#end(undefined);
    return Promise.resolve({ done: true, value: undefined });
  }

  [Symbol.asyncIterator]() {
    return this;
  }

  /** @returns {Promise<IteratorResult<T, undefined>>} */
  async #next() {
    for (;;) {
      if (this.#at < this.#items.length) return this.#yield();
      if (this.#error) {
        const error = this.#error;
        this.#error = undefined;
        throw error;
      }
      if (this.#state === 'ended') return { done: true, value: undefined };
      this.begin();
      if (!this.#fill()) await new Promise((resolve) => (this.#wake = () => resolve(undefined)));
    }
  }

  /** @returns {IteratorYieldResult<T>} */
  #yield() {
    const value = this.#items[this.#at++];
    this.onYield(value);
    return { done: false, value };
  }

  /** Drains the queue. @returns {boolean} whether it had any events */
  #fill() {
    if (!this.#queue) return true;
    if (this.#at > 0) {
      this.#items = this.#items.slice(this.#at);
      this.#at = 0;
    }
    let isEmpty = true;
    this.#isPagePartial = drain(
      this.#queue,
      (record) => {
        isEmpty = false;
        if (record.kind === RING_EV_DONE) {
          this.#end(this.onEnd(record));
          return;
        }
        const item = this.read(record);
        if (item !== undefined) this.#items.push(item);
      },
      EVENTS,
    );
    if (!isEmpty) this.#onBegun();
    return !isEmpty;
  }

  /**
   * @param {Record} record the operation's completion event
   * @returns {Error | undefined} the error, if the operation failed
   */
  onEnd(record) {
    return record.status === RING_OK ? undefined : errorOf(record, this.#source.call);
  }

  #onWake() {
    // Read the first events immediately, because a caller may be waiting in `begun`.
    if (!this.#isBegun) this.#fill();
    this.#wake();
  }

  #onBegun() {
    if (this.#isBegun) return;
    this.#isBegun = true;
    this.#resolveBegun();
    if (this.#state === 'open' && this.readsAhead)
      this.#timer = setInterval(() => this.#readAhead(), AHEAD).unref();
  }

  /** Prefetches one page, which keeps the snapshot alive for the later pages. */
  #readAhead() {
    while (this.#fill());
  }

  #onAbort = () => {
    this.#items = [];
    this.#end(cancelled(this.#source.call, /** @type {AbortSignal} */ (this.#signal)));
  };

  /** @param {Error | undefined} error */
  #end(error) {
    if (this.#state === 'ended') return;
    this.#state = 'ended';
    this.#error = error && attach(error, this.#origin);
    if (this.#signal) abort.forget(this.#signal, this.#onAbort);
    clearInterval(this.#timer);
    if (this.#queue) addon.freeQueue(this.#queue);
    this.#queue = undefined;
    removeReader(this.#number);
    this.#onBegun();
    this.#wake();
  }
}

/**
 * @param {import('./calls.js').Operation} operation
 * @param {number | undefined} timeout
 * @param {string} name the name of the partition, topic or election
 * @param {string | Uint8Array} [key]
 * @param {string | Uint8Array} [value]
 * @param {import('./calls.js').More} [more]
 * @returns {Source}
 */
function sourceOf(operation, timeout, name, key, value, more) {
  return {
    call: describe(operation.op, name),
    submit: (queue) => submit(queue, operation, 0, timeout, name, key, value, more),
  };
}

/** @typedef {{ key: Buffer, value: Buffer, revision: number }} Item */

/**
 * Splits the data of an event into a key and a value.
 * @param {Record} record
 * @returns {Item}
 */
function itemOf(record) {
  const [data, length] = [record.bytes(), record.a];
  return { key: data.subarray(0, length), value: data.subarray(length), revision: record.b };
}

/** @extends {Pages<Item>} */
class Scan extends Pages {
  readsAhead = true;
  /**
   * The revision of the snapshot. It is set when the scan has ended.
   * @type {number | undefined}
   */
  revision = undefined;
  /**
   * For a local scan, the upper bound on its staleness in milliseconds, or Infinity if unknown.
   * @type {number | undefined}
   */
  staleness = undefined;

  /** @param {Record} record */
  read(record) {
    if (record.kind === RING_EV_STALENESS) this.staleness = timeOf(record.aId);
    return record.kind === RING_EV_ITEM ? decodable(itemOf(record)) : undefined;
  }

  /** @param {Record} record */
  onEnd(record) {
    if (record.status === RING_OK) this.revision = record.a;
    return super.onEnd(record);
  }
}

/**
 * An iterator that continues until its node is closed.
 * @template T
 * @extends {Pages<T>}
 */
class Lasting extends Pages {
  /** @param {Record} record */
  onEnd(record) {
    return this.calls.isClosing ? undefined : super.onEnd(record);
  }
}

/** @typedef {{ type: 'put', key: Buffer, value: Buffer, revision: number }} Put */
/** @typedef {{ type: 'delete', key: Buffer, revision: number }} Delete */

/** @extends {Lasting<Put | Delete>} */
class Watch extends Lasting {
  #start = 0;
  /** @type {number | undefined} */
  #revision = undefined;

  /** The revision up to which all changes were yielded; undefined until the watch is ready. */
  get revision() {
    return this.#revision;
  }

  /**
   * Resolves when the watch is established. Every change after the returned revision is reported.
   * @returns {Promise<number>}
   */
  async ready() {
    await this.begun();
    return this.#start;
  }

  /** @param {Put | Delete} change */
  onYield({ revision }) {
    // The changes of a batch share a revision, and arrive in one page.
    if (this.peek()?.revision !== revision) this.#revision = revision;
  }

  /** @param {Record} record @returns {Put | Delete | undefined} */
  read(record) {
    if (record.kind === RING_EV_WATCHING) this.#revision = this.#start = record.a;
    if (record.kind === RING_EV_CHANGED)
      return decodable(/** @type {Put} */ ({ type: 'put', ...itemOf(record) }));
    if (record.kind === RING_EV_REMOVED)
      return { type: 'delete', key: record.bytes(), revision: record.b };
    return undefined;
  }
}

/** @typedef {{ value: Buffer, token: number }} Leader */

/**
 * Yields an election's leaders. "No leader" is null, because undefined marks the end.
 * @extends {Lasting<Leader | null>}
 */
class Observer extends Lasting {
  /** @param {Record} record @returns {Leader | null | undefined} */
  read(record) {
    if (record.kind !== RING_EV_ELECTED) return undefined;
    return record.a === 0 ? null : { value: record.bytes(), token: record.a };
  }
}

/**
 * @param {bigint} nanoseconds UINT64_MAX stands for Infinity
 * @returns {number} milliseconds
 */
function timeOf(nanoseconds) {
  return nanoseconds === (1n << 64n) - 1n ? Infinity : Number(nanoseconds) / 1e6;
}

exports.Observer = Observer;
exports.Pages = Pages;
exports.Scan = Scan;
exports.Watch = Watch;
exports.sourceOf = sourceOf;
exports.timeOf = timeOf;
