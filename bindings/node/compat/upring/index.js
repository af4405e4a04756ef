// @ts-check
'use strict';
// The interface of the package upring, on a libring member that keeps no data.

const { EventEmitter } = require('node:events');
const { failure, settle, toError } = require('../shared/callbacks.js');
const { Member } = require('../shared/member.js');
const { MESSAGE_LIMITS } = require('../shared/messages.js');
const { importantText } = require('../shared/warnings.js');
const { createHashring } = require('./hashring.js');
const { createLogger } = require('./logger.js');
const { Plugins, callable } = require('./plugins.js');
const { Receiver } = require('./receiver.js');
const { Ring, toPeer } = require('./ring.js');
const { Sender, checkKey } = require('./sender.js');
const { Trackers } = require('./trackers.js');

/** @typedef {import('../shared/courier.js').Callback} Callback */
/** @typedef {import('./types.js').Handler} Handler */
/** @typedef {import('./types.js').Key} Key */
/** @typedef {import('./types.js').Options} Options */
/** @typedef {import('./types.js').Peer} Peer */

class Instance extends EventEmitter {
  isReady = false;
  /** Fields that the monitoring route `info` adds to its answer. */
  info = {};
  #member;
  #ring;
  #trackers;
  #plugins;
  #sender;
  #receiver;
  #isClient;
  #meta;
  /** @type {Map<string, import('./types.js').PeerConnection>} */
  #connections = new Map();
  /** `ready` hooks that wait for startup to finish. @type {Function[] | undefined} */
  #readyHooks = [];
  /** Why the start failed. @type {Error | null} */
  #failure = null;
  /** @type {Promise<void> | undefined} */
  #closed;

