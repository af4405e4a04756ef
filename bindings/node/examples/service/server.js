'use strict';
// An Express service with sessions, a rate limit, a cache, Socket.IO and feature flags. Its four
// workers share all of these through one member, and nothing else runs. See README.md.

const cluster = /** @type {any} */ (require('node:cluster'));
const { once } = require('node:events');
const http = require('node:http');
const session = require('express-session');
const { open } = require('libring');
const { RingStore } = require('libring/express-session');
const { createApp } = require('./app.js');
const { startChat } = require('./chat.js');
const { openFlags } = require('./flags.js');

const WORKERS = 4;
const SESSION_LIFETIME = 24 * 3600_000;

const { DATA = 'data', PORT = '3000', SESSION_SECRET = '' } = process.env;
const terminated = Promise.race([once(process, 'SIGINT'), once(process, 'SIGTERM')]);

/** The primary only keeps the workers running. It opens no node. */
async function supervise() {
  if (!SESSION_SECRET) throw new Error('set SESSION_SECRET');
  /** @type {Set<import('node:cluster').Worker>} */
  const workers = new Set();
  let isStopping = false;

  function start() {
    /** @type {import('node:cluster').Worker} */
    const worker = cluster.fork();
    workers.add(worker);
    worker.once('listening', ({ port }) => {
      console.log(`worker ${worker.process.pid} serves http://127.0.0.1:${port}`);
      // A worker that fails earlier is not replaced, because the next one would fail too.
      worker.once('exit', () => isStopping || start());
    });
    worker.once('exit', (code) => {
      workers.delete(worker);
      if (code) process.exitCode = code;
    });
  }

  for (let count = 0; count < WORKERS; count++) start();
  await terminated;
  isStopping = true;
  for (const worker of workers) worker.process.kill('SIGTERM');
}

async function serve() {
  const node = await open({ data: DATA, shared: true });
  const sessions = session({
    store: new RingStore(node),
    secret: SESSION_SECRET,
    cookie: { maxAge: SESSION_LIFETIME, sameSite: 'strict' },
    rolling: true,
    resave: false,
    saveUninitialized: false,
  });
  const flags = await openFlags(node);
  const server = http.createServer(createApp(node, sessions, flags));
  const io = startChat(node, server, sessions, flags);
  server.listen(Number(PORT), '127.0.0.1');

  await terminated;
  await io.close(); // also closes the HTTP server
  await node.close();
  cluster.worker.disconnect();
}

if (cluster.isPrimary) supervise();
else serve();
