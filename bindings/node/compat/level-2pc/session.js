// @ts-check
'use strict';
// The reads and writes of a database while one libring node is open.

const { failure, toError } = require('../shared/callbacks.js');
const { pause } = require('./condition.js');
const { Follower } = require('./follower.js');
const { HEAD, PARTITION, addMissing, haveAllStarted, markStarted } = require('./partition.js');
const { toPartition } = require('./partition.js');
const { Replicas } = require('./replicas.js');

/**
 * The objects that the parts of a replicator share while its database is open.
 * @typedef {object} Context
 * @property {import('./settings.js').Settings} settings
 * @property {import('./condition.js').Condition} changed
 * @property {import('./mesh.js').Mesh} mesh
 * @property {import('./store.js').Store} store
 * @property {import('./directory.js').Directory} directory
 * @property {(error: Error) => void} report
 */

const RETRY = 500;

class Session {
  /** Whether calls may begin. */
  isServing = false;
  /** The number of write and read groups in progress. */
  busy = 0;
  /** Why `start` cannot complete: a key breaks a limit. @type {Error | undefined} */
  refusal;
  /** Resolves when the follower has stopped. @type {Promise<void> | undefined} */
  following;
  #context;
  #partition;
  /**
   * The value that this node's writes store in the head key, which names the last writer.
   * @type {string | undefined}
   */
  #head;
  #follower;
  #life;

  /**
   * @param {import('../../index.js').RingNode} node
   * @param {Context} context
   * @param {AbortController} life
   */
  constructor(node, context, life) {
    this.node = node;
    this.#context = context;
    this.#life = life;
    this.signal = this.#life.signal;
    this.#partition = node.partition(PARTITION);
    this.#follower = new Follower(this.#partition, context);
    this.replicas = new Replicas(node, context, this.signal);
    node.on('halt', (error) => this.#life.abort(error));
  }

  /**
   * Imports the database's keys at its first start in this cluster, then applies the cluster's
   * changes to the database.
   * @param {{ name: string, initial: string[] } | undefined} member undefined: a client
   * @returns {Promise<void>}
   */
  async start(member) {
    const { node, signal } = this;
    if (member) {
      this.replicas.serve(this.#follower);
      node.serve();
    }
    await this.#retry(() => this.#addOwnKeys());
    if (member) await this.#retry(() => markStarted(node, member.name, member.initial, signal));
    this.following = this.#follower.run(signal);
    for (let seen = -1; ;) {
      await this.#context.changed.until(() => this.#follower.applied > seen, signal);
      seen = this.#follower.applied;
      if (await this.#retry(() => haveAllStarted(node, signal))) break;
    }
    this.isServing = true;
  }

  /**
   * Commits changes as one batch.
   * @param {import('./store.js').Change[]} changes
   * @param {number} deadline a time of `performance.now()`
   * @returns {Promise<number>} their revision
   */
  commit(changes, deadline) {
    const batch = changes.map(toPartition);
    batch.push({
      type: 'put',
      key: HEAD,
      value: (this.#head ??= `${this.#context.settings.id} ${this.node.whoami()}`),
    });
    return this.#partition.batch(batch, this.#callOptions(deadline));
  }

  /**
   * Resolves when this database and enough other databases have applied the committed `revision`.
   * @param {number} revision
   * @param {number} deadline
   * @returns {Promise<void>}
   */
  async confirm(revision, deadline) {
    this.replicas.want(revision);
    await this.#until(() => this.#has(revision) && this.replicas.have(revision), deadline);
  }

  /**
   * Resolves when this database has every write that was committed before the call.
   * @param {number} deadline
   * @returns {Promise<void>}
   */
  async catchUp(deadline) {
    const head = await this.#partition.get(HEAD, this.#callOptions(deadline));
    await this.#until(() => this.#has(head?.revision ?? 0), deadline);
  }

  /** Resolves when neither the node nor the database is in use. @returns {Promise<void>} */
  async close() {
    this.isServing = false;
    this.#life.abort(failure('RING_CLOSED', 'the node has closed'));
    this.#context.changed.notify();
    await Promise.all([this.following, this.node.close({ timeout: 1000 })]);
  }

  async #addOwnKeys() {
    const { directory, store, report } = this.#context;
    const cluster = this.node.clusterId();
    if (directory.state.imported === cluster) return;
    const { count, first } = await addMissing(this.node, store, { signal: this.signal });
    this.signal.throwIfAborted();
    // Persist this before the member counts as started, or a restart could bring back deleted keys.
    await directory.save({ imported: cluster });
    if (count === 0) return;
    const keys = `${count} keys of this database, such as ${JSON.stringify(String(first))}`;
    report(failure('RING_CONFLICT', `the cluster's values replace those of ${keys}`));
  }

  /** @param {number} revision */
  #has(revision) {
    if (this.#follower.applied >= revision) return true;
    if (this.#follower.error) throw this.#follower.error;
    return false;
  }

  /** @param {() => boolean} test @param {number} deadline */
  #until(test, deadline) {
    return this.#context.changed.until(() => {
      if (test()) return true;
      if (performance.now() < deadline) return false;
      throw failure('RING_TIMEOUT', 'a database has not caught up in time');
    }, this.signal);
  }

  /** @param {number} deadline */
  #callOptions(deadline) {
    return { timeout: Math.max(1, Math.ceil(deadline - performance.now())), signal: this.signal };
  }

  /**
   * Retries a startup step until it succeeds. The node stays open meanwhile, because the other
   * members need its vote.
   * @template T
   * @param {() => Promise<T>} step
   * @returns {Promise<T>}
   */
  async #retry(step) {
    for (;;) {
      try {
        return await step();
      } catch (error) {
        this.signal.throwIfAborted();
        const isOutage = ['RING_TIMEOUT', 'RING_OUTCOME_UNKNOWN'].includes(Object(error).code);
        if (!isOutage) this.#context.report(toError(error));
        if (Object(error).code === 'RING_INVALID') {
          this.refusal = toError(error);
          await this.#context.changed.until(() => false, this.signal);
        }
        await pause(RETRY, this.signal);
      }
    }
  }
}

exports.Session = Session;
