// @ts-check
'use strict';
// `openOnce`: one node for each set of options, which outlasts a reload of this package.

const { createHash } = require('node:crypto');
const addon = require('./addon.js');
const check = require('./check.js');
const { closingOf, open } = require('./node.js');
const { read } = require('./options.js');
const simulated = require('./simulated.js');

/** @typedef {import('../index.js').Options} Options */
/** @typedef {import('./node.js').RingNode} RingNode */
/**
 * A node that is opening, open or closing.
 * @typedef {object} Entry
 * @property {string} key
 * @property {unknown} transport
 * @property {Promise<RingNode>} opened
 * @property {RingNode} [node] once it is open
 * @property {() => Promise<void> | undefined} closing
 * @property {number} users the callers that have not released the node. `openOnce` never does
 * @property {AbortController} [opening] cancels an open that `borrow` has begun
 */

/** The global with the entries of each thread or simulated process. Each release has its own. */
const ENTRIES = Symbol.for(`libring.openOnce.${addon.version}`);

/**
 * Opens a node, unless this thread has one with the same options.
 * @param {Options} [given]
 * @param {unknown[]} surplus
 * @returns {Promise<RingNode>}
 */
function openOnce(given, ...surplus) {
  try {
    check.noSurplus('openOnce', surplus);
    return use(given).opened;
  } catch (error) {
    return Promise.reject(error);
  }
}

/**
 * As `openOnce`, for an adapter. The last `release` closes the node or cancels its open, unless
 * `openOnce` has also returned it. It opens a new client in place of an outdated one.
 * @param {Options} given
 * @returns {{ opened: Promise<RingNode>, release: () => Promise<void> }}
 */
function borrow(given) {
  const entry = use(given, new AbortController());
  async function release() {
    if (--entry.users > 0) return;
    entry.opening?.abort();
    const closed = entry.opened.then(
      (node) => node.close(),
      () => {},
    );
    entry.closing = () => closed;
    await closed;
  }
  return { opened: entry.opened, release };
}

/**
 * Adds a user to the entry for these options, which it creates if necessary.
 * @param {Options} [given]
 * @param {AbortController} [opening]
 * @returns {Entry}
 */
function use(given, opening) {
  const key = keyOf(given);
  const entries = currentEntries();
  const transport = given?.transport;
  const last = [...entries].findLast((it) => it.key === key && it.transport === transport);
  const closing = last?.closing();
  const isUnusable = opening && given && last?.node && isOutdated(last.node, given);
  if (last && !closing && !isUnusable) {
    last.users++;
    return last;
  }

  const signal = opening && AbortSignal.any([opening.signal, given?.signal ?? opening.signal]);
  // A closing node still holds its directory and its port.
  const reopen = () => open(signal ? { ...given, signal } : given);
  const opened = (closing ? closing.then(reopen, reopen) : reopen()).then(keep, forget);
  /** @type {Entry} */
  const entry = { key, transport, closing: () => undefined, opened, users: 1, opening };
  entries.add(entry);
  return entry;

  /** @param {RingNode} node */
  function keep(node) {
    entry.node = node;
    entry.closing = () => closingOf(node);
    return node.once('close', () => entries.delete(entry));
  }

  /** @param {unknown} error @returns {never} */
  function forget(error) {
    entries.delete(entry);
    throw error;
  }
}

/**
 * Whether a node is a client whose cluster was replaced. A node with a directory is never outdated,
 * because a new one would belong to the same cluster.
 * @param {{ isClusterReplaced: boolean }} node
 * @param {import('../index.js').OpenOptions} options those that have opened it
 */
function isOutdated(node, { client, shared }) {
  return Boolean(client && !shared && node.isClusterReplaced);
}

/**
 * Identifies options by their values, without functions and the signal, which a reload replaces.
 * It is a hash, because options may contain a secret.
 * @param {Options} [given]
 */
function keyOf(given) {
  // `read` refuses a transport that is in use.
  const options = read(given?.transport ? { ...given, transport: undefined } : given);
  const { numbers, texts, members, join, tags, limits } = options;
  const values = [simulated.current()?.label, numbers, texts, members, join, tags, limits];
  return createHash('sha256').update(JSON.stringify(values)).digest('hex');
}

/** @returns {Set<Entry>} */
function currentEntries() {
  /** @type {WeakMap<object, Set<Entry>>} */
  const all = (Object(globalThis)[ENTRIES] ??= new WeakMap());
  const owner = simulated.current()?.process ?? globalThis;
  const entries = all.get(owner) ?? new Set();
  all.set(owner, entries);
  return entries;
}

exports.borrow = borrow;
exports.isOutdated = isOutdated;
exports.keyOf = keyOf;
exports.openOnce = openOnce;
