// @ts-check
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { setImmediate: nextTurn } = require('node:timers/promises');
const { Commits } = require('../../compat/pipeproc/commits.js');
const { Order } = require('../../compat/pipeproc/order.js');
const { connected, fill, numbers, spawned } = require('./pipeproc-nodes.js');
const { until } = require('./processes.js');

/** Values that the types forbid. @type {(value: unknown) => never} */
const bad = (value) => /** @type {never} */ (value);
const msOf = (/** @type {string} */ id) => id.split('-')[0];

/**
 * Commits five records in the groups [0, 1], [2, 3] and [4], each in a different millisecond.
 * @param {import('node:test').TestContext} t
 */
async function fiveLogs(t) {
  const client = await spawned(t);
  /** @type {string[]} */
  const ids = [];
  for (const ns of [[0, 1], [2, 3], [4]]) {
    ids.push(...(await fill(client, 't', ns)));
    await until('a later millisecond', () => Date.now() > Number(msOf(ids[ids.length - 1])) + 5);
  }
  return { client, ids };
}

test('commit gives an id, or an array for more than one log', async (t) => {
  const client = await spawned(t);
  assert.match(await client.commit({ topic: 'a', body: {} }), /^\d{13}-0$/);
  assert.match(bad(await client.commit([{ topic: 'a', body: [] }])), /^\d{13}-1$/);
  const ids = await client.commit(['a', 'B_-9', 'a'].map((topic) => ({ topic, body: {} })));
  assert.deepEqual(ids, [2, 0, 3].map((seq) => `${msOf(ids[0])}-${seq}`));
  assert.equal(await client.length('a'), 4);
});

test('bodies are plain JSON, as in PipeProc', async (t) => {
  const client = await spawned(t);
  const body = { sum: NaN, list: [undefined], half: '\ud83d', n: 2 ** 60 };
  await client.commit({ topic: 'a', body });
  const log = bad(await client.proc('a', { name: '\ud83d', offset: '>' }));
  assert.deepEqual(Object(log).body, JSON.parse(JSON.stringify(body)));
});

test('commits that are not awaited keep their order, also over several topics', async (t) => {
  const client = await connected(t, await spawned(t));
  const all = Array.from({ length: 300 }, (_, n) => n);
  const commits = all.map((n) => {
    const topics = n < 20 ? ['a'] : [['a'], ['a', 'b'], ['b', 'a'], ['a']][n % 4];
    return client.commit(topics.map((topic) => ({ topic, body: { n } })));
  });
  assert.deepEqual(numbers(await client.range('a')), all);
  const ids = await Promise.all(commits);
  for (const [n, { id }] of (await client.range('a')).entries())
    assert.equal(Array.isArray(ids[n]) ? ids[n][n % 4 === 1 ? 0 : 1] : ids[n], id);
});

test('a commit above a limit fails none of those around it', async (t) => {
  const client = await spawned(t, { ring: { limits: { valueBytes: 4096 } } });
  const commit = (/** @type {object} */ body) =>
    client.commit(['a', 'b'].map((topic) => ({ topic, body })));
  await Promise.all([
    commit({ n: 0 }),
    assert.rejects(commit({ text: 'x'.repeat(5000) }), { code: 'RING_INVALID' }),
    commit({ n: 1 }),
  ]);
  assert.deepEqual(numbers(await client.range('b')), [0, 1]);
});

test('a refused commit lets no later call overtake the commits before it', async () => {
  /** @type {string[]} */
  const begun = [];
  let finish = () => {};
  const slow = new Promise((resolve) => (finish = () => resolve('1-0')));
  /** @param {string} body */
  const commit = (body) => (body === 'slow' ? slow : Promise.reject(new Error('too large')));
  const several = async () => (begun.push('commit'), ['1-1', '1-0']);
  const order = new Order();
  const commits = new Commits(bad({ topic: () => ({ commit }), commit: several }));
  const send = (/** @type {string} */ body, topics = ['a']) =>
    commits.commit(topics.map((topic) => ({ topic, body })));
  const first = order.commit(() => send('slow'));
  await assert.rejects(order.commit(() => send('large')), { message: 'too large' });
  const later = [order.read(async () => begun.push('read')), send('', ['a', 'b'])];
  await nextTurn();
  assert.deepEqual(begun, []);
  finish();
  await Promise.all([first, ...later]);
  assert.deepEqual(begun.toSorted(), ['commit', 'read']);
});

test('a commit with a bad log adds nothing', async (t) => {
  const client = await spawned(t);
  const commit = (/** @type {unknown} */ log) =>
    client.commit([{ topic: 'a', body: {} }, bad(log)]);
  for (const topic of ['', 'a b', 'a#b', '{p}a', 'a\n', 'x'.repeat(256), 7, undefined])
    await assert.rejects(commit({ topic, body: {} }), { message: 'invalid_topic_format' });
  for (const body of ['text', 1, null, undefined, { n: 1n }, { toJSON() {} }])
    await assert.rejects(commit({ topic: 'a', body }), { message: 'invalid_log_format' });
  await assert.rejects(commit(null), { message: 'invalid_log_format', code: 'RING_INVALID' });
  await assert.rejects(client.commit([]), { message: 'uncommited' });
  await assert.rejects(client.length('a'), { message: 'invalid_topic', code: 'RING_NO_TOPIC' });
});

