// @ts-check
'use strict';
// A thread of each worker process. It kills the process when the pipe to the parent ends, also
// while a processor blocks the main thread.

const net = require('node:net');

const kill = () => process.kill(process.pid, 'SIGKILL');
new net.Socket({ fd: 4, writable: false }).on('error', kill).on('close', kill).resume();
