// @ts-check
'use strict';
// Members that start separately and then merge into one cluster, all within one process.

const assert = require('node:assert/strict');
const { execFileSync } = require('node:child_process');
const { EventEmitter, once } = require('node:events');
const fs = require('node:fs');
const net = require('node:net');
const os = require('node:os');
const path = require('node:path');
const { after, describe, test } = require('node:test');
const { setTimeout: delay } = require('node:timers/promises');
const { markClosing } = require('../../compat/shared/directory.js');
const { Opener } = require('../../compat/shared/opener.js');
const { GREET, probe } = require('../../compat/shared/probe.js');
const { compareRanks } = require('../../compat/shared/rank.js');
const { findBuilt } = require('../nodes.js');
const { CARRY, Keys } = require('./meeting-program.js');
const { until } = require('./processes.js');

/** @typedef {import('node:test').TestContext} TestContext */
/** @typedef {import('../../compat/shared/rank.js').Rank} Rank */
/** @typedef {import('./meeting-program.js').Kind} Kind */
/** @typedef {import('./meeting-program.js').MemberOptions} MemberOptions */

delete process.env.RING_SECRET;
delete process.env.RING_INSECURE;
const root = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));
after(() => fs.rmSync(root, { recursive: true }));

/**
 * Members of one test. Their cluster has the test's name, so other tests' members cannot join.
 * @param {TestContext} t
 * @param {Kind} kind
 * @param {MemberOptions} [shared]
 */
function members(t, kind, shared) {
  /** @type {Keys[]} */
  const all = [];
  /** @type {Set<Keys>} */
  const onDisk = new Set();
  // A member in memory hands its replicas over as it closes, so it needs the members on disk.
  t.after(async () => {
    const inMemory = all.filter((member) => !onDisk.has(member));
    await Promise.allSettled(inMemory.map((member) => member.close()));
    await Promise.all(all.map((member) => member.close()));
  });
  const defaults = { options: { shards: 2, cluster: t.name }, joinTimeout: 30_000 };
  const make = (/** @type {MemberOptions} */ options = {}) => {
    const given = { ...defaults, ...shared, ...options };
    const member = new Keys(kind, given);
    all.push(member);
    if (given.directory) onDisk.add(member);
    return member;
  };
  const start = async (/** @type {MemberOptions} */ options = {}) => {
    const member = make(options);
    await member.start();
    return member;
  };
  return { make, start };
}

/** @param {Keys[]} all @param {number} [live] */
function united(all, live = all.length) {
  return until(`one cluster of ${live}`, () => {
    const views = all.map((member) => member.view());
    return views.every((view) => view.id === views[0].id && view.live === live);
  });
}

