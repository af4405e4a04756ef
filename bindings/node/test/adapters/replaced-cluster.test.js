// @ts-check
'use strict';
// An adapter that has opened a client continues on a cluster that has replaced the client's.

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { RingStore: LimitStore } = require('../../adapters/express-rate-limit.js');
const { RingStore: SessionStore } = require('../../adapters/express-session.js');
const { RingStore: KeyvStore } = require('../../adapters/keyv.js');
const { Source } = require('../../adapters/source.js');
const { open, openOnce } = require('../../index.js');
const { defer, join, openNode, serve, settle } = require('./socket-servers.js');

/** Starts a member in memory. @param {import('node:test').TestContext} t */
async function replaceable(t) {
  const options = { memory: true, shards: 1 };
  let member = await open({ ...options, listen: '127.0.0.1:0' });
  defer(t, () => member.close());
  const [{ address }] = member.members();
  return {
    client: { client: true, join: [address] },
    /** Resolves once this client has noticed. @param {import('../../index.js').RingNode} client */
    async replace(client) {
      assert.equal(client.isClusterReplaced, false);
      await member.close();
      member = await open({ ...options, listen: address });
      while (!client.isClusterReplaced) await sleep(10);
      return member;
    },
  };
}

test('the stores share a new client, and close the old one', async (t) => {
  const cluster = await replaceable(t);
  const source = new Source(cluster.client);
  const cache = new KeyvStore(cluster.client);
  const sessions = new SessionStore(cluster.client);
  const limits = new LimitStore(cluster.client);
  defer(t, () =>
    Promise.all([source.close(), cache.disconnect(), sessions.close(), limits.shutdown()]),
  );
  limits.init({ windowMs: 600_000 });
  async function use() {
    const found = [await cache.get('key'), await sessions.get('id')];
    await cache.set('key', 'value');
    await sessions.set('id', Object({ cookie: {} }));
    return [...found, (await limits.increment('visitor')).totalHits];
  }

  for (let round = 0; round < 2; round++) {
    await use();
    const old = await source.node();
    const closed = once(old, 'close');
    const member = await cluster.replace(old);
    assert.deepEqual(await use(), [undefined, null, 1]);
    assert.equal((await source.node()).clusterId(), member.clusterId());
    assert.equal(member.members({ clients: true }).length, 2);
    await closed;
  }
});

test('a client that the program has opened stays open', async (t) => {
  const cluster = await replaceable(t);
  const old = await openOnce(cluster.client);
  defer(t, () => old.close());
  const [given, own] = [new Source(old), new Source(cluster.client)];
  assert.equal(await own.node(), old);

  await cluster.replace(old);
  assert.equal(await given.node(), old);
  await (await own.node()).partition('p').put('key', 'value');
  await own.close();
  assert.equal(old.isClusterReplaced, true);
});

test("Socket.IO's clients reconnect, and its servers reach each other again", async (t) => {
  const cluster = await replaceable(t);
  const [a, b] = [await serve(t, cluster.client), await serve(t, { ...cluster.client, name: 'b' })];
  await Promise.all([a, b].map((io) => io.of('/').adapter.serverCount()));
  await settle(a, b);
  const [first, second] = [await join(t, a), await join(t, b)];
  const dropped = Promise.all([first.next('disconnect'), second.next('disconnect')]);

  await cluster.replace(await openNode(t, cluster.client));
  await dropped;
  await Promise.all([first.connect(a), second.connect(b)]);
  a.emit('message', 'from a');
  await second.until('from a');
  b.emit('message', 'from b');
  assert.deepEqual(await first.until('from b'), ['from a', 'from b']);
});
