export { createAdapter } from './socket.io.js';
