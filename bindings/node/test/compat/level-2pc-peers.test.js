// @ts-check
'use strict';
// Peer lists, events, restarts and security of level-2pc.

const assert = require('node:assert/strict');
const { once } = require('node:events');
const fs = require('node:fs');
const net = require('node:net');
const path = require('node:path');
const readline = require('node:readline');
const { describe, test } = require('node:test');
const { setImmediate: nextTurn, setTimeout: delay } = require('node:timers/promises');
const { promisify } = require('node:util');
const { HOST, connect, load, peers } = require('./level-2pc-nodes.js');
const { until } = require('./processes.js');

/** @typedef {import('./level-2pc-nodes.js').Peer} Peer */
/** @typedef {import('../../compat/level-2pc/index.js').Options['transport']} Transport */

/** Each peer writes a key, and each reads them all. @param {Peer[]} all */
async function assertOneCluster(all) {
  await Promise.all(all.map(({ db }, index) => db.put(`from${index}`, '.')));
  const expected = Object.fromEntries(all.map((_, index) => [`from${index}`, '.']));
  for (const peer of all) assert.deepEqual(await peer.contents({ gt: 'from', lt: 'g' }), expected);
}

/** @param {Peer} peer @param {RegExp} message */
const reported = (peer, message) =>
  until(`the error ${message}`, () => peer.errors.find((error) => message.test(error.message)));

/** Retries a write, which may hit its short timeout on a loaded machine. @param {Peer} peer */
const writable = (peer) =>
  until('a write', () =>
    peer.db.put('up', '.').then(
      () => true,
      () => false,
    ),
  );

