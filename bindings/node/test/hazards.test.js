// @ts-check
'use strict';
// Common hazards of native bindings: nodes, threads and processes that end at awkward times.

const assert = require('node:assert/strict');
const { execFileSync, fork } = require('node:child_process');
const { once } = require('node:events');
const { test } = require('node:test');
const { Worker } = require('node:worker_threads');
const { open } = require('../index.js');
const { LINUX, lonely, openOne, runAlone } = require('./nodes.js');

const MEMORY = { memory: true, shards: 4 };

test('pending operations end when their node closes', async () => {
  const node = await open(MEMORY);
  const users = node.partition('users');
  node.handle('wait', () => new Promise(() => {}));
  const scan = users.scan();
  const calls = [
    ...Array.from({ length: 1000 }, (_, i) => users.put(`${i}`, 'x')),
    ...Array.from({ length: 10 }, () => node.request('key', 'wait', '', { timeout: 60_000 })),
    node.track('key'),
    scan.next(),
    users.watch().next(),
  ];
  const settled = Promise.allSettled(calls);
  await node.close({ timeout: 1000 });
  for (const call of await settled) {
    if (call.status === 'rejected') assert.match(call.reason.code, /^RING_/);
  }
});

test('closing a node is idempotent', async () => {
  const node = await open(MEMORY);
  const [first, second] = [node.close(), node.close()];
  assert.equal(first, second);
  await first;
  await node.close();
  await node[Symbol.asyncDispose]();
});

test('a closed node rejects calls', async () => {
  const node = await open(MEMORY);
  const users = node.partition('users');
  node.handle('greet', () => 'hello');
  const closing = node.close();
  const closed = { code: 'RING_CLOSED', outcomeUnknown: false };
  for (const state of ['closing', 'closed']) {
    await assert.rejects(users.get('ada'), closed, state);
    await assert.rejects(users.scan().next(), closed, state);
    await assert.rejects(node.request('ada', 'greet'), closed, state);
    await assert.rejects(node.leave(), closed, state);
    await assert.rejects(node.track('ada'), closed, state);
    assert.throws(() => node.handle('other', () => {}), closed, state);
    assert.throws(() => node.owner('ada'), closed, state);
    assert.throws(() => node.members(), closed, state);
    await closing;
  }
  node.ref().unref();
  assert.equal(node.unhandle('greet'), true);
});

test('a child process opens its own node and inherits nothing', LINUX, async (t) => {
  const node = await openOne(t, { listen: '127.0.0.1:0' });
  const child = fork(require.resolve('./child.js'));
  const [found] = await once(child, 'message');
  assert.equal(found, 'countess');
  await once(child, 'exit');
  // No socket or file of this process is open in its children.
  const files = execFileSync('ls', ['-l', '/proc/self/fd'], { encoding: 'utf8' }).split('\n');
  const inherited = files.filter((file) =>
    / [3-9]\d* -> (socket|anon_inode)| \d{2,} -> (socket|anon_inode)/.test(file),
  );
  assert.deepEqual(inherited, []);
  assert.equal(await node.partition('users').get('ada'), undefined);
});

test('terminating a worker stops its nodes in any state', async (t) => {
  const program = () => `
    const { open } = require(${JSON.stringify(require.resolve('../index.js'))});
    const { parentPort } = require('node:worker_threads');
    (async () => {
      open(${JSON.stringify(lonely(t))}).catch(() => {});
      const node = await open({ memory: true, shards: 4, log: () => {}, logLevel: 'trace' });
      const users = node.partition('users');
      node.handle('wait', () => new Promise(() => {}));
      const go = () => users.put('key', 'value').then(go);
      for (let i = 0; i < 100; i++) go();
      for (let i = 0; i < 100; i++) node.request('key', 'wait');
      users.watch();
      parentPort.postMessage('busy');
    })();`;
  for (let round = 0; round < 5; round++) {
    const workers = Array.from({ length: 4 }, () => new Worker(program(), { eval: true }));
    await Promise.all(workers.map((worker) => once(worker, 'message')));
    await Promise.all(workers.map((worker) => worker.terminate()));
  }
});

test('a process exits when nothing is pending, with nodes open or closed', async () => {
  const out = await runAlone(`
    const closed = await open({ memory: true });
    await closed.close();
    const node = await open({ memory: true });
    await node.partition('users').put('ada', 'countess');
    console.log('done');`);
  assert.equal(out, 'done\n');
});

test('an unread watch or observer keeps no process alive after the close', async () => {
  const out = await runAlone(`
    const node = await open({ memory: true });
    await node.partition('users').watch().ready();
    await node.election('boss').observe().next();
    const lease = await node.lock('door').acquire();
    await node.close();
    console.log(lease.isHeld, lease.signal.aborted);`);
  assert.equal(out, 'false true\n');
});

