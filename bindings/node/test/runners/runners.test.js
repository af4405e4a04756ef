// @ts-check
'use strict';
// Simulations under Jest and vitest with their default settings.

const assert = require('node:assert/strict');
const fs = require('node:fs');
const path = require('node:path');
const { test } = require('node:test');
const { makeFolder } = require('../nodes.js');
const { checkReports, shell } = require('../simulated-project.js');

const PACKAGE = path.resolve(__dirname, '../..');
const RUNNERS = {
  jest: {
    command: 'npx jest --runInBand',
    // Fastify requires an ES module, which Jest loads only with this flag.
    nodeOptions: '--experimental-vm-modules',
    extension: 'js',
    imports: `const { simulate } = require('libring/simulation');
      const { placeOrders } = require('./shop.js');
      const assert = require('node:assert');
      const pino = require('pino');`,
  },
  vitest: {
    command: 'npx vitest run',
    nodeOptions: '',
    extension: 'mjs',
    imports: `import { simulate } from 'libring/simulation';
      import { placeOrders } from './shop.js';
      import assert from 'node:assert';
      import pino from 'pino';
      import { describe, test } from 'vitest';`,
  },
};

/** @param {import('node:test').TestContext} t */
function makeProject(t) {
  const folder = makeFolder(t);
  const modules = path.join(folder, 'node_modules');
  // The runners would transform a linked package as they do the project's own code.
  const filter = (/** @type {string} */ file) => !/\/(test|bench|examples|prebuilds)$/.test(file);
  fs.cpSync(PACKAGE, path.join(modules, 'libring'), { recursive: true, filter });
  fs.symlinkSync(path.join(PACKAGE, 'prebuilds'), path.join(modules, 'libring/prebuilds'));
  for (const name of ['.bin', 'jest', 'vitest'])
    fs.symlinkSync(path.join(__dirname, 'node_modules', name), path.join(modules, name));
  for (const name of ['fastify', 'pino'])
    fs.symlinkSync(path.join(PACKAGE, 'test/node_modules', name), path.join(modules, name));
  const shop = fs
    .readFileSync(path.join(PACKAGE, 'test/simulated-shop.js'), 'utf8')
    .replace('../simulation.js', 'libring/simulation')
    .replace('../index.js', 'libring');
  fs.writeFileSync(path.join(folder, 'shop.js'), shop);
  fs.writeFileSync(path.join(folder, 'package.json'), '{}');
  return folder;
}

for (const [name, { command, nodeOptions, extension, imports }] of Object.entries(RUNNERS)) {
  test(`under ${name}, Fastify runs under chaos, and replays in another process`, (t) => {
    const folder = makeProject(t);
    // Jest loads the package again for the second file, in the same process.
    const tests = {
      plain: 'simulate({ seeds: 2 }, placeOrders)',
      seeded: `simulate({ seeds: 2, entropy: true }, async (sim) =>
        console.log('digest', String(sim.seed), String(await placeOrders(sim))))`,
    };
    for (const [title, run] of Object.entries(tests)) {
      const program = `${imports}\ntest('${title}', () => ${run}, 200_000);`;
      fs.writeFileSync(path.join(folder, `${title}.test.${extension}`), program);
    }
    const digests = [command, `RING_SEED=2 ${command} seeded`].map((line) => {
      const { status, output } = shell(folder, `NODE_OPTIONS=${nodeOptions} ${line}`);
      assert.equal(status, 0, output);
      return /digest 2 \d+/.exec(output)?.[0] ?? assert.fail(output);
    });
    assert.equal(digests[0], digests[1]);
  });

  test(`under ${name}, a timeout ends a run, and a report replays its test`, (t) =>
    checkReports(makeProject(t), {
      file: `orders.test.${extension}`,
      imports,
      command: `${command} --testTimeout=60000`,
      withTimeout: (run) => `${run}, 1000`,
    }));
}
