// @ts-check
'use strict';
// Long operations take no descriptor, and native handles need no turn of the event loop to end.

const assert = require('node:assert/strict');
const { execFile } = require('node:child_process');
const { test } = require('node:test');
const { promisify } = require('node:util');

/**
 * Runs a program that has `node`, `many` and `gc`, under a hard limit of 1,024 descriptors.
 * @param {string} program
 */
async function runLimited(program) {
  const source = `const assert = require('node:assert/strict');
    const { open } = require(${JSON.stringify(require.resolve('../index.js'))});
    const many = (length, make) => Array.from({ length }, (_, n) => make(n));
    (async () => {
      const node = await open({ memory: true, shards: 1, timeout: 100_000 });
      ${program}
      await node.close();
      console.log('done');
    })();`;
  const command = ['-c', 'ulimit -n 1024 && exec "$@"', 'sh', process.execPath, '--expose-gc'];
  const { stdout, stderr } = await promisify(execFile)('sh', [...command, '-e', source]);
  assert.deepEqual([stdout, stderr], ['done\n', '']);
}

test('10,000 watches run while one is not read', () =>
  runLimited(`
    const inboxes = node.partition('inboxes');
    const after = await inboxes.put('start', '');
    const unread = inboxes.watch({ after });
    const watches = many(10_000, (n) => inboxes.watch({ prefix: n + '/', after }));
    const changes = Promise.all(watches.map((watch) => watch.next()));
    await inboxes.put('first page', '');
    const puts = many(10_000, (n) => ({ type: 'put', key: n + '/', value: '' + n }));
    while (puts.length > 0) await inboxes.batch(puts.splice(0, 2500));
    assert.deepEqual((await changes).map(({ value }) => value.json()), many(10_000, (n) => n));
    for (const watch of watches) await watch.return();
    assert.equal((await unread.next()).value.key.toString(), 'first page');
    for (let n = 0; n < 10_000; n++) assert.match((await unread.next()).value.text(), /^\\d+$/);
  `));

test('scans, tails, observers and claims take no descriptor', () =>
  runLimited(`
    const [keys, topic] = [node.partition('keys'), node.topic('topic')];
    await keys.put('key', '');
    const proc = topic.proc('proc', { shared: true, maxPending: 2000, reclaimTimeout: 100_000 });
    assert.equal(await proc.claim(), undefined);
    const claims = Promise.all(many(1100, () => proc.claim({ wait: 100_000 })));
    const iterators = [
      ...many(1100, () => keys.scan()),
      ...many(1100, () => topic.tail({ offset: '' })),
      ...many(1100, () => node.election('election').observe()),
    ];
    const firsts = Promise.all(iterators.map((iterator) => iterator.next()));
    await Promise.all(many(1100, () => topic.commit('record')));
    assert.ok((await claims).every(Boolean));
    assert.ok((await firsts).every(({ done }) => !done));
  `));

/** The ways in which a scan of a mirror ends. The prefix "1" has 111 keys, more than one page. */
const SCANS = {
  'at its end': `for (const _ of mirror.scan({ prefix: '199' }));`,
  'with a break': `for (const _ of mirror.scan({ prefix: '1' })) break;`,
  'before its first item': `mirror.scan().return();`,
  'by being dropped': `mirror.scan({ prefix: '1' });`,
};

for (const [ending, scan] of Object.entries(SCANS)) {
  test(`a scan of a mirror that ends ${ending} keeps no memory in a synchronous loop`, () =>
    runLimited(`
      const rates = node.partition('rates');
      await rates.batch(many(200, (n) => ({ type: 'put', key: '' + n, value: '' })));
      const mirror = await rates.mirror();
      const kept = mirror.scan();
      const sizeAfter = (rounds) => {
        for (let round = 0; round < rounds; round++) {
          for (let n = 0; n < 5000; n++) { ${scan} }
          gc();
        }
        return process.memoryUsage.rss();
      };
      const before = sizeAfter(10);
      const grown = sizeAfter(40) - before;
      assert.ok(grown < 200_000 * 80, grown + ' bytes'); // a pending finalizer takes 170 bytes
      await new Promise(setImmediate);
      assert.equal(kept.toArray().length, 200);
    `));
}

test('a Worker ends with scans of a mirror that are open or collected', () =>
  runLimited(`
    const worker = new (require('node:worker_threads').Worker)(\`(async () => {
      const { open } = require(${JSON.stringify(require.resolve('../index.js'))});
      const mirror = await (await open({ memory: true, shards: 1 })).partition('rates').mirror();
      globalThis.scans = Array.from({ length: 3000 }, () => mirror.scan()).slice(2000);
      gc();
      process.exit();
    })()\`, { eval: true });
    assert.deepEqual(await require('node:events').once(worker, 'exit'), [0]);
  `));
