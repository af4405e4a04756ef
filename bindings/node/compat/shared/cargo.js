// @ts-check
'use strict';
// The cargo: the data that a member takes along when it moves to another cluster. A marker key in
// the destination prevents a second restore, which would undo later changes.

const { failure, toError } = require('./callbacks.js');
const { PARTITION, decideFate, readFence } = require('./rank.js');

/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {{ id: string, contains: string[], state: unknown }} Cargo */

const MARKER = 'restored/';
/** In milliseconds: the wait for another member's restore, and the pause between two attempts. */
const [RESTORE_TIMEOUT, RETRY_PAUSE] = [8000, 500];
/**
 * Milliseconds after a move from which a failed restore causes a warning. An attempt also fails in
 * an ordinary meeting, if the destination is electing a leader or is itself moving.
 */
const WARN_AFTER = 10_000;

class Carrier {
  #host;
  #carry;

  /**
   * @param {import('./meeting.js').Host} host
   * @param {import('./member.js').Carry} carry
   */
  constructor(host, carry) {
    this.#host = host;
    this.#carry = carry;
  }

  /**
   * Saves the data of a fenced cluster.
   * @param {RingNode} node
   * @returns {Promise<Cargo>}
   */
  async save(node) {
    const contains = [];
    for await (const { key } of node.partition(PARTITION).scan({ prefix: MARKER }))
      contains.push(key.toString().slice(MARKER.length));
    // Members of all releases must give a cluster's cargo one id, or it could be restored twice.
    return { id: `-${node.clusterId()}`, contains, state: await this.#carry.save(node) };
  }

  /**
   * Restores the pending cargos. Resolves after the first attempt, and retries in the background if
   * that failed or the member is stranded.
   * @param {RingNode} node
   * @param {number} [warnAt] the time of `performance.now` from which a failure is reported
   */
  async unload(node, warnAt = performance.now() + WARN_AFTER) {
    const { opener, signal } = this.#host;
    try {
      for (const cargo of opener.isStranded ? [] : opener.notes.cargo) {
        await this.#restore(node, cargo);
        if (node !== this.#host.node()) return;
        opener.notes.cargo = opener.notes.cargo.filter((other) => other !== cargo);
        await opener.commit();
      }
    } catch (error) {
      if (signal.aborted || node !== this.#host.node()) return;
      if (performance.now() >= warnAt) {
        const text = `data of an earlier cluster is not restored yet (${toError(error).message})`;
        this.#host.warn(failure('RING_TIMEOUT', `${text}: retrying`, error));
        warnAt = Infinity;
      }
    }
    if (opener.notes.cargo.length > 0 && node === this.#host.node())
      setTimeout(() => this.unload(node, warnAt), RETRY_PAUSE).unref();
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
    const isOpen = (await decideFate(node, 'data')) === 'data';
    const lock = node.lock(`{${PARTITION}}restore`);
    if (isOpen) await lock.run(once, { lease: 3000, wait: RESTORE_TIMEOUT, signal });
    if (!isOpen || (await readFence(node))) throw new Error('the cluster is moving');
  }
}

module.exports = { Carrier };
