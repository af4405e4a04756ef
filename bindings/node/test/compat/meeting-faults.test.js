// @ts-check
'use strict';
// Tests *meetings*, in which separately started processes merge into one cluster. A random seed
// determines the order in which processes start, meet, leave and fail.

const assert = require('node:assert/strict');
const { randomUUID } = require('node:crypto');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { describe, test } = require('node:test');
const { setTimeout: delay } = require('node:timers/promises');
const { reservePort } = require('../reserve-port.js');
const { LINUX } = require('../nodes.js');
const { Program, ROUNDS, seeded, settled, split, until } = require('./processes.js');

/** @typedef {import('node:test').TestContext} TestContext */
/** @typedef {import('./meeting-program.js').Kind} Kind */
/** @typedef {InstanceType<typeof Program> & { address: string }} Peer */
/** @typedef {{ id?: string, live?: number, warnings: string[] }} View */

const SIZE = 5;
const STEPS = 24;
/** The errors with which a meeting or a call may end. */
const CLEAR = /^RING_(TIMEOUT|CONFLICT|CLOSED|OUTCOME_UNKNOWN)$/;

/** @param {TestContext} t @param {Kind} kind */
function cluster(t, kind, name = randomUUID()) {
  const options = { shards: 2, cluster: name };
  /** @param {import('./meeting-program.js').MemberOptions} [given] @returns {Promise<Peer>} */
  return async (given) => {
    const program = new Program(t, require.resolve('./meeting-program.js'));
    const joinTimeout = given?.base ? 30_000 : 1;
    const address = await program.call('start', kind, { options, joinTimeout, ...given });
    return Object.assign(program, { address, port: Number(address.split(':')[1]) });
  };
}

/** @param {Peer[]} peers @returns {Promise<View[]>} */
const views = (peers) => Promise.all(peers.map((peer) => peer.call('view')));

/** @param {Peer} peer */
const fate = (peer) => until('the fate can be read', () => peer.call('fate').catch(expectClear));

/** @param {Peer[]} peers */
async function united(peers) {
  await until(`one cluster of ${peers.length}`, async () =>
    (await views(peers)).every(({ id, live }, _, all) => id === all[0].id && live === peers.length),
  ).catch(async (error) => assert.fail(`${error.message}: ${JSON.stringify(await views(peers))}`));
}

/** @param {{ code?: string, message: string }} error */
function expectClear({ code, message }) {
  assert.match(String(code), CLEAR, message);
}

/**
 * Runs random steps without waiting for their outcomes, then heals the network.
 * @param {TestContext} t
 * @param {Kind} kind
 * @param {number} round
 */
async function shuffle(t, kind, round) {
  const { below, pick } = seeded(t, round);
  const start = cluster(t, kind);
  const peers = await Promise.all([start(), start(), start()]);
  /** @type {{ met: [Peer, Peer][], added: string[] }} */
  const { met, added } = { met: [], added: [] };
  /** @type {Promise<unknown>[]} */
  const outcomes = [];
  const meet = (a = pick(peers), b = pick(peers)) =>
    a.call('meet', b.address).then(() => met.push([a, b]));
  const add = (key = randomUUID()) =>
    pick(peers)
      .call('add', key)
      .then(() => added.push(key));
  const pause = async (peer = pick(peers)) => {
    peer.pause();
    await delay(below(600));
    peer.resume();
  };
  const cut = async () => {
    const side = peers.filter(() => below(2));
    split(
      side,
      peers.filter((peer) => !side.includes(peer)),
    );
  };
  /** @type {(() => Promise<unknown>)[]} */
  const steps = [meet, meet, meet, meet, cut, async () => split(peers), pause];
  if (kind !== 'stateless') steps.push(add);
  if (kind === 'carried') steps.push(add, () => pick(peers).call('leave'));
  for (let step = 0; step < STEPS; step++) {
    if (peers.length < SIZE && below(4) === 0) peers.push(await start());
    outcomes.push(pick(steps)().catch(expectClear));
    await delay(below(150));
  }
  split(peers);
  await Promise.all(outcomes);
  // Retry, because a peer that is reopening does not answer within the short `joinTimeout`.
  const insist = (/** @type {Peer} */ a, /** @type {Peer} */ b) =>
    until('an answer', () =>
      meet(a, b).catch((error) => (error.name === 'JoinFailedError' ? 0 : Promise.reject(error))),
    );
  return { peers, met, added, meet: insist };
}

/**
 * @param {Peer[]} peers
 * @param {string[]} added
 * @returns {Promise<string[]>} the acknowledged keys that no peer has
 */
async function lost(peers, added) {
  const read = (/** @type {Peer} */ peer) =>
    until('the keys can be read', () => peer.call('keys').catch(expectClear));
  const kept = new Set((await Promise.all(peers.map(read))).flat());
  return added.filter((key) => !kept.has(key));
}

