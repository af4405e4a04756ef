// @ts-check
'use strict';
// Implements `connect`: opens a libring node as a client.

const { once } = require('node:events');
const net = require('node:net');
const tls = require('node:tls');
const libring = require('../../index.js');
const { failure } = require('../shared/callbacks.js');
const { explainOpen, withSecurity } = require('../shared/network.js');
const { checkTls, endpointOf, nativeAddress, probe } = require('./endpoint.js');
const { readTls, socketAddress, toDial } = require('./endpoint.js');
const { positive, withWarnings } = require('./errors.js');

/**
 * @param {import('./index.js').ConnectOptions} options
 * @returns {import('./session.js').Plan}
 */
function planConnect(options) {
  const given = options.tls && ('client' in options.tls ? options.tls.client : options.tls);
  const files = options.tls ? checkTls('client', given || undefined) : undefined;
  const endpoint = toDial(endpointOf(options, files !== undefined));
  const timeout = positive('timeout', options.timeout, 1000);
  const join = nativeAddress(endpoint);
  const ring = { ...withWarnings(withSecurity(options.ring)), client: true, join };

  async function open() {
    /** @type {unknown} */
    let cause;
    const transport =
      files && tlsTransport(endpoint, await readTls(files), (error) => (cause = error));
    const signal = AbortSignal.timeout(timeout);
    try {
      await probe(endpoint, signal);
      const node = await libring.open({ openTimeout: Infinity, transport, ...ring, signal });
      return { node, address: socketAddress(endpoint), close: () => node.close() };
    } catch (error) {
      if (signal.aborted) throw failure('RING_TIMEOUT', 'connection timed-out', cause ?? error);
      throw explainOpen(error, ring);
    }
  }
  return { open, resources: [], closed: 'disconnected' };
}

/**
 * Creates a transport that always dials `endpoint`, because the member advertises the address of
 * its private socket.
 * @param {import('./endpoint.js').Endpoint} endpoint
 * @param {tls.SecureContextOptions} pems
 * @param {(error: Error) => void} onError
 */
function tlsTransport(endpoint, pems, onError) {
  const secureContext = tls.createSecureContext(pems);
  const servername = 'host' in endpoint && !net.isIP(endpoint.host) ? endpoint.host : undefined;
  return new libring.Transport(async (_address, { signal }) => {
    const socket = tls.connect({ ...endpoint, secureContext, servername });
    socket.setNoDelay().on('error', onError);
    try {
      await once(socket, 'secureConnect', { signal });
      return socket;
    } catch (error) {
      socket.destroy();
      throw error;
    }
  });
}

module.exports = { planConnect };
