// @ts-check
'use strict';
// One machine: a `node:cluster` primary, which opens no node. It carries out the commands of its
// parent, and replies to each. Arguments: the settings as JSON, and the number of workers.

const cluster = /** @type {import('node:cluster').Cluster} */ (Object(require('node:cluster')));
const { once } = require('node:events');
const { setTimeout: sleep } = require('node:timers/promises');
const { append } = require('./journal.js');

/** @typedef {import('node:cluster').Worker} Worker */

/** @type {import('./worker.js').Settings} */
const settings = JSON.parse(process.argv[2]);
const count = Number(process.argv[3]);
/** The workers that are meant to run. @type {Set<Worker>} */
const workers = new Set();

const nameOf = (/** @type {Worker} */ { id }) => `${settings.options.name ?? 'one'}-${id}`;

async function fork() {
  const worker = cluster.fork();
  workers.add(worker);
  worker.on('exit', (code, signal) => {
    if (workers.has(worker)) throw new Error(`${nameOf(worker)} has exited: ${signal ?? code}`);
  });
  await once(worker, 'listening');
}

const forkAll = () => Promise.all(Array.from({ length: count }, fork));

/** @param {Worker} worker @param {'SIGKILL' | 'SIGTERM' | 'disconnect'} how */
async function end(worker, how) {
  workers.delete(worker);
  // A message to a worker that is ending may fail.
  worker.on('error', () => {});
  const exited = new Promise((resolve) => worker.on('exit', (code, name) => resolve(name ?? code)));
  if (how === 'SIGKILL') append(settings.journal, { process: nameOf(worker), kind: 'killed' });
  if (how === 'disconnect') worker.disconnect();
  else worker.process.kill(how);
  const status = await exited;
  if (status !== (how === 'SIGKILL' ? how : 0))
    throw new Error(`${nameOf(worker)} has exited after ${how}: ${status}`);
}

/** @param {Worker} worker @param {'isHost' | 'drain'} request */
async function call(worker, request) {
  worker.send(request);
  return (await once(worker, 'message'))[0];
}

/** Polls, because no event reports a takeover. */
async function findHost() {
  for (;;) {
    for (const worker of workers) if ((await call(worker, 'isHost')).isHost) return worker;
    await sleep(10);
  }
}

/** A surviving worker must take over before the replacement starts. */
async function replaceHost(/** @type {'SIGKILL' | 'SIGTERM'} */ signal) {
  await end(await findHost(), signal);
  await findHost();
  await fork();
}

/** @type {{ [name: string]: () => Promise<unknown> }} */
const COMMANDS = {
  start: forkAll,
  kill: () => replaceHost('SIGKILL'),
  stop: () => replaceHost('SIGTERM'),
  // The replacement opens while the host closes.
  recycle: async () => Promise.all([end(await findHost(), 'disconnect'), fork()]),
  // New workers start, and then all old ones stop at once.
  reload: async () => {
    const old = [...workers];
    await forkAll();
    await Promise.all(old.map((worker) => end(worker, 'SIGTERM')));
  },
  drain: () => Promise.all([...workers].map((worker) => call(worker, 'drain'))),
  exit: () => Promise.all([...workers].map((worker) => end(worker, 'SIGTERM'))),
};

if (cluster.worker) {
  require('./worker.js').serve(settings, nameOf(cluster.worker));
} else {
  process.on('message', async (command) => {
    await COMMANDS[String(command)]();
    process.send?.('done');
  });
  // The workers exit with their primary.
  process.on('disconnect', () => process.exit());
}
