// @ts-check
'use strict';

const addon = require('./addon.js');
const { backup } = require('./backup.js');
const { Call, Calls } = require('./calls.js');
const check = require('./check.js');
const { safely } = require('./dispatch.js');
const { RingError, cancelled, withCause } = require('./error.js');
const { toEvent } = require('./events.js');
const { Handlers } = require('./handlers.js');
const { toIds, withJson } = require('./json.js');
const { LEVELS, invalidOptions, read: readOptions } = require('./options.js');
const { attach, capture } = require('./origin.js');
const { Partition, partitions } = require('./partition.js');
const { fire, request } = require('./requests.js');
const { CONTENDED, Election, Lock, Semaphore } = require('./semaphore.js');
const { Topics } = require('./topics.js');
const { Transaction } = require('./transaction.js');
const { Connections } = require('./transport.js');
const { budgetOf } = require('./writes.js');

/** Bun and Deno only imitate the event loop of Node.js. */
const HAS_LIBUV = !(process.versions.bun || process.versions.deno);

const { RING_OK, RING_INVALID, RING_CLOSED, RING_EV_CLOSED } = addon.constants;
const { RING_OUTCOME_UNKNOWN } = addon.constants;
const {
  RING_OP_OWNERS,
  RING_OP_SLOT_OWNERS,
  RING_OP_CLUSTER_ID,
  RING_OP_MEMBERS,
  RING_OP_SERVE,
  RING_OP_STATUS,
  RING_OP_LEAVE,
  RING_OP_JOIN,
  RING_OP_REPLICATION,
  RING_OP_SET_REPLICATION,
  RING_OP_FINALIZE_UPGRADE,
  RING_OP_WAIT_UNTIL_READY,
} = addon.constants;
const {
  RING_OP_METRICS,
  RING_OP_VERDICT,
  RING_OP_TRACK,
  RING_OP_REPLICA,
  RING_FORCE,
  RING_NEXT,
  RING_WITH_CLIENTS,
} = addon.constants;

/** @typedef {import('./calls.js').CallOptions} CallOptions */
/** @typedef {import('./calls.js').Operation} Operation */
/** @typedef {import('./record.js').Record} Record */
/** @typedef {import('./handlers.js').Handler} Handler */
/** @typedef {import('./handlers.js').Pattern} Pattern */
/** @typedef {import('./requests.js').RequestOptions} RequestOptions */
/** @typedef {string | Uint8Array} Bytes */
/** @typedef {(next: bigint, before: bigint | undefined) => void} OnNext */
/** @typedef {{ signal?: AbortSignal, onNext?: OnNext }} TrackOptions */
/** @typedef {(value?: any) => void} Settle */

/** Milliseconds for which a closing node tries to end its claims and subscriptions. */
const RELEASE_TIMEOUT = 1000;
const SLOT_MAX = 0xffff;
const UNREADY_PREFIX = 'RING_UNREADY_';
const UNREADY = Object.entries(addon.constants).filter(([name]) => name.startsWith(UNREADY_PREFIX));

const nothing = () => undefined;

const OWNERS = {
  op: RING_OP_OWNERS,
  flags: 0,
  read: (/** @type {Record} */ record) =>
    Array.from(new BigUint64Array(Uint8Array.from(record.bytes()).buffer)),
};
const SLOT_OWNERS = { ...OWNERS, op: RING_OP_SLOT_OWNERS };
const CLUSTER_ID = {
  op: RING_OP_CLUSTER_ID,
  flags: 0,
  read: (/** @type {Record} */ record) => String(record.aId),
};
const WHOAMI = {
  op: RING_OP_MEMBERS,
  flags: 0,
  read: (/** @type {Record} */ record) => record.aId,
};
const SERVE = { op: RING_OP_SERVE, flags: 0, read: nothing };
/** @type {Operation} */
const METRICS = { op: RING_OP_METRICS, flags: 0, read: (record) => record.text() };
/** @type {Operation} */
const VERDICT = { op: RING_OP_VERDICT, flags: 0, read: (record) => JSON.parse(record.text()) };
/** @type {Operation} */
const JOIN = { op: RING_OP_JOIN, flags: 0, read: nothing };
/** @type {Operation} */
const REPLICA = { op: RING_OP_REPLICA, flags: 0, read: nothing };
/** @type {Operation} */
const REPLICATION = { op: RING_OP_REPLICATION, flags: 0, read: (record) => record.a };
const SET_REPLICATION = { op: RING_OP_SET_REPLICATION, flags: 0, read: nothing };
const FINALIZE_UPGRADE = { op: RING_OP_FINALIZE_UPGRADE, flags: 0, read: nothing };
const WAIT_UNTIL_READY = { op: RING_OP_WAIT_UNTIL_READY, flags: 0, read: nothing };

