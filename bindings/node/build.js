// @ts-check
'use strict';
// Builds the addon: finds the C library and copies it next to the addon. Run by npm, or by the
// first `require`.
//
// The library is searched for in RING_LIB_DIR, then in the enclosing checkout (where cargo builds
// it), then with pkg-config. The Node.js headers are next to the `node` binary, or in the package
// node-api-headers.

const fs = require('node:fs');
const path = require('node:path');
const { spawnSync } = require('node:child_process');
const { PLATFORM, system } = require('./lib/platform.js');

const CHECKOUT = path.resolve(__dirname, '../..');
const SOURCES = path.join(__dirname, 'src');
const OUTPUT = path.join(__dirname, 'prebuilds', PLATFORM);
const ADDON = path.join(OUTPUT, 'libring.node');

/**
 * Runs a command and returns its stdout. Its stderr goes to the user.
 * @param {string} command
 * @param {string[]} args
 * @param {string} [cwd]
 * @returns {string}
 */
function run(command, args, cwd) {
  const done = spawnSync(command, args, {
    cwd,
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  if (done.error) throw done.error;
  if (done.status !== 0) throw new Error(`libring: \`${command} ${args.join(' ')}\` failed`);
  return done.stdout.trim();
}

/**
 * @param {string} command
 * @returns {boolean}
 */
function exists(command) {
  return !spawnSync(command, ['--version'], { stdio: 'ignore' }).error;
}

/** @returns {boolean} whether the library's sources are present */
function isCheckout() {
  return fs.existsSync(path.join(CHECKOUT, 'ffi/Cargo.toml'));
}

/**
 * Returns the locations of the library and its header.
 * @returns {{ library: string, include: string }}
 */
function findLibrary() {
  const { RING_LIB_DIR, RING_INCLUDE_DIR, CARGO_TARGET_DIR } = process.env;
  const include = RING_INCLUDE_DIR ?? path.join(CHECKOUT, 'include');
  if (RING_LIB_DIR) {
    const beside = path.resolve(RING_LIB_DIR, '../include');
    const library = path.resolve(RING_LIB_DIR, system.library);
    if (!fs.existsSync(library))
      throw new Error(`libring: RING_LIB_DIR has no ${system.library}: ${RING_LIB_DIR}`);
    return { library, include: fs.existsSync(path.join(include, 'ring.h')) ? include : beside };
  }
  if (isCheckout()) {
    if (!exists('cargo')) {
      throw new Error(
        'libring: cargo is needed to build the C library, but was not found. ' +
          `Install Rust (https://rustup.rs), or set RING_LIB_DIR to the folder of a ${system.library}`,
      );
    }
    const target = path.resolve(CHECKOUT, CARGO_TARGET_DIR ?? 'target');
    process.stderr.write(
      'libring: building the C library with cargo; the first time takes minutes\n',
    );
    run('cargo', ['build', '--release', '--package', 'ring-ffi', '--target-dir', target], CHECKOUT);
    return { library: path.join(target, 'release', system.library), include };
  }
  if (exists('pkg-config') && spawnSync('pkg-config', ['--exists', 'ring']).status === 0) {
    const variable = (/** @type {string} */ name) =>
      run('pkg-config', [`--variable=${name}`, 'ring']);
    return {
      library: path.join(variable('libdir'), system.library),
      include: variable('includedir'),
    };
  }
  throw new Error(
    `libring: there is no compiled library for ${PLATFORM}. If the release has a file for this ` +
      `platform, install libring-${PLATFORM}-VERSION.tgz; from a registry, install libring with ` +
      'its optional dependencies. Otherwise run `make install` in a checkout of libring, or set ' +
      'RING_LIB_DIR and RING_INCLUDE_DIR',
  );
}

/** @returns {string} the folder with node_api.h */
function findNodeHeaders() {
  const prefix = path.resolve(process.execPath, '../..');
  const folders = [path.join(prefix, 'include/node'), '/usr/include/node'];
  try {
    const paths = [__dirname, process.cwd()];
    folders.push(
      path.resolve(require.resolve('node-api-headers/package.json', { paths }), '../include'),
    );
  } catch {
    // Only needed where Node.js came without its headers.
  }
  const found = folders.find((folder) => fs.existsSync(path.join(folder, 'node_api.h')));
  if (found) return found;
  throw new Error(
    'libring: the Node.js headers were not found. Run `npm install node-api-headers` and try again',
  );
}

/**
 * Returns the latest modification time of these files, or of the files in these folders.
 * @param {string[]} places
 * @returns {number}
 */
function newest(places) {
  let time = 0;
  for (const place of places) {
    const stat = fs.statSync(place, { throwIfNoEntry: false });
    if (!stat) continue;
    const inside = stat.isDirectory()
      ? fs.readdirSync(place).map((name) => path.join(place, name))
      : [];
    time = Math.max(time, stat.isDirectory() ? newest(inside) : stat.mtimeMs);
  }
  return time;
}

/** @returns {boolean} whether the addon exists and is up to date with its sources */
function isFresh() {
  const library = ['core/src', 'runtime/src', 'ffi/src', 'include', 'Cargo.lock'];
  const sources = isCheckout() ? library.map((place) => path.join(CHECKOUT, place)) : [];
  const built = fs.statSync(ADDON, { throwIfNoEntry: false });
  return built !== undefined && built.mtimeMs >= newest([SOURCES, __filename, ...sources]);
}

/**
 * Writes constants.h, which lists the constants of ring.h, and returns the compiler's arguments
 * for the addon's sources.
 * @param {string} include the folder of ring.h
 * @param {string} folder where to write constants.h
 * @returns {string[]}
 */
function prepareSources(include, folder) {
  const header = fs.readFileSync(path.join(include, 'ring.h'), 'utf8');
  const constants = [...header.matchAll(/^#define (RING_\w+) -?\d+$/gm)].map(
    (match) => `CONSTANT(${match[1]})\n`,
  );
  fs.writeFileSync(path.join(folder, 'constants.h'), constants.join(''));
  const flags = ['-std=c11', '-D_GNU_SOURCE', '-O2', '-Wall', '-Wextra', '-fPIC', '-pthread'];
  const includes = [findNodeHeaders(), include, folder].map((place) => `-I${path.resolve(place)}`);
  const sources = fs.readdirSync(SOURCES).filter((file) => file.endsWith('.c'));
  return [...flags, ...includes, ...sources.map((file) => path.join(SOURCES, file))];
}

/**
 * Builds the addon. Several processes can do so concurrently.
 * @param {string} [output] the folder for the addon and its copy of the library
 */
function build(output = OUTPUT) {
  const { library, include } = findLibrary();
  const { CC = 'cc' } = process.env;
  const compiler = CC.includes('/') ? path.resolve(CC) : CC;
  if (!exists(compiler))
    throw new Error(`libring: a C compiler is needed, and \`${compiler}\` was not found`);
  // The installed library's name includes the ABI version, so another ABI is never loaded.
  const header = fs.readFileSync(path.join(include, 'ring.h'), 'utf8');
  const name = system.versioned(String(/^#define RING_ABI (\d+)$/m.exec(header)?.[1]));

  fs.mkdirSync(output, { recursive: true });
  const folder = fs.mkdtempSync(path.join(output, 'new-'));
  try {
    const [copy, addon] = [path.join(folder, name), path.join(folder, 'libring.node')];
    fs.copyFileSync(library, copy);
    fs.chmodSync(copy, 0o755);
    for (const [tool, ...args] of system.prepare(copy)) if (exists(tool)) run(tool, args);
    const sources = prepareSources(include, folder);
    // The addon records the library's name as it is given here, unless the library has a soname.
    run(compiler, [...sources, name, '-o', addon, ...system.linking], folder);
    fs.renameSync(copy, path.join(output, name));
    fs.renameSync(addon, path.join(output, 'libring.node'));
  } finally {
    fs.rmSync(folder, { recursive: true });
  }
}

exports.ADDON = ADDON;
exports.SOURCES = SOURCES;
exports.build = build;
exports.prepareSources = prepareSources;

if (require.main === module && !(process.argv.includes('--if-needed') && isFresh())) {
  try {
    build();
  } catch (error) {
    process.stderr.write(`${error instanceof Error ? error.message : error}\n`);
    process.exitCode = 1;
  }
}
