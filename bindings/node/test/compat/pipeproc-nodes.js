// @ts-check
'use strict';
// Nodes for the tests of `libring/pipeproc`, each with a socket and a directory of its own.

const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { PipeProc } = require('../../compat/pipeproc/index.js');

/** @typedef {import('node:test').TestContext} TestContext */
/** @typedef {import('../../compat/pipeproc/index.js').PipeProcClient} Client */
/** @typedef {import('../../compat/pipeproc/index.js').Log} Log */

delete process.env.RING_SECRET;
delete process.env.RING_INSECURE;

// Namespaces and private sockets are also created here, so that no test connects to another
// program's socket.
const root = fs.mkdtempSync(path.join(os.tmpdir(), 'pp-'));
process.env.TMPDIR = root;
// Register the cleanup late, so that it runs after the exit handlers that remove their own
// directories below `root`.
process.once('beforeExit', () => process.on('exit', () => fs.rmSync(root, { recursive: true })));

/** `connect` options with a timeout long enough for a busy machine. */
const PATIENT = { timeout: 60_000 };

let paths = 0;

/** A path that does not exist yet. */
function freshPath() {
  return path.join(root, String(++paths));
}

/** A client that is shut down when the test ends. @param {TestContext} t */
function clientOf(t) {
  const client = PipeProc();
  t.after(() => client.pipeProcNode && client.shutdown());
  return client;
}

/**
 * @param {TestContext} t
 * @param {import('../../compat/pipeproc/index.js').SpawnOptions} [options]
 */
async function spawned(t, options) {
  const client = clientOf(t);
  await client.spawn({ memory: true, workers: 0, socket: `ipc://${freshPath()}`, ...options });
  return client;
}

/**
 * @param {TestContext} t
 * @param {Client} spawner
 * @param {import('../../compat/pipeproc/index.js').ConnectOptions} [options]
 */
async function connected(t, spawner, options) {
  const client = clientOf(t);
  await client.connect({ socket: spawner.pipeProcNode?.address, ...PATIENT, ...options });
  return client;
}

/**
 * Commits a body `{ n }` for each number in `ns`, all at once.
 * @param {Client} client
 * @param {string} topic
 * @param {number[]} ns
 * @returns {Promise<string[]>}
 */
async function fill(client, topic, ns) {
  return [await client.commit(ns.map((n) => ({ topic, body: { n } })))].flat();
}

/** The `n` of each record. @param {Log | Log[] | undefined} logs */
function numbers(logs) {
  return [logs ?? []].flat().map(({ body }) => body.n);
}

/** Whether a process exists and is not a zombie. @param {number} pid */
function isRunning(pid) {
  try {
    return !/\) Z /.test(fs.readFileSync(`/proc/${pid}/stat`, 'utf8'));
  } catch {
    return false;
  }
}

/** The running worker processes of a process. @param {number} parent */
function workersOf(parent) {
  const pids = fs.readdirSync('/proc').filter((name) => /^\d+$/.test(name));
  return pids.map(Number).filter((pid) => {
    try {
      const stat = fs.readFileSync(`/proc/${pid}/stat`, 'utf8');
      const [, state, ppid] = /\) (.) (\d+)/.exec(stat) ?? [];
      if (Number(ppid) !== parent || state === 'Z') return false;
      return fs.readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes('worker.js');
    } catch {
      return false;
    }
  });
}

module.exports = {
  PATIENT,
  clientOf,
  connected,
  fill,
  freshPath,
  isRunning,
  numbers,
  spawned,
  workersOf,
};
