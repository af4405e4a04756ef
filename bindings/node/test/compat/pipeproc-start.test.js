// @ts-check
'use strict';

const assert = require('node:assert/strict');
const { execFile } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const net = require('node:net');
const os = require('node:os');
const path = require('node:path');
const { describe, test } = require('node:test');
const { promisify } = require('node:util');
const { PipeProc } = require('../../compat/pipeproc/index.js');
const { PATIENT, clientOf, connected, fill, freshPath } = require('./pipeproc-nodes.js');
const { numbers, spawned } = require('./pipeproc-nodes.js');
const { Program } = require('./processes.js');

const run = promisify(execFile);
const PACKAGE = path.join(__dirname, '../..');
const PROGRAM = path.join(__dirname, 'pipeproc-program.js');
const ANY_PORT = 'tcp://127.0.0.1:0';
const COPY = { name: 'copy', from: 't', to: 'out', processor: 'async (log) => log.body' };

/** @type {(promise: Promise<unknown>, message: string | RegExp) => Promise<void>} */
const fails = (promise, message) => assert.rejects(promise, { message });

/** A new CA, and a certificate that it signed for the loopback address. */
async function certificates() {
  const cwd = freshPath();
  fs.mkdirSync(cwd);
  const request = 'req -x509 -days 2 -nodes -newkey ec -pkeyopt ec_paramgen_curve:prime256v1';
  const openssl = (/** @type {string} */ more) =>
    run('openssl', `${request} ${more}`.split(' '), { cwd });
  await openssl('-subj /CN=ca -keyout ca.key -out ca');
  await openssl(
    '-subj /CN=node -keyout key -out cert -CA ca -CAkey ca.key ' +
      '-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE',
  );
  return { ca: path.join(cwd, 'ca'), key: path.join(cwd, 'key'), cert: path.join(cwd, 'cert') };
}

