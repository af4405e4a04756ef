// @ts-check
'use strict';
// What real applications need from `libring/simulation`: frameworks, real work, ids and clocks.

const { simulate } = require('../simulation.js');

const assert = require('node:assert/strict');
const { execFileSync } = require('node:child_process');
const crypto = require('node:crypto');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { text } = require('node:stream/consumers');
const { pipeline } = require('node:stream/promises');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { promisify } = require('node:util');
const zlib = require('node:zlib');
const { pino } = require('pino');
const { open } = require('../index.js');
const { makeFolder } = require('./nodes.js');
const { placeOrders } = require('./simulated-shop.js');

/** @typedef {import('../simulation.js').Sim} Sim */

/**
 * The result of each run.
 * @template T
 * @param {import('../simulation.js').SimulationOptions} options
 * @param {(sim: Sim) => T} scenario
 */
async function resultsOf(options, scenario) {
  /** @type {Awaited<T>[]} */
  const results = [];
  await simulate(options, async (sim) => results.push(await scenario(sim)));
  return results;
}

/** @param {string[]} args */
function runNode(...args) {
  return execFileSync(process.execPath, args, { cwd: __dirname, encoding: 'utf8' });
}

test('Fastify runs under chaos with default settings', () => simulate({ seeds: 2 }, placeOrders));

test('Fastify replays in another process', async () => {
  const [digest] = await resultsOf({ seed: 2, entropy: true }, placeOrders);
  const program = `require('../simulation.js').simulate({ seed: 2, entropy: true }, (sim) =>
    require('./simulated-shop.js').placeOrders(sim).then(String).then(console.log))`;
  assert.equal(runNode('-e', program), `${digest}\n${digest}\n`);
});

test('lost responses reveal a blind retry, and its correction passes', async () => {
  const addOrders = (/** @type {boolean} */ isBlind) =>
    simulate({ seeds: 5 }, async (sim) => {
      const node = await open({ client: true, join: sim.cluster(1, { shards: 1 }) });
      const orders = node.topic('orders');
      /** @type {(order: string) => Promise<unknown>} */
      const add = (order) => {
        const added = isBlind ? orders.commit(order) : orders.commit(order, { dedupe: order });
        return added.catch((error) => (error.outcomeUnknown ? add(order) : Promise.reject(error)));
      };
      sim.loseResponses('scenario', 0.2);
      for (const order of 'abcde') await add(order);
      sim.loseResponses('scenario', 0);
      for (const order of 'fghij') await orders.commit(order);
      assert.equal(await orders.length(), 10, 'an order was added twice');
    });
  await assert.rejects(addOrders(true), /an order was added twice/);
  await addOrders(false);
});

test('wrong probabilities and options are explained', async () => {
  const wrong = /** @type {any} */ ('1');
  await simulate((sim) => {
    const expected = { code: 'RING_INVALID', message: /probability/ };
    for (const probability of [wrong, undefined, NaN, -0.1, 1.1])
      assert.throws(() => sim.loseResponses('scenario', probability), expected);
    assert.throws(() => sim.loseResponses('m9', 1), /"m9"/);
  });
  await assert.rejects(simulate({ entropy: wrong }, assert.ok), /entropy: expected/);
  await assert.rejects(simulate({ signal: wrong }, assert.ok), /signal: expected/);
});

test('real work adds no turn, and its results arrive in the order of the calls', () =>
  simulate(async (sim) => {
    const before = sim.digest();
    const handle = await fs.promises.open(__filename);
    const calls = [
      promisify(crypto.pbkdf2)('apple', 'salt', 50_000, 32, 'sha256'),
      promisify(crypto.generatePrime)(256),
      handle.readFile(),
      handle.stat(),
      promisify(zlib.gzip)('apple'),
      crypto.subtle.digest('SHA-256', Buffer.from('apple')),
      promisify(fs.readFile)(__filename),
      assert.rejects(fs.promises.stat(`${__filename}.missing`), { code: 'ENOENT' }),
      promisify(fs.realpath.native)('.'),
      promisify(crypto.randomInt)(6),
    ];
    /** @type {number[]} */
    const order = [];
    await Promise.all(calls.map((call, at) => call.then(() => order.push(at))));
    await handle.close();
    assert.throws(() => fs.stat('\0', () => {}), { code: 'ERR_INVALID_ARG_VALUE' });
    assert.deepEqual([order, sim.digest()], [[...calls.keys()], before]);
  }));

test('imports, directories and streams take no virtual time', (t) => {
  const folder = makeFolder(t);
  const [source, packed] = [path.join(folder, 'a.mjs'), path.join(folder, 'a.gz')];
  const content = `export default '${crypto.randomBytes(100_000).toString('hex')}';`;
  fs.writeFileSync(source, content);
  return simulate({ limit: 1000 }, async (sim) => {
    assert.equal((await import(source)).default.length, 200_000);
    await pipeline(fs.createReadStream(source), zlib.createGzip(), fs.createWriteStream(packed));
    const handle = await fs.promises.open(packed);
    assert.equal(await text(handle.createReadStream().pipe(zlib.createGunzip())), content);
    await fs.promises.writeFile(packed, fs.createReadStream(source));
    for await (const { name } of await fs.promises.opendir(folder))
      assert.equal(await fs.promises.readFile(path.join(folder, name), 'utf8'), content);
    assert.equal(sim.now(), 0);
  });
});

test('the blob of a file is refused', () => {
  const series = simulate(async () => (await fs.openAsBlob(__filename)).text());
  return assert.rejects(series, /blobs and web streams of files are not simulated/);
});

