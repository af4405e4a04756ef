// @ts-check
'use strict';
// libring/upring on processes that are killed, paused, cut off and restarted.

const assert = require('node:assert/strict');
const path = require('node:path');
const { reservePort } = require('../reserve-port.js');
const { Program, ROUNDS, seeded, split, until } = require('./processes.js');

/** @typedef {InstanceType<typeof Program> & { address: string }} Node */

/**
 * @param {import('node:test').TestContext} t
 * @param {Node[]} base
 * @param {{ port?: number, client?: boolean }} [options]
 * @returns {Promise<Node>}
 */
async function start(t, base, options) {
  const program = new Program(t, path.join(__dirname, 'upring-program.js'));
  const all = { base: base.map((node) => node.address), ring: { timeout: 2000 }, ...options };
  if (!all.client) all.port ??= await reservePort();
  const address = await program.call('start', all);
  return Object.assign(program, { address, port: Number(address.split(':')[1] ?? 0) });
}

/**
 * Waits until the requests that each node has sent so far have ended.
 * @param {Node[]} nodes
 */
async function drained(nodes) {
  const before = await Promise.all(nodes.map((node) => node.call('tally')));
  for (const [place, node] of nodes.entries()) {
    const { sent } = before[place];
    await until(`the requests of ${node.address} end`, async () => {
      return (await node.call('tally')).oldest >= sent;
    });
    const { wrong, repeated } = await node.call('tally');
    assert.deepEqual({ wrong, repeated }, { wrong: 0, repeated: 0 });
  }
}

/**
 * @param {Node[]} nodes
 * @param {Node[]} members
 */
async function agree(nodes, members) {
  for (const node of nodes) {
    const expected = members.flatMap((member) => (member === node ? [] : member.address)).sort();
    await until(`${node.address} has the peers ${expected}`, async () => {
      return (await node.call('peers')).sort().join() === expected.join();
    });
  }
}

/** @param {import('node:test').TestContext} t */
async function requestsEnd(t) {
  const { below } = seeded(t);
  const members = [await start(t, [])];
  members.push(...(await Promise.all([start(t, members), start(t, members)])));
  const client = await start(t, members, { client: true });
  const all = () => [...members, client];
  /** Each fault lasts until the requests that it affected have ended. */
  const faults = {
    async kill(/** @type {Node} */ victim, /** @type {Node[]} */ others) {
      await victim.kill();
      await drained(others);
      const base = members.filter((member) => member !== victim);
      members[members.indexOf(victim)] = await start(t, base, { port: victim.port });
    },
    async pause(/** @type {Node} */ victim, /** @type {Node[]} */ others) {
      victim.pause();
      await drained(others);
      victim.resume();
    },
    async cut(/** @type {Node} */ victim, /** @type {Node[]} */ others) {
      split([victim], others);
      await drained(all());
      split(all());
    },
  };
  for (let round = 0; round < ROUNDS; round++) {
    const order = Object.values(faults);
    while (order.length > 0) {
      await agree(all(), members);
      const [[fault], victim] = [order.splice(below(order.length), 1), members[below(3)]];
      t.diagnostic(`${fault.name} ${victim.address} at ${Math.round(performance.now())} ms`);
      await fault(
        victim,
        all().filter((node) => node !== victim),
      );
    }
  }
  await agree(all(), members);
  for (const node of all()) await node.call('stop');
  await drained(all());
  for (const node of all()) {
    const { answered, failed } = await node.call('tally');
    assert.ok(answered > 0);
    // A member can always take over a key itself, so every request that it routes by key must
    // succeed. Only streams and requests to named peers may fail.
    const unexpected = failed.filter((/** @type {string} */ text) => text.startsWith('key'));
    if (node !== client) assert.deepEqual(unexpected, []);
    t.diagnostic(`${answered} answered, ${failed.length} failed`);
  }
}

module.exports = { requestsEnd };
