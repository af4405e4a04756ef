// @ts-check
'use strict';
// No option is ignored silently.

const assert = require('node:assert/strict');
const { hostname } = require('node:os');
const { test } = require('node:test');
const { setImmediate: nextTurn } = require('node:timers/promises');
const { open } = require('../index.js');
const { neighbours, openOne, warnings } = require('./nodes.js');

test('calls reject non-object options, `EX`, `PX`, and a misplaced `ttl` or `delay`', async (t) => {
  /** @type {any} */
  const node = await openOne(t);
  const [p, topic, jobs] = [node.partition('p'), node.topic('t'), node.semaphore('jobs', 1)];
  await topic.commit('x');
  const proc = topic.proc('work');
  const [claim, subscription] = [await proc.claim(), await topic.subscribe()];
  const [key, log, transaction] = ['key', { topic: 't', body: 'x' }, node.transaction()];
  /** @param {any} self @param {string} names @param {unknown[]} args */
  const each = (self, names, args = []) => names.split(' ').map((name) => ({ self, name, args }));
  const calls = [
    each(p, 'get getLocal delete ttl', [key]),
    each(p, 'put', [key, 'v']),
    each(p, 'getMany', [[key]]),
    each(p, 'increment', [key, 1]),
    each(p, 'compareAndSet', [key, { absent: true }, 'v']),
    each(p, 'batch', [[{ type: 'put', key, value: 'v' }]]),
    each(p, 'info scan watch mirror deleteRange clear'),
    each(topic, 'commit commitAll', [['x']]),
    each(topic, 'length info procs range tail retain gc subscribe scheduled delete replay'),
    each(proc, 'create claim inspect disable resume destroy update'),
    each(claim, 'extend', [1000]),
    each(claim, 'ack reclaim giveBack'),
    each(claim, 'ackCommit', [log]),
    each(subscription, 'cancel'),
    each(jobs, 'create destroy read acquire tryAcquire'),
    each(jobs, 'renew release', ['me', 1]),
    each(node, 'metrics replication contended topics procs members close transaction'),
    each(node, 'ack reclaim giveBack', [claim.token]),
    each(node, 'findProc waitForProcs', ['work']),
    each(node, 'commit', [log]),
    each(node, 'status', [undefined]),
    each(node, 'waitUntilReady'),
    each(node, 'setReplication finalizeUpgrade', [1]),
    each(transaction, 'put', ['p', key, 'v']),
    each(transaction, 'append', ['t', 'x']),
  ].flat();
  const wrong = [{ ttl: 1 }, { delay: 1 }, { EX: 1 }, { PX: 1 }, 'EX', 10, () => {}];
  const refused = { name: 'TypeError', code: 'RING_INVALID', message: /^options/ };
  for (const { self, name, args } of calls) {
    const takesTtl = /^(put|compareAndSet|increment)$/.test(name);
    const takesDelay = /^(append|reclaim)$/.test(name) || (self === topic && /^commit/.test(name));
    const taken = [takesTtl, takesDelay];
    for (const options of wrong.filter((_, place) => !taken[place]))
      await assert.rejects(async () => self[name](...args, options), refused, name);
  }
  assert.throws(() => node.lock('door', { ttl: 1 }), refused);
  await assert.rejects(transaction.commit({ ttl: 1 }), refused);
  await assert.rejects(p.batch([{ type: 'put', key, value: 'v', EX: 1 }]), /changes\[0\]\.EX/);
  await assert.rejects(p.compareAndSet(key, { absent: true, PX: 1 }, 'v'), /expect\.PX/);
  await assert.rejects(node.commit({ ...log, ttl: 1 }), /logs\.ttl/);
  await transaction.commit();
  assert.deepEqual([await p.get(key), await topic.length()], [undefined, 1]);
});

test('another unknown option warns once, and the call works', async (t) => {
  /** @type {any} */
  const node = await openOne(t);
  const seen = warnings(t);
  const p = node.partition('p');
  await p.put('k', 'v', { ttl: 60_000, timeout: 60_000, delay: undefined });
  await p.get('k', null);
  ['a', 'b'].map(node.topic, node);
  assert.deepEqual(seen(), []);
  for (let round = 0; round < 2; round++) {
    assert.equal(String((await p.get('k', { valueEncoding: 'json' })).value), 'v');
    await p.get('k', new AbortController().signal);
    node.lock('door', { lease: 1000 });
  }
  const expected = /^get: .*valueEncoding.*\nget: .*AbortSignal.*\nnode.lock: options.lease.*$/;
  assert.match(seen().join('\n'), expected);
  await p.put('k', 'v', { at: 1, dedupe: true });
  await p.delete('k', { keepTtl: true });
  assert.match(seen().join('\n'), /options.at .*\n.*options.dedupe .*\n.*options.keepTtl /);
  await assert.rejects(node.lock('door').acquire({ leese: 1 }), TypeError);
});

test('`electionTimeout` is in milliseconds, and the library checks its range', async (t) => {
  const p = (await openOne(t, { electionTimeout: 100 })).partition('p');
  await p.put('k', 'v');
  assert.equal(String((await p.get('k'))?.value), 'v');
  /** @type {[electionTimeout: any, message: RegExp][]} */
  const cases = [
    [99, /election_timeout: 99ms; 100ms to 5s are allowed/],
    [5001, /election_timeout: 5\.001s; /],
    [Infinity, /election_timeout: /],
    [0, /^electionTimeout: expected a number of milliseconds/],
    ['150ms', /^electionTimeout: expected a number of milliseconds/],
  ];
  for (const [electionTimeout, message] of cases) {
    const opening = open({ memory: true, electionTimeout });
    await assert.rejects(opening, { code: 'RING_INVALID', message });
  }
});

