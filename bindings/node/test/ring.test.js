// @ts-check
'use strict';

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { test } = require('node:test');
const { open, version } = require('../index.js');
const { lonely, makeFolder, neighbours, openOne, openTwo } = require('./nodes.js');
const { toIds } = require('../lib/json.js');

test('a member owns the keys of a cluster of one; a client owns none', async (t) => {
  const { client, member } = await openTwo(t);
  const me = member.whoami();
  assert.equal(typeof me, 'bigint');
  while (client.owner('ada') === undefined) await client.status(me); // no owner is known yet
  for (const node of [client, member]) {
    assert.equal(node.owner('ada'), me);
    assert.deepEqual(node.owners('ada', 3), [me]);
    assert.equal(node.next('ada', [me]), undefined);
  }
  assert.deepEqual([member.isMine('ada'), client.isMine('ada')], [true, false]);
  const slot = member.slot('ada');
  assert.ok(slot >= 0 && slot < 65_536);
  assert.equal(client.slot(Buffer.from('ada')), slot);
  assert.match(version, /^\d+\.\d+\.\d+/);
});

test('members, their states and their statistics are reported', async (t) => {
  const { client, member } = await openTwo(t);
  const status = await client.status(member.whoami());
  const [one, ...others] = client.members();
  assert.deepEqual(
    [others.length, one.id, one.name, one.connected],
    [0, member.whoami(), 'one', true],
  );
  const all = member.members({ clients: true });
  assert.ok(all.some((other) => 'client' in other && other.id === client.whoami()));
  assert.equal(status.member, member.whoami());
  assert.ok(status.uptime > 0 && status.groups.length >= 4);
  assert.match(await member.metrics(), /^ring_/m);
  const info = await client.partition('users').info();
  assert.deepEqual(info.replicas, [member.whoami()]);
});

test('ownership changes are reported as members join and leave', async (t) => {
  const options = neighbours(t);
  const first = await openOne(t, { ...options('first'), replication: 1 });
  /** @type {[bigint, bigint | undefined][]} */
  const next = [];
  const controller = new AbortController();
  const tracked = Array.from({ length: 100 }, (_, i) =>
    first.track(`k${i}`, {
      signal: controller.signal,
      onNext: (member, before) => next.push([member, before]),
    }),
  );
  const moved = once(first, 'move');
  const second = await openOne(t, { ...options('second'), join: [options('first').listen] });
  const [steal] = await once(second, 'steal');
  assert.equal(steal.from, first.whoami());
  const [move] = await moved;
  assert.equal(move.to, second.whoami());
  assert.ok(move.slots.every((/** @type {number[]} */ [start, end]) => start < end));
  const owner = await Promise.race(tracked);
  assert.equal(owner, second.whoami());
  assert.ok(next.some(([member]) => member === second.whoami()));

  const theirs =
    Array.from({ length: 100 }, (_, i) => `k${i}`).find((key) => !first.isMine(key)) ?? '';
  const mine =
    Array.from({ length: 100 }, (_, i) => `k${i}`).find((key) => first.isMine(key)) ?? '';
  await assert.rejects(first.track(theirs), { code: 'RING_CONFLICT' });
  await assert.rejects(first.replica(mine), { code: 'RING_CONFLICT' });
  const came = first.replica(theirs);
  await second.leave();
  await came;
  assert.equal(first.isMine(theirs), true);
  controller.abort();
  for (const { reason } of (await Promise.allSettled(tracked)).filter(
    (one) => one.status === 'rejected',
  )) {
    assert.equal(/** @type {any} */ (reason).name, 'AbortError');
  }
  await assert.rejects(first.leave(), { code: 'RING_INVALID' }); // the last member cannot leave
});

test('the log output of a node is delivered line by line', async () => {
  /** @type {[string, string][]} */
  const lines = [];
  const node = await open({
    memory: true,
    shards: 4,
    logLevel: 'debug',
    log: (level, line) => lines.push([level, line]),
  });
  await node.close();
  assert.ok(lines.length > 0);
  assert.ok(
    lines.every(
      ([level, line]) => ['error', 'warn', 'info', 'debug'].includes(level) && line.length > 0,
    ),
  );
  const count = lines.length;
  await new Promise(setImmediate);
  assert.equal(lines.length, count, 'no log output arrives after the node has closed');
});

test('a member that waits for the bootstrap reports the peers found so far', async (t) => {
  const controller = new AbortController();
  const gathering = new Promise((resolve) => {
    open({ ...lonely(t), signal: controller.signal, onGathering: resolve }).catch(() => {});
  });
  assert.deepEqual(await gathering, { found: ['a'], expect: 2 });
  controller.abort();
});

test('JSON numbers that JavaScript would round become strings', () => {
  const json =
    '{"id":18446744073709551615,"small":12,"text":"18446744073709551615 \\" 12345678901234567890"}';
  assert.deepEqual(JSON.parse(toIds(json)), {
    id: '18446744073709551615',
    small: 12,
    text: '18446744073709551615 " 12345678901234567890',
  });
});

test('the id of a cluster is the same for its clients and after a restart', async (t) => {
  const { member, client } = await openTwo(t);
  assert.match(member.clusterId(), /^\d+$/);
  assert.equal(client.clusterId(), member.clusterId());

  const options = { data: makeFolder(t), shards: 1 };
  const first = await open(options);
  const id = first.clusterId();
  await first.close();
  assert.notEqual(id, member.clusterId());
  assert.throws(() => first.clusterId(), { code: 'RING_CLOSED' });
  const second = await open(options);
  const again = second.clusterId();
  await second.close();
  assert.equal(again, id);
});

test('readiness and liveness give a reason, and do not throw after close', async (t) => {
  const { member, client } = await openTwo(t);
  while (!member.readiness().ok || !client.readiness().ok) await member.status();
  assert.deepEqual(member.liveness(), { ok: true });

  const closed = member.close();
  assert.equal(member.readiness().reason, 'stopping');
  await closed;
  assert.equal(member.liveness().reason, 'stopping');

  while (client.readiness().ok) await client.metrics();
  assert.equal(client.readiness().reason, 'no_majority');
  assert.match(client.readiness().message ?? '', /reaches 0 of 1 members/);
  assert.deepEqual(client.liveness(), { ok: true });
});

test('the owners of a slot are those of its keys', async (t) => {
  const options = neighbours(t);
  const a = await openOne(t, options('a'));
  const moved = once(a, 'move');
  await openOne(t, { ...options('b'), join: [options('a').listen] });
  await moved;
  const keys = Array.from({ length: 64 }, (_, key) => `key ${key}`);
  for (const key of keys) assert.deepEqual(a.slotOwners(a.slot(key), 3), a.owners(key, 3));
  assert.equal(new Set(keys.map((key) => a.slotOwners(a.slot(key), 1).join())).size, 2);
  assert.deepEqual([a.slotOwners(0, 9).length, a.slotOwners(65_535, 1).length], [2, 1]);
  for (const slot of [-1, 65_536, 0.5, NaN])
    assert.throws(() => a.slotOwners(slot, 1), /^TypeError: slot: /);
  assert.throws(() => a.slotOwners(0, 0), /^TypeError: count: /);
});
