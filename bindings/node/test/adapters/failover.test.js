// @ts-check
'use strict';
// Each adapter on two clients of three members, while the leader's process is killed.

const assert = require('node:assert/strict');
const { spawn } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { test } = require('node:test');
const { text } = require('node:stream/consumers');
const { rateLimit } = require('express-rate-limit');
const session = require('express-session');
const { Keyv } = require('keyv');
const { RingStore: RateStore } = require('../../adapters/express-rate-limit.js');
const { RingStore: SessionStore } = require('../../adapters/express-session.js');
const { RingStore: CacheStore } = require('../../adapters/keyv.js');
const sockets = require('./socket-servers.js');
const web = require('./web.js');

const { RECOVERY, defer, join, openNode, settle } = sockets;
const LANES = 6;
const ROUNDS = 10;

/**
 * Starts three members with one shard, and returns two clients.
 * @param {import('node:test').TestContext} t
 */
async function startCluster(t) {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));
  defer(t, () => fs.rmSync(folder, { recursive: true }));
  const addresses = ['a', 'b', 'c'].map((name) => `unix:${folder}/${name}.sock`);
  const starting = addresses.map(async (listen, place) => {
    const own = { name: `m${place}`, data: `${folder}/${place}`, listen };
    const options = { ...own, join: addresses, expect: 3, shards: 1, log: 'error' };
    const program = `require(${JSON.stringify(require.resolve('../../index.js'))})
      .open(${JSON.stringify(options)}).then(async (node) => {
        await node.ref().waitUntilReady();
        process.stdout.end(String(node.whoami()));
      })`;
    const child = spawn(process.execPath, ['-e', program]);
    child.stderr.pipe(process.stderr);
    const exited = once(child, 'exit');
    defer(t, () => child.kill('SIGKILL') && exited);
    return { child, id: await text(child.stdout) };
  });
  const members = await Promise.all(starting);
  assert.ok(members.every(({ id }) => id), 'all members have started');
  const options = { client: true, join: addresses, timeout: 60_000 };
  const nodes = [await openNode(t, options), await openNode(t, options)];

  async function killLeader() {
    const { leader } = await nodes[0].partition('any').info();
    const member = members.find(({ id }) => id === String(leader));
    assert.ok(member?.child.kill('SIGKILL'), 'the leader is one of the members');
  }

  /**
   * Runs rounds in concurrent lanes. The first lane kills the leader, and all continue after that.
   * @param {(lane: number, round: number) => Promise<void>} call
   * @returns {Promise<number[]>} the number of rounds of each lane
   */
  function throughFailover(call) {
    let isKilled = false;
    const run = async (/** @type {number} */ lane) => {
      let round = 0;
      for (let left = ROUNDS; left > 0; left -= Number(isKilled)) {
        if (lane === 0 && round === ROUNDS) isKilled = await killLeader().then(() => true);
        await call(lane, round++);
      }
      return round;
    };
    return Promise.all(Array.from({ length: LANES }, (_, lane) => run(lane)));
  }
  return { nodes, throughFailover };
}

test('express-session loses no change of a session', async (t) => {
  const { nodes, throughFailover } = await startCluster(t);
  const options = { secret: 's', resave: false, saveUninitialized: false };
  /** @type {import('express').RequestHandler} */
  const count = (request, response) => {
    const state = Object(request.session);
    response.send(String((state.views = (state.views ?? 0) + 1)));
  };
  const stores = nodes.map((node) => new SessionStore(node));
  const servers = await Promise.all(
    stores.map((store) => web.serve(t, session({ store, ...options }), count)),
  );
  /** @type {string[]} */
  const cookies = [];
  await throughFailover(async (lane, round) => {
    const response = await servers[round % 2]('/', cookies[lane]);
    cookies[lane] ??= String(response.headers.get('set-cookie')).split(';')[0];
    assert.equal(await response.text(), String(round + 1));
  });
});

test('express-rate-limit counts each hit once', async (t) => {
  const { nodes, throughFailover } = await startCluster(t);
  const limit = 1_000_000;
  const servers = await Promise.all(
    nodes.map((node) => {
      const limiter = rateLimit({ store: new RateStore(node), limit, windowMs: 3_600_000 });
      return web.serve(t, limiter, (_, response) => void response.end());
    }),
  );
  /** @type {number[]} */
  const hits = [];
  await throughFailover(async (lane) => {
    const { headers } = await servers[lane % 2]();
    hits.push(limit - Number(headers.get('x-ratelimit-remaining')));
  });
  assert.deepEqual(hits.toSorted((a, b) => a - b), hits.map((_, place) => place + 1));
});

test('Keyv has no miss and no stale value', async (t) => {
  const { nodes, throughFailover } = await startCluster(t);
  const caches = nodes.map((node) => new Keyv({ store: new CacheStore(node), ttl: 3_600_000 }));
  await throughFailover(async (lane, round) => {
    assert.equal(await caches[round % 2].get(`k${lane}`), round === 0 ? undefined : round - 1);
    assert.equal(await caches[round % 2].set(`k${lane}`, round), true);
  });
});

for (const [mode, options] of Object.entries({ without: {}, with: RECOVERY })) {
  test(`Socket.IO loses and repeats no message, ${mode} recovery`, async (t) => {
    const { nodes, throughFailover } = await startCluster(t);
    const servers = await Promise.all(nodes.map((node) => sockets.serve(t, node, options)));
    const clients = await Promise.all(servers.map((io) => join(t, io)));
    await settle(servers[0], servers[1]);
    const rounds = await throughFailover(async (lane, round) => {
      servers[lane % 2].emit('message', `${lane} ${round}`);
      await Promise.all(clients.map((client) => client.until(`${lane} ${round}`)));
    });
    for (const [lane, length] of rounds.entries()) {
      const expected = Array.from({ length }, (_, round) => `${lane} ${round}`);
      for (const { values } of clients)
        assert.deepEqual(values.filter((value) => value.startsWith(`${lane} `)), expected);
    }
    assert.equal((await servers[0].timeout(60_000).fetchSockets()).length, 2);
  });
}
