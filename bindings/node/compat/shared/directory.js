// @ts-check
'use strict';
// Helpers for data directories: waiting for earlier nodes of this process to close, and fsync.

const fs = require('node:fs/promises');
const path = require('node:path');

/**
 * For each directory, a promise that resolves when its closing nodes have closed.
 * @type {Map<string, Promise<unknown>>}
 */
const closing = new Map();

/**
 * Records that the node on a directory is closing. Call it in the tick of the program's `close`.
 * @param {string} directory
 * @param {Promise<unknown>} closed
 * @returns {void}
 */
function markClosing(directory, closed) {
  const key = path.resolve(directory);
  const all = Promise.allSettled([closing.get(key), closed]).then(() => {
    if (closing.get(key) === all) closing.delete(key);
  });
  closing.set(key, all);
}

/**
 * Resolves when all nodes that are currently closing in a directory have closed.
 * @param {string} directory
 * @returns {Promise<unknown>}
 */
function earlierClosed(directory) {
  return closing.get(path.resolve(directory)) ?? Promise.resolve();
}

/**
 * Calls fsync on a file or a directory.
 * @param {string} file
 * @returns {Promise<void>}
 */
async function sync(file) {
  const handle = await fs.open(file);
  await handle.sync().finally(() => handle.close());
}

module.exports = { earlierClosed, markClosing, sync };
