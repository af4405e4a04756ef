// @ts-check
// Uses the console of a real `ring dev` in headless Chromium.

import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { test } from 'node:test';
import {
  RING, downloaded, failOnce, launch, options, press, ring, startCluster,
} from './fixture.js';

/** @import {Page} from 'playwright-core' */

/** @param {Page} page */
async function namesAreTextAndAnEditIsACompareAndSet(page) {
  const markup = '<img src=x onerror="document.title=1">';
  await Promise.all([ring('kv', 'put', '<script>', markup), ring('kv', 'put', 'other', 'x')]);
  await press(page, 'link', 'Keys');
  await press(page, 'link', 'default');
  await page.getByRole('link', { name: 'other' }).waitFor();
  await page.keyboard.press('/');
  await page.keyboard.type('\\x3cs');
  await page.getByRole('link', { name: 'other' }).waitFor({ state: 'detached' });
  await press(page, 'link', '<script>');
  assert.equal(await page.getByRole('region', { name: 'Value' }).textContent(), markup);
  assert.equal(await page.locator('main script, main img').count(), 0);

  await press(page, 'button', 'Edit');
  await page.getByLabel('New value').fill('mine');
  await ring('kv', 'put', '<script>', 'theirs');
  await page.getByText('The key has changed').waitFor();
  await page.keyboard.type('!');
  assert.equal(await page.getByLabel('New value').inputValue(), 'mine!', 'a refresh keeps focus');
  await press(page, 'button', 'Save');
  await page.getByText('nothing was saved').waitFor();
  assert.equal(await ring('kv', 'get', '<script>'), 'theirs');

  await press(page, 'button', 'Cancel');
  await press(page, 'button', 'Edit');
  await page.getByLabel('New value').fill('mine');
  await press(page, 'button', 'Save');
  await page.getByText('Saved at revision').waitFor();
  assert.equal(await ring('kv', 'get', '<script>'), 'mine');
}

/** @param {Page} page */
async function aBudgetAndEvictableKeysAreShown(page) {
  /** @param {string[]} words */
  const put = (...words) => ring('kv', '--partition', 'cache', 'put', '--ttl', '1h', ...words);
  /** @param {string} name @param {string} value */
  const shows = (name, value) => page.locator(`dt:text-is("${name}") + dd:text-is("${value}")`)
    .waitFor();
  await put('session', 'ada');
  await press(page, 'link', 'Keys');
  await press(page, 'link', 'cache');
  await press(page, 'link', 'session');
  await shows('Evictable', 'no');
  await press(page, 'link', 'Show size and budget');
  await shows('Budget', 'none: no key is evictable');

  for (const key of ['a', 'b', 'c']) await put(key, 'x'.repeat(2047), '--max-bytes', '5KiB');
  await shows('Evictions', '1');
  await shows('Budget', '4.0 KiB of 5.0 KiB used');
  await shows('Evictable keys', '2');
  await shows('Keys', '3');
  await press(page, 'link', 'c');
  await shows('Evictable', 'yes');
  await press(page, 'link', 'Hide size and budget');
  await page.getByText('Evictions').waitFor({ state: 'detached' });
}

/** @param {Page} page */
async function theLargestShardAndATransferAreShown(page) {
  await ring('queue', 'add', 'large', 'x'.repeat(100_000));
  const { shard } = JSON.parse(await ring('queue', 'status', 'large', '--json'));
  await press(page, 'link', 'Load');
  await press(page, 'link', 'Largest first');
  const name = new RegExp(`^${shard} dev-\\d \\d+ [\\d.]+ KiB`);
  await page.getByRole('row').nth(1).and(page.getByRole('row', { name })).waitFor();

  // On loopback, a real transfer ends before the page can show it.
  const transfers = [{
    shard, from: 'dev-1', to: 'dev-2', phase: 'snapshot', snapshot_bytes: 1024, behind_bytes: 0,
    receive_rate: 10, write_rate: 20, restarts: 1,
  }];
  const json = { ...await (await page.waitForResponse('**/read/overview')).json(), transfers };
  await page.route('**/read/overview', (route) => route.fulfill({ json }));
  const row = /cannot keep up 1.0 KiB of about .* 10 B\/s 20 B\/s/;
  await page.getByRole('row', { name: row }).waitFor();
  await page.unrouteAll({ behavior: 'wait' });
  await page.getByText('cannot keep up').waitFor({ state: 'detached' });
}

