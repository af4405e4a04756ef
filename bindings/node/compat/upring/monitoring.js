// @ts-check
'use strict';
// The routes with `ns: 'monitoring'`.

const { Readable } = require('node:stream');

/** @typedef {import('./types.js').Instance} Instance */
/** @typedef {import('./types.js').Handler} Handler */

const TRACE_INTERVAL = 500;
const TRACE_KEYS_MAX = 100;

/**
 * @param {Instance} upring
 * @returns {[pattern: object, handler: Handler][]}
 */
function monitoringRoutes(upring) {
  const info = () => ({ id: upring.whoami(), upring: upring.mymeta().meta.upring, ...upring.info });
  const answers = {
    memoryUsage: () => process.memoryUsage(),
    info,
    trace: () => ({ streams: { trace: trace(upring) } }),
  };
  return Object.entries(answers).map(([cmd, answer]) => [
    { ns: 'monitoring', cmd },
    (_request, reply) => reply(null, answer()),
  ]);
}

/**
 * Reports the keys of the requests since the previous report, the newest first.
 * @param {Instance} upring
 * @returns {Readable}
 */
function trace(upring) {
  /** @type {import('./types.js').Key[]} */
  const seen = [];
  const record = (/** @type {import('./types.js').Request} */ request) => {
    const key = request?.key;
    if (typeof key !== 'string' && typeof key !== 'number') return;
    if (seen.push(key) > TRACE_KEYS_MAX) seen.shift();
  };
  const timer = setInterval(() => {
    if (stream.readableLength >= stream.readableHighWaterMark) return;
    const keys = seen.splice(0).map((key) => ({ key, hash: upring._hashring.hash(key) }));
    stream.push({ id: upring.whoami(), keys: keys.reverse() });
  }, TRACE_INTERVAL).unref();
  const stop = () => {
    clearInterval(timer);
    upring.off('prerequest', record).off('close', end);
  };
  const end = () => {
    stop();
    stream.push(null);
  };
  const stream = new Readable({ objectMode: true, read() {} }).on('close', stop);
  upring.on('prerequest', record).on('close', end);
  return stream;
}

module.exports = { monitoringRoutes };
