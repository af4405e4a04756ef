import adapter from './express-session.js';

export const { RingStore } = adapter;