/** @param {Page} page */
async function aProcResumesAndDeadLettersAreReplayed(page) {
  await Promise.all([failOnce('mail', 'send'), failOnce('jobs', 'work', '--dead-letter', 'dead')]);
  await press(page, 'link', 'Procs');
  await press(page, 'button', 'Resume send');
  await page.getByRole('row', { name: 'send mail active' }).waitFor();
  await press(page, 'button', 'Replay the dead letters of work');
  await press(page, 'button', 'Replay');
  await page.getByText('Replayed 1 dead letter.').waitFor();
  await press(page, 'link', 'jobs');
  await page.getByText('poison').nth(1).waitFor();
}

/** @param {Page} page */
async function jobsAreTextAndAreRetriedAndRemoved(page) {
  const [payload, key, error] = ['<img src=x onerror="document.title=1">', '<b>k</b>', '<i>no</i>'];
  const id = await ring('queue', 'add', 'hooks', payload, '--key', key);
  await ring('queue', 'work', 'hooks', '--until-done', '--', '/bin/sh', '-c',
    `echo '${error}' >&2; exit 65`);
  await ring('queue', 'schedule', 'hooks', '<u>yearly</u>', payload, '--cron', '0 0 1 1 *');
  /** @param {string} text */
  const isText = async (text) => {
    await page.getByText(text).waitFor();
    assert.equal(await page.locator('main :is(img, b, i, u)').count(), 0);
  };
  await press(page, 'link', 'Overview');
  await page.getByText('1 queue: 0 waiting jobs, 1 dead job').waitFor();
  await press(page, 'link', 'Queues');
  await press(page, 'button', 'Pause hooks');
  await page.getByRole('row', { name: 'hooks paused' }).waitFor();
  await press(page, 'link', 'hooks');
  await press(page, 'link', 'Dead 1');
  for (const text of [payload, `key ${key}`, `exit code 65: ${error}`]) await isText(text);

  await press(page, 'button', `Retry job ${id}`);
  await page.getByText('No dead jobs.').waitFor();
  await page.getByLabel('Contents').getByRole('link', { name: 'Keys' }).press('Enter');
  await isText(key);
  await press(page, 'link', 'Schedules 1');
  await isText('<u>yearly</u>');

  await page.getByLabel('Job id').fill('<b>');
  await page.getByText('no job with this id').waitFor();
  await page.getByLabel('Job id').fill(id);
  await page.getByRole('list', { name: 'Jobs' }).getByText('waiting').waitFor();
  await press(page, 'button', `Remove job ${id}`);
  await press(page, 'button', 'Remove');
  await page.getByText('no job with this id').waitFor();
  await press(page, 'button', 'Resume hooks');
  await page.getByText('hooks is active again.').waitFor();
  const { paused, counts } = JSON.parse(await ring('queue', 'status', 'hooks', '--json'));
  assert.deepEqual([paused, counts.waiting, counts.dead], [false, 0, 0]);
}

/** @param {Page} page */
async function endedJobsAreListedNewestFirst(page) {
  await ring('queue', 'add', 'order', 'early\x1b', ...Array(20).fill('between'), 'late');
  await ring('queue', 'work', 'order', '--until-done', '--concurrency', '1', '--',
    '/bin/sh', '-c', 'exit 65');
  const jobs = page.getByRole('list', { name: 'Jobs' }).getByRole('listitem');
  await press(page, 'link', 'Queues');
  await press(page, 'link', 'order');
  await press(page, 'link', 'Dead 22');
  await jobs.first().getByText('late', { exact: true }).waitFor();
  assert.equal(await page.getByText('ran 0 s').count(), 0);
  await press(page, 'button', 'Next');
  await jobs.last().getByText('early\\u{1b}').waitFor();
  await press(page, 'link', 'Oldest first');
  await jobs.first().getByText('early\\u{1b}').waitFor();
  await ring('queue', 'destroy', 'order');
}

