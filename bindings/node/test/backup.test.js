// @ts-check
'use strict';

const assert = require('node:assert/strict');
const { once } = require('node:events');
const fs = require('node:fs');
const { test } = require('node:test');
const { pathToFileURL } = require('node:url');
const { Worker } = require('node:worker_threads');
const { checkBackup, listBackup, open, recover, restore } = require('../index.js');
const { makeFolder, neighbours, openOne, openTwo, runAlone } = require('./nodes.js');

/** Bypasses the type checker. @param {unknown} value @returns {any} */
const any = (value) => value;

/** Creates a backup with each kind of data. @param {import('node:test').TestContext} t */
async function saved(t) {
  const [node, folder] = [await openOne(t), makeFolder(t)];
  const revision = await node.partition('users').put('ada', 'countess');
  await node.semaphore('jobs', 2).acquire();
  await node.topic('words').commit('hello');
  await node.topic('words').proc('shout').create();
  const file = `${folder}/saved`;
  return { node, folder, file, revision, summary: await node.backup(file) };
}

test('the contents of a backup can be read, also in a process without a node', async (t) => {
  const begun = Date.now();
  const { file, summary } = await saved(t);
  assert.equal(summary.bytes, fs.statSync(file).size);
  assert.ok(summary.begunAt > begun - 1000);
  let bytes = 0;
  const listing = await listBackup(pathToFileURL(file), { onProgress: (p) => (bytes = p.bytes) });
  for (const part of [summary, listing.summary, ...listing.topics]) assert.equal(part.records, 1);
  assert.deepEqual(listing, {
    summary,
    partitions: [{ name: 'users', keys: 1, bytes: 11 }],
    semaphores: [{ name: 'jobs', permits: 2 }],
    topics: [{ name: 'words', logs: 1, bytes: 5 }],
    procs: [{ name: 'shout', topic: 'words' }],
  });
  assert.ok(bytes > 0);
  const program = 'console.log((await libring.checkBackup(process.env.file)).checksum)';
  assert.equal(await runAlone(program, { file }), `${summary.checksum}\n`);
});

test('a merge writes only the keys that are absent and have not expired', async (t) => {
  const [node, file] = [await openOne(t), `${makeFolder(t)}/saved`];
  const sessions = node.partition('sessions');
  for (const key of ['ada', 'alan', 'grace']) await sessions.put(key, 'old', { ttl: 3_600_000 });
  await sessions.put('host', 'old', { whileUp: true });
  await node.backup(file);
  await sessions.clear();
  for (const key of ['alan', 'edsger']) await sessions.put(key, 'new');

  assert.deepEqual(await sessions.restoreMerging(file), { written: 2, kept: 1, skipped: 1 });
  const items = (await sessions.scan().toArray()).map(({ key, value }) => `${key} ${value}`);
  assert.deepEqual(items, ['ada old', 'alan new', 'edsger new', 'grace old']);
  assert.ok(Number((await sessions.ttl('ada'))?.left) <= 3_600_000);
  assert.deepEqual(await sessions.restoreMerging(file), { written: 0, kept: 3, skipped: 1 });
  const copied = await node.partition('copy').restoreMerging(file, { source: 'sessions' });
  assert.equal(copied.written, 3);

  await assert.rejects(sessions.restoreMerging(file, any({ replace: true })), /TypeError.*replace/);
  await assert.rejects(sessions.restore(file, any({ merge: true })), /TypeError.*merge/);
  const signal = AbortSignal.abort();
  await assert.rejects(sessions.restoreMerging(file, { signal }), { code: 'RING_CANCELLED' });
});

test('a restore changes the number of shards', async (t) => {
  const { folder, file, revision } = await saved(t);
  const data = `${folder}/new`;
  for (const shards of [0, 1.5, 65537])
    await assert.rejects(restore(file, { data, shards }), { code: 'RING_INVALID' });
  await assert.rejects(recover([folder], any({ data, shards: 7 })), { code: 'RING_INVALID' });
  await restore(file, { data, shards: 7 });
  const node = await open({ data });
  assert.equal((await node.backup(file)).shards, 7);
  assert.equal((await node.partition('users').get('ada'))?.revision, revision);
  await node.close();
});

