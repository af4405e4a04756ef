// @ts-check
'use strict';
// A member that outlives its node.
//
// Nodes of the old packages start alone and merge later, whereas libring clusters never merge. A
// `Member` therefore replaces its node whenever `meeting.js` moves it to another cluster, and holds
// the module's calls meanwhile.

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
 * State that the side which gives way takes along, as JSON. `restore` must be idempotent.
 * @typedef {object} Carry
 * @property {(node: RingNode) => Promise<any>} save
 * @property {(node: RingNode, saved: any) => Promise<void>} restore
 */
/**
 * @typedef {object} MemberOptions
 * @property {string} [host]
 * @property {() => string} [oldDefaultHost] used without `host` if the node may be public
 * @property {number | string} [port] default: any free port
 * @property {boolean} [client]
 * @property {readonly string[]} [base] addresses to meet before `start` resolves
 * @property {number} [joinTimeout] milliseconds to wait for an answer from `base`. Default: 5,000
 * @property {OpenOptions} [options] the module's options
 * @property {OpenOptions} [ring] the program's options, which win
 * @property {string} [cookie] clusterluck's shared secret
 * @property {string} [directory] keeps the member on disk
 * @property {boolean} [isStateless] the module never calls `write`, so its members may abandon a
 *   cluster that has lost its majority
 * @property {(node: RingNode) => void} [setUp] prepares each new node before it serves requests
 * @property {Carry} [carry]
 */

/** Milliseconds that calls under way get to finish before their node is replaced or closed. */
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
  /** The open node, also while calls are held. @type {RingNode | undefined} */
  #node;
  /** @type {RingNode | undefined} */
  #announced;
  /** Calls wait while this is above 0. The first hold ends with `start`. */
  #holds = 1;
  #writes = 0;
  #seals = 0;
  /** A node whose state may have been saved: it must acknowledge no further write. */
  #sealed = /** @type {RingNode | undefined} */ (undefined);
  /** The end of the last change of node. @type {Promise<unknown>} */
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

  /** `host:port`, stable from the first open on. A client has a unique text. */
  get address() {
    return this.#given.client ? this.#clientAddress : this.#opener.address;
  }

  /** The node, unless it is being opened or replaced. */
  get node() {
    return this.#holds === 0 ? this.#node : undefined;
  }

  /**
   * Opens the node and meets `base`. If none of those answers, the error is a `JoinFailedError`.
   * @returns {Promise<void>}
   */
  start() {
    return (this.#started ??= this.#start());
  }

  /**
   * Runs a call at once if the node is open. Otherwise it waits, in order.
   * @template T
   * @param {(node: RingNode) => T | Promise<T>} call
   * @returns {Promise<T>}
   */
  use(call) {
    return this.#gate.pass(call, false);
  }

  /**
   * As `use`, for a call that stores data. A meeting drops no write that has resolved. One that
   * ends while its cluster moves fails with `RING_CLOSED` and an unknown outcome.
   * @template T
   * @param {(node: RingNode) => T | Promise<T>} call
   * @returns {Promise<T>}
   */
  write(call) {
    return this.#gate.pass(this.#given.carry ? (node) => this.#fenced(call, node) : call, true);
  }

  /**
   * Resolves when this member is in one cluster with those at the addresses that answer.
   * @param {string | readonly string[]} addresses
   * @returns {Promise<void>}
   */
  async meet(addresses) {
    await this.start();
    await this.#peers.meet([addresses].flat(), this.#given.joinTimeout);
  }

  /**
   * Moves a member in memory to disk, or gives a cluster of one another name.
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
      // `node.ref()` would lapse between two nodes.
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
   * Holds new calls, and stops acknowledging those that are under way.
   * @returns {Promise<() => void>} undoes both, unless the node has been replaced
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
   * Runs changes of the node one at a time.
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
   * Closes the node and opens the next. If that fails, the member halts.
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

  /** Another member has told this one to leave. @param {RingNode} node */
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
   * Emits outside the promise chain, so that a listener's throw is an uncaught exception.
   * @param {string} event
   * @param {unknown[]} args
   */
  #emit(event, ...args) {
    process.nextTick(() => this.emit(event, ...args));
  }
}

exports.Member = Member;
