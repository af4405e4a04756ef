// @ts-check
'use strict';
// The Socket.IO adapter: messages between servers, outages, and options.

const assert = require('node:assert/strict');
const { spawn } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { test } = require('node:test');
const { setImmediate: nextTurn } = require('node:timers/promises');
const { Server } = require('socket.io');
const { createAdapter } = require('../../adapters/socket.io.js');
const { runAlone, warnings } = require('../nodes.js');
const { RECOVERY, defer, faulty, join, openNode, serve, settle } = require('./socket-servers.js');

const MODES = Object.entries({ 'without recovery': {}, 'with recovery': RECOVERY });

for (const [mode, options] of MODES) {
  test(`rooms, namespaces and requests span servers, ${mode}`, async (t) => {
    const node = await openNode(t);
    const [a, b] = [await serve(t, node, options), await serve(t, Promise.resolve(node), options)];
    const [near, far, other] = [await join(t, a), await join(t, b), await join(t, b, '/other')];
    await settle(b, a);

    a.in(far.peer.id).socketsJoin('room');
    a.to('room').emit('message', 'room');
    a.except('room').emit('message', 'outside');
    a.socketsLeave('room');
    a.to('room').emit('message', 'empty');
    a.of('/other').emit('message', 'other');
    a.emit('message', 'all');
    assert.deepEqual(await near.until('all'), ['outside', 'all']);
    assert.deepEqual(await far.until('all'), ['room', 'all']);
    assert.deepEqual(await other.until('other'), ['other']);

    near.socket.on('ping', (ack) => ack('near'));
    far.socket.on('ping', (ack) => ack(Buffer.from('far')));
    const acks = await a.timeout(60_000).emitWithAck('ping');
    assert.deepEqual(acks.sort(), [Buffer.from('far'), 'near']);
    far.peer.data = { user: 'ada' };
    const sockets = await a.fetchSockets();
    assert.deepEqual([sockets[0].data, sockets[1].data], [{}, { user: 'ada' }]);
    b.on('double', (number, ack) => ack(2 * number));
    assert.deepEqual(await a.serverSideEmitWithAck('double', 21), [42]);

    const ended = Promise.all([near.next('disconnect'), far.next('disconnect')]);
    a.local.emit('message', 'local');
    a.emit('message', 'bye');
    a.disconnectSockets();
    await ended;
    assert.deepEqual([near.values.slice(2), far.values.slice(2)], [['local', 'bye'], ['bye']]);
  });

  test(`a takeover loses and repeats no message, ${mode}`, async (t) => {
    const data = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));
    defer(t, () => fs.rmSync(data, { recursive: true }));
    const shared = { data, shared: true, shards: 1 };
    const program = `require(${JSON.stringify(require.resolve('../../index.js'))})
      .open(${JSON.stringify(shared)}).then((node) => console.log(node.ref().isHost))`;
    const host = spawn(process.execPath, ['-e', program], { stdio: ['ignore', 'pipe', 'inherit'] });
    defer(t, () => host.kill('SIGKILL'));
    await once(host.stdout, 'data');
    const a = await serve(t, await openNode(t, shared), options);
    const b = await serve(t, shared, options);
    const [near, far] = [await join(t, a), await join(t, b)];
    await settle(b, a);

    // Each message that reaches the other server causes the next, so ten are always in flight.
    const numbers = Array.from({ length: 200 }, (_, number) => number);
    far.socket.on('message', (number) => {
      if (number + 10 < numbers.length) a.emit('message', number + 10);
      if (number === 105) host.kill('SIGKILL');
    });
    for (const number of numbers.slice(0, 10)) a.emit('message', number);
    await far.until(199);
    b.emit('message', 'end');
    assert.deepEqual(await far.until('end'), [...numbers, 'end']);
    assert.deepEqual(await near.until('end'), [...numbers, 'end']);
  });

  test(`a full outbox drops messages, and other servers' clients reconnect, ${mode}`, async (t) => {
    const warned = warnings(t);
    const node = await openNode(t);
    const faults = faulty(node);
    const [a, b] = [await serve(t, faults.node, options), await serve(t, node, options)];
    const [near, far] = [await join(t, a), await join(t, b)];
    a.emit('message', 'first');
    await far.until('first');

    // A failed commit begins an outage, which lasts because the next commit waits.
    faults.errors.push(new Error('no majority'));
    a.to('empty').emit('message');
    while (!warned().some((text) => /cannot send/.test(text))) await nextTurn();
    faults.commits.close();
    // These records fill the outbox. They are too large for the topic, which keeps the test quick.
    const part = Buffer.alloc(Math.floor(((64 << 20) - 8192) / 6));
    for (let count = 0; count < 6; count++) a.to('empty').emit('message', part);
    const long = 'x'.repeat(8192);
    a.emit('message', long);
    a.emit('message', long);
    await near.until(long);
    assert.match(warned().join('\n'), /^[^\n]*dropping messages for other servers[^\n]*$/);

    // A connection with unsent data closes later, when its server has passed the gap.
    const close = far.peer.conn.close.bind(far.peer.conn);
    t.mock.method(far.peer.conn, 'close', () => setImmediate(close));
    faults.commits.open();
    assert.equal(await far.next('disconnect'), 'transport close');
    assert.equal((await far.connect(b)).recovered, false);
    a.emit('message', 'last');
    assert.deepEqual(await far.until('last'), ['first', 'last']);
    assert.deepEqual(await near.until('last'), ['first', long, long, 'last']);
  });

  test(`a huge message reaches only the server's own clients, ${mode}`, async (t) => {
    const warned = warnings(t);
    const node = await openNode(t);
    const [a, b] = [await serve(t, node, options), await serve(t, node, options)];
    const [near, far] = [await join(t, a), await join(t, b)];
    a.emit('message', Buffer.alloc(13 << 20));
    a.emit('message', 'after');
    assert.deepEqual(await far.until('after'), ['after']);
    assert.equal((await near.until('after'))[0].length, 13 << 20);
    assert.match(warned().join('\n'), /^[^\n]*other servers miss a message[^\n]*$/);
  });

  test(`a server that falls behind the retention continues, ${mode}`, async (t) => {
    const warned = warnings(t);
    const node = await openNode(t);
    const faults = faulty(node);
    const [a, b] = [await serve(t, node, options), await serve(t, faults.node, options)];
    const [near, far] = [await join(t, a), await join(t, b)];
    a.emit('message', 'first');
    await far.until('first');

    faults.tail.close();
    const witness = await serve(t, node);
    for (const value of ['lost', 'lost', 'lost']) a.to('empty').emit('message', value);
    await settle(a, witness);
    await node.topic('socket.io').gc({ count: 1 });
    faults.tail.open();
    await far.next('disconnect');
    assert.match(warned().join(), /messages were missed/);

    assert.equal((await far.connect(b)).recovered, false);
    a.emit('message', 'last');
    assert.deepEqual(await far.until('last'), ['first', 'last']);
    assert.equal(near.socket.connected, true);
  });
}

