// @ts-check
'use strict';
// Simulated hosts see the runtime as real programs do, and leave nothing behind in it.

const OriginalDate = Date;
const { simulate } = require('../simulation.js');

const assert = require('node:assert/strict');
const crypto = require('node:crypto');
const { once } = require('node:events');
const fs = require('node:fs');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { BroadcastChannel, MessageChannel } = require('node:worker_threads');
const zlib = require('node:zlib');
const { makeFolder, runAlone } = require('./nodes.js');

const LoadedDate = Date;
const SIMULATION = JSON.stringify(require.resolve('../simulation.js'));
const start = new Date('2001-05-01');
const { waitAsync } = Object(Atomics);
const { randomUUIDv7 } = Object(crypto);

/** Checks that a program has the same result in a simulation. @param {() => unknown} program */
async function compare(program) {
  const expected = await program();
  await simulate({ limit: 60_000 }, async () => assert.deepEqual(await program(), expected));
}

test('`Date` has one identity, and each way to reach it is virtual', async () => {
  class Deadline extends Date {}
  await simulate({ start }, () => {
    assert.equal(Date, LoadedDate);
    for (const date of [new Date(), start, structuredClone(start), fs.statSync('.').mtime])
      assert.equal(date.constructor, Date);
    for (const type of [LoadedDate, Deadline, Object(start).constructor])
      assert.deepEqual([Number(new type()), type.now()], [Number(start), Number(start)]);
    assert.equal(LoadedDate(), String(start));
    assert.equal(new Deadline().constructor, Deadline);
    assert.notDeepEqual(new Date(1), new Date(2));
  });
  assert.equal(Date, LoadedDate);
  assert.ok(new Deadline().getFullYear() > 2001);
});

test('`Date` is virtual after fake timers have replaced or restored it', async () => {
  for (const type of [class extends OriginalDate {}, OriginalDate]) {
    globalThis.Date = Object(type);
    await simulate({ start }, () => assert.equal(Number(new Date()), Number(start)));
    assert.equal(Date, type === OriginalDate ? LoadedDate : type);
  }
});

test('a `File` has the virtual time of its creation', () =>
  simulate({ start }, async () => {
    const form = new FormData();
    form.set('a', new Blob([]));
    const files = [new File([], 'a'), form.get('a'), new File([], 'a', { lastModified: 7 })];
    await sleep(1000);
    const times = files.map((file) => Object(file).lastModified);
    assert.deepEqual(times, [Number(start), Number(start), 7]);
  }));

if (randomUUIDv7) {
  test('`randomUUIDv7` has the virtual time, and repeats with `entropy`', async () => {
    for (const entropy of [true, false]) {
      const ids = new Set();
      await simulate({ start: new Date(0xe1234567_89), entropy }, () => ids.add(randomUUIDv7()));
      assert.equal(ids.size, entropy ? 1 : 2);
      for (const id of ids) assert.match(id, /^00e12345-6789-7\w{3}-[89ab]\w{3}-\w{12}$/);
    }
  });
}

test('a callback has the receiver and the order of ticks that Node.js gives it', async () => {
  /** @type {((callback: () => void) => unknown)[]} */
  const sources = [
    (callback) => setTimeout(callback, 1),
    (callback) => setInterval(callback, 1),
    (callback) => setImmediate(callback),
    (callback) => fs.stat('.', callback),
    (callback) => zlib.gzip('apple', callback),
    (callback) => crypto.pbkdf2('apple', 'salt', 1, 8, 'sha256', callback),
  ];
  for (const source of sources) {
    await compare(async () => {
      /** @type {unknown[]} */
      const seen = [];
      await new Promise((resolve) => {
        /** @this {any} */
        function callback() {
          seen.push(typeof this, this === returned);
          if (this?.refresh) clearInterval(this);
          queueMicrotask(() => resolve(seen.push('reaction')));
          process.nextTick(() => seen.push('tick'));
        }
        const returned = source(callback);
      });
      return sleep(5, seen);
    });
  }
});

test('an interval repeats after the timeouts that it has started', () =>
  compare(async () => {
    let order = '';
    await new Promise((resolve) => {
      const interval = setInterval(() => {
        if (order) resolve(clearInterval(interval));
        else setTimeout(() => (order += 't'), 5);
        order += 'i';
      }, 5);
    });
    return order;
  }));

