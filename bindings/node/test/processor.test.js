// @ts-check
'use strict';

const assert = require('node:assert/strict');
const { EventEmitter, once } = require('node:events');
const fs = require('node:fs');
const path = require('node:path');
const { test } = require('node:test');
const { setImmediate: turn } = require('node:timers/promises');
const { makeFolder, openOne, openTwo } = require('./nodes.js');

const never = () => new Promise(() => {});
const onError = () => {};

/**
 * @param {import('../index.js').RingNode} node
 * @param {string} topic
 */
async function texts(node, topic) {
  return (await node.topic(topic).range().toArray()).map((log) => log.text());
}

/**
 * @param {import('node:test').TestContext} t
 * @param {string} source
 */
function moduleOf(t, source) {
  const file = path.join(makeFolder(t), 'handler.mjs');
  fs.writeFileSync(file, `import { threadId } from 'node:worker_threads';\n${source}`);
  return file;
}

test('several sources take turns, and each output topic gets all results', async (t) => {
  const node = await openOne(t);
  for (const topic of 'ab') await node.topic(topic).commitAll([1, 2, 3]);
  const options = { from: ['a', 'b'], to: ['x', 'y'], count: 2, concurrency: 1, onError };
  const processor = await node.processor('p', options, async ({ topic, logs }) => {
    await turn();
    return [topic, ...logs];
  });
  await node.waitForProcs(['p__a', 'p__b']);
  for (const topic of 'xy')
    assert.match((await texts(node, topic)).join(''), /^([ab]12|[ab]3){4}$/);
  await processor.procs[0].destroy();
  assert.equal((await processor.ended)?.code, 'RING_NO_PROC');
  const { procs } = await node.processor('p', { from: 'b' }, never);
  assert.equal(procs[0].name, 'p__b');
});

test('records is an alias of logs that is not enumerable', async (t) => {
  const node = await openOne(t);
  await node.topic('in').commit('a');
  const claim = await node.topic('in').proc('manual').claim();
  assert.ok(claim && claim.records === claim.logs && !Object.keys(claim).includes('records'));
  assert.equal(Object.assign(claim, { records: 1 }).records, 1);
  const file = moduleOf(t, 'export default (batch) => [...batch.records, Object.keys(batch)];');
  await node.processor('p', { from: 'in', to: 'p' }, (b) => [...b.records, Object.keys(b)]);
  await node.processor('q', { from: 'in', to: 'q' }, file);
  await node.waitForProcs(['p', 'q']);
  const keys = '["logs","topic","token","reclaims","signal"]';
  for (const topic of 'pq') assert.deepEqual(await texts(node, topic), ['a', keys]);
});

test('a failing record is dead-lettered while another processor hangs', async (t) => {
  const node = await openOne(t);
  await node.topic('in').commitAll(['1', 'bad', '3']);
  await node.processor('stuck', { from: 'in', reclaimTimeout: Infinity }, never);
  const options = { from: 'in', to: 'out', count: 3, maxReclaims: 2, deadLetter: 'dead', onError };
  await node.processor('p', options, ({ logs }) => logs.map((log) => log.json()));
  await node.waitForProcs('p');
  assert.deepEqual([await texts(node, 'out'), await texts(node, 'dead')], [['1', '3'], ['bad']]);
});

test('a run that hangs loses its records, on this thread and on a worker', async (t) => {
  const node = await openOne(t);
  await node.topic('in').commit('a');
  const options = { from: 'in', to: 'out', reclaimTimeout: 200, maxReclaims: 1000, onError };
  await node.processor('here', options, ({ logs, reclaims, signal }) =>
    reclaims ? logs : once(signal, 'abort'),
  );
  const spins = 'export default ({ logs, reclaims }) => { while (!reclaims); return logs; };';
  await node.processor('there', options, moduleOf(t, spins));
  await node.waitForProcs();
  assert.deepEqual(await texts(node, 'out'), ['a', 'a']);
});

test('a worker is replaced after it dies, and after `restartAfter` runs', async (t) => {
  const node = await openOne(t);
  await node.topic('in').commitAll(['throw', 'exit', 'a', 'b']);
  const source = `export default ({ logs: [log], reclaims }) => {
    if (log.text() === 'throw' && !reclaims) throw new Error('as asked');
    if (log.text() === 'exit' && !reclaims) process.exit(3);
    return threadId;
  };`;
  const errors = /** @type {unknown[]} */ ([]);
  const options = { from: 'in', to: 'out', restartAfter: 2 };
  await node.processor('p', { ...options, onError: (e) => errors.push(e) }, moduleOf(t, source));
  await node.waitForProcs();
  const threads = (await texts(node, 'out')).map((id, _, [first]) => Number(id) - Number(first));
  assert.deepEqual(threads, [0, 2, 2, 3]);
  assert.match(String(errors), /as asked.*code 3$/);
});

