// @ts-check
'use strict';
// One node's requests reach the handlers of a member in the order of the calls.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { setImmediate: turn, setTimeout: delay } = require('node:timers/promises');
const { open } = require('../index.js');
const { makeFolder, neighbours, openOne, openTwo } = require('./nodes.js');

/** @typedef {import('../index.js').RingNode} RingNode */

/** Exceeds the capacity of a handler's queue. */
const COUNT = 2500;
const LARGE = Buffer.alloc(200_000);
const timeout = 120_000;
const ALL = Array.from({ length: COUNT }, (_, number) => number);

/**
 * Adds handlers and waits for `COUNT` requests. Resolves with their `number` headers, in order of
 * arrival.
 * @param {RingNode} node
 * @returns {Promise<number[]>}
 */
function record(node) {
  return new Promise((resolve) => {
    /** @type {number[]} */
    const seen = [];
    /** @param {import('../index.js').Incoming} request */
    const handler = (request) => {
      if (seen.push(Number(request.headers.number)) === COUNT) resolve(seen);
      return '';
    };
    node.handle('often', handler).handle(handler);
  });
}

/**
 * Makes `COUNT` requests of all kinds to the only member of a cluster.
 * @param {RingNode} node
 * @param {bigint} member
 * @param {(number: number) => boolean} pauses whether to yield before a request
 */
async function send(node, member, pauses) {
  const sent = [];
  for (const number of ALL) {
    if (pauses(number)) await turn();
    const route = number % 7 ? 'often' : 'seldom';
    const body = number % 101 ? 'small' : LARGE;
    const options = { headers: { number: `${number}` }, timeout };
    const kinds = [
      () => node.request(`key ${number}`, route, body, options),
      () => node.requestTo(member, route, body, options),
      () => node.fire(`key ${number}`, route, body, options),
      () => node.partition(`p${number % 3}`).request(route, body, options),
      () => node.fireTo(member, route, body, options),
    ];
    sent.push(kinds[number % kinds.length]());
  }
  await Promise.all(sent);
}

/** Waits until the partitions of `send` have a leader. @param {RingNode} node */
async function elect(node) {
  await Promise.all([0, 1, 2].map((number) => node.partition(`p${number}`).put('k', 'v')));
}

test('a member gets its own requests in order', { timeout }, async (t) => {
  const node = await openOne(t);
  await elect(node);
  const seen = record(node);
  await send(node, node.whoami(), (number) => number === 2000);
  assert.deepEqual(await seen, ALL);
});

test('a member gets the requests of another node in order', { timeout }, async (t) => {
  const { member, client } = await openTwo(t);
  await elect(client);
  const seen = record(member);
  await send(client, member.whoami(), (number) => number > 1500 && number % 10 === 0);
  assert.deepEqual(await seen, ALL);
});

test('requests that wait for a connection keep their order', { timeout }, async (t) => {
  const options = { ...neighbours(t)('one'), memory: false, data: makeFolder(t), shards: 1 };
  const first = await open(options);
  const member = first.whoami();
  const client = await open({ client: true, join: [options.listen] });
  t.after(() => client.close());
  await first.close();
  while (client.members()[0].connected) await delay(5);

  const sent = ALL.map((number) =>
    client.requestTo(member, 'often', '', { headers: { number: `${number}` }, timeout }),
  );
  // The handlers are added before the client can connect, because the client still dials the old
  // socket path.
  const second = await open({ ...options, listen: `${options.listen}.new` });
  try {
    const seen = record(second);
    await client.join(`${options.listen}.new`);
    await Promise.all(sent);
    assert.deepEqual(await seen, ALL);
  } finally {
    await second.close();
  }
});
