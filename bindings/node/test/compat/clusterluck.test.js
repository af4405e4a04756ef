// @ts-check
'use strict';
// Nodes, rings and messages of libring/clusterluck.

const assert = require('node:assert/strict');
const { execFile } = require('node:child_process');
const { once } = require('node:events');
const os = require('node:os');
const path = require('node:path');
const { describe, test } = require('node:test');
const { promisify } = require('node:util');
const cl = require('../../compat/clusterluck/index.js');
const { formed, meet, outcome, start, startRing, stopAtEnd } = require('./clusterluck-nodes.js');
const { until } = require('./processes.js');

const cwd = path.join(__dirname, '../..');
/** @param {string[]} args */
const runNode = (...args) => promisify(execFile)(process.execPath, args, { cwd, timeout: 60_000 });
/** For calls that the types forbid. @type {(value: unknown) => any} */
const untyped = (value) => value;

describe('values', () => {
  test('a node is a value', () => {
    const node = new cl.Node('a', 'here', 1);
    assert.deepEqual([node.id(), node.host(), node.port()], ['a', 'here', 1]);
    assert.deepEqual(node.toJSON(), { id: 'a', host: 'here', port: 1 });
    assert.ok(cl.Node.from(JSON.parse(JSON.stringify(node))).equals(node));
    assert.ok(!node.equals(new cl.Node('a', 'here', 2)) && !node.equals(undefined));
    assert.notDeepEqual(node, new cl.Node('b', 'here', 1));
  });

  test('the defaults are the host name and port 7022', () => {
    const kernel = cl.createCluster('a').kernel();
    assert.deepEqual(kernel.self(), new cl.Node('a', os.hostname(), 7022));
    assert.deepEqual([kernel.id(), kernel.host(), kernel.port()], ['a', os.hostname(), 7022]);
    assert.deepEqual(cl.consts.kernelOpts, { host: os.hostname(), port: 7022 });
    assert.deepEqual([cl.consts.gossipOpts.rfactor, cl.consts.gossipOpts.pfactor], [3, 2]);
  });

  test('networkHost and networkPort replace empty arguments', () => {
    const kernelOpts = { networkHost: 'there', networkPort: 2 };
    /** @type {(host: any, port: any) => cl.Node} */
    const self = (host, port) => cl.createCluster('a', host, port, { kernelOpts }).kernel().self();
    assert.deepEqual(self(null, null), new cl.Node('a', 'there', 2));
    assert.deepEqual(self('here', 1), new cl.Node('a', 'here', 1));
  });

  test('an ignored option that protects data or membership is reported once', async () => {
    const program = `
      const cl = require('libring/clusterluck');
      process.on('warning', ({ message }) => console.log(message.split(' ignored')[0]));
      const [host, tls] = ['127.0.0.1', {}];
      const nodes = [
        cl.createCluster('a', host, 0, { kernelOpts: { tls } }).start('', 'r', null, { tls }),
        cl.createCluster('b', host, 0).start('', 'r', null, { tls }),
        new cl.NetKernel({ config: { tls } }, 'c', host, 0).start(),
        cl.createCluster('d', host, 0, { kernelOpts: { tls: null, retry: 1 } }).start(),
      ];
      cl.createDLM(nodes[3], { rquorum: 0.51, wquorum: 1 });
      const chash = new cl.CHash();
      for (const id of 'abc') chash.insert(new cl.Node(id, host, 1));
      for (const node of nodes) node.stop();`;
    assert.deepEqual((await runNode('-e', program)).stdout.trim().split('\n'), [
      ...[...'abc'].map((id) => `clusterluck node ${id}: the option tls is`),
      'clusterluck node d: the option wquorum is',
      "clusterluck: a CHash's nodes are",
    ]);
  });

  test('import gives every export by name and as the default', async () => {
    const { default: whole, ...named } = await import('../../compat/clusterluck/index.mjs');
    assert.equal(whole, cl);
    assert.deepEqual(named, { ...cl });
  });

  test('an unsupported call throws an error that names its replacement', () => {
    const [module, node] = [untyped(cl), untyped(cl.createCluster('a'))];
    /** @type {[() => unknown, RegExp][]} */
    const calls = [
      [() => new cl.MTable(), /MTable .* use node.partition/],
      [() => new cl.DTable({}), /node.partition/],
      [() => cl.createMTable(), /node.partition/],
      [() => cl.createDTable(), /node.partition/],
      [() => new cl.CommandServer(), /the command `ring`/],
      [() => module.createVClock().increment('a'), /compareAndSet/],
      [() => module.createCHash().remove(node.kernel().self()), /gossip.remove/],
      [() => new module.CHash().find('key'), /gossip.ring/],
      [() => node.gossip().ring().insert(node.kernel().self()), /gossip.meet/],
      [() => node.gossip().update(node.kernel().self(), 2), /ring.weight/],
      [() => node.kernel().call(), /GenServer/],
    ];
    for (const [call, message] of calls) assert.throws(call, { code: 'RING_UNSUPPORTED', message });
  });
});

