// @ts-check
'use strict';
// Connection state recovery with the Socket.IO adapter.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { warnings } = require('../nodes.js');
const { RECOVERY, faulty, join, openNode, serve, settle } = require('./socket-servers.js');

/**
 * Starts two servers. A client of `a` is in the room `room`, and has received an offset.
 * @param {import('node:test').TestContext} t
 * @param {Partial<import('socket.io').ServerOptions>} options
 */
async function start(t, options = RECOVERY) {
  const node = await openNode(t);
  const faults = faulty(node);
  const [a, b] = [await serve(t, node, options), await serve(t, faults.node, options)];
  const client = await join(t, a);
  client.peer.join('room');
  client.peer.emit('message', 'first');
  await client.until('first');
  /** Disconnects the client, and waits until its session is stored. */
  const drop = async () => {
    const watch = node.partition('socket.io').watch();
    await watch.ready();
    await client.drop(client.peer);
    await watch.next();
    await watch.return();
  };
  return { node, faults, a, b, client, drop };
}

test('a client recovers its session and its missed messages on another server', async (t) => {
  const { node, a, b, client, drop } = await start(t);
  client.peer.data = { avatar: Buffer.from('png') };
  await drop();
  const partition = node.partition('socket.io');
  const [{ key }] = await partition.scan({ prefix: 'sio:session:' }).toArray();
  assert.ok(Number((await partition.ttl(key))?.left) <= 120_000);

  a.to('room').emit('message', Buffer.from('missed'));
  a.to('elsewhere').emit('message', 'other room');
  a.except('room').emit('message', 'excluded');
  a.of('/other').emit('message', 'other namespace');
  a.volatile.emit('message', 'volatile');
  a.timeout(1).emit('message', 'with an ack', () => {});
  await settle(a, b);
  const peer = await client.connect(b);
  assert.deepEqual([peer.recovered, peer.id, peer.data], [true, client.peer.id, client.peer.data]);
  a.to('room').emit('message', 'last');
  assert.deepEqual(await client.until('last'), ['first', Buffer.from('missed'), 'last']);
  assert.equal(new Set(client.offsets).size, 3);
  assert.equal(await partition.get(key), undefined);
});

test('all clients receive the messages of all servers in the order of the topic', async (t) => {
  const { faults, a, b, client } = await start(t);
  const other = await join(t, b);
  await settle(a, b);
  faults.tail.close();
  a.emit('message', 'from a');
  await client.until('from a');
  b.emit('message', 'from b');
  await client.until('from b');
  faults.tail.open();
  await Promise.all([other.until('from a'), other.until('from b')]);
  // On a stalled machine, the wait for the offset may have ended.
  const stamped = other.values.filter((value, at) => value !== 'first' && other.offsets[at]);
  assert.deepEqual(stamped, ['from a', 'from b'].slice(0, stamped.length));
});

test('a server that lags repeats nothing for a client that recovers on it', async (t) => {
  const { node, faults, a, b, client, drop } = await start(t);
  faults.tail.close();
  for (const value of [1, 2, 3]) a.emit('message', value);
  await client.until(3);
  await drop();
  const marker = node.topic('socket.io').tail({ offset: '$>', limit: 1 });
  await marker.ready();
  const connected = client.connect(b);
  await marker.toArray();
  faults.tail.open();
  assert.equal((await connected).recovered, true);
  a.emit('message', 'last');
  assert.deepEqual(await client.until('last'), ['first', 1, 2, 3, 'last']);
});

test('messages that arrive during the middlewares are not lost', async (t) => {
  const options = { connectionStateRecovery: { skipMiddlewares: false } };
  const { a, b, client, drop } = await start(t, options);
  await drop();
  b.use(async (_, next) => {
    a.emit('message', 'meanwhile');
    a.except('room').emit('message', 'excluded');
    await settle(a, b);
    next();
  });
  await client.connect(b);
  a.emit('message', 'last');
  assert.deepEqual(await client.until('last'), ['first', 'meanwhile', 'last']);
});

test('in an outage, own clients get messages without offsets, in order and once', async (t) => {
  const { faults, b, client } = await start(t);
  const own = await join(t, b);
  own.socket.on('ping', (ack) => ack(own.values.includes(2)));
  faults.commits.close();
  const state = { version: 1 };
  own.peer.emit('message', state);
  state.version++;
  b.emit('message', 2);
  assert.equal(await own.peer.emitWithAck('ping'), true);

  faults.commits.open();
  b.emit('message', 3);
  assert.deepEqual((await own.until(3)).slice(-3), [{ version: 1 }, 2, 3]);
  assert.deepEqual(own.offsets.slice(-3, -1), [null, null]);
  assert.deepEqual(await client.until(3), ['first', 2, 3]);
});

