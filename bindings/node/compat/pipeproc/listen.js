// @ts-check
'use strict';
// Opens the member at its endpoint: a Unix socket for this user only, TCP, or TLS.

const { randomUUID } = require('node:crypto');
const { once } = require('node:events');
const fs = require('node:fs/promises');
const net = require('node:net');
const os = require('node:os');
const path = require('node:path');
const tls = require('node:tls');
const { open } = require('../../index.js');
const { failure } = require('../shared/callbacks.js');
const { explainOpen, parseAddress } = require('../shared/network.js');
const { nativeAddress, probe, readTls, toDial } = require('./endpoint.js');
const { warn } = require('./errors.js');

/** @typedef {import('../../index.js').OpenOptions} OpenOptions */
/** @typedef {import('./endpoint.js').Endpoint} Endpoint */
/** @typedef {(step: () => unknown) => void} Defer adds a shutdown step; steps run in reverse */
/**
 * @typedef {object} Listening
 * @property {import('../../index.js').RingNode} node
 * @property {Endpoint} endpoint with the assigned port
 * @property {string} join where workers reach the member
 */

/** The longest socket path that both Linux and macOS accept. */
const PATH_BYTES_MAX = 103;

/**
 * @param {Endpoint} endpoint
 * @param {import('./index.js').TlsFiles | undefined} files
 * @param {OpenOptions} options
 * @param {Defer} defer
 * @returns {Promise<Listening>}
 */
async function listen(endpoint, files, options, defer) {
  if ('path' in endpoint) return listenIpc(endpoint, options, defer);
  if (files) return listenTls(endpoint, await readTls(files), options, defer);
  // A member that listens on all interfaces advertises no address by default, so its assigned port
  // would be unknown.
  const advertise = endpoint.port === 0 ? nativeAddress(toDial(endpoint)) : undefined;
  const node = await openMember({ advertise, ...options, listen: nativeAddress(endpoint) }, defer);
  const port = endpoint.port || parseAddress(node.members()[0].address).port;
  const bound = { ...endpoint, port };
  return { node, endpoint: bound, join: nativeAddress(toDial(bound)) };
}

/**
 * @param {OpenOptions} given
 * @param {Defer} defer
 */
async function openMember(given, defer) {
  // A PipeProc node has no peers whose dials it could await.
  const options = { startAlone: true, ...given };
  const node = await open(options).catch((error) => Promise.reject(explainOpen(error, options)));
  defer(() => node.close());
  return node;
}

/**
 * The socket is bound in a private directory and is linked to its public path only after its mode
 * is set to 0600. So no other user can connect, whatever the umask.
 * @param {{ path: string }} endpoint
 * @param {OpenOptions} options
 * @param {Defer} defer
 * @returns {Promise<Listening>}
 */
async function listenIpc(endpoint, options, defer) {
  const join = nativeAddress(endpoint);
  const { socket, remove } = await privateSocket(path.dirname(endpoint.path), '.pp');
  try {
    const node = await openMember({ advertise: join, ...options, listen: `unix:${socket}` }, defer);
    await fs.chmod(socket, 0o600);
    if (await isStale(endpoint)) await fs.rm(endpoint.path, { force: true });
    await fs.link(socket, endpoint.path).catch((error) => {
      if (error.code !== 'EEXIST') throw error;
      const text = `${endpoint.path} is in use: connect to its node, or choose another namespace`;
      throw failure('RING_IO', text, error);
    });
    defer(() => fs.rm(endpoint.path, { force: true }));
    return { node, endpoint, join };
  } finally {
    await remove();
  }
}

/**
 * Creates a directory that only this user can enter, and returns a socket path in it. A path that
 * would be too long for a socket leads through a symbolic link in `/tmp`.
 * @param {string} parent
 * @param {string} prefix of the directory's name
 */
async function privateSocket(parent, prefix) {
  const paths = [await fs.mkdtemp(path.resolve(parent, prefix))];
  if (Buffer.byteLength(`${paths[0]}/s`) > PATH_BYTES_MAX) {
    paths.unshift(`/tmp/pipeproc-${randomUUID()}`);
    await fs.symlink(paths[1], paths[0]);
  }
  const remove = () => Promise.all(paths.map((at) => fs.rm(at, { recursive: true, force: true })));
  return { socket: `${paths[0]}/s`, remove };
}

/** Whether a killed process has left its socket behind. @param {{ path: string }} endpoint */
async function isStale(endpoint) {
  try {
    if ((await fs.lstat(endpoint.path)).isSocket()) await probe(endpoint);
    return false;
  } catch (error) {
    return Object(error).code === 'ECONNREFUSED';
  }
}

/**
 * A TLS server forwards to a private socket, which workers use directly.
 * @param {{ host: string, port: number }} endpoint
 * @param {tls.SecureContextOptions} pems
 * @param {OpenOptions} options
 * @param {Defer} defer
 * @returns {Promise<Listening>}
 */
async function listenTls(endpoint, pems, options, defer) {
  const mutual = { requestCert: true, rejectUnauthorized: true, handshakeTimeout: 10_000 };
  const server = tls.createServer({ ...pems, ...mutual, noDelay: true });
  const { socket, remove } = await privateSocket(os.tmpdir(), 'pipeproc-');
  defer(remove);
  const node = await openMember({ ...options, listen: `unix:${socket}` }, defer);

  /** @type {Set<import('node:stream').Duplex>} */
  const connections = new Set();
  server.on('connection', (connection) => {
    connections.add(connection.once('close', () => connections.delete(connection)));
  });
  server.on('secureConnection', (outer) => {
    const inner = net.connect(socket);
    const end = () => [outer, inner].forEach((side) => side.destroy());
    for (const side of [outer, inner]) side.on('error', end).on('close', end);
    outer.pipe(inner).pipe(outer);
  });
  await once(server.listen(endpoint), 'listening');
  server.on('error', (error) => warn('the TLS server failed to accept a connection', error));
  defer(() => {
    for (const connection of connections) connection.destroy();
    return once(server.close(), 'close');
  });
  const { port } = /** @type {net.AddressInfo} */ (server.address());
  return { node, endpoint: { ...endpoint, port }, join: `unix:${socket}` };
}

module.exports = { listen };
