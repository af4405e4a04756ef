// @ts-check
'use strict';
// Runs the programs in the documentation unchanged, except those that guides.test.js runs.

const assert = require('node:assert/strict');
const { execFile, spawn } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const readline = require('node:readline');
const { test } = require('node:test');
const { promisify } = require('node:util');
const { open } = require('../index.js');
const { ROOT, run } = require('./manual.js');
const { reservePort } = require('./reserve-port.js');
const { findBuilt, makeFolder } = require('./nodes.js');

const PROGRAMS = programsOf('docs/reference/node.md');

/** @param {string} page @returns {string[]} */
function programsOf(page) {
  const text = fs.readFileSync(path.join(ROOT, page), 'utf8');
  return [...text.matchAll(/^```js\n(import .*?)^```/gms)].map(([, program]) => program);
}

/**
 * Returns all `js` blocks of a page. A further block fails the test, until one runs it.
 * @param {string} page @param {number} count @returns {string[]}
 */
function blocksOf(page, count) {
  const text = fs.readFileSync(path.join(ROOT, page), 'utf8');
  const blocks = [...text.matchAll(/^```js\n(.*?)^```/gms)].map(([, block]) => block);
  assert.equal(blocks.length, count, `each block of ${page} needs a test`);
  return blocks;
}

/**
 * Opens a shared node, and returns it with a program of the web server guide for its directory.
 * @param {import('node:test').TestContext} t @param {number} index
 */
async function besideSharedNode(t, index) {
  const data = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));
  const member = await open({ data, shared: true });
  t.after(() => member.close().finally(() => fs.rmSync(data, { recursive: true })));
  const block = blocksOf('docs/guide/web-servers.md', 2)[index];
  return { member, program: block.replace("'ring-data'", JSON.stringify(data)) };
}

test('the quick start prints the documented output', async (t) => {
  assert.equal(PROGRAMS.length, 4);
  assert.equal(await run(t, PROGRAMS[0]), 'ada: countess\nhello, Ada\n');
});

test('the example of taking jobs prints its job', async (t) => {
  assert.equal(await run(t, PROGRAMS[2]), 'mails: welcome\n');
});

test("the example of the package's README runs", async (t) => {
  assert.equal(await run(t, programsOf('bindings/node/README.md')[0]), 'send the report\n');
});

test('the first simulation, the crash and the unit test of the testing guide pass', async (t) => {
  const [first, crash, , unit] = blocksOf('docs/guide/testing.md', 4);
  assert.equal(await run(t, first), '');
  assert.equal(await run(t, crash), '');
  assert.match(await run(t, unit), /^. pass 1$/m);
});

test('the Fastify test of the testing guide passes, and fails without `dedupe`', async (t) => {
  const [, , program] = blocksOf('docs/guide/testing.md', 4);
  assert.match(await run(t, program), /^. pass 1$/m);
  const blind = program.replace(', { dedupe: id }', '');
  assert.match(await run(t, blind), /seed \d failed .*AssertionError/);
});

