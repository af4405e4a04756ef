// @ts-check
'use strict';
// The programs of the guides under PM2 in cluster mode. `.ci/languages servers` installs PM2.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { io } = require('socket.io-client');
const { reservePort } = require('../reserve-port.js');
const { prepare, programOf, until } = require('./daemon.js');

const WORKERS = 4;

/**
 * @param {import('node:test').TestContext} t
 * @param {string} program
 * @param {number} count the number of workers
 */
async function start(t, program, count) {
  const port = await reservePort();
  const daemon = prepare(t, program, port);
  await daemon.start(count);
  return { ...daemon, url: `http://127.0.0.1:${port}` };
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

  await stop(2 * WORKERS + 1, { killed: 1 });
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
