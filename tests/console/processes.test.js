// @ts-check
// The console while its command is suspended, and while the service of `--data` stops and starts.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import {
  PYTHON, assertInView, inNewTab, launch, options, randomPort, ring, serve, startCluster, stopTime,
} from './fixture.js';

/**
 * @import {TestContext} from 'node:test'
 * @import {Page, Route} from 'playwright-core'
 */

const SERVICE = `
import sys

import libring.sync

with libring.sync.open(data=sys.argv[1], shared=True, name="web-1"):
    print("open", flush=True)
    sys.stdin.read()
`;

/**
 * Starts a process with a shared member, and returns the function that stops it.
 * @param {TestContext} t @param {string} data
 */
async function startService(t, data) {
  const env = { ...process.env, ...options.env };
  const service = spawn(PYTHON, ['-c', SERVICE, data], { env, stdio: ['pipe', 'pipe', 'inherit'] });
  const exit = once(service, 'exit');
  t.after(async () => {
    service.kill('SIGKILL');
    await exit;
  });
  await Promise.race([once(service.stdout, 'data'), exit]);
  assert.equal(service.exitCode, null);
  return async () => {
    service.stdin.end();
    await exit;
  };
}

/** Holds back the next request for the overview. @param {Page} page @returns {Promise<Route>} */
function holdOverview(page) {
  return new Promise((resolve) => page.route('**/read/overview', resolve, { times: 1 }));
}

test('the command of the console', async (t) => {
  let port = '';
  const { dev, url } = await startCluster(t, () => ['--ui-port', port = randomPort()]);
  const browser = await launch(t);

  await inNewTab(t, browser, url, async function itsPortCanBeChosen(page) {
    assert.equal(new URL(page.url()).port, port);
    await page.getByText('healthy: 3 members').waitFor();
  });

  await inNewTab(t, browser, url, async function aSlowReadIsNotBlamedOnIt(page) {
    /** @type {Promise<unknown>[]} */
    const pings = [];
    page.on('request', (it) => it.url().endsWith('/ping') && pings.push(it.response()));
    await holdOverview(page);
    await stopTime(page);
    for (let ms = 0; ms < 6000; ms += 400) {
      await page.clock.runFor(400);
      await Promise.all(pings);
      assert.equal(await page.getByText('is suspended').count(), 0);
    }
    assert.ok(pings.length > 0);
  });

  await inNewTab(t, browser, url, async function itsSuspensionIsShownWithinFiveSeconds(page) {
    const warning = page.getByRole('alert').getByText('is suspended, as by Ctrl-Z');
    const state = page.locator('aside').getByRole('status');
    // No response is on its way while this request is held.
    const held = await holdOverview(page);
    dev.kill('SIGSTOP');
    await held.continue();
    await stopTime(page);
    await page.clock.runFor(5000);
    assert.ok(await warning.isVisible());
    assert.equal(await state.textContent(), 'not connected');
    // The reads time out meanwhile, which is no sign of a restart.
    await page.clock.runFor(25_000);
    assert.ok(await warning.isVisible());

    dev.kill('SIGCONT');
    await page.clock.resume();
    await warning.waitFor({ state: 'detached' });
    await state.getByText('healthy').waitFor();
  });
});

test('the console of a shared member', async (t) => {
  const data = join(options.cwd, 'srv/paperless-ngx/releases/2027-01-09/var/lib'.repeat(2), 'ring');
  mkdirSync(data, { recursive: true, mode: 0o700 });
  const stop = await startService(t, data);
  const { url } = await serve(t, '--data', data, 'ui', '--allow-writes')
    ?? assert.fail('`ring ui` does not start');
  const browser = await launch(t);

  await inNewTab(t, browser, url, async function theSocketLeavesRoomForTheFreeSpace(page) {
    await page.getByTitle(/^unix:.*\/ring\/LIBRING\.sock$/).waitFor();
    const free = page.getByRole('row', { name: 'web-1 up' }).getByRole('cell', { name: /iB$/ });
    await free.nth(1).waitFor();
    await page.setViewportSize({ width: 1280, height: 1200 });
    await assertInView(page.getByRole('columnheader', { name: 'Free' }));
    await assertInView(free.nth(1));
    assert.match(await ring('--data', data, 'status'), / unix:\/\.\.\.\/LIBRING\.sock +up /);
  });

  await inNewTab(t, browser, url, async function aStoppedServiceIsToBeStarted(page) {
    await stop();
    await page.getByText('no response', { exact: true }).waitFor();
    await page.getByRole('region', { name: 'Health' }).getByText('start the service').first()
      .waitFor();
    assert.doesNotMatch(await page.locator('main').textContent() ?? '', /network/);
    assert.equal(await page.getByRole('button', { name: 'Remove' }).count(), 0);

    await startService(t, data);
    await page.getByText('web-1 is back').waitFor();
  });
});
