// @ts-check
'use strict';
// Fails a run that begins real I/O. The host's own cleanup never runs after that, so a resource is
// either not created, or released here. Otherwise it would keep the test's process alive.

const { ChildProcess } = require('node:child_process');
const dgram = require('node:dgram');
const fs = require('node:fs');
const net = require('node:net');
const { Worker } = require('node:worker_threads');
const { contexts, intercept, onConstruct } = require('./context.js');
const { deepError } = require('./stacks.js');

const STUB = 'replace them with a stub in this test, or use `sim.outside`';
const SOCKETS = `real sockets are not simulated: ${STUB}`;
const SERVERS = `${SOCKETS}. light-my-request calls an HTTP handler without a port`;
const PROCESSES = `processes and threads are not simulated: ${STUB}`;
const WATCHERS = `file watchers are not simulated: ${STUB}`;
const TIMERS =
  'a real timer was started: load `libring/simulation` before the modules of the application';

/**
 * The types of async resource that would race with virtual time.
 * @type {[types: RegExp, problem: string, release?: (resource: any) => void][]}
 */
const RESOURCES = [
  [/^(TCP|UDP|PIPE(CONN|SERV))/, SOCKETS, (handle) => handle.unref?.()],
  // A host that got its address after the run would go on to open a socket.
  [/^(GETADDR|GETNAME|QUERY)/, SOCKETS, (request) => (request.oncomplete = () => {})],
  [/^(PROCESSWRAP|WORKER)$/, PROCESSES],
  [/^(FSEVENT|STATWATCHER)/, WATCHERS, (handle) => handle.close()],
  [/^Timeout$/, TIMERS, (timer) => timer.close()],
  [/^Immediate$/, TIMERS, require('node:timers').clearImmediate],
];

/**
 * Refuses a new async resource if it is real.
 * @param {import('./run.js').Run} run
 * @param {string} type
 * @param {any} resource
 */
function checkResource(run, type, resource) {
  // Node.js expires its caches, such as that of the HTTP header `Date`, with such timers.
  if (type === 'Timeout' && !resource.hasRef()) return;
  const [, problem, release] = RESOURCES.find(([types]) => types.test(type)) ?? [];
  if (!problem) return;
  run.refuse(problem);
  // The resource is still being constructed.
  if (release) queueMicrotask(() => release(resource));
}

/**
 * Refuses a method while its caller is on the stack.
 * @param {object} owner
 * @param {string} name
 * @param {string} problem
 * @param {(self: any) => unknown} [toResult] without it, the method throws
 */
function refuse(owner, name, problem, toResult) {
  intercept(owner, name, ({ process }, real, args, self) => {
    if (!process.isAlive) return real(...args);
    const error = process.run.refuse(problem);
    if (toResult) return toResult(self);
    throw error;
  });
}

// A socket stays pending: a client that retried an error at once would never end its turn.
refuse(net.Socket.prototype, 'connect', SOCKETS, (it) => Object.assign(it, { connecting: true }));
refuse(net.Server.prototype, 'listen', SERVERS, (it) => it);
refuse(dgram.Socket.prototype, 'bind', SOCKETS, (it) => it);
refuse(ChildProcess.prototype, 'spawn', PROCESSES);
refuse(fs, 'watch', WATCHERS);
refuse(fs, 'watchFile', WATCHERS);
onConstruct(Worker, ({ process }) => {
  if (process.isAlive) throw process.run.refuse(PROCESSES);
});
// `fetch` connects later, and not at all with a mock dispatcher.
intercept(globalThis, 'fetch', (context, real, args) =>
  contexts.run({ ...context, origin: deepError('') }, real, ...args),
);

exports.STUB = STUB;
exports.checkResource = checkResource;
