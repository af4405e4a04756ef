// @ts-check
'use strict';
// Checks the options of a replicator and fills in their defaults.

const { randomUUID } = require('node:crypto');
const net = require('node:net');
const { inspect } = require('node:util');
const { failure } = require('../shared/callbacks.js');
const { formatAddress, withSecurity } = require('../shared/network.js');

/** @typedef {import('./index.js').Peer} Peer */
/** @typedef {ReturnType<typeof settingsOf>} Settings */

/** Wildcard hosts: a server can listen on them, but a peer cannot dial them. */
const WILDCARDS = ['0.0.0.0', '::'];
const BATCH_OPS_MAX = 32768;
const DELAY_MAX = 2 ** 31 - 1;

/** @param {import('./index.js').Options} options */
function settingsOf({ host, port, peers, transport, ring, ...numbers }) {
  if (!Array.isArray(peers ?? [])) throw invalid('peers', 'an array of { host, port }', peers);
  if (transport && typeof transport !== 'function')
    throw invalid('transport', 'a function (port, host)', transport);
  const own =
    host && port && !WILDCARDS.includes(host) ? checkPeer({ host, port }, 'options') : null;
  return {
    id: randomUUID(),
    address: own ? formatAddress(own.host, own.port) : undefined,
    peers: (peers ?? []).map((peer, index) => checkPeer(peer, `peers[${index}]`)),
    transport: transport || ((port, host) => net.connect(port, host)),
    minConsensus: count('minConsensus', numbers.minConsensus),
    failAfter: count('failAfter', numbers.failAfter) ?? Infinity,
    initialDelay: count('initialDelay', numbers.initialDelay) || 100,
    maxDelay: Math.min(count('maxDelay', numbers.maxDelay) || 10_000, DELAY_MAX),
    timeout: count('ring.timeout', ring?.timeout) || 10_000,
    batchOps: ring?.limits?.batchOps ?? BATCH_OPS_MAX,
    ring: withSecurity(ring ?? {}),
  };
}

/**
 * @param {import('./index.js').PeerOptions} peer
 * @param {string} where
 * @returns {Peer} with the host and port unchanged, because events report them
 */
function checkPeer(peer, where) {
  const { host = 'localhost', port } = peer ?? {};
  if (typeof host !== 'string' || !/^[^\s\p{Cc}]{1,240}$/u.test(host))
    throw invalid(`${where}.host`, 'a host name or an IP address', host);
  if (!/^\d{1,5}$/.test(String(port)) || Number(port) > 65535)
    throw invalid(`${where}.port`, 'a port number', port);
  return { host, port };
}

/** @param {string} name @param {unknown} value @returns {number | undefined} */
function count(name, value) {
  if (value === undefined || value === null) return undefined;
  const number = typeof value === 'string' ? Number(value) : value;
  if (typeof number !== 'number' || !(number >= 0)) throw invalid(name, 'a number >= 0', value);
  return Math.ceil(number);
}

/** @param {string} name @param {string} expected @param {unknown} value */
function invalid(name, expected, value) {
  return failure('RING_INVALID', `${name} must be ${expected}, not ${inspect(value)}`);
}

module.exports = { checkPeer, settingsOf };
