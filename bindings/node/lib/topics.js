// @ts-check
'use strict';
// The calls of a node that concern topics, procs and queues.

const { EventEmitter } = require('node:events');
const { constants } = require('./addon.js');
const check = require('./check.js');
const { GIVE_BACK, ackCommit, extend, reclaim } = require('./claim.js');
const { PROCS, Proc, findProc, waitForProcs } = require('./proc.js');
const { processor } = require('./processor.js');
const { Queue, queues } = require('./queue/queue.js');
const { take } = require('./queue/take.js');
const { TOPICS, Topic, commit, gc } = require('./topic.js');

/** @typedef {import('./calls.js').CallOptions} CallOptions */

/** The base class of `RingNode`, with the methods for topics, procs and queues. */
class Topics extends EventEmitter {
  #calls;

  /** @param {import('./calls.js').Calls} calls */
  constructor(calls) {
    super();
    this.#calls = calls;
  }

  /**
   * @param {string} name a name that begins with `{partition}` is stored in that partition's shard
   * @param {unknown[]} surplus
   */
  topic(name, ...surplus) {
    check.noSurplus('node.topic', surplus);
    return new Topic(this.#calls, name);
  }

  /**
   * Returns a handle to a queue of jobs.
   * @param {string} name
   * @param {import('../index.js').QueueHandleOptions<any>} [options]
   */
  queue(name, options) {
    return new Queue(this.#calls, name, options);
  }

  /** @param {CallOptions} [options] */
  queues(options) {
    return queues(this.#calls, options);
  }

  /**
   * Takes jobs, which the node holds until they are answered.
   * @param {unknown} queues
   * @param {import('../index.js').TakeOptions} [options]
   */
  take(queues, options) {
    return take(this.#calls, queues, options);
  }

  /**
   * Appends records to any topics atomically.
   * @param {unknown} logs
   * @param {CallOptions} [options]
   */
  commit(logs, options) {
    return commit(this.#calls, logs, options);
  }

  /** @param {CallOptions & { scheduled?: boolean }} [options] */
  async topics(options) {
    const operation = { ...TOPICS, options: ['scheduled', 'timeout', 'signal'] };
    const scheduled = check.flag('scheduled', options?.scheduled ?? false);
    /** @type {import('./calls.js').More} */
    const more = { args: [[constants.RING_ARG_SCHEDULED, scheduled]] };
    return this.#calls.run(operation, options, undefined, undefined, undefined, more);
  }

  /** @param {CallOptions} [options] */
  procs(options) {
    return this.#calls.run(PROCS, options);
  }

  /** @param {import('../index.js').PruneOptions} options */
  gc(options) {
    return gc(this.#calls, undefined, options);
  }

  /**
   * @param {string} name
   * @param {CallOptions} [options]
   */
  findProc(name, options) {
    return findProc(this.#calls, name, options);
  }

  /**
   * @param {Proc[]} procs
   * @param {import('../index.js').ClaimOptions} [options]
   */
  available(procs, options) {
    return Proc.available(this.#calls, procs, options);
  }

  /**
   * @param {string} token
   * @param {CallOptions} [options]
   */
  async ack(token, options) {
    await this.ackCommit(token, [], options);
  }

  /**
   * @param {string} token
   * @param {unknown} logs
   * @param {CallOptions} [options]
   */
  ackCommit(token, logs, options) {
    return ackCommit(this.#calls, token, logs, options);
  }

  /**
   * @param {string} token
   * @param {number} time
   * @param {CallOptions} [options]
   * @returns {Promise<number>} milliseconds for which the claim is guaranteed to stay open
   */
  async extend(token, time, options) {
    const until = await extend(this.#calls, token, time, options);
    return Math.max(0, until - performance.now());
  }

  /**
   * @param {string} token
   * @param {import('../index.js').ReclaimOptions} [options]
   */
  reclaim(token, options) {
    return reclaim(this.#calls, token, options);
  }

  /**
   * @param {string} token
   * @param {CallOptions} [options]
   */
  async giveBack(token, options) {
    await this.#calls.run(GIVE_BACK, options, undefined, check.text('token', token));
  }

  /**
   * @param {string | string[]} [names]
   * @param {CallOptions} [options]
   */
  waitForProcs(names = [], options) {
    return waitForProcs(this.#calls, names, options);
  }

  /**
   * @param {string} name
   * @param {import('../index.js').ProcessorOptions} options
   * @param {unknown} handler
   * @param {unknown[]} surplus
   */
  async processor(name, options, handler, ...surplus) {
    check.noSurplus('node.processor', surplus);
    return processor(this.#calls, name, options, handler);
  }
}

exports.Topics = Topics;
