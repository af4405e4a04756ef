// @ts-check
'use strict';
// Prepares the folders from which `npm pack` makes the packages of a release.
//
//     npm.js platform PREFIX FOLDER PLATFORM    the addon, for the C library installed in PREFIX
//     npm.js main FOLDER PLATFORM...            turns a copy of bindings/node into the main package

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
    description: `The compiled library of the package libring, for ${name}`,
    license: manifest.license,
    os: [os],
    cpu: [cpu],
    libc: [libc === 'gnu' ? 'glibc' : libc],
    preferUnplugged: true, // Yarn must unpack it, because the addon loads the library by its path.
  });
}

/**
 * The main package has no scripts, so that installing it runs nothing. The platform packages are
 * optional peers, because no registry has them: `npm ci` and Yarn reject an optional dependency
 * that does not resolve, and npm would install a stranger's package of that name.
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

const [kind, ...args] = process.argv.slice(2);
(kind === 'main' ? main : platform)(args);
