// @ts-check
'use strict';
// The programs of the guides under PM2 in cluster mode. `.ci/languages servers` installs PM2.

const assert = require('node:assert/strict');
const { execFile } = require('node:child_process');
const fs = require('node:fs');
const path = require('node:path');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { promisify } = require('node:util');
const { io } = require('socket.io-client');
const { ROOT, install } = require('../manual.js');
const { reservePort } = require('../reserve-port.js');

/** @typedef {import('node:test').TestContext} TestContext */

const PM2 = path.join(__dirname, 'node_modules/pm2/bin/pm2');
const WORKERS = 4;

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
  const deadline = performance.now() + 60_000;
  while (!isMet()) {
    assert.ok(performance.now() < deadline, `timed out waiting for ${isMet}`);
    await sleep(20);
  }
}

/**
 * Starts a program with the options of the guide, under a daemon of its own.
 * @param {TestContext} t
 * @param {string} program
 * @param {number} count the number of workers
 */
async function start(t, program, count) {
  // This hook comes first, so that the daemon ends before its directory is removed.
  t.after(() => pm2('kill'));
  const cwd = install(t, program);
  const port = await reservePort();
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
    return promisify(execFile)(process.execPath, [PM2, ...args], { cwd, env });
  }
  /** @param {string} file @param {RegExp} pattern @returns {string[]} its group in each match */
  function find(file, pattern) {
    const text = fs.readFileSync(path.join(cwd, file), 'utf8');
    return [...text.matchAll(pattern)].map(([, group]) => group);
  }
  for (const file of ['out.log', 'error.log']) fs.writeFileSync(path.join(cwd, file), '');
  const logs = ['--merge-logs', '--output', 'out.log', '--error', 'error.log'];
  await pm2('start', 'quick.mjs', '--instances', String(count), '--kill-timeout', '15000', ...logs);

  /** Stops the workers, and checks that each one so far has exited by itself, unless killed. */
  async function stop(/** @type {number} */ exits, killed = 0) {
    await pm2('stop', 'quick');
    const ends = () => find('pm2/pm2.log', /exited with (code \[\d+\] via signal \[\w+\])/g);
    await until(() => ends().length >= exits);
    const unclean = ends().filter((end) => end !== 'code [0] via signal [SIGINT]');
    assert.deepEqual(unclean, Array(killed).fill('code [0] via signal [SIGKILL]'));
    assert.equal(ends().length, exits);
    assert.deepEqual(find('error.log', /^(.*(?:Error|Warning).*)$/gm), []);
  }
  return { url: `http://127.0.0.1:${port}`, pm2, find, stop };
}

test('the Express service survives a reload and a kill of its host, and stops', async (t) => {
  const callAtImport = "console.log('start', await node.partition('p').increment('n', 1));";
  const program = programOf('replacing-redis.md', '// server.mjs')
    .replace('  const app = ', `${callAtImport} $&`)
    .replace('  await node.close();', "$& console.log('closed');");
  const { url, pm2, find, stop } = await start(t, program, WORKERS);
  const listening = () => find('out.log', /^(http:.*)/gm).length;
  await until(() => listening() === WORKERS);

  const login = await fetch(`${url}/login/ada`, { method: 'POST' });
  const cookie = String(login.headers.get('set-cookie')).split(';')[0];
  const headers = { cookie, connection: 'close' };
  const reports = new Set();
  let remaining = 100;
  /** Uses the sessions, the limit, the cache and the chat. Connections go to workers in turn. */
  async function use() {
    for (let turn = 0; turn < WORKERS; turn++) {
      const report = await fetch(`${url}/report`, { headers });
      assert.equal(report.headers.get('x-ratelimit-remaining'), String(--remaining));
      assert.equal(reports.add(await report.text()).size, 1);
    }
    for (let turn = 0; turn < WORKERS; turn++)
      assert.equal(await (await fetch(`${url}/me`, { headers })).text(), 'ada');
    const options = { transports: ['websocket'], extraHeaders: { cookie }, forceNew: true };
    const sockets = [io(url, { ...options, reconnection: false }), io(url, options)];
    t.after(() => sockets.forEach((socket) => socket.close()));
    const next = (/** @type {string} */ event) =>
      Promise.all(sockets.map((socket) => new Promise((resolve) => socket.once(event, resolve))));
    await next('connect');
    sockets[0].emit('chat', 'hello');
    assert.deepEqual(await next('chat'), ['ada: hello', 'ada: hello']);
    sockets[1].close(); // the other one stays, and must not delay its worker's exit
  }
  await use();

  await pm2('reload', 'quick');
  await until(() => listening() === 2 * WORKERS);
  await use();

  const [host] = find('ring-data/HOST', /^process .*:(\d+)$/gm).map(Number);
  const workers = (await pm2('pid', 'quick')).stdout.trim().split('\n').map(Number);
  assert.ok(workers.includes(host), 'a worker hosts the member');
  process.kill(host, 'SIGKILL');
  await until(() => listening() === 2 * WORKERS + 1);
  await use();

  await stop(2 * WORKERS + 1, 1);
  assert.equal(find('out.log', /^(closed)$/gm).length, 2 * WORKERS);
  const starts = find('out.log', /^start (\d+)$/gm).map(Number);
  assert.deepEqual(starts.sort(), Array.from({ length: 2 * WORKERS + 1 }, (_, n) => n + 1));
});

test('the web server stops by itself', async (t) => {
  const { url, find, stop } = await start(t, programOf('web-servers.md', 'createServer'), 2);
  await until(() => find('out.log', /^(http:.*)/gm).length === 2);
  assert.equal(await (await fetch(`${url}/ready`)).text(), 'ready');
  await stop(2);
});

test('the worker finishes its job before it stops', async (t) => {
  const program = programOf('web-servers.md', "queue('mails')")
    .replace('const worker = ', "await node.queue('mails').add('ada'); $&")
    .replace(/\(job\) => \{\n.*\n/, "async $& await terminated; await node.queue('q').add('');\n")
    .replace('await node.close();', 'console.log((await node.queue("mails").status()).totals); $&');
  const { find, stop } = await start(t, program, 1);
  await until(() => find('out.log', /^mail to (.*)/gm).length === 1);
  await stop(1);
  assert.deepEqual(find('out.log', /completed: (\d+)/g), ['1']);
});
