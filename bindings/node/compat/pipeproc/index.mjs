import pipeproc from './index.js';

export const { PipeProc } = pipeproc;
export default pipeproc;
