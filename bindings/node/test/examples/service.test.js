// @ts-check
'use strict';
// The example `service`, with its four workers, through `kill -9` of the host.

const assert = require('node:assert/strict');
const { spawn } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const http = require('node:http');
const os = require('node:os');
const path = require('node:path');
const readline = require('node:readline');
const { test } = require('node:test');
const { text } = require('node:stream/consumers');
const { setTimeout: sleep } = require('node:timers/promises');
const { io } = require('socket.io-client');
const { open } = require('../../index.js');

/** @typedef {import('node:test').TestContext} TestContext */
/** @typedef {import('socket.io-client').Socket} Socket */

const SERVER = require.resolve('../../examples/service/server.js');
const WORKERS = 4;
const LIMIT = 100;
/** The primary hands connections to the workers in turn, so each gets some of both kinds. */
const LANES = 3 * WORKERS;
const SOCKETS = 2 * WORKERS;
const LOGINS = 200;

/** @param {TestContext} t */
async function startService(t) {
  const data = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));
  const primary = spawn(process.execPath, [SERVER], {
    env: { ...process.env, DATA: data, PORT: '0', SESSION_SECRET: 'for tests' },
    stdio: ['ignore', 'pipe', 'inherit'],
    detached: true,
  });
  const closed = once(primary, 'close');
  t.after(async () => {
    if (primary.exitCode === null) process.kill(-Number(primary.pid), 'SIGKILL');
    await closed;
    fs.rmSync(data, { recursive: true });
  });

  const lines = readline.createInterface({ input: primary.stdout })[Symbol.asyncIterator]();
  async function nextWorker() {
    const { value: line = '' } = await lines.next();
    const [, pid, url] = /^worker (\d+) serves (.*)/.exec(line) ?? [];
    assert.ok(url, 'the service has exited');
    return { pid, url };
  }
  const workers = [];
  while (workers.length < WORKERS) workers.push(await nextWorker());
  const [, hostPid] = /^process .*:(\d+)$/m.exec(fs.readFileSync(`${data}/HOST`, 'utf8')) ?? [];
  const host = workers.find(({ pid }) => pid === hostPid);
  assert.ok(host, 'a worker hosts the member');
  return { data, url: host.url, host: Number(host.pid), primary, closed, nextWorker };
}

/**
 * @param {'GET' | 'POST'} method
 * @param {string} url
 * @param {{ cookie?: string, agent?: http.Agent }} [options] by default on a new connection
 */
async function send(method, url, { cookie = '', agent } = {}) {
  const request = http.request(url, { method, headers: { cookie }, agent: agent ?? false });
  /** @type {http.IncomingMessage} */
  const response = (await once(request.end(), 'response'))[0];
  const [newCookie] = response.headers['set-cookie']?.[0].split(';') ?? [];
  return { status: response.statusCode, text: await text(response), cookie: newCookie };
}

/**
 * Connects a socket that never reconnects, and collects its messages.
 * @param {TestContext} t
 * @param {string} url
 * @param {string} cookie
 */
async function connect(t, url, cookie) {
  const options = { extraHeaders: { cookie }, forceNew: true, reconnection: false };
  const socket = io(url, { transports: ['websocket'], ...options });
  t.after(() => socket.close());
  /** @type {string[]} */
  const received = [];
  socket.on('said', (message) => received.push(message.replace('ada: ', '')));
  await new Promise((resolve, reject) => {
    socket.once('connect', () => resolve(undefined)).once('connect_error', reject);
  });
  return { socket, received, sent: /** @type {string[]} */ ([]), id: String(socket.id) };
}

/**
 * Waits for a condition that has no single event.
 * @param {() => boolean | Promise<boolean>} isMet
 */
async function until(isMet) {
  const deadline = performance.now() + 60_000;
  while (!(await isMet()) && performance.now() < deadline) await sleep(20);
}

