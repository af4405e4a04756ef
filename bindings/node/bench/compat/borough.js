// @ts-check
'use strict';
// Calls on a partition of three nodes through libring/borough, and through the native API.

const { promisify } = require('node:util');
const { open } = require('../../index.js');
const Borough = require('../../compat/borough/index.js');
const { drive } = require('./upring.js');

/** @typedef {(error: Error | null) => void} Done */
/** @typedef {'put' | 'get' | 'request'} Call */

const VALUE = 'v'.repeat(100);
const KEYS = 1024;
/** Many partitions, so that the rate does not depend on which node leads a given one. */
const NAMES = Array.from({ length: 64 }, (_, number) => `partition-${number}`);

const keyOf = (/** @type {number} */ number) => `key-${number % KEYS}`;

/**
 * @param {{ [call in Call]: (number: number, done: Done) => void }} calls
 * @param {Call} call
 * @param {number} width
 * @param {() => Promise<unknown>} close
 */
async function subject(calls, call, width, close) {
  await drive(KEYS, 64, calls.put);
  return {
    run: (/** @type {number} */ count) => drive(count, width, calls[call]),
    close: async () => void (await close()),
  };
}

/**
 * @param {Call} call
 * @param {number} width
 */
async function throughModule(call, width) {
  /** @type {Borough.Instance[]} */
  const nodes = [];
  while (nodes.length < 3) {
    const node = Borough({ base: nodes.slice(0, 1).map((one) => one.whoami()) });
    nodes.push(node.on('request', (request, reply) => reply(null, request.body)));
    await promisify(node.start).call(node);
  }
  const partitions = NAMES.map((name) => nodes[0].partition(name));
  const at = (/** @type {number} */ number) => partitions[number % NAMES.length];
  /** @type {Parameters<typeof subject>[0]} */
  const calls = {
    put: (number, done) => at(number).put(keyOf(number), VALUE, done),
    get: (number, done) => at(number).get(keyOf(number), done),
    request: (number, done) => nodes[0].request(at(number).name, { number }, done),
  };
  const stop = () => Promise.all(nodes.map((node) => promisify(node.stop).call(node)));
  return subject(calls, call, width, stop);
}

/**
 * @param {Call} call
 * @param {number} width
 */
async function throughNative(call, width) {
  /** @type {import('../../index.js').RingNode[]} */
  const nodes = [];
  for (const name of 'abc') {
    const join = nodes.slice(0, 1).map((node) => node.members()[0].address);
    const node = await open({ name, memory: true, listen: '127.0.0.1:0', join });
    nodes.push(node.handle('echo', (request) => JSON.parse(request.body.toString())));
  }
  const partitions = NAMES.map((name) => nodes[0].partition(name));
  const at = (/** @type {number} */ number) => partitions[number % NAMES.length];
  /** @type {<T>(call: Promise<T>, read: (result: T) => unknown, done: Done) => void} */
  const finish = (call, read, done) => void call.then((result) => (read(result), done(null)), done);
  /** @type {Parameters<typeof subject>[0]} */
  const calls = {
    put: (number, done) => finish(at(number).put(keyOf(number), VALUE), Number, done),
    get: (number, done) => finish(at(number).get(keyOf(number)), (got) => `${got?.value}`, done),
    request: (number, done) =>
      finish(at(number).request('echo', { number }), ({ body }) => JSON.parse(`${body}`), done),
  };
  return subject(calls, call, width, () => Promise.all(nodes.map((node) => node.close())));
}

/** @type {[Call, number][]} */
const SHAPES = [
  ['put', 1],
  ['put', 64],
  ['get', 64],
  ['request', 64],
];

exports.cases = SHAPES.map(([call, width]) => ({
  name: `${call} on 3 members, ${width} at a time`,
  floor: 0.7,
  module: () => throughModule(call, width),
  native: () => throughNative(call, width),
}));