describe('starting and stopping', { concurrency: 4 }, () => {
  test('spawn, connect and shutdown report their outcome', async (t) => {
    const [spawner, client] = [clientOf(t), clientOf(t)];
    const options = { namespace: 'results', memory: true, workers: 0, obsolete: true, ...PATIENT };
    const both = await Promise.all([spawner.spawn(options), spawner.spawn(options)]);
    assert.deepEqual(both, ['spawned_and_connected', 'node_already_active']);
    assert.equal(await client.connect(options), 'connected');
    assert.equal(await client.connect(options), 'already_connected');
    assert.ok(spawner.pipeProcNode && client.pipeProcNode);
    assert.equal(await client.shutdown(), 'disconnected');
    assert.deepEqual(await Promise.all([0, 1].map(spawner.shutdown)), ['closed', 'closed']);
    assert.ok(!spawner.pipeProcNode && !client.pipeProcNode);
  });

  test('every call rejects without a node', async (t) => {
    const stopped = await spawned(t);
    await stopped.shutdown();
    for (const client of [PipeProc(), stopped]) {
      for (const [name, call] of Object.entries(client)) {
        if (!['spawn', 'connect', 'liveProc', 'pipeProcNode'].includes(name))
          await fails(call(), 'no_active_node');
      }
    }
  });

  test('calls that are not awaited take effect in order, also across a restart', async (t) => {
    const [client, next] = [clientOf(t), clientOf(t)];
    const options = { socket: `ipc://${freshPath()}`, location: freshPath(), workers: 0 };
    const [p, body] = [{ name: 'p', offset: '$>' }, { n: 1 }];
    const calls = Promise.all([
      client.spawn(options),
      fill(client, 't', [0]),
      client.proc('t', p),
      client.commit({ topic: 't', body }),
      client.proc('t', p),
      client.ackCommit('p', { topic: 't', body: { n: 2 } }),
      client.length('t'),
      client.shutdown(),
      next.spawn(options),
      next.range('t'),
    ]);
    body.n = -1;
    const results = await calls;
    assert.deepEqual([numbers(results[4]), results[6]], [[1], 3]);
    assert.deepEqual(numbers(results[9]), [0, 1, 2]);
  });

  test('a namespace is a socket for this user only, which one node holds', async (t) => {
    const options = { socket: undefined, namespace: 'mode' };
    const client = await spawned(t, options);
    const file = path.join(os.tmpdir(), 'pipeproc.mode');
    assert.equal(fs.statSync(file).mode & 0o777, 0o600);
    await fails(spawned(t, options), /pipeproc.mode is in use/);
    await fill(await connected(t, client), 't', [0]);
    await client.shutdown();
    assert.equal(fs.existsSync(file), false);
    fs.writeFileSync(file, 'no socket');
    await fails(spawned(t, options), /is in use/);
  });

  test('the longest socket path of the system works, also for workers', async (t) => {
    const directory = `${freshPath()}-`.padEnd(process.platform === 'darwin' ? 101 : 105, 'd');
    fs.mkdirSync(directory);
    const spawner = await spawned(t, { socket: `ipc://${directory}/s`, workers: 1 });
    assert.deepEqual(fs.readdirSync(directory), ['s']);
    assert.equal(fs.statSync(`${directory}/s`).mode & 0o777, 0o600);
    await fill(await connected(t, spawner), 't', [0]);
  });

  test('TLS works under a long TMPDIR, and leaves nothing there', async () => {
    const TMPDIR = `${freshPath()}-`.padEnd(150, 'd');
    fs.mkdirSync(TMPDIR);
    const files = await certificates();
    const options = { socket: ANY_PORT, memory: true, tls: { server: files, client: files } };
    const program = `
      const client = require('libring/pipeproc').PipeProc();
      client.spawn(${JSON.stringify(options)}).then(client.shutdown);`;
    await run(process.execPath, ['-e', program], { cwd: PACKAGE, env: { ...process.env, TMPDIR } });
    assert.deepEqual(fs.readdirSync(TMPDIR), []);
  });

  test('socket overrides tcp, which overrides namespace', async (t) => {
    const tcp = { host: '127.0.0.1', port: 0 };
    const spawner = await spawned(t, { socket: ANY_PORT, tcp, namespace: 'unused' });
    await fails(clientOf(t).connect({ tcp }), 'tcp connection needs a host and a port');
    tcp.port = Number(spawner.pipeProcNode?.address.split(':')[2]);
    await fill(await connected(t, spawner, { socket: '', tcp, namespace: 'unused' }), 't', [0]);
    assert.equal(await spawner.length('t'), 1);
    for (const socket of ['udp://a:1', 'tcp://a', 'ipc://'])
      await fails(spawned(t, { socket }), `Invalid connection address: ${socket}`);
  });

  test("connect fails with the socket's error, or at its timeout", async (t) => {
    const [client, file] = [clientOf(t), freshPath()];
    const socket = `ipc://${file}`;
    const [refused, waiting] = [client.connect({ socket, ...PATIENT }), client.length('t')];
    const noSocket = assert.rejects(refused, { code: 'ENOENT' });
    await Promise.all([noSocket, fails(waiting, 'no_active_node')]);
    const silent = net.createServer((connection) => connection.on('error', () => {}).resume());
    t.after(() => silent.close());
    await once(silent.listen(file), 'listening');
    await fails(client.connect({ socket, timeout: 100 }), 'connection timed-out');
    assert.equal(client.pipeProcNode, undefined);
  });

  test('data on disk outlives its node, also at another address', async (t) => {
    const options = { memory: false, location: freshPath() };
    const first = await spawned(t, options);
    await fill(first, 't', [0, 1]);
    await first.proc('t', { name: 'p' });
    await first.ack('p');
    const state = await first.inspectProc('p');
    await first.shutdown();
    const client = await connected(t, await spawned(t, { ...options, socket: ANY_PORT }));
    assert.deepEqual(await client.inspectProc('p'), state);
    assert.deepEqual(numbers(await client.proc('t', { name: 'p' })), [1]);
  });

  test('the data is in pipeproc_data by default', async (t) => {
    const cwd = freshPath();
    fs.mkdirSync(cwd);
    await new Program(t, PROGRAM, { cwd }).call('spawn', { namespace: 'location', workers: 0 });
    assert.deepEqual(fs.readdirSync(cwd), ['pipeproc_data']);
  });

  test('a directory of the old package is refused and left as it is', async (t) => {
    const location = freshPath();
    fs.mkdirSync(location);
    fs.writeFileSync(path.join(location, 'CURRENT'), 'MANIFEST-000002\n');
    await fails(spawned(t, { memory: false, location }), /LevelDB database of the old PipeProc/);
    assert.deepEqual(fs.readdirSync(location), ['CURRENT']);
  });

  test('TLS is mutual, and a bad certificate times out', async (t) => {
    const [own, foreign] = await Promise.all([certificates(), certificates()]);
    const tls = { server: own, client: own };
    const spawner = await spawned(t, { socket: ANY_PORT, tls, workers: 1 });
    const client = await connected(t, spawner, { tls: own });
    await client.systemProc(COPY);
    await fill(await connected(t, spawner, { tls }), 't', [7]);
    await client.waitForProcs();
    assert.deepEqual(numbers(await client.range('out')), [7]);
    const refused = [{ ...foreign, ca: own.ca }, { ...own, ca: foreign.ca }, undefined];
    const connects = refused.map((tls) => connected(t, spawner, { tls, timeout: 500 }));
    await Promise.all(connects.map((connect) => fails(connect, 'connection timed-out')));

    await fails(spawned(t, { tls }), /^Invalid connection address: ipc:/);
    const incomplete = { socket: ANY_PORT, tls: { ...tls, server: { ...own, ca: '' } } };
    await fails(spawned(t, incomplete), 'tls options require a server ca');
  });

  test('listening beyond loopback needs protection, and so does running code', async (t) => {
    const options = { socket: 'tcp://0.0.0.0:0', memory: true };
    await fails(spawned(t, options), /RING_SECRET.*ring\.keys.*RING_INSECURE/);
    const program = new Program(t, PROGRAM, { env: { RING_INSECURE: '1' } });
    await program.call('spawn', options);
    await fails(program.call('systemProc', COPY), /systemProcs do not run.*ring\.insecure/);
  });

  test('a secret reaches the workers, but not on their command line', async (t) => {
    const ring = { secret: Buffer.from('correct horse battery') };
    const spawner = await spawned(t, { socket: 'tcp://0.0.0.0:0', workers: 1, ring });
    const client = await connected(t, spawner, { ring });
    const processor = async () => ({ seen: [process.argv, process.execArgv, process.env] });
    await client.systemProc({ ...COPY, processor });
    await fill(client, 't', [0]);
    await client.waitForProcs();
    const [argv, execArgv, env] = (await client.range('out'))[0].body.seen;
    assert.deepEqual([argv.length, execArgv, env], [2, [], { ...process.env }]);
    await fails(connected(t, spawner, { timeout: 300 }), 'connection timed-out');
  });

  test('the example runs, and ends by itself', async () => {
    const { stdout, stderr } = await run(process.execPath, [`${PACKAGE}/examples/pipeproc.js`]);
    assert.deepEqual([stdout, stderr], ['tea: 12\ncake: 10\n', '']);
  });

  test('it can be imported, and a node keeps its process alive until shutdown', async () => {
    const program = `
      import all, { PipeProc } from 'libring/pipeproc';
      const client = all.PipeProc === PipeProc && PipeProc();
      await client.spawn({ memory: true, workers: 0, namespace: 'alive' });
      process.on('uncaughtException', (error) => console.log(error.message));
      client.liveProc({ topic: 't' }).changes(() => { throw new Error('uncaught'); });
      await client.commit({ topic: 't', body: {} });
      process.once('uncaughtException', () => {
        setTimeout(() => client.shutdown().then(console.log), 100).unref();
      });`;
    const args = ['--input-type=module', '--eval', program];
    const { stdout } = await run(process.execPath, args, { cwd: PACKAGE });
    assert.equal(stdout, 'uncaught\nclosed\n');
  });
});
