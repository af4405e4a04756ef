// @ts-check
'use strict';
// libring/upring: peers, owners, and requests while the ring changes.

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { describe, test } = require('node:test');
const { setImmediate: nextTurn, setTimeout: delay } = require('node:timers/promises');
const { promisify } = require('node:util');
const { Ring } = require('../../compat/upring/ring.js');
const { boot, bootTwo, close, create, keyOf, outcome } = require('./upring-nodes.js');

/** @typedef {import('../../compat/upring/types.js').Instance} Node */

const KEYS = Array.from({ length: 64 }, (_, number) => `key-${number}`);

/** @param {Node} node answers every request with its address */
function answerWithId(node) {
  return node.on('request', (_request, reply) => reply(null, node.whoami()));
}

/** @param {Node} node @param {Node} other */
function join(node, other) {
  return promisify(node.join).call(node, other.whoami());
}

/**
 * @param {Node} node
 * @param {'move' | 'steal'} event
 * @returns {{ slots: number[], peers: Set<string> }} filled as the events come
 */
function record(node, event) {
  const seen = { slots: /** @type {number[]} */ ([]), peers: new Set() };
  node.on(event, (/** @type {any} */ { start, end, to, from }) => {
    for (let hash = start; hash < end; hash += 65_536) seen.slots.push(hash / 65_536);
    seen.peers.add((event === 'move' ? to : from).id);
  });
  return seen;
}

/**
 * @param {number[]} slots
 * @param {Node} owner
 */
function assertOwnsExactly(slots, owner) {
  const set = new Set(slots);
  assert.equal(set.size, slots.length);
  for (let slot = 0; slot < 65_536; slot += 61)
    assert.equal(set.has(slot), owner.allocatedToMe(slot * 65_536 + slot));
}

