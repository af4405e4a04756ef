// @ts-check
'use strict';
// A Socket.IO client that recovers gets what it would have received, although its rooms change.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { decode, encode } = require('../../adapters/socket.io/codec.js');
const { RECOVERY, faulty, join, openNode, serve, settle } = require('./socket-servers.js');

/** @typedef {import('node:test').TestContext} TestContext */

const MIDDLEWARES = { connectionStateRecovery: { skipMiddlewares: false } };

/**
 * Starts two servers. A client of `a` is in the rooms `ada` and `old`, and has received an offset.
 * Messages wait for their offsets until `clock.now` rises.
 * @param {TestContext} t
 * @param {Partial<import('socket.io').ServerOptions>} options
 */
async function start(t, options = RECOVERY) {
  const node = await openNode(t);
  const faults = faulty(node);
  const [a, b] = [await serve(t, faults.node, options), await serve(t, node, options)];
  /** Waits until both servers have applied all that was sent. */
  const sync = async () => {
    for (const [from, to] of [[a, b], [b, a], [a, b]]) await settle(from, to);
  };
  await Promise.all([a, b].map((io) => io.of('/').adapter.serverCount()));
  await sync();
  const clock = { now: performance.now() };
  t.mock.method(performance, 'now', () => clock.now);

  const client = await join(t, a);
  client.peer.join(['ada', 'old']);
  client.peer.emit('message', 'first');
  await client.until('first');
  const sessions = node.partition('socket.io');
  return {
    node,
    faults,
    clock,
    sessions,
    a,
    b,
    client,
    sync,
    /** The client receives nothing more, and neither end notices. */
    deafen() {
      Object.assign(client.socket.io.engine.transport, { onData() {} });
    },
    /** Disconnects the client, and waits until its session is stored. */
    async drop(peer = client.peer) {
      const watch = sessions.watch();
      await watch.ready();
      await client.drop(peer);
      await watch.next();
      await watch.return();
    },
    /** Sends a message to `old`, to `new`, and to all outside each. @param {number} round */
    async emit(round) {
      for (const room of ['old', 'new']) {
        a.to(room).emit('message', `${room} ${round}`);
        a.except(room).emit('message', `not ${room} ${round}`);
      }
      await sync();
    },
    /** Returns all messages since the first. */
    async received() {
      a.emit('message', 'last');
      return (await client.until('last')).slice(1, -1);
    },
  };
}

/** @param {number} round */
const inOld = (round) => [`old ${round}`, `not new ${round}`];
/** @param {number} round */
const inNew = (round) => [`not old ${round}`, `new ${round}`];

/** @param {import('socket.io').Socket} socket @param {string} from @param {string} to */
function move(socket, from, to) {
  socket.leave(from);
  socket.join(to);
}

/** @param {Pick<import('socket.io').Server, 'in'>} io @param {string} from @param {string} to */
function moveAll(io, from, to) {
  io.in(from).socketsJoin(to);
  io.in(to).socketsLeave(from);
}

for (const how of ['its socket', 'its server', 'another server']) {
  test(`a recovery follows the changes of rooms by ${how}`, async (t) => {
    const { a, b, client, sync, deafen, drop, emit, received } = await start(t);
    deafen();
    for (const [round, [from, to]] of [['old', 'new'], ['new', 'old'], ['old', 'new']].entries()) {
      await emit(round);
      if (how === 'its socket') move(client.peer, from, to);
      else moveAll(how === 'its server' ? a : b, from, to);
      await sync();
    }
    await drop();
    await emit(3);
    assert.equal((await client.connect(b)).recovered, true);
    assert.deepEqual(await received(), [inOld(0), inNew(1), inOld(2), inNew(3)].flat());
  });
}

test('`socketsJoin` and `socketsLeave` apply to a client that is away', async (t) => {
  const { a, b, client, drop, emit, received } = await start(t);
  await drop();
  await emit(0);
  moveAll(a, 'old', 'new');
  a.in('elsewhere').socketsJoin('secret');
  a.except('ada').socketsLeave('new');
  a.of('/other').socketsLeave('new');
  await emit(1);
  const peer = await client.connect(b);
  assert.deepEqual(peer.rooms, new Set([client.peer.id, 'ada', 'new']));
  await emit(2);
  assert.deepEqual(await received(), [inOld(0), inNew(1), inNew(2)].flat());
});

test('an operation from before the disconnection is not applied again', async (t) => {
  const { a, b, client, sync, deafen, drop, emit, received } = await start(t);
  deafen();
  a.in('new').disconnectSockets();
  moveAll(a, 'old', 'new');
  await sync();
  move(client.peer, 'new', 'old');
  await emit(0);
  await drop();
  assert.equal((await client.connect(b)).recovered, true);
  assert.deepEqual(await received(), inOld(0));
});

