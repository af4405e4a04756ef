// @ts-check
'use strict';
// The example `entities` on simulated hosts, under chaos. RING_SEEDS sets the number of seeds.

const { simulate } = require('../simulation.js');

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { open } = require('../index.js');
const { callEntity } = require('../examples/entities/calls.js');
const { FORMS, account } = require('../examples/entities/main.js');
const { History } = require('./entities-checks.js');
const { persist } = require('./nodes.js');

/** @typedef {import('../simulation.js').Sim} Sim */
/** @typedef {typeof FORMS.resident} Serve */

const HOSTS = ['a', 'b', 'c'];
const JOIN = HOSTS.map((name) => `${name}:4700`);
const KEYS = ['ada', 'alan', 'grace', 'edsger'];
const CALLERS = 5;
const CHAOS_TIME = 30_000;

/**
 * @param {Sim} sim
 * @param {Serve} serve
 * @param {string} name
 */
function startMember(sim, serve, name) {
  const own = { name, listen: `${name}:4700`, expect: HOSTS.includes(name) ? 3 : undefined };
  sim.host(name, async () => {
    const node = await open({ ...own, join: JOIN, shards: 2, holdRequests: true });
    serve(node, account);
    node.serve();
  });
}

/**
 * Starts three members, and returns a client.
 * @param {Sim} sim
 * @param {Serve} serve
 */
function startCluster(sim, serve) {
  for (const name of HOSTS) startMember(sim, serve, name);
  return persist(() => open({ client: true, join: JOIN }));
}

/**
 * Sends commands while a tenth of all commits lose their response, and checks the history.
 * @param {Sim} sim
 * @param {Serve} serve
 * @param {History} history
 * @param {() => Promise<unknown>} faults
 */
async function runCommands(sim, serve, history, faults) {
  const node = await startCluster(sim, serve);
  for (const host of HOSTS) sim.loseResponses(host, 0.1);
  let isOver = false;
  const callers = Array.from({ length: CALLERS }, async () => {
    while (!isOver) {
      const key = KEYS[Math.floor(sim.random() * KEYS.length)];
      await history.send(node, key, Math.round(sim.random() * 200) - 100);
      await sleep(sim.random() * 1000);
    }
  });
  await faults();
  isOver = true;
  await Promise.all(callers);
  await history.check(node);
}

for (const [form, serve] of Object.entries(FORMS)) {
  test(`a ${form} entity applies each command once, under chaos`, async (t) => {
    const seen = { calls: 0, retries: 0 };
    await simulate({ seeds: 1, limit: 1800_000 }, async (sim) => {
      const history = new History();
      await runCommands(sim, serve, history, () => sim.chaos(CHAOS_TIME));
      seen.calls += history.calls.length;
      seen.retries += history.retries;
    });
    t.diagnostic(JSON.stringify(seen));
    assert.ok(seen.retries > 0, 'no call was repeated');
  });
}

test('the checker detects a caller that repeats a command under a new id', async () => {
  const run = simulate({ seed: 1 }, (sim) => {
    const history = new History((node, kind, key, command) => callEntity(node, kind, key, command));
    return runCommands(sim, FORMS.resident, history, () => sleep(5000));
  });
  await assert.rejects(run, /has lost or repeated a command/);
});

test('a resident entity follows its key to a new member', () =>
  simulate({ seed: 1, limit: 50_000 }, async (sim) => {
    const node = await startCluster(sim, FORMS.resident);
    const keys = Array.from({ length: 16 }, (_, index) => `key-${index}`);
    const history = new History();
    await Promise.all(keys.map((key) => history.send(node, key, 1)));
    const owners = keys.map((key) => node.owner(key));

    startMember(sim, FORMS.resident, 'd');
    while (keys.every((key, index) => node.owner(key) === owners[index])) await sleep(100);
    history.retries = 0;
    await history.check(node);
    assert.equal(history.retries, 0);
  }));