describe('the ring of upring', { concurrency: 4 }, () => {
  test('peers and their events have the address and meta, and leave out clients', async (t) => {
    const first = await boot(t, undefined, { hashring: { meta: { zone: 'a' } } });
    const client = await boot(t, first, { hashring: { client: true } });
    const second = create(t, { base: first.whoami(), hashring: { meta: { zone: 'b' } } });
    const copy = (/** @type {Node} */ node) =>
      outcome((done) => node.once('peerUp', (peer) => done(structuredClone(peer))));
    const ups = Promise.all([copy(first), copy(second), copy(client)]);
    await once(second, 'up');
    const port = Number(second.whoami().split(':')[1]);
    const meta = { zone: 'b', upring: { address: '127.0.0.1', port } };
    const peer = { id: second.whoami(), meta, points: [] };
    assert.deepEqual(second.mymeta(), peer);
    assert.deepEqual(first.peers(), [peer]);
    assert.deepEqual(second.peers(true), [first.mymeta(), peer]);
    assert.deepEqual((await ups).flat(), [peer, first.mymeta(), peer]);
    const late = await boot(t, second, { client: true });
    assert.deepEqual(new Set(late.peers(true)), new Set([first.mymeta(), peer]));
    assert.throws(() => client.mymeta(), { message: 'hashring not up yet' });

    const downs = Promise.all([once(first, 'peerDown'), once(client, 'peerDown')]);
    await close(second);
    assert.deepEqual((await downs).flat(), [peer, peer]);
    assert.deepEqual(first.peers(), []);
  });

  test('a client whose base has joined later has peers when it is up', async (t) => {
    const [, second] = await bootTwo(t);
    // The registry usually arrives before the client looks at its ring, so try many clients.
    for (let round = 0; round < 100; round++) {
      const client = await boot(t, second, { client: true });
      assert.notDeepEqual(client.peers(), []);
      await close(client);
    }
  });

  test('all nodes agree on the owner of a string, a Buffer and a hash', async (t) => {
    const members = (await bootTwo(t)).map(answerWithId);
    const client = await boot(t, members[0], { client: true });
    const hashes = KEYS.slice(0, 8).map((key) => client._hashring.hash(key));
    for (const key of [...KEYS.slice(0, 8), Buffer.of(255), 0, 2 ** 32 - 1, ...hashes]) {
      const owners = members.filter((node) => node.allocatedToMe(key)).map((node) => node.whoami());
      assert.equal(client.allocatedToMe(key), false);
      for (const node of [...members, client]) {
        assert.deepEqual([await node.requestp({ key })], owners);
        assert.deepEqual([node._hashring.lookup(key)?.id], owners);
      }
    }
    const { lookup, next } = client._hashring;
    assert.deepEqual(hashes.map(lookup), KEYS.slice(0, 8).map(lookup));
    const [key, skipped] = [keyOf(members[0]), /** @type {string[]} */ ([])];
    assert.deepEqual(next(key, skipped), members[1].mymeta());
    assert.deepEqual(skipped, [members[0].whoami()]);
    assert.equal(next(key, [members[1].whoami()]), null);
  });

  test('requests and fire arrive in order, and fire needs no reply', async (t) => {
    const [first, second] = await bootTwo(t);
    const key = keyOf(second);
    /** @type {number[]} */
    const seen = [];
    second.on('request', ({ number }, reply) => seen.push(number) && number % 4 === 3 && reply());
    const numbers = Array.from({ length: 200 }, (_, number) => number);
    const sent = numbers.map((number) =>
      outcome((done) => first[number % 4 === 3 ? 'request' : 'fire']({ key, number }, done)),
    );
    assert.ok((await Promise.all(sent)).every(([error]) => error === null));
    assert.deepEqual(seen, numbers);
  });

  test('peerConn needs no key, works for this node, and fails for a closed peer', async (t) => {
    const [first, second] = (await bootTwo(t, { ring: { timeout: 2000 } })).map(answerWithId);
    for (const [peer, node] of [second, first].map((node) => [node.mymeta(), node])) {
      const connection = first.peerConn(Object(peer));
      const answer = await outcome((done) => connection.request('any value', done));
      assert.deepEqual(answer, [null, Object(peer).id]);
      const fired = once(Object(node), 'prerequest');
      assert.equal((await outcome((done) => connection.fire({ a: 1 }, done)))[0], null);
      assert.deepEqual(await fired, [{ a: 1 }]);
    }
    await close(second);
    const [error] = await outcome((done) => first.peerConn(second.mymeta()).request({}, done));
    assert.equal(error.code, 'RING_TIMEOUT');
    assert.ok(error.message.includes(second.whoami()));
  });

  test('a handler has no time limit', async (t) => {
    const [first, second] = await bootTwo(t, { ring: { timeout: 2000 } });
    second.add('slow', () => delay(3000, 'late'));
    assert.equal(await first.requestp({ key: keyOf(second), cmd: 'slow' }), 'late');
  });

  test("a client's requests fail while its ring is empty", async (t) => {
    const ring = { timeout: 2000 };
    const [member, alone] = [await boot(t), await boot(t, undefined, { client: true, ring })];
    const client = await boot(t, member, { client: true, ring });
    await close(member);
    for (const [error] of await Promise.all(
      [client, alone].map((node) => outcome((done) => node.request({ key: 'k' }, done))),
    ))
      assert.equal(error.code, 'RING_TIMEOUT');
  });

  test('a request goes to the next owner when its owner closes without answering', async (t) => {
    const [first, second] = await bootTwo(t);
    answerWithId(first);
    second.on('request', () => second.close());
    assert.equal(await first.requestp({ key: keyOf(second) }), first.whoami());
  });

  test('requests in flight continue when their nodes reopen for a meeting', async (t) => {
    const [small, large] = await Promise.all([bootTwo(t), bootTwo(t)]);
    large.push(await boot(t, large[0]));
    large.forEach(answerWithId);
    const [sender, owner] = small;
    const client = await boot(t, sender, { client: true });
    const key = keyOf(owner);
    answerWithId(sender);
    // Only a repeated request is answered.
    const names = new Set();
    const held = outcome((done) => {
      owner.on('request', ({ name }, reply) => {
        if (names.has(name)) reply(null, owner.whoami());
        else if (names.add(name).size === 3) done();
      });
    });
    const answers = Promise.all([
      sender.requestp({ key, name: 'member' }),
      client.requestp({ key, name: 'client' }),
      outcome((done) => sender.peerConn(owner.mymeta()).request({ name: 'peer' }, done)),
    ]);
    await held;
    await join(sender, large[0]);
    const [byMember, byClient, byPeer] = await answers;
    const all = [...small, ...large].map((node) => node.whoami());
    assert.ok(all.includes(byMember) && all.includes(byClient));
    assert.deepEqual(byPeer, [null, owner.whoami()]);
  });

  test('move and steal name each range that a peer takes and leaves', async (t) => {
    const first = await boot(t);
    const [moved, stolen] = [record(first, 'move'), record(first, 'steal')];
    const second = create(t, { base: [first.whoami()] });
    const joining = record(second, 'steal');
    await once(second, 'up');
    assertOwnsExactly(moved.slots, second);
    const back = once(first, 'steal');
    await Promise.all([close(second), back]);
    assert.deepEqual(stolen.slots, moved.slots);
    assert.deepEqual([...moved.peers, ...stolen.peers], [second.whoami(), second.whoami()]);
    assert.deepEqual(joining.slots, []);
  });

  test('move and trackers work on both sides of a join, and fire once', async (t) => {
    const both = await Promise.all([boot(t), boot(t)]);
    const moved = both.map((node) => record(node, 'move'));
    const reported = both.map((node) => {
      /** @type {unknown[]} */
      const calls = [];
      for (const key of KEYS) {
        node.track(key, (error, peer) => calls.push([key, error, peer?.id ?? peer]));
        node.track(key).on('move', (peer) => calls.push([key, null, peer?.id ?? peer]));
        node.track(key, () => assert.fail('cancelled'))();
        const ended = node.track(key).on('move', () => assert.fail('ended'));
        ended.end();
      }
      return calls;
    });
    await join(both[0], both[1]);
    const expected = both.map((node, place) => {
      const other = both[1 - place];
      assertOwnsExactly(moved[place].slots, other);
      const gone = KEYS.filter((key) => other.allocatedToMe(key));
      const kept = KEYS.filter((key) => node.allocatedToMe(key));
      const calls = [
        ...gone.map((k) => [k, null, other.whoami()]),
        ...kept.map((k) => [k, null, null]),
      ];
      return calls.flatMap((call) => [call, call]);
    });
    await Promise.all(both.map(close));
    // The ring can change during a pass over the trackers, so the keys have no order.
    const sorted = (/** @type {unknown[]} */ calls) => [...calls].sort();
    assert.deepEqual(reported.map(sorted), expected.map(sorted));
  });

  test('track and replica refuse the wrong keys, and replica reports an arrival', async (t) => {
    const [first, second] = await bootTwo(t);
    const [own, foreign] = [keyOf(first), keyOf(second)];
    assert.throws(() => first.track(foreign), { message: 'not allocated to me' });
    const [error] = await outcome((done) => first.track(foreign, done));
    assert.equal(error.message, 'not allocated to me');
    assert.throws(() => first.replica(own, () => {}), { message: 'allocated to me' });
    assert.throws(() => first.replica(foreign, Object(null)), { message: 'missing callback' });
    const owned = /** @type {unknown[]} */ ([]);
    first.replica(foreign, () => owned.push(first.allocatedToMe(foreign)));
    await Promise.all([close(second), once(first, 'steal')]);
    await boot(t, first);
    assert.deepEqual(owned, [true]);
  });

  test('a plugin may use the ring during and after close, and no new tracker fires', async (t) => {
    const [node, peer] = await bootTwo(t);
    const key = keyOf(node);
    /** @type {unknown[]} */
    const fired = [];
    const record = (/** @type {unknown} */ value) => void fired.push(value);
    const use = () => {
      if (node.allocatedToMe(key)) {
        node.track(key, { replica: true }).on('move', record).on('replica', record);
        node.track(key, record);
      } else node.replica(key, () => record('arrived'));
      for (const one of node.peers(true)) node.peerConn(one).fire({}, () => {});
      node._hashring.next(key);
    };
    let isClosed = false;
    node.on('close', use).track(key).on('move', use);
    const closed = close(node).then(() => (isClosed = true));
    while (!(await nextTurn(isClosed))) use();
    await closed;
    const [error] = await outcome((done) => node.peerConn(peer.mymeta()).request({}, done));
    assert.deepEqual([error.code, fired], ['RING_CLOSED', []]);
  });

  test('an answer about a key holds until the program yields', async () => {
    const owners = [0n, 1n];
    /** @type {any} */
    const member = { on() {}, node: { slotOwners: () => [owners.shift()] } };
    const ring = new Ring(member, member, () => {});
    assert.deepEqual([ring.isAllocated(7), ring.isAllocated(7)], [true, true]);
    await Promise.resolve();
    assert.equal(ring.isAllocated(7), false);
  });

  test('a tracker names the replica, and the previous one when it changes', async (t) => {
    const first = await boot(t);
    const reported = KEYS.map((key) => {
      /** @type {unknown[]} */
      const calls = [];
      const tracker = first.track(key, { replica: true });
      tracker.on('replica', (next, previous) => calls.push([next.id, previous?.id ?? previous]));
      tracker.on('move', () => calls.push('moved'));
      return calls;
    });
    const [second, third] = [(await boot(t, first)).whoami(), (await boot(t, first)).whoami()];
    for (const [place, key] of KEYS.entries()) {
      if (!first.allocatedToMe(key)) continue;
      const next = first._hashring.next(key);
      const change = next?.id === third ? [[third, second]] : [];
      assert.deepEqual(reported[place], [[second, null], ...change]);
      assert.deepEqual(await once(first.track(key, { replica: true }), 'replica'), [next, null]);
    }
  });
});
