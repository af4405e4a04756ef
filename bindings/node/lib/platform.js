// @ts-check
'use strict';
// Platform-specific code: the name of the prebuilt package, how the addon is linked, and how a
// directory is locked.

const { createHash } = require('node:crypto');
const { once } = require('node:events');
const fs = require('node:fs');
const net = require('node:net');

/** @typedef {{ close(): Promise<void> }} Lock */
/**
 * @typedef {object} System
 * @property {string} library the file name that cargo gives the C library
 * @property {(abi: string) => string} versioned the file name of the library's copy, which is
 *   stored next to the addon
 * @property {(file: string) => string[][]} prepare the commands that make a copy of the library
 *   ready for linking
 * @property {string[]} linking the linker flags that make the addon load the library from the
 *   addon's own folder
 * @property {(folder: string) => Promise<Lock | undefined>} tryLock locks a directory until the
 *   lock is closed or the process ends; undefined if it is already locked
 */

/** @type {System} */
const linux = {
  library: 'libring.so',
  versioned: (abi) => `libring.so.${abi}`,
  // The debug information is five times as large as the rest of the library.
  prepare: (file) => [['strip', '--strip-debug', file]],
  linking: ['-shared', '-s', '-ldl', '-Wl,-rpath,$ORIGIN'],
  // Node.js has no `flock`. An abstract Unix socket serves as the lock, because only one process
  // can bind its name.
  async tryLock(folder) {
    const name = `\0libring-${createHash('sha256').update(folder).digest('hex')}`;
    const server = net.createServer((socket) => socket.destroy()).unref();
    try {
      await once(server.listen({ path: name, exclusive: true }), 'listening');
    } catch (error) {
      if (Object(error).code === 'EADDRINUSE') return undefined;
      throw error;
    }
    return { close: () => new Promise((resolve) => server.close(() => resolve())) };
  },
};

/** The flag of `open` that takes an exclusive `flock` on macOS. Node.js has no constant for it. */
const O_EXLOCK = 0x20;

/** @type {System} */
const macos = {
  library: 'libring.dylib',
  versioned: (abi) => `libring.${abi}.dylib`,
  prepare: (file) => [
    ['install_name_tool', '-id', `@rpath/${file.slice(file.lastIndexOf('/') + 1)}`, file],
    ['strip', '-x', file],
  ],
  // The Node-API functions are resolved at load time, from the program that loads the addon.
  linking: ['-bundle', '-undefined', 'dynamic_lookup', '-Wl,-rpath,@loader_path'],
  async tryLock(folder) {
    await fs.promises.mkdir(folder, { recursive: true });
    try {
      return await fs.promises.open(folder, O_EXLOCK | fs.constants.O_NONBLOCK);
    } catch (error) {
      if (Object(error).code === 'EAGAIN') return undefined;
      throw error;
    }
  },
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
