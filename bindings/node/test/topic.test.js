// @ts-check
'use strict';
// Features of topics and procs that are specific to this package. tests/conformance covers the
// calls that all bindings share.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { openOne, openTwo } = require('./nodes.js');

const WAIT = { wait: 60_000 };

test('a body is bytes, text or JSON', async (t) => {
  const node = await openOne(t);
  const topic = node.topic('t');
  const values = [{ é: [1] }, [1, 2], 0, false, null];
  await topic.commitAll(['é', Uint8Array.of(0, 255), ...values]);
  const [text, bytes, ...rest] = await topic.range().toArray();
  assert.deepEqual([text.text(), [...bytes.body]], ['é', [0, 255]]);
  assert.deepEqual(
    rest.map((log) => log.json()),
    values,
  );
  assert.match(await node.commit({ topic: 't', body: text }), /^\d{13}-7$/);
  for (const body of [undefined, [NaN], () => {}, Buffer.alloc(8 * 2 ** 20 + 1)])
    await assert.rejects(topic.commit(/** @type {any} */ (body)), { code: 'RING_INVALID' });
});

test('commits keep their order, and a range has many pages', async (t) => {
  const topic = (await openOne(t)).topic('t');
  const body = Buffer.alloc(10_000);
  const ids = await Promise.all(Array.from({ length: 300 }, () => topic.commit(body)));
  const read = async (/** @type {import('../index.js').Logs} */ logs) =>
    (await logs.toArray()).map(({ id }) => id);
  assert.deepEqual(await read(topic.range()), ids);
  const range = topic.revrange({ start: ids[1], end: ':299', exclusive: 'end' });
  assert.deepEqual(await read(range), ids.slice(1, -1).reverse());
  await assert.rejects(read(topic.range({ start: 'soon' })), /MS-SEQ/);
  await topic.retain({ count: 1000 });
  const info = { topic: 't', length: 300, bytes: 3e6, last: ids[299] };
  assert.deepEqual(await topic.info(), { ...info, retention: { count: 1000, interval: 30_000 } });
});

test('a commit wakes a tail, a claim and a subscription, and closing ends them', async (t) => {
  const { member, client } = await openTwo(t);
  const topic = client.topic('t');
  await topic.commit('old');
  const tail = topic.tail({ offset: '$>' });
  await tail.ready();
  const subscription = await topic.subscribe({ offset: '$>' });
  const proc = topic.proc('p', { offset: ':0', reclaimTimeout: Infinity });
  const waits = Promise.all([tail.next(), subscription.next(), proc.claim({ wait: Infinity })]);
  const id = await member.topic('t').commit('new');
  const [{ value: log }, { value: first }, claim] = await waits;
  assert.deepEqual([log?.id, first?.logs[0].id, claim?.logs[0].id], [id, id, id]);
  assert.deepEqual([claim?.topic, claim?.proc, claim?.left], ['t', 'p', Infinity]);

  const cancelled = [proc.claim(WAIT), client.waitForProcs()].map((wait) =>
    assert.rejects(wait, { code: 'RING_CANCELLED' }),
  );
  const ends = await Promise.all([tail.next(), subscription.next(), client.close(), ...cancelled]);
  assert.ok(ends[0].done && ends[1].done);
  assert.equal((await member.procs()).length, 1);
});

test('a claim is released if its caller has cancelled', async (t) => {
  const topic = (await openOne(t)).topic('t');
  const proc = topic.proc('p', { reclaimTimeout: Infinity });
  await topic.commit('a');
  // While the event loop is blocked, the claim's result reaches the queue.
  for (const pause of [0, 1, 30]) {
    const end = new AbortController();
    const claiming = proc.claim({ signal: end.signal });
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, pause);
    end.abort();
    await assert.rejects(claiming, { name: 'AbortError' });
    const claim = await proc.claim(WAIT);
    assert.equal(claim?.reclaims, 0);
    await claim.giveBack();
  }
});

test('a signal cancels a subscription', async (t) => {
  const topic = (await openOne(t)).topic('t');
  const end = new AbortController();
  const subscription = await topic.subscribe({ signal: end.signal });
  const next = subscription.next();
  end.abort();
  await assert.rejects(next, { name: 'AbortError' });
  await topic.commit('a');
  assert.deepEqual(await topic.procs(), []);
});

test('a transaction returns the ids of its records, and rejects an unknown claim', async (t) => {
  const node = await openOne(t);
  const transaction = node.transaction();
  for (const topic of ['a', 'b', 'a']) transaction.append(topic, { topic });
  assert.match(String(await transaction.commit()), /^(\d+)-0,\1-0,\1-1$/);
  const token = (await node.topic('a').proc('p').claim())?.token.replace('.1.', '.9.');
  const acked = node.transact((other) => other.ack(String(token)));
  await assert.rejects(acked, { code: 'RING_NO_CLAIM' });
});

test('another node ends a claim with the token that inspect gives', async (t) => {
  const { member, client } = await openTwo(t);
  await member.topic('t').commit('a');
  const proc = member.topic('t').proc('p', { reclaimTimeout: Infinity });
  const token = async () => (await client.topic('t').existingProc('p').inspect()).token;
  const first = await proc.claim(WAIT);
  assert.equal(await token(), first?.token);
  await client.reclaim(String(await token()));
  assert.equal(await token(), undefined);

  const second = await proc.claim(WAIT);
  assert.notEqual(second?.token, first?.token);
  assert.equal((await client.procs())[0].token, second?.token);
  await client.ack(String(await token()));
  assert.deepEqual([await token(), (await proc.inspect()).lag], [undefined, 0]);
});
