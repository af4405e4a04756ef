// @ts-check
'use strict';
// Networks for transport tests, built from in-process stream pairs.

const { Duplex } = require('node:stream');
const { Transport, open } = require('../index.js');

/** @typedef {import('node:test').TestContext} TestContext */
/** @typedef {import('../index.js').OpenOptions} OpenOptions */

/**
 * Returns two connected streams with backpressure. Ending or destroying one ends the other.
 * @param {typeof Duplex} [Kind] the stream class, for testing older implementations
 * @returns {Duplex[]}
 */
function pair(Kind = Duplex) {
  const ends = [new Kind({}), new Kind({})];
  /**
   * For each end, the callback of a write that is blocked until that end is read.
   * @type {((() => void) | undefined)[]}
   */
  const blocked = [];
  ends.forEach((end, at) => {
    const other = ends[1 - at];
    let hasEnded = false;
    const finish = () => {
      if (!hasEnded) other.push(null);
      hasEnded = true;
    };
    end._read = () => {
      const resume = blocked[at];
      blocked[at] = undefined;
      resume?.();
    };
    end._write = (chunk, _, done) => {
      blocked[1 - at] = done;
      other.push(chunk);
    };
    end.on('finish', finish).on('close', finish);
  });
  return ends;
}

/** Transports that reach each other by address. */
class Wires {
  /** @type {Map<string, Transport>} */
  #transports = new Map();
  /** All connections, each with the dialling end first. @type {Duplex[][]} */
  made = [];
  isCut = false;
  #Kind;

  /** @param {typeof Duplex} [Kind] */
  constructor(Kind) {
    this.#Kind = Kind;
  }

  /** Returns the transport for an address. @param {string} address */
  at(address) {
    const transport = this.#transports.get(address) ?? new Transport((to) => this.#connect(to));
    this.#transports.set(address, transport);
    return transport;
  }

  /** @param {string} address */
  #connect(address) {
    const ends = pair(this.#Kind);
    if (this.isCut || !this.at(address).accept(ends[1])) throw new Error(`${address} is down`);
    this.made.push(ends);
    return ends[0];
  }

  /** @param {TestContext} t @param {string} listen @param {OpenOptions} [options] */
  member(t, listen, options) {
    const transport = this.at(listen);
    // The wires may be cut when the member closes.
    const member = { memory: true, leaveOnClose: 0, shards: 1, name: listen, listen, transport };
    return openFor(t, { ...member, ...options });
  }

  /** @param {TestContext} t @param {string} join @param {OpenOptions} [options] */
  client(t, join, options) {
    return openFor(t, { client: true, join, transport: this.at('client'), ...options });
  }
}

/** Opens a node for one test. @param {TestContext} t @param {OpenOptions} options */
async function openFor(t, options) {
  const node = await open({ signal: t.signal, ...options });
  t.after(() => node.close({ timeout: 1 }));
  return node;
}

exports.Wires = Wires;
exports.openFor = openFor;
exports.pair = pair;