test('a lease alone does not keep a process alive', async () => {
  const out = await runAlone(`
    const node = await open({ memory: true });
    console.log((await node.lock('door').acquire()).isHeld);`);
  assert.equal(out, 'true\n');
});

test('an aborted open rejects, and the process exits cleanly', async (t) => {
  const program = () => `
    const controller = new AbortController();
    const opening = open({ ...${JSON.stringify(lonely(t))}, signal: controller.signal });
    setTimeout(() => controller.abort(), 10);
    await opening.catch((error) => console.log(error.name));`;
  for (let round = 0; round < 10; round++) {
    assert.equal(await runAlone(program()), 'AbortError\n');
  }
});

test('a handler, a stream or a referenced node keeps a process alive', async () => {
  // The timer alone does not keep the process alive.
  const later = (/** @type {string} */ run) =>
    `setTimeout(() => { console.log('alive'); ${run} }, 200).unref();`;
  const programs = [
    `node.handle('greet', () => 'hello'); ${later("node.unhandle('greet')")}`,
    `const watch = node.partition('users').watch(); ${later('watch.return()')}`,
    `node.ref(); ${later('node.unref()')}`,
    `node.ref(); ${later('node.close()')}`,
  ];
  for (const program of programs) {
    assert.equal(
      await runAlone(`const node = await open({ memory: true }); ${program}`),
      'alive\n',
      program,
    );
  }
});

test('a process may exit at any time', async (t) => {
  const busy = () => `
    open(${JSON.stringify(lonely(t))});
    const node = await open({ memory: true, log: () => {}, logLevel: 'trace' });
    const go = () => node.partition('users').put('key', 'value').then(go);
    for (let i = 0; i < 100; i++) go();
    await node.partition('users').get('key');`;
  for (let round = 0; round < 5; round++) await runAlone(`${busy()} process.exit();`);
});

test('an exception in a listener reaches the application, and no event is lost', async () => {
  const out = await runAlone(`
    const errors = new Set();
    process.on('uncaughtException', (error) => errors.add(error.message));
    const node = await open({ memory: true, shards: 4, log: () => { throw new Error('log'); } });
    node.ref(); // waiting for an event does not keep the process alive
    node.on('steal', () => { throw new Error('steal'); });
    node.on('close', () => { throw new Error('close'); });
    await new Promise((resolve) => node.on('ready', resolve));
    await node.partition('users').put('ada', 'countess');
    await node.close();
    await new Promise(setImmediate);
    console.log([...errors].sort().join());`);
  assert.equal(out, 'close,log,steal\n');
});

test('a thousand rounds of open and close leak nothing', LINUX, () => {
  // Measure in a separate process with one malloc arena, after a garbage collection, so that
  // garbage, earlier tests and the number of cores do not affect the result.
  const program = require.resolve('./rounds.js');
  const env = { ...process.env, MALLOC_ARENA_MAX: '1' };
  const out = execFileSync(process.execPath, ['--expose-gc', program], { env, encoding: 'utf8' });
  const { before, after } = JSON.parse(out);
  assert.ok(after.files <= before.files, `${before.files} files, then ${after.files}`);
  assert.ok(after.threads <= before.threads, `${before.threads} threads, then ${after.threads}`);
  const grown = (after.memory - before.memory) / (1 << 20);
  assert.ok(grown < 50, `${grown.toFixed()} MiB more`);
});

test('the event loop keeps running while a node opens, works and closes', async (t) => {
  let [last, longest, turns] = [performance.now(), 0, 0];
  let isOver = false;
  const heartbeat = () => {
    const now = performance.now();
    longest = Math.max(longest, now - last);
    last = now;
    turns++;
    if (!isOver) setImmediate(heartbeat);
  };
  heartbeat();
  const forever = new AbortController();
  const opening = open({ ...lonely(t), signal: forever.signal });
  const node = await open(MEMORY);
  const users = node.partition('users');
  const caller = async (/** @type {unknown} */ _, /** @type {number} */ key) => {
    for (let i = 0; i < 50; i++) await users.put(`${key}`, 'x');
  };
  await Promise.all(Array.from({ length: 1000 }, caller));
  await node.close();
  forever.abort();
  await assert.rejects(opening, { name: 'AbortError' });
  isOver = true;
  assert.ok(turns > 20, `${turns} turns`);
  // 3 s is far longer than an event loop turn on a busy machine, and shorter than any wait in the
  // library.
  assert.ok(longest < 3000, `${longest.toFixed()} ms without a turn`);
});
