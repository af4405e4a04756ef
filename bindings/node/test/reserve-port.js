// @ts-check
'use strict';
// Ports for tests that close a listener and need its port again.
//
// The system may give a port of its ephemeral range to any socket as soon as that port is free.
// These ports lie below that range, and below the ports of the Rust and Python tests.

const { randomInt } = require('node:crypto');
const { once } = require('node:events');
const net = require('node:net');

const [FIRST, END, BLOCK] = [10_000, 20_000, 4];

/**
 * Reserves three consecutive ports of 127.0.0.1 until the process exits. A listener on the port
 * before them keeps other test processes away.
 * @returns {Promise<number>} the first port
 */
async function reservePort() {
  for (;;) {
    const lock = FIRST + randomInt((END - FIRST) / BLOCK) * BLOCK;
    const held = await listen(lock);
    if (!held) continue;
    const probes = await Promise.all([1, 2, 3].map((n) => listen(lock + n)));
    await Promise.all(probes.map((probe) => probe && once(probe.close(), 'close')));
    if (probes.every(Boolean)) return lock + 1;
  }
}

/** @param {number} port @returns {Promise<net.Server | undefined>} nothing if the port is in use */
async function listen(port) {
  const server = net.createServer().listen(port, '127.0.0.1');
  try {
    await once(server, 'listening');
  } catch (error) {
    if (Object(error).code === 'EADDRINUSE') return undefined;
    throw error;
  }
  return server.unref();
}

exports.reservePort = reservePort;
