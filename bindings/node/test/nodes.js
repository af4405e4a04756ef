// @ts-check
'use strict';
// Shared test helpers: nodes that close when their test ends, and programs in separate processes.

const assert = require('node:assert/strict');
const { spawn } = require('node:child_process');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { text } = require('node:stream/consumers');
const timers = require('node:timers/promises');
const { open, RingError } = require('../index.js');

/** @typedef {import('node:test').TestContext} TestContext */
/** @typedef {import('../index.js').OpenOptions} Options */

/** The options of a test that needs /proc, `LD_PRELOAD` or `LD_LIBRARY_PATH`. */
const LINUX = { skip: process.platform !== 'linux' && 'needs Linux' };

/**
 * Opens a single-member cluster in memory. The node keeps the process alive, so that a test can
 * wait for one of its events with no call in flight.
 * @param {TestContext} t
 * @param {Options} [options]
 */
async function openOne(t, options) {
  const node = await open({ memory: true, shards: 4, ...options });
  t.after(() => node.close());
  return node.ref();
}

/**
 * Creates a temporary directory for a test.
 * @param {TestContext} t
 */
function makeFolder(t) {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));
  t.after(() => fs.rmSync(folder, { recursive: true }));
  return folder;
}

/**
 * Returns a function that builds the options for members of one test cluster.
 * @param {TestContext} t
 * @returns {(name: string) => Options & { listen: string }}
 */
function neighbours(t) {
  const folder = makeFolder(t);
  return (name) => ({
    memory: true,
    shards: 4,
    gossip: false,
    name,
    listen: `unix:${folder}/${name}`,
  });
}

/**
 * Opens a member and a client that is connected to it.
 * @param {TestContext} t
 */
async function openTwo(t) {
  const options = neighbours(t)('one');
  const member = await openOne(t, options);
  const client = await open({ client: true, join: [options.listen] });
  t.after(() => client.close());
  return { member, client };
}

/**
 * Returns the options of a member that waits for a peer that never starts.
 * @param {TestContext} t
 * @returns {Options & { join: string[] }}
 */
function lonely(t) {
  const options = neighbours(t)('a');
  return { ...options, expect: 2, join: [options.listen] };
}

/**
 * Finds a file built by cargo, next to the library under test or in the checkout.
 * @param {string} name
 * @param {string} crate
 * @returns {string}
 */
function findBuilt(name, crate) {
  const { RING_LIB_DIR, CARGO_TARGET_DIR } = process.env;
  const target = path.resolve(__dirname, '../../..', CARGO_TARGET_DIR ?? 'target');
  const folders = [path.join(target, 'release'), path.join(target, 'debug')];
  if (RING_LIB_DIR) folders.unshift(path.resolve(RING_LIB_DIR));
  const found = folders
    .map((folder) => path.join(folder, name))
    .find((file) => fs.existsSync(file));
  assert.ok(found, `${name} is needed: cargo build --release -p ${crate}`);
  return found;
}

/**
 * Runs a program in a new process, with `open` and `libring` in scope. It must exit with code 0.
 * @param {string} program
 */
async function runAlone(program, env = {}) {
  const libring = JSON.stringify(require.resolve('../index.js'));
  const source = `const libring = require(${libring}); const { open } = libring; (async () => { ${program} })();`;
  const child = spawn(process.execPath, ['-e', source], {
    env: { ...process.env, ...env },
    timeout: 60_000,
  });
  const ended = new Promise((resolve) =>
    child.on('close', (code, signal) => resolve(signal ?? code)),
  );
  const [out, err, end] = await Promise.all([text(child.stdout), text(child.stderr), ended]);
  assert.equal(end, 0, err);
  return out;
}

/**
 * Repeats a call until the cluster answers it.
 * @template T
 * @param {() => Promise<T>} call
 */
async function persist(call) {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if (!(error instanceof RingError)) throw error;
      await timers.setTimeout(1000);
    }
  }
}

/**
 * Returns the keys of a partition, as text.
 * @param {import('../index.js').Partition} partition
 */
async function keysOf(partition) {
  return (await partition.scan().toArray()).map(({ key }) => String(key));
}

/**
 * Collects the package's warnings during a test.
 * @param {TestContext} t
 * @returns {() => string[]} a function that returns the warnings since its previous call
 */
function warnings(t) {
  const { mock } = t.mock.method(process, 'emitWarning', () => {});
  return () => {
    const texts = mock.calls.map((call) => String(call.arguments[0]));
    mock.resetCalls();
    return texts;
  };
}

exports.LINUX = LINUX;
exports.findBuilt = findBuilt;
exports.keysOf = keysOf;
exports.makeFolder = makeFolder;
exports.neighbours = neighbours;
exports.lonely = lonely;
exports.openOne = openOne;
exports.openTwo = openTwo;
exports.persist = persist;
exports.runAlone = runAlone;
exports.warnings = warnings;
