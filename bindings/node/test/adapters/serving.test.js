// @ts-check
'use strict';
// A member with a port opens when its process serves. No test makes a call or sends a request.

const assert = require('node:assert/strict');
const { execFile } = require('node:child_process');
const fs = require('node:fs');
const path = require('node:path');
const { test } = require('node:test');
const { promisify } = require('node:util');
const { install } = require('../manual.js');
const { reservePort } = require('../reserve-port.js');

const HEAD = `
  import cluster from 'node:cluster';
  import { once } from 'node:events';
  import fs from 'node:fs';
  import net from 'node:net';
  import { setTimeout as sleep } from 'node:timers/promises';

  const port = Number(process.env.MEMBER_PORT);
  const alone = { data: 'ring', shared: true, shards: 1 };
  const options = { ...alone, listen: '127.0.0.1:' + port };
  const create = async (name, options) => new (await import('libring/' + name)).RingStore(options);

  async function serve(port = 0) {
    const server = net.createServer((socket) => socket.destroy()).listen(port, '127.0.0.1');
    await once(server, 'listening');
    return server;
  }
  async function memberListens() {
    for (;;) {
      const socket = net.connect(port, '127.0.0.1');
      const isOpen = await once(socket, 'connect').catch(() => false);
      socket.destroy();
      if (isOpen) return console.log('listens');
      await sleep(20);
    }
  }
`;

/**
 * Runs a program, which must exit by itself.
 * @param {import('node:test').TestContext} t
 * @param {string} program
 */
async function run(t, program, variables = {}) {
  const cwd = install(t, HEAD + program);
  const env = { PATH: process.env.PATH, MEMBER_PORT: String(await reservePort()), ...variables };
  const options = { cwd, env, timeout: 90_000 };
  const { stdout, stderr } = await promisify(execFile)(process.execPath, ['quick.mjs'], options);
  return { stdout, stderr, hasDirectory: fs.existsSync(path.join(cwd, 'ring')) };
}

const OPENED = { stdout: 'listens\n', stderr: '', hasDirectory: true };
const UNOPENED = { stdout: '', stderr: '', hasDirectory: false };
const UNTIL_OPEN = 'await memberListens(); server.close();';

for (const name of ['express-session', 'express-rate-limit', 'keyv'])
  test(`the store for ${name} opens its member when a server listens`, async (t) => {
    const program = `await create('${name}', options); const server = await serve();`;
    assert.deepEqual(await run(t, program + UNTIL_OPEN), OPENED);
  });

test('a store that is loaded after the server opens a port for metrics', async (t) => {
  const program = `
    const server = await serve();
    await create('keyv', { ...alone, metrics: options.listen });`;
  assert.deepEqual(await run(t, program + UNTIL_OPEN), OPENED);
});

test('the end of the server cancels an open that waits for peers', async (t) => {
  const store = "await create('keyv', { ...options, expect: 3, join: [options.listen] });";
  const server = 'const server = await serve();';
  for (const program of [store + server, server + store])
    assert.equal((await run(t, program + UNTIL_OPEN)).stdout, 'listens\n');
});

test('a failed open is reported and repeated', async (t) => {
  const program = `
    const rival = await serve(port);
    const server = await serve();
    await create('keyv', options);
    await once(process, 'warning');
    await once(rival.close(), 'close');`;
  const { stdout, stderr } = await run(t, program + UNTIL_OPEN);
  assert.equal(stdout, 'listens\n');
  assert.match(stderr, /RingWarning: .* did not open; next attempt in 250 ms: .*127\.0\.0\.1/);
});

test('a primary leaves the member to its worker', async (t) => {
  const program = `
    await create('keyv', { ...options, data: cluster.isPrimary ? 'ring' : 'worker' });
    if (cluster.isPrimary) cluster.fork();
    else {
      const server = await serve();
      ${UNTIL_OPEN}
      cluster.worker.disconnect();
    }`;
  assert.deepEqual(await run(t, program), { ...OPENED, hasDirectory: false });
});

test('a script, a test run and a member without a port open nothing', async (t) => {
  assert.deepEqual(await run(t, "await create('keyv', options);"), UNOPENED);
  // An open that had begun would create the directory before the other node is up.
  const serve = `
    const server = await serve();
    await (await (await import('libring')).open({ ...alone, data: 'other' })).close();
    server.close();`;
  const asTest = { NODE_ENV: 'test' };
  assert.deepEqual(await run(t, `await create('keyv', options); ${serve}`, asTest), UNOPENED);
  assert.deepEqual(await run(t, `await create('keyv', alone); ${serve}`), UNOPENED);
});
