// @ts-check
'use strict';
// libring/upring: options, life cycle, plugins and routing.

const assert = require('node:assert/strict');
const { EventEmitter, once } = require('node:events');
const os = require('node:os');
const path = require('node:path');
const { describe, test } = require('node:test');
const upring = require('../../compat/upring/index.js');
const { reservePort } = require('../reserve-port.js');
const nodes = require('./upring-nodes.js');

const { boot, bootTwo, close, create, deafAddress, keyOf, outcome, runNode } = nodes;

// `ajv` is installed beside the tests, outside the package's module search path.
process.env.NODE_PATH = path.resolve(__dirname, '../node_modules');
Object(require('node:module'))._initPaths();

describe('upring', { concurrency: 4 }, () => {
  test('the example prints its two greetings', async () => {
    assert.match(await runNode('examples/upring.js'), /^second greets (ada!*)\nfirst greets \1\n$/);
  });

  test('import works, loads no other module, and a throw in a callback is uncaught', async () => {
    const program = `
      import upring from 'libring/upring';
      import { createRequire } from 'node:module';
      const files = Object.keys(createRequire(import.meta.url).cache).join();
      console.log(/compat.(?!upring|shared)/.test(files));
      const node = upring().add('a', async () => 1);
      process.on('uncaughtException', ({ message }, origin) => {
        console.log(message, origin);
        node.close();
      });
      node.request({ key: 'k', cmd: 'a' }, () => { throw new Error('mine'); });`;
    const output = await runNode('--input-type=module', '-e', program);
    assert.equal(output, 'false\nmine uncaughtException\n');
  });

  test('a key may have a lone surrogate', async (t) => {
    const node = create(t).add('echo', async ({ key }) => key);
    await once(node, 'up');
    assert.equal(node.allocatedToMe('\ud83d'), true);
    assert.equal(await node.requestp({ key: '\ud83d', cmd: 'echo' }), '\ud83d');
  });

  test('a node is an emitter that is not ready before up', async (t) => {
    const node = new upring({ unknown: 1, hashring: { replicaPoints: 10, hashFunc: () => 1 } });
    t.after(() => close(node));
    assert.ok(node instanceof EventEmitter && node instanceof upring);
    assert.equal(node.isReady, false);
    assert.throws(() => node.whoami(), { message: 'UpRing not ready yet' });
    assert.equal(node.allocatedToMe('key'), null);
    assert.deepEqual(node.peers(true), []);
    assert.deepEqual(await once(node, 'up'), []);
    assert.equal(node.isReady, true);
    assert.match(node.whoami(), /^127\.0\.0\.1:[1-9]\d*$/);
    assert.equal(node.allocatedToMe('key'), true);
  });

  test('hashring.port wins over port, and a node may name itself as its base', async (t) => {
    const first = await boot(t, undefined, { port: await reservePort() });
    const { address: host, port } = first.mymeta().meta.upring;
    await close(first);
    const taken = (await deafAddress(t)).split(':')[1];
    const second = await boot(t, first, { host, port: taken, hashring: { port } });
    assert.equal(second.whoami(), first.whoami());
    await close(second);
    assert.equal((await boot(t, undefined, { port: String(port) })).whoami(), first.whoami());
  });

  test('a node listens beyond loopback only with a secret or insecure', async (t) => {
    const [error] = await once(create(t, { host: '0.0.0.0' }), 'error');
    assert.match(error.message, /RING_SECRET.*ring\.keys.*RING_INSECURE/);
    const all = Object.values(os.networkInterfaces()).flat();
    const external = all.find((one) => one?.family === 'IPv4' && !one.internal)?.address;
    const node = await boot(t, undefined, { ring: { secret: 'correct horse battery' } });
    assert.equal(node.mymeta().meta.upring.address, external ?? '127.0.0.1');
  });

  test('a base that does not answer is a JoinFailedError, which fails early calls', async (t) => {
    const base = await deafAddress(t);
    const node = create(t, { base: [base], hashring: { joinTimeout: 50 } });
    node.on('up', () => assert.fail('up'));
    const early = outcome((done) => node.request({ key: 'k' }, done));
    const [error] = await once(node, 'error');
    assert.equal(error.name, 'JoinFailedError');
    assert.ok(error.message.includes(base));
    assert.equal((await early)[0], error);
  });

  test('a base that answers is joined, however short or long joinTimeout is', async (t) => {
    const first = await boot(t);
    const base = [await deafAddress(t)];
    await boot(t, undefined, { base, hashring: { base: [first.whoami()], joinTimeout: 1 } });
    const last = await boot(t, first, { hashring: { joinTimeout: 3_600_000 } });
    assert.equal(last.peers().length, 2);
  });

  test('name and hashring.ringname keep rings apart', async (t) => {
    const first = await boot(t, undefined, { name: 'one' });
    const base = [first.whoami()];
    await once(create(t, { base, name: 'two', hashring: { joinTimeout: 50 } }), 'error');
    assert.deepEqual(first.peers(), []);
    await boot(t, first, { name: 'two', hashring: { ringname: 'one' } });
    assert.equal(first.peers().length, 1);
  });

  test('the default logger writes JSON lines at logLevel and above', async () => {
    const output = await runNode(
      '-e',
      `const node = require('libring/upring')();
      node.log.debug('hidden');
      node.logger.child({ part: 1 }).info({ a: 2 }, 'shown %s', node.log.level);
      node.log.level = 'error';
      node.log.warn('hidden');
      node.log.fatal(new Error('bad'));
      node.close();`,
    );
    const [info, fatal, ...rest] = output
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line));
    assert.deepEqual([info.level, info.part, info.a, info.msg], [30, 1, 2, 'shown info']);
    assert.deepEqual([fatal.level, fatal.msg, rest], [60, 'bad', []]);
  });

  test('a given logger is used through child, and gets errors that no caller gets', async (t) => {
    const child = { ...create(t).log };
    const logged = outcome((done) => (child.error = done));
    const node = create(t, { logger: { child: () => child } });
    assert.ok(node.log === child && node.logger === child);
    node.add('a', () => assert.fail('in a handler')).fire({ key: 'k', cmd: 'a' });
    assert.equal((await logged)[0].message, 'in a handler');
  });

  test('an ignored option that affects owners or addresses is logged', (t) => {
    const child = { ...create(t).log, warn: t.mock.fn() };
    const hashring = { hashFunc: () => 0, local: { host: 'a:1' }, http: 3000, replicaPoints: 10 };
    create(t, { logger: { child: () => child }, hashring });
    assert.deepEqual(
      child.warn.mock.calls.map((call) => String(call.arguments).split(' ')[0]),
      ['hashring.hashFunc', 'hashring.local', 'hashring.http'],
    );
  });

  test('close emits once, is safe to repeat or call early, and fails later calls', async (t) => {
    const [node, early] = [await boot(t), create(t).on('up', () => assert.fail('up'))];
    const waiting = early.requestp({ key: 'k' }).catch(({ code }) => code);
    let closes = 0;
    node.on('close', () => closes++);
    await Promise.all([close(node), close(node), close(early)]);
    await close(node);
    assert.equal(closes, 1);
    assert.equal(await waiting, 'RING_CLOSED');
    await assert.rejects(node.requestp({ key: 'k' }), { code: 'RING_CLOSED' });
  });

  test('plugins and hooks run in order before up, and onClose in reverse', async (t) => {
    /** @type {unknown[]} */
    const steps = [];
    const node = create(t);
    const outer = (/** @type {upring} */ instance, /** @type {any} */ options, next = () => {}) => {
      steps.push(options.name, instance === node);
      instance.use(async () => steps.push(await new Promise((go) => setImmediate(go, 'inner'))));
      instance.onClose((_instance, done) => setImmediate(() => done(!steps.push('close outer'))));
      setImmediate(next);
    };
    node.use((instance, options, next) => outer(instance, options, next), { name: 'outer' });
    node.after((error, done) => done(!steps.push(`after ${error}`)));
    node.use(async (instance) => instance.onClose(async () => steps.push('close last')));
    node.ready(() => steps.push(`ready ${node.isReady}`));
    await once(node, 'up');
    assert.deepEqual(steps.splice(0), ['outer', true, 'inner', 'after null', 'ready true']);
    assert.equal(await node.ready(), node);
    await outcome((done) => node.use(async () => done()));
    await close(node);
    assert.deepEqual(steps, ['close last', 'close outer']);
  });

  test("a plugin's error goes to after, to ready, or to the event error", async (t) => {
    const failing = async () => Promise.reject(new Error('plugin'));
    const [handled, unhandled, awaited] = [1, 2, 3].map(() => create(t).use(failing));
    unhandled.use(async () => assert.fail('ran behind a failed plugin'));
    const [[seen], [error]] = await Promise.all([
      outcome((done) => handled.after((error) => done(error))),
      once(unhandled, 'error'),
      once(handled, 'up'),
      assert.rejects(awaited.ready(), { message: 'plugin' }),
    ]);
    assert.deepEqual([seen.message, error.message], ['plugin', 'plugin']);
  });

  test('calls before up wait in order, and a local handler gets the same object', async (t) => {
    const node = create(t);
    const messages = [0, 1, 2, 3].map((number) => ({ key: 'k', number }));
    /** @type {unknown[]} */
    const seen = [];
    node.on('up', () => {
      node.on(
        'request',
        /** @this {unknown} */ function (request, reply) {
          seen.push(request);
          reply(null, this);
          reply(new Error('a second reply'));
        },
      );
      node.fire(messages[2]);
    });
    assert.equal(node.fire(messages[0]), node);
    assert.equal(await node.requestp(messages[1]), node);
    let isSynchronous = true;
    const last = outcome((done) => node.request(messages[3], () => done(isSynchronous)));
    isSynchronous = false;
    assert.deepEqual(await last, [false]);
    assert.ok(messages.every((message, place) => message === seen[place]));
  });

  test('the callback of a local fire runs first, and later requests stay behind it', async (t) => {
    const node = await boot(t);
    /** @type {string[]} */
    const steps = [];
    node.on('request', ({ name }, reply) => reply(null, steps.push(name)));
    node.fire({ key: 'k', name: 'fire' }, (error) => steps.push(`sent ${error}`));
    await node.requestp({ key: 'k', name: 'request' });
    assert.deepEqual(steps, ['sent null', 'fire', 'request']);
  });

  test('patterns match by value, RegExp and nesting, and the first added wins', async (t) => {
    const node = create(t).on('request', () => assert.fail('the event after add'));
    const patterns = [
      { text: /^a/g },
      { a: 1, b: 9 },
      { c: 2 },
      { a: 1 },
      'n:1, yes:true,word:x',
      'hello',
      { deep: { inner: null } },
      { a: 1 },
    ];
    for (const [place, pattern] of patterns.entries()) node.add(pattern, async () => place);
    const route = (/** @type {object} */ fields) =>
      node.requestp({ key: 'k', ...fields }).catch(({ message }) => message);
    const none = 'message does not match any pattern';
    /** @type {[object, unknown][]} */
    const cases = [
      [{ text: 'ab', a: 1 }, 0],
      [{ text: 'ab' }, 0],
      [{ a: 1, c: 2 }, 2],
      [{ a: 1 }, 3],
      [{ a: '1' }, none],
      [{ n: 1, yes: true, word: 'x' }, 4],
      [{ n: '1', yes: true, word: 'x' }, none],
      [{ cmd: 'hello' }, 5],
      [{ deep: { inner: null, more: 1 } }, 6],
      [{ deep: {} }, none],
    ];
    for (const [fields, expected] of cases) assert.equal(await route(fields), expected);
    assert.throws(() => node.add('a:1,b', () => {}), /name:value/);
    assert.throws(() => node.add('a', Object(null)), /must be a function/);
  });

  test('replies, errors and schemas work alike here and at a peer', async (t) => {
    const [first, second] = await bootTwo(t);
    const key = keyOf(second);
    const schema = { type: 'object', properties: { n: { type: 'number' } }, required: ['n'] };
    const none = 'message does not match any pattern';
    await assert.rejects(first.requestp({ key }), { message: none });
    second.add('double', schema, function ({ n }, reply) {
      reply(null, { sum: n + n, isInstance: this === second });
    });
    second.add('reply', (_request, reply) => reply(new Error('replied')));
    second.add('throw', () => assert.fail('thrown'));
    second.add('reject', async () => assert.fail('rejected'));
    second.add('value', async ({ value }) => value);
    for (const node of [first, second]) {
      const ask = (/** @type {object} */ fields) =>
        outcome((done) => node.request({ key, ...fields }, done));
      assert.deepEqual(await ask({ cmd: 'double', n: '2' }), [null, { sum: 4, isInstance: true }]);
      for (const value of [undefined, null, 0, '', 'text', [1], { streams: { a: 1 } }])
        assert.deepEqual(await ask({ cmd: 'value', value }), [null, value]);
      const errors = { double: '400', reply: 'replied', throw: 'thrown', reject: 'rejected', none };
      for (const [cmd, message] of Object.entries(errors)) {
        const [error, result] = await ask({ cmd });
        assert.deepEqual([error instanceof Error, error.message, result], [true, message, null]);
      }
    }
    await assert.rejects(first.requestp({ key, cmd: 'none' }), { code: 'RING_HANDLER_ERROR' });
    await assert.rejects(first.requestp({ key, big: 1n }), /must be JSON/);
    await assert.rejects(first.requestp(Object({})), /the key must be/);
  });

  test('the monitoring routes report memory, info and the newest keys', async (t) => {
    const [first, second] = await bootTwo(t);
    const key = keyOf(second);
    /** @type {unknown[]} */
    const before = [];
    second.on('prerequest', ({ cmd }) => before.push(cmd));
    second.add({}, async () => 'all').info.version = 7;
    const ask = (/** @type {string} */ cmd) => first.requestp({ key, ns: 'monitoring', cmd });
    assert.ok((await ask('memoryUsage')).heapUsed > 0);
    const [id, { upring }] = [second.whoami(), second.mymeta().meta];
    assert.deepEqual(await ask('info'), { id, upring, version: 7 });
    const { trace } = (await ask('trace')).streams;
    assert.deepEqual(before, ['memoryUsage', 'info', 'trace']);
    const all = Array.from({ length: 1000 }, (_, number) => `key-${number}`);
    const own = all.filter((key) => second.allocatedToMe(key));
    for (const key of own) second.request({ key });
    const newest = own.reverse().slice(0, 100);
    const keys = newest.map((key) => ({ key, hash: second._hashring.hash(key) }));
    for await (const report of trace) {
      if (report.keys.length === 0) continue;
      assert.deepEqual(report, { id, keys });
      break;
    }
  });

  test('other private members throw and name their replacement', (t) => {
    const hashring = Object(create(t)._hashring);
    assert.throws(() => hashring._entries, { code: 'RING_UNSUPPORTED', message: /peers\(\)/ });
  });
});
