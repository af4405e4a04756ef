// @ts-check
'use strict';
// The servers of semaphores and of locks.

const { failure } = require('../shared/callbacks.js');
const { GenServer, TRACK } = require('./gen-server.js');
const { LOCK_COMMANDS, SEMAPHORE_COMMANDS, parseJob } = require('./jobs.js');
const { hostOf } = require('./kernel.js');
const { codeOf, toTimeout } = require('./limits.js');
const { PERMIT, READER, WRITER, holderOf, namesOf } = require('./store.js');

/** @typedef {import('./gossip.js').GossipRing} GossipRing */
/** @typedef {import('./kernel.js').NetKernel} NetKernel */
/** @typedef {import('./node.js').Node} Node */
/** @typedef {import('./index.js').ServerOptions} ServerOptions */
/** @typedef {import('./holds.js').Holds} Holds */
/**
 * @template T
 * @typedef {import('../shared/callbacks.js').Callback<T>} Callback
 */

const serverDefaults = () => ({ minWaitTimeout: 10, maxWaitTimeout: 100, disk: false });

/** Keys of methods that both kinds of server use and that are hidden from programs. */
const RUN = Symbol('run');
const LIMITS = Symbol('limits');

/** The base class of `DSMServer` and `DLMServer`. */
class HoldServer extends GenServer {
  #host;
  #kind;
  #commands;
  #names;
  #meanWait;
  /** @type {string | undefined} */
  #path;
  #isStopping = false;

  /**
   * @param {'dsm' | 'dlm'} kind
   * @param {NetKernel} kernel
   * @param {ServerOptions} [options]
   */
  constructor(kind, kernel, options) {
    super(kernel);
    const defaults = serverDefaults();
    const min = options?.minWaitTimeout ?? defaults.minWaitTimeout;
    const max = options?.maxWaitTimeout ?? defaults.maxWaitTimeout;
    if (options?.disk && !(typeof options.path === 'string' && options.path))
      throw failure('RING_INVALID', "Missing 'path' option in options object.");
    if (![min, max].every((wait) => typeof wait === 'number' && wait >= 0))
      throw failure('RING_INVALID', 'minWaitTimeout and maxWaitTimeout must be 0 ms or more');
    this.#host = hostOf(kernel);
    this.#kind = kind;
    this.#commands = kind === 'dsm' ? SEMAPHORE_COMMANDS : LOCK_COMMANDS;
    this.#names = namesOf(kind, super.id());
    this.#meanWait = (min + max) / 2;
    this.#path = options?.disk ? options.path : undefined;
  }

  /**
   * @param {number} min
   * @param {number} max
   */
  static calculateWaitTime(min, max) {
    return min + Math.random() * (max - min);
  }

