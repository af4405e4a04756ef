// @ts-check
'use strict';
// A Fastify service with default settings and pino, and a scenario that runs it under chaos.

require('../simulation.js');

const assert = require('node:assert/strict');
const { randomBytes } = require('node:crypto');
const { setTimeout: sleep } = require('node:timers/promises');
const { fastify } = require('fastify');
const { open } = require('../index.js');

/** @type {<T>(start: () => Promise<T>) => Promise<T>} */
const retry = (start) => start().catch(() => sleep(1000).then(() => retry(start)));

/** @param {string[]} join */
async function createShop(join) {
  const node = await open({ client: true, join });
  const app = fastify({ logger: true });
  const schema = { body: { type: 'object', required: ['item'] } };
  app.post('/orders', { schema }, async (request, reply) => {
    const id = randomBytes(12).toString('hex');
    await node.partition('orders').put(id, JSON.stringify([request.body, new Date()]));
    return reply.code(201).send({ id });
  });
  return app;
}

/**
 * Each confirmed order must be stored. Returns the run's digest.
 * @param {import('../simulation.js').Sim} sim
 */
async function placeOrders(sim) {
  const join = sim.cluster(3, { shards: 1 });
  /** @type {string[]} */
  const confirmed = [];
  for (const host of ['a', 'b']) {
    sim.host(host, async () => {
      const app = await retry(() => createShop(join));
      for (;;) {
        const response = await app.inject({ method: 'POST', url: '/orders', body: { item: host } });
        if (response.statusCode === 201) confirmed.push(response.json().id);
        await sleep(2000);
      }
    });
  }
  await sim.chaos(20_000);
  const node = await retry(() => open({ client: true, join }));
  while (confirmed.length < 10) await sleep(1000);
  for (const id of [...confirmed]) assert.ok(await retry(() => node.partition('orders').get(id)));
  return sim.digest();
}

exports.placeOrders = placeOrders;
