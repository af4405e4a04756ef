// @ts-check
'use strict';
// Measures calls per second from Node.js, compared with the same calls from C and with the minimum
// cost of a promise. The variants alternate in each round, so the figures of one run are
// comparable.
//
//     node bench/run.js [rounds]
//
// `echo` is an operation that only the test library has. It is skipped unless LD_LIBRARY_PATH names
// a folder that holds that library under the regular library's name:
//
//     cargo build --profile dist -p ring-ffi-test-ops
//     mkdir -p target/echo && cp target/dist/libring_test_ops.so target/echo/libring.so.0
//     LD_LIBRARY_PATH=target/echo node bindings/node/bench/run.js

const { execFileSync } = require('node:child_process');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { ADDON } = require('../build.js');
const { openCalls } = require('../test/calls.js');
const { open } = require('../index.js');

const ROUNDS = Number(process.argv[2] ?? 5);
const BODY = Buffer.alloc(64);
const IN_FLIGHT = 64;

/**
 * Makes `count` calls, `IN_FLIGHT` at a time.
 * @param {() => Promise<unknown>} call
 * @param {number} count
 * @returns {Promise<number>} calls per second
 */
async function rate(call, count) {
  const begin = performance.now();
  let begun = 0;
  const caller = async () => {
    while (begun < count) {
      begun++;
      await call();
    }
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, caller));
  return (count * 1000) / (performance.now() - begin);
}

/**
 * The C program that makes the same calls.
 * @param {string} folder
 * @returns {string}
 */
function buildC(folder) {
  const program = path.join(folder, 'rates');
  const [library, include] = [path.dirname(ADDON), path.resolve(__dirname, '../../../include')];
  const name = fs.readdirSync(library).find((file) => file.startsWith('libring.so'));
  const source = path.join(__dirname, 'rates.c');
  execFileSync('cc', [
    '-O2',
    source,
    '-o',
    program,
    `-I${include}`,
    `-L${library}`,
    `-l:${name}`,
    `-Wl,-rpath,${library}`,
  ]);
  return program;
}

/** @param {number[]} values @returns {number} */
const median = (values) => values.sort((a, b) => a - b)[values.length >> 1];

async function main() {
  const node = await open({ memory: true });
  const bench = node.partition('bench');
  node.handle('echo', (request) => request.body);
  await bench.put('key', BODY);
  const { calls, echo } = await openCalls();
  const hasEcho = await echo(BODY).then(
    () => true,
    () => false,
  );
  /** @type {{ [name: string]: [call: () => Promise<unknown>, count: number] }} */
  const works = {
    'setImmediate alone': [() => new Promise(setImmediate), 500_000],
    ...(hasEcho ? { echo: [() => echo(BODY), 1_000_000] } : {}),
    get: [() => bench.get('key'), 100_000],
    put: [() => bench.put('key', BODY), 100_000],
    request: [() => node.request('key', 'echo', BODY), 50_000],
  };
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));
  const program = buildC(folder);
  /** @type {{ [name: string]: { here: number[], c: number[] } }} */
  const rates = Object.fromEntries(Object.keys(works).map((name) => [name, { here: [], c: [] }]));
  for (let round = 0; round <= ROUNDS; round++) {
    for (const [name, [call, count]] of Object.entries(works)) {
      const here = await rate(call, count);
      const args = [name, String(count), String(IN_FLIGHT), '1'];
      const c =
        name === 'setImmediate alone'
          ? NaN
          : count / Number(execFileSync(program, args, { encoding: 'utf8' }));
      // The first round warms up.
      if (round > 0) rates[name].here.push(here);
      if (round > 0) rates[name].c.push(c);
    }
  }
  fs.rmSync(folder, { recursive: true });
  const { model } = os.cpus()[0];
  console.log(
    `Node.js ${process.version}, ${os.cpus().length} cores (${model}), ${IN_FLIGHT} in flight, 64 bytes, medians of ${ROUNDS}\n`,
  );
  console.log('| call | Node.js, a second | C, a second | Node.js / C |\n|---|---|---|---|');
  for (const [name, { here, c }] of Object.entries(rates)) {
    const [ours, theirs] = [median(here), median(c)];
    const beside = Number.isNaN(theirs)
      ? '| | |'
      : `| ${Math.round(theirs).toLocaleString('en')} | ${(ours / theirs).toFixed(2)} |`;
    console.log(`| ${name} | ${Math.round(ours).toLocaleString('en')} ${beside}`);
  }
  await node.close();
  calls.close();
}

main();
