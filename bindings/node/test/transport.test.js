// @ts-check
'use strict';
// Clusters that run over a transport provided by the application.

const assert = require('node:assert/strict');
const { execFileSync } = require('node:child_process');
const { randomBytes } = require('node:crypto');
const { EventEmitter, on, once } = require('node:events');
const net = require('node:net');
const path = require('node:path');
const { describe, test } = require('node:test');
const { Transport, open } = require('../index.js');
const { findBuilt, makeFolder, runAlone, warnings } = require('./nodes.js');
const { Wires, openFor, pair } = require('./wires.js');

/** @typedef {import('node:test').TestContext} TestContext */
/** @typedef {import('node:stream').Duplex} Duplex */
/** @typedef {import('../index.js').RingNode} RingNode */

// Without a transport, these addresses could not be bound or resolved.
const ADDRESSES = ['localhost:3000', '0.0.0.0:0', 'the third one'];
const PATIENT = { timeout: 60_000 };

/** @param {Duplex} stream */
const closed = (stream) =>
  new Promise((resolve) => (stream.closed ? resolve(undefined) : stream.on('close', resolve)));

/** Writes through the first node and reads through the others. @param {RingNode[]} nodes */
async function replicates([writer, ...readers], bytes = 16) {
  const value = randomBytes(bytes);
  await writer.partition('p').put('k', value, PATIENT);
  for (const reader of readers)
    assert.ok((await reader.partition('p').get('k', PATIENT))?.value.equals(value));
}

/** Echoes a request of 6 MiB. @param {RingNode} member @param {RingNode} caller */
async function echoesMuch(member, caller) {
  const body = randomBytes(6 << 20);
  member.handle('echo', (request) => request.body);
  assert.ok((await caller.requestTo(member.whoami(), 'echo', body, PATIENT)).body.equals(body));
}

/**
 * Starts to open a client that never connects. Returns a function that aborts the open.
 * @param {import('../index.js').Connect} connect
 */
function dialling(connect, options = {}) {
  const controller = new AbortController();
  const { signal } = controller;
  const transport = new Transport(connect);
  const opening = open({ client: true, join: 'a', transport, signal, ...PATIENT, ...options });
  const ended = assert.rejects(opening, { name: 'AbortError' });
  return () => (controller.abort(), ended);
}

