// @ts-check
'use strict';
// The API of the package borough, implemented on the partitions of a libring member.

const { EventEmitter } = require('node:events');
const { failure, settle } = require('../shared/callbacks.js');
const { Courier, refuse } = require('../shared/courier.js');
const { Member } = require('../shared/member.js');
const { MESSAGE_LIMITS, handlerError, replyTo, unpack } = require('../shared/messages.js');
const { PARTITION } = require('../shared/rank.js');
const { callbackOf, createPartition } = require('./partition.js');
const { replicasOf, replicated } = require('./replicas.js');

/** @typedef {import('../../index.js').Answer} Answer */
/** @typedef {import('../../index.js').Incoming} Incoming */
/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {import('./types.js').Options} Options */
/** @typedef {(error: Error | null) => void} Done */

const ROUTE = 'borough/request';
const CALLABLES_MAX = 1024;
const LIMITS = { ...MESSAGE_LIMITS, valueBytes: 12 << 20, batchOps: 32_768 };

class Node extends EventEmitter {
  #member;
  #courier;
  #shards;
  /** @type {Promise<void> | undefined} */
  #started;
  #isStartCalled = false;
  #hasOpened = false;
  #isStopped = false;
  /** The partitions of recent requests, by name. @type {Map<string, Function>} */
  #callables = new Map();
  /**
   * Requests that arrive before the callback of `start` has run. They are held because programs add
   * their listener in that callback. libring limits the number of held requests.
   * @type {[Incoming, Answer][] | undefined}
   */
  #held = [];

  /** @param {Options | null} [given] */
  constructor(given) {
    super();
    const options = given ?? {};
    this.#shards = options.ring?.shards || undefined;
    this.#member = this.#createMember(options);
    this.#courier = new Courier(this.#member, options.ring?.timeout);
    this.#member.on('warning', (error) => this.emit('warning', error));
    this.#member.on('halt', (error) => this.emit('error', error));
  }

