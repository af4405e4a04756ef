// @ts-check
'use strict';
// When a checkout is compiled, and how the package starts the command. Shell scripts stand in for
// cargo, the C compiler and the command.

const assert = require('node:assert/strict');
const { spawnSync } = require('node:child_process');
const fs = require('node:fs');
const path = require('node:path');
const { test } = require('node:test');
const { PLATFORM, system } = require('../lib/platform.js');
const { makeFolder } = require('./nodes.js');

const PACKAGE = path.resolve(__dirname, '..');
const CARGO = `[ "$1" = --version ] && exit
echo "$*" >> "$HOME/builds"
/bin/mkdir -p target/release
: > target/release/${system.library}
/bin/cp cli/src/main.rs target/release/ring`;

/** A checkout whose `cargo` takes the file `cli/src/main.rs` for the compiled command. */
class Checkout {
  /** @param {import('node:test').TestContext} t */
  constructor(t) {
    this.home = fs.realpathSync(makeFolder(t));
    this.root = `${this.home}/libring`;
    for (const name of ['bin', 'build.js', 'lib', 'package.json', 'src'])
      fs.cpSync(`${PACKAGE}/${name}`, `${this.root}/bindings/node/${name}`, { recursive: true });
    this.write('ffi/Cargo.toml', '');
    this.write('include/ring.h', '#define RING_ABI 1');
    this.writeCommand('echo old');
    this.write('../tools/cargo', `#!/bin/sh\n${CARGO}`);
    this.write('../tools/cc', '#!/bin/sh\n[ "$1" = --version ] || : > libring.node');
    this.write('../builds', '');
    fs.symlinkSync(process.execPath, `${this.home}/tools/node`);
  }

  /** @param {string} file @param {string} text */
  write(file, text) {
    fs.mkdirSync(path.dirname(path.join(this.root, file)), { recursive: true });
    fs.writeFileSync(path.join(this.root, file), `${text}\n`, { mode: 0o755 });
  }

  /** @param {string} script */
  writeCommand(script) {
    this.write('cli/src/main.rs', `#!/bin/sh\n${script}`);
  }

  removeRust() {
    fs.rmSync(`${this.home}/tools/cargo`);
  }

  /**
   * Runs a shell script, in which `$0` is the package's command.
   * @param {string} [script]
   * @param {string} [folder] the package
   */
  run(script = '"$0"', folder = `${this.root}/bindings/node`) {
    const env = { HOME: this.home, PATH: `${this.home}/tools` };
    const args = ['-c', script, `${folder}/bin/ring.js`];
    return spawnSync('/bin/sh', args, { cwd: this.home, env, encoding: 'latin1' });
  }

  /** @returns {string[]} the arguments of each run of cargo */
  builds() {
    return fs.readFileSync(`${this.home}/builds`, 'utf8').split('\n').filter(Boolean);
  }
}

test('one run of cargo builds the library and the command, until a source changes', (t) => {
  const checkout = new Checkout(t);
  assert.equal(checkout.run().stdout, 'old\n');
  checkout.write('cli/src/tests.rs', '');
  assert.equal(checkout.run().stdout, 'old\n');
  assert.equal(checkout.builds().length, 1);
  assert.match(checkout.builds()[0], /-p ring-ffi -p ring-cli/);

  checkout.writeCommand('echo new');
  fs.utimesSync(`${checkout.root}/cli/src/main.rs`, 1, 1);
  assert.equal(checkout.run().stdout, 'new\n');
  checkout.write('bindings/node/src/addon.c', '');
  checkout.run();
  assert.equal(checkout.builds().length, 3);
});

test('a build of an earlier release, which has no stamp, is replaced', (t) => {
  const checkout = new Checkout(t);
  checkout.write(`bindings/node/prebuilds/${PLATFORM}/libring.node`, '');
  assert.equal(checkout.run().stdout, 'old\n');
});