describe('a transport', { concurrency: true, timeout: 120_000 }, () => {
  test('carries the bootstrap of three members, a client, and large values', async (t) => {
    const wires = new Wires();
    const options = { expect: 3, join: ADDRESSES };
    const members = await Promise.all(ADDRESSES.map((at) => wires.member(t, at, options)));
    const client = await wires.client(t, ADDRESSES[2]);
    const addresses = members[0].members().map(({ address }) => address);
    assert.deepEqual(addresses.sort(), [...ADDRESSES].sort());
    await replicates([client, ...members], 3 << 20);
    await echoesMuch(members[0], members[1]);
  });

  test('works over `net` sockets', async (t) => {
    const servers = ADDRESSES.map(() => net.createServer().listen(0, '127.0.0.1'));
    t.after(() => servers.forEach((server) => server.close()));
    await Promise.all(servers.map((server) => once(server, 'listening')));
    const connect = (/** @type {string} */ address) => {
      const server = servers[ADDRESSES.indexOf(address)];
      return net.connect(/** @type {net.AddressInfo} */ (server.address()).port, '127.0.0.1');
    };
    const opening = ADDRESSES.map((listen, at) => {
      const transport = new Transport(connect);
      servers[at].on('connection', (socket) => transport.accept(socket));
      const options = { memory: true, shards: 1, expect: 3, join: ADDRESSES };
      return openFor(t, { ...options, name: listen, listen, transport });
    });
    const members = await Promise.all(opening);
    const transport = new Transport(async (address) => connect(address));
    const client = await openFor(t, { client: true, join: ADDRESSES, transport });
    await replicates([client, ...members]);
    await echoesMuch(members[2], client);
  });

  for (const name of ['readable-stream-1', 'readable-stream-2']) {
    test(`carries streams of ${name}, and ends them`, async (t) => {
      const wires = new Wires(require(name).Duplex);
      const member = await wires.member(t, 'a');
      const client = await wires.client(t, 'a');
      await echoesMuch(member, client);
      const ends = wires.made.flat().map((stream) => once(stream, 'finish'));
      await client.close();
      await Promise.all(ends);
    });
  }

  test('reconnects after a network split', async (t) => {
    const wires = new Wires();
    const options = { expect: 3, join: ADDRESSES };
    const members = await Promise.all(ADDRESSES.map((at) => wires.member(t, at, options)));
    await replicates(members);
    wires.isCut = true;
    const streams = wires.made.splice(0).flat();
    for (const stream of streams) stream.destroy(new Error('cut'));
    await Promise.all(streams.map(closed));
    const read = members[0].partition('p').get('k', { timeout: 300 });
    await assert.rejects(read, { code: 'RING_TIMEOUT' });
    wires.isCut = false;
    await replicates(members);
  });

  /** @type {{ [how: string]: (stream: Duplex) => void }} */
  const ENDS = {
    error: (stream) => stream.emit('error', new Error('broken')),
    destroy: (stream) => stream.destroy(),
    end: (stream) => stream.push(null),
  };
  for (const [how, end] of Object.entries(ENDS)) {
    test(`closes both ends of a connection after \`${how}\` at either end`, async (t) => {
      const wires = new Wires();
      const member = await wires.member(t, 'a');
      const client = await wires.client(t, 'a');
      for (const side of [0, 1]) {
        await client.status(member.whoami(), PATIENT);
        const connections = wires.made.splice(0);
        assert.notEqual(connections.length, 0);
        for (const ends of connections) {
          ends[1 - side]._write = (_chunk, _encoding, done) => done(); // no push after the end
          end(ends[side]);
        }
        await Promise.all(connections.flat().map(closed));
      }
      await replicates([client, member]);
    });
  }

  test('is encrypted with keys, and refuses other nodes', async (t) => {
    const keys = path.join(makeFolder(t), 'keys');
    const names = ['--cluster', 'ring', '--member', 'a', '--client', 'app'];
    execFileSync(findBuilt('ring', 'ring-cli'), ['keys', 'new', keys, ...names]);
    await isSecured(t, { keys: `${keys}/members/a` }, { keys: `${keys}/clients/app` });
  });

  test('is encrypted with a secret, and refuses other nodes', (t) =>
    isSecured(t, { secret: 'correct horse battery' }, { secret: 'correct horse battery' }));

  test('serves one node at a time, and the next after a close', async (t) => {
    const wires = new Wires();
    for (let round = 0; round < 2; round++) {
      const [member, client] = [await wires.member(t, 'a'), await wires.client(t, 'a')];
      await assert.rejects(wires.member(t, 'a'), { code: 'RING_INVALID', message: /another node/ });
      await replicates([client, member]);
      await member.close();
      assert.ok(wires.made.splice(0).every(([, accepted]) => accepted.destroyed));
      await client.close();
    }
  });

  test('serves the next node after an aborted open, and after a failed one', async (t) => {
    const wires = new Wires();
    const controller = new AbortController();
    const opening = wires.member(t, 'a', { expect: 2, join: 'b', signal: controller.signal });
    const [, early] = pair();
    assert.equal(wires.at('a').accept(early), true);
    controller.abort();
    await assert.rejects(opening, { name: 'AbortError' });
    assert.ok(early.destroyed);
    await assert.rejects(wires.member(t, 'a', { replication: 100 }), { code: 'RING_INVALID' });
    await replicates([await wires.member(t, 'a'), await wires.client(t, 'a')]);
  });

  test('destroys a connection that no node can take', async (t) => {
    const wires = new Wires();
    await wires.member(t, 'a');
    await wires.client(t, 'a');
    for (const address of ['no node', 'client']) {
      const [, stream] = pair();
      assert.equal(wires.at(address).accept(stream), false);
      assert.ok(stream.destroyed);
      stream.emit('error', new Error('ignored'));
    }
    assert.equal(wires.at('a').accept(pair()[0].destroy()), false);
  });

  test('logs why attempts fail, and tries again', async (t) => {
    const missing = path.join(makeFolder(t), 'missing');
    /** @type {[connect: () => any, reason: string][]} */
    const cases = [
      [() => assert.fail('thrown'), 'thrown'],
      [() => Promise.reject('rejected'), 'rejected'],
      [() => Promise.reject(Object.create(null)), 'the transport failed'],
      [() => 7, 'expected a duplex stream'],
      [() => pair()[0].destroy(new Error('early')), 'already ended'],
      [async () => net.connect(missing), 'ENOENT'],
    ];
    const failing = cases.map(async ([connect, reason]) => {
      const lines = new EventEmitter();
      const log = (/** @type {string} */ _, /** @type {string} */ line) => lines.emit('line', line);
      const abort = dialling(connect, { log, logLevel: 'debug' });
      let count = 0;
      for await (const [line] of on(lines, 'line'))
        if (line.includes(reason) && ++count === 2) break;
      await abort();
    });
    await Promise.all(failing);
  });

  test('aborts an attempt at its timeout and at the end, and destroys a late stream', async () => {
    const attempts = new EventEmitter();
    const abort = dialling(
      (_, { signal }) => new Promise((resolve) => attempts.emit('attempt', signal, resolve)),
    );
    const [first, answer] = await once(attempts, 'attempt');
    const next = once(attempts, 'attempt');
    await once(first, 'abort');
    const [late] = pair();
    answer(late);
    await closed(late);
    const [second] = await next;
    await abort();
    assert.ok(second.aborted);
  });

  test('stops writing to a stream that is full', async (t) => {
    const wires = new Wires();
    const [member, client] = [await wires.member(t, 'a'), await wires.client(t, 'a')];
    await client.status(member.whoami(), PATIENT);
    let most = 0;
    for (const [stream] of wires.made) {
      const write = stream._write;
      stream._write = (...args) => {
        most = Math.max(most, stream.writableLength);
        setTimeout(() => write(...args), 2); // a slow link
      };
    }
    await echoesMuch(member, client);
    assert.ok(most > 0 && most <= 256 << 10, `${most} bytes were buffered`);
  });

  test('destroys a stream that the node has dropped, even if its peer never ends', async (t) => {
    const wires = new Wires();
    await wires.member(t, 'a');
    const [peer, stream] = pair();
    assert.equal(wires.at('a').accept(stream), true);
    peer.write('no message of any node\r\n');
    await closed(stream);
  });

  test('refuses wrong arguments', async () => {
    const invalid = { name: 'TypeError', code: 'RING_INVALID' };
    /** @type {any} */
    const wrong = {};
    assert.throws(() => new Transport(wrong), invalid);
    assert.throws(() => new Wires().at('a').accept(wrong), invalid);
    await assert.rejects(open({ memory: true, transport: wrong }), invalid);
  });

  test('leaves no descriptor behind when its Worker is terminated', async () => {
    assert.equal(await runAlone(TERMINATED), '0\n');
  });

  test('does not keep the process alive, and leaves no descriptor behind', async () => {
    assert.equal(await runAlone(ALONE), '0\n');
  });
});

