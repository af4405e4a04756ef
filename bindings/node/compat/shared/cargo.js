// @ts-check
'use strict';
// The cargo: the data that a member takes along when it moves to another cluster.
//
// Every member of the moving cluster keeps the cargo, on disk if it has a directory, until the
// cargo is restored. A marker key in the destination ensures that the cargo is restored only once,
// because a second restore would undo later changes.
//
// The destination may itself be moving, and may have saved its own cargo before the arriving cargo
// was restored. A member therefore keeps a restored cargo for `KEEP_TIME`, and tries to restore it
// again if the member moves once more. The repeated attempt is harmless, because a saved cargo
// includes the markers of all cargos that were restored into its data.

const { setTimeout: delay } = require('node:timers/promises');
const { failure, toError } = require('./callbacks.js');
const { PARTITION, decideFate } = require('./rank.js');

/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {{ id: string, contains: string[], state: unknown }} Cargo */

const MARKER = 'restored/';
/**
 * In milliseconds: the timeout of `save`, the wait for another member's restore, and the pause
 * between two attempts.
 */
const [SAVE_TIMEOUT, RESTORE_TIMEOUT, RETRY_PAUSE] = [6000, 8000, 500];
/** Milliseconds for which a restored cargo is kept. */
const KEEP_TIME = 30_000;

class Carrier {
  #host;
  #carry;
  /** @type {Set<Cargo>} */
  #restored = new Set();

  /**
   * @param {import('./meeting.js').Host} host
   * @param {import('./member.js').Carry} carry
   */
  constructor(host, carry) {
    this.#host = host;
    this.#carry = carry;
  }

  /**
   * Saves the cluster's data. If that fails, a member on disk throws, because its cluster may
   * regain a majority. An in-memory member reports the loss and returns undefined.
   * @param {RingNode} node
   * @param {string} id
   * @returns {Promise<Cargo | undefined>}
   */
  async save(node, id) {
    const read = async () => {
      const contains = [];
      for await (const { key } of node.partition(PARTITION).scan({ prefix: MARKER }))
        contains.push(key.toString().slice(MARKER.length));
      return { id, contains, state: await this.#carry.save(node) };
    };
    const late = delay(SAVE_TIMEOUT, undefined, { ref: false }).then(() => {
      throw failure('RING_TIMEOUT', 'the cluster has no majority');
    });
    try {
      return await Promise.race([read(), late]);
    } catch (error) {
      if (this.#host.opener.directory !== undefined) throw error;
      this.reportLoss(toError(error).message);
      return undefined;
    }
  }

  /** @param {string} reason */
  reportLoss(reason) {
    const text = `this node moves to another cluster without its data (${reason}): create it again`;
    this.#host.warn(failure('RING_CONFLICT', text));
  }

  /**
   * Adds a cargo to the member's `Notes` (`opener.js`). Call this method before the node is
   * replaced.
   * @param {Cargo | undefined} cargo
   * @param {boolean} isWithPeers whether the cluster moves, rather than this member alone
   */
  load(cargo, isWithPeers) {
    const recent = isWithPeers ? [...this.#restored] : [];
    this.#restored.clear();
    const { notes } = this.#host.opener;
    notes.cargo = [...(cargo ? [cargo] : []), ...notes.cargo, ...recent];
  }

  /**
   * Restores the pending cargos. Resolves after the first attempt, and retries in the background if
   * that failed.
   * @param {RingNode} node
   * @param {boolean} [isRetry]
   */
  async unload(node, isRetry = false) {
    const { opener, signal } = this.#host;
    try {
      for (const cargo of opener.notes.cargo) {
        await this.#restore(node, cargo);
        if (node !== this.#host.node()) return;
        opener.notes.cargo = opener.notes.cargo.filter((other) => other !== cargo);
        this.#restored.add(cargo);
        setTimeout(() => this.#restored.delete(cargo), KEEP_TIME).unref();
        await opener.commit();
      }
    } catch (error) {
      if (signal.aborted || node !== this.#host.node()) return;
      const text = `data of an earlier cluster is not restored yet (${toError(error).message})`;
      if (!isRetry) this.#host.warn(failure('RING_TIMEOUT', `${text}: retrying`, error));
      setTimeout(() => this.unload(node, true), RETRY_PAUSE).unref();
    }
  }

  /**
   * @param {RingNode} node
   * @param {Cargo} cargo
   */
  async #restore(node, { id, contains, state }) {
    const partition = node.partition(PARTITION);
    const once = async () => {
      if (await partition.get(MARKER + id)) return;
      await this.#carry.restore(node, state);
      for (const done of [...contains, id]) await partition.put(MARKER + done, '');
    };
    const { signal } = this.#host;
    const fate = await decideFate(node, 'data', { timeout: RESTORE_TIMEOUT, signal });
    if (fate !== 'data') throw new Error('the cluster is moving');
    const lock = node.lock(`{${PARTITION}}restore`);
    await lock.run(once, { lease: 3000, wait: RESTORE_TIMEOUT, signal });
  }
}

exports.Carrier = Carrier;
