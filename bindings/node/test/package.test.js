// @ts-check
'use strict';
// The packed npm archive is self-contained.

const assert = require('node:assert/strict');
const { execFileSync } = require('node:child_process');
const fs = require('node:fs');
const path = require('node:path');
const { test } = require('node:test');
const { makeFolder } = require('./nodes.js');

test('a package file installs and runs without a compiler, cargo or any other package', (t) => {
  const folder = makeFolder(t);
  const npm = (/** @type {string[]} */ args, /** @type {string} */ cwd, env = {}) =>
    execFileSync('npm', args, {
      cwd,
      env: { ...process.env, ...env },
      encoding: 'utf8',
      stdio: 'pipe',
    });
  npm(['pack', '--pack-destination', folder], path.resolve(__dirname, '..'));
  const [file] = fs.readdirSync(folder);
  fs.writeFileSync(path.join(folder, 'package.json'), '{}');
  // Make any attempt to build fail.
  const nothing = { CC: 'no-compiler', RING_LIB_DIR: '/nowhere' };
  npm(['install', '--offline', `./${file}`], folder, nothing);
  assert.deepEqual(
    fs.readdirSync(path.join(folder, 'node_modules')).filter((name) => name[0] !== '.'),
    ['libring'],
  );
  const program = `
    const { open } = require('libring');
    for (const name of ['express-rate-limit', 'keyv', 'socket.io']) require('libring/' + name);
    assert.throws(() => require('libring/express-session'), /npm install express-session/);
    open({ memory: true }).then(async (node) => {
      await node.partition('users').put('ada', 'countess');
      console.log(String((await node.partition('users').get('ada')).value));
      await node.close();
    });`;
  const env = { ...process.env, ...nothing };
  assert.equal(
    execFileSync(process.execPath, ['-e', program], { cwd: folder, env, encoding: 'utf8' }),
    'countess\n',
  );
  const ring = path.join(folder, 'node_modules/.bin/ring');
  assert.match(execFileSync(ring, ['--version'], { env, encoding: 'utf8' }), /^ring \d/);
});
