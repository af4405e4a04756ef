// @ts-check
'use strict';
// The reports of `libring/simulation`, and the ways to end a run.

const { simulate } = require('../simulation.js');

const assert = require('node:assert/strict');
const { spawn, spawnSync } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { open } = require('../index.js');
const { makeFolder } = require('./nodes.js');
const { checkReports } = require('./simulated-project.js');

/** @param {Promise<void>} series @returns {Promise<string>} */
function reportOf(series) {
  return series.then(
    () => assert.fail('the simulation has passed'),
    (error) => error.message,
  );
}

test('under node:test, a timeout ends a run, and a report replays its test', (t) =>
  checkReports(makeFolder(t), {
    file: 'orders.test.js',
    imports: `const { simulate } = require(${JSON.stringify(require.resolve('../simulation.js'))});
      const pino = require(${JSON.stringify(require.resolve('pino'))});
      const assert = require('node:assert');
      const { describe, test } = require('node:test');`,
    command: 'node --test --test-reporter=spec',
    withTimeout: (run) => `{ timeout: 1000 }, ${run}`,
  }));

test('a report has the assertion, and the last log lines of its seed', async () => {
  const series = simulate({ seeds: 2 }, async (sim) => {
    const node = await open({ client: true, join: sim.cluster(1, { shards: 1 }) });
    const queue = node.queue('orders');
    await queue.configure({ backoff: { min: 100, max: 100 } });
    await queue.work(async (job) => {
      if (job.attempt === 1) throw new Error(`declined in seed ${sim.seed}`);
      await node.transact((t) => t.ack(job));
    });
    for (let order = 0; order < 25; order++) await queue.add(order);
    await queue.waitUntilDone();
    assert.ok(sim.seed === 1, 'no apples');
  });
  const [failure, frame, heading, ...rest] = (await reportOf(series)).split('\n');
  assert.match(failure, /no apples$/);
  assert.match(frame, /simulation-reports\.test\.js/);
  assert.match(heading, /the last 20 of 25 lines/);
  for (const line of rest.splice(0, 20)) assert.match(line, /scenario: .*declined in seed 2$/);
  assert.equal(rest.length, 2);
  const timeline = fs.readFileSync(rest[1].replace('timeline: ', ''), 'utf8');
  assert.doesNotMatch(timeline, /was acked before|there is no such proc/);
});

test('at the limit, the report shows where the scenario waits', async () => {
  /** @param {import('../index.js').RingNode} node */
  async function drainOrders(node) {
    await node.queue('orders').add(1);
    await node.queue('orders').waitUntilDone();
  }
  async function pollOrders() {
    for (;;) await sleep(1000);
  }
  for (const wait of [drainOrders, pollOrders]) {
    const series = simulate({ limit: 45_000 }, async function checkOrders(sim) {
      sim.host('a', pollOrders);
      await wait(await open({ client: true, join: sim.cluster(1, { shards: 1 }) }));
    });
    const stack = `waits at:\n.*${wait.name}.*\n.*checkOrders.*\n`;
    assert.match(await reportOf(series), new RegExp(`^seed 1 failed.*\n.*${stack}.*real work may`));
  }
});

test('a stuck run lets the handler of Ctrl-C abort it', async (t) => {
  const program = `const controller = new AbortController();
    process.on('SIGINT', () => controller.abort(130));
    require('../simulation.js').simulate({ signal: controller.signal }, async (sim) => {
      sim.cluster(3, { shards: 1 });
      await sim.outside(() => void setTimeout(console.log, 100, 'waiting'));
      await new Promise(() => {});
    }).catch((reason) => (process.exitCode = reason));`;
  const child = spawn(process.execPath, ['-e', program], { cwd: __dirname });
  t.after(() => child.kill('SIGKILL'));
  await once(child.stdout, 'data', { signal: AbortSignal.timeout(60_000) });
  child.kill('SIGINT');
  assert.deepEqual(await once(child, 'exit'), [130, null]);
});

test('the options may follow the scenario', async () => {
  /** @type {number[]} */
  const seeds = [];
  await simulate((sim) => seeds.push(sim.seed), { seeds: 3 });
  assert.deepEqual(seeds, [1, 1, 2, 3]);
  for (const wrong of /** @type {any[]} */ ([30, { seads: 3 }, () => {}])) {
    const series = simulate(() => {}, wrong);
    await assert.rejects(series, /TypeError.*options/);
  }
});

test('a report explains ids that `entropy` does not seed', async () => {
  const series = simulate({ entropy: true }, async (sim) => {
    const node = await open({ client: true, join: sim.cluster(1, { shards: 1 }) });
    const pool = crypto.getRandomValues(Buffer.alloc(1024));
    await node.partition('orders').put('last', pool.toString('hex', 0, 16));
    assert.fail();
  });
  assert.match(await reportOf(series), /sent other contents.*does not seed.*nanoid/s);
});

test('a very short chaos and a slow run are each reported once', () => {
  const program = `let nanos = 0n;
    process.hrtime.bigint = () => nanos;
    require('../simulation.js').simulate({ seed: 7 }, async (sim) => {
      await sim.chaos(30);
      nanos += 11_000_000_000n;
      await sim.chaos(1000);
    });`;
  const { status, stderr } = spawnSync(process.execPath, ['-e', program], { cwd: __dirname });
  assert.match(String(stderr), /^.*chaos\(30\).*milliseconds\n.*seed 7 .* 30 ms .*`limit`.*\n$/);
  assert.equal(status, 0);
});

test('Bun and Deno are refused', () => {
  for (const runtime of ['bun', 'deno']) {
    const program = `process.versions.${runtime} = '1.0.0'; require('../simulation.js');`;
    const { stderr } = spawnSync(process.execPath, ['-e', program], { cwd: __dirname });
    assert.match(String(stderr), /TypeError: .*does not support Bun or Deno/);
  }
});