  /** @param {string} [name] */
  start(name) {
    super.start(name);
    this.#names = namesOf(this.#kind, this.id());
    if (this.#path) this.#host.useDisk(this.#path);
    return this;
  }

  /** @param {Callback<void>} [callback] */
  load(callback) {
    const host = this.#host;
    this[TRACK](this.#path ? host.useDisk(this.#path) : Promise.resolve(), callback, 'load');
    return this;
  }

  /** @param {boolean} [force] whether to stop without waiting for calls in progress */
  stop(force) {
    if (force === true || this.idle()) {
      this.#isStopping = false;
      return super.stop();
    }
    if (!this.#isStopping) this.once('idle', () => this.#stopIfAsked());
    this.#isStopping = true;
    return this;
  }

  #stopIfAsked() {
    if (!this.#isStopping) return;
    this.#isStopping = false;
    this.stop();
  }

  /** @param {unknown} message */
  decodeSingleton(message) {
    const decoded = super.decodeSingleton(message);
    if (decoded instanceof Error) return decoded;
    const job = parseJob(this.#commands, decoded.data, decoded.event);
    return job instanceof Error ? job : decoded;
  }

  /**
   * Checks the arguments of an operation (`job`), and runs the operation.
   * @template T
   * @param {string} command
   * @param {{ id: string, [field: string]: unknown }} job
   * @param {Callback<T> | undefined} callback
   * @param {(holds: Holds, name: string) => Promise<T>} work gets the native name of `job.id`
   */
  [RUN](command, job, callback, work) {
    const parsed = parseJob(this.#commands, job, command);
    const done =
      parsed instanceof Error
        ? Promise.reject(parsed)
        : work(this.#host.holds, this.#names(job.id));
    this[TRACK](done, callback, command);
    // clusterluck emitted each job on the node that owned the key. Here no node has that role.
    if (parsed === job && this.listenerCount(command) > 0)
      process.nextTick(() => this.emit(command, job, { tag: null, node: this.#host.self }));
    return this;
  }

  /**
   * @param {number} time
   * @param {number | undefined} reqTimeout
   * @param {number | undefined} retries
   */
  [LIMITS](time, reqTimeout, retries) {
    const isLimited = typeof retries === 'number' && retries < Infinity;
    const wait = isLimited ? Math.max(retries, 0) * this.#meanWait : Infinity;
    return { time, wait, timeout: toTimeout(reqTimeout) };
  }
}

/**
 * @param {string} id
 * @param {unknown} [cause]
 */
function missing(id, cause) {
  return failure('RING_NOT_FOUND', `Semaphore '${id}' does not exist.`, cause);
}

/** Distributed semaphores. Servers with the same name share their semaphores. */
class DSMServer extends HoldServer {
  /**
   * @param {GossipRing} _gossip
   * @param {NetKernel} kernel
   * @param {ServerOptions} [options]
   */
  constructor(_gossip, kernel, options) {
    super('dsm', kernel, options);
  }

  /**
   * @template T
   * @param {T} job
   * @param {string} command
   */
  static parseJob(job, command) {
    return parseJob(SEMAPHORE_COMMANDS, job, command);
  }

  /**
   * @param {string} id
   * @param {number} n
   * @param {Callback<void>} [callback]
   * @param {number} [reqTimeout]
   */
  create(id, n, callback, reqTimeout) {
    return this[RUN]('create', { id, n }, callback, async (holds, name) => {
      try {
        await holds.create(name, n, toTimeout(reqTimeout));
      } catch (error) {
        const { permits } = Object(error);
        if (permits === undefined) throw error;
        const text = `Semaphore '${id}' already exist with n equal to ${permits}.`;
        throw failure('RING_CONFLICT', text, error);
      }
    });
  }

  /**
   * @param {string} id
   * @param {Callback<{ n: number, active: number }>} [callback]
   * @param {number} [reqTimeout]
   */
  read(id, callback, reqTimeout) {
    return this[RUN]('read', { id }, callback, async (holds, name) => {
      const found = await holds.read(name, toTimeout(reqTimeout));
      if (!found) throw missing(id);
      return found;
    });
  }

  /**
   * @param {string} id
   * @param {Callback<void>} [callback]
   * @param {number} [reqTimeout]
   */
  destroy(id, callback, reqTimeout) {
    return this[RUN]('destroy', { id }, callback, (holds, name) =>
      holds.destroy(name, toTimeout(reqTimeout)),
    );
  }

  /**
   * @param {string} id
   * @param {string} holder
   * @param {number} timeout
   * @param {Callback<void>} [callback]
   * @param {number} [reqTimeout]
   * @param {number} [retries]
   */
  post(id, holder, timeout, callback, reqTimeout, retries) {
    return this[RUN]('post', { id, holder, timeout }, callback, async (holds, name) => {
      const limits = this[LIMITS](timeout, reqTimeout, retries);
      try {
        if (await holds.acquire({ name, holder: holderOf(PERMIT, holder) }, limits)) return;
      } catch (error) {
        throw codeOf(error) === 'RING_NOT_FOUND' ? missing(id, error) : error;
      }
      throw failure('RING_TAKEN', `Failed to grab semaphore ${id} with holder ${holder}.`);
    });
  }

  /**
   * @param {string} id
   * @param {string} holder
   * @param {Callback<void>} [callback]
   * @param {number} [reqTimeout]
   */
  close(id, holder, callback, reqTimeout) {
    return this[RUN]('close', { id, holder }, callback, async (holds, name) => {
      const hold = { name, holder: holderOf(PERMIT, holder) };
      if (!(await holds.release(hold, toTimeout(reqTimeout)))) throw missing(id);
    });
  }

  /**
   * @param {string} id
   * @param {string} holder
   */
  closeAsync(id, holder) {
    return this.close(id, holder);
  }
}

/** Distributed read and write locks. Servers with the same name share their locks. */
class DLMServer extends HoldServer {
  #gossip;
  #rfactor;

  /**
   * @param {GossipRing} gossip
   * @param {NetKernel} kernel
   * @param {ServerOptions} [options]
   */
  constructor(gossip, kernel, options) {
    super('dlm', kernel, options);
    this.#gossip = gossip;
    this.#rfactor = options?.rfactor ?? 3;
    // 0.51 is clusterluck's default.
    for (const name of ['rquorum', 'wquorum'].filter((name) => (options?.[name] ?? 0.51) !== 0.51))
      hostOf(kernel).warn(`the option ${name} is ignored: a lock always needs a majority`);
  }

  /**
   * @template T
   * @param {T} job
   * @param {string} command
   */
  static parseJob(job, command) {
    return parseJob(LOCK_COMMANDS, job, command);
  }

  /** @param {LockArguments} args */
  rlock(...args) {
    return this.#lock('rlock', READER, args);
  }

  /** @param {LockArguments} args */
  wlock(...args) {
    return this.#lock('wlock', WRITER, args);
  }

  /** @param {UnlockArguments} args */
  runlock(...args) {
    return this.#unlock('runlock', READER, args);
  }

  /** @param {UnlockArguments} args */
  wunlock(...args) {
    return this.#unlock('wunlock', WRITER, args);
  }

  /**
   * @param {string} id
   * @param {string} holder
   */
  runlockAsync(id, holder) {
    return this.runlock(id, holder);
  }

  /**
   * @param {string} id
   * @param {string} holder
   */
  wunlockAsync(id, holder) {
    return this.wunlock(id, holder);
  }

  /**
   * @param {string} command
   * @param {string} mode
   * @param {LockArguments} args
   */
  #lock(command, mode, [id, holder, timeout, callback, reqTimeout, retries]) {
    return this[RUN](command, { id, holder, timeout }, callback, async (holds, name) => {
      const limits = this[LIMITS](timeout, reqTimeout, retries);
      if (!(await holds.acquire({ name, holder: holderOf(mode, holder) }, limits)))
        throw failure('RING_TAKEN', `Failed to acquire ${command}, retry count exhausted.`);
      return this.#gossip.range(id, this.#rfactor);
    });
  }

  /**
   * @param {string} command
   * @param {string} mode
   * @param {UnlockArguments} args
   */
  #unlock(command, mode, [id, holder, callback, reqTimeout]) {
    return this[RUN](command, { id, holder }, callback, async (holds, name) => {
      await holds.release({ name, holder: holderOf(mode, holder) }, toTimeout(reqTimeout));
    });
  }
}

/**
 * @typedef {[id: string, holder: string, timeout: number, callback?: Callback<Node[]>,
 *   reqTimeout?: number, retries?: number]} LockArguments
 * @typedef {[id: string, holder: string, callback?: Callback<void>, reqTimeout?: number]}
 *   UnlockArguments
 */

exports.DLMServer = DLMServer;
exports.DSMServer = DSMServer;
exports.serverDefaults = serverDefaults;
