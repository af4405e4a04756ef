// @ts-check
'use strict';
// The file in which all processes of a trial record their calls. It outlasts a `kill -9`.

const fs = require('node:fs');

/**
 * `process` names the worker that the entry is about.
 * @typedef {{ process: string } & (
 *   | { kind: 'began' | 'killed' }
 *   | { kind: 'call', name: string, time: number }
 *   | { kind: 'failed' | 'leaseLost', what: string }
 *   | { kind: 'counted', sum: number }
 *   | { kind: 'stored', sum: number }
 *   | { kind: 'guarded', lock: string, value: number }
 *   | { kind: 'storedGuarded', lock: string, value: number }
 *   | { kind: 'added', data: string }
 *   | { kind: 'ran', data: string, id: string }
 *   | { kind: 'mirrored', written: number, found: number }
 * )} Entry
 */

/** @param {string} file @param {Entry} entry */
function append(file, entry) {
  // A kill can truncate a write, so each entry begins its own line.
  fs.appendFileSync(file, `\n${JSON.stringify(entry)}`);
}

/** @param {string} file @returns {Entry[]} */
function readAll(file) {
  const lines = fs.readFileSync(file, 'utf8').split('\n');
  return lines.filter((line) => line.endsWith('}')).map((line) => JSON.parse(line));
}

exports.append = append;
exports.readAll = readAll;
