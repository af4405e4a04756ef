// @ts-check
// A real `ring dev`, and headless Chromium. RING names the command, CHROMIUM the browser, and
// RING_PYTHON a Python with the package and its extra `test`.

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
 * @import {Browser, Locator, Page} from 'playwright-core'
 */

export const RING = process.env.RING ?? assert.fail('set RING, or run `.ci/languages console`');
export const PYTHON =
  process.env.RING_PYTHON ?? assert.fail('set RING_PYTHON, or run `.ci/languages console`');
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

/** A port below the ephemeral range. It may be busy. */
export const randomPort = () => String(10_000 + Math.floor(Math.random() * 9000));

/**
 * Starts `ring dev`. Retries if a port is busy.
 * @param {TestContext} t @param {() => string[]} flags Further flags for each attempt.
 */
export async function startCluster(t, flags = () => []) {
  for (let attempt = 0; attempt < 5; attempt++) {
    const started = await serve(t, 'dev', '--port', randomPort(), '--shards', '6', ...flags());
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

/**
 * Runs `steps` as a subtest, in a new tab whose clock it can control.
 * @param {TestContext} t @param {Browser} browser @param {string} url
 * @param {(page: Page) => Promise<void>} steps
 */
export function inNewTab(t, browser, url, steps) {
  return t.test(steps.name, async () => {
    const viewport = { width: 1280, height: 800 };
    const context = await browser.newContext({ viewport, reducedMotion: 'reduce' });
    /** @type {Error[]} */
    const errors = [];
    context.on('weberror', (error) => errors.push(error.error()));
    try {
      await context.clock.install();
      const page = await context.newPage();
      await page.goto(url);
      await page.getByText('Writes allowed').waitFor();
      await steps(page);
      assert.deepEqual(errors, []);
    } finally {
      await context.close();
    }
  });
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

/** @param {Page} page @param {string} place */
export const visit = (page, place) => (
  page.evaluate((place) => (location.hash = `#/${place}`), place));

/** Stops the page's time, so that a slow machine stretches no interval. @param {Page} page */
export async function stopTime(page) {
  await page.clock.pauseAt(await page.evaluate(() => Date.now() + 10_000));
}

/** Asserts that nothing cuts or covers an element, without scrolling. @param {Locator} target */
export async function assertInView(target) {
  const isInView = await target.evaluate((element) => (
    [...element.getClientRects()].every(({ left, right, top, bottom }) => (
      [left + 3, right - 3].every((x) => (
        element.contains(document.elementFromPoint(x, (top + bottom) / 2))))))));
  assert.ok(isInView, `${target} is not in view`);
}

/** Presses a button, and returns the file that it saves. @param {Page} page */
export async function downloaded(page, name = 'Download') {
  const [file] = await Promise.all([page.waitForEvent('download'), press(page, 'button', name)]);
  return readFileSync(await file.path());
}
