// @ts-check
'use strict';
// No option is ignored silently.

const assert = require('node:assert/strict');
const { hostname } = require('node:os');
const { test } = require('node:test');
const { setImmediate: nextTurn } = require('node:timers/promises');
const vm = require('node:vm');
const { open, openOnce, recover, restore } = require('../index.js');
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

test('an unknown option of a read warns once, and the call works', async (t) => {
  /** @type {any} */
  const node = await openOne(t);
  const seen = warnings(t);
  const p = node.partition('p');
  await p.put('k', 'v', { ttl: 60_000, timeout: 60_000, delay: undefined });
  await p.get('k', null);
  assert.deepEqual(seen(), []);
  for (let round = 0; round < 2; round++) {
    assert.equal(String((await p.get('k', { valueEncoding: 'json' })).value), 'v');
    await p.get('k', new AbortController().signal);
  }
  assert.match(seen().join('\n'), /^get: .*valueEncoding.*\nget: .*AbortSignal.*$/);
});

test('a write refuses what it would ignore, and changes nothing', async (t) => {
  /** @type {any} */
  const node = await openOne(t);
  const [p, topic, queue] = [node.partition('p'), node.topic('t'), node.queue('q')];
  const revision = await p.put('k', 'old');
  await topic.commit('x');
  const [proc, jobs] = [topic.proc('work'), node.semaphore('jobs', 1)];
  const [claim, lease] = [await proc.claim(), await node.lock('door').acquire()];
  const [log, transaction] = [{ topic: 't', body: 'x' }, node.transaction()];
  /** @type {[self: any, names: string, ...args: unknown[]][]} */
  const writes = [
    [p, 'put', 'k', 'new'],
    [p, 'delete', 'k'],
    [p, 'increment', 'n', 1],
    [p, 'compareAndSet', 'k', { revision }, 'new'],
    [p, 'batch', [{ type: 'delete', key: 'k' }]],
    [p, 'clear'],
    [topic, 'commit commitAll', ['x']],
    [topic, 'retain delete'],
    [proc, 'create disable resume destroy'],
    [claim, 'ack reclaim giveBack'],
    [claim, 'ackCommit', log],
    [jobs, 'create destroy acquire tryAcquire'],
    [jobs, 'release', 'me', 1],
    [lease, 'run', assert.fail],
    [queue, 'add', {}],
    [queue, 'pause configure destroy'],
    [node, 'commit', log],
    [node, 'ack', claim.token],
    [node, 'setReplication', 1],
    [node, 'partition topic lock election queue', 'name'],
    [node, 'handle', 'route', assert.fail],
    [node, 'fire request', 'k', 'route', 'body'],
    [node, 'transact', assert.fail],
    [node, 'processor', 'other', { from: 't' }, assert.fail],
    [transaction, 'put', 'p', 'k', 'new'],
    [transaction, 'delete increment', 'p', 'k'],
    [transaction, 'expect', 'p', 'k', { absent: true }],
    [transaction, 'append', 't', 'x'],
    [transaction, 'release expectHeld', lease],
    [transaction, 'ack', claim.token],
    [transaction, 'commit'],
  ];
  const unknown = [{ NX: true }, { revision }, { TTL: 5 }, { expiresIn: 5 }];
  const notPlain = [new Date(), new Map(), Promise.resolve(), AbortSignal.abort(), transaction, []];
  const surplus = [{ NX: true }, 'NX', 5, assert.fail].map((value) => [undefined, {}, value]);
  const refused = { name: 'TypeError', code: 'RING_INVALID' };
  for (const [self, names, ...args] of writes)
    for (const name of names.split(' '))
      for (const more of [...[...unknown, ...notPlain].map((value) => [value]), ...surplus])
        await assert.rejects(async () => self[name](...args, ...more), refused, name);

  await assert.rejects(p.put('k', 'new', { NX: true }), /options\.NX: .*`compareAndSet`/);
  await assert.rejects(p.batch([{ type: 'delete', key: 'k', revision }]), /changes\[0\]\.revision/);
  await assert.rejects(p.compareAndSet('k', { revision, owner: 'ada' }), /expect\.owner/);
  await assert.rejects(p.compareAndSet('k', { revision, absent: true }), /expect\.absent/);
  await assert.rejects(p.compareAndSet('k', { revision, value: 'old' }), /expect\.revision/);
  await assert.rejects(node.commit({ ...log, key: 'k' }), /logs\.key/);
  assert.throws(() => lease.release({ force: true }), refused);
  assert.deepEqual(await transaction.commit(), []);
  const state = [(await p.info()).keys, (await p.get('k')).revision, await topic.length()];
  assert.deepEqual([...state, await node.queues(), lease.isHeld], [1, revision, 1, [], true]);
  await claim.ack();
});

test('the result of a read, as a condition, compares its revision', async (t) => {
  const p = (await openOne(t)).partition('p');
  await p.put('k', 'same');
  const stale = await p.get('k');
  await p.put('k', 'same');
  const fresh = await p.get('k');
  assert.ok(stale && fresh);
  assert.equal((await p.compareAndSet('k', stale, 'new')).swapped, false);
  assert.equal((await p.compareAndSet('k', fresh, 'new')).swapped, true);
});

test('`open` refuses options that are no plain object, and a second set of options', async () => {
  const options = { memory: true };
  for (const call of /** @type {Function[]} */ ([open, openOnce])) {
    for (const given of [Promise.resolve(options), new Map(Object.entries(options)), []])
      await assert.rejects(call(given), /^TypeError: options: expected a plain object/);
    await assert.rejects(call(options, { cluster: 'shop' }), /options\.cluster: not supported/);
  }
  for (const call of /** @type {Function[]} */ ([restore, recover]))
    await assert.rejects(call([], {}, { cluster: 'shop' }), /options\.cluster: not supported/);
});

test('options may be an instance of a class, and methods may be callbacks', async (t) => {
  /** @type {any} */
  const node = await openOne(t);
  const p = node.partition('p');
  class Expiry {
    ttl = 60_000;
  }
  for (const options of [new Expiry(), Object.create({ ttl: 60_000 }), vm.runInNewContext('({})')])
    await p.put('a', 'v', options);
  await p.put('b', 'v', new AbortController(), undefined);
  assert.equal(['a', 'b'].map(node.topic, node)[1].name, 'b');

  const transaction = node.transaction();
  ['a'].forEach(transaction.delete.bind(transaction, 'p'));
  new Set(['b']).forEach(transaction.delete.bind(transaction, 'p'));
  await transaction.commit();
  assert.equal((await p.info()).keys, 0);
  assert.equal(await (await node.lock('door').acquire()).release('SIGTERM', 15), true);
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
  const subjects = texts.map((text) => /:\d(?="? is ignored)|concurrency of 10/.exec(text)?.[0]);
  assert.deepEqual(subjects.sort(), [':1', ':2', ':3', 'concurrency of 10']);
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

test('an argument after the options fails a call as its other errors do', async (t) => {
  /** @type {any} */
  const node = await openOne(t);
  const [queue, late] = [node.queue('q'), { delay: 1000 }];
  const message =
    'add(data, options): surplus argument (Object); a job has no name, so put one into its data';
  await assert.rejects(queue.add('name', {}, late), { message });
  await assert.rejects(queue.key('k').pause(undefined, late), /pause\(options\): surplus/);
  await assert.rejects(node.commit([], {}, late), /surplus/);
  assert.throws(() => node.transaction().add(queue, 'name', {}, late), /surplus/);
  assert.throws(() => node.partition('p').scan({}, late), /surplus/);
});
