// @ts-check
'use strict';

const assert = require('node:assert/strict');
const fs = require('node:fs');
const path = require('node:path');
const { describe, test } = require('node:test');
const { open } = require('../../index.js');
const { LINUX } = require('../nodes.js');
const { connected, fill, freshPath, isRunning, numbers, spawned } = require('./pipeproc-nodes.js');
const { Program, until } = require('./processes.js');

/** @typedef {import('./pipeproc-nodes.js').Client} Client */
/** @typedef {import('./pipeproc-nodes.js').Log} Log */
/** @typedef {import('../../compat/pipeproc/index.js').Processor} Processor */

const COPY = { name: 'copy', from: 't', to: 'out', reclaimTimeout: -1 };

/** @type {(client: Client, topic: string) => Promise<number[]>} */
const output = (client, topic) =>
  client.waitForProcs().then(() => client.range(topic).then(numbers));
/** @type {(file: string) => Promise<number>} */
const pidIn = async (file) =>
  until('a run', () => (fs.existsSync(file) ? Number(fs.readFileSync(file, 'utf8')) : 0));

/**
 * A processor whose first call never finishes. That call writes the process id to `body.file`.
 * @type {Processor}
 */
function stuckOnce({ body }, done) {
  const fs = require('node:fs');
  if (fs.existsSync(body.file)) return done(null, { n: process.pid });
  fs.writeFileSync(body.file, String(process.pid));
  while (body.blocks) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
}