test('a client does not recover if that would repeat a message without an offset', async (t) => {
  const { faults, a, b } = await start(t);
  const clients = [await join(t, b), await join(t, b), await join(t, b)];
  const [during, after, later] = clients;
  const emit = async (/** @type {string} */ value, recipients = clients) => {
    b.to(recipients.map(({ peer }) => peer.id)).emit('message', value);
    await Promise.all(recipients.map((client) => client.until(value)));
  };
  await emit('before');
  faults.commits.close();
  await emit('once');
  await during.drop(during.peer);
  faults.commits.open();
  await settle(b, a);
  await settle(a, b);
  await emit('with an offset', [later]);

  for (const client of [after, later]) await client.drop(client.peer);
  const recovered = [];
  for (const client of clients) recovered.push((await client.connect(b)).recovered);
  assert.deepEqual(recovered, [false, false, true]);
  b.emit('message', 'last');
  for (const client of clients)
    assert.equal((await client.until('last')).filter((value) => value === 'once').length, 1);
});

test('an idle client recovers although the record of its offset is removed', async (t) => {
  const { node, a, b, client, drop } = await start(t);
  a.to('elsewhere').emit('message', 'removed');
  await settle(a, b);
  await settle(b, a);
  await settle(a, b);
  await settle(b, a);
  await node.topic('socket.io').gc({ count: 2 });
  await drop();
  const peer = await client.connect(b);
  assert.equal(peer.recovered, true);
  await client.drop(peer);
  assert.equal((await client.connect(b)).recovered, true);
});

test('a client does not recover if its missed messages are removed', async (t) => {
  warnings(t);
  const { node, a, b, client, drop } = await start(t);
  await drop();
  a.emit('message', 'removed');
  await settle(a, b);
  await settle(b, a);
  await node.topic('socket.io').gc({ count: 1 });
  assert.equal((await client.connect(b)).recovered, false);
});

for (const offset of ['hello', '1-999999']) {
  test(`a client does not recover from the offset ${offset}`, async (t) => {
    const { b, client, drop } = await start(t);
    await drop();
    Object.assign(client.socket, { _lastOffset: offset });
    assert.equal((await client.connect(b)).recovered, false);
  });
}

test("a client does not recover from a text that only has a record's `seq`", async (t) => {
  const { a, b, client, drop } = await start(t);
  a.emit('message', 'second');
  await client.until('second');
  const score = `3-${client.offsets[0].split('-')[1]}`;
  a.volatile.emit('message', score);
  await client.until(score);
  await drop();
  assert.equal((await client.connect(b)).recovered, false);
});

test('a client recovers from an earlier offset only if its own session had it', async (t) => {
  const { a, b, client, drop } = await start(t);
  const later = await join(t, a);
  a.emit('message', 'second');
  await Promise.all([client.until('second'), later.until('second')]);
  await drop();
  await later.drop(later.peer);
  for (const { socket } of [client, later])
    Object.assign(socket, { _lastOffset: client.offsets[0] });
  assert.equal((await later.connect(a)).recovered, false);
  assert.equal((await client.connect(b)).recovered, true);
});

test('a new session does not recover from the offset of the previous one', async (t) => {
  const { a, b, client } = await start(t);
  client.socket.disconnect();
  a.emit('message', 'between the sessions');
  // If `a` had not yet delivered that message, the new session would get it, and with it an offset.
  await settle(a, b);
  await settle(b, a);
  const peer = await client.connect(a);
  assert.equal(peer.recovered, false);
  await client.drop(peer);
  assert.equal((await client.connect(a)).recovered, false);
});

for (const duration of [Infinity, '60000']) {
  test(`a client recovers with a \`maxDisconnectionDuration\` of ${duration}`, async (t) => {
    const connectionStateRecovery = Object({ maxDisconnectionDuration: duration });
    const { b, client, drop } = await start(t, { connectionStateRecovery });
    await drop();
    assert.equal((await client.connect(b)).recovered, true);
  });
}

test('a server that closes saves the sessions of its clients', async (t) => {
  const { a, b, client } = await start(t);
  await Promise.all([client.next('disconnect'), a.close()]);
  b.to('room').emit('message', 'missed');
  assert.equal((await client.connect(b)).recovered, true);
  assert.deepEqual(await client.until('missed'), ['first', 'missed']);
});

test('without a node, a client connects with a new session', async (t) => {
  const warned = warnings(t);
  const { node, a, client } = await start(t);
  await node.close();
  await client.drop(client.peer);
  assert.equal((await client.connect(a)).recovered, false);
  assert.match(warned().join(), /cannot save a session.*cannot recover a session/);
});
