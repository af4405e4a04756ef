// @ts-check
'use strict';
// One PipeProc client in a process of its own.

const { PipeProc } = require('../../compat/pipeproc/index.js');
const { serve } = require('./processes.js');

const client = PipeProc();
const { spawn, connect, commit, range, proc, ackCommit, systemProc, waitForProcs } = client;

serve({
  spawn,
  connect,
  commit,
  range,
  proc,
  ackCommit,
  systemProc,
  waitForProcs,
  inspectProc: client.inspectProc,
});