describe('rings', { concurrency: 4 }, () => {
  test('a meeting with another cookie or ring id is only logged', async (t) => {
    const [a, b, c, d] = await Promise.all([
      start(t, 'a', { cookie: 'one' }),
      start(t, 'b', { cookie: 'two' }),
      start(t, 'c'),
      start(t, 'd', { ringID: 'other' }),
    ]);
    await Promise.all([once(a.gossip.meet(b.self), 'idle'), once(c.gossip.meet(d.self), 'idle')]);
    await until('the warnings', () => a.warnings.length > 0 && c.warnings.length > 0);
    assert.match(a.warnings[0], /node a: cannot meet b: /);
    assert.match(c.warnings[0], /node c: cannot meet d: /);
    for (const { gossip } of [a, b, c, d]) assert.equal(gossip.ring().numberNodes(), 1);
  });

  test('the example runs', async () => {
    assert.deepEqual(await runNode('examples/clusterluck.js'), {
      stdout: 'Failed to grab semaphore printer with holder bob.\nhello bob, this is a\n',
      stderr: '',
    });
  });

  test('a cluster loads, starts, stops twice, and frees its port for the next', async (t) => {
    const node = cl.createCluster('a', 'localhost', 0, { ring: { shards: 1 }, obsolete: true });
    stopAtEnd(t, () => once(node.stop(), 'stop'));
    await outcome((done) => node.load(done));
    node.gossip().load(/** @type {any} */ (null));
    const ready = once(node, 'ready');
    await outcome((done) => node.start(undefined, 'ring', (error) => done(error ?? null)));
    await ready;
    assert.ok(node.kernel().port() > 0);
    assert.deepEqual(node.gossip().ring().nodes(), [node.kernel().self()]);
    const stopped = once(node.stop().stop(true), 'stop');
    const next = await start(t, 'b', { port: node.kernel().port() });
    await stopped;
    assert.equal(next.kernel.port(), node.kernel().port());
  });

  test('a start that fails reports its error, and a stop after it is harmless', async (t) => {
    const { self } = await start(t, 'a');
    const node = cl.createCluster('b', '127.0.0.1', self.port());
    const dsm = cl.createDSM(node).start('dsm');
    const early = outcome((done) => dsm.create('jobs', 1, done));
    const failed = { code: 'RING_IO' };
    await Promise.all([
      assert.rejects(once(node.start(undefined, 'ring'), 'ready'), failed),
      assert.rejects(early, failed),
    ]);
    await once(node.stop(), 'stop');
  });

  test('without a cookie a node listens on loopback only', async (t) => {
    const open = cl.createCluster('a', '0.0.0.0', 0);
    await assert.rejects(once(open.start(), 'ready'), /RING_SECRET.*ring\.keys.*RING_INSECURE/);
    const nodes = ['b', 'c'].map((id) =>
      cl.createCluster(id, undefined, 0, { ring: { shards: 1 } }),
    );
    for (const node of nodes) stopAtEnd(t, () => once(node.stop(), 'stop'));
    await Promise.all(nodes.map((node) => once(node.start(undefined, 'ring'), 'ready')));
    nodes[0].gossip().meet(nodes[1].kernel().self());
    await formed(...nodes.map((node) => ({ gossip: node.gossip() })));
  });

  test('the parts work alone, and servers may start before the kernel', async (t) => {
    const kernel = new cl.NetKernel({}, 'a', '127.0.0.1', 0);
    stopAtEnd(t, () => once(kernel.stop(), '_stop'));
    const chash = new cl.CHash(3, 2).insert(kernel.self());
    const gossip = new cl.GossipRing(kernel, chash, new cl.VectorClock(), cl.consts.gossipOpts);
    const dsm = new cl.DSMServer(gossip, kernel).start('dsm');
    const created = outcome((done) => dsm.create('jobs', 2, done));
    await once(kernel.start({ ring: { shards: 1 } }), '_ready');
    await created;
    gossip.start('late');
    const b = await start(t, 'b', { ringID: 'late' });
    gossip.insert(b.self);
    await formed({ gossip }, b);
    assert.deepEqual(await b.read('jobs'), { n: 2, active: 0 });
    await once(gossip.stop(), 'stop');
    await formed(b);
    assert.deepEqual([kernel.sinks(), kernel.disconnect(b.self, true)], [new Map(), kernel]);
    const other = cl.createKernel('c', 'here', 1);
    assert.equal(cl.createGossip(other, { interval: 1 }).kernel(), other);
  });

  test('meetings in one tick give one ring, with the same owners everywhere', async (t) => {
    const nodes = await Promise.all([...'abcd'].map((id) => start(t, id)));
    const [a, b, c, d] = nodes;
    const first = once(a.gossip, 'process');
    assert.equal(a.gossip.meet(b.self).minsert([c.self, d.self]), a.gossip);
    const [before, after] = await first;
    assert.deepEqual(before.nodes(), [a.self]);
    assert.ok(after.numberNodes() > 1);
    await formed(...nodes);
    const ring = a.gossip.ring();
    const stranger = new cl.Node('x', '127.0.0.1', 1);
    assert.ok(ring.isDefined(d.self) && ring.has(a.self) && !ring.has(stranger));
    assert.deepEqual(ring.weights(), new Map([...'abcd'].map((id) => [id, 3])));
    await until('a connection', () => a.kernel.isConnected(b.self));
    assert.ok(!a.kernel.isConnected(stranger));
    const keys = Array.from({ length: 100 }, (_, key) => `key ${key}`);
    const owners = nodes.map(
      ({ gossip }) =>
        () =>
          keys.map((key) => gossip.range(key, 2)),
    );
    await until('agreement', () => new Set(owners.map((of) => JSON.stringify(of()))).size === 1);
    assert.equal(new Set(keys.map((key) => ring.find(key).id())).size, 4);
    assert.deepEqual(a.gossip.find('key'), ring.rangeNext('key', 3));
    assert.deepEqual(a.gossip.find('key', 1), [ring.find('key')]);
    assert.equal(a.gossip.range('key', 9).length, 4);
    assert.deepEqual(ring.find('\ud83d'), ring.find('\ufffd'));
    await once(a.gossip.meet(b.self), 'process');
  });

  test('a node leaves or is removed, and may then take another ring id', async (t) => {
    const [[a, b, c], d] = await Promise.all([startRing(t, 'abc'), start(t, 'd', { ringID: 'x' })]);
    assert.match(String(a.gossip.join('x')), /^Error: Node already belongs to ring 'ring'$/);
    await a.create('jobs', 1);
    await once(a.gossip.leave(), 'leave');
    assert.deepEqual(a.gossip.ring().nodes(), [a.self]);
    await assert.rejects(a.read('jobs'), { message: "Semaphore 'jobs' does not exist." });
    assert.equal(a.gossip.join('x'), a.gossip);
    await Promise.all([meet(a, d), formed(b, c)]);

    b.gossip.mremove([c.self]);
    await Promise.all([once(c.gossip, 'leave'), formed(b), formed(c)]);
    assert.deepEqual(await b.read('jobs'), { n: 1, active: 0 });
  });
});

