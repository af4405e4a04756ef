// @ts-check
'use strict';

const { EventEmitter } = require('node:events');
const { settle } = require('../shared/callbacks.js');
const { START, hostOf } = require('./kernel.js');

/** @typedef {import('./gossip.js').GossipRing} GossipRing */
/** @typedef {import('./kernel.js').NetKernel} NetKernel */

/**
 * A node's network endpoint (`NetKernel`) and its membership (`GossipRing`), started and stopped
 * together. Events: `ready`, `stop` and `error`.
 */
class ClusterNode extends EventEmitter {
  #kernel;
  #gossip;

  /**
   * @param {NetKernel} kernel
   * @param {GossipRing} gossip
   */
  constructor(kernel, gossip) {
    super();
    this.#kernel = kernel;
    this.#gossip = gossip;
  }

  kernel() {
    return this.#kernel;
  }

  gossip() {
    return this.#gossip;
  }

  /** @param {(error: Error | null) => void} [callback] */
  load(callback) {
    this.#gossip.load(callback);
    return this;
  }

  /**
   * @param {string} [cookie]
   * @param {string} [ringID]
   * @param {(error?: Error) => void} [callback]
   * @param {import('./index.js').KernelOptions} [options]
   */
  start(cookie, ringID, callback, options) {
    const host = hostOf(this.#kernel);
    this.#gossip.start(ringID);
    this.#kernel[START]({ ...options, cookie }, (error) => {
      if (!error) {
        this.emit('ready');
        callback?.();
      } else if (host.isStopped) {
        callback?.(error);
      } else if (!callback) {
        this.emit('error', error);
      } else {
        // clusterluck passed no argument to this callback, so a program might ignore the error.
        // Report it separately too.
        if (this.listenerCount('error') > 0) this.emit('error', error);
        else host.warn('start failed', error);
        callback(error);
      }
    });
    return this;
  }

  stop() {
    this.#kernel.stop();
    settle(hostOf(this.#kernel).stop(), () => {
      this.#gossip.stop();
      this.emit('stop');
    });
    return this;
  }
}

exports.ClusterNode = ClusterNode;
