// @ts-check
'use strict';
// The example `upload.js` on real processes, of which a worker and a leader are killed.

const assert = require('node:assert/strict');
const { spawn } = require('node:child_process');
const { once } = require('node:events');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { open } = require('../index.js');
const { openUploads } = require('../examples/upload.js');
const { makeFolder, persist } = require('./nodes.js');
const { checkUpload } = require('./upload-checks.js');

const MEMBERS = ['m1', 'm2', 'm3'];
const FILES = Array.from({ length: 12 }, (_, index) => `file-${index}`);

/** A member, or a worker whose uploads stop after their first part until it gets a message. */
const PROGRAM = `
  const options = JSON.parse(process.argv[1]);
  const released = require('node:events').once(process, 'message');
  process.on('disconnect', () => process.exit());
  require('../index.js').open(options).then(async (node) => {
    const store = async (file, part) => part > 1 && released;
    if (options.client) await require('../examples/upload.js').startWorker(node, store);
    process.send(String(node.ref().whoami()));
  });`;

/** @typedef {import('node:child_process').ChildProcess} ChildProcess */

/** @param {ChildProcess} child */
async function kill(child) {
  if (child.kill('SIGKILL')) await once(child, 'exit');
}

/**
 * Waits until a worker has reported progress on all files.
 * @param {import('./upload-checks.js').Uploads} uploads
 * @param {string} worker
 */
async function untilRunning(uploads, worker) {
  for (const file of FILES) {
    for (;;) {
      const info = await persist(() => uploads.status(file));
      if (info?.worker === worker && info.progress?.part === 1) break;
      await sleep(50, undefined, { ref: false });
    }
  }
}

test('uploads survive `kill -9` of a worker and of the leader of their shard', async (t) => {
  /** @type {ChildProcess[]} */
  const children = [];
  /** @type {import('../index.js').RingNode | undefined} */
  let node = undefined;
  t.after(async () => {
    await node?.close();
    await Promise.all(children.map(kill));
  });
  const start = async (/** @type {import('../index.js').Options} */ options) => {
    const child = spawn(process.execPath, ['-e', PROGRAM, JSON.stringify(options)], {
      cwd: __dirname,
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    });
    children.push(child);
    const [id] = await Promise.race([once(child, 'message'), once(child, 'exit')]);
    assert.equal(typeof id, 'string', `${options.name} has exited`);
    return { child, id: BigInt(id) };
  };
  const folder = makeFolder(t);
  const join = MEMBERS.map((name) => `unix:${folder}/${name}.sock`);
  const common = { join, timeout: 60_000 };
  const members = await Promise.all(
    MEMBERS.map((name, at) => {
      const own = { name, listen: join[at], data: `${folder}/${name}` };
      return start({ ...common, ...own, expect: 3, shards: 2, gossip: false });
    }),
  );
  node = await open({ ...common, client: true });
  const uploads = await openUploads(node);
  await node.queue('uploads').configure({ stallTimeout: 2000, backoff: { min: 10, max: 10 } });
  for (const file of FILES) await uploads.start(file, 3);
  const waits = Promise.all(FILES.map(uploads.wait));

  const first = await start({ ...common, client: true, name: 'first' });
  await untilRunning(uploads, 'first');
  await kill(first.child);
  const second = await start({ ...common, client: true, name: 'second' });
  await untilRunning(uploads, 'second');
  const { failures } = (await uploads.status(FILES[0])) ?? assert.fail();
  assert.ok(failures?.some(({ type, worker }) => type === 'stall' && worker === 'first'));
  assert.equal(await uploads.cancel(FILES[0]), true);

  // The commits, further cancellations and the leader's death race with each other.
  const { leader } = await node.partition('uploads').info();
  second.child.send('release');
  const cancellations = FILES.slice(0, 6).map((file) => persist(() => uploads.cancel(file)));
  await Promise.race(cancellations);
  await kill(members.find(({ id }) => id === leader)?.child ?? assert.fail('no leader'));

  const cancelled = await Promise.all(cancellations);
  assert.equal(cancelled[0], true);
  for (const [at, info] of (await waits).entries())
    assert.deepEqual(await checkUpload(uploads, FILES[at], cancelled[at] ?? false), info);
});