test('a payload reaches other servers as it reaches a local client', async (t) => {
  const node = await openNode(t);
  const [a, b] = [await serve(t, node), await serve(t, node)];
  const [near, far] = [await join(t, a), await join(t, b)];
  a.emit('message', {
    date: new Date(0),
    user: { password: 'secret', toJSON: () => ({ name: 'ada' }) },
    files: [Buffer.from('a'), { view: new Uint8Array([1, 2, 3]).subarray(1) }, Buffer.alloc(0)],
    buffer: new Uint8Array([7]).buffer,
    absent: undefined,
    method() {},
  });
  assert.throws(() => a.emit('message', 1n), TypeError);
  a.emit('message', 'end');
  assert.deepEqual(await far.until('end'), await near.until('end'));
  assert.deepEqual(far.values[0].user, { name: 'ada' });
});

test("without recovery, a server's own clients do not wait for the node", async (t) => {
  const node = await openNode(t);
  let resolve = (/** @type {typeof node} */ _node) => {};
  const opening = new Promise((resolveOpening) => (resolve = resolveOpening));
  const [a, b] = [await serve(t, opening), await serve(t, node)];
  const [near, far] = [await join(t, a), await join(t, b)];
  let sent = 0;
  near.peer.onAnyOutgoing(() => sent++);
  a.emit('message', 'from a');
  assert.equal(sent, 1);

  // What either server sends while the node opens is not lost.
  b.emit('message', 'from b');
  await settle(b, await serve(t, node));
  const now = performance.now.bind(performance);
  t.mock.method(performance, 'now', () => now() + 60_000); // the open has taken a minute
  resolve(node);
  assert.deepEqual(await near.until('from b'), ['from a', 'from b']);
  assert.deepEqual(await far.until('from a'), ['from b', 'from a']);
});

test('a server receives nothing from before its creation', async (t) => {
  const node = await openNode(t);
  const a = await serve(t, node);
  a.disconnectSockets();
  await settle(a, await serve(t, node));

  // The replies to the new server's commits arrive after its client has connected.
  const faults = faulty(node);
  faults.replies.close();
  const client = await join(t, await serve(t, faults.node));
  a.emit('message', 'new');
  faults.replies.open();
  assert.deepEqual(await Promise.race([client.until('new'), client.next('disconnect')]), ['new']);
});

test('a failed commit is repeated, unless its outcome is unknown', async (t) => {
  warnings(t);
  const node = await openNode(t);
  const [known, unknown] = [faulty(node), faulty(node)];
  const a = await serve(t, known.node);
  const b = await serve(t, unknown.node, {}, { streamName: 'other' });
  const c = await serve(t, node);
  const d = await serve(t, node, {}, { streamName: 'other' });
  const [served, dropped] = [await join(t, c), await join(t, d)];
  await Promise.all([settle(d, b), settle(c, a)]);
  await Promise.all([settle(a, c), settle(b, d)]);

  known.errors.push(new Error('timed out'));
  unknown.errors.push(Object.assign(new Error('no response'), { outcomeUnknown: true }));
  for (const io of [a, b]) io.emit('message', 1);
  await Promise.all([served.until(1), dropped.next('disconnect')]);
  assert.deepEqual([served.values, dropped.values], [[1], []]);
});