test('messages take no virtual time, and a listening port keeps its host alive', () =>
  simulate({ limit: 60_000 }, async (sim) => {
    const { port1, port2 } = new MessageChannel();
    port2.on('message', (value) => fs.stat('.', () => port2.postMessage(value)));
    for (let round = 0; round < 50; round++) {
      port1.postMessage(round);
      assert.deepEqual(await once(port1, 'message'), [round]);
    }
    port1.close();
    await once(port2, 'close');
    assert.equal(sim.now(), 0);

    sim.host('a', () => {
      const channel = new BroadcastChannel('news');
      channel.onmessage = async () => {
        channel.postMessage(await sleep(5, 'pong'));
        channel.close();
      };
    });
    await sleep(10);
    const channel = new BroadcastChannel('news');
    channel.postMessage('ping');
    await new Promise((resolve) => (channel.onmessage = resolve));
    channel.close();
    assert.equal(sim.now(), 15);
  }));

test('time passes during an endless exchange of messages', () =>
  simulate({ limit: 60_000 }, async (sim) => {
    const { port1, port2 } = new MessageChannel();
    while (sim.now() < 3) {
      port1.postMessage(0);
      await once(port2, 'message');
    }
    port1.close();
  }));

test('`Atomics.waitAsync` times out in virtual time, and then takes no notification', () => {
  const cell = new Int32Array(new SharedArrayBuffer(4));
  return simulate({ limit: 60_000 }, async (sim) => {
    assert.deepEqual(waitAsync(cell, 0, 1), { async: false, value: 'not-equal' });
    assert.deepEqual(waitAsync(cell, 0, 0, 0), { async: false, value: 'timed-out' });
    const [short, long] = [30_000, 40_000, undefined].map((it) => waitAsync(cell, 0, 0, it).value);
    assert.equal(await short, 'timed-out');
    assert.equal(Atomics.notify(cell, 0, 1), 1);
    assert.deepEqual([await long, sim.now()], ['ok', 30_000]);
  });
});

test('a refusal names its caller, and the process still exits', async (t) => {
  const folder = JSON.stringify(makeFolder(t));
  const calls = [
    "http.createServer().listen(0, '127.0.0.1').address().port",
    `net.createServer().listen(${folder} + '/socket')`,
    "net.connect(port, '127.0.0.1').write('apple')",
    "tls.connect(port, '127.0.0.1')",
    "http.get('http://127.0.0.1:' + port)",
    "fetch('http://127.0.0.1:' + port)",
    "dgram.createSocket('udp4').bind(0, '127.0.0.1')",
    "dns.lookup('localhost', () => earlyInterval(() => {}, 10))",
    "child_process.spawn('cat')",
    "new EarlyWorker('setInterval(() => {}, 10)', { eval: true })",
    `fs.watch(${folder}, { recursive: true })`,
    `fs.watchFile(${folder}, () => {})`,
    `fs.promises.watch(${folder}).next()`,
    'earlyInterval(() => {}, 10)',
    'earlyImmediate(function again() { earlyImmediate(again); })',
  ];
  const scenarios = calls.map(
    (call) => `async function culprit() { ${call}; await new Promise((it) => setTimeout(it, 9)); }`,
  );
  const out = await runAlone(`
    const { setInterval: earlyInterval, setImmediate: earlyImmediate } = globalThis;
    const EarlyWorker = worker_threads.Worker;
    const { simulate } = require(${SIMULATION});
    const server = net.createServer().listen(0, '127.0.0.1').unref();
    await events.once(server, 'listening');
    const { port } = server.address();
    const reports = [];
    for (const it of [${scenarios}]) reports.push(await simulate(it).catch(String));
    await simulate(() => new MessageChannel().port1.on('message', () => {}));
    await simulate(() => new BroadcastChannel('news'));
    console.log(JSON.stringify(reports));`);
  for (const [at, report] of JSON.parse(out).entries()) {
    const expected = /^.*seed 1 failed.*(not simulated|a real timer).*\n +at culprit/;
    assert.match(String(report), expected, `${calls[at]}: ${report}`);
  }
});
