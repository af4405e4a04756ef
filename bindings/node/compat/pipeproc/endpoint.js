// @ts-check
'use strict';
// The address of a node, derived from the options of `spawn` and `connect`.

const { once } = require('node:events');
const { readFile } = require('node:fs/promises');
const net = require('node:net');
const os = require('node:os');
const path = require('node:path');
const { formatAddress, parseAddress } = require('../shared/network.js');
const { invalid } = require('./errors.js');

/** @typedef {import('./index.js').TlsFiles} TlsFiles */
/** @typedef {{ path: string } | { host: string, port: number }} Endpoint */

const LOOPBACKS = new Map([
  ['0.0.0.0', '127.0.0.1'],
  ['::', '::1'],
]);

/**
 * @param {import('./index.js').AddressOptions} options
 * @param {boolean} hasTls
 * @returns {Endpoint}
 */
function endpointOf({ socket, tcp, namespace }, hasTls) {
  let address = String(socket || '');
  if (!address && tcp) {
    if (!tcp.host || !tcp.port) throw invalid('tcp connection needs a host and a port');
    address = `tcp://${formatAddress(String(tcp.host), tcp.port)}`;
  }
  address ||= `ipc://${path.join(os.tmpdir(), `pipeproc.${namespace || 'default'}`)}`;
  const [, scheme, rest] = /^(ipc|tcp):\/\/(.+)$/.exec(address) ?? [];
  if (scheme === 'ipc' && !hasTls) return { path: path.resolve(rest) };
  let cause;
  try {
    if (scheme === 'tcp') return parseAddress(rest);
  } catch (error) {
    cause = error;
  }
  throw invalid(`Invalid connection address: ${address}`, cause);
}

/**
 * @param {Endpoint} endpoint
 * @returns {string} the address in libring's format
 */
function nativeAddress(endpoint) {
  return 'path' in endpoint ? `unix:${endpoint.path}` : formatAddress(endpoint.host, endpoint.port);
}

/**
 * @param {Endpoint} endpoint
 * @returns {string} the address in the format of the option `socket`
 */
function socketAddress(endpoint) {
  return 'path' in endpoint ? `ipc://${endpoint.path}` : `tcp://${nativeAddress(endpoint)}`;
}

/**
 * @param {Endpoint} endpoint
 * @returns {Endpoint} the endpoint, with a wildcard host replaced by the loopback address
 */
function toDial(endpoint) {
  if ('path' in endpoint) return endpoint;
  return { ...endpoint, host: LOOPBACKS.get(endpoint.host) ?? endpoint.host };
}

/**
 * Resolves if something listens at an endpoint, and otherwise rejects with the socket's error.
 * @param {Endpoint} endpoint
 * @param {AbortSignal} [signal]
 */
async function probe(endpoint, signal) {
  const socket = net.connect(endpoint);
  try {
    await once(socket, 'connect', { signal });
  } finally {
    socket.destroy();
  }
}

/**
 * @param {'server' | 'client'} side
 * @param {Partial<TlsFiles> | undefined} files
 * @returns {TlsFiles}
 */
function checkTls(side, files) {
  const [ca, key, cert] = /** @type {const} */ (['ca', 'key', 'cert']).map((field) => {
    if (files?.[field]) return files[field];
    throw invalid(`tls options require a ${side} ${field}`);
  });
  return { ca, key, cert };
}

/** @param {TlsFiles} files */
async function readTls(files) {
  const paths = [files.ca, files.key, files.cert];
  const [ca, key, cert] = await Promise.all(paths.map((file) => readFile(file)));
  return { ca, key, cert };
}

module.exports = { checkTls, endpointOf, nativeAddress, probe, readTls, socketAddress, toDial };
