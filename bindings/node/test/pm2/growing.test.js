// @ts-check
'use strict';
// The Express service follows the guide "Growing to three machines", under constant requests.

const assert = require('node:assert/strict');
const { randomInt } = require('node:crypto');
const fs = require('node:fs');
const { test } = require('node:test');
const { until } = require('./daemon.js');
const { threeMachines } = require('./machines.js');

/** @typedef {import('./machines.js').Machine} Machine */

const USERS = 2;
/** The hits of `/report` that the service admits in an hour. */
const LIMIT = 100;

test('the Express service grows to three machines and shrinks', async (t) => {
  const machines = await threeMachines(t);
  if (machines.length === 0) return;
  const [one] = machines;
  const visitors = new Visitors();
  one.configure('alone');
  await one.start();
  await one.waitForStatus(1);
  visitors.machines.add(one);

  await visitors.during(async () => {
    await grow(machines, visitors);
    for (const machine of machines) {
      await deploy(machine, () => machine.reload());
      await visitors.waitForVisits();
    }
  });
  await visitors.checkAll();

  for (const machine of machines) await deploy(machine, () => restart(machine)); // a quiet time

  await visitors.during(() => shrink(machines, visitors));
  await visitors.checkAll();

  await restart(one);
  await visitors.checkAll();
  await one.waitForStatus(1);
  await one.stop();
  t.diagnostic(visitors.describe());
});

/** @param {Machine[]} machines @param {Visitors} visitors */
async function grow([one, two, three], visitors) {
  one.configure('with peers');
  await reloadInHalves(one, visitors);
  await one.waitForStatus(1, 'ready for other machines to join');
  await visitors.waitForVisits();

  for (const machine of [two, three]) {
    machine.configure('with peers');
    await machine.start();
    await (machine === two ? one.waitForStatus(2, 'add a third') : one.waitForStatus(3));
    await visitors.waitForVisits();
  }
  for (const machine of [two, three]) {
    assert.match((await machine.ring('status')).stdout, /^healthy: 3 members/);
    visitors.machines.add(machine);
  }
  await visitors.waitForVisits();
}

/** @param {Machine[]} machines @param {Visitors} visitors */
async function shrink([one, two, three], visitors) {
  for (const machine of [three, two]) {
    visitors.machines.delete(machine);
    await visitors.waitForVisits();
    const left = await one.ring('leave', machine.name);
    assert.ok(left.stdout.endsWith(`${machine.name} has left\n`), left.stdout + left.stderr);
    if (machine === three) await one.waitForStatus(2, 'add a third');
    else await one.waitForStatus(1, 'stop them before you remove');
    await machine.stop();
    fs.rmSync(machine.directory, { recursive: true });
    await visitors.waitForVisits();
  }
  await one.waitForStatus(1, 'can be removed');

  one.configure('alone');
  await reloadInHalves(one, visitors);
  const { members } = await one.waitForStatus(1);
  assert.doesNotMatch(members[0].address, /10\.0\.0\.1/);
  await visitors.waitForVisits();
}

/**
 * Reloads one worker, checks the status while the workers differ, and then reloads all.
 * @param {Machine} machine @param {Visitors} visitors
 */
async function reloadInHalves(machine, visitors) {
  await machine.reload(0);
  await machine.waitForStatus(1, 'lacks the secret');
  await visitors.waitForVisits();
  await machine.reload();
}

/** @param {Machine} machine @param {() => Promise<void>} replaceWorkers */
async function deploy(machine, replaceWorkers) {
  async function boot() {
    const { members } = await machine.waitForStatus(3);
    return Number(members.find(({ name }) => name === machine.name)?.boot);
  }
  const before = await boot();
  await replaceWorkers();
  assert.ok((await boot()) > before);
}

/** @param {Machine} machine */
async function restart(machine) {
  await machine.stop();
  await machine.start();
}

/** Users behind a load balancer that repeats no request. */
class Visitors {
  /** @type {Set<Machine>} */
  machines = new Set();
  /** @type {{ user: string, cookie?: string }[]} */
  #sessions = [];
  /** @type {Machine[]} */
  #visited = [];
  /** @type {unknown[]} */
  #failures = [];
  #logins = 0;
  #reports = 0;
  #longest = 0;

  /** @param {() => Promise<void>} work */
  async during(work) {
    let hasEnded = false;
    const users = Array.from({ length: USERS }, async () => {
      while (!hasEnded && this.#failures.length === 0)
        await this.#visit(pick([...this.machines])).catch((error) => this.#failures.push(error));
    });
    try {
      await this.waitForVisits();
      await work();
    } finally {
      hasEnded = true;
      await Promise.all(users);
    }
    assert.deepEqual(this.#failures, []);
  }

  /** Waits until each machine has served further users. The rate limit has lost no hit by then. */
  async waitForVisits() {
    const start = this.#visited.length;
    /** @param {Machine} machine */
    const isBusy = (machine) =>
      this.#visited.slice(start).filter((it) => it === machine).length > USERS;
    await until(() => this.#failures.length > 0 || [...this.machines].every(isBusy));
    assert.deepEqual(this.#failures, []);
    const { status, remaining } = await pick([...this.machines]).request('GET', '/report');
    assert.deepEqual([status, remaining], [200, LIMIT - ++this.#reports]);
  }

  async checkAll() {
    for (const session of this.#sessions) await check(pick([...this.machines]), session);
  }

  describe() {
    return `${this.#sessions.length} sessions; longest visit: ${Math.round(this.#longest)} ms`;
  }

  /** @param {Machine} machine */
  async #visit(machine) {
    const start = performance.now();
    const user = `user-${this.#logins++}`;
    const { status, cookie } = await machine.request('POST', `/login/${user}`);
    assert.equal(status, 204);
    this.#sessions.push({ user, cookie });
    await check(machine, pick(this.#sessions));
    this.#visited.push(machine);
    this.#longest = Math.max(this.#longest, performance.now() - start);
  }
}

/** @param {Machine} machine @param {{ user: string, cookie?: string }} session */
async function check(machine, { user, cookie }) {
  const { status, text } = await machine.request('GET', '/me', cookie);
  assert.deepEqual([status, text], [200, user]);
}

/** @template T @param {T[]} items */
function pick(items) {
  return items[randomInt(items.length)];
}
