// @ts-check
'use strict';
// One replicator: it connects the database, the status connections to peers (`link.js`) and the
// libring node, and decides when to emit `ready`.

const { failure } = require('../shared/callbacks.js');
const { earlierClosed, markClosing } = require('../shared/directory.js');
const { closureOf } = require('./bootstrap.js');
const { Calls } = require('./calls.js');
const { Condition, scope } = require('./condition.js');
const { Directory } = require('./directory.js');
const { Membership } = require('./membership.js');
const { Mesh } = require('./mesh.js');

/** @typedef {import('./store.js').Done} Done */
/** @typedef {{ membership: Membership, stop(): Promise<void> }} Run */

class Replication {
  isClosed = false;
  #settings;
  #emitter;
  #changed = new Condition();
  #calls;
  #isReady = false;
  /** Set while the database is open. @type {Run | undefined} */
  #run;
  /** Resolves when all earlier nodes have closed. @type {Promise<unknown>} */
  #stopped;
  /** Resolves when no earlier node uses the database. @type {Promise<unknown> | undefined} */
  #released;
  /** The last failure that was reported. @type {Error | undefined} */
  #problem;

  /**
   * @param {import('./settings.js').Settings} settings
   * @param {import('node:events').EventEmitter} emitter
   * @param {Promise<unknown> | undefined} earlier the close of the database's last replicator
   */
  constructor(settings, emitter, earlier) {
    this.#settings = settings;
    this.#emitter = emitter;
    this.#stopped = this.#released = earlier ?? Promise.resolve();
    this.mesh = new Mesh(settings, this.#changed, (event, ...args) => this.#emit(event, ...args));
    const gate = {
      forWrites: () => (this.#isReady ? this.#serving() : undefined),
      forReads: () => {
        const session = this.#serving();
        return session && !this.mesh.hasBacklog() ? session : undefined;
      },
      onBacklog: (/** @type {boolean} */ backlog) => this.mesh.announce({ backlog }),
      obstacle: () => this.#obstacle(),
    };
    this.#calls = new Calls(gate, settings.timeout);
    this.#changed.watch(() => {
      const isReady = this.#hasEnoughPeers();
      if (isReady !== this.#isReady) this.#emit(isReady ? 'ready' : 'notready');
      this.#isReady = isReady;
      const refusal = this.#run?.membership.session?.refusal;
      if (refusal) this.#calls.endAll(refusal, true);
      this.#calls.drive();
    });
  }

  /** @param {import('./store.js').Change[]} changes @param {Done} done @returns {void} */
  write(changes, done) {
    if (this.isClosed) process.nextTick(done, closed());
    else if (changes.length >= this.#settings.batchOps) {
      const text = `a batch has at most ${this.#settings.batchOps - 1} changes: split it`;
      process.nextTick(done, failure('RING_INVALID', text));
    } else this.#calls.write(changes, done);
  }

  /** @param {Done} done @returns {void} */
  read(done) {
    if (this.isClosed) done();
    else this.#calls.read(done);
  }

  /** @param {import('./store.js').Store} store @returns {void} */
  onOpen(store) {
    if (this.isClosed || this.#run) return;
    const life = scope();
    const directory = new Directory(store, this.#settings.ring);
    const context = {
      settings: this.#settings,
      changed: this.#changed,
      mesh: this.mesh,
      store,
      directory,
      report: (/** @type {Error} */ error) => this.#report(error),
    };
    const membership = new Membership(context, life.signal);
    // Read these promises now. Later they could include the closing of the node that is opened
    // here, and the node would wait for itself.
    const earlier = Promise.all([this.#stopped, directory.root && earlierClosed(directory.root)]);
    // Start after the constructor's tick, in which the program may still add peers.
    const ended = earlier.then(() => new Promise(setImmediate)).then(() => membership.run());
    const stop = () => {
      // Once a session serves, only its follower uses the database.
      this.#released = membership.session?.isServing ? membership.session.following : ended;
      life.abort(closed());
      this.#changed.notify();
      if (directory.root) markClosing(directory.root, ended);
      return ended;
    };
    this.#run = { membership, stop };
  }

  /**
   * Closes the database and the node. The database closes first if it can, because programs reopen
   * it without waiting. The result waits for the node, because they may then delete the directory.
   * @param {() => Promise<void>} closeStore
   */
  async onClose(closeStore) {
    const canEnd = () => this.#calls.isIdle || this.isClosed || !this.#isReady || !this.#serving();
    await this.#changed.until(canEnd);
    this.#calls.endAll(failure('RING_CLOSED', 'the database has closed'), true);
    const stopped = this.#stop();
    await this.#released;
    await closeStore().finally(() => stopped);
  }

  /** @returns {Promise<unknown>} */
  close() {
    if (this.isClosed) return this.#stopped;
    this.isClosed = true;
    this.#calls.endAll(closed(), !this.#run);
    void this.#stop();
    this.mesh.close();
    this.#changed.notify();
    this.#changed.close();
    return this.#stopped;
  }

  #stop() {
    if (this.#run) this.#stopped = this.#run.stop();
    this.#run = undefined;
    return this.#stopped;
  }

  #serving() {
    const session = this.#run?.membership.session;
    return session?.isServing && !session.signal.aborted && !this.mesh.isMeeting()
      ? session
      : undefined;
  }

  #hasEnoughPeers() {
    const { minConsensus } = this.#settings;
    if (this.#isReady && !minConsensus) return true;
    if (this.isClosed) return false;
    if (minConsensus === 0) return true;
    const session = this.#run?.membership.session;
    if (!session?.isServing) return false;
    const { mesh } = this;
    /** @param {import('./link.js').Status | undefined} status */
    const isUp = (status) =>
      status?.id === mesh.own.id || session.replicas.isConnected(status?.name);
    if (minConsensus) return mesh.others(true).filter(isUp).length >= minConsensus;
    return mesh.own.listed.every((address) => isUp(mesh.at(address)));
  }

  #obstacle() {
    const { mesh } = this;
    const { missing } = closureOf(mesh, mesh.own);
    const reasons = [];
    if (!this.#run) reasons.push('the database is not open');
    else if (!mesh.own.cluster)
      reasons.push('the first start needs all peers, with the same secret or keys');
    else if (!this.#run.membership.session?.isServing)
      reasons.push('the start needs a majority, and the existing keys of all initial nodes');
    else if (!this.#isReady) reasons.push('too few peers are connected');
    else reasons.push('a majority, or a database that must confirm a write, does not respond');
    if (missing.length > 0) reasons.push(`no connection to ${missing.join(', ')}`);
    if (this.#problem) reasons.push(`last failure: ${this.#problem.message}`);
    return reasons.join('; ');
  }

  /**
   * Reports a background failure. The same message is not reported twice in a row.
   * @param {Error} error
   */
  #report(error) {
    if (error.message === this.#problem?.message) return;
    this.#problem = error;
    if (this.#emitter.listenerCount('error') > 0) this.#emit('error', error);
    else process.emitWarning(`libring/level-2pc: ${error.message}`, 'RingWarning');
  }

  /** Emits in the next tick, so that a listener may safely throw or close the replicator. */
  #emit(/** @type {string} */ event, /** @type {unknown[]} */ ...args) {
    process.nextTick(() => {
      if (event === 'error' && (this.isClosed || this.#emitter.listenerCount(event) === 0)) return;
      this.#emitter.emit(event, ...args);
    });
  }
}

/** @returns {Error} */
function closed() {
  return failure('RING_CLOSED', 'the replicator is closed: writes need an open replicator');
}

exports.Replication = Replication;