/** @param {Page} page */
async function aPastedIdOrRefIsFound(page) {
  await ring('queue', 'configure', 'pasted', '--keep-completed', '1h');
  const id = await ring('queue', 'add', 'pasted', 'by id');
  for (const [payload, ref] of [['plain', 'ada'], ['spaced', ' ada'], ['escaped', 'a\\b\t']]) {
    await ring('queue', 'add', 'pasted', payload, '--ref', ref);
  }
  await press(page, 'link', 'Queues');
  await page.getByLabel('Queue prefix').fill(' pasted ');
  await page.getByRole('link', { name: 'hooks' }).waitFor({ state: 'detached' });
  await press(page, 'link', 'pasted');
  for (const [text, payload] of [
    ['  ada\u200b', 'plain'], [' ada', 'spaced'], ['a\\\\b\\t', 'escaped'],
    [` pasted:${id}`, 'by id'],
  ]) {
    await page.getByLabel('Job id or ref').fill(text);
    await page.getByRole('list', { name: 'Jobs' }).getByText(payload, { exact: true }).waitFor();
  }
  await ring('queue', 'destroy', 'pasted');
}

/** @param {Page} page */
async function aLongPayloadOrRecordIsAvailableWhole(page) {
  const huge = Buffer.from(Array.from({ length: 200_000 }, (_, at) => at % 251));
  await ring('queue', 'add', 'long', `${'x'.repeat(5000)} the end`);
  execFileSync(RING, ['queue', 'add', 'long', '--whole'], { ...options, input: huge });
  await press(page, 'link', 'Queues');
  await press(page, 'link', 'long');
  const more = page.getByRole('link', { name: 'Show more' });
  await more.first().press('Enter');
  await page.getByText('the end').waitFor();
  await press(page, 'link', 'Waiting 2');
  await more.nth(1).press('Enter');
  assert.ok(huge.equals(await downloaded(page, 'Download payload')));

  execFileSync(RING, ['topic', 'commit', 'large-records', '--whole'], { ...options, input: huge });
  await press(page, 'link', 'Topics');
  await press(page, 'link', 'large-records');
  assert.ok(huge.equals(await downloaded(page)));
  await ring('queue', 'destroy', 'long');
  await ring('topic', 'delete', 'large-records');
}

/** @param {Page} page */
async function aFamilyIsShownRetriedAndCancelled(page) {
  const ref = '<b>report</b>';
  await ring('queue', 'configure', 'parts', '--keep-completed', '1h');
  const id = await ring('queue', 'add', 'parts', 'ok', 'bad', 'slow', '--then', 'x', '--ref', ref);
  await press(page, 'link', 'Queues');
  await page.getByRole('row', { name: 'parts no workers 0' }).waitFor();
  await press(page, 'link', 'parts');
  await page.getByText('this queue has no workers').waitFor();

  const script = `case $(cat) in
    ok) echo '<i>done</i>' > "$RING_JOB_RESULT_FILE";;
    bad) printf '<u>frame</u>\\033%2000s' end >&2; exit 65;;
    slow) while echo "<i>step</i> $((n += 1))" > "$RING_JOB_PROGRESS_FILE"; do sleep 1; done
    esac`;
  const words = ['queue', 'work', 'parts', '--', '/bin/sh', '-c', script];
  const worker = spawn(RING, words, { ...options, stdio: 'ignore' });
  /** @param {string} name */
  const region = (name) => page.getByRole('region', { name });
  try {
    await page.getByText('active', { exact: true }).waitFor();
    for (const [outcome, part, text] of [
      ['completed', 'Result', '<i>done</i>'],
      ['dead', 'Failures', '<u>frame</u>\\u{1b}'],
      ['pending', 'Progress', '<i>step</i>'],
    ]) {
      await page.getByLabel('Job id or ref').fill(ref);
      await region('Children').getByRole('row', { name: outcome }).getByRole('link').press('Enter');
      await region(part).getByText(text).waitFor();
    }
    await press(page, 'button', 'Retry dead jobs of parts');
    await press(page, 'button', 'Retry dead jobs');
    await page.getByText('Retried 1 job.').waitFor();

    await press(page, 'link', id);
    await page.getByText(`ref ${ref}`).waitFor();
    await press(page, 'button', `Cancel job ${id}`);
    await press(page, 'button', 'Keep job');
    assert.equal(JSON.parse(await ring('queue', 'job', 'parts', id, '--json')).cancelled, false);
    await press(page, 'button', `Cancel job ${id}`);
    await press(page, 'button', 'Cancel job');
    await region('Children').getByRole('row').last().getByText('cancelled').waitFor();
    const restarts = page.getByRole('button', { name: /(Retry|Run now:|Cancel) job/ });
    assert.equal(await restarts.count(), 0);
  } finally {
    worker.kill('SIGKILL');
  }
}

