// @ts-check
'use strict';
// Prepares the folders from which `npm pack` makes the packages of a release.
//
//     npm.js platform PREFIX FOLDER PLATFORM    the addon, with the binaries installed in PREFIX
//     npm.js main FOLDER PLATFORM...            turns a copy of bindings/node into the main package
//     npm.js registry DIST FOLDER               unpacks the main package of DIST for `npm publish`

const { execFileSync } = require('node:child_process');
const fs = require('node:fs');
const path = require('node:path');
const { build } = require('../node/build.js');
const { scripts, ...manifest } = require('../node/package.json');

/**
 * @param {string} folder
 * @param {object} content
 */
function writeManifest(folder, content) {
  fs.writeFileSync(path.join(folder, 'package.json'), `${JSON.stringify(content, null, 2)}\n`);
}

/** @param {string[]} args */
function platform([prefix, folder, name]) {
  const [os, cpu, libc] = name.split('-');
  build(folder);
  for (const file of fs.readdirSync(prefix).filter((file) => file.startsWith('LICENSE-')))
    fs.copyFileSync(path.join(prefix, file), path.join(folder, file));
  writeManifest(folder, {
    name: `libring-${name}`,
    version: manifest.version,
    description: `The compiled library and command of the package libring, for ${name}`,
    license: manifest.license,
    repository: Object(manifest).repository,
    os: [os],
    cpu: [cpu],
    libc: [libc === 'gnu' ? 'glibc' : libc],
    preferUnplugged: true, // Yarn must unpack it, because the addon loads the library by its path.
  });
}

/**
 * The main package has no scripts, so that installing it runs nothing. The platform packages are
 * optional peers, so that the file needs no registry: `npm ci` and Yarn reject an optional
 * dependency that does not resolve, and npm would install a stranger's package of that name.
 * @param {string[]} args
 */
function main([folder, ...names]) {
  const each = (/** @type {unknown} */ value) =>
    Object.fromEntries(names.map((name) => [`libring-${name}`, value]));
  writeManifest(folder, {
    ...manifest,
    peerDependencies: { ...manifest.peerDependencies, ...each(manifest.version) },
    peerDependenciesMeta: { ...manifest.peerDependenciesMeta, ...each({ optional: true }) },
  });
}

/**
 * npm installs no optional peers, so in a registry the platform packages are optional dependencies.
 * @param {string[]} args
 */
function registry([dist, folder]) {
  const file = path.join(dist, `libring-${manifest.version}.tgz`);
  execFileSync('tar', ['-xzf', file, '-C', folder, '--strip-components', '1']);
  const packed = JSON.parse(fs.readFileSync(path.join(folder, 'package.json'), 'utf8'));
  packed.optionalDependencies = {};
  for (const [name, version] of Object.entries(packed.peerDependencies)) {
    if (!name.startsWith('libring-')) continue;
    if (!fs.existsSync(path.join(dist, `${name}-${version}.tgz`)))
      throw new Error(`${dist} has no ${name}-${version}.tgz: run \`make dist\` for all platforms`);
    packed.optionalDependencies[name] = version;
    delete packed.peerDependencies[name];
    delete packed.peerDependenciesMeta[name];
  }
  writeManifest(folder, packed);
}

const [kind, ...args] = process.argv.slice(2);
Object({ main, platform, registry })[kind](args);
