// @ts-check
// A real `ring dev`, and headless Chromium. RING names the command, and CHROMIUM the browser.

import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { chromium } from 'playwright-core';

/**
 * @import {TestContext} from 'node:test'
 * @import {Page} from 'playwright-core'
 */

export const RING = process.env.RING ?? assert.fail('set RING, or run `.ci/languages console`');
const home = mkdtempSync(join(tmpdir(), 'ring-console-'));
export const options = { cwd: home, env: { XDG_STATE_HOME: home, TMPDIR: home, RING_LOG: 'off' } };
process.on('exit', () => rmSync(home, { recursive: true }));

/** Runs a command of `ring`, and returns its output. @param {string[]} words */
export async function ring(...words) {
  return (await promisify(execFile)(RING, words, options)).stdout.trim();
}

/**
 * Starts a command that serves a console until the test ends. Returns null if it exits instead.
 * @param {TestContext} t @param {string[]} words
 */
export async function serve(t, ...words) {
  const dev = spawn(RING, words, { ...options, stdio: ['ignore', 'pipe', 'inherit'] });
  t.after(async () => {
    if (dev.kill('SIGKILL')) await once(dev, 'exit');
  });
  let url = '';
  for await (const line of createInterface(dev.stdout)) {
    url = /^Console: (.*)/.exec(line)?.[1] ?? '';
    if (url) break;
  }
  dev.stdout.resume();
  return url ? { dev, url } : null;
}

/**
 * Starts `ring dev` on a port below the ephemeral range. Retries if the port is busy.
 * @param {TestContext} t
 */
export async function startCluster(t) {
  for (let attempt = 0; attempt < 5; attempt++) {
    const port = String(10_000 + Math.floor(Math.random() * 9000));
    const started = await serve(t, 'dev', '--port', port, '--shards', '6');
    if (started) return started;
  }
  throw new Error('`ring dev` does not start');
}

/** @param {TestContext} t */
export async function launch(t) {
  const args = ['--disable-gpu', '--disable-quic'];
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
  t.after(() => browser.close());
  return browser;
}

/** The error of `failOnce`. Like any traceback, it names the cause in its last line. */
export const TRACEBACK = `Traceback (most recent call last):\n${
  '  File "/srv/shop/handlers.py", line 41, in charge\n'.repeat(16)}KeyError: '<b>card</b>'`;

/** Creates a topic and a consumer that fails its only record. @param {string[]} words */
export async function failOnce(topic = '', proc = '', ...words) {
  await ring('topic', 'commit', topic, 'poison');
  const claim = await ring('topic', 'claim', topic, proc, '--max-reclaims', '1', ...words);
  await ring('topic', 'reclaim', claim.split('\n')[0], '--error', TRACEBACK);
}

/** @param {Page} page @param {'link' | 'button'} role @param {string} name */
export function press(page, role, name) {
  return page.getByRole(role, { name, exact: true, disabled: false }).press('Enter');
}

/** Presses a button, and returns the file that it saves. @param {Page} page */
export async function downloaded(page, name = 'Download') {
  const [file] = await Promise.all([page.waitForEvent('download'), press(page, 'button', name)]);
  return readFileSync(await file.path());
}
