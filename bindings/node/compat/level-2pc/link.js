// @ts-check
'use strict';
// One link: a connection on which two replicators report their status, one JSON line at a time.
//
// Links are not authenticated. A status may delay a call or suggest an address, but it never
// confirms a write, and never makes a node discard data.

const { failure } = require('../shared/callbacks.js');
const { notAPeer, readLines } = require('./wire.js');

/** @typedef {import('node:stream').Duplex} Duplex */
/**
 * @typedef {object} Status
 * @property {string} id the replicator's random id; two addresses may lead to the same replicator
 * @property {string[]} listed the peers configured at startup, which determine the initial members
 * @property {string[]} peers the current peers
 * @property {string} [address] the replicator's own address, if known
 * @property {string} [name] its member name, which is also its address for libring
 * @property {string} [cluster] the id of its cluster
 * @property {number} [size] the number of nodes in that cluster, while the replicator serves
 * @property {boolean} [backlog] whether it holds writes that could not be sent yet
 * @property {string} [to] set by the dialling side: the address that it dialled
 * @property {boolean} [isPeer] set by the dialling side: whether it counts the receiver as a peer
 */

/** The first line of a connection identifies it as a link or as a libring connection. */
const LINK = 'libring/level-2pc 1 link';
const NODE = 'libring/level-2pc 1 node';
/** A link is closed after this many heartbeats without a line from the other side. */
const SILENCE_MAX = 5;
const UNSENT_BYTES_MAX = 1 << 20;
const ADDRESSES_MAX = 255;

class Link {
  /** The other side's last status. @type {Status | undefined} */
  status;
  #wire;
  #silence = 0;
  #sent = '';

  /** @param {Duplex} wire */
  constructor(wire) {
    this.#wire = wire;
  }

  /** @param {() => void} onStatus @returns {void} */
  read(onStatus) {
    readLines(this.#wire, (line) => {
      this.#silence = 0;
      if (line === '') return true;
      const status = parse(line);
      if (!status) this.#wire.destroy(notAPeer());
      else {
        this.status = status;
        onStatus();
      }
      return true;
    });
  }

  /** Sends a status, unless it is the one sent last. @param {Status} status @returns {void} */
  send(status) {
    const line = `${JSON.stringify(status)}\n`;
    if (line !== this.#sent) this.#write(line);
    this.#sent = line;
  }

  /**
   * Counts heartbeats instead of time, so that a pause of this process does not close the link.
   * @returns {void}
   */
  onHeartbeat() {
    if (++this.#silence > SILENCE_MAX)
      this.#wire.destroy(failure('RING_TIMEOUT', `the peer was silent for ${SILENCE_MAX} s`));
    else if (this.#sent) this.#write('\n');
  }

  /** @param {string} text */
  #write(text) {
    if (this.#wire.writableLength > UNSENT_BYTES_MAX) this.#wire.destroy();
    else if (this.#wire.writable) this.#wire.write(text);
  }
}

/** @param {string} line @returns {Status | undefined} */
function parse(line) {
  /** @param {unknown} value */
  const isText = (value) => typeof value === 'string' && /^\P{Cc}{1,255}$/u.test(value);
  /** @param {unknown} list */
  const isList = (list) =>
    Array.isArray(list) && list.length <= ADDRESSES_MAX && list.every(isText);
  try {
    const status = JSON.parse(line);
    const { id, listed, peers, address, name, cluster, to, size = 0 } = status;
    const texts = [address, name, cluster, to].filter((text) => text !== undefined);
    const isValid = isList([id, ...texts]) && isList(listed) && isList(peers);
    return isValid && Number.isInteger(size) ? status : undefined;
  } catch {
    return undefined;
  }
}

exports.ADDRESSES_MAX = ADDRESSES_MAX;
exports.LINK = LINK;
exports.Link = Link;
exports.NODE = NODE;