/** @param {Record} record */
function readMembers(record) {
  return JSON.parse(toIds(record.text())).map((/** @type {any} */ member) =>
    withJson({ ...member, id: BigInt(member.id) }),
  );
}

/** @param {Record} record */
function readStatus(record) {
  const { log_bytes: logBytes, uptime, groups, ...status } = JSON.parse(toIds(record.text()));
  return withJson({
    ...status,
    member: BigInt(status.member),
    boot: BigInt(status.boot),
    uptime: Number(uptime) / 1e6,
    logBytes,
    connected: status.connected.map(BigInt),
    members: status.members.map((/** @type {any[]} */ [id, state]) => ({ id: BigInt(id), state })),
    groups: groups.map((/** @type {any} */ group) => ({
      ...group,
      replica: BigInt(group.replica),
      leader: group.leader === null ? undefined : BigInt(group.leader),
    })),
  });
}

/** @param {[reason: number, message: string] | undefined} failure */
function toHealth(failure) {
  if (!failure) return { ok: true };
  const [number, message] = failure;
  const [name] = UNREADY.find(([, value]) => value === number) ?? [''];
  return { ok: false, reason: name.slice(UNREADY_PREFIX.length).toLowerCase(), message };
}

/**
 * @param {[status: number, text: string, cause?: number]} failure
 * @param {AbortSignal} [signal]
 */
function openError([status, text, cause = 0], signal) {
  if (signal?.aborted) {
    const isUndone = status !== RING_OUTCOME_UNKNOWN;
    return isUndone ? cancelled('open', signal) : new RingError(status, text).causedBy(signal);
  }
  const error = status === RING_INVALID ? invalidOptions(text) : new RingError(status, text);
  return withCause(error, cause);
}

/**
 * Opens a node and waits until it is up.
 * @param {import('../index.js').Options} [given]
 * @param {unknown[]} surplus
 * @returns {Promise<RingNode>}
 */
function open(given, ...surplus) {
  const origin = capture();
  return new Promise((resolve, reject) => {
    const options = readOptions(given);
    check.noSurplus('open', surplus);
    const signal = options.signal;
    if (signal?.aborted) throw cancelled('open', signal);
    const calls = new Calls(options.name, options.timeout);
    const node = new RingNode(calls, options.onGathering);
    const { numbers, texts, members, join, tags, limits, log, transport } = options;
    const { number } = calls;
    const queue = addon.openNode(number, numbers, texts, members, join, tags, limits, !!transport);
    if (Array.isArray(queue)) {
      calls.forget();
      throw openError(queue);
    }
    calls.queue = queue;
    if (transport) calls.connections = new Connections(transport, queue);
    // Keep the process alive until the open succeeds or fails.
    addon.hold(1);
    // After an abort, the promise rejects only once the node has stopped and freed its port.
    const onAbort = () => addon.cancelOpen(queue);
    signal?.addEventListener('abort', onAbort, { once: true });
    calls.reader.onLine = (level, line, lost) => {
      if (lost)
        safely(() =>
          log?.('warn', `${lost} lines of log output were lost: the event loop was too slow`),
        );
      safely(() => log?.(LEVELS[level - 1], line));
    };
    calls.reader.onOpened = () => {
      signal?.removeEventListener('abort', onAbort);
      if (!calls.openFailure && signal?.aborted && !options.keepsAdmitted) {
        // The node was up before the abort. This function is called again once that is undone.
        if (addon.withdraw(queue) === RING_OK) return;
        calls.openFailure = [RING_OUTCOME_UNKNOWN, 'the open could not be undone'];
      }
      const error = calls.openFailure && openError(calls.openFailure, signal);
      if (!error) {
        if (HAS_LIBUV) addon.attachLoop(queue);
        addon.hold(-1);
        resolve(node);
        node.tellEarly();
        return;
      }
      calls.reader.onFreed = () => {
        calls.forget();
        addon.hold(-1);
        reject(attach(error, origin));
      };
      addon.freeNode(queue);
    };
  });
}

