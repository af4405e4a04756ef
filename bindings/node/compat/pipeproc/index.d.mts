import pipeproc = require('./index.js');

export * from './index.js';
export default pipeproc;
