'use strict';
// An Express service with sessions, a rate limit, Socket.IO and feature flags. Its processes share
// all of these without Redis: each one is a member of a cluster. README.md shows how to run it.

const { once } = require('node:events');
const http = require('node:http');
const session = require('express-session');
const { open } = require('libring');
const { createApp } = require('./app.js');
const { startChat } = require('./chat.js');
const { openFlags } = require('./flags.js');
const { SESSION_LIFETIME, SessionStore } = require('./session-store.js');

async function main() {
  const { NAME = 'one', LISTEN, PEERS, PORT = '3000', RING_SECRET, SESSION_SECRET } = process.env;
  if (!SESSION_SECRET) throw new Error('set SESSION_SECRET to the same value in each process');

  const peers = PEERS?.split(',');
  const node = await open({
    name: NAME,
    listen: LISTEN,
    data: `data/${NAME}`,
    join: peers,
    expect: peers?.length,
    secret: RING_SECRET,
  });

  const sessions = session({
    store: new SessionStore(node),
    secret: SESSION_SECRET,
    cookie: { maxAge: SESSION_LIFETIME, sameSite: 'strict' },
    rolling: true,
    resave: false,
    saveUninitialized: false,
  });
  const flags = await openFlags(node);
  const server = http.createServer(createApp(node, sessions, flags));
  const chat = await startChat(node, server, sessions, flags);

  await once(server.listen(Number(PORT), '127.0.0.1'), 'listening');
  const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
  console.log(`http://127.0.0.1:${port}`);

  await Promise.race([once(process, 'SIGINT'), once(process, 'SIGTERM')]);
  await chat.close(); // also closes the HTTP server
  await node.close();
}

main();
