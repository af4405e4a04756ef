// @ts-check
'use strict';

const { failure } = require('../shared/callbacks.js');

/** @typedef {{ id: string, host: string, port: number }} NodeFields */

/** The identity and address of a node, as a value. */
class Node {
  /**
   * @param {string} id
   * @param {string} host
   * @param {number} port
   */
  constructor(id, host, port) {
    // Own properties, so that `assert.deepEqual` tells nodes apart.
    this._id = id;
    this._host = host;
    this._port = port;
  }

  id() {
    return this._id;
  }

  host() {
    return this._host;
  }

  port() {
    return this._port;
  }

  /** @param {unknown} other */
  equals(other) {
    if (!(other instanceof Node)) return false;
    return this._id === other._id && this._host === other._host && this._port === other._port;
  }

  /** @returns {NodeFields} */
  toJSON() {
    return { id: this._id, host: this._host, port: this._port };
  }

  /**
   * @param {NodeFields | Node} fields the result of `toJSON`
   * @returns {Node}
   */
  static from(fields) {
    const { id, host, port } = fields instanceof Node ? fields.toJSON() : Object(fields);
    if (id === undefined)
      throw failure('RING_INVALID', 'a node is expected: pass new Node(id, host, port)');
    return new Node(id, host, port);
  }
}

exports.Node = Node;
