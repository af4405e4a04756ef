// @ts-check
'use strict';
// `libring/simulation`: faults, replay, reports, and what it refuses.

const capturedEarly = setTimeout;
const { SimulationError, simulate } = require('../simulation.js');

const assert = require('node:assert/strict');
const { execFileSync } = require('node:child_process');
const fs = require('node:fs');
const net = require('node:net');
const path = require('node:path');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { promisify } = require('node:util');
const zlib = require('node:zlib');
const { open } = require('../index.js');
const { digests } = require('./simulated-workers.js');

/** @param {() => unknown} main */
async function failureOf(main) {
  const error = await simulate(async (sim) => {
    sim.host('a', main);
    await sleep(5000);
  }).catch((error) => error);
  assert.ok(error instanceof SimulationError, String(error));
  assert.match(error.message, /on host "a"/);
  return error.message;
}

test('a seed replays in this process and in another', async () => {
  const [, ...series] = await digests({ seeds: 3 });
  assert.equal(new Set(series).size, 3);
  const program = "require('./simulated-workers.js').digests({ seed: 3 }).then(console.log)";
  const output = execFileSync(process.execPath, ['-e', program], { cwd: __dirname });
  assert.ok(output.includes(`${series[2]}n`), `${output}`);
});

test('a crashed host runs no finally block, and releases nothing', () =>
  simulate(async (sim) => {
    const join = sim.cluster(3, { shards: 1 });
    /** @type {string[]} */
    const steps = [];
    sim.host('a', async () => {
      try {
        await (await open({ client: true, join })).lock('door').run(async () => {
          steps.push('held');
          await sleep(60_000);
        });
      } finally {
        steps.push('finally');
      }
    });
    await sleep(2000);
    sim.crash('a');
    const node = await open({ client: true, join });
    await node.lock('door').run(() => {}, { wait: 30_000 });
    assert.ok(sim.now() > 8000 && sim.now() < 14_000, `${sim.now()}`);
    await sleep(60_000);
    sim.restart('a');
    await sleep(20_000);
    assert.deepEqual(steps, ['held', 'held']);
  }));

test('a stall keeps a lease, and a pause loses it', async () => {
  for (const fault of /** @type {const} */ (['stall', 'pause'])) {
    await simulate(async (sim) => {
      const join = sim.cluster(3, { shards: 1 });
      /** @type {unknown[]} */
      const seen = [];
      sim.host('a', async () => {
        const lease = await (await open({ client: true, join })).lock('door').acquire();
        await sleep(5000);
        seen.push(sim.now(), lease.left > 0);
      });
      await sleep(2000);
      sim[fault]('a', 30_000);
      await sleep(40_000);
      assert.deepEqual(seen, [32_000, fault === 'stall']);
    });
  }
});

test('a host exits when Node.js would, and chaos then leaves it alone', () =>
  simulate({ seeds: 3 }, async (sim) => {
    const starts = { once: 0, server: 0 };
    sim.host('once', () => setInterval(() => {}, 1000 * ++starts.once).unref());
    sim.host('server', () => setInterval(() => {}, 1000 * ++starts.server));
    await sleep(1);
    await sim.chaos(300_000);
    assert.ok(starts.once === 1 && starts.server > 1, JSON.stringify(starts));
  }));

test('a node on another host suffers its faults', () =>
  simulate(async (sim) => {
    const join = sim.cluster(3, { shards: 2 });
    sim.zone('east', ['m1', 'm2', 'm3']);
    const node = await sim.on('a', () => open({ client: true, join }));
    await sleep(5000);
    assert.equal(node.members()[0].zone, 'east');
    sim.partition('a', 'east');
    await assert.rejects(node.partition('fruit').get('apple'));
    sim.heal();
    await node.partition('fruit').put('apple', 'red', { timeout: 30_000 });
    sim.crash('a');
    await assert.rejects(node.partition('fruit').get('apple'));
    await node.close();
  }));

test('clocks and timers are virtual inside, and real outside', async () => {
  const [start, real] = [new Date('2031-05-01'), Date.now()];
  const node = await open({ memory: true });
  await simulate({ start }, async (sim) => {
    const signal = AbortSignal.timeout(3_600_000);
    await assert.rejects(sleep(4_000_000, undefined, { signal }), { name: 'AbortError' });
    assert.deepEqual(
      [performance.now(), new Date().toISOString()],
      [3.6e6, '2031-05-01T01:00:00.000Z'],
    );
    clearTimeout(Number(setTimeout(() => assert.fail(), 1)));
    const outside = await sim.outside(async () => {
      await node.partition('fruit').put('apple', 'red');
      return Date.now();
    });
    assert.ok(outside >= real && outside < real + 600_000);
    assert.equal(sim.now(), 3.6e6);
    await sim.on('a', () => sim.stepClock('a', -5000));
    assert.equal(Date.now() - (await sim.on('a', Date.now)), 5000);
    sim.note(crypto.randomUUID());
    while (sim.now() < 3.6e6 + 3) await new Promise(setImmediate);
  });
  assert.equal(new Date().constructor, Date);
  await node.close();
});