/** An address that accepts connections and never answers. @param {TestContext} t */
async function silent(t, port = 0) {
  const server = net.createServer((socket) => socket.on('error', () => {}).resume());
  await once(server.listen(port, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  return `127.0.0.1:${/** @type {net.AddressInfo} */ (server.address()).port}`;
}

/**
 * A node that reports a cluster of `size` members, loses every tie, and never moves.
 * @param {TestContext} t
 * @param {number} size
 * @param {(theirs: Rank) => unknown} [onGreeting] the answer waits for its result
 */
async function rival(t, size, onGreeting) {
  const opener = new Opener({ isStateless: true, options: { cluster: t.name } });
  const node = await opener.resume(t.signal);
  t.after(() => node.close());
  const { address } = opener;
  /** @type {Rank} */
  const rank = {
    ...{ id: '', address, addresses: Array(size).fill(address), data: 'none' },
    ...{ hasMajority: true, isUp: true, dissolved: [], left: [] },
  };
  node.handle(GREET, async (request) => {
    await onGreeting?.((await request.json()).rank);
    return rank;
  });
  node.serve();
  return { opener, rank };
}

describe('meeting', { concurrency: 6, timeout: 120_000 }, () => {
  test('a base that never answers fails the start and the calls that wait', async (t) => {
    const base = [await silent(t)];
    const member = members(t, 'fixed').make({ base, joinTimeout: 1 });
    const failed = {
      name: 'JoinFailedError',
      message: new RegExp(`cannot join ${base}: no member answers`),
    };
    await Promise.all([member.add('a'), member.start()].map((p) => assert.rejects(p, failed)));
  });

  test('one base that answers is enough, however small the timeout', async (t) => {
    const { start } = members(t, 'stateless');
    const a = await start();
    const b = await start({ base: [await silent(t), a.address], joinTimeout: 1 });
    assert.equal(b.view().id, a.view().id);
  });

  test('a member may name itself', async (t) => {
    const a = await members(t, 'stateless').start();
    const { id } = a.view();
    await a.meet([a.address, a.address.replace('127.0.0.1', 'localhost')]);
    assert.equal(a.view().id, id);
  });

  test('a member whose other addresses are silent goes on alone, with a warning', async (t) => {
    const a = await members(t, 'fixed').start({ joinTimeout: 1 });
    const warned = once(a, 'warning');
    await a.meet([a.address, await silent(t)]);
    assert.match((await warned)[0].message, /starts alone: cannot join/);
  });

  test('a meeting has succeeded even if the peer closes as soon as it has joined', async (t) => {
    const { start } = members(t, 'fixed');
    const [a, b] = [await start(), await start()];
    await a.add('kept');
    await Promise.all([a.meet(b.address), once(b, 'open').then(() => b.close())]);
  });

  test('eight members that all meet in one tick form one cluster', async (t) => {
    const { start } = members(t, 'stateless');
    const all = await Promise.all(Array.from({ length: 8 }, () => start()));
    const addresses = all.map(({ address }) => address);
    await Promise.all(all.map((member, i) => member.meet(addresses[(i + 1) % 8])));
    await united(all);
    assert.deepEqual(
      all.map(({ address }) => address),
      addresses,
    );
  });

  test('a side that grows during a greeting is ranked by its new size', async (t) => {
    const { start } = members(t, 'stateless');
    const a = await start();
    const { id } = a.view();
    const next = Promise.withResolvers();
    /** @type {Promise<unknown> | undefined} */
    let grown;
    const { rank } = await rival(t, 2, (theirs) => {
      if (theirs?.addresses.length === 2) next.resolve(undefined);
      return (grown ??= start({ base: [a.address] }));
    });
    await Promise.race([a.meet(rank.address), next.promise, once(a, 'open')]);
    assert.equal(a.view().id, id);
  });

  test('a side that has begun to move reports no rank to another', async (t) => {
    const { start } = members(t, 'stateless');
    const a = await start();
    await united([a, await start({ base: [a.address] })]);
    const { opener, rank } = await rival(t, 3);
    const [announced, greeted] = [Promise.withResolvers(), Promise.withResolvers()];
    const node = /** @type {import('../../index.js').RingNode} */ (a.node);
    t.mock.method(node, 'requestTo', () => (announced.resolve(undefined), greeted.promise));
    await Promise.race([a.meet(rank.address), announced.promise]);
    const greet = () => probe(opener, a.address, t.signal, async () => ({ rank }));
    const answer = until('an answer', () => greet().then(Array.of, () => undefined));
    assert.deepEqual(await answer.finally(() => greeted.resolve(undefined)), [undefined]);
  });

  test('a brief lack of a majority late in a meeting does not end it', async (t) => {
    const a = await members(t, 'stateless').start({ options: { cluster: t.name, timeout: 1000 } });
    const steps = [
      () => {},
      () => delay(1000).then(() => Object.assign(rank, { data: 'fixed', hasMajority: false })),
      () => Object.assign(rank, { id: a.view().id }),
    ];
    /** @type {{ rank: Rank }} */
    const { rank } = await rival(t, 1, () => steps.shift()?.());
    await a.meet(rank.address);
  });

  test('a larger side without data moves to the side with data', async (t) => {
    const { start } = members(t, 'fixed');
    const [a, b] = [await start(), await start()];
    const c = await start({ base: [b.address] });
    await a.add('kept');
    await a.meet(c.address);
    await united([a, b, c]);
    assert.deepEqual(await b.keys(), ['kept']);
  });

  test('two sides with data do not meet, and keep it', async (t) => {
    const { start } = members(t, 'fixed');
    const [a, b] = [await start(), await start()];
    await Promise.all([a.add('a'), b.add('b')]);
    await assert.rejects(a.meet(b.address), { code: 'RING_CONFLICT', message: /both sides/ });
    assert.deepEqual([await a.keys(), await b.keys()], [['a'], ['b']]);
  });

  test('a first write that races with a meeting is never dropped', async (t) => {
    const { start } = members(t, 'fixed');
    for (let turns = 0; turns < 8; turns++) {
      const [a, b] = [await start(), await start()];
      await a.add('a');
      const node = /** @type {import('../../index.js').RingNode} */ (b.node);
      const met = a.meet(b.address).then(
        () => true,
        (error) => assert.equal(error.code, 'RING_CONFLICT'),
      );
      await once(node, 'connect').catch(() => {});
      for (let turn = 0; turn < turns; turn++) await b.keys().catch(() => {});
      await b.add('b');
      assert.deepEqual(await b.keys(), (await met) ? ['a', 'b'] : ['b']);
      await Promise.all([a.close(), b.close()]);
    }
  });

  test('carried data arrives whole, with the writes made during the move', async (t) => {
    const { start } = members(t, 'carried');
    const [a, b] = [await start(), await start()];
    const all = [a, b, await start({ base: [a.address] }), await start({ base: [b.address] })];
    /** @type {string[]} */
    const acknowledged = [];
    let isMet = false;
    const writers = all.map(async (member, i) => {
      for (let n = 0; !isMet && n < 500; n++)
        await member.add(`${i}-${n}`).then(
          () => acknowledged.push(`${i}-${n}`),
          () => {},
        );
    });
    await until('writes on both sides', () =>
      ['0-0', '1-0'].every((k) => acknowledged.includes(k)),
    );
    await a.meet(b.address);
    await united(all);
    isMet = true;
    await Promise.all(writers);
    const kept = new Set(await a.keys());
    assert.deepEqual(
      acknowledged.filter((key) => !kept.has(key)),
      [],
    );
    assert.deepEqual(
      all.flatMap(({ warnings }) => warnings),
      [],
    );
  });

  test('members that close one by one hand their data over', async (t) => {
    const { start } = members(t, 'fixed');
    const a = await start();
    await a.add('kept');
    const [b, c] = [await start({ base: [a.address] }), await start({ base: [a.address] })];
    await united([a, b, c]);
    await a.close();
    await b.close();
    assert.deepEqual(await c.keys(), ['kept']);
  });

  test('a member that leaves, or is asked to, stays out until it meets again', async (t) => {
    const { start } = members(t, 'carried');
    const a = await start();
    await a.add('kept');
    const [b, c] = [await start({ base: [a.address] }), await start({ base: [a.address] })];
    await united([a, b, c]);
    await a.leave();
    const id = await c.use((node) => node.whoami());
    await Promise.all([once(c, 'left'), b.use((node) => node.tellToLeave(id))]);
    assert.deepEqual([await a.keys(), await b.keys(), await c.keys()], [[], ['kept'], []]);
    await b.leave();
    assert.deepEqual(await b.keys(), ['kept'], 'the last member keeps the data');
    await a.meet([b.address, c.address]);
    await united([a, b, c]);
  });

  test('a client follows its members into another cluster', async (t) => {
    const { start } = members(t, 'fixed');
    const [a, b] = [await start(), await start()];
    const client = await start({ client: true, base: [b.address] });
    await a.add('kept');
    await a.meet(b.address);
    await until('the client has moved', () => client.view().id === a.view().id);
    assert.deepEqual(await client.keys(), ['kept']);
  });

  test('members on one directory restart with their names, ports and data', async (t) => {
    const { make, start } = members(t, 'fixed', { directory: path.join(root, 'restart') });
    const a = await start();
    const b = await start({ base: [a.address] });
    await b.add('kept');
    await united([a, b]);
    const closed = Promise.all([a.close(), b.close()]);
    const again = [make(), make()];
    await Promise.all([closed, ...again.map((member) => member.start())]);
    await again[0].meet(again[1].address);
    assert.deepEqual(await again[0].keys(), ['kept']);
    const files = (/** @type {string} */ seat) => fs.readdirSync(path.join(root, 'restart', seat));
    assert.deepEqual(files('.'), ['0', '1']);
    assert.deepEqual(files('1'), ['.gitignore', 'data-1', 'member.json']);
  });

  test('a member on disk whose last port is taken restarts on another', async (t) => {
    const { start } = members(t, 'fixed', { directory: path.join(root, 'taken') });
    const first = await start();
    await first.add('kept');
    await first.close();
    await silent(t, Number(first.address.split(':')[1]));
    const again = await start();
    assert.notEqual(again.address, first.address);
    assert.deepEqual(await again.keys(), ['kept']);
  });

  test('a damaged record on disk is an error, and the data stays', async (t) => {
    const directory = path.join(root, 'damaged');
    const { start } = members(t, 'fixed', { directory });
    await (await start()).close();
    const file = path.join(directory, '0/member.json');
    fs.writeFileSync(file, '{');
    await assert.rejects(start(), { code: 'RING_IO', message: /member\.json is damaged/ });
    fs.rmSync(file);
    await assert.rejects(start(), { code: 'RING_IO', message: /member\.json is missing/ });
    assert.deepEqual(fs.readdirSync(path.dirname(file)), ['.gitignore', 'data-0']);
  });

  test('all members move to disk at once with their data', async (t) => {
    const { start } = members(t, 'carried');
    const a = await start();
    const all = [a, await start({ base: [a.address] }), await start({ base: [a.address] })];
    await a.add('kept');
    await united(all);
    await Promise.all(all.map((member) => member.reopen({ directory: path.join(root, 'late') })));
    await united(all);
    assert.deepEqual(await a.keys(), ['kept']);
  });

  test('a member that waits for its disk between two nodes does not look gone', async (t) => {
    const a = await members(t, 'carried').start();
    const directory = path.join(root, 'slow');
    const closed = once(/** @type {import('../../index.js').RingNode} */ (a.node), 'close');
    const probed = closed.then(() => probe(new Opener({}), a.address, t.signal));
    markClosing(directory, probed);
    await a.reopen({ directory });
    await assert.rejects(probed, { code: 'RING_TIMEOUT', isClosed: false });
  });

  test('data on disk survives a close in the middle of its move', async (t) => {
    const { make, start } = members(t, 'carried');
    const directory = path.join(root, 'interrupted');
    const a = await start();
    const all = [a, await start({ base: [a.address] })];
    const restore = async () => {
      void b.close();
      throw new Error('interrupted');
    };
    const b = make({ directory, carry: { save: async () => ['b'], restore } });
    await b.start();
    await Promise.all([a.add('a'), b.add('b'), united(all)]);
    await assert.rejects(b.meet(a.address), { code: 'RING_CLOSED' });
    await b.close();
    const again = await start({ directory });
    assert.equal(again.view().id, a.view().id);
    await until('both keys', async () => String(await a.keys()) === 'a,b');
  });

  test('data that arrives while its destination moves is carried along', async (t) => {
    const { start } = members(t, 'carried');
    const x = await start();
    const all = [x, ...(await Promise.all([1, 2, 3].map(() => start({ base: [x.address] }))))];
    const y = await start();
    all.push(y, await start({ base: [y.address] }));
    await Promise.all([united(all.slice(0, 4)), united(all.slice(4))]);
    const arrived = new EventEmitter();
    let isFirst = true;
    /** @type {typeof CARRY.restore} */
    const restore = async (node, keys) => {
      if (!isFirst) return CARRY.restore(node, keys);
      isFirst = false;
      arrived.emit('restoring');
      await once(y, 'open');
      throw new Error('the cluster has moved');
    };
    const z = await start({ carry: { ...CARRY, restore } });
    await Promise.all([x.add('x'), y.add('y'), z.add('z')]);
    await Promise.all([
      z.meet(y.address),
      once(arrived, 'restoring').then(() => y.meet(x.address)),
    ]);
    await united([...all, z]);
    await until('all keys', async () => String(await x.keys()) === 'x,y,z');
  });

  test('a member on disk closes right after its start', async (t) => {
    const member = members(t, 'fixed').make({ directory: path.join(root, 'brief') });
    const started = assert.rejects(member.start(), { code: 'RING_CLOSED' });
    await null;
    await Promise.all([member.close(), started]);
  });

  test('only the same secret and cluster name meet', async (t) => {
    const { start } = members(t, 'stateless', {
      cookie: 'one',
      host: '127.0.0.1',
      joinTimeout: 5000,
    });
    const base = [(await start()).address];
    await start({ base });
    const failed = (/** @type {RegExp} */ message) => ({ name: 'JoinFailedError', message });
    await Promise.all([
      assert.rejects(start({ base, cookie: 'two' }), failed(/secret/)),
      assert.rejects(start({ base, options: { cluster: 'other' } }), failed(/name/)),
    ]);
  });

  test('members with keys meet', async (t) => {
    const keys = path.join(root, 'keys');
    const names = ['--member', 'a', '--member', 'b'];
    execFileSync(findBuilt('ring', 'ring-cli'), ['keys', 'new', keys, ...names]);
    const { start } = members(t, 'stateless', { host: '127.0.0.1', options: {} });
    const ring = (/** @type {string} */ name) => ({ name, keys: `${keys}/members/${name}` });
    const a = await start({ ring: ring('a') });
    await united([a, await start({ ring: ring('b'), base: [a.address] })]);
  });

  test('a host beyond loopback needs protection', async (t) => {
    const message = /RING_SECRET.*ring\.keys.*RING_INSECURE/;
    await assert.rejects(members(t, 'stateless').start({ host: '0.0.0.0' }), { message });
  });

  test('a close during the start ends it', async (t) => {
    const member = members(t, 'fixed').make({ base: [await silent(t)], joinTimeout: 600_000 });
    const started = assert.rejects(member.start(), { code: 'RING_CLOSED' });
    await until('a port', () => !member.address.endsWith(':0'));
    await Promise.all([member.close(), member.close(), started]);
  });
});

test('both sides reach the same verdict, and it never moves data that must stay', () => {
  const same = { address: '', left: [] };
  const ranks = (/** @type {string} */ id, /** @type {string} */ other) =>
    /** @type {const} */ (['none', 'movable', 'fixed', 'unknown']).flatMap((data) =>
      Array.from({ length: 16 }, (_, bits) => ({
        ...{ ...same, id, data, hasMajority: Boolean(bits & 1), isUp: Boolean(bits & 2) },
        addresses: bits & 4 ? ['1', '2'] : ['1'],
        dissolved: bits & 8 ? [other] : [],
      })),
    );
  const mirror = { 'we move': 'they move', 'they move': 'we move' };
  for (const ours of ranks('a', 'b')) {
    for (const theirs of ranks('b', 'a')) {
      const verdict = compareRanks(ours, theirs);
      assert.equal(compareRanks(theirs, ours), Object(mirror)[verdict] ?? verdict);
      if (verdict !== 'we move') continue;
      assert.ok(theirs.hasMajority && ours.data !== 'fixed');
      assert.ok(ours.data !== 'unknown' || theirs.dissolved.includes('a'));
      assert.ok(ours.data !== 'movable' || theirs.data !== 'unknown');
    }
  }
});

test('a new cluster has the format that members of the previous release can join', async (t) => {
  const node = await new Opener({}).resume(t.signal);
  t.after(() => node.close());
  await node.partition('p').put('k', 'v');
  assert.match(await node.metrics(), /^ring_format 9$/m);

  await node.finalizeUpgrade(11);
  assert.match(await node.metrics(), /^ring_format 11$/m);
});
