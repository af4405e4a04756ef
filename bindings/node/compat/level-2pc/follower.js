// @ts-check
'use strict';
// Keeps the program's local database in sync with the replicated partition.
//
// The database does not record which revision it has reached. At each startup it is compared with
// the partition, so a power cut that loses the database's latest writes does no harm.

const { failure, toError } = require('../shared/callbacks.js');
const { pause } = require('./condition.js');
const { DATA, HEAD } = require('./partition.js');
const { chunks } = require('./store.js');

/** @typedef {import('./store.js').Change} Change */

const RETRY = 200;
const REPAIR_CHANGES = 1000;
const REPAIR_BYTES = 4 << 20;

class Follower {
  /** The database has every write up to this revision. The value is -1 during the comparison. */
  applied = -1;
  /** Why the database refused the last write. @type {Error | undefined} */
  error;
  /** Called after each batch, with the member that wrote it. */
  onApplied = (/** @type {bigint | undefined} */ _writer) => {};
  #partition;
  #context;

  /**
   * @param {import('../../index.js').Partition} partition
   * @param {import('./session.js').Context} context
   */
  constructor(partition, context) {
    this.#partition = partition;
    this.#context = context;
  }

  /** Follows until `signal` aborts. @param {AbortSignal} signal @returns {Promise<void>} */
  async run(signal) {
    while (!signal.aborted) {
      try {
        await this.#follow(signal);
      } catch (thrown) {
        const error = toError(thrown);
        const { code } = Object(error);
        if (code === 'RING_COMPACTED') this.applied = -1;
        else if (code !== 'RING_TIMEOUT' && !signal.aborted) this.#context.report(error);
      }
      await pause(RETRY, signal);
    }
  }

  /** @param {AbortSignal} signal */
  async #follow(signal) {
    const { store, changed, settings } = this.#context;
    const after = this.applied < 0 ? undefined : this.applied;
    // Start the watch before the scan, because a long comparison may outlast the change history.
    const watch = this.#partition.watch({ after, signal });
    try {
      await watch.ready();
      if (after === undefined) this.applied = await this.#repair(signal);
      changed.notify();
      /** @type {Change[]} */
      let changes = [];
      for await (const change of watch) {
        if (change.revision <= this.applied) continue;
        const value = change.type === 'put' ? change.value : undefined;
        if (change.key[0] === DATA[0]) changes.push({ key: change.key.subarray(1), value });
        if (change.key[0] !== HEAD[0]) continue;
        await this.#write(changes);
        // Announce only other nodes' writes: levelup already emits events for local writes.
        const [id, writer] = String(value).split(' ');
        if (id !== settings.id) store.announce(changes);
        changes = [];
        this.applied = change.revision;
        this.onApplied(writer ? BigInt(writer) : undefined);
        changed.notify();
      }
    } finally {
      await watch.return();
    }
  }

  /**
   * Scans the partition, and updates the database wherever it differs from the scan.
   * @param {AbortSignal} signal
   * @returns {Promise<number>} the revision of the scan
   */
  async #repair(signal) {
    const { store } = this.#context;
    const scan = this.#partition.scan({ prefix: DATA, signal });
    const all = differences(scan, store.entries());
    for await (const changes of chunks(all, REPAIR_CHANGES, REPAIR_BYTES)) {
      signal.throwIfAborted();
      await this.#write(changes);
      store.announce(changes);
    }
    this.error = undefined;
    return Number(scan.revision);
  }

  /** @param {Change[]} changes */
  async #write(changes) {
    try {
      await this.#context.store.write(changes);
      this.error = undefined;
    } catch (thrown) {
      const text = `the database refused a replicated write: ${toError(thrown).message}`;
      this.error = failure('RING_IO', text, thrown);
      this.#context.changed.notify();
      throw this.error;
    }
  }
}

/**
 * The changes that make `local` equal to `scan`. Both are in the order of their keys.
 * @param {import('../../index.js').Scan} scan
 * @param {AsyncGenerator<import('./store.js').Entry, void>} local
 * @returns {AsyncGenerator<Change>}
 */
async function* differences(scan, local) {
  const next = async () => (await local.next()).value ?? undefined;
  try {
    let own = await next();
    for await (const item of scan) {
      const key = item.key.subarray(1);
      for (; own && own.key.compare(key) < 0; own = await next()) yield { key: own.key };
      const isHere = own?.key.equals(key);
      if (!isHere || !own?.value.equals(item.value)) yield { key, value: item.value };
      if (isHere) own = await next();
    }
    // Only a complete scan proves that the remaining local keys were deleted.
    if (scan.revision === undefined) throw failure('RING_CLOSED', 'the scan ended early');
    for (; own; own = await next()) yield { key: own.key };
  } finally {
    await local.return();
  }
}

exports.Follower = Follower;
