// @ts-check
'use strict';
// Saves and restores semaphores, locks and their holders when a node moves to another cluster.

const { codeOf } = require('./limits.js');
const { HOLDERS, LONG, storeOf } = require('./store.js');

/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {import('./store.js').Entry} Entry */
/** @typedef {import('./store.js').Store} Store */
/** @typedef {(text: string) => void} Warn */
/**
 * An `Item` is a semaphore, or a lock if `permits` is 0. A holder had `ends - at` milliseconds left
 * when it was saved.
 * @typedef {{ name: string, permits: number, holders: Holder[] }} Item
 * @typedef {{ holder: string, ends: number }} Holder
 * @typedef {{ at: number, items: Item[] }} Saved
 */

const CONCURRENCY = 32;

/**
 * @template T, R
 * @param {T[]} items
 * @param {(item: T) => Promise<R>} work
 * @returns {Promise<R[]>}
 */
async function inBatches(items, work) {
  const results = [];
  for (let at = 0; at < items.length; at += CONCURRENCY)
    results.push(...(await Promise.all(items.slice(at, at + CONCURRENCY).map(work))));
  return results;
}

/**
 * @param {RingNode} node
 * @param {Warn} warn
 * @returns {Promise<Saved>}
 */
async function save(node, warn) {
  const [store, at] = [storeOf(node), Date.now()];
  const [semaphores, ...entries] = await Promise.all([
    store.semaphores(),
    store.entries(HOLDERS),
    store.entries(LONG),
  ]);
  /** @type {Map<string, Map<number, Entry>>} */
  const names = new Map(semaphores.map((name) => [name, new Map()]));
  for (const entry of entries.flat())
    names.set(entry.name, (names.get(entry.name) ?? new Map()).set(entry.token, entry));
  const items = await inBatches([...names], ([name, known]) =>
    saveItem(store, name, known, at, warn),
  );
  return { at, items: items.flat() };
}

/**
 * @param {Store} store
 * @param {string} name
 * @param {Map<number, Entry>} entries by token
 * @param {number} at
 * @param {Warn} warn
 * @returns {Promise<Item[]>} empty if the semaphore or lock does not exist
 */
async function saveItem(store, name, entries, at, warn) {
  const found = await store.node.semaphore(name).read();
  if (!found?.permits) return [];
  const holders = await inBatches(found.holders, async ({ holder, token, left }) => {
    const entry = entries.get(token);
    const isLong = entry?.key.toString().startsWith(LONG);
    return { holder, ends: at + (entry && isLong ? await store.timeLeft(entry) : left) };
  });
  if (found.active > holders.length) {
    const last = found.holders[holders.length - 1].token;
    const unlisted = [...entries.values()].filter(({ token }) => token > last);
    // `read` did not list these holders. Only a renewal shows whether they still hold a lease.
    const held = await inBatches(unlisted, async (entry) =>
      (await store.renew(entry))
        ? [{ holder: entry.holder, ends: at + (await store.timeLeft(entry)) }]
        : [],
    );
    for (const holder of held.flat()) holders.push(holder);
    if (found.active > holders.length)
      warn(`${found.active - holders.length} holders of ${name} are not carried over`);
  }
  return [{ name, permits: found.kind === 'semaphore' ? found.permits : 0, holders }];
}

/**
 * @param {RingNode} node
 * @param {Saved} saved
 * @param {Warn} warn
 */
async function restore(node, { at, items }, warn) {
  const store = storeOf(node);
  const semaphores = items.filter(({ permits }) => permits > 0);
  await inBatches(semaphores, (item) => restoreSemaphore(store, item, warn));
  // The remaining time counts from now, so that no clock can shorten a lease.
  const holds = items.flatMap(({ name, holders }) =>
    holders.flatMap(({ holder, ends }) => (ends > at ? { name, holder, time: ends - at } : [])),
  );
  await inBatches(holds, (hold) => restoreHolder(store, hold, warn));
}

/**
 * @param {Store} store
 * @param {Item} item
 * @param {Warn} warn
 */
async function restoreSemaphore(store, { name, permits }, warn) {
  try {
    await store.create(name, permits);
  } catch (error) {
    if (codeOf(error) !== 'RING_CONFLICT') throw error;
    warn(`semaphore ${name} had n = ${permits}, and has n = ${Object(error).permits} in this ring`);
  }
}

/**
 * @param {Store} store
 * @param {{ name: string, holder: string, time: number }} hold
 * @param {Warn} warn
 */
async function restoreHolder(store, hold, warn) {
  const fits = await store.acquire(hold, hold.time).catch((error) => {
    if (codeOf(error) !== 'RING_NOT_FOUND') throw error;
  });
  if (!fits) warn(`holder ${hold.holder} of ${hold.name} does not fit in this ring: dropped`);
}

module.exports = { restore, save };
