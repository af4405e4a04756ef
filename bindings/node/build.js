// @ts-check
'use strict';
// Builds the addon, and copies the C library and the command `ring` next to it. Run by npm, or by
// the first `require` after an installation or an update.
//
// The library and the command are searched for in RING_LIB_DIR, then in the enclosing checkout
// (where cargo builds them), then with pkg-config. The Node.js headers are next to the `node`
// binary, or in the package node-api-headers.

const fs = require('node:fs');
const path = require('node:path');
const { spawnSync } = require('node:child_process');
const { PLATFORM, system } = require('./lib/platform.js');
const { LIB_DIR, findChanged, locate, takeStamp } = require('./lib/stamp.js');

const CHECKOUT = path.resolve(__dirname, '../..');
const SOURCES = path.join(__dirname, 'src');
const OUTPUT = path.join(__dirname, 'prebuilds', PLATFORM);
const ADDON = path.join(OUTPUT, 'libring.node');
const STAMP = 'stamp';
/** The sources of a build, in this package and in the rest of a checkout. */
const OWN_INPUTS = ['build.js', 'lib/platform.js', 'src'];
const CHECKOUT_INPUTS = [
  ...['core', 'runtime', 'ffi', 'cli', 'cli/bulk'].flatMap((crate) => [
    `${crate}/Cargo.toml`,
    `${crate}/src`,
  ]),
  ...['.cargo/config.toml', 'Cargo.lock', 'Cargo.toml', 'deploy', 'include'],
].map((place) => `../../${place}`);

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
  // Two levels above an installed package is the user's project, which may have its own crates.
  const isInPlace = __dirname === path.join(CHECKOUT, 'bindings/node');
  return isInPlace && fs.existsSync(path.join(CHECKOUT, 'ffi/Cargo.toml'));
}

/**
 * Returns the command that belongs to a compiled library: beside it, or in its installation.
 * @param {string} library
 * @param {string} prefix
 * @returns {string | undefined}
 */
function findCommand(library, prefix) {
  const places = [path.resolve(library, '../ring'), path.resolve(prefix, 'bin/ring')];
  return places.find((file) => fs.statSync(file, { throwIfNoEntry: false })?.isFile());
}

/**
 * Returns the locations of the library, its header and the command.
 * @returns {{ library: string, include: string, command: string | undefined }}
 */
function findLibrary() {
  const { RING_LIB_DIR, RING_INCLUDE_DIR, CARGO_TARGET_DIR } = process.env;
  const include = RING_INCLUDE_DIR ?? path.join(CHECKOUT, 'include');
  if (RING_LIB_DIR) {
    const beside = path.resolve(RING_LIB_DIR, '../include');
    const library = path.resolve(RING_LIB_DIR, system.library);
    if (!fs.existsSync(library))
      throw new Error(`libring: RING_LIB_DIR has no ${system.library}: ${RING_LIB_DIR}`);
    return {
      library,
      include: fs.existsSync(path.join(include, 'ring.h')) ? include : beside,
      command: findCommand(library, path.resolve(RING_LIB_DIR, '..')),
    };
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
      'libring: building the C library and the command with cargo; the first time takes minutes\n',
    );
    // One build compiles core and the runtime once for both.
    const packages = ['-p', 'ring-ffi', '-p', 'ring-cli'];
    run('cargo', ['build', '--release', '--locked', ...packages, '--target-dir', target], CHECKOUT);
    const library = path.join(target, 'release', system.library);
    return { library, include, command: path.join(target, 'release/ring') };
  }
  if (exists('pkg-config') && spawnSync('pkg-config', ['--exists', 'ring']).status === 0) {
    const variable = (/** @type {string} */ name) =>
      run('pkg-config', [`--variable=${name}`, 'ring']);
    const library = path.join(variable('libdir'), system.library);
    const command = findCommand(library, variable('prefix'));
    return { library, include: variable('includedir'), command };
  }
  throw new Error(
    `libring: there is no compiled library for ${PLATFORM}. If the release has a file for this ` +
      `platform, install libring-${PLATFORM}-VERSION.tgz; from a registry, install libring with ` +
      'its optional dependencies; from git, install it without `--ignore-scripts`. Otherwise run ' +
      '`make install` in a checkout of libring, or set RING_LIB_DIR and RING_INCLUDE_DIR',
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

/** @returns {string | undefined} why the existing build does not fit the sources, if it does not */
function whyOutdated() {
  // A package manager replaces an installed package as a whole.
  if (path.basename(path.dirname(__dirname)) === 'node_modules') return undefined;
  let stamp;
  try {
    stamp = JSON.parse(fs.readFileSync(path.join(OUTPUT, STAMP), 'utf8'));
  } catch {
    return fs.existsSync(SOURCES) ? 'they have no record of their sources' : undefined;
  }
  const hasCheckout = isCheckout();
  const changed = findChanged(stamp, (file) => hasCheckout || !file.startsWith('../'));
  return changed && `${locate(changed)} has changed`;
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
 * @param {string} from
 * @param {string} to
 * @param {(file: string) => string[][]} prepare returns the commands to run on the copy
 */
function copyBinary(from, to, prepare) {
  fs.copyFileSync(from, to);
  fs.chmodSync(to, 0o755);
  for (const [tool, ...args] of prepare(to)) if (exists(tool)) run(tool, args);
}

/**
 * Builds the addon. Several processes can do so concurrently.
 * @param {string} [output] the folder for the addon, and its copies of the library and the command
 */
function build(output = OUTPUT) {
  // Taken first, so that an edit during the build counts as a change.
  const stamp = takeStamp(isCheckout() ? [...OWN_INPUTS, ...CHECKOUT_INPUTS] : OWN_INPUTS);
  const { library, include, command } = findLibrary();
  const compiled = [system.library, 'ring', '../bin/ring'].map((name) => LIB_DIR + name);
  Object.assign(stamp, takeStamp(compiled));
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
    copyBinary(library, path.join(folder, name), system.prepare);
    if (command) copyBinary(command, path.join(folder, 'ring'), system.prepareCommand);
    else fs.rmSync(path.join(output, 'ring'), { force: true });
    const sources = prepareSources(include, folder);
    // The addon records the library's name as it is given here, unless the library has a soname.
    run(compiler, [...sources, name, '-o', 'libring.node', ...system.linking], folder);
    const files = [name, ...(command ? ['ring'] : []), 'libring.node'];
    // The stamp is last, so that an interrupted build is repeated. A release needs none.
    if (output === OUTPUT) {
      fs.writeFileSync(path.join(folder, STAMP), JSON.stringify(stamp));
      files.push(STAMP);
    }
    for (const file of files) fs.renameSync(path.join(folder, file), path.join(output, file));
  } finally {
    fs.rmSync(folder, { recursive: true });
  }
}

exports.ADDON = ADDON;
exports.SOURCES = SOURCES;
exports.build = build;
exports.prepareSources = prepareSources;
exports.whyOutdated = whyOutdated;

if (require.main === module) {
  try {
    if (!process.argv.includes('--if-needed') || !fs.existsSync(ADDON) || whyOutdated()) build();
  } catch (error) {
    process.stderr.write(`${error instanceof Error ? error.message : error}\n`);
    process.exitCode = 1;
  }
}
