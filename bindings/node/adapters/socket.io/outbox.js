// @ts-check
'use strict';
// Commits a server's records in order, each at most once, with one commit in flight.

const { setTimeout: sleep } = require('node:timers/promises');
const { warn } = require('../../lib/warn.js');
const { encode } = require('./codec.js');

/** The bound on the records that are not committed yet. Each also counts `ENTRY_BYTES`. */
const BYTES_MAX = 512 << 20;
/** The bound in an outage: after a failed commit, or while one takes over `STALL_TIMEOUT`. */
const OUTAGE_BYTES_MAX = 64 << 20;
const STALL_TIMEOUT = 5000;
/** No node accepts a larger record. A commit finds those above the node's own limit. */
const RECORD_BYTES_MAX = 12 << 20;
const ENTRY_BYTES = 512;
const BATCH_BYTES_MAX = 1 << 20;
/** Until this timeout the node repeats a commit, and the shard applies it only once. */
const COMMIT_TIMEOUT = 60_000;
const RETRY_DELAY = 1000;

/**
 * The loss of an essential record is a gap for clients, unlike that of a heartbeat or a response.
 * @typedef {{ body: Buffer, isEssential: boolean }} Entry
 */

class Outbox {
  #topic;
  #name;
  #signal;
  /** The record that takes the place of lost records. @type {Entry} */
  #gap;
  /** The records that wait for a commit. @type {Entry[]} */
  #entries = [];
  /** The size of `#entries` and of the commit in flight. */
  #bytes = 0;
  /** How many of the next records are committed one by one, to find an invalid one. */
  #suspects = 0;
  #isFailing = false;
  #isStalled = false;
  #flushing = new AbortController();
  /** @type {Promise<void> | undefined} */
  #running;

  /**
   * @param {() => Promise<import('../../index.js').Topic>} topic
   * @param {string} name the start of each warning
   * @param {string} server the id of this server
   * @param {AbortSignal} signal cancels the commit in flight
   */
  constructor(topic, name, server, signal) {
    this.#topic = topic;
    this.#name = name;
    this.#gap = { body: encode({ server, gap: true }), isEssential: true };
    this.#signal = signal;
  }

  /**
   * Queues a record. Returns false if the outbox is full, and the record is dropped.
   * @param {Entry} entry
   */
  add(entry) {
    if (entry.body.length > RECORD_BYTES_MAX) {
      const cause = `its ${entry.body.length} bytes exceed the limit of a record; make it smaller`;
      warn(`${this.#name}: other servers miss a message: ${cause}`);
      return true;
    }
    const bound = this.#isFailing || this.#isStalled ? OUTAGE_BYTES_MAX : BYTES_MAX;
    const fits = this.#bytes + sizeOf(entry) <= bound;
    if (fits) {
      this.#push(entry);
    } else if (entry.isEssential && this.#entries.at(-1) !== this.#gap) {
      const cause = `${bound >> 20} MiB are waiting`;
      warn(`${this.#name}: dropping messages for other servers, because ${cause}`);
      this.#push(this.#gap);
    }
    return fits;
  }

  /** Resolves when all records are committed, or at the next failure, which drops the rest. */
  async flush() {
    this.#flushing.abort();
    await this.#running;
  }

  /** @param {Entry} entry */
  #push(entry) {
    this.#entries.push(entry);
    this.#bytes += sizeOf(entry);
    this.#running ??= this.#run();
  }

  async #run() {
    await undefined; // the records of this turn share a commit
    while (this.#entries.length > 0) {
      const batch = this.#takeBatch();
      let again = /** @type {Entry[]} */ ([]);
      const stall = setTimeout(() => (this.#isStalled = true), STALL_TIMEOUT).unref();
      try {
        const bodies = batch.map(({ body }) => body);
        const topic = await this.#topic();
        await topic.commitAll(bodies, { timeout: COMMIT_TIMEOUT, signal: this.#signal });
        this.#isFailing = false;
      } catch (error) {
        again = await this.#onFailure(batch, /** @type {any} */ (error));
        this.#entries = again.concat(this.#entries);
      }
      clearTimeout(stall);
      this.#isStalled = false;
      for (const entry of batch) this.#bytes -= sizeOf(entry);
      for (const entry of again) this.#bytes += sizeOf(entry);
    }
    this.#running = undefined;
  }

  #takeBatch() {
    const countMax = this.#suspects > 0 ? 1 : this.#entries.length;
    this.#suspects = Math.max(0, this.#suspects - 1);
    let count = 1;
    for (let bytes = sizeOf(this.#entries[0]); count < countMax; count++) {
      bytes += sizeOf(this.#entries[count]);
      if (bytes > BATCH_BYTES_MAX) break;
    }
    return this.#entries.splice(0, count);
  }

  /**
   * @param {Entry[]} batch
   * @param {Error & { code?: string, outcomeUnknown?: boolean }} error
   * @returns {Promise<Entry[]>} the records to commit next
   */
  async #onFailure(batch, error) {
    const { signal } = this.#flushing;
    if (error.code === 'RING_INVALID' && batch.length > 1) {
      this.#suspects = batch.length;
      return batch;
    }
    if (error.code === 'RING_INVALID') {
      warn(`${this.#name}: other servers miss a message: ${error.message}`);
      return [];
    }
    if (signal.aborted) {
      if (batch.concat(this.#entries.splice(0)).some(({ isEssential }) => isEssential))
        warn(`${this.#name}: closed, and other servers may miss messages: ${error.message}`);
      return [];
    }
    if (!this.#isFailing) warn(`${this.#name}: cannot send, and will retry: ${error.message}`);
    this.#isFailing = true;
    await sleep(RETRY_DELAY, undefined, { ref: false, signal }).catch(() => {});
    if (!error.outcomeUnknown) return batch;
    // A second commit could repeat the messages.
    return batch.some(({ isEssential }) => isEssential) ? [this.#gap] : [];
  }
}

/** @param {Entry} entry */
function sizeOf(entry) {
  return entry.body.length + ENTRY_BYTES;
}

exports.Outbox = Outbox;
exports.RETRY_DELAY = RETRY_DELAY;
