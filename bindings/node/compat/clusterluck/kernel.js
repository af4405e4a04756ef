// @ts-check
'use strict';

const { EventEmitter } = require('node:events');
const os = require('node:os');
const { failure, settle } = require('../shared/callbacks.js');
const { Host } = require('./host.js');
const { refuse } = require('./omitted.js');

/** @typedef {import('./index.js').KernelOptions} KernelOptions */
/** @typedef {import('./index.js').StartOptions} StartOptions */
/** @typedef {import('./node.js').Node} Node */

/** The key of a method that only `ClusterNode` uses. */
const START = Symbol('start');

const kernelDefaults = () => ({ host: os.hostname(), port: 7022 });

/** @type {WeakMap<NetKernel, Host>} */
const hosts = new WeakMap();

/**
 * @param {NetKernel} kernel
 * @returns {Host}
 */
function hostOf(kernel) {
  const host = hosts.get(kernel);
  if (!host) throw failure('RING_INVALID', 'a kernel is expected: pass cluster.kernel()');
  return host;
}

/** The network endpoint of a node. Events: `_ready`, `_stop` and `error`. */
class NetKernel extends EventEmitter {
  #host;
  #tls;

  /**
   * @param {unknown} ipc
   * @param {string} id
   * @param {string} [host]
   * @param {number} [port]
   * @param {KernelOptions} [options]
   */
  constructor(ipc, id, host, port, options) {
    super();
    if (typeof id !== 'string') throw failure('RING_INVALID', "a node's id must be a string");
    this.#host = new Host(id, host || undefined, port ?? kernelDefaults().port, options?.ring);
    this.#host.on('halt', (error) => process.nextTick(() => this.emit('error', error)));
    this.#tls = options?.tls || Object(ipc).config?.tls;
    hosts.set(this, this.#host);
  }

  self() {
    return this.#host.self;
  }

  id() {
    return this.self().id();
  }

  host() {
    return this.self().host();
  }

  port() {
    return this.self().port();
  }

  /** @param {Node} node */
  isConnected(node) {
    if (node.id() === this.id()) return true;
    const peer = this.#host.peers.find(node.id());
    const members = this.#host.node?.members() ?? [];
    return members.some(({ id, connected }) => id === peer?.member && connected);
  }

  /** libring owns the connections, so a program has none to close before `stop`. */
  sinks() {
    return new Map();
  }

  disconnect() {
    return this;
  }

  /** @param {StartOptions} [options] */
  start(options) {
    this[START](options, (error) => {
      if (error && !this.#host.isStopped) this.emit('error', error);
    });
    return this;
  }

  stop() {
    settle(this.#host.stop(), () => this.emit('_stop'));
    return this;
  }

  /**
   * @param {StartOptions | undefined} options
   * @param {(error: Error | null) => void} callback
   */
  [START](options, callback) {
    settle(this.#host.start(options?.cookie || undefined, options?.ring), (error) => {
      if (!error) this.emit('_ready');
      callback(error);
    });
    if (this.#tls || options?.tls)
      this.#host.warn('the option tls is ignored: use a cookie or ring.keys to encrypt traffic');
  }
}

refuse(NetKernel, 'connect', 'gossip.meet');
refuse(NetKernel, 'connection sources ipc ping', 'kernel.isConnected or gossip.ring()');
refuse(
  NetKernel,
  'call callSingleton multicall multicallSingleton cast abcast reply',
  'the calls of a GenServer',
);

exports.NetKernel = NetKernel;
exports.START = START;
exports.hostOf = hostOf;
exports.kernelDefaults = kernelDefaults;
