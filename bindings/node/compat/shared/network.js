// @ts-check
'use strict';
// Addresses, and the rule that a node listens beyond loopback only when the program allows it.

const os = require('node:os');
const { failure, toError } = require('./callbacks.js');

/** @typedef {import('../../index.js').OpenOptions} OpenOptions */

const LOOPBACK = '127.0.0.1';

/**
 * Adds the security settings of the environment to the option `ring`. The order of precedence is
 * `ring.keys`, `ring.secret`, `RING_SECRET`, and then the cookie. Like `RING_SECRET`,
 * `RING_ACCEPT_SECRET` is ignored beside the first two: it may be meant for another cluster.
 * clusterluck accepts any cookie, so a cookie alone may be weak. Traffic is still encrypted.
 * @param {OpenOptions} [ring]
 * @param {string} [cookie] clusterluck's shared secret
 * @returns {OpenOptions}
 */
function withSecurity(ring = {}, cookie) {
  const options = { ...ring };
  const secret = ring.secret ?? (process.env.RING_SECRET || cookie || undefined);
  if (ring.keys === undefined && secret !== undefined) options.secret = secret;
  if (ring.keys === undefined && ring.secret === undefined && process.env.RING_ACCEPT_SECRET)
    options.acceptSecret ??= process.env.RING_ACCEPT_SECRET;
  if (ring.insecure === undefined && process.env.RING_INSECURE === '1') options.insecure = true;
  if (cookie && options.secret === cookie && !options.acceptSecret?.length)
    options.insecure ??= true;
  return options;
}

/**
 * @param {OpenOptions} options the result of `withSecurity`
 * @returns {boolean} whether the node may listen beyond loopback
 */
function mayBePublic({ keys, secret, insecure }) {
  return keys !== undefined || secret !== undefined || insecure === true;
}

/**
 * Returns the host to listen on if the program specifies none.
 * @param {OpenOptions} options the result of `withSecurity`
 * @param {() => string} [oldDefault] default: the first external IPv4 address
 * @returns {string}
 */
function defaultHost(options, oldDefault = externalHost) {
  return mayBePublic(options) ? oldDefault() : LOOPBACK;
}

/** @returns {string} */
function externalHost() {
  const all = Object.values(os.networkInterfaces()).flatMap((addresses) => addresses ?? []);
  return all.find(({ family, internal }) => family === 'IPv4' && !internal)?.address ?? LOOPBACK;
}

/**
 * The error for a node that would listen beyond loopback without protection.
 * @param {string} address
 * @param {unknown} [cause]
 * @returns {Error}
 */
function unprotected(address, cause) {
  const text =
    `${address} is reachable from other machines. Set the same RING_SECRET (or ring.secret) on ` +
    'all nodes, or ring.keys; on a trusted network, RING_INSECURE=1 (or ring.insecure)';
  return failure('RING_INVALID', text, cause);
}

/**
 * If `open` refused to listen beyond loopback, returns an error that names the module's options.
 * Other errors pass through.
 * @param {unknown} thrown an error of `open`
 * @param {OpenOptions} options the options of that call
 * @returns {Error}
 */
function explainOpen(thrown, options) {
  const error = toError(thrown);
  const isRefusal = Object(error).causeCode === 'RING_CAUSE_UNPROTECTED';
  return isRefusal ? unprotected(String(options.listen ?? options.join), error) : error;
}

/**
 * @param {string} host
 * @param {number | string} port
 * @returns {string} `host:port`, with brackets around an IPv6 address
 */
function formatAddress(host, port) {
  return host.includes(':') && !host.startsWith('[') ? `[${host}]:${port}` : `${host}:${port}`;
}

/**
 * @param {string} address `host:port`
 * @returns {{ host: string, port: number }}
 */
function parseAddress(address) {
  const match = /^\[?(.+?)\]?:(\d{1,5})$/.exec(address);
  if (!match || Number(match[2]) > 65535)
    throw failure('RING_INVALID', `${JSON.stringify(address)} is not an address: use host:port`);
  return { host: match[1], port: Number(match[2]) };
}

module.exports = {
  defaultHost,
  explainOpen,
  formatAddress,
  mayBePublic,
  parseAddress,
  unprotected,
  withSecurity,
};