/**
 * Returns the promise of a node's `close`, once that has begun.
 * @type {(node: RingNode) => Promise<void> | undefined}
 */
let closingOf;

/** A member of a cluster, or a client of one. */
class RingNode extends Topics {
  #calls;
  #handlers;
  #onGathering;
  /**
   * Events that arrived before `open` resolved.
   * @type {[name: string, event: unknown][] | undefined}
   */
  #early = [];
  /** Pending calls of `leave`. @type {{ resolve: Settle, reject: Settle }[]} */
  #leaving = [];
  /** @type {Promise<void> | undefined} */
  #closed = undefined;
  /** Receives the node's final status. @type {(status: number) => void} */
  #onClosed = () => {};
  #isHeld = false;

  static {
    closingOf = (node) => node.#closed;
  }

  /**
   * @param {Calls} calls
   * @param {((event: object) => void) | undefined} onGathering
   */
  constructor(calls, onGathering) {
    super(calls);
    this.#calls = calls;
    this.#onGathering = onGathering;
    this.#handlers = new Handlers(this, calls);
    calls.handlers = this.#handlers;
    calls.onEvent = (record) => this.#onEvent(record);
  }

  /** This node's own id. */
  whoami() {
    return this.#calls.ask(WHOAMI);
  }

  /** Whether this shared node currently runs the member. */
  get isHost() {
    return addon.isHost(this.#calls.queue);
  }

  /** The cluster's data format, as far as this node knows it. */
  get format() {
    return addon.format(this.#calls.queue);
  }

  /** Whether another cluster of the same name answers in place of this node's. */
  get isClusterReplaced() {
    return addon.isClusterReplaced(this.#calls.queue);
  }

  /** The cluster's id, which distinguishes clusters with the same name. */
  clusterId() {
    return this.#calls.ask(CLUSTER_ID);
  }

  /** Checks whether this node is connected to a majority and has caught up. */
  readiness() {
    return toHealth(addon.health(this.#calls.queue, true));
  }

  /**
   * Waits until this node is ready.
   * @param {CallOptions} [options]
   */
  async waitUntilReady(options) {
    await this.#calls.run(WAIT_UNTIL_READY, options);
  }

  /** Checks whether this node is open, has not halted, and makes progress. */
  liveness() {
    return toHealth(addon.health(this.#calls.queue, false));
  }

  /**
   * Lists the registered members and their states.
   * @param {{ clients?: boolean }} [options]
   */
  members(options) {
    const { clients = false } = check.options(options, ['clients']);
    const flags = check.flag('clients', clients) ? RING_WITH_CLIENTS : 0;
    return this.#calls.ask({ op: RING_OP_MEMBERS, flags, read: readMembers });
  }

  /**
   * Returns the status of a member.
   * @param {bigint} [member] default: this member
   * @param {CallOptions} [options]
   */
  async status(member, options) {
    const target = member === undefined ? 0n : check.member('member', member);
    const operation = { op: RING_OP_STATUS, flags: 0, read: readStatus };
    return this.#calls.run(operation, options, undefined, undefined, undefined, { target });
  }

  /**
   * Queries all members, and returns the verdict of `ring status`.
   * @param {CallOptions} [options]
   */
  async verdict(options) {
    return this.#calls.run(VERDICT, options);
  }

  /**
   * Returns this node's metrics in the Prometheus text format.
   * @param {CallOptions} [options]
   * @returns {Promise<string>}
   */
  async metrics(options) {
    return this.#calls.run(METRICS, options);
  }

  /**
   * Adds seed addresses through which to reach the members of the cluster.
   * @param {string | string[]} addresses
   * @param {CallOptions} [options]
   */
  async join(addresses, options) {
    const all = check.texts('addresses', typeof addresses === 'string' ? [addresses] : addresses);
    await Promise.all(
      all.map((address) => this.#calls.run(JOIN, options, undefined, undefined, address)),
    );
  }

  /**
   * Leaves the cluster. Resolves when this member's replicas have moved to other members.
   * @param {unknown[]} surplus
   */
  async leave(...surplus) {
    check.noOptions('node.leave', surplus);
    const origin = capture();
    addon.hold(1);
    try {
      const left = new Promise((resolve, reject) => this.#leaving.push({ resolve, reject }));
      left.catch(nothing); // the request to leave may fail first
      await this.#requestLeave(0n, 0, undefined);
      await left.catch((error) => Promise.reject(attach(error, origin)));
    } finally {
      addon.hold(-1);
    }
  }

  /**
   * Requests that another member leave. Resolves with that member's status once the member has
   * received the request.
   * @param {bigint} member
   * @param {CallOptions & { force?: boolean }} [options]
   */
  async tellToLeave(member, options) {
    const { force = false, ...rest } = check.options(options, ['timeout', 'signal', 'force']);
    return this.#requestLeave(
      check.member('member', member),
      check.flag('force', force) ? RING_FORCE : 0,
      rest,
    );
  }

  /**
   * @param {bigint} target
   * @param {number} flags
   * @param {CallOptions | undefined} options
   */
  #requestLeave(target, flags, options) {
    const operation = { op: RING_OP_LEAVE, flags, read: readStatus };
    return this.#calls.run(operation, options, undefined, undefined, undefined, { target });
  }

  /**
   * Reads the cluster's replication factor.
   * @param {CallOptions} [options]
   */
  async replication(options) {
    return this.#calls.run(REPLICATION, options);
  }

  /**
   * Sets the replication factor, 1 to 9. Replicas are added or removed afterwards.
   * @param {number} replicas
   * @param {CallOptions} [options]
   */
  async setReplication(replicas, options) {
    const limit = check.positive('replicas', replicas);
    return this.#calls.run(SET_REPLICATION, options, undefined, undefined, undefined, { limit });
  }

  /**
   * Switches the cluster to a new data format, after which no member can be rolled back.
   * @param {number} format
   * @param {CallOptions} [options]
   */
  async finalizeUpgrade(format, options) {
    const limit = check.positive('format', format);
    return this.#calls.run(FINALIZE_UPGRADE, options, undefined, undefined, undefined, { limit });
  }

  /**
   * Writes an online backup of the whole cluster to a file.
   * @param {import('../index.js').Path} file
   * @param {import('../index.js').BackupOptions} [options]
   */
  backup(file, options) {
    return backup(this.#calls.queue, file, options);
  }

  /**
   * The slot of a key: its position on the hash ring, 0 to 65,535.
   * @param {Bytes} key
   */
  slot(key) {
    return addon.slot(check.bytes('key', key));
  }

  /**
   * Returns the owner of a key, or undefined if there is none.
   * @param {Bytes} key
   * @returns {bigint | undefined}
   */
  owner(key) {
    return this.#calls.ask(OWNERS, check.bytes('key', key), 1)[0];
  }

  /**
   * Returns a key's owner and its successors in order, `count` members at most.
   * @param {Bytes} key
   * @param {number} count
   * @returns {bigint[]}
   */
  owners(key, count) {
    const all = this.#calls.ask(OWNERS, check.bytes('key', key), check.positive('count', count));
    return withJson(all);
  }

  /**
   * Returns a slot's owner and its successors in order, `count` members at most.
   * @param {number} slot
   * @param {number} count
   * @returns {bigint[]}
   */
  slotOwners(slot, count) {
    const target = BigInt(check.count('slot', slot, SLOT_MAX));
    return withJson(
      this.#calls.ask(SLOT_OWNERS, undefined, check.positive('count', count), target),
    );
  }

  /**
   * Returns the first successor of a key's owner that is not in `skip`.
   * @param {Bytes} key
   * @param {bigint[]} [skip]
   * @returns {bigint | undefined}
   */
  next(key, skip = []) {
    if (!Array.isArray(skip)) throw check.wrong('skip', 'an array of member ids', skip);
    const [, ...others] = this.owners(key, skip.length + 2);
    return others.find((member) => !skip.includes(member));
  }

  /** @param {Bytes} key */
  isMine(key) {
    return this.owner(key) === this.whoami();
  }

  /**
   * Resolves when a key moves away from this member, with the new owner if there is one.
   * @param {Bytes} key
   * @param {TrackOptions} [options]
   * @returns {Promise<bigint | undefined>}
   */
  async track(key, options) {
    const { onNext, signal } = check.options(options, ['onNext', 'signal']);
    const tracked = check.bytes('key', key);
    if (onNext !== undefined) check.callable('onNext', onNext);
    return new Promise((resolve, reject) => {
      const flags = onNext ? RING_NEXT : 0;
      const call = new Call(resolve, reject, {
        op: RING_OP_TRACK,
        flags,
        read: (record) => record.aId || undefined,
      });
      call.onEvent = (record) => {
        const [next, before] = [record.aId, record.bId || undefined];
        safely(() => onNext?.(next, before));
      };
      this.#calls.begin(call, { signal }, undefined, tracked);
    });
  }

  /**
   * Resolves when this member becomes the owner of a key.
   * @param {Bytes} key
   * @param {{ signal?: AbortSignal }} [options]
   * @returns {Promise<void>}
   */
  async replica(key, options) {
    return this.#calls.run(
      REPLICA,
      check.options(options, ['signal']),
      undefined,
      check.bytes('key', key),
    );
  }

  /** @param {string} name @param {any[]} rest the options, or the other arguments of `map` */
  partition(name, ...rest) {
    const [options, ...surplus] = check.isFromIteration(rest) ? [] : rest;
    check.noSurplus('node.partition', surplus);
    check.writeOptions('node.partition', options, ['maxBytes']);
    return new Partition(this.#calls, name, budgetOf(options?.maxBytes));
  }

  /**
   * Lists the names of the partitions that have keys.
   * @param {import('../index.js').PartitionsOptions} [options]
   */
  partitions(options) {
    return partitions(this.#calls, options);
  }

  /**
   * Begins a transaction that must be committed explicitly. To abort it, discard it.
   * @param {CallOptions} [options] for each read and for the commit
   */
  transaction(options) {
    return new Transaction(this.#calls, options);
  }

  /**
   * Runs a function in a transaction and commits it. If data that it read has changed, the function
   * runs again, so it must have no side effects.
   * @template T
   * @param {(transaction: Transaction) => T | Promise<T>} work
   * @param {CallOptions} [options] no attempt starts after `timeout`
   * @returns {Promise<T>}
   */
  transact(work, options) {
    return Transaction.run(this.#calls, work, options);
  }

  /**
   * Returns a handle to a semaphore. If `permits` is given, the first use creates the semaphore.
   * @param {string} name a name that begins with `{partition}` is stored in that partition's shard
   * @param {number} [permits]
   * @param {unknown[]} surplus
   */
  semaphore(name, permits, ...surplus) {
    check.noSurplus('node.semaphore', surplus);
    return new Semaphore(this.#calls, name, permits);
  }

  /** @param {string} name @param {unknown[]} surplus */
  lock(name, ...surplus) {
    check.noSurplus('node.lock', surplus);
    return new Lock(this.#calls, name);
  }

  /** @param {string} name @param {unknown[]} surplus */
  election(name, ...surplus) {
    check.noSurplus('node.election', surplus);
    return new Election(this.#calls, name);
  }

  /**
   * Lists the semaphores, locks and elections that have waiters, the most contended first.
   * @param {CallOptions} [options]
   */
  async contended(options) {
    return this.#calls.run(CONTENDED, options);
  }

  /**
   * Sends a request to the owner of a key, and returns the response.
   * @param {Bytes} key
   * @param {string} route
   * @param {unknown} [body]
   * @param {RequestOptions} [options]
   */
  request(key, route, body, options) {
    return request(this.#calls, { key }, route, body, options);
  }

  /**
   * Sends a request to one member, which may be this one.
   * @param {bigint} member
   * @param {string} route
   * @param {unknown} [body]
   * @param {RequestOptions} [options]
   */
  requestTo(member, route, body, options) {
    return request(this.#calls, { member }, route, body, options);
  }

  /**
   * Sends a one-way request to the owner of a key. Resolves when it is sent.
   * @param {Bytes} key
   * @param {string} route
   * @param {unknown} [body]
   * @param {CallOptions & Pick<RequestOptions, 'headers'>} [options]
   */
  fire(key, route, body, options) {
    return fire(this.#calls, { key }, route, body, options);
  }

  /**
   * Sends a one-way request to one member, which may be this one. Resolves when it is sent.
   * @param {bigint} member
   * @param {string} route
   * @param {unknown} [body]
   * @param {CallOptions & Pick<RequestOptions, 'headers'>} [options]
   */
  fireTo(member, route, body, options) {
    return fire(this.#calls, { member }, route, body, options);
  }

  /**
   * Adds a handler for a route, for requests that match a pattern, or as the fallback.
   * @param {string | Pattern | Handler} what
   * @param {Handler} [handler]
   * @param {unknown[]} surplus
   * @returns {this}
   */
  handle(what, handler, ...surplus) {
    check.noSurplus('node.handle', typeof what === 'function' ? [handler, ...surplus] : surplus);
    if (typeof what === 'function') this.#handlers.add(undefined, /** @type {Handler} */ (what));
    else this.#handlers.add(what, /** @type {Handler} */ (handler));
    return this;
  }

  /**
   * Removes a handler. Requests that it has already received still complete.
   * @param {string | Pattern} [what] as it was added; omit it for the fallback handler
   * @returns {boolean} whether the handler existed
   */
  unhandle(what) {
    return this.#handlers.remove(what);
  }

  /** Declares that all handlers are registered, which ends `holdRequests`. */
  serve() {
    this.#calls.ask(SERVE);
  }

  /** Keeps the process alive until the node is closed, or `unref` is called. */
  ref() {
    if (!this.#isHeld && !this.#closed) addon.hold(1);
    this.#isHeld ||= !this.#closed;
    return this;
  }

  unref() {
    if (this.#isHeld) addon.hold(-1);
    this.#isHeld = false;
    return this;
  }

  /**
   * Closes the node once the running handlers and the calls in flight have completed, or `timeout`
   * has passed. A member passes new requests on to other members. Closing is idempotent.
   * @param {{ timeout?: number }} [options]
   * @returns {Promise<void>}
   */
  close(options) {
    if (this.#closed) return this.#closed;
    try {
      // Validate first, so that an invalid option is not cached as the result of later calls.
      const { timeout = -1 } = check.options(options, ['timeout']);
      if (timeout !== -1) check.milliseconds('timeout', timeout);
      return (this.#closed = this.#close(timeout));
    } catch (error) {
      return Promise.reject(error);
    }
  }

  [Symbol.asyncDispose]() {
    return this.close();
  }

  /** @param {number} timeout -1: none */
  async #close(timeout) {
    const calls = this.#calls;
    const closed = new Promise((resolve) => (this.#onClosed = resolve));
    if (this.#handlers.isBusy) {
      const began = performance.now();
      // Running handlers keep their leases. The drain fails only on a node that has halted.
      await this.#handlers.drain(timeout === -1 ? calls.timeout : timeout).catch(() => {});
      if (timeout !== -1) timeout = Math.max(1, timeout - (performance.now() - began));
    }
    for (const end of calls.consumers) end(RELEASE_TIMEOUT);
    const status = addon.closeNode(calls.queue, timeout);
    if (status !== RING_OK) {
      this.#closed = undefined;
      throw new RingError(status, undefined, 'close');
    }
    this.unref();
    addon.hold(1);
    calls.isClosing = true;
    calls.loseLeases();
    const how = await closed;
    await new Promise((resolve) => {
      calls.reader.onFreed = () => resolve(undefined);
      addon.freeNode(calls.queue);
    });
    calls.forget();
    addon.hold(-1);
    for (const { reject } of this.#leaving) reject(new RingError(RING_CLOSED, undefined, 'leave'));
    safely(() => this.emit('close'));
    if (how !== RING_OK)
      throw new RingError(how, 'the disk is not responding; its directory stays locked', 'close');
  }

  /** Emits the events buffered in `#early`, once the caller of `open` has received the node. */
  tellEarly() {
    setImmediate(() => {
      const early = this.#early ?? [];
      this.#early = undefined;
      for (const [name, event] of early) safely(() => this.emit(name, event));
    });
  }

  /** @param {Record} record */
  #onEvent(record) {
    if (record.kind === RING_EV_CLOSED) {
      this.#onClosed(record.status);
      return;
    }
    const decoded = toEvent(record);
    if (!decoded) return;
    const [name, event] = withJson(decoded);
    if (name === 'gathering') safely(() => this.#onGathering?.(/** @type {object} */ (event)));
    if (name === 'halt') this.#calls.loseLeases();
    if (name === 'leaseLost') {
      const { holder } = /** @type {{ holder: string }} */ (event);
      this.#calls.leases.get(holder)?.lose();
    }
    if (name === 'left') this.#leaving.splice(0).forEach(({ resolve }) => resolve());
    if (name === 'stays') {
      const { reason } = /** @type {{ reason: string }} */ (event);
      for (const { reject } of this.#leaving.splice(0))
        reject(new RingError(RING_INVALID, reason, 'leave'));
    }
    if (this.#early) this.#early.push(decoded);
    else safely(() => this.emit(name, event));
  }
}

exports.RingNode = RingNode;
exports.closingOf = closingOf;
exports.open = open;
