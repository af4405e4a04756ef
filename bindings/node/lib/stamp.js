// @ts-check
'use strict';
// Records the sources of a build, and detects that one has changed since.
//
// Only the content of a file counts, because copies and container images have other times. A file
// that is missing or unreadable does not count, because a deployment may omit any source. Neither
// does a new file, which has no effect until a recorded one refers to it.

const fs = require('node:fs');
const path = require('node:path');

/**
 * The metadata and the digest of each source, by its path relative to the package.
 * @typedef {Record<string, [metadata: string, digest: string]>} Stamp
 */

const PACKAGE = path.dirname(__dirname);
/** Begins the path of a file in the folder that this variable names at the time. */
const LIB_DIR = '$RING_LIB_DIR/';

/**
 * @param {string} file as in a stamp
 * @returns {string} a path that does not exist, if the variable is not set
 */
function locate(file) {
  const { RING_LIB_DIR } = process.env;
  return RING_LIB_DIR && file.startsWith(LIB_DIR)
    ? path.resolve(RING_LIB_DIR, file.slice(LIB_DIR.length))
    : path.join(PACKAGE, file);
}

/**
 * @param {string[]} places files and folders, relative to the package
 * @returns {Stamp}
 */
function takeStamp(places) {
  const files = places.flatMap(listFiles);
  return Object.fromEntries(files.map((file) => [file, [metadataOf(file), digestOf(file)]]));
}

/**
 * Returns a source that differs from the stamp. It reads only files whose metadata has changed.
 * @param {Stamp} stamp
 * @param {(file: string) => boolean} isRelevant
 * @returns {string | undefined}
 */
function findChanged(stamp, isRelevant) {
  return Object.keys(stamp).find((file) => {
    const [metadata, digest] = stamp[file];
    try {
      return isRelevant(file) && metadataOf(file) !== metadata && digestOf(file) !== digest;
    } catch {
      return false;
    }
  });
}

/**
 * Lists the files in a place, without the Rust tests and the hidden files of editors.
 * @param {string} place
 * @returns {string[]}
 */
function listFiles(place) {
  const stat = fs.statSync(locate(place), { throwIfNoEntry: false });
  if (!stat?.isDirectory()) return stat ? [place] : [];
  const names = fs.readdirSync(locate(place));
  const sources = names.filter((name) => !/^\.|^tests(\.rs)?$/.test(name));
  return sources.flatMap((name) => listFiles(`${place}/${name}`));
}

/**
 * Uses the time of the last status change, which no tool can preserve or set.
 * @param {string} file
 */
function metadataOf(file) {
  const { size, ctimeMs } = fs.statSync(locate(file));
  return `${size} ${ctimeMs}`;
}

/** @param {string} file */
function digestOf(file) {
  // Loading this module takes as long as checking the metadata of all files.
  const { hash } = require('node:crypto');
  return hash('sha256', fs.readFileSync(locate(file)), 'base64url');
}

exports.LIB_DIR = LIB_DIR;
exports.findChanged = findChanged;
exports.locate = locate;
exports.takeStamp = takeStamp;
