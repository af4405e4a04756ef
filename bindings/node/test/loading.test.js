// @ts-check
'use strict';
// The package under test runners, hot reloaders and bundlers.

const assert = require('node:assert/strict');
const { spawnSync } = require('node:child_process');
const fs = require('node:fs');
const path = require('node:path');
const { test } = require('node:test');
const { ADDON } = require('../build.js');
const { PLATFORM, nameOf } = require('../lib/platform.js');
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

test('the name of a platform tells glibc from musl', () => {
  const map = (/** @type {string} */ file) => `7f00-7f10 r-xp 00000000 fe:00 7    ${file}\n`;
  assert.equal(nameOf('linux', 'x64', map('/lib/ld-musl-x86_64.so.1')), 'linux-x64-musl');
  assert.equal(nameOf('linux', 'x64', map('/usr/lib/x86_64-linux-musl/libc.so')), 'linux-x64-musl');
  assert.equal(nameOf('linux', 'arm64', map('/home/musl/lib/libc.so.6')), 'linux-arm64-gnu');
  assert.equal(nameOf('darwin', 'arm64', ''), 'darwin-arm64');
});

test('a release loads the package of its platform, in the same version only', (t) => {
  const name = `libring-${PLATFORM}`;
  const modules = path.join(makeFolder(t), 'node_modules');
  for (const file of ['index.js', 'build.js', 'lib', 'src'])
    fs.cpSync(path.join(INDEX, '..', file), `${modules}/libring/${file}`, { recursive: true });
  const manifest = { peerDependencies: { [name]: '1.0.0' } };
  fs.writeFileSync(`${modules}/libring/package.json`, JSON.stringify(manifest));
  const load = () =>
    spawnSync(process.execPath, [`${modules}/libring`], { encoding: 'utf8', env: {} }).stderr;
  assert.match(load(), new RegExp(`no compiled library .* install ${name}-VERSION.tgz`));

  fs.cpSync(path.dirname(ADDON), `${modules}/${name}`, { recursive: true });
  fs.writeFileSync(`${modules}/${name}/package.json`, '{"version": "1.0.1"}');
  assert.match(load(), new RegExp(`version 1.0.1, .* install ${name}-1.0.0.tgz`));

  fs.writeFileSync(`${modules}/${name}/package.json`, '{"version": "1.0.0"}');
  assert.equal(load(), '');

  const publish = (/** @type {string} */ version) => {
    const optionalDependencies = { [name]: version };
    fs.writeFileSync(`${modules}/libring/package.json`, JSON.stringify({ optionalDependencies }));
  };
  publish('1.0.0');
  assert.equal(load(), '');
  publish('1.0.2');
  assert.match(load(), new RegExp(`version 1.0.0, .* install ${name}@1.0.2`));
});