test('a failure names its seed, its line and its command', async () => {
  const error = await simulate({ seeds: 5 }, async (sim) => {
    await sleep(1500);
    assert.notEqual(sim.seed, 3, 'no apples');
  }).catch((error) => error);
  assert.equal(error.seed, 3);
  assert.match(
    error.message,
    /at 1\.500 s.*no apples.*simulation\.test\.js:\d+.*RING_SEED=3 node/s,
  );
  assert.ok(fs.existsSync(error.message.split('timeline: ')[1]));
});

test('errors that a host does not handle fail the run', async () => {
  const fail = () => assert.fail('no apples');
  assert.match(await failureOf(() => setTimeout(fail, 10)), /no apples/);
  assert.match(await failureOf(() => process.nextTick(fail)), /no apples/);
  assert.match(await failureOf(() => void sleep(10).then(fail)), /no apples/);
});

test('process.exit ends only its host', async () => {
  assert.match(await failureOf(() => process.exit(3)), /process\.exit\(3\)/);
  await simulate(async (sim) => {
    sim.host('a', () => [
      setTimeout(() => assert.fail(), 20),
      setTimeout(() => process.exit(), 10),
    ]);
    await sleep(100);
  });
});

test('work for the thread pool takes no virtual time', () =>
  simulate(async (sim) => {
    const digest = await crypto.subtle.digest('SHA-256', Buffer.from('apple'));
    const packed = await promisify(zlib.gzip)(Buffer.from(digest));
    assert.deepEqual([zlib.gunzipSync(packed).length, sim.now()], [32, 0]);
  }));

test('real I/O, threads and timers fail the run', async () => {
  assert.match(await failureOf(() => net.connect(1, '127.0.0.1').destroy()), /real sockets/);
  assert.match(await failureOf(() => fs.watch('.').close()), /file watchers/);
  assert.match(await failureOf(() => capturedEarly(() => {}, 1)), /a real timer/);
  const inWorker = async () => {
    const node = await open({ memory: true });
    await node.processor('copy', { from: 'in' }, __filename);
  };
  assert.match(await failureOf(inWorker), /threads are not simulated/);
  assert.match(await failureOf(async () => (await open()).backup('never.backup')), /simulat/);
  assert.ok(!fs.existsSync('ring-data'));
});

test('an unseeded sleep is reported as nondeterministic', async () => {
  let length = 0;
  assert.match(await failureOf(() => sleep((length += 100))), /is not deterministic/);
});

test('wrong arguments are explained', async () => {
  await simulate(async (sim) => {
    assert.throws(() => sim.crash('m9'), /"m9"/);
    assert.throws(() => sim.pause('m9', NaN), /time: expected milliseconds/);
    assert.throws(() => sim.cluster(3, /** @type {any} */ ({ listen: ':1' })), /listen: not an/);
    await assert.rejects(simulate(assert.ok), /already running/);
  });
  await assert.rejects(simulate({ seeds: 0 }, assert.ok), /seeds: expected/);
  await assert.rejects(
    simulate((sim) => void sim.chaos(1000)),
    /must await `sim.chaos`/,
  );
  const never = () => new Promise(() => {});
  await assert.rejects(simulate({ limit: 60_000 }, never), /limit of virtual time/);
});

test('the examples run unchanged, and end', async () => {
  for (const name of ['kv', 'lock', 'pipeline', 'upring', 'borough', 'clusterluck']) {
    const file = path.join(__dirname, '..', 'examples', `${name}.js`);
    const program = new Function('require', 'console', fs.readFileSync(file, 'utf8'));
    /** @type {string[]} */
    const lines = [];
    const load = require('node:module').createRequire(file);
    await simulate({ seeds: 2 }, async (sim) => {
      lines.length = 0;
      sim.host('a', () => program(load, { log: (/** @type {string} */ line) => lines.push(line) }));
      await sleep(60_000);
    });
    const real = execFileSync(process.execPath, [file], { encoding: 'utf8' });
    assert.equal(lines.length, real.trim().split('\n').length, name);
  }
});

test('runs leave no descriptor', async () => {
  const count = () => fs.readdirSync('/dev/fd').length;
  const before = count();
  await simulate({ seeds: 20 }, async (sim) => {
    const join = sim.cluster(1, { shards: 1 });
    sim.host('a', async () => (await open({ client: true, join })).partition('p').watch().next());
    await sleep(2000);
    sim.restart('a');
    await sleep(2000);
  });
  assert.ok(count() <= before);
});

test('a subscription outlasts a full call table and an outage', () =>
  simulate(async (sim) => {
    const join = sim.cluster(1, { shards: 1 });
    const node = await open({ client: true, join, timeout: 2000, limits: { calls: 16 } });
    const subscription = await node.topic('t').subscribe();
    sim.crash('m1');
    const gets = Array.from({ length: 32 }, () => node.partition('p').get('k'));
    const next = subscription.next();
    await assert.rejects(Promise.all(gets), { code: 'RING_AGAIN' });
    await sleep(40_000); // longer than one long poll

    sim.restart('m1');
    await node.topic('t').commit('after', { timeout: 30_000 });
    assert.equal((await next).done, false);

    await subscription.proc.destroy();
    await assert.rejects(subscription.next(), { code: 'RING_NO_PROC' });
  }));
