// @ts-check
'use strict';
// The log output that a program sees without the option `log`.

const assert = require('node:assert/strict');
const fs = require('node:fs');
const path = require('node:path');
const { test } = require('node:test');
const { makeFolder, runAlone } = require('./nodes.js');

const PRINT = "process.on('warning', ({ message }) => console.log(message));";

/**
 * Leaves bytes after the end of a member's WAL, as an interrupted write does. Damage to the last
 * write would not do: once the file `END` covers that write, the member refuses to start.
 * @param {string} data
 */
function damageWal(data) {
  const folder = path.join(data, 'log');
  const files = fs.readdirSync(folder).map((name) => path.join(folder, name));
  const file = files.sort().findLast((it) => fs.readFileSync(it).includes('countess'));
  assert.ok(file);
  fs.appendFileSync(file, 'torn');
}

test('a normal start, a failed call and a stop are silent', async (t) => {
  const data = makeFolder(t);
  const output = await runAlone(`${PRINT}
    const data = ${JSON.stringify(data)};
    for (const options of [{ memory: true }, { data }, { data }, { data, shared: true }]) {
      const node = await open(options);
      await node.partition('users').put('ada', 'countess');
      await node.request('ada', 'unknown').catch(() => {});
      await node.close();
    }`);
  assert.equal(output, '');
});

test('a pending finalization is shown once, with a call that ends it', async (t) => {
  const data = makeFolder(t);
  /** @param {string} options @param {string} [then] */
  const run = (options, then = '') =>
    runAlone(`${PRINT}
      const warned = new Promise((resolve) => process.once('warning', resolve));
      const node = await open({ data: ${JSON.stringify(data)}, shared: true, ${options} });
      await node.waitUntilReady();
      ${then}
      await node.close();`);
  assert.equal(await run('previousFormat: true'), '');
  assert.match(
    await run('', 'node.ref(); await warned; await node.finalizeUpgrade(12);'),
    /^.* eviction, .*`node\.finalizeUpgrade\(12\)`.*\n?$/,
  );
  assert.equal(await run(''), '');
});

test('a damaged end of the WAL is shown, also by a drop-in module', async (t) => {
  const pipeproc = JSON.stringify(require.resolve('../compat/pipeproc/index.js'));
  const starts = [
    `const node = await open({ data: folder });
     await node.partition('users').put('ada', 'countess');`,
    `const client = require(${pipeproc}).PipeProc();
     await client.spawn({ location: folder, socket: 'ipc://' + folder + '.socket', workers: 0 });
     await client.commit({ topic: 'users', body: { ada: 'countess' } });`,
  ];
  for (const start of starts) {
    const folder = path.join(makeFolder(t), 'data');
    const program = `${PRINT} const folder = ${JSON.stringify(folder)}; ${start}
      setImmediate(() => process.reallyExit(0));`;
    assert.equal(await runAlone(program), '');
    damageWal(folder);
    assert.match(await runAlone(program), /WAL/);
  }
});
