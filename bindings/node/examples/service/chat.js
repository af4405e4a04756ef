'use strict';
// A chat over Socket.IO, for users who are logged in. A message reaches the users of all processes.

const { Server } = require('socket.io');
const { sessionOf } = require('./app.js');
const { openAdapter } = require('./socket-adapter.js');

/**
 * @param {import('libring').RingNode} node
 * @param {import('node:http').Server} server
 * @param {import('express').RequestHandler} sessions
 * @param {import('./flags.js').Flags} flags
 */
async function startChat(node, server, sessions, flags) {
  const stop = new AbortController();
  const io = new Server(server, {
    adapter: await openAdapter(node.topic('socket.io'), stop.signal),
    transports: ['websocket'], // long polling would need sticky sessions
  });

  io.engine.use(sessions);
  io.use((socket, next) => {
    next(sessionOf(socket.request).user ? undefined : new Error('log in first'));
  });

  io.on('connection', (socket) => {
    const { user } = sessionOf(socket.request);
    socket.on('chat', (text) => {
      if (typeof text !== 'string' || flags.isEnabled('mute-chat')) return;
      io.emit('said', `${user}: ${text}`);
    });
  });

  return {
    async close() {
      await io.close();
      stop.abort();
    },
  };
}

module.exports = { startChat };
