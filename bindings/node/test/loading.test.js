// @ts-check
'use strict';
// The package under test runners, hot reloaders and bundlers.

const assert = require('node:assert/strict');
const { spawnSync } = require('node:child_process');
const fs = require('node:fs');
const path = require('node:path');
const { test } = require('node:test');
const { makeFolder, runAlone } = require('./nodes.js');

const INDEX = require.resolve('../index.js');

test('copies of the package work side by side, and an idle one has no open handle', async () => {
  const out = await runAlone(`
    const early = await open({ memory: true, shards: 1 });
    const handles = [];
    const init = (id, type, trigger, resource) => type === 'libring' && handles.push(resource);
    require('node:async_hooks').createHook({ init }).enable();
    for (const file in require.cache) if (!file.endsWith('.node')) delete require.cache[file];
    const second = require(${JSON.stringify(INDEX)});
    const options = { memory: true, shards: 1 };
    for (const node of [early, await open(options), await second.open(options)]) {
      node.handle('size', async (request) => (await request.bytes()).length);
      const body = require('node:stream').Readable.from([Buffer.alloc(1 << 20)]);
      await node.partition('p').put('k', await (await node.request('k', 'size', body)).text());
      for await (const { value } of node.partition('p').scan()) console.log(String(value));
      console.log(handles.map((handle) => handle.hasRef()).join());
      await node.close();
    }
    console.log(handles[0].hasRef());`);
  assert.equal(out, '1048576\nfalse\n1048576\nfalse\n1048576\ntrue\nfalse\n');
});

test('code bundled without the addon advises keeping the package external', (t) => {
  const folder = makeFolder(t);
  for (const name of ['index.js', 'build.js', 'lib'])
    fs.cpSync(path.join(INDEX, '..', name), path.join(folder, name), { recursive: true });
  const { stderr } = spawnSync(process.execPath, [`${folder}/index.js`], { encoding: 'utf8' });
  assert.match(stderr, /^Error: libring: .*--external:libring/m);
  assert.ok(!fs.existsSync(`${folder}/prebuilds`));
});
