'use strict';
// A webhook delivery service. Its queues do all the ordering, rate limiting and scheduling.

const { once } = require('node:events');
const http = require('node:http');
const { open, PermanentError, Postpone } = require('libring');

/** @typedef {{ event: string, subject: string }} Hook */
/**
 * Sends a hook, and returns the HTTP status. A hook can arrive twice, with the same `id`.
 * @typedef {(tenant: string, id: string, hook: Hook, signal: AbortSignal) => Promise<number>} Post
 */

/**
 * Starts the service. Any number of processes may run it at once.
 * @param {import('libring').RingNode} node
 * @param {string[]} tenants the recipients of the nightly digest
 * @param {Post} post
 */
async function startService(node, tenants, post) {
  /** @type {import('libring').Queue<Hook>} */
  const hooks = node.queue('{orders}hooks'); // stored in the shard of the partition `orders`
  await hooks.configure({
    attempts: 20,
    backoff: { min: 500, max: 60_000 },
    perKey: { concurrency: 1, rate: { limit: 5, per: 1000 } },
    keepCompleted: 24 * 3600_000,
  });
  const digests = node.queue('{orders}digests');
  await digests.schedule('nightly', { cron: '0 2 * * *', timeZone: 'Europe/Paris' }, null);

  /** @param {import('libring').Job<Hook>} job */
  async function deliver({ key, id, data, signal }) {
    const status = await post(String(key), id, data, signal);
    if (status === 429) throw new Postpone(1000);
    if (status === 410) throw new PermanentError('status 410');
    if (status >= 300) throw new Error(`status ${status}`);
  }

  /** @param {import('libring').Job<unknown>} job */
  async function addDigests(job) {
    const subject = new Date(Number(job.scheduledAt)).toISOString();
    await node.transact((t) => {
      for (const key of tenants) t.add(hooks, { event: 'digest', subject }, { key });
      t.ack(job); // the hooks are added once, however often this handler runs
    });
  }

  const onError = () => {}; // the queue stores the last error of each job
  const workers = [await hooks.work(deliver, { onError }), await digests.work(addDigests)];
  return {
    /**
     * Stores an order together with its hook, and returns the id of the delivery. A known order
     * fails with `RING_CONFLICT`, so the call is safe to repeat after an unknown outcome.
     * @param {string} tenant
     * @param {string} order
     */
    async placeOrder(tenant, order, { urgent = false } = {}) {
      const t = node.transaction();
      t.expect('orders', `${tenant}/${order}`, { absent: true });
      t.put('orders', `${tenant}/${order}`, 'placed');
      t.add(hooks, { event: 'placed', subject: order }, { key: tenant, priority: urgent ? 5 : 0 });
      const [id] = await t.commit();
      return id;
    },

    /** @param {string} id */
    async delivery(id) {
      const job = await hooks.get(id);
      return job && { state: job.state, lastError: job.lastError };
    },

    stop: () => Promise.all(workers.map((worker) => worker.stop({ timeout: 8000 }))),
  };
}

async function main() {
  const troubles = [429, 500]; // the first responses to acme
  const receiver = http.createServer((request, response) => {
    response.writeHead(request.url === '/globex' ? 410 : (troubles.shift() ?? 200)).end();
  });
  await once(receiver.listen(0, '127.0.0.1'), 'listening');
  const { port } = /** @type {import('node:net').AddressInfo} */ (receiver.address());

  const node = await open({ memory: true });
  const service = await startService(node, ['acme', 'globex'], async (tenant, id, hook, signal) => {
    const headers = { 'content-type': 'application/json', 'idempotency-key': id };
    const request = { method: 'POST', headers, body: JSON.stringify(hook), signal };
    const response = await fetch(`http://127.0.0.1:${port}/${tenant}`, request);
    await response.body?.cancel();
    return response.status;
  });

  const ids = {
    'acme 1': await service.placeOrder('acme', '1', { urgent: true }),
    'acme 2': await service.placeOrder('acme', '2'),
    'globex 1': await service.placeOrder('globex', '1'),
  };
  await node.waitForProcs('queue:{orders}hooks'); // until each job is completed or dead
  for (const [order, id] of Object.entries(ids)) {
    const delivery = await service.delivery(id);
    console.log(`${order}: ${delivery?.state}, last error: ${delivery?.lastError ?? 'none'}`);
  }
  await service.stop();
  await node.close();
  receiver.close();
}

module.exports = { startService };
if (require.main === module) main();