describe('systemProcs', { concurrency: 3 }, () => {
  test('a processor is a function or a module, with a callback or a promise', async (t) => {
    const client = await spawned(t, { workers: 1 });
    const folder = freshPath();
    fs.mkdirSync(folder);
    const modules = Object.entries({
      'plain.js': 'module.exports = (log, done) => done(null, log.body);',
      'compiled.js': 'exports.default = async (log) => log.body;',
      'module.mjs': 'export default async (log) => log.body;',
    }).map(([name, text]) => {
      fs.writeFileSync(path.join(folder, name), text);
      return path.join(folder, name);
    });
    /** @type {{ [name: string]: Processor }} */
    const functions = {
      callback: (log, done) => setImmediate(done, null, log.data),
      promise: (log) => Promise.resolve(log.body),
      synchronous: (log) => log.body,
      async method(log) {
        return log.body;
      },
    };
    const relative = path.relative('.', path.join(folder, 'plain'));
    const processors = [...modules, relative, ...Object.values(functions)];
    for (const [at, processor] of processors.entries()) {
      const proc = await client.systemProc({ name: `p${at}`, from: 't', to: `t${at}`, processor });
      assert.deepEqual([proc.name, proc.topic, proc.status], [`p${at}`, 't', 'active']);
    }
    await fill(client, 't', [0, 1]);
    for (const at of processors.keys()) assert.deepEqual(await output(client, `t${at}`), [0, 1]);
  });

  test('each source has a proc with its count, and each target the whole result', async (t) => {
    const client = await spawned(t, { workers: 1 });
    await Promise.all([fill(client, 'a', [1, 2, 3]), fill(client, 'b', [10])]);
    /** @type {(input: Log | Log[]) => Promise<object>} */
    const processor = async (input) => [input].flat().map((_, __, all) => ({ n: all.length }));
    const options = { name: 's', from: ['a', 'b'], to: ['x', 'y'], count: 3, processor };
    await client.systemProc({ ...options, from: ['a'] });
    await client.waitForProcs();
    const procs = await client.systemProc(options);
    assert.deepEqual([procs[0].name, procs[1].name, procs.length], ['s__a', 's__b', 2]);
    await client.systemProc({ name: 'next', from: 'x', to: 'z', count: 1, processor });
    await client.systemProc({ name: 'empty', from: 'x', to: 'z', processor: async () => {} });
    await client.systemProc({ name: 'sink', from: 'x', processor: async () => 'ignored' });
    assert.deepEqual(await output(client, 'y'), [3, 3, 3, 1]);
    await fill(client, 'b', [11, 12]);
    assert.deepEqual(await output(client, 'x'), [3, 3, 3, 1, 2, 2]);
    assert.deepEqual(await output(client, 'z'), [1, 1, 1, 1, 1, 1]);
  });

  test('a bad systemProc creates no proc', async (t) => {
    const client = await spawned(t);
    for (const processor of [undefined, '', 7, {}, Math.max]) {
      const options = { ...COPY, processor: /** @type {never} */ (processor) };
      await assert.rejects(client.systemProc(options), { message: 'no_valid_processor_provided' });
    }
    await client.proc('other', { name: 'copy__b' });
    const taken = client.systemProc({ ...COPY, from: ['a', 'b'], processor: stuckOnce });
    await assert.rejects(taken, { message: 'proc_name_not_unique' });
    for (const name of ['copy', 'copy__a'])
      await assert.rejects(client.inspectProc(name), { message: 'invalid_proc' });
  });

  test('every kind of failure reclaims, and holds up no other proc', async (t) => {
    const client = await spawned(t, { workers: 1 });
    const processors = {
      callback: '(log, done) => done("an expected failure")',
      rejects: 'async () => { throw "an expected failure"; }',
      throws: '(log, done) => { throw "an expected failure"; }',
      text: 'async () => "no object"',
      missing: freshPath(),
      exits: '() => process.exit(0)',
    };
    for (const [name, processor] of Object.entries(processors))
      await client.systemProc({ ...COPY, name, processor, maxReclaims: 2 });
    const hangs = { name: 'hangs', processor: '(log, done) => {}', reclaimTimeout: 100 };
    await client.systemProc({ ...COPY, ...hangs, maxReclaims: 2 });
    await client.systemProc({ ...COPY, processor: async (log) => log.body });
    await fill(client, 't', [0]);
    assert.deepEqual(await output(client, 'out'), [0]);
    for (const name of [...Object.keys(processors), 'hangs']) {
      const { status, reclaims } = await client.inspectProc(name);
      assert.deepEqual([name, status, reclaims], [name, 'disabled', 2]);
    }
  });

  test('a systemProc runs again after a restart, until it is destroyed', async (t) => {
    const options = { memory: false, location: freshPath() };
    const first = await spawned(t, options);
    const processor = 'async (log) => log.body';
    const remote = await connected(t, first);
    for (const name of ['a', 'b', 'c'])
      await remote.systemProc({ name, from: 't', to: [`${name}1`, `${name}2`], processor });
    await first.destroyProc('a');
    await first.shutdown();

    const client = await spawned(t, { ...options, workers: 1 });
    await fill(client, 't', [0]);
    for (const topic of ['b1', 'b2']) assert.deepEqual(await output(client, topic), [0]);
    const join = client.pipeProcNode?.address.replace('ipc://', 'unix:');
    const node = await open({ client: true, join });
    await (await node.findProc('b')).destroy().finally(() => node.close());
    await fill(client, 't', [1]);
    assert.deepEqual(await output(client, 'c1'), [0, 1]);
    assert.deepEqual(await output(client, 'b1'), [0]);
    await assert.rejects(client.length('a1'), { message: 'invalid_topic' });
  });

  test('a worker claims only with spare capacity, and ends at shutdown', LINUX, async (t) => {
    const client = await spawned(t, { workers: 1, workerConcurrency: 2 });
    const files = { a: freshPath(), b: freshPath(), c: freshPath() };
    for (const [at, name] of Object.keys(files).entries())
      await client.systemProc({ ...COPY, name, from: name, count: at + 1, processor: stuckOnce });
    for (const [topic, file] of Object.entries(files)) {
      await client.commit({ topic, body: { file } });
      if (topic !== 'c') await pidIn(file);
    }
    assert.ok(await client.proc('c', { name: 'c' }));
    await client.shutdown();
    assert.deepEqual([isRunning(await pidIn(files.a)), fs.existsSync(files.c)], [false, false]);
  });

  test('a worker is replaced after workerRestartAfter runs', async (t) => {
    const client = await spawned(t, { workers: 1, workerRestartAfter: 2 });
    await client.systemProc({ ...COPY, processor: async () => ({ n: process.pid }) });
    await fill(client, 't', [0, 1, 2]);
    const [first, second, third] = await output(client, 'out');
    assert.deepEqual([first === second, second === third], [true, false]);
  });

  test("a killed worker's claim is taken over, also without a reclaim timeout", async (t) => {
    const client = await spawned(t, { workers: 2 });
    const [file, other] = [freshPath(), freshPath()];
    await client.systemProc({ ...COPY, processor: stuckOnce });
    await client.systemProc({ ...COPY, name: 'held', from: 'u', processor: stuckOnce });
    await client.commit({ topic: 'u', body: { file: other } });
    await pidIn(other);
    await client.commit({ topic: 't', body: { file } });
    const pid = await pidIn(file);
    await client.systemProc({ ...COPY, name: 'lost', from: 'v', processor: (log) => log.body });
    await fill(client, 'v', [7]);
    // A claim that no worker has reported, as happens when a worker dies while claiming.
    assert.ok(await client.proc('v', { name: 'lost' }));

    process.kill(pid, 'SIGKILL');
    await client.waitForProcs(['copy', 'lost']);
    assert.equal(await client.length('out'), 2);
    assert.equal((await client.inspectProc('held')).lastAckedRange, '');
  });

  test('a worker that is blocked past its reclaimTimeout is replaced', LINUX, async (t) => {
    const client = await spawned(t, { workers: 1 });
    const file = freshPath();
    const options = { ...COPY, name: 'blocks', from: 'u', to: [], maxReclaims: -1 };
    await client.systemProc({ ...options, reclaimTimeout: 500, processor: stuckOnce });
    await client.systemProc({ ...COPY, processor: (log) => log.body });
    await client.commit({ topic: 'u', body: { file, blocks: true } });
    const pid = await pidIn(file);
    await fill(client, 't', [0]);
    await until('the end of the worker', () => !isRunning(pid));
    await client.waitForProcs('copy');
    assert.deepEqual(numbers(await client.range('out')), [0]);
  });

  test('a blocked worker ends with its parent, and a restart frees its claim', LINUX, async (t) => {
    const options = { socket: `ipc://${freshPath()}`, location: freshPath(), workers: 1 };
    const [parent, file] = [new Program(t, require.resolve('./pipeproc-program.js')), freshPath()];
    await parent.call('spawn', options);
    await parent.call('systemProc', { ...COPY, processor: String(stuckOnce) });
    await parent.call('commit', { topic: 't', body: { file, blocks: true } });
    const pid = await pidIn(file);
    await parent.kill();
    await until('the end of the worker', () => !isRunning(pid));
    assert.equal((await output(await spawned(t, { ...options, memory: false }), 'out')).length, 1);
  });
});
