// @ts-check
'use strict';
// Platform-specific code: the name of the prebuilt package, and how the addon is linked.

const fs = require('node:fs');

/**
 * @typedef {object} System
 * @property {string} library the file name that cargo gives the C library
 * @property {(abi: string) => string} versioned the file name of the library's copy, which is
 *   stored next to the addon
 * @property {(file: string) => string[][]} prepare the commands that make a copy of the library
 *   ready for linking
 * @property {(file: string) => string[][]} prepareCommand the commands that strip a copy of `ring`
 * @property {string[]} linking the linker flags that make the addon load the library from the
 *   addon's own folder
 */

/** @type {System} */
const linux = {
  library: 'libring.so',
  versioned: (abi) => `libring.so.${abi}`,
  // The debug information is five times as large as the rest of the library.
  prepare: (file) => [['strip', '--strip-debug', file]],
  prepareCommand: (file) => [['strip', file]],
  linking: ['-shared', '-s', '-ldl', '-Wl,-rpath,$ORIGIN'],
};

/** @type {System} */
const macos = {
  library: 'libring.dylib',
  versioned: (abi) => `libring.${abi}.dylib`,
  prepare: (file) => [
    ['install_name_tool', '-id', `@rpath/${file.slice(file.lastIndexOf('/') + 1)}`, file],
    ['strip', '-x', file],
  ],
  prepareCommand: (file) => [['strip', '-x', file]],
  // The Node-API functions are resolved at load time, from the program that loads the addon.
  linking: ['-bundle', '-undefined', 'dynamic_lookup', '-Wl,-rpath,@loader_path'],
};

/**
 * The name of a platform, such as `linux-x64-musl`.
 * @param {string} os
 * @param {string} cpu
 * @param {string} maps the content of /proc/self/maps, which names the C library in use
 */
function nameOf(os, cpu, maps) {
  if (os !== 'linux') return `${os}-${cpu}`;
  return `${os}-${cpu}-${/\/ld-musl-|-linux-musl\/libc\.so/.test(maps) ? 'musl' : 'gnu'}`;
}

/** Reads /proc/self/maps. `process.report` also names the C library, but waits for every Worker. */
function readMaps() {
  try {
    return fs.readFileSync('/proc/self/maps', 'latin1');
  } catch {
    return '';
  }
}

exports.PLATFORM = nameOf(process.platform, process.arch, readMaps());
exports.nameOf = nameOf;
exports.system = process.platform === 'darwin' ? macos : linux;
