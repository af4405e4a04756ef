// @ts-check
'use strict';
// Compares the throughput of each drop-in module with the same work through the native API.
//
//     npm ci --prefix test
//     node bench/compat.js [MODULE...]
//
// The two variants alternate. Each case reports the median of its per-round ratios. The exit code
// is 1 if a ratio is below the case's minimum (`floor`). Use a release build of the library.

const fs = require('node:fs');
const path = require('node:path');

/** @typedef {{ run(count: number): Promise<void>, close(): Promise<void> }} Subject */
/**
 * @typedef {object} Case
 * @property {string} name
 * @property {number} floor the lowest acceptable ratio of the module's rate to the native one
 * @property {() => Promise<Subject>} module
 * @property {() => Promise<Subject>} native
 */

const ROUNDS = 9;
/** Milliseconds that one run should take. */
const RUN_TIME = 300;

/**
 * @param {Subject} subject
 * @param {number} count
 * @returns {Promise<number>} calls per second
 */
async function rate(subject, count) {
  const begin = performance.now();
  await subject.run(count);
  return (count * 1000) / (performance.now() - begin);
}

/**
 * Warms up the variant that is to be measured.
 * @param {Subject} subject
 * @returns {Promise<number>} the number of calls that take about `RUN_TIME`
 */
async function calibrate(subject) {
  for (let count = 256; ; count *= 2)
    if (count / (await rate(subject, count)) > RUN_TIME / 1500) return count;
}

/** @param {number[]} values */
function median(values) {
  return values.toSorted((a, b) => a - b)[values.length >> 1];
}

/**
 * @param {string} name the module's name
 * @param {Case} measured
 * @returns {Promise<boolean>} whether the ratio reaches the floor
 */
async function compare(name, measured) {
  const [module, native] = [await measured.module(), await measured.native()];
  const count = Math.max(await calibrate(module), await calibrate(native));
  /** @type {number[][]} */
  const rounds = [];
  for (let round = 0; round < ROUNDS; round++)
    rounds.push([await rate(module, count), await rate(native, count)]);
  await Promise.all([module.close(), native.close()]);
  const rates = [0, 1].map((i) => Math.round(median(rounds.map((pair) => pair[i]))));
  const ratio = median(rounds.map(([ours, theirs]) => ours / theirs));
  const cells = [`${name}: ${measured.name}`, ...rates.map((value) => value.toLocaleString('en'))];
  console.log(`| ${[...cells, ratio.toFixed(2), measured.floor].join(' | ')} |`);
  return ratio >= measured.floor;
}

async function main() {
  const folder = path.join(__dirname, 'compat');
  const all = fs.readdirSync(folder).map((file) => path.basename(file, '.js'));
  console.log('| calls a second | module | native | ratio | floor |\n|---|---|---|---|---|');
  for (const name of process.argv.length > 2 ? process.argv.slice(2) : all) {
    /** @type {{ cases?: Case[] }} */
    const { cases } = require(path.join(folder, `${name}.js`));
    for (const measured of cases ?? []) if (!(await compare(name, measured))) process.exitCode = 1;
  }
}

main();
