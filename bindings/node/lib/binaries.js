// @ts-check
'use strict';
// Finds the addon and the command, either in this package or in the prebuilt package for this
// platform. If they are missing or outdated, this module builds them first, because npm 12 and
// other package managers do not run install scripts.

const fs = require('node:fs');
const path = require('node:path');
const { ADDON, SOURCES, build, whyOutdated } = require('../build.js');
const { PLATFORM } = require('./platform.js');

const REBUILD = `run \`node build.js\` in ${path.dirname(SOURCES)}`;
const BUNDLED =
  `libring: the native addon is not at ${ADDON}. A bundler has probably moved the package's ` +
  'code: mark libring as external (esbuild: --external:libring; webpack: externals), and install ' +
  'it beside the bundle. With Next.js, also list its files in outputFileTracingIncludes';

/** @returns {string | undefined} the folder of the prebuilt package, if it is installed */
function findCompiled() {
  const name = `libring-${PLATFORM}`;
  const read = (/** @type {string} */ file) => JSON.parse(fs.readFileSync(file, 'utf8'));
  // Only a released package lists the prebuilt packages as dependencies, so a checkout never loads
  // a prebuilt addon.
  const { optionalDependencies, peerDependencies } = read(`${__dirname}/../package.json`);
  const required = optionalDependencies?.[name] ?? peerDependencies?.[name];
  if (!required) return undefined;
  let file;
  try {
    file = require.resolve(`${name}/package.json`);
  } catch {
    return undefined;
  }
  const { version } = read(file);
  if (version === required) return path.dirname(file);
  throw new Error(
    `libring: ${name} has version ${version}, but ${required} is needed: ` +
      `install ${name}${optionalDependencies?.[name] ? `@${required}` : `-${required}.tgz`}`,
  );
}

/**
 * Replaces an outdated build. That build is never used, because it may lack what this code calls.
 * @param {string} reason
 */
function rebuild(reason) {
  try {
    build();
  } catch (error) {
    const message = error instanceof Error ? error.message : String(error);
    throw new Error(
      `libring: the compiled files are outdated, because ${reason}. Building them has failed: ` +
        `${message.replace(/^libring: /, '')}. Where the tools are installed and the folder is ` +
        `writable, ${REBUILD}`,
      { cause: error },
    );
  }
}

/** @returns {string} the folder with `libring.node` and `ring` */
function findBinaries() {
  if (fs.existsSync(ADDON)) {
    const reason = whyOutdated();
    if (reason) rebuild(reason);
  } else {
    if (!fs.existsSync(`${SOURCES}/addon.h`)) throw new Error(BUNDLED);
    const compiled = findCompiled();
    if (compiled) return compiled;
    build();
  }
  return path.dirname(ADDON);
}

exports.REBUILD = REBUILD;
exports.findBinaries = findBinaries;