  /** @param {Done} [callback] */
  start(callback = this.#report) {
    if (this.#isStartCalled) throw failure('RING_MISUSE', 'already starting...');
    this.#isStartCalled = true;
    settle(this.#start(), (error) => callback(error));
    return this;
  }

  /** @param {Done} [callback] */
  stop(callback = this.#report) {
    this.#isStopped = true;
    settle(this.#member.close(), (error) => callback(error));
    return this;
  }

  whoami() {
    void this.#start();
    if (this.#hasOpened) return this.#member.address;
    throw failure('RING_MISUSE', 'the node has no address yet: call whoami() after start');
  }

  /**
   * @param {string | string[]} addresses
   * @param {Done} [callback]
   */
  join(addresses, callback = this.#report) {
    const met = Promise.all([this.#start(), this.#member.meet(addresses)]);
    const joined = met.then(() => replicated(this.#member, this.#shards));
    settle(joined, (error) => callback(error));
    return this;
  }

  /**
   * @param {string} name
   * @param {unknown} payload
   * @param {import('../shared/courier.js').Callback} callback
   */
  request(name, payload, callback) {
    callbackOf('request', [callback]);
    void this.#start();
    try {
      this.#courier.send(leaderOf(checkName(name)), payload, callback);
    } catch (error) {
      refuse(payload, handlerError(error), callback);
    }
    return this;
  }

  /** @param {string} given */
  partition(given) {
    const name = checkName(given);
    void this.#start();
    return createPartition(name, {
      read: (work) => this.#call('read', (node) => work(node.partition(name))),
      write: (work) => this.#call('write', (node) => work(node.partition(name))),
      info: () => this.#call('read', (node) => replicasOf(node, name)).then(toInfo),
    });
  }

  /**
   * @param {string} name
   * @param {(error: Error | null, peers?: { address: string, skiff: string }[]) => void} callback
   */
  partitionPeers(name, callback) {
    callbackOf('partitionPeers', [callback]);
    void this.#start();
    const replicas = this.#call('read', (node) => replicasOf(node, checkName(name)));
    const peers = replicas.then((all) => all.map(({ address, skiff }) => ({ address, skiff })));
    settle(peers, callback);
    return this;
  }

  #otherPartition = (/** @type {string} */ name) => this.partition(name);

  /** The default callback: it emits a failure as `error`. @type {Done} */
  #report = (error) => void (error && this.emit('error', error));

  /** @param {Options} options */
  #createMember({ base, address, cluster = {}, subnode, ring }) {
    const { hashring = {}, ...upring } = cluster.upring ?? {};
    const { location, db } = subnode?.skiff ?? {};
    const warn = (/** @type {string} */ text) =>
      process.nextTick(() => this.emit('warning', failure('RING_UNSUPPORTED', text)));
    const isMemdown = Boolean(db) && /^memdown$/i.test(Object(db).name);
    if (db && !isMemdown && !location && !ring?.data && !ring?.memory) {
      const remedy = 'set subnode.skiff.location, or remove db to keep the data in memory';
      throw failure('RING_INVALID', `subnode.skiff.db needs a directory: ${remedy}`);
    }
    for (const name of ['base', 'ringname', 'local'].filter((name) => name in hashring))
      warn(`cluster.upring.hashring.${name} is ignored: use base, cluster.name or address.host`);
    return new Member({
      host: address?.host ?? upring.host,
      port: hashring.port ?? upring.port,
      base: [base ?? []].flat(),
      joinTimeout: hashring.joinTimeout,
      directory: isMemdown ? undefined : location,
      options: {
        cluster: cluster.name ?? 'borough',
        replication: (cluster.redundancy ?? 2) + 1,
        limits: LIMITS,
        logLevel: 'warn',
        log: (_level, line) => this.emit('warning', new Error(line)),
      },
      ring,
      setUp: (node) => {
        this.#hasOpened = true;
        node.handle(ROUTE, (request, response) => this.#onRequest(request, response));
      },
    });
  }

  /** Starts the node once. If that fails, every call gets the error. */
  #start() {
    if (this.#started) return this.#started;
    this.#started = this.#member.start().then(() => replicated(this.#member, this.#shards));
    this.#started.then(
      () => setImmediate(() => this.#release()),
      () => {},
    );
    return this.#started;
  }

  #release() {
    const held = this.#held ?? [];
    this.#held = undefined;
    for (const [request, response] of held) this.#onRequest(request, response);
  }

  /**
   * Runs a call, and repeats it after an interruption or after the node has moved to another
   * cluster (`shared/meeting.js`). A write with an unknown outcome is not repeated.
   * @template T
   * @param {'read' | 'write'} access
   * @param {(node: RingNode) => Promise<T>} call
   * @returns {Promise<T>}
   */
  #call(access, call) {
    /** @type {RingNode | undefined} */
    let used;
    const result = this.#member[access]((node) => call((used = node)));
    return result.catch((error) => {
      const isReplaced = used !== undefined && used !== this.#member.node;
      const isRepeatable = access === 'read' || !error.outcomeUnknown;
      if (isRepeatable && (isReplaced || error.code === 'RING_INTERRUPTED'))
        return this.#call(access, call);
      throw error;
    });
  }

  /**
   * @param {Incoming} request
   * @param {Answer} response
   */
  #onRequest(request, response) {
    // A stopping node would fail the handler's calls. Leave the request unanswered, so that it goes
    // to the next leader.
    if (this.#isStopped) return;
    if (this.#held) return void this.#held.push([request, response]);
    const answer = replyTo(response);
    /** @type {import('../shared/messages.js').Reply} */
    const reply = (error, value) => {
      if (!this.#isStopped || Object(error).code !== 'RING_CLOSED') answer(error, value);
    };
    /** @param {unknown} thrown */
    const fail = (thrown) => {
      if (response.writableEnded || response.destroyed) this.emit('warning', handlerError(thrown));
      else reply(handlerError(thrown));
    };
    const listeners = /** @type {Function[]} */ (this.rawListeners('request'));
    try {
      if (listeners.length === 0) throw new Error('no request listener');
      const partition = this.#callable(String(request.partition?.name));
      const incoming = { body: unpack(request), partition, otherPartition: this.#otherPartition };
      // `emit` would leave the request without an answer when an async listener rejects.
      for (const listener of listeners) listener.call(this, incoming, reply)?.catch?.(fail);
    } catch (thrown) {
      fail(thrown);
    }
  }

  /**
   * Returns a request's partition object. The object can also be called as a function, to get
   * another partition.
   * @param {string} given
   */
  #callable(given) {
    const known = this.#callables.get(given);
    if (known) return known;
    const { name, ...methods } = this.partition(given);
    const partition = Object.assign(
      (/** @type {string} */ other) => this.partition(other),
      methods,
    );
    if (this.#callables.size >= CALLABLES_MAX) this.#callables.clear();
    this.#callables.set(name, partition);
    return Object.defineProperty(partition, 'name', { value: name });
  }
}

/**
 * @param {string} name of a partition
 * @returns {import('../shared/courier.js').Target}
 */
function leaderOf(name) {
  return {
    name: `the leader of the partition ${JSON.stringify(name)}`,
    locate: () => name,
    isReachable: (node, timeout) =>
      node
        .partition(name)
        .get('\0', { timeout })
        .then(
          () => true,
          () => false,
        ),
    request: (node, body, options) => node.partition(name).request(ROUTE, body, options),
  };
}

/** @param {import('./replicas.js').Replica[]} replicas */
function toInfo(replicas) {
  const peers = replicas.map(({ skiff, leader, connected }) => ({ id: skiff, leader, connected }));
  const [first] = replicas;
  return {
    node: first?.address,
    peers: peers.map(({ id }) => id),
    subnode: { source: first?.skiff, peers },
  };
}

/**
 * @param {unknown} given
 * @returns {string}
 */
function checkName(given) {
  const name = typeof given === 'number' ? String(given) : given;
  if (typeof name !== 'string' || name === '' || Buffer.byteLength(name) > 255)
    throw failure('RING_INVALID', 'the name of a partition must be a string of 1 to 255 bytes');
  if (name !== PARTITION) return name.toWellFormed();
  throw failure('RING_INVALID', `the partition ${name} belongs to libring: use another name`);
}

/**
 * @param {Options} [options]
 * @returns {Node}
 */
function Borough(options) {
  return Reflect.construct(Node, [options], new.target ?? Node);
}
Borough.prototype = Node.prototype;

module.exports = Borough;
