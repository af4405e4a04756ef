// @ts-check
'use strict';
// Locks a directory until the lock is closed or the process ends. Node.js has no `flock`, so each
// platform needs its own method.

const { createHash } = require('node:crypto');
const { once } = require('node:events');
const fs = require('node:fs');
const net = require('node:net');

/** @typedef {{ close(): Promise<void> }} Lock */

/** The flag of `open` that takes an exclusive `flock` on macOS. Node.js has no constant for it. */
const O_EXLOCK = 0x20;

/**
 * An abstract Unix socket serves as the lock, because only one process can bind its name.
 * @param {string} folder
 * @returns {Promise<Lock | undefined>} undefined if the directory is already locked
 */
async function onLinux(folder) {
  const name = `\0libring-${createHash('sha256').update(folder).digest('hex')}`;
  const server = net.createServer((socket) => socket.destroy()).unref();
  try {
    await once(server.listen({ path: name, exclusive: true }), 'listening');
  } catch (error) {
    if (Object(error).code === 'EADDRINUSE') return undefined;
    throw error;
  }
  return { close: () => new Promise((resolve) => server.close(() => resolve())) };
}

/** @type {typeof onLinux} */
async function onMacos(folder) {
  await fs.promises.mkdir(folder, { recursive: true });
  try {
    return await fs.promises.open(folder, O_EXLOCK | fs.constants.O_NONBLOCK);
  } catch (error) {
    if (Object(error).code === 'EAGAIN') return undefined;
    throw error;
  }
}

exports.tryLock = process.platform === 'darwin' ? onMacos : onLinux;