test('`disconnectSockets` ends the session of a client that is away', async (t) => {
  const { a, b, client, drop, emit } = await start(t);
  await drop();
  a.except('ada').disconnectSockets();
  await emit(0);
  const peer = await client.connect(b);
  assert.equal(peer.recovered, true);
  await client.until('not new 0');
  await drop(peer);
  a.in('ada').disconnectSockets();
  await emit(1);
  assert.equal((await client.connect(b)).recovered, false);
  assert.deepEqual(client.values, ['first', ...inOld(0)]);
});

test('a second recovery from the same offset knows all changes', async (t) => {
  const { a, b, client, deafen, drop, emit, received } = await start(t);
  deafen();
  await emit(0);
  move(client.peer, 'old', 'new');
  await emit(1);
  await drop();
  moveAll(a, 'new', 'old');
  await emit(2);
  const peer = await client.connect(b);
  await client.until('not new 2');
  await drop(peer);

  // As if the connection had broken before the missed messages arrived.
  client.values.length = 1;
  Object.assign(client.socket, { _lastOffset: client.offsets[0] });
  assert.equal((await client.connect(a)).recovered, true);
  assert.deepEqual(await received(), [inOld(0), inNew(1), inOld(2)].flat());
});

for (const how of ['a middleware', 'another server', 'a local call']) {
  test(`a change of rooms by ${how} applies during the middlewares`, async (t) => {
    const { a, b, client, drop, emit, received } = await start(t, MIDDLEWARES);
    await drop();
    b.use(async (socket, next) => {
      await emit(0);
      if (how === 'a middleware') move(socket, 'old', 'new');
      else moveAll(how === 'a local call' ? b.local : a, 'old', 'new');
      await emit(1);
      next();
    });
    assert.deepEqual((await client.connect(b)).rooms, new Set([client.peer.id, 'ada', 'new']));
    assert.deepEqual(await received(), [inOld(0), inNew(1)].flat());
  });
}

test('`disconnectSockets` during the middlewares ends the session', async (t) => {
  const { a, b, client, drop, emit } = await start(t, MIDDLEWARES);
  await drop();
  b.use(async (_, next) => {
    a.in('ada').disconnectSockets();
    await emit(0);
    next();
  });
  await Promise.all([client.next('disconnect'), client.connect(b)]);
  assert.equal((await client.connect(a)).recovered, false);
  assert.deepEqual(client.values, ['first']);
});

test('a message without an offset is not replayed for a room that was joined later', async (t) => {
  const { faults, clock, a, b, client, sync, deafen } = await start(t);
  const member = await join(t, a);
  member.peer.join('new');
  deafen();
  faults.commits.close();
  a.to('new').emit('message', 'confidential');
  clock.now += 60_000;
  await member.until('confidential');
  client.peer.join('new');
  faults.commits.open();
  a.to('new').emit('message', 'missed');
  await sync();
  await client.drop(client.peer);
  assert.equal((await client.connect(a)).recovered, false);
  b.emit('message', 'last');
  assert.deepEqual(await client.until('last'), ['first', 'last']);
});

for (const isDeaf of [false, true]) {
  const outcome = isDeaf ? 'a message starts a new session' : 'nothing recovers';
  test(`after too many changes, a client that has missed ${outcome}`, async (t) => {
    const { sessions, b, client, deafen, drop, emit } = await start(t);
    if (isDeaf) deafen();
    await emit(0);
    if (!isDeaf) await client.until('not new 0');
    for (let count = 0; count < 5000; count++) move(client.peer, `${count - 1}`, `${count}`);
    await drop();
    assert.ok((await sessions.info()).bytes < 64 << 10);
    assert.equal((await client.connect(b)).recovered, !isDeaf);
  });
}

test('a session of 0.8.0 recovers with its last rooms, and the operations since', async (t) => {
  const { sessions, a, b, client, deafen, drop, emit, received } = await start(t);
  deafen();
  await emit(0);
  await drop();
  const [{ key, value }] = await sessions.scan().toArray();
  const { session, sent, position, history } = decode(value);
  await sessions.put(key, encode({ session, sent, position, earliest: history.since }));
  moveAll(a, 'old', 'new');
  await emit(1);
  assert.equal((await client.connect(b)).recovered, true);
  assert.deepEqual(await received(), [inOld(0), inNew(1)].flat());
});

test('a later offset does not skip a revocation', async (t) => {
  const { a, b, client, drop } = await start(t);
  await drop();
  const other = await join(t, a);
  a.in('ada').disconnectSockets();
  a.emit('message', 'public');
  await other.until('public');
  Object.assign(client.socket, { _lastOffset: other.offsets[0] });
  assert.equal((await client.connect(b)).recovered, false);
});
