// @ts-check
'use strict';
// Servers of `node:cluster` share members under load, while their hosts are killed, stopped,
// recycled and reloaded. With RING_LONG=1 there are more faults, and machines start 30 s apart.

const assert = require('node:assert/strict');
const { fork } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const http = require('node:http');
const os = require('node:os');
const path = require('node:path');
const { describe, test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { open } = require('../../index.js');
const { reservePort } = require('../reserve-port.js');
const { only, violations } = require('./checks.js');
const { append, readAll } = require('./journal.js');
const { Service } = require('./worker.js');

/** @typedef {import('node:test').TestContext} TestContext */
/** @typedef {import('./journal.js').Entry} Entry */
/** @typedef {import('./worker.js').Settings} Settings */

const IS_LONG = Boolean(process.env.RING_LONG);
const FAULTS = ['kill', 'stop', 'recycle', 'reload'];
/** The responses between two faults. In the long trial, leases are renewed across takeovers. */
const RESPONSES = IS_LONG ? 50 : 5;
const REQUEST_INTERVAL = 40;
const IN_FLIGHT_MAX = 16;

/** @param {string} folder @param {number} count @returns {Promise<Settings[]>} */
async function settingsOf(folder, count) {
  const [members, web] = [await reservePort(), await reservePort()];
  const join = Array.from({ length: count }, (_, k) => `127.0.0.1:${members + k}`);
  return join.map((listen, k) => {
    const secret = 'correct horse battery';
    const peers = count > 1 && { name: `m${k}`, listen, join, expect: count, secret };
    const options = { data: path.join(folder, `data-${k}`), shared: true, shards: 4, ...peers };
    return { options, journal: path.join(folder, 'journal'), port: web + k };
  });
}

/**
 * Starts a machine's primary, and returns a function that runs one of its commands.
 * @param {TestContext} t @param {Settings} settings @param {number} workers
 */
function startMachine(t, settings, workers) {
  const args = [JSON.stringify(settings), String(workers)];
  const primary = fork(require.resolve('./server.js'), args, { execArgv: [] });
  const exited = once(primary, 'exit');
  t.after(() => primary.kill('SIGKILL') && exited);
  return async (/** @type {string} */ command) => {
    primary.send(command);
    const [reply] = await Promise.race([once(primary, 'message'), exited]);
    assert.equal(reply, 'done', `${command}: the primary has exited`);
  };
}

/**
 * Sends requests to the ports in turn. A killed worker resets or drops its connections, so only
 * the journal shows whether a call has failed.
 * @param {TestContext} t @param {number[]} ports
 */
function startTraffic(t, ports) {
  const agent = new http.Agent({ keepAlive: false });
  let [sent, inFlight, responses] = [0, 0, 0];
  let onResponse = () => {};
  const timer = setInterval(() => {
    if (inFlight === IN_FLIGHT_MAX) return;
    inFlight++;
    const target = { host: '127.0.0.1', port: ports[sent++ % ports.length], agent };
    const request = http.get(target, (response) => {
      if (response.resume().statusCode === 200) responses++;
      onResponse();
    });
    request.on('error', () => {}).on('close', () => inFlight--);
  }, REQUEST_INTERVAL);
  const stop = () => {
    clearInterval(timer);
    agent.destroy();
  };
  t.after(stop);
  const progress = async () => {
    const goal = responses + RESPONSES;
    while (responses < goal) await new Promise((resolve) => (onResponse = () => resolve(null)));
  };
  return { progress, stop };
}

/** As a script beside a server, runs the remaining jobs, and records what is stored. */
async function readBack(/** @type {Settings} */ { options, journal }) {
  const node = await open(options);
  const worker = await new Service(node, 'script', journal).work();
  await node.queue('jobs').waitUntilDone({ timeout: 60_000 });
  await worker.stop();
  for await (const { key, value } of node.partition('counters').scan())
    append(journal, { process: String(key), kind: 'stored', sum: Number(value) });
  for await (const item of node.partition('guarded').scan()) {
    const [lock, value] = [String(item.key), Number(item.value)];
    append(journal, { process: 'script', kind: 'storedGuarded', lock, value });
  }
  await node.close();
}

/**
 * Runs a trial, checks it, and returns its journal.
 * @param {TestContext} t
 * @param {{ machines: number, busy: number, faults: number, apart?: number }} plan
 *   The first `busy` machines get traffic. Machines start `apart` milliseconds after each other.
 */
async function trial(t, { machines, busy, faults, apart = 0 }) {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));
  const settings = await settingsOf(folder, machines);
  const commands = settings.map((own) => startMachine(t, own, machines === 1 ? 3 : 2));
  await Promise.all(commands.map((run, k) => sleep(k * apart).then(() => run('start'))));

  const traffic = startTraffic(
    t,
    settings.slice(0, busy).map(({ port }) => port),
  );
  await traffic.progress();
  for (let k = 0; k < faults; k++) {
    await commands[k % machines](FAULTS[k % FAULTS.length]);
    await traffic.progress();
  }
  traffic.stop();
  await Promise.all(commands.map((run) => run('drain')));
  await readBack(settings[0]);
  await Promise.all(commands.map((run) => run('exit')));

  const journal = readAll(settings[0].journal);
  const calls = only(journal, 'call');
  const { name, time } = calls.reduce((a, b) => (a.time >= b.time ? a : b));
  t.diagnostic(`${faults} faults, ${calls.length} calls; the longest: ${name}, ${time} ms`);
  assert.deepEqual(violations(journal), [], `the files are kept in ${folder}`);
  fs.rmSync(folder, { recursive: true });
  return journal;
}