test('a stream that throws or yields text loses its connection, with a warning', async (t) => {
  const warned = warnings(t);
  const wires = new Wires();
  const [member, client] = [await wires.member(t, 'a'), await wires.client(t, 'a')];
  /** @type {[spoil: (stream: Duplex) => void, warning: RegExp][]} */
  const cases = [
    [(stream) => (stream.write = () => assert.fail('no writes')), /no writes/],
    [(stream) => stream.setEncoding('latin1'), /must yield bytes/],
  ];
  for (const [spoil, warning] of cases) {
    await client.status(member.whoami(), PATIENT);
    const streams = wires.made.splice(0).map(([stream]) => stream);
    streams.forEach(spoil);
    await Promise.all([replicates([client]), ...streams.map(closed)]);
    assert.match(warned().join(), warning);
  }
});

test('a stream that accepts no data for 30 s is destroyed', async (t) => {
  const wires = new Wires();
  const [member, client] = [await wires.member(t, 'a'), await wires.client(t, 'a')];
  await client.status(member.whoami(), PATIENT);
  t.mock.timers.enable({ apis: ['setTimeout'] });
  /** @type {Promise<Duplex>} */
  const full = new Promise((resolve) => {
    for (const [stream] of wires.made) stream.write = () => (resolve(stream), false);
  });
  const writing = replicates([client]);
  const stream = await full;
  t.mock.timers.tick(29_999);
  assert.ok(!stream.destroyed);
  t.mock.timers.tick(1);
  assert.ok(stream.destroyed);
  t.mock.timers.reset();
  await writing;
});