test('an empty range is never the whole partition', async (t) => {
  const p = (await openOne(t)).partition('p');
  await p.put('k', 'v');
  assert.throws(() => p.scan({ limit: 0 }), /^TypeError: limit: expected an integer from 1/);
  const db = p.level();
  assert.deepEqual(await db.keys({ limit: 0 }).all(), []);
  await db.clear({ limit: 0 });
  await db.clear({ lt: '' });
  assert.deepEqual(await db.keys().all(), ['k']);
});

test('claims and processors apply the given options of a proc, and keep the others', async (t) => {
  const node = await openOne(t);
  const topic = node.topic('t');
  const rules = async () => {
    const info = await topic.existingProc('p').inspect();
    return [info.maxReclaims, info.reclaimTimeout, info.onMaxReclaims, info.deadLetter];
  };
  const start = async (/** @type {object} */ options) =>
    (await node.processor('p', { from: 't', ...options }, () => {})).stop();
  await topic.proc('p', { maxReclaims: 3, reclaimTimeout: Infinity, deadLetter: 'dead' }).create();
  await start({});
  await topic.proc('p').claim();
  assert.deepEqual(await rules(), [3, undefined, 'dead_letter', 'dead']);
  await start({ maxReclaims: 4 });
  assert.deepEqual(await rules(), [4, undefined, 'dead_letter', 'dead']);
  await node.available([topic.proc('p', { onMaxReclaims: 'continue' })]);
  assert.deepEqual(await rules(), [4, undefined, 'continue', undefined]);
  await topic.commit('x');
  const claim = await topic.proc('p', { reclaimTimeout: 600_000 }).claim();
  assert.ok(claim && claim.left > 500_000 && claim.left <= 600_000);
  assert.deepEqual(await rules(), [4, 600_000, 'continue', undefined]);
  await topic.proc('p', { maxReclaims: 5 }).create();
  assert.deepEqual(await rules(), [5, 10_000, 'disable', undefined]);
});

test('an offset or a concurrency without effect warns', async (t) => {
  const node = await openOne(t);
  const seen = warnings(t);
  const topic = node.topic('t');
  await topic.proc('p', { offset: '$>' }).create();
  await topic.proc('p', { offset: '$>' }).claim();
  await node.processor('q', { from: ['a', 'b'], concurrency: 2 }, () => {});
  assert.deepEqual(seen(), []);
  await topic.proc('p', { offset: ':1' }).claim();
  await topic.proc('p', { offset: ':2' }).create();
  await node.processor('p', { from: 't', offset: ':3', concurrency: 10 }, () => {});
  const texts = seen();
  while (texts.push(...seen()) < 4) await nextTurn(); // the library's log lines may be late
  const expected = /^.*":1" is ignored.*\n.*":2" is.*\n.*:3 is ignored.*\n.*concurrency of 10.*$/;
  assert.match(texts.join('\n'), expected);
  await assert.rejects(node.processor('p', { from: 't', offset: '?' }, () => {}), /offset/);
});

test('`join` may be a string, headers a Map, and results are JSON', async (t) => {
  const options = neighbours(t)('one');
  const member = await openOne(t, options);
  const client = await open({ client: true, join: options.listen });
  t.after(() => client.close());
  member.handle('headers', (request) => request.headers);
  const response = await client.request('key', 'headers', '', { headers: new Map([['a', 'b']]) });
  assert.deepEqual(await response.json(), { a: 'b' });

  const [status, info] = [await member.status(), await member.partition('p').info()];
  const all = [member.members({ clients: true }), status, info, member.owners('key', 1)];
  const json = JSON.parse(JSON.stringify(all));
  const ids = [json[0][0].id, json[1].member, json[2].replicas[0], json[3][0]];
  assert.deepEqual(ids, Array(4).fill(String(member.whoami())));
  assert.ok(!Object.keys(status).includes('toJSON'));
});

test('a weight may be 0, and an unnamed client is named after its process', async (t) => {
  const optionsOf = neighbours(t);
  const first = optionsOf('a');
  await openOne(t, first);
  const light = await openOne(t, { ...optionsOf('b'), join: [first.listen], weight: 0 });
  assert.equal(light.members().find((member) => member.name === 'b')?.weight, 0);

  const client = await open({ client: true, join: [first.listen] });
  t.after(() => client.close());
  assert.notEqual(client.owner('k'), undefined);
  const lease = await client.lock('l').acquire();
  assert.ok(lease.holder.startsWith(`${hostname()}:${process.pid}/`));
});

test('a member has the zone that it was opened with', async (t) => {
  const node = await openOne(t, { ...neighbours(t)('a'), zone: 'east' });
  while (node.members()[0].zone === null) await node.partition('p').put('k', 'v');
  assert.equal(node.members()[0].zone, 'east');
});

test('an object after the options causes one warning', async (t) => {
  /** @type {any} */
  const node = await openOne(t);
  const seen = warnings(t);
  const queue = node.queue('q');
  const late = { delay: 1000 };
  for (const name of ['a', 'b']) await queue.add(name, {}, late);
  assert.deepEqual(seen(), [
    'add(data, options): an object after the options is ignored; ' +
      'a job has no name, so put one into its data',
  ]);

  await node.transact((/** @type {any} */ it) => it.add(queue, 'name', {}, late));
  await queue.key('k').pause(undefined, late);
  await node.queues({}, late);
  await node.partition('p').increment('k', 1, {}, late);
  await node.lock('l').run(() => {}, {}, late);
  const calls = seen().map((text) => text.split('(')[0]);
  assert.deepEqual(calls, ['add', 'pause', 'queues', 'increment', 'run']);

  await node.partition('p').increment('k', 1, {});
  await queue.status(undefined, 0, []);
  assert.deepEqual(seen(), []);
});
