import pipeproc, { PipeProc } from '../../compat/pipeproc/index.mjs';
import type { PipeProcClient } from '../../compat/pipeproc/index.mjs';

export const clients: PipeProcClient[] = [PipeProc(), pipeproc.PipeProc()];
