// @ts-check
'use strict';
// The order of nodes that use one directory in this process.

const path = require('node:path');

/** The end of the last close under way, by directory. @type {Map<string, Promise<unknown>>} */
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
 * Resolves when the nodes that are closing on a directory now have closed.
 * @param {string} directory
 * @returns {Promise<unknown>}
 */
function earlierClosed(directory) {
  return closing.get(path.resolve(directory)) ?? Promise.resolve();
}

module.exports = { earlierClosed, markClosing };
