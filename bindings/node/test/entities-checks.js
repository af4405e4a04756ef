// @ts-check
'use strict';
// The guarantee of the example `entities`, for simulated and for real processes.

const assert = require('node:assert/strict');
const { callEntity } = require('../examples/entities/calls.js');
const { account } = require('../examples/entities/main.js');
const { persist } = require('./nodes.js');

/** @typedef {import('../index.js').RingNode} RingNode */
/**
 * A command that was acknowledged. `began` and `ended` are positions in the history.
 * @typedef {object} Call
 * @property {string} key
 * @property {number} amount
 * @property {import('../examples/entities/main.js').Receipt} receipt
 * @property {number} began
 * @property {number} ended
 */

/** What the callers of the accounts have seen. */
class History {
  /** @type {Call[]} */
  calls = [];
  /** The number of calls that were repeated after an error. */
  retries = 0;
  #position = 0;
  #call;

  /** @param {typeof callEntity} [call] */
  constructor(call = callEntity) {
    this.#call = call;
  }

  /**
   * Repeats a command until it is acknowledged.
   * @param {RingNode} node
   * @param {string} key
   * @param {number} amount
   */
  async send(node, key, amount) {
    const began = ++this.#position;
    let attempts = 0;
    const receipt = await persist(() => {
      if (attempts++ > 0) this.retries++;
      return this.#call(node, account, key, { amount }, `call-${began}`);
    });
    this.calls.push({ key, amount, receipt, began, ended: ++this.#position });
  }

  /**
   * Each account must have applied each command once, in one order that agrees with real time.
   * @param {RingNode} node
   */
  async check(node) {
    for (const key of new Set(this.calls.map((call) => call.key))) {
      await this.send(node, key, 0); // reveals the final state
      const calls = this.calls.filter((call) => call.key === key);
      calls.sort((a, b) => a.receipt.commands - b.receipt.commands);
      let state = account.initial;
      let latestBegin = 0;
      for (const { amount, receipt, began, ended } of calls) {
        const next = account.apply(state, { amount });
        assert.deepEqual(receipt, next.result, `${key} has lost or repeated a command`);
        assert.ok(ended > latestBegin, `${key} has reordered its commands`);
        state = next.state;
        latestBegin = Math.max(latestBegin, began);
      }
    }
  }
}

exports.History = History;