  /** @param {Options | null} [given] */
  constructor(given) {
    super();
    const options = given ?? {};
    this.log = options.logger?.child({}) ?? createLogger(options.logLevel ?? 'info');
    for (const [name, replacement] of Object.entries(IGNORED))
      if (options.hashring?.[name])
        this.log.warn(`hashring.${name} is ignored: use ${replacement}`);
    this.#isClient = Boolean(options.hashring?.client ?? options.client);
    this.#meta = JSON.stringify(options.hashring?.meta ?? {});
    const member = (this.#member = this.#createMember(options));
    const ring = (this.#ring = new Ring(member, this, () => this.#trackers.check()));
    this.#trackers = new Trackers(ring);
    this.#plugins = new Plugins(this, (error) => this.emit('error', error));
    const self = /** @type {import('./types.js').Instance} */ (/** @type {unknown} */ (this));
    const receiver = (this.#receiver = new Receiver(self));
    const dispatch = receiver.dispatch.bind(receiver);
    this.#sender = new Sender(member, ring, options.ring?.timeout, dispatch);
    this._hashring = createHashring(ring);
    member.on('warning', (error) => this.log.warn(error));
    member.on('halt', (error) => this.emit('error', error));
    this.#start().then(
      () => process.nextTick(() => this.#onUp()),
      (thrown) => process.nextTick(() => this.#onFailure(toError(thrown))),
    );
  }

  /** An alias of `log`, which had this name before upring 0.22. */
  get logger() {
    return this.log;
  }

  set logger(logger) {
    this.log = logger;
  }

  whoami() {
    if (this.isReady || this.#ring.hasOpened) return this.#member.address;
    throw failure('RING_MISUSE', 'UpRing not ready yet');
  }

  /**
   * @param {unknown} message
   * @param {Callback} [callback]
   */
  request(message, callback) {
    this.#send(message, false, callback);
    return this;
  }

  /** @param {unknown} message */
  requestp(message) {
    return new Promise((resolve, reject) => {
      this.request(message, (error, reply) => (error ? reject(error) : resolve(reply)));
    });
  }

  /**
   * @param {unknown} message
   * @param {Callback} [callback]
   */
  fire(message, callback) {
    this.#send(message, true, callback);
    return this;
  }

  /**
   * @param {unknown} pattern
   * @param {object | Handler} schema
   * @param {Handler} [handler]
   */
  add(pattern, schema, handler) {
    if (typeof schema !== 'function') this.#receiver.routes.add(pattern, schema, handler);
    else this.#receiver.routes.add(pattern, undefined, /** @type {Handler} */ (schema));
    return this;
  }

  /** @param {boolean} [withMe] */
  peers(withMe) {
    const peers = this.#ring.peers();
    return withMe && !this.#isClient && this.#ring.hasOpened ? [...peers, this.mymeta()] : peers;
  }

  mymeta() {
    if (!this.#isClient && this.#ring.hasOpened) return toPeer(this.#member.address, this.#meta);
    throw failure('RING_MISUSE', 'hashring not up yet');
  }

  /** @param {{ id: string }} peer */
  peerConn(peer) {
    const id = peer?.id;
    if (typeof id !== 'string') throw failure('RING_INVALID', 'peerConn: pass a peer of peers()');
    const connection = this.#connections.get(id) ?? {
      request: (message, callback) => void this.#send(message, false, callback, id),
      fire: (message, callback) => void this.#send(message, true, callback, id),
    };
    if (this.#connections.size >= CONNECTIONS_MAX) this.#connections.clear();
    this.#connections.set(id, connection);
    return connection;
  }

  /** @param {Key} key */
  allocatedToMe(key) {
    if (!this.isReady) return null;
    return !this.#isClient && this.#ring.isAllocated(this.#ring.slot(checkKey(key)));
  }

  /**
   * @param {Key} key
   * @param {{ replica?: boolean } | ((error: Error | null, peer?: Peer | null) => void)} [how]
   */
  track(key, how) {
    if (!this.allocatedToMe(key)) {
      const error = failure('RING_INVALID', 'not allocated to me');
      if (typeof how !== 'function') throw error;
      process.nextTick(how, error);
      return () => {};
    }
    const slot = this.#ring.slot(key);
    if (typeof how !== 'function') return this.#trackers.emitter(slot, Boolean(how?.replica));
    return this.#trackers.track({ slot, onMove: (peer) => how(null, peer) });
  }

  /**
   * @param {Key} key
   * @param {() => void} callback
   */
  replica(key, callback) {
    if (this.allocatedToMe(checkKey(key))) throw failure('RING_INVALID', 'allocated to me');
    if (typeof callback !== 'function') throw failure('RING_INVALID', 'missing callback');
    if (!this.#isClient) this.#trackers.awaitKey(key, callback);
  }

  /**
   * @param {string | string[]} ids
   * @param {(error: Error | null) => void} [callback]
   */
  join(ids, callback = (error) => error && this.emit('error', error)) {
    const met = this.#member.meet(ids).then(() => this.#ring.converge());
    settle(met, (error) => this.#whenStarted((failed) => callback(error ?? failed)));
    return this;
  }

  /** @param {(error: Error | null) => void} [callback] */
  close(callback = (error) => error && this.log.error(error)) {
    this.#closed ??= this.#close();
    settle(this.#closed, (error) => callback(error));
    return this;
  }

  /**
   * @param {unknown} plugin
   * @param {unknown} [options]
   */
  use(plugin, options = {}) {
    this.#plugins.use(plugin, options);
    return this;
  }

  /** @param {unknown} hook */
  after(hook) {
    this.#plugins.after(hook);
    return this;
  }

  /** @param {unknown} [hook] without it, the result is a promise */
  ready(hook) {
    if (hook === undefined) {
      return new Promise((resolve, reject) => {
        this.#whenStarted((error) => (error ? reject(error) : resolve(this)));
      });
    }
    this.#whenStarted(callable('ready', hook));
    return this;
  }

  /** @param {unknown} hook */
  onClose(hook) {
    this.#plugins.onClose(hook);
    return this;
  }

  /** @param {Options} options */
  #createMember({ host, port, base, name, hashring = {}, ring }) {
    return new Member({
      host: host ?? hashring.host,
      port: hashring.port ?? port,
      client: this.#isClient,
      base: [hashring.base ?? base ?? []].flat(),
      joinTimeout: hashring.joinTimeout,
      isStateless: true,
      options: {
        cluster: hashring.ringname ?? hashring.name ?? name ?? 'hashring',
        limits: MESSAGE_LIMITS,
        logLevel: 'warn',
        log: (level, line) => {
          if (level === 'error') this.log.error(line);
          else if (importantText(level, line)) this.log.warn(line);
          else this.log.debug(line);
        },
      },
      ring: this.#isClient ? ring : { ...ring, tags: { ...ring?.tags, meta: this.#meta } },
      setUp: (node) => {
        this.#ring.attach(node);
        this.#receiver.attach(node);
      },
    });
  }

  async #start() {
    await this.#member.start();
    await this.#ring.converge();
    const error = this.#closed ? null : await this.#plugins.load();
    // A plugin that was loading during `close` may have added an `onClose` hook in the meantime.
    if (this.#closed) await this.#closed.finally(() => this.#plugins.close());
    if (error) throw error;
  }

  #onUp() {
    if (this.#closed) return this.#onFailure(closedError());
    this.isReady = true;
    try {
      this.#ring.start();
      this.#runReadyHooks();
      this.emit('up');
    } finally {
      this.#receiver.open();
      this.#sender.open();
    }
  }

  /** @param {Error} error */
  #onFailure(error) {
    this.#failure = error;
    this.#sender.close(error);
    this.#ring.stop();
    this.#member.close().catch((thrown) => this.log.error(thrown));
    const isHandled = this.#readyHooks?.some((hook) => hook.length > 0);
    this.#runReadyHooks();
    if (this.#closed) return;
    if (!isHandled || this.listenerCount('error') > 0) this.emit('error', error);
  }

  /** @param {((error: Error | null) => unknown) | Function} hook */
  #whenStarted(hook) {
    if (this.#readyHooks) this.#readyHooks.push(hook);
    else process.nextTick(() => this.#runReadyHook(hook));
  }

  #runReadyHooks() {
    const hooks = this.#readyHooks ?? [];
    this.#readyHooks = undefined;
    for (const hook of hooks) this.#runReadyHook(hook);
  }

  /** @param {Function} hook `()`, `(error)`, `(error, done)` or `(error, instance, done)` */
  #runReadyHook(hook) {
    const done = (/** @type {unknown} */ error) => {
      if (error && error !== this.#failure) this.emit('error', toError(error));
    };
    if (hook.length === 0 && this.#failure) return;
    if (hook.length < 3) hook(this.#failure, done);
    else hook(this.#failure, this, done);
  }

  async #close() {
    this.#ring.stop();
    await new Promise((resolve) => {
      process.nextTick(resolve);
      process.nextTick(() => this.#trackers.close());
    });
    // The hooks of plugins may still send requests, unless the node never came up.
    if (!this.isReady) this.#sender.close(closedError());
    const error = await this.#plugins.close();
    this.#receiver.close();
    this.#sender.close(closedError());
    try {
      await this.#member.close();
    } finally {
      process.nextTick(() => this.emit('close'));
    }
    if (error) throw error;
  }

  /**
   * @param {unknown} message
   * @param {boolean} isOneWay
   * @param {Callback | undefined} callback
   * @param {string} [peer]
   */
  #send(message, isOneWay, callback, peer) {
    callback ??= (error) => error && this.log.debug(error);
    callable(isOneWay ? 'fire' : 'request', callback);
    this.#sender.send({ message, isOneWay, callback, peer });
  }
}

/** The maximum number of cached `peerConn` objects. They hold no socket. */
const CONNECTIONS_MAX = 4096;
/** The options of `hashring` that must not be ignored silently, each with its replacement. */
const IGNORED = {
  hashFunc: 'numbers as keys, which are taken as hashes',
  local: 'host, port and hashring.meta',
  http: 'peers() and join()',
};

function closedError() {
  return failure('RING_CLOSED', 'the node is closed');
}

/**
 * @param {Options} [options]
 * @returns {Instance}
 */
function UpRing(options) {
  return Reflect.construct(Instance, [options], new.target ?? Instance);
}
UpRing.prototype = Instance.prototype;

module.exports = UpRing;