test('a log has an id, a parsed body, and a hidden alias of the body', async (t) => {
  const client = await spawned(t);
  const body = JSON.parse('{"__proto__":{"a":1},"text":"%EOM% é"}');
  const id = await client.commit(bad({ topic: 'a', body, other: true }));
  const [log] = await client.range('a');
  assert.deepEqual(log, { id, body });
  assert.equal(log.data, log.body);
});

test('range and revrange take ids, timestamps and sequence numbers', async (t) => {
  const { client, ids } = await fiveLogs(t);
  const [first, second, third] = [0, 2, 4].map((at) => msOf(ids[at]));
  /** @type {[import('../../compat/pipeproc/index.js').RangeOptions, number[]][]} */
  const cases = [
    [{}, [0, 1, 2, 3, 4]],
    [{ start: '', end: '', exclusive: true, limit: 0 }, [0, 1, 2, 3, 4]],
    [{ start: ids[1], end: ids[3], limit: -1 }, [1, 2, 3]],
    [{ start: ids[1], end: ids[3], exclusive: true }, [2]],
    [{ start: ':0', end: ':2' }, [0, 1, 2]],
    [{ start: ':0', exclusive: true }, [1, 2, 3, 4]],
    [{ start: second, end: Number(second) }, [2, 3]],
    [{ start: first, end: third, exclusive: true }, [0, 1, 2, 3, 4]],
    [{ start: second, end: ':4', exclusive: true }, [2, 3]],
    [{ start: ids[0], end: second, exclusive: true }, [1, 2, 3]],
    [{ start: Number(first) + 1, end: Number(third) - 1 }, [2, 3]],
    [{ start: ':3', end: ':1' }, []],
  ];
  for (const [options, expected] of cases) {
    assert.deepEqual(numbers(await client.range('t', options)), expected);
    const swapped = { ...options, start: options.end, end: options.start };
    assert.deepEqual(numbers(await client.revrange('t', swapped)), expected.toReversed());
  }
  assert.deepEqual(numbers(await client.range('t', { start: ':1', limit: 2 })), [1, 2]);
  assert.deepEqual(numbers(await client.revrange('t', { start: ':3', limit: 2 })), [3, 2]);
});

test('ranges refuse unknown topics, bad bounds and sequence numbers not stored', async (t) => {
  const client = await spawned(t);
  await fill(client, 't', [0, 1]);
  for (const read of [client.range, client.revrange]) {
    for (const topic of ['none', 'a b'])
      await assert.rejects(read(topic, { start: 'x' }), { message: 'invalid_topic' });
    for (const start of ['x', '>', '1-', ':', ':-1', '9'.repeat(20)])
      await assert.rejects(read('t', { start }), { message: 'invalid_range_offset' });
    for (const options of [{ start: ':2' }, { end: ':2' }])
      await assert.rejects(read('t', options), { message: 'invalid_tone_id_search' });
  }
});

test('a proc starts after the log that its offset names', async (t) => {
  const { client, ids } = await fiveLogs(t);
  /** @type {[string, number[]][]} */
  const cases = [
    ['>', [0, 1, 2, 3, 4]],
    ['', [0, 1, 2, 3, 4]],
    [':0', [1, 2, 3, 4]],
    [ids[2], [3, 4]],
    [msOf(ids[2]), [4]],
    ['$>', []],
  ];
  for (const [offset, expected] of cases) {
    const logs = await client.proc('t', { name: `at ${offset}`, offset, count: 9 });
    assert.deepEqual(numbers(logs), expected);
  }
  await fill(client, 't', [5]);
  assert.deepEqual(numbers(await client.proc('t', { name: 'at $>', offset: '$>' })), [5]);
  const message = 'invalid_range_offset';
  await assert.rejects(client.proc('t', { name: 'bad', offset: 'x' }), { message });
});

test('gc removes old logs, but none that a new or disabled proc has yet to ack', async (t) => {
  const client = await spawned(t, { gc: { minPruneTime: 1, interval: 20 } });
  await client.proc('kept', { name: 'new' });
  await client.proc('kept', { name: 'disabled' });
  await client.disableProc('disabled');
  await fill(client, 'kept', [0, 1, 2]);
  const collected = async () => {
    await fill(client, 'later', [0]);
    await until('gc', async () => (await client.length('later')) === 0);
  };
  await collected();
  await client.proc('kept', { name: 'new', count: 2 });
  await client.ack('new');
  await collected();
  assert.equal(await client.length('kept'), 3);

  await client.destroyProc('disabled');
  await collected();
  assert.deepEqual(numbers(await client.range('kept')), [2]);
  const message = 'invalid_tone_id_search';
  await assert.rejects(client.range('kept', { start: ':1' }), { message });
  assert.match((await client.inspectProc('new')).lastAckedRange, /-0\.\.\d+-1$/);
});
