// @ts-check
'use strict';
// Checks a test runner on a project whose simulations pass, fail and hang.

const assert = require('node:assert/strict');
const { spawnSync } = require('node:child_process');
const fs = require('node:fs');
const path = require('node:path');

/**
 * The tests of the project.
 * @param {(test: string) => string} withTimeout gives a test function a timeout of 1 s
 */
function testsOf(withTimeout) {
  return `
const sleep = (time) => new Promise((resolve) => setTimeout(resolve, time));

test('hangs', ${withTimeout(`() => simulate((sim) => {
  sim.cluster(3, { shards: 1 });
  return new Promise(() => {});
})`)});

describe('orders', () => {
  test("a host's error (1 + 1)", () => simulate({ seeds: 3 }, async (sim) => {
    sim.host('a', () => {
      pino().info('line of seed ' + sim.seed);
      process.emitWarning('0.000 s on a:1: line of seed ' + sim.seed, 'RingWarning');
      console.log('printed');
      process.stdout.write('written\\n');
      sleep(10).then(() => assert.notEqual(sim.seed, 2, 'no apples'));
    });
    await sleep(100);
  }));

  test('waits', () => simulate({ limit: 60000 }, async function waitForPears() {
    await sleep(100);
    await new Promise(() => {});
  }));
});
`;
}

/**
 * Runs a shell command, and returns its exit code and its output.
 * @param {string} cwd
 * @param {string} command
 */
function shell(cwd, command) {
  const PATH = `${path.dirname(process.execPath)}:${process.env.PATH}`;
  const env = { PATH, HOME: process.env.HOME, TMPDIR: cwd, NO_COLOR: '1' };
  const options = { cwd, env, shell: true, timeout: 240_000 };
  const { status, stdout } = spawnSync(`exec env ${command} 2>&1`, options);
  return { status, output: String(stdout) };
}

/**
 * @param {string} folder
 * @param {{ file: string, imports: string, command: string,
 *   withTimeout: (test: string) => string }} runner
 */
function checkReports(folder, { file, imports, command, withTimeout }) {
  fs.writeFileSync(path.join(folder, file), imports + testsOf(withTimeout));
  const { status, output } = shell(folder, `${command} ${file}`);
  assert.equal(status, 1, output);
  assert.match(output, /the test runner has stopped seed 1 at \d+ ms/);
  assert.match(output, /seed 2 failed at 0\.010 s on host "a": .*no apples/);
  assert.match(output, /0\.000 s a: \{.*line of seed 2/);
  assert.match(output, /0\.000 s a: .*RingWarning.*line of seed 2/);
  assert.match(output, /the scenario waits at:\s+.*waitForPears/);
  assert.doesNotMatch(output, /line of seed [13]|not deterministic/);

  const [, replay] = /replay: (RING_SEED=2 .*)/.exec(output) ?? assert.fail(output);
  const replayed = shell(folder, replay).output;
  assert.match(replayed, /seed 2 failed at 0\.010 s/);
  assert.match(replayed, /^\{.*line of seed 2/m);
  assert.doesNotMatch(replayed, /has stopped seed|limit of virtual time/);
}

exports.checkReports = checkReports;
exports.shell = shell;