test('real work can wait for virtual time', (t) =>
  simulate(async (sim) => {
    const file = path.join(makeFolder(t), 'late');
    async function* late() {
      yield await sleep(60_000, 'apple');
    }
    await fs.promises.writeFile(file, late());
    assert.deepEqual([fs.readFileSync(file, 'utf8'), sim.now()], ['apple', 60_000]);
    while (sim.now() === 60_000) await promisify(crypto.randomInt)(6);
  }));

test('a turn does not wait for file requests from outside of the run', async (t) => {
  const fifo = path.join(makeFolder(t), 'fifo');
  execFileSync('mkfifo', [fifo]);
  const read = fs.promises.readFile(fifo, 'utf8');
  await simulate(async () => (await fs.promises.open(__filename)).close());
  await fs.promises.writeFile(fifo, 'apple');
  assert.equal(await read, 'apple');
});

test('a shared logger survives a crash and an exit, which end other work', async (t) => {
  const file = path.join(makeFolder(t), 'log');
  const logger = pino(pino.destination({ fd: fs.openSync(file, 'w'), sync: false }));
  let results = 0;
  await simulate(async (sim) => {
    sim.host('a', () => {
      logger.info('crash');
      sim.crash('a');
    });
    sim.host('b', () => {
      logger.info('exit');
      logger.info('exit');
      zlib.gzip('apple', () => results++);
      process.exit();
    });
    await sleep(10);
    logger.info('end');
  });
  assert.deepEqual([fs.readFileSync(file, 'utf8').trim().split('\n').length, results], [8, 0]);
});

test('errors in callbacks of real work, and rejections from outside, fail the run', async () => {
  const inCallback = simulate(() => fs.stat('.', () => assert.fail('no apples')));
  await assert.rejects(inCallback, /seed 1 failed.*no apples/);
  const fromOutside = simulate(async (sim) => {
    void new Promise((_, reject) => void sim.outside(() => reject(new Error('no pears'))));
    await sleep(10);
  });
  await assert.rejects(fromOutside, /seed 1 failed.*no pears/);
});

test('`entropy` seeds ids, but no pool, no module, and nothing outside of hosts', async (t) => {
  const file = path.join(fs.realpathSync(makeFolder(t)), 'secret.js');
  fs.writeFileSync(file, "module.exports = require('node:crypto').randomBytes(16).join();");
  const { randomBytes } = crypto;
  /** @type {[isSeeded: boolean, draw: (sim: Sim) => unknown][]} */
  const sources = [
    [true, () => randomBytes(100).join()],
    [true, async () => (await promisify(randomBytes)(16)).join()],
    [true, () => crypto.randomInt(2 ** 47)],
    [true, () => promisify(crypto.randomInt)(2 ** 47)],
    [true, () => crypto.getRandomValues(new Uint32Array(16)).join()],
    [true, () => crypto.randomFillSync(new Uint16Array(8), 2, 4).join()],
    [false, () => crypto.getRandomValues(new Uint8Array(65)).join()],
    [false, () => crypto.randomFillSync(Buffer.alloc(65), 0, 16).join()],
    [false, () => delete require.cache[file] && require(file)],
    [false, (sim) => sim.outside(() => randomBytes(16).join())],
  ];
  for (const [isSeeded, draw] of sources) {
    for (const entropy of [true, false]) {
      const { size } = new Set(await resultsOf({ seeds: 2, entropy }, draw));
      assert.equal(size, entropy && isSeeded ? 2 : 3, String(draw));
    }
  }
  const [first, second] = await resultsOf({ entropy: true }, () => {
    assert.equal(crypto.randomInt(-7, -6), -7);
    assert.match(crypto.randomFillSync(new Uint32Array(3), 1, 1).join(), /^0,[1-9]\d*,0$/);
    return require('node:async_hooks').AsyncResource.bind(() => randomBytes(16));
  });
  assert.notDeepEqual(first(), second());
  const unseeded = simulate(() => sleep(crypto.randomInt(80_000_000)));
  await assert.rejects(unseeded, /not deterministic.*`entropy: true`/s);
});

test('formatting a stack draws nothing from the seed', () => {
  const program = `let pivot;
    Error.prepareStackTrace = () => (pivot ??= Math.random());
    require('../simulation.js').simulate((sim) => {
      void new Error().stack;
      sim.note(String(sim.random()));
    })`;
  runNode('-e', program);
});

test('each clock is virtual, and reading it leaves the digest alone', async () => {
  const start = new Date('2001-05-01');
  const years = new Intl.DateTimeFormat('en', { year: 'numeric' });
  await simulate({ start }, async (sim) => {
    await sleep(1000);
    performance.mark('begin');
    await sleep(2000);
    await sim.on('a', () => {
      const before = sim.digest();
      assert.equal(Date.now(), performance.timeOrigin + 3000);
      assert.deepEqual([years.format(), years.formatToParts()[0].value], ['2001', '2001']);
      assert.deepEqual([performance.measure('sleep', 'begin').duration, os.uptime()], [2000, 3]);
      assert.equal(sim.digest(), before);
    });
  });
  assert.notEqual(years.format(), '2001');
});

test('`Temporal.Now` is virtual', (t) => {
  const flags = 'Temporal' in globalThis ? [] : ['--harmony-temporal'];
  if (runNode(...flags, '-p', 'typeof Temporal') === 'undefined\n')
    return t.skip('this Node.js was built without Temporal');
  const program = `require('../simulation.js').simulate({ start: new Date('2001-05-01') }, () => {
    for (const name of ['instant', 'zonedDateTimeISO', 'plainDateTimeISO', 'plainDateISO'])
      assert.match(Temporal.Now[name]('UTC').toString(), /^2001-05-01/);
    assert.equal(Temporal.Now.plainTimeISO('+02:00').toString(), '02:00:00');
    assert.equal(Temporal.Now.plainDateISO().year, 2001);
  })`;
  runNode(...flags, '-e', program);
});
