// @ts-check
'use strict';
// A cluster member that keeps its address while its libring node is replaced.
//
// The compatibility modules emulate older packages, whose nodes start alone and merge later.
// libring clusters never merge. A `Member` therefore replaces its node whenever it meets another
// cluster and moves there (`meeting.js`), and queues the module's calls meanwhile.

const { randomUUID } = require('node:crypto');
const { EventEmitter } = require('node:events');
const { failure, toError } = require('./callbacks.js');
const { depart } = require('./depart.js');
const { markClosing } = require('./directory.js');
const { Follower } = require('./follower.js');
const { Gate } = require('./gate.js');
const { Meeting } = require('./meeting.js');
const { Opener } = require('./opener.js');
const { readFate } = require('./rank.js');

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
  /** Resolves when the calls of `meet` so far have ended. @type {Promise<unknown> | undefined} */
  #meetings;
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
    this.#gate = new Gate((access) => this.#admit(access), this.#opener.timeout);
    /** @type {import('./meeting.js').Host} */
    const host = {
      opener: this.#opener,
      signal: this.#stop.signal,
      node: () => this.#node,
      isUp: () => this.#isUp,
      exclusive: (work) => this.#exclusive(work),
      replace: (open) => this.#replace(open),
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

  /** Whether the member has brought the data of its earlier clusters into its current one. */
  get isSettled() {
    return this.#opener.isSettled;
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
    return this.#gate.pass(call, 'use');
  }

  /**
   * Like `use`, but the call first waits for earlier calls of `meet`, and for carried data.
   * @type {<T>(call: (node: RingNode) => T | Promise<T>, access?: 'read' | 'write') => Promise<T>}
   */
  read(call, access = 'read') {
    const pass = () => this.#gate.pass(call, access);
    return this.#meetings?.then(pass) ?? pass();
  }

  /**
   * Like `read`, for a call that stores data. A move to another cluster never loses an acknowledged
   * write. A write that ends while its cluster is moving fails with an unknown outcome.
   * @type {Member['use']}
   */
  write(call) {
    if (!this.#given.carry) return this.read(call, 'write');
    return this.read(async (node) => {
      const result = await call(node);
      await this.#meeting().confirm(node);
      return result;
    }, 'write');
  }

  /**
   * Resolves when this member shares a cluster with every member at `addresses` that responds.
   * @param {string | readonly string[]} addresses
   * @returns {Promise<void>}
   */
  meet(addresses) {
    // A `leave` ends the meetings in progress, so a later meeting must wait for it.
    const begin = () => this.#peers.meet([addresses].flat(), this.#given.joinTimeout);
    const met = this.start().then(() => this.#changed.then(begin));
    const all = (this.#meetings = Promise.allSettled([this.#meetings, met]).then(() => {}));
    void all.then(() => this.#meetings === all && (this.#meetings = undefined));
    return met;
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
    this.#holds++;
    await this.#exclusive(() => this.#meeting().leave(false)).finally(() => this.#release());
    this.#emit('left');
  }

  /** @returns {Promise<void>} rejects if other nodes may lose data through the close */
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
      await this.close().catch((failed) => this.#emit('warning', failed));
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
      if (!this.#given.client && this.#opener.directory === undefined) await this.#handOver(node);
    } finally {
      this.#node = undefined;
      await Promise.resolve(node?.close({ timeout: GRACE })).finally(() => {
        clearInterval(this.#keepAlive);
        return this.#opener.release();
      });
    }
  }

  /** @param {RingNode | undefined} node */
  async #handOver(node) {
    const { isStateless } = this.#given;
    try {
      if (node) await depart(this.#opener, node, isStateless);
    } catch (error) {
      // A halted node cannot leave, and has reported its halt.
      const isLate = node && !isStateless && Object(error).code === 'RING_TIMEOUT';
      if (isLate && (await readFate(node).catch(() => 'data'))) throw error;
    }
    if (this.#opener.notes.cargo.length > 0)
      throw failure('RING_CLOSED', 'the node has closed during a move, with data of its old ring');
  }

  /** @param {import('./gate.js').Access} access */
  #admit(access) {
    const [node, isFree] = [this.node, access === 'use' || (access === 'read' && this.isSettled)];
    return node && (isFree || this.#meeting().mayWrite(node)) ? node : undefined;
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