/** @param {Page} page */
async function aFailoverIsShown(page) {
  await press(page, 'link', 'Overview');
  await page.getByText('healthy: 3 members').waitFor();
  const title = await page.locator('.matrix .leader').first().getAttribute('title');
  const [, shard, name] = /(Shard \d+) on (\S+):/.exec(title ?? '') ?? [];
  await press(page, 'button', `Stop ${name}`);
  await page.getByText('at risk: 2 of 3 members answer, all 6 shards work').waitFor();
  await page.getByTitle(new RegExp(`${shard} on (?!${name}).*: leader`)).waitFor();
  await page.getByText('took over').first().waitFor();
  await page.getByRole('img', { name: 'divided among 2 of 3 members' }).waitFor();
  await page.getByRole('button', { name: `Start ${name}`, disabled: false }).waitFor();
  await page.keyboard.press('Enter');
  await page.getByText(`${name} is back`).waitFor();
}

/** A member with a zone joins and is killed. @param {Page} page */
async function aMemberThatIsDownIsRemoved(page) {
  const [{ address }] = JSON.parse(await ring('--json', 'members')).members;
  const words = ['serve', '--name', 'extra', '--zone', 'east', '--data', 'extra'];
  words.push('--listen', '127.0.0.1:0', '--join', address);
  const extra = spawn(RING, words, { ...options, stdio: ['ignore', 'ignore', 'inherit'] });
  try {
    await page.getByText('4 zones; the cluster survives the loss of any one').waitFor();
    await page.getByRole('cell', { name: 'east', exact: true }).waitFor();
  } finally {
    extra.kill('SIGKILL');
  }
  await press(page, 'button', 'Remove extra');
  await press(page, 'button', 'Remove');
  await page.getByText('healthy: 3 members').waitFor();
}

/** A cross-origin page changes nothing, even with the token. @param {Page} page */
async function anotherOriginIsRefused(page, url = '') {
  const server = createServer((_, response) => response.setHeader('site', 'other').end('hello'));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  try {
    const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
    const [base, token] = url.split('#token=');
    await page.goto(`http://127.0.0.1:${port}/`);
    const session = await page.context().newCDPSession(page);
    await session.send('Network.enable');
    // The browser hides a cross-origin response from the page, but not from its developer tools.
    const status = new Promise((resolve) => {
      session.on('Network.responseReceivedExtraInfo', ({ statusCode, headers }) => {
        // The browser also requests the other site's icon.
        if (headers.site !== 'other') resolve(statusCode);
      });
    });
    const outcome = await page.evaluate(([base, token]) => {
      const headers = { authorization: `Bearer ${token}` };
      const body = JSON.stringify({ name: 'dev-1', runs: false });
      const sent = fetch(`${base}api/write/member`, { method: 'POST', headers, body });
      return sent.then(() => 'served', () => 'refused');
    }, [base, token]);
    assert.deepEqual([outcome, await status], ['refused', 403]);
  } finally {
    await page.close();
    server.close();
  }
}

test('the console of `ring dev`', async (t) => {
  const { dev, url } = await startCluster(t);
  const browser = await launch(t);
  const page = await browser.newPage({ reducedMotion: 'reduce' });
  /** @type {string[]} */
  const errors = [];
  page.on('pageerror', (error) => errors.push(error.message));
  page.on('console', (message) => errors.push(message.text()));
  await page.goto(url);
  await page.getByText('healthy: 3 members').waitFor();
  assert.doesNotMatch(page.url(), /token/);

  await namesAreTextAndAnEditIsACompareAndSet(page);
  await aBudgetAndEvictableKeysAreShown(page);
  await aProcResumesAndDeadLettersAreReplayed(page);
  await jobsAreTextAndAreRetriedAndRemoved(page);
  await endedJobsAreListedNewestFirst(page);
  await aPastedIdOrRefIsFound(page);
  await aLongPayloadOrRecordIsAvailableWhole(page);
  await aFamilyIsShownRetriedAndCancelled(page);
  await theLargestShardAndATransferAreShown(page);
  await anotherOriginIsRefused(await browser.newPage(), url);
  await aFailoverIsShown(page);
  await aMemberThatIsDownIsRemoved(page);
  // The browser reports violations of the content security policy here too.
  assert.deepEqual(errors, [
    'Failed to load resource: the server responded with a status of 409 (Conflict)',
  ]);

  dev.kill();
  await page.getByText('The console does not respond.').waitFor();
});