test('without Rust, an outdated build is refused with a remedy that needs no npm', (t) => {
  const checkout = new Checkout(t);
  checkout.run();
  checkout.removeRust();
  checkout.writeCommand('echo new');
  const { status, stdout, stderr } = checkout.run();
  assert.deepEqual([status, stdout], [2, '']);
  assert.match(stderr, /^ring: .*main\.rs has changed.*cargo is needed.*`node build\.js` in /);
});

test('copies of a build need no Rust, whatever their times and their neighbours', (t) => {
  const checkout = new Checkout(t);
  checkout.run();
  checkout.removeRust();
  const copy = (/** @type {string} */ from, /** @type {string} */ to) => {
    fs.cpSync(`${checkout.root}/${from}`, `${checkout.home}/${to}`, { recursive: true });
    return `${checkout.home}/${to}`;
  };
  const image = copy('.', 'image');
  assert.equal(checkout.run('"$0"', `${image}/bindings/node`).stdout, 'old\n');
  for (const part of ['cli', 'bindings/node/src']) {
    fs.rmSync(`${image}/${part}`, { recursive: true });
    assert.equal(checkout.run('"$0"', `${image}/bindings/node`).stdout, 'old\n');
  }

  checkout.write('../project/ffi/Cargo.toml', 'another project');
  for (const place of ['project/node_modules/libring', 'project/vendor/libring'])
    assert.equal(checkout.run('"$0"', copy('bindings/node', place)).stdout, 'old\n');
});

test('with RING_LIB_DIR, the command is beside the library or in its installation', (t) => {
  const checkout = new Checkout(t);
  checkout.write(`../prefix/lib/${system.library}`, '');
  const run = () => checkout.run('RING_LIB_DIR=prefix/lib "$0"');
  assert.match(run().stderr, /without the command\. Put `ring`.*`node build\.js`/);
  assert.ok(fs.existsSync(`${checkout.root}/bindings/node/prebuilds/${PLATFORM}/libring.node`));
  checkout.write('../prefix/bin/ring', '#!/bin/sh\necho installed');
  checkout.run('RING_LIB_DIR=prefix/lib node libring/bindings/node/build.js');
  assert.equal(run().stdout, 'installed\n');
  assert.deepEqual(checkout.builds(), []);
});

test('a newer file in RING_LIB_DIR is copied, as long as the variable is set', (t) => {
  const checkout = new Checkout(t);
  const run = () => checkout.run('RING_LIB_DIR=built "$0"').stdout;
  checkout.write(`../built/${system.library}`, '');
  checkout.write('../built/ring', '#!/bin/sh\necho first');
  assert.equal(run(), 'first\n');
  checkout.write('../built/ring', '#!/bin/sh\necho second');
  assert.equal(checkout.run().stdout, 'first\n');
  assert.equal(run(), 'second\n');
  assert.deepEqual(checkout.builds(), []);
});

test("the command gets the caller's process, ignored signals, descriptors and bytes", (t) => {
  const checkout = new Checkout(t);
  checkout.writeCommand('kill -HUP $$; read a; read b <&9; echo "$$ $a $b $1"; exit 7');
  checkout.write('../a', 'input');
  checkout.write('../b', 'descriptor');
  const script = `trap '' HUP; exec "$0" "$(printf '\\377 x')" < a 9< b`;
  checkout.run('node libring/bindings/node/build.js');
  const { pid, status, stdout, stderr } = checkout.run(script);
  assert.deepEqual([status, stdout, stderr], [7, `${pid} input descriptor \xff x\n`, '']);
});

test('the command also replaces a Node.js that runs its file', (t) => {
  const checkout = new Checkout(t);
  checkout.writeCommand('echo "$$ $1"; exit 7');
  const { pid, status, stdout } = checkout.run('exec node "$0" --version');
  assert.deepEqual([status, stdout], [7, `${pid} --version\n`]);
});
