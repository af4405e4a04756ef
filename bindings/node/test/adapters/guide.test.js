// @ts-check
'use strict';
// Runs the Express service of the guide "Replacing Redis" unchanged.

const assert = require('node:assert/strict');
const { spawn } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const path = require('node:path');
const readline = require('node:readline');
const { test } = require('node:test');
const { io } = require('socket.io-client');
const { ROOT, install } = require('../manual.js');

for (const signal of /** @type {const} */ (['SIGINT', 'SIGTERM']))
  test(`the four workers of the guide share their state, and exit on ${signal}`, (t) =>
    runService(t, signal));

/** @param {import('node:test').TestContext} t @param {NodeJS.Signals} signal */
async function runService(t, signal) {
  const page = fs.readFileSync(path.join(ROOT, 'docs/guide/replacing-redis.md'), 'utf8');
  const programs = [...page.matchAll(/^```js\n(\/\/ server\.mjs\n.*?)^```/gms)];
  assert.equal(programs.length, 1);
  // This hook comes first, so that the workers end before their directory is removed.
  t.after(() => primary.exitCode === null && process.kill(-Number(primary.pid), 'SIGKILL'));
  const primary = spawn(process.execPath, ['quick.mjs'], {
    cwd: install(t, programs[0][1]),
    env: { ...process.env, PORT: '0', SESSION_SECRET: 'for tests' },
    stdio: ['ignore', 'pipe', 'inherit'],
    detached: true,
  });
  const closed = once(primary, 'close');
  const urls = [];
  for await (const line of readline.createInterface({ input: primary.stdout }))
    if (urls.push(line) === 4) break;
  primary.stdout.resume();
  const [url] = urls;

  const login = await fetch(`${url}/login/ada`, { method: 'POST' });
  const cookie = String(login.headers.get('set-cookie')).split(';')[0];
  const headers = { cookie, connection: 'close' };
  const reports = new Set();
  for (const remaining of ['99', '98', '97', '96']) {
    const report = await fetch(`${url}/report`, { headers });
    assert.equal(report.headers.get('x-ratelimit-remaining'), remaining);
    reports.add(await report.text());
  }
  assert.equal(reports.size, 1);
  assert.equal(await (await fetch(`${url}/me`, { headers })).text(), 'ada');

  const options = { transports: ['websocket'], extraHeaders: { cookie }, forceNew: true };
  const sockets = [io(url, options), io(url, options)];
  t.after(() => sockets.forEach((socket) => socket.close()));
  const next = (/** @type {string} */ event) =>
    Promise.all(sockets.map((socket) => new Promise((resolve) => socket.once(event, resolve))));
  await next('connect');
  sockets[0].emit('chat', 'hello');
  assert.deepEqual(await next('chat'), ['ada: hello', 'ada: hello']);

  primary.kill(signal);
  assert.deepEqual(await closed, [0, null]);
}
