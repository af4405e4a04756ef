import clusterluck from './index.js';

export * from './index.js';
export default clusterluck;
