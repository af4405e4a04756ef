'use strict';
// The HTTP routes. Any worker can serve any request, so a load balancer needs no sticky sessions.

const { promisify } = require('node:util');
const express = require('express');
const { rateLimit } = require('express-rate-limit');
const { Keyv } = require('keyv');
const { RingStore: RateStore } = require('libring/express-rate-limit');
const { RingStore: CacheStore } = require('libring/keyv');

const LOGINS_PER_WINDOW = 100;
const LOGIN_WINDOW = 15 * 60_000;
const REPORT_LIFETIME = 60_000;

/** @typedef {import('express-session').Session & { user?: string }} Session */

/**
 * @param {import('libring').RingNode} node
 * @param {import('express').RequestHandler} sessions
 * @param {import('./flags.js').Flags} flags
 */
function createApp(node, sessions, flags) {
  const app = express();

  // This route reads only memory, so it also works during an outage.
  app.get('/flags', (_request, response) => {
    response.json(flags.enabled());
  });

  const loginLimit = rateLimit({
    limit: LOGINS_PER_WINDOW,
    windowMs: LOGIN_WINDOW,
    store: new RateStore(node, { prefix: 'login-rates' }),
  });

  // A real service checks a password here.
  app.post('/login/:user', loginLimit, sessions, async (request, response) => {
    await promisify(request.session.regenerate).call(request.session);
    sessionOf(request).user = String(request.params.user);
    // Otherwise the session is saved after the status is set, too late to report a failure.
    await promisify(request.session.save).call(request.session);
    response.sendStatus(204);
  });

  app.post('/logout', sessions, async (request, response) => {
    await promisify(request.session.destroy).call(request.session);
    response.sendStatus(204);
  });

  app.get('/', sessions, (request, response) => {
    const { user } = sessionOf(request);
    const greeting = flags.isEnabled('new-greeting') ? 'welcome back' : 'hello';
    if (user) response.type('text').send(`${greeting}, ${user}`);
    else response.sendStatus(401);
  });

  const cache = new Keyv({ store: new CacheStore(node), ttl: REPORT_LIFETIME });
  cache.on('error', (error) => console.error(`cache: ${error.message}`));

  app.get('/report', async (_request, response) => {
    let report = await cache.get('report');
    if (!report) {
      report = { createdAt: new Date().toISOString(), worker: process.pid };
      await cache.set('report', report);
    }
    response.json(report);
  });

  return app;
}

/**
 * @param {import('node:http').IncomingMessage} request one that has passed the session middleware
 * @returns {Session}
 */
function sessionOf(request) {
  return /** @type {import('express').Request} */ (request).session;
}

module.exports = { createApp, sessionOf };