test('handlers that block the event loop run once each', async (t) => {
  const node = await openOne(t);
  await node.topic('in').commitAll(['a', 'b', 'c']);
  const options = { from: 'in', to: 'out', shared: true, reclaimTimeout: 2000 };
  await node.processor('p', options, ({ logs: [log], reclaims }) => {
    if (log.text() === 'a') Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2500);
    return reclaims;
  });
  await node.waitForProcs();
  assert.deepEqual(await texts(node, 'out'), ['0', '0', '0']);
});

test('a late error on a worker is reported, and fails no other run', async (t) => {
  const node = await openOne(t);
  await node.topic('in').commitAll(['forgets', 'next']);
  const source = `let fail;
  export default async ({ logs: [log], reclaims }) => {
    if (log.text() === 'forgets') new Promise((_, reject) => (fail = reject));
    else if (fail) await new Promise(() => fail(new Error('late')));
    return reclaims;
  };`;
  const reports = /** @type {unknown[]} */ ([]);
  /** @type {import('../index.js').ProcessorOptions['onError']} */
  const report = (error, claim) => reports.push([String(error), claim]);
  await node.processor('p', { from: 'in', to: 'out', onError: report }, moduleOf(t, source));
  await node.waitForProcs();
  assert.deepEqual([await texts(node, 'out'), reports], [['0', '0'], [['Error: late', undefined]]]);
});

test('a forgotten promise fails its own run, even if an earlier run rejects it', async (t) => {
  const node = await openOne(t);
  await node.topic('in').commitAll(['connects', 'forgets']);
  const source = `let fail, timer;
  export default async ({ logs: [log], reclaims }) => {
    if (log.text() === 'connects') timer = setInterval(() => fail?.(new Error('lost')), 1);
    else if (timer) await new Promise(() => new Promise((_, reject) => (fail = reject)));
    return reclaims;
  };`;
  await node.processor('p', { from: 'in', to: 'out', onError }, moduleOf(t, source));
  await node.waitForProcs();
  assert.deepEqual(await texts(node, 'out'), ['0', '1']);
});

test('any thrown value gives a dead letter with a text', async (t) => {
  const node = await openOne(t);
  await node.topic('in').commitAll([0, 1, 2]);
  const source = `export default ({ logs: [log] }) => {
    const unreadable = { get message() { throw 1; }, get retryDelay() { throw 1; } };
    throw [new DOMException('slow'), new AggregateError(['a', 'b']), unreadable][log.json()];
  };`;
  const there = moduleOf(t, source);
  const handlers = { here: (await import(String(there))).default, there };
  for (const [name, handler] of Object.entries(handlers)) {
    await node.processor(name, { from: 'in', maxReclaims: 1, deadLetter: name, onError }, handler);
    await node.waitForProcs([name]);
    const letters = await node.topic(name).range().toArray();
    const errors = letters.map(({ headers }) => headers['dead.error']);
    assert.match(errors.join('|'), /^slow\|AggregateError: a; b\|.*message/);
  }
});

test('a stop waits for the calling handler only if that handler does not await it', async (t) => {
  const node = await openOne(t);
  const steps = new EventEmitter();
  const awaits = await node.processor('p', { from: 'a' }, async () => {
    await turn();
    await awaits.stop();
  });
  const starts = await node.processor('q', { from: 'b' }, async () => {
    starts.stop().then(() => steps.emit('stopped'));
    await node.partition('p').put('k', 'v');
  });
  await Promise.all([once(steps, 'stopped'), node.topic('b').commit('x')]);
  assert.equal((await starts.procs[0].inspect()).lag, 0);
  await Promise.all([awaits.ended, node.topic('a').commit('x')]);
  assert.equal((await awaits.procs[0].inspect()).lag, 0);
});

test('stopping waits for a run, and a time limit or closing releases its records', async (t) => {
  const { member, client } = await openTwo(t);
  await member.topic('in').commitAll(['a', 'b']);
  const runs = new EventEmitter();
  const handler = () => new Promise((finish) => runs.emit('run', finish));
  const options = { from: 'in', reclaimTimeout: Infinity };
  const start = () => Promise.all([once(runs, 'run'), client.processor('p', options, handler)]);
  const [[finish], processor] = await start();
  await Promise.all([processor.stop(), turn().then(finish)]);
  await (await start())[1].stop({ timeout: 1 });
  await start();
  await client.close();
  const claim = await member.topic('in').existingProc('p').claim({ wait: 60_000 });
  assert.deepEqual([claim?.logs[0].text(), claim?.reclaims], ['b', 0]);
});

test('an invalid processor creates no proc', async (t) => {
  const node = await openOne(t);
  const wrongs = [{ from: [] }, { to: 'a b' }, { count: 0 }, { restartAfter: 1 }, { offset: '?' }];
  for (const wrong of [...wrongs, { to: ['a', 'a'] }]) {
    const started = node.processor('p', { from: 'in', ...wrong }, never);
    await assert.rejects(started, { code: 'RING_INVALID' });
  }
  await assert.rejects(node.processor('p', { from: 'in' }, moduleOf(t, '')), /not a function/);
  assert.deepEqual(await node.procs(), []);
});
