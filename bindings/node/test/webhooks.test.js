// @ts-check
'use strict';
// The example `webhooks.js` on two simulated hosts, under ten minutes of faults.

const { simulate } = require('../simulation.js');

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { open } = require('../index.js');
const { startService } = require('../examples/webhooks.js');
const { persist } = require('./nodes.js');

/** @typedef {import('../simulation.js').Sim} Sim */
/** @typedef {Awaited<ReturnType<typeof startService>>} Service */

const HOSTS = { a: ['acme', 'gone'], b: ['globex', 'initech'] }; // whose orders each host takes
const TENANTS = Object.values(HOSTS).flat();
const BATCH = 12; // the orders of a tenant in each minute; the last one is urgent
const ORDERS = 10 * BATCH;
const isUrgent = (/** @type {number} */ order) => order % BATCH === BATCH - 1;

/** A tenant's customers and its receiver. Both outlive the crashes of the service. */
class Tenant {
  /** @type {{ at: number, id?: string }[]} The accepted orders. A lost response has no id. */
  accepted = [];
  /** @type {{ at: number, id: string, order?: number, status: number }[]} */
  posts = [];

  /**
   * @param {Sim} sim
   * @param {string} name
   */
  constructor(sim, name) {
    this.sim = sim;
    this.name = name;
  }

  /** @param {Service} service */
  async placeOrders(service) {
    while (this.accepted.length < ORDERS) {
      const order = this.accepted.length;
      await sleep(Math.max(0, Math.floor(order / BATCH) * 60_000 - this.sim.now()));
      const id = await persist(() =>
        service.placeOrder(this.name, String(order), { urgent: isUrgent(order) }).catch((error) => {
          if (error.code !== 'RING_CONFLICT') throw error;
          return undefined;
        }),
      );
      this.accepted.push({ at: this.sim.now(), id });
    }
  }

  /**
   * @param {string} id
   * @param {import('../examples/webhooks.js').Hook} hook
   */
  async receive(id, { event, subject }) {
    const draw = this.sim.random();
    const status = this.name === 'gone' ? 410 : draw < 0.1 ? 500 : draw < 0.2 ? 429 : 200;
    const order = event === 'placed' ? Number(subject) : undefined;
    this.posts.push({ at: this.sim.now(), id, order, status });
    await sleep(20);
    return status;
  }

  /** Returns the orders in the sequence of their first final response. */
  settled() {
    const posts = this.posts.filter(({ status }) => status === 200 || status === 410);
    return [...new Set(posts.flatMap(({ order }) => order ?? []))];
  }
}

/** @param {Tenant} tenant */
function checkOrder(tenant) {
  const settled = tenant.settled();
  const all = [...Array(ORDERS).keys()];
  for (const urgent of [false, true]) {
    const select = (/** @type {number[]} */ orders) => orders.filter((n) => isUrgent(n) === urgent);
    assert.deepEqual(select(settled), select(all), `${tenant.name} gets every order, in order`);
  }
}

/** @param {Tenant} tenant */
function checkRate({ name, posts }) {
  // The cluster starts at most 5 jobs in any second. Each host may add a post that started earlier.
  const most = 5 + Object.keys(HOSTS).length;
  for (const [index, { at }] of posts.slice(most).entries())
    assert.ok(at - posts[index].at >= 1000, `${name} gets over ${most} posts before ${at} ms`);
}

/** @param {Tenant} tenant */
function checkUrgency(tenant) {
  const firstPost = (/** @type {number} */ n) => tenant.posts.find((p) => p.order === n)?.at ?? NaN;
  const normal = [...tenant.accepted.keys()].filter((n) => !isUrgent(n));
  let overtaken = 0;
  for (const [order, { at }] of tenant.accepted.entries()) {
    if (!isUrgent(order)) continue;
    const posted = firstPost(order);
    // Only the job that already holds the key may go first.
    const ahead = normal.filter((n) => at < firstPost(n) && firstPost(n) < posted);
    assert.ok(ahead.length <= 1, `${tenant.name}: the urgent order ${order} waits for ${ahead}`);
    overtaken += normal.filter((n) => n < order && firstPost(n) > posted).length;
  }
  assert.ok(overtaken > 0, `${tenant.name}: no order is overtaken`);
}

/**
 * @param {Tenant} tenant
 * @param {Service} service
 */
async function checkDeliveries({ name, accepted, posts }, service) {
  const ids = new Set(posts.map(({ id }) => id));
  const digests = new Set(posts.filter(({ order }) => order === undefined).map(({ id }) => id));
  assert.equal(digests.size, 1, `${name} has one digest`);
  assert.equal(ids.size, ORDERS + 1, `${name} has one delivery for each order`);
  for (const [order, { id }] of accepted.entries())
    if (id) assert.equal(posts.find((post) => post.order === order)?.id, id);
  for (const id of ids) {
    const delivery = await persist(() => service.delivery(id));
    if (name === 'gone') assert.deepEqual(delivery, { state: 'dead', lastError: 'status 410' });
    else assert.equal(delivery?.state, 'completed');
  }
}

/** @param {Sim} sim */
async function scenario(sim) {
  const join = sim.cluster(3, { shards: 1 });
  const tenants = Object.fromEntries(TENANTS.map((name) => [name, new Tenant(sim, name)]));
  /** @type {import('../examples/webhooks.js').Post} */
  const post = (tenant, id, hook) => tenants[tenant].receive(id, hook);
  for (const [host, names] of Object.entries(HOSTS)) {
    sim.host(host, async () => {
      const service = await persist(async () => {
        const node = await open({ client: true, join });
        return startService(node, TENANTS, post).catch(async (error) => {
          await node.close();
          throw error;
        });
      });
      await Promise.all(names.map((name) => tenants[name].placeOrders(service)));
    });
  }

  // The schedule exists once an order is accepted.
  while (tenants.acme.accepted.length === 0) await sleep(100);
  await sim.chaos(600_000);
  while (TENANTS.some((name) => tenants[name].accepted.length < ORDERS)) await sleep(1000);
  const node = await persist(() => open({ client: true, join }));
  for (const queue of ['digests', 'hooks'])
    await persist(() => node.waitForProcs(`queue:{orders}${queue}`));

  const service = await startService(node, TENANTS, post);
  for (const tenant of Object.values(tenants)) {
    checkOrder(tenant);
    checkRate(tenant);
    checkUrgency(tenant);
    await checkDeliveries(tenant, service);
  }
}

test('the webhook service keeps its promises under faults', async () => {
  const start = new Date('2026-01-01T01:59:30+01:00');
  await simulate({ seeds: 1, start, limit: 1800_000 }, scenario);
});