describe('GenServer', { concurrency: 3 }, () => {
  test('a name belongs to one running server', () => {
    const node = cl.createCluster('a');
    const [first, second] = [cl.createGenServer(node), new cl.GenServer(node.kernel())];
    assert.notEqual(first.id(), second.id());
    /** @type {string[]} */
    const events = [];
    for (const event of ['pause', 'resume', 'stop']) first.on(event, () => events.push(event));
    assert.equal(first.start('__proto__').pause().resume(), first);
    assert.deepEqual(
      [first.id(), first.kernel(), first.idle()],
      ['__proto__', node.kernel(), true],
    );
    const message = "Kernel already has listener at id '__proto__'";
    assert.throws(() => second.start('__proto__'), { message });
    assert.equal(first.stop(), first);
    assert.equal(second.start('__proto__'), second);
    assert.deepEqual(events, ['pause', 'resume', 'stop']);
  });

  test('a subclass has _id, _kernel and _safeReply', async (t) => {
    class Echo extends cl.GenServer {
      /** @param {cl.NetKernel} kernel */
      constructor(kernel) {
        super(kernel);
        this.on('echo', (data, from) => this.emit('replied', this._safeReply(from, data)));
      }

      address() {
        return { id: this._id, node: this._kernel.self() };
      }
    }
    const server = new Echo((await start(t, 'a')).kernel).start('echo');
    assert.equal(await outcome((done) => server.call(server.address(), 'echo', 1, done)), 1);
    assert.deepEqual(await once(server.cast(server.address(), 'echo'), 'replied'), [false]);
  });

  test('calls and casts carry JSON and Buffers in order, here and on other nodes', async (t) => {
    const [a, b] = await Promise.all([start(t, 'a'), start(t, 'b')]);
    /** @type {Record<string, number[]>} */
    const seen = { a: [], b: [] };
    for (const { server, self } of [a, b]) {
      server.on('echo', (data, from) => server.reply(from, data));
      server.on('who', (_, from) => server.reply(from, [self.id(), from.node.equals(a.self)]));
      server.on('note', (number, from) => {
        seen[self.id()].push(number);
        if (from.tag) server.reply(from);
        else
          assert.throws(() => server.reply(from), /Cannot reply to message with no callback tag/);
      });
    }
    // Messages sent right after `meet` are held until the two nodes have connected.
    a.gossip.meet(b.self);
    const numbers = Array.from({ length: 200 }, (_, number) => number);
    for (const to of [{ id: 'server', node: b.self }, 'server']) {
      /** @type {(event: string, data?: unknown) => Promise<unknown>} */
      const call = (event, data) => outcome((done) => a.server.call(to, event, data, done));
      await Promise.all(
        numbers.map((n) => (n % 2 ? call('note', n) : a.server.cast(to, 'note', n))),
      );
      const bytes = Buffer.from([0, 255]);
      const own = JSON.parse('{ "__proto__": { "a": 1 } }');
      for (const data of [undefined, null, 0, '', bytes, { deep: [bytes, 'Buffer'] }, own])
        assert.deepEqual(await call('echo', data), data);
      const marked = ['', '~', '~~'].map((end) => ({
        type: 'Buffer',
        [`libring.base64${end}`]: 'YQ==',
      }));
      for (const data of [marked, [marked, Buffer.alloc(4096)]])
        assert.deepEqual(await call('echo', data), data);
      await assert.rejects(call('echo', 1n), TypeError);
    }
    assert.deepEqual(seen, { a: numbers, b: numbers });

    const large = { bytes: Buffer.alloc(3 << 20, 255) };
    const remote = { id: 'server', node: b.self };
    const { bytes } = await outcome((done) => a.server.call(remote, 'echo', large, done));
    assert.ok(large.bytes.equals(bytes));

    const nodes = [b.self, a.self];
    const answers = await outcome((done) => a.server.multicall(nodes, 'server', 'who', 0, done));
    assert.deepEqual(
      answers,
      [...'ba'].map((id) => [id, true]),
    );
    a.server.abcast(nodes, 'server', 'note', -1);
    await until('the abcast', () => seen.a.at(-1) === -1 && seen.b.at(-1) === -1);
  });

  test('a call that gets no reply ends with an error', async (t) => {
    const [a, b] = await startRing(t, 'ab');
    for (const { server, self } of [a, b]) {
      /** @type {(event: string, timeout?: number, id?: string) => Promise<unknown>} */
      const call = (event, timeout, id = 'server') =>
        outcome((done) => a.server.call({ id, node: self }, event, null, done, timeout));
      server.on('mute', () => {}).on('ping', (_, from) => server.reply(from, 'pong'));
      const timeout = { name: 'Error', message: 'Timeout.', code: 'RING_TIMEOUT' };
      // A message to another node may not even have been sent before the call times out.
      const known = server === a.server ? { outcomeUnknown: true } : {};
      await assert.rejects(call('mute', 50), { ...timeout, ...known });
      await assert.rejects(call('ping', 50, 'absent'), timeout);
      await assert.rejects(call('ping', undefined, 'absent'), /No running server 'absent'/);
      await assert.rejects(call('error'), { code: 'RING_HANDLER_ERROR' });
      server.pause();
      await assert.rejects(call('ping'), /No running server 'server' listens to 'ping'/);
      server.resume();
      assert.equal(await call('ping'), 'pong');
    }
    const stranger = { id: 'server', node: new cl.Node('x', '127.0.0.1', 1) };
    const lost = outcome((done) => a.server.call(stranger, 'ping', null, done, 50));
    await assert.rejects(lost, { message: 'Unknown node x' });

    const open = outcome((done) => a.server.call({ id: 'server', node: b.self }, 'mute', 0, done));
    await once(b.server, 'mute');
    assert.ok(!a.server.idle());
    await Promise.all([assert.rejects(open, Error), b.stop()]);
    assert.ok(a.server.idle());
    await formed(a);
    /** @type {(timeout?: number) => Promise<unknown>} */
    const late = (timeout) =>
      outcome((done) => a.server.call({ id: 'server', node: b.self }, 'ping', 0, done, timeout));
    await assert.rejects(late(50), { message: 'Timeout.', outcomeUnknown: false });
    await assert.rejects(late(), /Node b has left the ring/);
  });

  test('a throw in a callback is an uncaught exception', async () => {
    const program = `
      const cl = require('libring/clusterluck');
      const node = cl.createCluster('a', '127.0.0.1', 0, { ring: { shards: 1 } }).start();
      process.on('uncaughtException', (error, origin) => console.log(origin, error.message));
      const dsm = cl.createDSM(node).start();
      dsm.create('jobs', 1, () => {
        node.stop();
        throw new Error('mine');
      });`;
    assert.equal((await runNode('-e', program)).stdout, 'uncaughtException mine\n');
  });
});
