// @ts-check
'use strict';
// Shared by the tests of the stores: an Express server, and a node without a cluster.

const { once } = require('node:events');
const express = require('express');
const { open } = require('../../index.js');
const { neighbours } = require('../nodes.js');

/** @typedef {import('node:test').TestContext} TestContext */

/**
 * Serves requests with these handlers. An error becomes status 503, with its code as the text.
 * @param {TestContext} t
 * @param {import('express').RequestHandler[]} handlers
 * @returns {Promise<(path?: string, cookie?: string) => Promise<Response>>} sends a request
 */
async function serve(t, ...handlers) {
  /** @type {import('express').ErrorRequestHandler} */
  const onError = (error, _request, response, _next) => void response.status(503).send(error.code);
  const server = express().use(handlers).use(onError).listen(0, '127.0.0.1');
  t.after(() => server.close().closeAllConnections());
  await once(server, 'listening');
  const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
  return (path = '/', cookie = '') =>
    fetch(`http://127.0.0.1:${port}${path}`, { headers: { cookie } });
}

/**
 * Opens a client, with a function that stops its only member.
 * @param {TestContext} t
 */
async function openFragile(t) {
  const options = neighbours(t)('one');
  const member = await open(options);
  const node = await open({ client: true, join: options.listen, timeout: 1500 });
  t.after(() => Promise.all([node.close(), member.close()]));
  return { node, stop: () => member.close() };
}

module.exports = { openFragile, serve };