test('the large numbers of a restored cluster stay exact, and it can be recovered', async (t) => {
  const { folder, file, revision } = await saved(t);
  const first = { data: `${folder}/new`, name: 'a', cluster: 'second' };
  await restore(file, { ...first, replication: 5 });
  const node = await open(first);
  const [users, jobs] = [node.partition('users'), node.semaphore('jobs')];
  assert.equal(await node.replication(), 5);
  assert.equal((await users.get('ada'))?.revision, revision);
  const next = await users.put('ada', 'again');
  const lease = await jobs.acquire();
  assert.ok(next > 2 ** 50 && lease.token > 2 ** 50);
  assert.equal((await users.info()).revision, next);
  assert.equal((await jobs.read())?.holders[0].token, lease.token);
  await lease.release();
  await node.ack(any(await node.topic('words').proc('shout').claim()).token);

  const third = { data: `${folder}/third` };
  await assert.rejects(recover([first.data], third), { code: 'RING_AGAIN' });
  await node.close();
  await assert.rejects(recover([first.data, first.data], third), { code: 'RING_CONFLICT' });
  const { cluster, shards } = await recover([first.data], third);
  assert.deepEqual([cluster, shards.length, shards[0].source], ['second', 4, first.data]);
});

test('bad files and arguments fail with the right codes', async (t) => {
  const { node, folder, file, summary } = await saved(t);
  fs.truncateSync(file, summary.bytes - 1);
  await assert.rejects(checkBackup(file), { code: 'RING_BAD_BACKUP', outcomeUnknown: false });
  fs.writeFileSync(file, 'a letter that somebody wants to keep');
  await assert.rejects(node.backup(file), { code: 'RING_EXISTS' });
  for (const wrong of [
    () => checkBackup(any(7)),
    () => checkBackup(folder),
    () => node.backup(file, any({ timeout: 1 })),
    () => restore(file, any({})),
    () => recover(any(folder), { data: file }),
    () => recover([], { data: file }),
    () => node.partition('users').restore(file, any({ replace: 'no' })),
  ]) {
    await assert.rejects(wrong, { code: 'RING_INVALID' });
  }
});

test('a signal, an error in `onProgress` or a close ends a stalled backup', async (t) => {
  const [{ member, client }, folder] = [await openTwo(t), makeFolder(t)];
  await member.close();
  const ends = async (/** @type {object} */ options, /** @type {object} */ error) => {
    await assert.rejects(client.backup(`${folder}/never`, options), error);
    assert.deepEqual(fs.readdirSync(folder), []);
  };
  const controller = new AbortController();
  const aborted = { name: 'AbortError', code: 'RING_CANCELLED', cause: 'enough' };
  await ends({ signal: controller.signal, onProgress: () => controller.abort('enough') }, aborted);
  await ends({ signal: controller.signal }, aborted);
  await ends({ onProgress: () => assert.fail('mine') }, { message: 'mine' });
  await ends({ onProgress: () => client.close() }, { code: 'RING_CANCELLED' });
  await client.close();
  await ends({}, { code: 'RING_CLOSED' });
});

test('a backup ends with its Worker', async (t) => {
  const [options, folder] = [neighbours(t)('one'), makeFolder(t)];
  const program = `
    const { parentPort, workerData: { libring, options, folder } } = require('node:worker_threads');
    const { open } = require(libring);
    open(options).then(async (member) => {
      const client = await open({ client: true, join: [options.listen] });
      await member.close();
      await client.backup(folder + '/never', { onProgress: () => parentPort.postMessage(0) });
    });`;
  const workerData = { libring: require.resolve('../index.js'), options, folder };
  const worker = new Worker(program, { eval: true, workerData });
  await once(worker, 'message');
  assert.deepEqual(fs.readdirSync(folder), ['never.part']);
  await worker.terminate();
  assert.deepEqual(fs.readdirSync(folder), []);
});
