// @ts-check
'use strict';
// Runs a program of the manual as a reader would.

const assert = require('node:assert/strict');
const { spawn } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const path = require('node:path');
const { text } = require('node:stream/consumers');
const { makeFolder } = require('./nodes.js');

const ROOT = path.resolve(__dirname, '../../..');

/** The packages that programs of the manual import. */
const PACKAGES = [
  'express',
  'express-rate-limit',
  'express-session',
  'fastify',
  'keyv',
  'socket.io',
  'socket.io-client',
];

/**
 * Writes a program as quick.mjs to a new directory that has the packages.
 * @param {import('node:test').TestContext} t
 * @param {string} program
 */
function install(t, program) {
  const folder = makeFolder(t);
  fs.mkdirSync(path.join(folder, 'node_modules'));
  fs.symlinkSync(path.resolve(__dirname, '..'), path.join(folder, 'node_modules/libring'));
  for (const name of PACKAGES.map((name) => `node_modules/${name}`))
    fs.symlinkSync(path.join(__dirname, name), path.join(folder, name));
  fs.writeFileSync(path.join(folder, 'quick.mjs'), program);
  return folder;
}

/**
 * Runs a program in a directory that has the packages, and returns its output.
 * @param {import('node:test').TestContext} t
 * @param {string} program
 */
async function run(t, program) {
  const folder = install(t, program);
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined };
  const child = spawn(process.execPath, ['quick.mjs'], { cwd: folder, env, timeout: 60_000 });
  const exited = once(child, 'exit');
  const [out, err] = await Promise.all([text(child.stdout), text(child.stderr), exited]);
  assert.equal(err, '');
  assert.equal(child.signalCode, null, 'the program must exit by itself');
  return out;
}

module.exports = { ROOT, install, run };