// Heartbeats pass through the event loop, so too many clusters at once lose their leaders.
describe('level-2pc: peers', { concurrency: 3 }, () => {
  /** @type {{ [name: string]: number[][] }} */
  const LISTS = {
    circular: [[1], [2], [3], [0]],
    uneven: [[1, 2], [0], [0], [2]],
    'repeated entries and the node itself': [
      [0, 1, 1],
      [0, 1, 0],
    ],
    'a first node without peers': [[], [0]],
    'two nodes without peers, and one that lists both': [[], [], [0, 1]],
  };
  for (const [name, lists] of Object.entries(LISTS))
    test(`without host and port: ${name}`, async (t) => {
      const all = await peers(t, lists.length);
      for (const [index, peer] of all.entries()) peer.start(lists[index].map((at) => all[at]));
      await Promise.all(all.map((peer) => peer.ready()));
      await assertOneCluster(all);
    });

  test('two spellings of an address are one peer', async (t) => {
    const [a, b] = await peers(t, 2);
    /** @type {Transport} */
    const transport = (port) => net.connect(port, HOST);
    a.start([], { ...a.address, transport, peers: [{ host: 'b', port: b.address.port }] });
    b.start([], { ...b.address, transport, peers: [{ host: 'a', port: a.address.port }] });
    await assertOneCluster([a, b]);
    assert.deepEqual(a.emitted('connect'), [['b', b.address.port]]);
  });

  test('a peer is reached only at its listed address', async (t) => {
    const [a, b] = await peers(t, 2);
    /** @type {net.Socket[]} */
    const proxied = [];
    let isCut = false;
    /** @type {Transport} */
    const transport = (port, host) => {
      if (host === 'proxy' && isCut) throw new Error('cut');
      const socket = net.connect(port, HOST);
      if (host === 'proxy') proxied.push(socket);
      return socket;
    };
    for (const [peer, { address }] of [
      [a, b],
      [b, a],
    ]) {
      const listed = [{ host: 'proxy', port: address.port }];
      peer.start([], { ...peer.address, transport, peers: listed, ring: { timeout: 1500 } });
    }
    await writable(a);
    isCut = true;
    for (const socket of proxied) socket.destroy();
    await assert.rejects(a.db.put('k', 'v'), { code: /RING_TIMEOUT|RING_OUTCOME_UNKNOWN/ });
  });

  test('a transport carries all traffic, also one without sockets', async (t) => {
    const all = await peers(t, 3);
    /** @type {Transport} */
    const transport = (port, host) => {
      assert.equal(host, 'nowhere.invalid');
      const stream = all[port].replicator.createServer();
      setImmediate(() => stream.emit('connect'));
      return stream;
    };
    const listed = all.map((_, port) => ({ host: 'nowhere.invalid', port }));
    await connect(all, { transport, peers: listed });
    await assertOneCluster(all);
  });

  test('calls wait for a server that starts late, and a read finds an early write', async (t) => {
    const [a, b, c] = await peers(t, 3);
    c.isUp = false;
    const ready = connect([a, b, c], { minConsensus: 1 });
    const written = [a.db.put('k', 'first'), a.db.put('k', 'second')];
    const read = delay(100).then(() => b.db.get('k'));
    await a.next('reconnect');
    assert.deepEqual(a.emitted('ready'), []);
    c.isUp = true;
    assert.equal(await read, 'second');
    await Promise.all([ready, ...written]);
  });

  test('a peer that dials in is added, and gets the existing data', async (t) => {
    const [a, b, c] = await peers(t, 3);
    await connect([a, b]);
    await a.db.put('k', 'v');
    await c.start([a], c.address).ready();
    await until('connect', () => a.emitted('connect').length === 2);
    assert.deepEqual(a.emitted('connect')[1], [HOST, c.address.port]);
    assert.deepEqual(await c.local(), { k: 'v' });
  });

  test('a node that no peer dialled becomes a member when one does', async (t) => {
    const [a, b, c] = await peers(t, 3);
    b.start([a], { minConsensus: 2 });
    await assertOneCluster([a.start([b]), c.start([a])]);
    assert.deepEqual(b.emitted('ready'), []);
    b.db.addPeer(c.address);
    await b.db.put('k', 'v');
    assert.equal((await c.local()).k, 'v');
  });

  test('addPeer brings a node that started alone into the cluster, with its data', async (t) => {
    const [a, b, c] = await peers(t, 3, 'level 6');
    await connect([a, b]);
    await Promise.all([a.db.put('ours', '1'), c.start([], { minConsensus: 0 }).db.put('its', '2')]);
    a.db.addPeer(c.address);
    a.db.addPeer(c.address);
    await until('the merge', async () => (await c.contents()).ours);
    await assertOneCluster([a, b, c]);
    assert.equal(await b.db.get('its'), '2');
    assert.equal(a.emitted('connect').length, 2);
  });

  for (const when of ['on the lone node', 'on a member', 'on a member, for a starting node'])
    test(`calls wait up to 3 s for the merge of addPeer ${when}`, async (t) => {
      const [a, b, c] = await peers(t, 3);
      await Promise.all([connect([a, b]).then(() => a.db.put('a', '.')), c.db.put('c', '.')]);
      c.start([], c.address);
      if (!when.includes('starting')) await c.ready();
      const [own, other] = when.includes('lone') ? [c, a] : [a, c];
      const end = performance.now() + 3000;
      own.db.addPeer(other.address);
      const [before] = await Promise.all([own.contents({ lt: 'k' }), own.db.put('k', 'v')]);
      assert.ok((before.a && before.c) || performance.now() >= end, 'a read overtook the merge');
      await until('the write arrives', async () => (await other.contents()).k === 'v');
    });

  test('two nodes with different values of a key stay apart until one deletes it', async (t) => {
    const [a, b] = await peers(t, 2);
    await Promise.all(
      [a, b].map((peer) => peer.start([], peer.address).db.put('k', peer.location)),
    );
    a.db.addPeer(b.address);
    const error = await until('a conflict', () => a.errors[0] ?? b.errors[0]);
    assert.match(`${error.code} ${error.message}`, /RING_CONFLICT .* another cluster .* "k"/);
    for (const { db, location } of [a, b]) assert.equal(await db.get('k'), location);
    await a.db.del('k');
    await until('the merge', async () => (await a.contents()).k === b.location);
  });

  test('two clusters of several nodes stay apart, and report it', async (t) => {
    const [a, b, c, d] = await peers(t, 4);
    await Promise.all([connect([a, b]), connect([c, d])]);
    a.db.addPeer(c.address);
    await Promise.all([a, c].map((peer) => reported(peer, /both have several nodes/)));
  });

  // Events and minConsensus

  test('a server that is closed and reopened: notready, then ready and the write', async (t) => {
    const [a, b, c] = await connect(await peers(t, 3), { minConsensus: 2 });
    a.events = [];
    c.cut();
    await a.next('notready');
    let isWritten = false;
    const written = a.db.put('k', 'v').then(() => (isWritten = true));
    await a.next('reconnect');
    assert.equal(isWritten, false);
    c.isUp = true;
    await written;
    // A peer has two connections, which close in any order, and either may cause `notready`.
    const first = a.events.find(([name]) => name !== 'notready');
    assert.deepEqual(first, ['disconnect', HOST, c.address.port]);
    assert.deepEqual(a.events.at(-1), ['ready']);
    assert.deepEqual([await c.local(), await b.local()], [{ k: 'v' }, { k: 'v' }]);
    await until('notready after close', () => c.emitted('notready').length > 0);
  });

  test('without minConsensus a lost peer is not waited for, and catches up', async (t) => {
    const [a, b, c] = await connect(await peers(t, 3, 'level 6'));
    await a.db.batch().put('deleted', '.').put('changed', '1').write();
    await c.stop();
    await a.db.batch().del('deleted').put('changed', '2').put('new', '.').write();
    await c.reopen().start([a, b]).ready();
    assert.deepEqual(await c.local(), { changed: '2', new: '.' });
    await a.stop();
    assert.deepEqual([a.emitted('ready'), a.emitted('notready')], [[[]], []]);
  });

  test('minConsensus 0 is ready at once, but a write needs a majority', async (t) => {
    const [a, b] = await peers(t, 2);
    const options = { minConsensus: 0, ring: { timeout: 500 } };
    await a.start([b], options).ready();
    const early = { code: 'RING_TIMEOUT', outcomeUnknown: false, message: /no connection to 127/ };
    await assert.rejects(a.db.put('k', 'early'), early);
    b.start([a], options);
    await writable(a);
    await b.stop();
    await assert.rejects(a.db.put('k', 'alone'), { code: /RING_TIMEOUT|RING_OUTCOME_UNKNOWN/ });
    await assert.rejects(a.db.get('k'), { code: 'RING_TIMEOUT' });
    await assert.rejects(a.contents(), { code: 'RING_TIMEOUT' });
    assert.deepEqual(await a.local(), { up: '.' });
    assert.deepEqual(a.emitted('notready'), []);
  });

  test("a write does not succeed while a connected peer's database is closed", async (t) => {
    const [a, , c] = await connect(await peers(t, 3, 'levelup 1 on disk'));
    await c.call('close');
    let isWritten = false;
    const written = a.call('put', 'k', 'v').then(() => (isWritten = true));
    await until('the commit', async () => (await a.contents()).k);
    assert.equal(isWritten, false);
    await c.call('open');
    await written;
    assert.equal(await c.call('get', 'k'), 'v');
  });

  test('dialling backs off and never ends, and fail follows failAfter + 1 failures', async (t) => {
    const [a] = await peers(t, 1);
    /** @type {number[]} */
    const times = [];
    const transport = () => {
      times.push(performance.now());
      throw new Error('no route');
    };
    const peer = { host: 'listed.invalid', port: 1 };
    a.start([], { peers: [peer], transport, failAfter: 2, initialDelay: 20, maxDelay: 60 });
    await until('30 attempts', () => times.length >= 30);
    const three = ['reconnect', 'reconnect', 'fail', 'reconnect'];
    const expected = [...three, ...three].map((name) => [name, peer.host, peer.port]);
    assert.deepEqual(a.events.slice(0, 8), expected);
    assert.ok(times[6] - times[0] >= 20 + 20 + 40 + 60 + 60 + 60 - 20);
    assert.equal(a.errors[0].message, 'no route');

    a.replicator.close();
    const attempts = times.length;
    await delay(200);
    assert.equal(times.length, attempts);
  });

  test('errors of connections need no listener', async (t) => {
    const [a, b] = await connect(await peers(t, 2));
    for (const { replicator } of [a, b]) replicator.removeAllListeners('error');
    const reconnected = a.next('connect');
    for (const socket of b.sockets) socket.resetAndDestroy();
    const stranger = net.connect(a.address.port, HOST, () => stranger.resetAndDestroy());
    await reconnected;
    await assertOneCluster([a, b]);
  });

  test('close ends all connections and all waiting writes', async (t) => {
    const [a, b] = await connect(await peers(t, 2), { minConsensus: 1 });
    const written = a.db.put('k', 'v');
    a.replicator.close();
    await assert.rejects(written, { code: 'RING_CLOSED', outcomeUnknown: false });
    await b.next('notready');
    await once(a.server.close(), 'close');
    await until('no connection', () => b.sockets.size === 0);
    await once(a.replicator.createServer().resume(), 'end');
  });

  // Databases on disk

  test('existing keys of all nodes are merged, and a replaced value is reported', async (t) => {
    const all = await peers(t, 3, 'level 6');
    const own = (/** @type {number} */ node) =>
      Array.from({ length: 300 }, (_, n) => ({ type: 'put', key: `${node}-${n}`, value: '.' }));
    await Promise.all(all.map(({ db }, node) => db.batch(own(node))));
    await Promise.all([all[0].db.put('both', '0'), all[1].db.put('both', '1')]);
    const ready = connect(all);
    const [first, ...others] = await Promise.all(all.map((peer) => peer.contents()));
    assert.equal(Object.keys(first).length, 901);
    assert.deepEqual(others, [first, first]);
    await reported(all[1 - Number(first.both)], /values replace those of 1 keys .* "both"/);
    await ready;
  });

  test('all nodes restart at new addresses, and lost recent writes are restored', async (t) => {
    const before = await connect(await peers(t, 2, 'level 6'));
    await before[0].db.batch().put('kept', '.').put('deleted', '.').write();
    await before[0].db.del('deleted');
    await Promise.all(before.map((peer) => peer.stop()));
    await before[1].reopen().db.batch().del('kept').put('deleted', '.').write();
    await before[1].stop();

    const after = await peers(t, 2, 'level 6');
    for (const [index, peer] of after.entries()) {
      await peer.stop();
      peer.location = before[index].location;
      peer.reopen();
    }
    await connect(after);
    assert.deepEqual(await after[1].local(), { kept: '.' });
    await Promise.all(after.map((peer) => peer.stop()));
  });

  test('a copy of a database starts as a new member and revives no key', async (t) => {
    const [a, b, c, copy] = await peers(t, 4, 'level 6');
    await connect([a, b, c], { minConsensus: 1 });
    await c.db.put('deleted', '.');
    await Promise.all([c.stop(), copy.stop()]);
    fs.rmSync(copy.location, { recursive: true });
    fs.cpSync(c.location, copy.location, { recursive: true });
    await a.db.del('deleted');
    c.reopen().start([a, b]);
    await assertOneCluster([a, b, c, copy.reopen().start([a], copy.address)]);
    await assert.rejects(copy.db.get('deleted'), { notFound: true });
    assert.equal(fs.readdirSync(path.join(copy.location, 'libring')).length, 3);
  });

  test('a node whose database was deleted gets all data again', async (t) => {
    const [a, b, c] = await connect(await peers(t, 3, 'level 6'));
    await a.db.put('k', 'v');
    await c.stop();
    fs.rmSync(c.location, { recursive: true });
    await c.reopen().start([a, b]).ready();
    assert.deepEqual(await c.local(), { k: 'v' });
  });

  /** @type {{ [how: string]: (location: string) => unknown }} */
  const DELETIONS = {
    removed: (location) => fs.rmSync(location, { recursive: true }),
    destroyed: (location) => promisify(load('level-6').destroy)(location),
  };
  for (const [how, remove] of Object.entries(DELETIONS))
    test(`databases that are ${how} after close bring no data back`, async (t) => {
      const all = await connect(await peers(t, 2, 'level 6'));
      await all[0].db.put('k', 'v');
      for (const peer of all) await peer.stop().then(() => remove(peer.location));
      await all[0].reopen().db.put('new', 'v');
      await connect([all[0], all[1].reopen()]);
      assert.deepEqual(await all[1].contents(), { new: 'v' });
    });

  test('a replicator that is closed before its peers are up can be replaced', async (t) => {
    const [a, b] = await peers(t, 2, 'level 6');
    await a.start([b]).next('reconnect');
    a.replicator.close();
    await assertOneCluster(await connect([a, b]));
    a.replicator.close();
    await assertOneCluster([a.start([b]), b]);
  });

  test('ring.data that another database used does not erase this one', async (t) => {
    const [a, b] = await peers(t, 2, 'level 6');
    const options = { ring: { data: `${a.location}-ring` } };
    await Promise.all([a.start([], options).db.put('a', '.'), b.db.put('b', '.')]);
    a.replicator.close();
    assert.deepEqual(await b.start([], options).contents(), { a: '.', b: '.' });
    assert.equal(fs.existsSync(path.join(b.location, 'libring')), false);
  });

  test('a replicator can be closed in the tick of its start', async (t) => {
    const [a] = await peers(t, 1, 'level 6');
    await a.db.put('k', 'v');
    await a.start([]).stop();
    assert.equal(await a.reopen().start([]).db.get('k'), 'v');
  });

  test('a member in memory revives no key of its database on disk', async (t) => {
    const options = { ring: { memory: true } };
    const [a, b, c] = await connect(await peers(t, 3, 'level 6'), options);
    await a.db.put('deleted', '.');
    await c.stop();
    await a.db.del('deleted');
    assert.deepEqual(await c.reopen().start([a, b], options).contents(), {});
  });

  test('databases in memory that are all closed and reopened start a new cluster', async (t) => {
    const all = await connect(await peers(t, 2));
    await Promise.all(all.map(({ db }) => db.close()));
    await Promise.all(all.map(({ db }) => db.open()));
    await assertOneCluster(all);
  });

  test('a restored old copy joins as a new member', async (t) => {
    const [a, b, c] = await connect(await peers(t, 3, 'level 6'));
    await a.db.put('deleted', '.');
    await c.stop();
    fs.cpSync(c.location, `${c.location}-copy`, { recursive: true });
    await c.reopen().start([a, b]).db.del('deleted');
    await c.stop();
    fs.rmSync(c.location, { recursive: true });
    fs.renameSync(`${c.location}-copy`, c.location);
    await reported(c.reopen().start([a, b]), /older than what a peer has seen/);
    assert.deepEqual(await c.contents(), {});
  });

  test('closing the database completes the writes under way', async (t) => {
    const [a] = await connect(await peers(t, 1, 'level 6'));
    await Promise.all([a.db.put('k', 'v'), a.db.close()]);
    await a.db.open();
    assert.equal(await a.db.get('k'), 'v');
  });

  test('the database starts to close without waiting for the node', async (t) => {
    const [a] = await peers(t, 1, 'level 6');
    const closing = t.mock.method(a.db._db.db, '_close');
    await a.start([]).db.put('k', 'v');
    const stopped = a.stop();
    await nextTurn();
    assert.equal(closing.mock.callCount(), 1);
    await stopped;
    assert.equal(await a.reopen().start([]).db.get('k'), 'v');
  });

  test('a damaged state file is reported, and the database is left alone', async (t) => {
    const [a] = await connect(await peers(t, 1, 'level 6'));
    await a.db.put('k', 'v');
    await a.stop();
    fs.writeFileSync(path.join(a.location, 'libring', 'state.json'), '{');
    await reported(a.reopen().start([]), /state\.json/);
    assert.deepEqual(await a.local(), { k: 'v' });
  });

  // Security

  const ring = { secret: 'correct horse battery' };

  test('a node without the secret gets no data, adds none, and confirms no write', async (t) => {
    const [a, b, stranger] = await peers(t, 3);
    await stranger.db.put('foreign', '.');
    a.start([b], { ring, minConsensus: 2 });
    await b.start([a], { ring }).db.put('k', 'v');
    stranger.start([a, b], { ...stranger.address, ring: { timeout: 1000 } });
    await until('its link', () =>
      a.emitted('connect').some(([, port]) => port === stranger.address.port),
    );
    await assert.rejects(stranger.db.get('k'), { code: 'RING_TIMEOUT' });
    assert.deepEqual(a.emitted('ready'), []);
    assert.deepEqual([await b.contents(), await stranger.local()], [{ k: 'v' }, { foreign: '.' }]);
  });

  test('a cluster without the secret cannot make a lone node move', async (t) => {
    const [a, x, y] = await peers(t, 3);
    await connect([x, y]);
    await a.start([], { ...a.address, ring }).db.put('k', 'v');
    x.db.addPeer(a.address);
    await until('the refusal', () => a.errors.length > 0);
    await a.db.put('later', 'v');
    assert.deepEqual([await a.contents(), await x.contents()], [{ k: 'v', later: 'v' }, {}]);
  });

  test('a forged status cannot confirm a write in the name of a member', async (t) => {
    const [a, b, c] = await peers(t, 3);
    await connect([a, b, c], { ring, minConsensus: 2 });
    await c.stop();
    await until('notready', () => a.emitted('notready').length > 0);
    // At c's address, an impostor repeats a's status under c's name.
    c.server.removeAllListeners('connection').on('connection', (socket) => {
      const name = `${HOST}:${c.address.port}`;
      readline
        .createInterface(socket.on('error', () => {}))
        .on('error', () => {})
        .on('line', (line) => {
          if (!line.startsWith('{"id"')) return;
          socket.write(
            `${JSON.stringify({ ...JSON.parse(line), id: 'x', name, address: name })}\n`,
          );
        });
      socket.on('data', (data) => data.includes(' node\n') && c.server.emit('believed'));
    });
    await once(c.server, 'believed');
    const written = a.db.put('k', 'v');
    await assert.rejects(a.db.get('k'), { notFound: true });
    a.replicator.close();
    await assert.rejects(written, { code: 'RING_CLOSED', outcomeUnknown: false });
    assert.equal(a.emitted('ready').length, 1);
  });

  test('invalid status lines end the connection and reach no method', async (t) => {
    const [a] = await connect(await peers(t, 1));
    const link = 'libring/level-2pc 1 link\n';
    const lines = ['["close",[],1]\n', `${link}null\n`, `${link}{"id":7}\n`, 'x'.repeat(70_000)];
    for (const line of lines) {
      const stream = a.replicator.createServer();
      stream.write(line);
      await once(stream.resume(), 'end');
    }
    await assertOneCluster([a]);
  });
});
