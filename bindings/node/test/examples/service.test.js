// @ts-check
'use strict';
// The example `service` on three real processes.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const v8 = require('node:v8');
const { io } = require('socket.io-client');
const { persist } = require('../nodes.js');
const { NAMES, Processes } = require('./processes.js');

/** @typedef {import('node:test').TestContext} TestContext */
/** @typedef {import('socket.io-client').Socket} Socket */

const SERVER = require.resolve('../../examples/service/server.js');

/** @param {TestContext} t */
async function startService(t) {
  const processes = new Processes(t, [SERVER], { PORT: '0', SESSION_SECRET: 'for tests' });
  const urls = await Promise.all(NAMES.map((name) => processes.start(name)));
  return { processes, urls, node: await processes.connect() };
}

/**
 * @param {'GET' | 'POST'} method
 * @param {string} url
 */
async function send(method, url, cookie = '') {
  const response = await fetch(url, { method, headers: { cookie } });
  const [newCookie] = response.headers.get('set-cookie')?.split(';') ?? [];
  return { status: response.status, text: await response.text(), cookie: newCookie };
}

/**
 * @param {string} url
 * @param {string} user
 */
async function logIn(url, user) {
  const { status, cookie } = await send('POST', `${url}/login/${user}`);
  assert.equal(status, 204);
  return cookie;
}

/**
 * Waits until a page has a text. HTTP has no event for that.
 * @param {string} url
 * @param {string} expected
 * @param {string} [cookie]
 */
async function untilPage(url, expected, cookie) {
  const deadline = performance.now() + 60_000;
  for (;;) {
    const { text } = await send('GET', url, cookie);
    if (text === expected || performance.now() > deadline) return assert.equal(text, expected);
    await sleep(50);
  }
}

/**
 * @param {Socket} socket
 * @param {string} event
 */
function next(socket, event) {
  return new Promise((resolve) => socket.once(event, resolve));
}

/**
 * @param {TestContext} t
 * @param {string} url
 * @param {string} cookie
 */
async function connect(t, url, cookie) {
  const socket = io(url, { transports: ['websocket'], extraHeaders: { cookie }, forceNew: true });
  t.after(() => socket.close());
  const refused = next(socket, 'connect_error').then((error) => Promise.reject(error));
  await Promise.race([next(socket, 'connect'), refused]);
  return socket;
}

/**
 * @param {Socket} speaker
 * @param {string} text
 * @param {Socket[]} listeners
 * @returns {Promise<unknown[]>} the next message of each listener
 */
function broadcast(speaker, text, listeners) {
  const received = Promise.all(listeners.map((socket) => next(socket, 'said')));
  speaker.emit('chat', text);
  return received;
}

test('sessions, the rate limit, the chat and the flags survive `kill -9`', async (t) => {
  const { processes, urls, node } = await startService(t);
  const [a, b, c] = urls;
  const ada = await logIn(a, 'ada');
  const alan = await logIn(b, 'alan');
  assert.equal((await send('GET', c, ada)).text, 'hello, ada');
  await assert.rejects(connect(t, a, ''), /log in first/);
  const atA = await connect(t, a, ada);
  const atB = await connect(t, b, alan);
  const atC = await connect(t, c, ada);
  assert.deepEqual(await broadcast(atA, 'one', [atA, atB, atC]), Array(3).fill('ada: one'));

  await processes.end('a', 'SIGKILL');
  await persist(() => node.partition('flags').put('new-greeting', 'on'));
  await untilPage(b, 'welcome back, ada', ada);
  await untilPage(c, 'welcome back, alan', alan);
  await persist(() => node.topic('socket.io').info());
  assert.deepEqual(await broadcast(atB, 'two', [atB, atC]), Array(2).fill('alan: two'));

  // Two of the five logins are used. Only the first refusal of each process is counted.
  const rates = node.partition('login-rates');
  await persist(() => rates.info());
  const statuses = [];
  for (const url of [b, c, b, c, b, c, b, c])
    statuses.push((await send('POST', `${url}/login/eve`)).status);
  assert.deepEqual(statuses, [204, 204, 204, 429, 429, 429, 429, 429]);
  assert.equal((await rates.get('127.0.0.1'))?.text(), '7');

  assert.equal((await send('POST', `${b}/logout`, ada)).status, 204);
  const restarted = await processes.start('a');
  assert.equal((await send('GET', restarted, ada)).status, 401);
  assert.equal((await send('GET', restarted, alan)).text, 'welcome back, alan');
  assert.equal((await send('POST', `${restarted}/login/eve`)).status, 429);
  assert.equal(await processes.end('a', 'SIGTERM'), 0);
});

test('without a majority, a process serves its flags and its own sockets', async (t) => {
  const { processes, urls, node } = await startService(t);
  const socket = await connect(t, urls[0], await logIn(urls[0], 'ada'));
  await node.partition('flags').put('new-greeting', 'on');
  await untilPage(`${urls[0]}/flags`, '["new-greeting"]');

  await processes.end('b', 'SIGKILL');
  await processes.end('c', 'SIGKILL');
  assert.equal((await send('GET', `${urls[0]}/flags`)).text, '["new-greeting"]');
  // An awaited commit would take the node's timeout of 10 s.
  const late = sleep(8000, 'late', { ref: false });
  assert.deepEqual(await Promise.race([broadcast(socket, 'alone', [socket]), late]), ['ada: alone']);
});

test('a process that falls behind the retention makes its clients reconnect', async (t) => {
  const { processes, urls, node } = await startService(t);
  const cookie = await logIn(urls[0], 'ada');
  const atA = await connect(t, urls[0], cookie);
  const atB = await connect(t, urls[1], cookie);
  const topic = node.topic('socket.io');
  assert.equal((await topic.info()).retention?.age, 60_000);

  // The first record may complete a read that the process had begun.
  processes.signal('a', 'SIGSTOP');
  const empty = v8.serialize({});
  for (let record = 0; record < 3; record++) await persist(() => topic.commit(empty));
  await persist(() => topic.gc({ count: 1 }));
  const reconnected = next(atA, 'connect');
  processes.signal('a', 'SIGCONT');
  await reconnected;
  assert.deepEqual(await broadcast(atB, 'again', [atA]), ['ada: again']);
});