/**
 * @param {TestContext} t
 * @param {import('../index.js').OpenOptions} ofMember
 * @param {import('../index.js').OpenOptions} ofClient
 */
async function isSecured(t, ofMember, ofClient) {
  const wires = new Wires();
  const member = await wires.member(t, 'a', ofMember);
  const client = await wires.client(t, 'a', ofClient);
  await client.status(member.whoami(), PATIENT);
  /** @type {Buffer[]} */
  const seen = [];
  for (const stream of wires.made.flat()) stream.on('data', (chunk) => seen.push(chunk));
  await client.partition('p').put('k', 'in plain sight', PATIENT);
  assert.ok(seen.length > 0 && !Buffer.concat(seen).includes('in plain sight'));
  await assert.rejects(wires.client(t, 'a', { transport: wires.at('stranger'), timeout: 500 }));
}

/**
 * Prints the number of descriptors leaked in three rounds, then exits while nodes are connected.
 */
const ALONE = `
  const fs = require('node:fs');
  const net = require('node:net');
  const { once } = require('node:events');
  const { pair } = require(${JSON.stringify(require.resolve('./wires.js'))});
  const transport = new libring.Transport(() => { throw new Error('down'); });
  const server = net.createServer((socket) => transport.accept(socket)).listen(0, '127.0.0.1');
  await once(server, 'listening');
  server.unref();
  const dialler = new libring.Transport(() => net.connect(server.address().port, '127.0.0.1'));
  const options = { memory: true, shards: 1, listen: 'a', transport };
  const both = async () =>
    [await open(options), await open({ client: true, join: 'a', transport: dialler })];
  const round = async () => {
    const controller = new AbortController();
    const opening = open({ ...options, expect: 2, join: 'b', signal: controller.signal });
    transport.accept(pair()[0]);
    controller.abort();
    await opening.catch(() => {});
    const [member, client] = await both();
    dialler.accept(pair()[0]);
    for (let i = 0; i < 200; i++) transport.accept(pair()[0]);
    await client.close();
    await member.close();
  };
  const count = () => fs.readdirSync('/dev/fd').length;
  await round();
  const before = count();
  for (let i = 0; i < 3; i++) await round();
  console.log(count() - before);
  globalThis.kept = await both();
`;

const IN_WORKER = `
  const { Wires } = require(${JSON.stringify(require.resolve('./wires.js'))});
  const [wires, t] = [new Wires(), { after() {} }];
  wires.member(t, 'a').then(() => wires.client(t, 'a')).then((client) => {
    client.ref();
    require('node:worker_threads').parentPort.postMessage('connected');
  });
`;

/** Prints the number of descriptors leaked by a Worker that has connected nodes. */
const TERMINATED = `
  const { Worker } = require('node:worker_threads');
  const round = async () => {
    const worker = new Worker(${JSON.stringify(IN_WORKER)}, { eval: true });
    await require('node:events').once(worker, 'message');
    await worker.terminate();
    return require('node:fs').readdirSync('/dev/fd').length;
  };
  const before = await round();
  console.log((await round()) - before);
`;
