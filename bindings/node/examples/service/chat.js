'use strict';
// A chat over Socket.IO, for users who are logged in. A message reaches the users of all workers.

const { createAdapter } = require('libring/socket.io');
const { Server } = require('socket.io');
const { sessionOf } = require('./app.js');

/**
 * @param {import('libring').RingNode} node
 * @param {import('node:http').Server} server
 * @param {import('express').RequestHandler} sessions
 * @param {import('./flags.js').Flags} flags
 */
function startChat(node, server, sessions, flags) {
  const io = new Server(server, {
    adapter: createAdapter(node),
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

  return io;
}

module.exports = { startChat };
