import adapter from './keyv.js';

export const { RingStore } = adapter;
