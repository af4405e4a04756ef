// @ts-check
'use strict';
// Topic records and their bodies. Worker threads load this file, so it does not use the addon.

const { isArrayBufferView, isAnyArrayBuffer } = require('node:util/types');
const check = require('./check.js');
const { toJson } = require('./encode.js');

/** One record of a topic. Also exported as `Record`. */
class Log {
  /**
   * @param {number} ms
   * @param {number} seq
   * @param {Buffer} body
   */
  constructor(ms, seq, body) {
    this.id = `${ms}-${seq}`;
    this.ms = ms;
    this.seq = seq;
    this.body = body;
  }

  text() {
    return this.body.toString();
  }

  json() {
    return JSON.parse(this.body.toString());
  }
}

/**
 * Encodes a record's body. Bytes and strings stay unchanged, a `Log` gives its own body, and any
 * other value becomes JSON.
 * @param {unknown} body
 * @returns {string | Uint8Array}
 */
function toBody(body) {
  if (typeof body === 'string' || isArrayBufferView(body) || isAnyArrayBuffer(body))
    return check.bytes('body', body);
  if (body instanceof Log) return body.body;
  return toJson(body);
}

/**
 * Flattens records into alternating topics and bodies, as the addon takes them.
 * @param {unknown} logs one `{ topic, body }`, or an array of them
 */
function flattenLogs(logs) {
  return [logs].flat().flatMap((/** @type {any} */ log) => {
    if (typeof log !== 'object' || log === null) throw check.wrong('logs', '{ topic, body }', log);
    check.fields('commit', 'logs', log, ['topic', 'body']);
    return [check.name('topic', log.topic), toBody(log.body)];
  });
}

/**
 * Parses the record ids in a commit's completion event.
 * @param {import('./record.js').Record} record
 */
function idsOf(record) {
  const words = new BigUint64Array(new Uint8Array(record.bytes()).buffer);
  return Array.from({ length: words.length / 2 }, (_, i) => `${words[2 * i]}-${words[2 * i + 1]}`);
}

exports.Log = Log;
exports.flattenLogs = flattenLogs;
exports.idsOf = idsOf;
exports.toBody = toBody;