/** Adds one wrong entry at a time to a correct journal. @param {Entry[]} journal */
function assertEachCheckCanFail(journal) {
  const killed = only(journal, 'killed').map((entry) => entry.process);
  const survivors = journal.filter((entry) => !killed.includes(entry.process));
  const [[counted], [guarded]] = [only(survivors, 'counted'), only(survivors, 'guarded')];
  const [[stored], [ran]] = [only(survivors, 'stored'), only(survivors, 'ran')];
  const { process } = counted;
  for (const [entry, expected] of /** @type {[Entry, RegExp][]} */ ([
    [{ process, kind: 'failed', what: 'get' }, /^failed: get/],
    [{ process, kind: 'leaseLost', what: 'lock' }, /^lease lost/],
    [{ process, kind: 'mirrored', written: 2, found: 1 }, /^stale/],
    [counted, /^lost: an increment/],
    [{ ...counted, sum: 1e9 }, /^lost: an increment/],
    [{ ...stored, sum: stored.sum + 1 }, /^repeated: an increment/],
    [guarded, /^lost: a write/],
    [{ ...guarded, value: 1e9 }, /^lost: a write/],
    [{ process, kind: 'added', data: 'never run' }, /^lost: the job/],
    [ran, /^repeated: the job/],
    [{ ...ran, process: killed[0], id: 'another' }, /^repeated: the job/],
  ]))
    assert.match(violations([entry, ...journal]).join(), expected);
}

// After a kill, a trial may wait 10 s for a claim to expire. The short ones overlap these waits.
describe('node:cluster', { concurrency: !IS_LONG }, () => {
  const faults = IS_LONG ? 12 : 4;

  test('one machine', async (t) => {
    assertEachCheckCanFail(await trial(t, { machines: 1, busy: 1, faults }));
  });

  test('three machines', async (t) => {
    await trial(t, { machines: 3, busy: 3, faults, apart: IS_LONG ? 30_000 : 0 });
  });

  test('three machines, of which one gets traffic', async (t) => {
    await trial(t, { machines: 3, busy: 1, faults: IS_LONG ? faults : 2 });
  });
});
