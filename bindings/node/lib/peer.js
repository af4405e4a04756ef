// @ts-check
'use strict';
// Loads a package that is not a dependency of this one.

const path = require('node:path');

/**
 * Returns the application's copy of a package. This package may be a link to a folder from which
 * `require` does not find it.
 * @param {string} name
 * @param {string} user the call or module that needs the package, for the error
 * @returns {any}
 */
function requirePeer(name, user) {
  const paths = [__dirname, path.dirname(process.argv[1] ?? '.'), process.cwd()];
  try {
    return require(require.resolve(name, { paths }));
  } catch (cause) {
    throw new Error(`${user} needs the package ${name}: run \`npm install ${name}\``, { cause });
  }
}

exports.requirePeer = requirePeer;
