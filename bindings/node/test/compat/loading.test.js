// @ts-check
'use strict';
// The five compatibility modules are independent of each other, and use only the public API.

const assert = require('node:assert/strict');
const { execFileSync } = require('node:child_process');
const fs = require('node:fs');
const { isBuiltin } = require('node:module');
const path = require('node:path');
const { test } = require('node:test');

const PACKAGE = path.resolve(__dirname, '../..');
const MODULES = ['upring', 'borough', 'level-2pc', 'pipeproc', 'clusterluck'];

for (const name of MODULES) {
  test(`libring/${name} is the same for require and import, and loads no other module`, () => {
    const program = `
      import('libring/${name}').then((imported) => {
        require('node:assert').equal(imported.default, require('libring/${name}'));
        console.log(JSON.stringify(Object.keys(require.cache)));
      });`;
    const output = execFileSync(process.execPath, ['-e', program], { cwd: PACKAGE });
    /** @type {string[]} */
    const files = JSON.parse(output.toString());
    const folders = new Set(files.map((file) => path.relative(PACKAGE, path.dirname(file))));
    assert.deepEqual(folders, new Set(['', 'lib', 'lib/queue', 'compat/shared', `compat/${name}`]));
  });
}

test('the modules require no private file and no package but the optional ajv', () => {
  const allowed = /^(\.\/[\w-]+\.js|\.\.\/shared\/[\w-]+\.js|\.\.\/\.\.\/index\.js|ajv)$/;
  for (const folder of [...MODULES, 'shared'].map((name) => path.join(PACKAGE, 'compat', name))) {
    for (const file of fs.readdirSync(folder).filter((file) => file.endsWith('.js'))) {
      const source = fs.readFileSync(path.join(folder, file), 'utf8');
      for (const [, target] of source.matchAll(/^[^/*\n]*\brequire\('([^']+)'\)/gm))
        assert.ok(isBuiltin(target) || allowed.test(target), `${folder}/${file}: ${target}`);
    }
  }
});
