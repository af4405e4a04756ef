// @ts-check
'use strict';
// The Node.js calls of run.py, which describes them: calls.js INTERFACE DIRECTORY SIZE SECONDS

const { open } = require('../../bindings/node');

/** @typedef {import('../../bindings/node').Node} Node */
/** @typedef {{ [name: string]: (number: number) => Promise<unknown> }} Calls */

const [INTERFACE, DATA, SIZE, SECONDS] = process.argv.slice(2);
const VALUE = 'x'.repeat(Number(SIZE));
const KEYS = Array.from({ length: 20 }, (_, number) => `k${number}`);

const keyOf = (/** @type {number} */ number) => KEYS[number % KEYS.length];

/** @param {Node} node @returns {Promise<Calls>} */
async function native(node) {
  const [stored, written] = [node.partition(`stored-${SIZE}`), node.partition('written')];
  const [lock, topic, queue] = [node.lock('lock'), node.topic('topic'), node.queue('queue')];
  const bytes = Buffer.from(VALUE);
  return {
    'get, a hit': (n) => stored.get(keyOf(n)),
    'get, a miss': (n) => stored.get(`absent${n}`),
    'get_many of 20': () => stored.getMany(KEYS),
    'scan of 20': () => Array.fromAsync(stored.scan()),
    put: (n) => written.put(keyOf(n), bytes),
    increment: () => written.increment('count'),
    transaction: (n) =>
      node.transact(async (t) => {
        await t.get('written', keyOf(n));
        t.put('written', keyOf(n), bytes);
      }),
    'lock and release': async () => (await lock.acquire()).release(),
    'commit of a record': () => topic.commit(bytes),
    'add of a job': () => queue.add(VALUE),
  };
}

/** @param {Node} node @returns {Promise<Calls>} */
async function keyv(node) {
  const { RingStore } = require('../../bindings/node/adapters/keyv.js');
  const store = new RingStore(node);
  for (const key of KEYS) await store.set(key, VALUE);
  return {
    'get, a hit': (n) => store.get(keyOf(n)),
    'get, a miss': (n) => store.get(`absent${n}`),
    'get_many of 20': () => store.getMany(KEYS),
    put: (n) => store.set(keyOf(n), VALUE),
  };
}

/** @param {Node} node @returns {Promise<Calls>} */
async function sessions(node) {
  const { RingStore } = require('../../bindings/node/adapters/express-session.js');
  const store = new RingStore(node);
  const session = /** @type {any} */ ({ cookie: { originalMaxAge: null }, text: VALUE });
  for (const key of KEYS) await store.set(key, session);
  return {
    'get, a hit': (n) => store.get(keyOf(n)),
    'get, a miss': (n) => store.get(`absent${n}`),
    put: (n) => store.set(keyOf(n), session),
  };
}

/** @param {Calls[string]} call @returns {Promise<number>} microseconds */
async function measure(call) {
  let [number, micros] = [0, 0];
  // The first third is a warm-up.
  for (const time of [500 * Number(SECONDS), 1000 * Number(SECONDS)]) {
    const [began, first] = [performance.now(), number];
    while (performance.now() - began < time)
      for (let i = 0; i < KEYS.length; i++) await call(number++);
    micros = ((performance.now() - began) * 1000) / (number - first);
  }
  return micros;
}

async function main() {
  await using node = await open({ data: DATA, shared: true });
  const calls = await { native, keyv, sessions }[INTERFACE]?.(node);
  if (!calls) throw new Error(`unknown interface ${INTERFACE}`);
  for (const [name, call] of Object.entries(calls)) console.log(`${name}\t${await measure(call)}`);
}

main();
