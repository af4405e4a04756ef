// @ts-check
'use strict';
// A cluster member that keeps its address while its libring node is replaced.
//
// The compatibility modules emulate older packages, whose nodes start alone and merge later.
// libring clusters never merge. A `Member` therefore replaces its node whenever it meets another
// cluster and moves there (`meeting.js`), and queues the module's calls meanwhile.

const { randomUUID } = require('node:crypto');
const { EventEmitter } = require('node:events');
const { setTimeout: delay } = require('node:timers/promises');
const { failure, toError } = require('./callbacks.js');
const { depart } = require('./depart.js');
const { markClosing } = require('./directory.js');
const { Follower } = require('./follower.js');
const { Gate } = require('./gate.js');
const { Meeting } = require('./meeting.js');
const { Opener } = require('./opener.js');

/** @typedef {import('../../index.js').OpenOptions} OpenOptions */
/** @typedef {import('../../index.js').RingNode} RingNode */
/**
 * Saves a module's state as JSON before a move to another cluster, and restores it there. `restore`
 * must be idempotent.
 * @typedef {object} Carry
 * @property {(node: RingNode) => Promise<any>} save
 * @property {(node: RingNode, saved: any) => Promise<void>} restore
 */
/**
 * @typedef {object} MemberOptions
 * @property {string} [host]
 * @property {() => string} [oldDefaultHost] the default `host` if non-loopback hosts are allowed
 * @property {number | string} [port] default: any free port
 * @property {boolean} [client]
 * @property {readonly string[]} [base] addresses to meet before `start` resolves
 * @property {number} [joinTimeout] milliseconds to wait for an answer from `base`. Default: 5,000
 * @property {OpenOptions} [options] the module's options
 * @property {OpenOptions} [ring] the program's options, which override `options`
 * @property {string} [cookie] clusterluck's shared secret
 * @property {string} [directory] keeps the member on disk
 * @property {boolean} [isStateless] the module never calls `write`, so its members may abandon a
 *   cluster that has lost its majority
 * @property {(node: RingNode) => void} [setUp] prepares each new node before it serves requests
 * @property {Carry} [carry]
 */

/** How long running calls may continue before their node is replaced or closed, in milliseconds. */
const GRACE = 300;

/**
 * Events: `open(node)` when a new node takes calls, `left`, `warning(error)`, `halt(error)`.
 */
class Member extends EventEmitter {
  #given;
  #opener;
  #gate;
  /** @type {Meeting | Follower} */
  #peers;
  #stop = new AbortController();
  /** The open node, even while calls are queued. @type {RingNode | undefined} */
  #node;
  /** @type {RingNode | undefined} */
  #announced;
  /** Calls wait while this count is above 0. It is initially 1, and `start` decrements it. */
  #holds = 1;
  #writes = 0;
  #seals = 0;
  /**
   * The node that `#seal` has stopped for a move. Its state may already have been saved, so it must
   * acknowledge no more writes.
   */
  #sealed = /** @type {RingNode | undefined} */ (undefined);
  /** Resolves when the last task queued by `#exclusive` has ended. @type {Promise<unknown>} */
  #changed = Promise.resolve();
  #clientAddress = `client-${randomUUID()}`;
  /** @type {NodeJS.Timeout | undefined} */
  #keepAlive;
  /** @type {Promise<void> | undefined} */
  #started;
  /** @type {Promise<void> | undefined} */
  #closed;
  #isUp = false;

  /** @param {MemberOptions} given */
  constructor(given) {
    super();
    this.#given = given;
    this.#opener = new Opener(given);
    this.#gate = new Gate((isWrite) => this.#admit(isWrite), this.#opener.timeout);
    /** @type {import('./meeting.js').Host} */
    const host = {
      opener: this.#opener,
      signal: this.#stop.signal,
      node: () => this.#node,
      isUp: () => this.#isUp,
      exclusive: (work) => this.#exclusive(work),
      replace: (open) => this.#replace(open),
      seal: () => this.#seal(),
      flush: () => this.#gate.flush(),
      warn: (error) => this.#emit('warning', toError(error)),
    };
    this.#peers = given.client ? new Follower(host) : new Meeting(host, given);
  }