test('a request fails throughout an outage, and omits a server that is down', async (t) => {
  const node = await openNode(t);
  const [own, other] = [faulty(node), faulty(node)];
  const timers = { heartbeatInterval: 100, heartbeatTimeout: 300 };
  const [a, b] = [await serve(t, own.node, {}, timers), await serve(t, other.node, {}, timers)];
  await join(t, b);
  await settle(b, a);

  // The request outlasts `heartbeatTimeout`, and the check for silent servers after it.
  own.tail.close();
  await assert.rejects(a.timeout(2000).fetchSockets(), /timeout reached/);
  assert.equal(await a.sockets.adapter.serverCount(), 2);
  own.tail.open();
  await settle(b, a);

  other.commits.close();
  assert.deepEqual(await a.timeout(60_000).fetchSockets(), []);
  other.commits.open();
});

test('a bad record, message or listener causes a warning, and delivery continues', async (t) => {
  const warned = warnings(t);
  const node = await openNode(t, { memory: true, shards: 1, limits: { valueBytes: 65_536 } });
  const [a, b] = [await serve(t, node), await serve(t, node)];
  const far = await join(t, b);
  b.on('fail', () => assert.fail('in a listener'));
  await node.topic('socket.io').commit('foreign');
  a.emit('message', 'before');
  a.emit('message', 'x'.repeat(100_000));
  a.serverSideEmit('fail');
  a.serverSideEmit('big', 1n);
  a.emit('message', 'after');
  assert.deepEqual(await far.until('after'), ['before', 'after']);
  const texts = warned().join('\n');
  for (const text of ['foreign record', 'miss a message', 'in a listener', 'cannot encode'])
    assert.ok(texts.includes(text), text);
});

test('the retention is set, also after the topic was deleted', async (t) => {
  warnings(t);
  const node = await openNode(t);
  const io = await serve(t, node, RECOVERY, { streamName: 'chat', maxLen: 50 });
  const client = await join(t, io);
  await settle(await serve(t, node, {}, { streamName: 'chat', maxLen: 50 }), io);
  const expected = { count: 50, bytes: 256 << 20, interval: 30_000 };
  assert.deepEqual((await node.topic('chat').info()).retention, expected);
  await Promise.all([client.next('disconnect'), node.topic('chat').delete()]);
  assert.deepEqual((await node.topic('chat').info()).retention, expected);
});

test('closing sends the waiting messages, and leaves a given node open', async (t) => {
  const node = await openNode(t);
  const [a, b] = [await serve(t, node), await serve(t, node)];
  const far = await join(t, b);
  a.emit('message', 'bye');
  await a.close();
  const records = await node.topic('socket.io').range().toArray();
  assert.ok(records.some((record) => record.text().includes('bye')));
  await far.until('bye');
});

test('a failed open is a warning, and the process exits after `close`', async () => {
  const output = await runAlone(`
    const { Server } = require(${JSON.stringify(require.resolve('socket.io'))});
    const adapter = require(${JSON.stringify(require.resolve('../../adapters/socket.io.js'))});
    for (const source of [Promise.reject(new Error('no disk')), { memory: true, shards: 1 }]) {
      const io = new Server(require('node:http').createServer(), { connectionStateRecovery: {} });
      io.adapter(adapter.createAdapter(source));
      io.emit('message');
      if (source.then) console.log((await require('node:events').once(process, 'warning'))[0]);
      await io.close();
    }`);
  assert.match(output, /RingWarning: Socket.IO adapter "socket.io": cannot .*: no disk/);
});

test('invalid arguments are rejected', async (t) => {
  const node = await openNode(t);
  for (const [options, message] of /** @type {[any, RegExp][]} */ ([
    [{ readCount: 1 }, /options.readCount: unknown option/],
    [{ streamName: 'a b' }, /options.streamName: expected letters/],
    [{ maxLen: 0 }, /options.maxLen/],
    [{ maxBytes: '1' }, /options.maxBytes/],
    [{ sessionKeyPrefix: 1 }, /options.sessionKeyPrefix/],
    [{ heartbeatInterval: 10_000 }, /options.heartbeatTimeout: expected more than/],
  ]))
    assert.throws(() => createAdapter(node, options), { code: 'RING_INVALID', message });
  assert.throws(() => createAdapter(/** @type {any} */ ('redis://')), /source: expected a node/);
  const adapter = (await serve(t, node)).adapter();
  assert.throws(() => new Server({ adapter }), /call `createAdapter` for each server/);
});
