// @ts-check
'use strict';
// A daemon of PM2 for one directory, and the programs of the guides that it runs.

const assert = require('node:assert/strict');
const { execFile } = require('node:child_process');
const fs = require('node:fs');
const path = require('node:path');
const { setTimeout: sleep } = require('node:timers/promises');
const { promisify } = require('node:util');
const { ROOT, install } = require('../manual.js');

const PM2 = path.join(__dirname, 'node_modules/pm2/bin/pm2');

/** @param {string} page @param {string} marker a text in the program */
function programOf(page, marker) {
  const text = fs.readFileSync(path.join(ROOT, 'docs/guide', page), 'utf8');
  const blocks = [...text.matchAll(/^```js\n(.*?)^```/gms)].map(([, block]) => block);
  const [program, ...others] = blocks.filter((block) => block.includes(marker));
  assert.deepEqual([typeof program, others], ['string', []]);
  return program;
}

/** PM2 reports events only in its files. @param {() => boolean} isMet */
async function until(isMet) {
  const deadline = performance.now() + 90_000;
  while (!isMet()) {
    assert.ok(performance.now() < deadline, `timed out waiting for ${isMet}`);
    await sleep(20);
  }
}

/**
 * Installs a program as `quick`, for a daemon of its own.
 * @param {import('node:test').TestContext} t
 * @param {string} program
 * @param {number} port
 * @param {string[]} prefix a command that runs each one of PM2
 */
function prepare(t, program, port, prefix = []) {
  // This hook comes first, so that the daemon ends before its directory is removed.
  t.after(() => pm2('kill'));
  const cwd = install(t, program);
  const env = {
    PATH: process.env.PATH,
    HOME: cwd,
    PM2_HOME: path.join(cwd, 'pm2'),
    // Without these, PM2 contacts the servers of its makers.
    PM2_DISABLE_VERSION_CHECK: 'true',
    PM2_DISCRETE_MODE: 'true',
    PM2_NO_INTERACTION: 'true',
    PORT: String(port),
    SESSION_SECRET: 'for tests',
  };
  /** @param {string[]} args */
  function pm2(...args) {
    const [command, ...rest] = [...prefix, process.execPath, PM2, ...args];
    return promisify(execFile)(command, rest, { cwd, env });
  }
  /** @param {string} file @param {RegExp} pattern @returns {string[]} its group in each match */
  function find(file, pattern) {
    const text = fs.readFileSync(path.join(cwd, file), 'utf8');
    return [...text.matchAll(pattern)].map(([, group]) => group);
  }
  for (const file of ['out.log', 'error.log']) fs.writeFileSync(path.join(cwd, file), '');

  /** Starts workers with the options of the guides. @param {number} count */
  async function start(count) {
    const timeouts = ['--kill-timeout', '15000', '--listen-timeout', '60000'];
    const logs = ['--merge-logs', '--output', 'out.log', '--error', 'error.log'];
    await pm2('start', 'quick.mjs', '--instances', String(count), ...timeouts, ...logs);
  }

  /**
   * Stops the workers, and checks that each one so far has exited by itself, unless killed. With
   * peers, a node may have warned of those that were down.
   */
  async function stop(/** @type {number} */ exits, { killed = 0, hasPeers = false } = {}) {
    await pm2('stop', 'quick');
    const ends = () => find('pm2/pm2.log', /exited with (code \[\d+\] via signal \[\w+\])/g);
    await until(() => ends().length >= exits);
    const unclean = ends().filter((end) => end !== 'code [0] via signal [SIGINT]');
    const output = `${unclean}\n${find('error.log', /^(.+)$/gm).join('\n')}`;
    assert.deepEqual(unclean, Array(killed).fill('code [0] via signal [SIGKILL]'), output);
    assert.equal(ends().length, exits);
    const reports = find('error.log', /^(.*(?:Error|Warning).*)$/gm);
    const isAboutPeers = (/** @type {string} */ line) => hasPeers && line.includes('RingWarning');
    assert.deepEqual(reports.filter((line) => !isAboutPeers(line)), []);
  }
  return { cwd, pm2, find, start, stop };
}

module.exports = { prepare, programOf, until };