  /** `host:port`, stable after the first open. For a client it is a unique placeholder. */
  get address() {
    return this.#given.client ? this.#clientAddress : this.#opener.address;
  }

  /** The node, unless it is being opened or replaced. */
  get node() {
    return this.#holds === 0 ? this.#node : undefined;
  }

  /**
   * Opens the node and meets the `base` addresses. Rejects with a `JoinFailedError` if none
   * responds.
   * @returns {Promise<void>}
   */
  start() {
    return (this.#started ??= this.#start());
  }

  /**
   * Runs a call at once if the node is open. Otherwise the call waits in a FIFO queue.
   * @template T
   * @param {(node: RingNode) => T | Promise<T>} call
   * @returns {Promise<T>}
   */
  use(call) {
    return this.#gate.pass(call, false);
  }

  /**
   * Like `use`, for a call that stores data. A move to another cluster never loses an acknowledged
   * write. A write that ends while its cluster is moving fails with `RING_CLOSED` and an unknown
   * outcome.
   * @template T
   * @param {(node: RingNode) => T | Promise<T>} call
   * @returns {Promise<T>}
   */
  write(call) {
    return this.#gate.pass(this.#given.carry ? (node) => this.#fenced(call, node) : call, true);
  }

  /**
   * Resolves when this member shares a cluster with every member at `addresses` that responds.
   * @param {string | readonly string[]} addresses
   * @returns {Promise<void>}
   */
  async meet(addresses) {
    await this.start();
    await this.#peers.meet([addresses].flat(), this.#given.joinTimeout);
  }

  /**
   * Moves an in-memory member to `directory`. With `cluster`, the member leaves its cluster and
   * starts a new one of that name.
   * @param {{ directory?: string, cluster?: string }} changes
   * @returns {Promise<void>}
   */
  async reopen({ directory, cluster }) {
    if (this.#started) await this.#started;
    const opener = this.#opener;
    if (cluster !== undefined) opener.cluster = cluster;
    if (!this.#started) return void (opener.directory ??= directory);
    this.#holds++;
    try {
      if (cluster !== undefined) await this.#exclusive(() => this.#meeting().leave(false));
      if (directory !== undefined) await this.#meeting().moveToDisk(directory);
    } finally {
      this.#release();
    }
  }

  /**
   * Leaves the cluster, and continues as a new cluster of one at the same address.
   * @returns {Promise<void>}
   */
  async leave() {
    await this.start();
    await this.#exclusive(() => this.#meeting().leave(false));
    this.#emit('left');
  }

  /** @returns {Promise<void>} */
  close() {
    if (this.#closed) return this.#closed;
    this.#closed = this.#close();
    if (this.#opener.directory !== undefined) markClosing(this.#opener.directory, this.#closed);
    return this.#closed;
  }

  async #start() {
    const { base = [], client, joinTimeout } = this.#given;
    try {
      this.#stop.signal.throwIfAborted();
      // Keeps the process alive. `node.ref()` would not do so while the node is being replaced.
      this.#keepAlive = setInterval(() => {}, 2 ** 30);
      const first = () => this.#opener.resume(this.#stop.signal);
      if (!client) await this.#exclusive(() => this.#replace(first));
      await this.#peers.meet([base].flat(), joinTimeout);
      this.#stop.signal.throwIfAborted();
    } catch (thrown) {
      const { signal } = this.#stop;
      const error = toError(signal.aborted ? signal.reason : thrown);
      this.#gate.close(error);
      await this.close();
      throw error;
    }
    this.#isUp = true;
    this.#release();
  }

  async #close() {
    const error = failure('RING_CLOSED', 'the node is closed');
    this.#stop.abort(error);
    this.#gate.close(error);
    await this.#changed;
    const node = this.#node;
    try {
      const isInMemory = !this.#given.client && this.#opener.directory === undefined;
      // A halted node cannot leave, and must still close.
      if (node && isInMemory) await depart(node).catch(() => {});
      this.#node = undefined;
      await node?.close({ timeout: GRACE });
    } finally {
      await this.#opener.release();
      clearInterval(this.#keepAlive);
    }
  }

  /** @param {boolean} isWrite */
  #admit(isWrite) {
    const node = this.node;
    return node && (!isWrite || this.#meeting().mayWrite(node)) ? node : undefined;
  }

  /**
   * @template T
   * @param {(node: RingNode) => T | Promise<T>} call
   * @param {RingNode} node
   * @returns {Promise<T>}
   */
  async #fenced(call, node) {
    this.#writes++;
    try {
      const result = await call(node);
      if (node !== this.#sealed) return result;
      const text = 'the node moved to another cluster during the call: repeat the call';
      throw failure('RING_CLOSED', text, { outcomeUnknown: true });
    } finally {
      this.#writes--;
    }
  }

  /**
   * Seals the node: queues new calls, waits up to `GRACE` for running writes, and then stops
   * acknowledging writes.
   * @returns {Promise<() => void>} a function that ends the seal; a replaced node stays sealed
   */
  async #seal() {
    const node = this.#node;
    this.#holds++;
    this.#seals++;
    const end = performance.now() + GRACE;
    while (this.#writes > 0 && performance.now() < end) await delay(5);
    this.#sealed = node;
    return () => {
      if (--this.#seals === 0 && this.#sealed === this.#node) this.#sealed = undefined;
      this.#release();
    };
  }

  #release() {
    if (--this.#holds > 0 || this.#stop.signal.aborted) return;
    const node = this.#node;
    if (node && node !== this.#announced) {
      this.#announced = node;
      this.emit('open', node);
    }
    this.#gate.flush();
  }

  /**
   * Runs tasks that may replace the node, one at a time.
   * @template T
   * @param {() => Promise<T>} work
   * @returns {Promise<T>}
   */
  #exclusive(work) {
    const done = this.#changed.then(() => {
      this.#stop.signal.throwIfAborted();
      return work();
    });
    this.#changed = done.catch(() => {});
    return done;
  }

  /**
   * Closes the node and opens its replacement. If that fails, the member halts.
   * @param {() => Promise<RingNode>} open
   */
  async #replace(open) {
    const old = this.#node;
    this.#node = undefined;
    this.#holds++;
    try {
      await old?.close({ timeout: GRACE });
      const node = (this.#node = await open());
      node.on('halt', (error) => this.#emit('halt', error));
      node.on('left', () => this.#onLeft(node));
      const attached = this.#peers.attach(node);
      this.#given.setUp?.(node);
      if (!this.#given.client) node.serve();
      await this.#opener.commit();
      await attached;
    } catch (thrown) {
      if (this.#isUp && !this.#stop.signal.aborted) {
        this.#gate.close(toError(thrown));
        this.#emit('halt', toError(thrown));
      }
      throw thrown;
    } finally {
      this.#release();
    }
  }

  /**
   * Called when the node has left its cluster at another member's request.
   * @param {RingNode} node
   */
  #onLeft(node) {
    // `#replace` reports its own failure.
    this.#exclusive(async () => {
      if (node !== this.#node) return;
      await this.#meeting().leave(true);
      this.#emit('left');
    }).catch(() => {});
  }

  #meeting() {
    if (this.#peers instanceof Meeting) return this.#peers;
    throw failure('RING_MISUSE', 'a client holds no data: make this call on a member');
  }

  /**
   * Emits outside the promise chain, so that an error thrown by a listener is an uncaught
   * exception.
   * @param {string} event
   * @param {unknown[]} args
   */
  #emit(event, ...args) {
    process.nextTick(() => this.emit(event, ...args));
  }
}

exports.Member = Member;