test('sessions, the rate limit and the chat survive `kill -9` of the host', async (t) => {
  const { url, host, nextWorker } = await startService(t);
  const { cookie: ada } = await send('POST', `${url}/login/ada`);
  /** @type {Awaited<ReturnType<typeof connect>>[]} */
  const chatters = [];
  while (chatters.length < SOCKETS) chatters.push(await connect(t, url, ada));
  const lanes = Array.from({ length: LANES }, () => new http.Agent({ keepAlive: true }));
  for (const agent of lanes) await send('GET', `${url}/flags`, { agent });

  /** @param {(typeof chatters)[number]} chatter @param {string | number} message */
  function chat({ socket, sent, id }, message) {
    sent.push(`${id} ${message}`);
    socket.emit('chat', `${id} ${message}`);
  }

  const sessions = new Map([['ada', ada]]);
  let [begun, refused, lost] = [0, 0, 0];
  /** Logs in until the lane's worker dies. @param {http.Agent} agent */
  async function drive(agent) {
    while (begun < LOGINS) {
      const user = `user${++begun}`;
      chat(chatters[begun % SOCKETS], user);
      if (begun === LIMIT / 2) {
        process.kill(host, 'SIGKILL');
        for (const chatter of chatters) chat(chatter, 'during the takeover');
      }
      const response = await send('POST', `${url}/login/${user}`, { agent }).catch(() => null);
      if (!response) return void lost++;
      if (response.status === 204) sessions.set(user, response.cookie);
      else if (response.status === 429) refused++;
      else assert.fail(`status ${response.status}: ${response.text}`);
    }
  }
  await Promise.all(lanes.map(drive));
  for (const agent of lanes) agent.destroy();
  t.diagnostic(`${sessions.size} admitted, ${refused} refused, ${lost} lost with the host`);
  assert.ok(lost > 0 && lost < LANES / 2, 'only the lanes of one worker fail');
  assert.ok(sessions.size <= LIMIT && sessions.size >= LIMIT - lost);

  await nextWorker();
  for (const [user, cookie] of sessions)
    assert.equal((await send('GET', url, { cookie })).text, `hello, ${user}`);
  assert.equal((await send('POST', `${url}/login/eve`)).status, 429);

  const survivors = chatters.filter(({ socket }) => socket.connected);
  assert.ok(survivors.length > SOCKETS / 2 && survivors.length < SOCKETS);
  for (const chatter of survivors) chat(chatter, 'last');
  for (const { received } of survivors) {
    for (const { id, sent } of survivors) {
      await until(() => received.includes(`${id} last`));
      assert.deepEqual(received.filter((message) => message.startsWith(id)), sent);
    }
  }
});

test('the workers share the cache, the flags and a logout, and exit on SIGTERM', async (t) => {
  const { data, url, primary, closed } = await startService(t);
  /** @param {string} route @param {string} [cookie] */
  async function fromAll(route, cookie) {
    const texts = new Set();
    for (let turn = 0; turn < WORKERS; turn++)
      texts.add((await send('GET', url + route, { cookie })).text);
    return [...texts];
  }
  const [report, ...others] = await fromAll('/report');
  assert.deepEqual([Object.keys(JSON.parse(report)), others], [['createdAt', 'worker'], []]);

  const { cookie } = await send('POST', `${url}/login/ada`);
  const script = await open({ data, shared: true });
  await script.partition('flags').put('new-greeting', 'on');
  await script.close();
  await until(async () => !(await fromAll('/flags')).includes('[]'));
  assert.deepEqual(await fromAll('/', cookie), ['welcome back, ada']);

  await connect(t, url, cookie);
  assert.equal((await send('POST', `${url}/logout`, { cookie })).status, 204);
  assert.deepEqual(await fromAll('/', cookie), ['Unauthorized']);
  await assert.rejects(connect(t, url, cookie), /log in first/);
  primary.kill('SIGTERM');
  assert.deepEqual(await closed, [0, null]);
});