test('the web server of the guide responds, and exits on SIGTERM', async (t) => {
  const { member, program } = await besideSharedNode(t, 0);
  await member.partition('pages').put('/', 'hello');
  const server = spawn(process.execPath, ['--input-type=module', '--eval', program], {
    cwd: path.resolve(__dirname, '..'),
    env: { ...process.env, PORT: '0' },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  t.after(() => server.kill('SIGKILL'));
  const [url] = await once(readline.createInterface({ input: server.stdout }), 'line');
  assert.equal(await (await fetch(`${url}/`)).text(), 'hello');
  assert.equal(await (await fetch(`${url}/ready`)).text(), 'ready');
  assert.equal((await fetch(`${url}/missing`)).status, 404);
  server.kill('SIGTERM');
  assert.deepEqual(await once(server, 'exit'), [0, null]);
});

test('the worker of the web server guide runs a job, and exits on SIGTERM', async (t) => {
  const { member, program } = await besideSharedNode(t, 1);
  await member.queue('mails').add('ada');
  const worker = spawn(process.execPath, ['--input-type=module', '--eval', program], {
    cwd: path.resolve(__dirname, '..'),
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  t.after(() => worker.kill('SIGKILL'));
  const [line] = await once(readline.createInterface({ input: worker.stdout }), 'line');
  assert.equal(line, 'mail to ada');
  worker.kill('SIGTERM');
  assert.deepEqual(await once(worker, 'exit'), [0, null]);
  assert.equal((await member.queue('mails').status())?.counts.waiting, 0);
});

for (const [name, output] of Object.entries({
  'entities/main':
    'transactional: 70 left, and 70 after a retry\n' + 'resident: 70 left, and 70 after a retry\n',
  kv: 'ada: programmer\nalan: logician\nthe session has expired\n',
  lock: 'visits: 3\n',
  pipeline: 'HELLO WORLD HELLO AGAIN\n',
  upload:
    'film: running, 1 of 1000 parts\n' +
    'film: cancelled, charged 0\n' +
    'photo: at /files/photo, charged 6\n',
  webhooks:
    'acme 1: completed, last error: status 500\n' +
    'acme 2: completed, last error: none\n' +
    'globex 1: dead, last error: status 410\n',
})) {
  test(`the example ${name} prints its results`, async () => {
    const example = path.resolve(__dirname, `../examples/${name}.js`);
    const ended = await promisify(execFile)(process.execPath, [example], { timeout: 60_000 });
    assert.deepEqual([ended.stdout, ended.stderr], [output, '']);
  });
}

test('the recipe of the migration guide switches the require lines of a dependency', async (t) => {
  const page = fs.readFileSync(path.join(ROOT, 'docs/guide/migrating.md'), 'utf8');
  const section = page.slice(page.indexOf('## Switching a dependency'));
  const [files, entries] = [...section.matchAll(/^```text\n(.*?)^```/gms)].map(([, text]) => text);
  const names = ['upring', 'borough', 'level-2pc', 'pipeproc', 'clusterluck'];
  const cwd = makeFolder(t);
  /** @type {(file: string, content: string) => void} */
  const write = (file, content) => {
    fs.mkdirSync(path.dirname(path.join(cwd, file)), { recursive: true });
    fs.writeFileSync(path.join(cwd, file), content);
  };
  /** @type {(program: string, ...args: string[]) => Promise<unknown>} */
  const exec = (program, ...args) => promisify(execFile)(program, args, { cwd, timeout: 120_000 });
  const npm = ['--offline', '--ignore-scripts', '--no-audit', `--cache=${cwd}/cache`];

  // The plugin is a tarball, so that npm resolves its dependencies as those of a published package.
  const dependencies = Object.fromEntries(names.map((name) => [name, '^9.0.0']));
  write('plugin/package.json', JSON.stringify({ name: 'plugin', version: '1.0.0', dependencies }));
  write('plugin/index.js', 'module.exports = (name) => require(name);');
  await exec('npm', 'pack', './plugin', ...npm);
  const own = { dependencies: { plugin: 'file:plugin-1.0.0.tgz' }, overrides: {} };
  for (const name of names) {
    for (const [, file, content] of files.replaceAll('upring', name).matchAll(/^(\S+): +(.*)$/gm))
      write(file, content);
    const added = JSON.parse(`{${entries.replaceAll('upring', name)}}`);
    Object.assign(own.dependencies, added.dependencies);
    Object.assign(own.overrides, added.overrides);
  }
  write('package.json', JSON.stringify(own));
  await exec('npm', 'install', ...npm);
  // npm would run the package's build script if it made this link.
  fs.symlinkSync(path.resolve(__dirname, '..'), path.join(cwd, 'node_modules/libring'));
  const program = `for (const name of ${JSON.stringify(names)})
    assert.equal(require('plugin')(name), require('libring/' + name));`;
  await exec(process.execPath, '-e', program);
});

test('the program with a transport prints the documented output', async (t) => {
  assert.equal(await run(t, PROGRAMS[3]), 'countess\n');
});

test('the client of the manual connects to `ring dev`', async (t) => {
  const data = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));
  const port = await reservePort();
  const dev = spawn(findBuilt('ring', 'ring-cli'), [
    'dev',
    '--port',
    String(port),
    '--data',
    path.join(data, 'dev'),
  ]);
  const exited = once(dev, 'exit');
  dev.stderr.on('data', (chunk) => t.diagnostic(String(chunk)));
  t.after(async () => {
    dev.kill('SIGINT');
    await exited;
    fs.rmSync(data, { recursive: true });
  });
  for await (const line of readline.createInterface({ input: dev.stdout }))
    if (line.includes(String(port))) break;
  const program = PROGRAMS[1].replace('4701', String(port));
  assert.equal(await run(t, program), 'apple is red\npear is green\n');
});
