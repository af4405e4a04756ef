#!/bin/sh
':' //; ring=$(NODE_OPTIONS= node -p 'require(path.resolve(process.argv[1]))' "$0" < /dev/null) && exec "$ring" "$@"; exit
// Replaces itself with the native command `ring`.
//
// The line above is a shell script, in which Node.js only prints the command's path. If Node.js ran
// the command, it would first undo `nohup`, close descriptors such as that of `<(...)`, and change
// arguments that are not UTF-8. It does so only if a tool such as Yarn runs this file with `node`.

const fs = require('node:fs');
const path = require('node:path');
const { REBUILD, findBinaries } = require('../lib/binaries.js');

/** The command's exit code for an invalid configuration. */
const USAGE = 2;

try {
  const command = path.join(findBinaries(), 'ring');
  if (!fs.existsSync(command)) {
    throw new Error(
      'the package was built from a library without the command. Put `ring` of the same version ' +
        `beside that library, and ${REBUILD}`,
    );
  }
  // Node.js aborts if `execve` fails.
  fs.accessSync(command, fs.constants.X_OK);
  if (require.main === module) process.execve?.(command, ['ring', ...process.argv.slice(2)]);
  module.exports = command;
} catch (error) {
  const message = error instanceof Error ? error.message : String(error);
  fs.writeSync(2, `ring: ${message.replace(/^libring: /, '')}\n`);
  process.exit(USAGE);
}