describe('meetings under faults', { ...LINUX, concurrency: 3 }, () => {
  for (let round = 0; round < ROUNDS; round++) {
    test('members that have met end in one cluster', async (t) => {
      const { peers, met, meet } = await shuffle(t, 'stateless', round);
      await until('every meeting that succeeded holds', async () => {
        const pairs = await Promise.all(met.map(views));
        return pairs.every(([a, b]) => a.id !== undefined && a.id === b.id);
      });
      await Promise.all(peers.map((peer) => meet(peer, peers[0])));
      await united(peers);
    });

    test('data that cannot move is kept, and only such data keeps clusters apart', async (t) => {
      const { peers, added, meet } = await shuffle(t, 'fixed', round);
      for (const peer of peers) {
        await meet(peer, peers[0]).catch(async (error) => {
          assert.equal(error.code, 'RING_CONFLICT', error.message);
          assert.deepEqual(await Promise.all([peer, peers[0]].map(fate)), ['data', 'data']);
        });
      }
      assert.deepEqual(await lost(peers, added), []);
    });

    test('data that moves is kept, or its loss is reported', async (t) => {
      const { peers, added, meet } = await shuffle(t, 'carried', round);
      await Promise.all(peers.map((peer) => meet(peer, peers[0])));
      await united(peers);
      const warnings = (await views(peers)).flatMap((view) => view.warnings);
      const missing = await lost(peers, added);
      t.diagnostic(`${missing.length} of ${added.length} lost, ${warnings.length} warnings`);
      if (!warnings.some((text) => /without its data/.test(text))) assert.deepEqual(missing, []);
    });

    test('members on disk keep their data through kills and pauses during moves', async (t) => {
      const { below, pick } = seeded(t, round);
      const start = cluster(t, 'carried');
      const root = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));
      process.on('exit', () => fs.rmSync(root, { recursive: true, force: true }));
      /** @type {(k: number, port: number) => Promise<Peer>} */
      const open = (k, port) => start({ directory: path.join(root, String(k)), port });
      const peers = await Promise.all([0, 1, 2, 3].map(async (k) => open(k, await reservePort())));
      /** @type {string[]} */
      const added = [];
      /** @param {{ code?: string, message: string }} error */
      const allowKill = (error) => (error.code === 'GONE' ? undefined : expectClear(error));
      const add = (/** @type {Peer} */ peer, key = randomUUID()) =>
        peer.call('add', key).then(() => added.push(key), allowKill);
      await Promise.all(peers.map((peer) => add(peer)));
      // Two pairs form, and then one pair moves into the other.
      for (const [a, b] of [
        [0, 1],
        [2, 3],
        [0, 2],
      ]) {
        const met = peers[a].call('meet', peers[b].address).catch(allowKill);
        await delay(below(400));
        const calls = peers.map((peer) => add(peer));
        const [killed, paused] = [pick([a, b]), pick(peers)];
        paused.pause();
        await peers[killed].kill();
        peers[killed] = await open(killed, peers[killed].port).finally(async () => {
          await delay(below(3000));
          paused.resume();
        });
        await Promise.all([met, ...calls]);
        const meet = () => peers[a].call('meet', peers[b].address).then(() => true, expectClear);
        await until('the meeting succeeds', meet);
      }
      await united(peers);
      for (const peer of peers) assert.deepEqual(await lost([peer], added), []);
    });
  }

  test('a member that missed its move follows when the network heals', async (t) => {
    const name = randomUUID();
    const start = cluster(t, 'fixed', name);
    const [a, other] = await Promise.all([1, 2].map(() => start({ base: [] })));
    const [b, c] = await Promise.all([1, 2].map(() => start({ base: [a.address] })));
    await other.call('add', 'kept');
    await united([a, b, c]);
    for (const peer of [b, c])
      await until('replicas', async () => (await peer.call('groups')) === 3);
    await settled(a, name);
    split([a, b, other], [c]);
    await b.call('meet', other.address);
    split([a, b, c, other]);
    await united([a, b, c, other]);
    assert.deepEqual(await c.call('keys'), ['kept']);
  });

  test('a cluster does not move to a member that it cannot reach', async (t) => {
    const start = cluster(t, 'fixed');
    const [a, other] = await Promise.all([1, 2].map(() => start({ base: [] })));
    await other.call('add', 'kept');
    const { id } = await a.call('view');
    a.block([other.port]);
    const met = other.call('meet', a.address);
    await delay(2000); // the length of the fault
    assert.equal((await a.call('view')).id, id);
    a.block([]);
    await met;
    assert.deepEqual(await a.call('keys'), ['kept']);
  });

  test('the survivor of a ring without a majority moves to a newcomer', async (t) => {
    const start = cluster(t, 'stateless');
    const a = await start();
    const [b, c] = await Promise.all([1, 2].map(() => start({ base: [a.address] })));
    await united([a, b, c]);
    await Promise.all([a.kill(), b.kill()]);
    await united([c, await start({ base: [c.address] })]);
  });

  test('a member that restarts without a base is found by its old peers', async (t) => {
    const start = cluster(t, 'stateless');
    const a = await start();
    const ports = [0, await reservePort()];
    const [b, c] = await Promise.all(ports.map((port) => start({ base: [a.address], port })));
    await united([a, b, c]);
    await c.kill();
    await united([a, b, await start({ port: c.port })]);
  });
});

test('a ring whose majority has died moves to a newcomer, and reports its loss', async (t) => {
  const start = cluster(t, 'carried');
  const a = await start();
  await a.call('add', 'lost');
  const [b, c] = await Promise.all([1, 2].map(() => start({ base: [a.address] })));
  await united([a, b, c]);
  await Promise.all([a.kill(), b.kill()]);
  await united([c, await start({ base: [c.address] })]);
  assert.match(String((await c.call('view')).warnings), /without its data/);
});
