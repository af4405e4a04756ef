// @ts-check
'use strict';
// `openOnce`: one node for each set of options, which outlasts a reload of this package.

const { createHash } = require('node:crypto');
const addon = require('./addon.js');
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
 * @property {() => Promise<void> | undefined} closing
 */

/** The global with the entries of each thread or simulated process. Each release has its own. */
const ENTRIES = Symbol.for(`libring.openOnce.${addon.version}`);

/**
 * Opens a node, unless this thread has one with the same options.
 * @param {Options} [given]
 * @returns {Promise<RingNode>}
 */
function openOnce(given) {
  let key;
  try {
    key = keyOf(given);
  } catch (error) {
    return Promise.reject(error);
  }
  const entries = currentEntries();
  const transport = given?.transport;
  const last = [...entries].findLast((it) => it.key === key && it.transport === transport);
  const closing = last?.closing();
  if (last && !closing) return last.opened;

  // A closing node still holds its directory and its port.
  const reopen = () => open(given);
  const opened = closing ? closing.then(reopen, reopen) : reopen();
  /** @type {Entry} */
  const entry = { key, transport, closing: () => undefined, opened: opened.then(keep, forget) };
  entries.add(entry);
  return entry.opened;

  /** @param {RingNode} node */
  function keep(node) {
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

exports.openOnce = openOnce;
