// @ts-check
// Uses the console with double clicks, reloads, small windows, lost replies and a broken cluster.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import {
  TRACEBACK, assertInView, failOnce, inNewTab, launch, press, ring, serve, startCluster, stopTime,
  visit,
} from './fixture.js';

/** @import {Locator, Page} from 'playwright-core' */

const KEYS = Array.from({ length: 220 }, (_, at) => (
  `tenant:acme-corp:user:profile:${String(at).padStart(5, '0')}`));
/** Neither its number nor its order of keys would survive `JSON.parse`. */
const PROFILE =
  `{"id":12345678901234567890,"2":[],"tags":["a, b","{\\":"],"bio":"${'x'.repeat(60)}"}`;
const INDENTED = `{
  "id": 12345678901234567890,
  "2": [],
  "tags": [
    "a, b",
    "{\\":"
  ],
  "bio": "${'x'.repeat(60)}"
}`;

/** @param {Page} page @param {string} name */
const button = (page, name) => page.getByRole('button', { name, exact: true });
/** @param {Page} page @param {string} name */
const link = (page, name) => page.getByRole('link', { name, exact: true });
/** @param {string} queue */
const statusOf = async (queue) => JSON.parse(await ring('queue', 'status', queue, '--json'));

/** Records the names of the actions that the page sends. @param {Page} page */
function recordActions(page) {
  /** @type {string[]} */
  const sent = [];
  page.on('request', (request) => sent.push(...request.url().split('/api/write/').slice(1)));
  return sent;
}

/** Lets the page's time pass until `target` appears. @param {Page} page @param {Locator} target */
async function advanceUntil(page, target) {
  while (!await target.isVisible()) await page.clock.runFor(100);
}

/** @param {Locator} target */
async function centreOf(target) {
  const { x, y, width, height } = await target.boundingBox() ?? assert.fail('it is hidden');
  return { x: x + width / 2, y: y + height / 2 };
}

/**
 * Clicks one spot twice, 350 ms apart. The page shows `effect` in between.
 * @param {Locator} target @param {Locator} effect
 */
async function clickTwice(target, effect) {
  const [page, { x, y }] = [target.page(), await centreOf(target)];
  await page.clock.runFor(1000);
  await page.mouse.click(x, y);
  await effect.waitFor();
  await page.clock.runFor(350);
  await page.mouse.click(x + 2, y);
}

/** @param {Page} page */
async function aDoubleClickRunsOneJob(page) {
  const ids = (await ring('queue', 'add', 'later', 'a', 'b', 'c', '--delay', '2h')).split('\n');
  // The warning of a queue without workers would move the buttons.
  await ring('queue', 'pause', 'later');
  const sent = recordActions(page);
  const first = page.getByRole('button', { name: 'Run now' }).first();
  /** @param {number} at */
  const isFirst = (at) => first.and(button(page, `Run now: job ${ids[at]}`));
  await visit(page, 'queues?queue=later&tab=delayed');
  await isFirst(0).waitFor();
  assert.equal(await page.getByRole('button', { name: 'Retry' }).count(), 0);
  await stopTime(page);
  await clickTwice(first, isFirst(1));
  await page.clock.runFor(1000);
  assert.equal((await statusOf('later')).counts.delayed, 2);

  // A refresh moves the third job under the pointer just before a click.
  const { x, y } = await centreOf(first);
  await ring('queue', 'remove', 'later', ids[1]);
  await advanceUntil(page, isFirst(2));
  await page.mouse.click(x, y);
  await page.clock.runFor(1000);
  assert.equal((await statusOf('later')).counts.delayed, 1);
  assert.deepEqual(sent, ['retry_job']);

  await page.mouse.click(x, y);
  await page.getByText('No delayed jobs.').waitFor();
}

/** @param {Page} page */
async function aRepeatedPressDoesNotUndoAToggle(page) {
  await ring('queue', 'add', 'toggled', 'a');
  const sent = recordActions(page);
  const [pause, resume] = [button(page, 'Pause toggled'), button(page, 'Resume toggled')];
  await visit(page, 'queues?queue=toggled');
  await pause.waitFor();
  await stopTime(page);
  await clickTwice(pause, resume);
  await page.clock.runFor(1000);
  assert.equal((await statusOf('toggled')).paused, true);

  await resume.focus();
  await page.keyboard.down('Enter');
  await pause.waitFor();
  await page.clock.runFor(1000);
  await page.keyboard.down('Enter');
  await page.keyboard.up('Enter');
  assert.equal((await statusOf('toggled')).paused, false, 'the key was held down');

  await page.keyboard.press('Enter');
  await resume.waitFor();
  await page.clock.runFor(350);
  await page.keyboard.press('Enter');
  assert.equal((await statusOf('toggled')).paused, true);
  assert.deepEqual(sent, Array(3).fill('pause_queue'));
}

/** @param {Page} page */
async function aDoubleClickDoesNotPassThroughADialog(page) {
  const [id] = (await ring('queue', 'add', 'asked', 'a', 'b', '--delay', '2h')).split('\n');
  const sent = recordActions(page);
  const [remove, confirm] = [button(page, `Remove job ${id}`), button(page, 'Remove')];
  /** Moves the dialog's button over `target`. @param {Locator} target */
  const cover = async (target) => {
    await page.getByRole('dialog').evaluate((dialog) => (dialog.style.translate = ''));
    const [to, from] = [await centreOf(target), await centreOf(confirm)];
    await page.getByRole('dialog').evaluate((dialog, shift) => (dialog.style.translate = shift),
      `${to.x - from.x}px ${to.y - from.y}px`);
  };
  await visit(page, 'queues?queue=asked&tab=delayed');
  await remove.press('Enter');
  await cover(remove);
  await press(page, 'button', 'Cancel');
  await stopTime(page);
  await clickTwice(remove, confirm);
  assert.ok(await confirm.isVisible());

  await cover(button(page, 'Pause asked'));
  await clickTwice(confirm, page.getByText('is removed'));
  const { paused, counts } = await statusOf('asked');
  assert.deepEqual([paused, counts.delayed, sent], [false, 1, ['remove_job']]);
}

/** @param {Page} page */
async function backClosesADialog(page) {
  const id = await ring('queue', 'add', 'kept', 'a');
  await press(page, 'link', 'Queues');
  await press(page, 'link', 'kept');
  await press(page, 'button', `Remove job ${id}`);
  await page.getByRole('dialog').waitFor();
  await page.goBack();
  await page.getByRole('dialog').waitFor({ state: 'hidden' });
  assert.equal((await statusOf('kept')).counts.waiting, 1);
}

/** @param {Page} page */
async function aRetriedJobMayHaveCompleted(page) {
  const id = await ring('queue', 'add', 'retried', 'a');
  /** @param {number} code */
  const work = (code) => (
    ring('queue', 'work', 'retried', '--until-done', '--', '/bin/sh', '-c', `exit ${code}`));
  await work(65);
  await visit(page, `queues?queue=retried&id=${id}`);
  await press(page, 'button', `Retry job ${id}`);
  await page.getByText('is due now').waitFor();
  await work(0);
  await page.getByText('It may have completed, since this queue keeps no completed jobs').waitFor();
}

/** @param {Page} page */
async function aDraftIsNeverLostUnasked(page) {
  const field = page.getByLabel('New value');
  await visit(page, 'keys?partition=shop');
  for (const key of KEYS.slice(0, 2)) {
    await press(page, 'link', key);
    await page.getByRole('heading', { name: key }).waitFor();
    await press(page, 'button', 'Edit');
    await field.fill(`draft of ${key}`);
  }
  await press(page, 'link', 'Topics');
  await page.getByRole('heading', { name: 'Records' }).click();
  const asked = page.waitForEvent('dialog');
  await page.evaluate(() => void setTimeout(() => location.reload()));
  assert.equal((await asked).type(), 'beforeunload');
  await (await asked).dismiss();

  await press(page, 'link', 'Keys');
  for (const key of KEYS.slice(0, 2)) {
    await press(page, 'link', `shop: ${key}`);
    await page.getByRole('heading', { name: key }).waitFor();
    assert.equal(await field.inputValue(), `draft of ${key}`);
    await press(page, 'button', 'Cancel');
  }
  await press(page, 'button', 'Edit');
  page.on('dialog', () => assert.fail('nothing is unsaved'));
  await page.reload();
}

/** @param {Page} page */
async function aSaveWithALostReplyIsNotDenied(page) {
  const field = page.getByLabel('New value');
  /** Saves a text, and loses the reply. @param {string} text */
  const saveUnseen = async (text) => {
    await page.route('**/write/key', async (route) => {
      await route.fetch();
      await route.abort();
    }, { times: 1 });
    await press(page, 'button', 'Edit');
    await field.fill(text);
    await press(page, 'button', 'Save');
    await page.getByText('The outcome is unknown').waitFor();
  };
  /** @param {string} text */
  const shows = (text) => (
    page.getByRole('region', { name: 'Value' }).getByText(text, { exact: true }).waitFor());
  await ring('kv', 'put', 'k', 'old');
  await visit(page, 'keys?partition=default&key=6b');
  await saveUnseen('first');
  await shows('first');
  await press(page, 'button', 'Save');
  await page.getByText('The key has this value').waitFor();

  await saveUnseen('second');
  await field.fill('third');
  await press(page, 'button', 'Save');
  await page.getByText('An earlier save took effect').waitFor();
  await press(page, 'button', 'Save');
  await shows('third');

  await saveUnseen('fourth');
  await ring('kv', 'put', 'k', 'theirs');
  await press(page, 'button', 'Save');
  await page.getByText('it is unknown whether a save').waitFor();
  await shows('theirs');
  assert.equal(await ring('kv', 'get', 'k'), 'theirs');
}

/** @param {Page} page */
async function longNamesAndJsonAreReadable(page) {
  const value = page.getByRole('region', { name: 'Value' });
  await visit(page, 'keys?partition=shop');
  await link(page, KEYS[3]).click();
  assert.equal(await value.textContent(), INDENTED);
  await assertInView(link(page, KEYS[3]));
  await press(page, 'link', 'Show as stored');
  await link(page, 'Indent').waitFor();
  assert.equal(await value.textContent(), PROFILE);
  await press(page, 'link', 'Indent');
  await press(page, 'button', 'Edit');
  assert.equal(await page.getByLabel('New value').inputValue(), PROFILE);

  await ring('kv', 'put', '--partition', 'long', `${'€'.repeat(200)}:17`, 'v');
  await visit(page, 'keys?partition=long');
  await page.getByRole('link', { name: /^€+…€+:17$/ }).waitFor();

  const name = `${KEYS[0]}:${KEYS[1]}`;
  await ring('queue', 'add', name, PROFILE);
  for (const view of ['topics', 'queues']) {
    await visit(page, `${view}?prefix=tenant`);
    await page.getByRole('heading', { level: 1, name: view }).waitFor();
    await assertInView(link(page, name));
    await press(page, 'link', name);
    assert.equal(await page.locator('.records pre').textContent(), INDENTED);
  }
}

/** @param {Page} page */
async function errorsAreShownWhole(page) {
  await Promise.all([failOnce('mail', 'send'), failOnce('pay', 'charge', '--dead-letter', 'dead')]);
  for (const place of ['topics?topic=dead', 'procs?topic=mail', 'procs?show=behind']) {
    await visit(page, place);
    const error = page.getByText("KeyError: '<b>card</b>'");
    assert.ok((await error.innerText()).endsWith(TRACEBACK), place);
    assert.ok(await error.evaluate((it) => it.scrollHeight <= it.clientHeight), place);
    await visit(page, 'locks');
    await error.waitFor({ state: 'detached' });
  }
}

/** @param {Page} page */
async function buttonsStayInView(page) {
  const overview = await (await page.waitForResponse('**/read/overview')).json();
  for (const member of overview.members) member.uptime_ms = 276_000;
  await page.route('**/read/overview', (route) => route.fulfill({ json: overview }));
  await Promise.all([ring('queue', 'add', 'narrow', 'a'), failOnce('narrow-topic', 'stuck')]);
  await page.getByText('4 min 36 s').first().waitFor();
  for (const width of [1280, 1024]) {
    await page.setViewportSize({ width, height: 1200 });
    for (const [place, name] of [
      ['overview', 'Stop dev-1'], ['queues', 'Pause narrow'], ['procs', 'Resume stuck'],
    ]) {
      await visit(page, place);
      await assertInView(button(page, name));
    }
  }
}

/** @param {Page} page */
async function aValueOpensInView(page) {
  for (const width of [1024, 1280]) {
    await page.setViewportSize({ width, height: 800 });
    await visit(page, 'keys?partition=shop');
    await link(page, KEYS[40]).click();
    await page.getByRole('region', { name: 'Value' }).waitFor();
    await assertInView(page.getByRole('heading', { name: KEYS[40] }));
    await assertInView(page.getByRole('region', { name: 'Value' }));
    assert.ok(await page.evaluate(() => scrollY > 0), 'the list keeps its position');
    await press(page, 'link', 'Close');
    await page.getByRole('region', { name: 'Value' }).waitFor({ state: 'detached' });
    // The console drops a second click on the same link that comes sooner.
    await page.clock.runFor(1000);
  }
}

/** @param {Page} page */
async function aPageStartsAtItsTopAndSurvivesAReload(page) {
  await visit(page, 'keys?partition=shop');
  for (const first of [50, 100, 150]) {
    await button(page, 'Next').press('Enter');
    await assertInView(link(page, KEYS[first]));
    assert.equal(await page.evaluate(() => scrollY), 0);
  }
  await press(page, 'link', KEYS[151]);
  await page.getByRole('heading', { name: KEYS[151] }).waitFor();
  await page.reload();
  await link(page, KEYS[150]).waitFor();
  await page.getByText('Page 4').waitFor();

  await press(page, 'link', 'default');
  await page.getByRole('heading', { name: 'default' }).waitFor();
  await page.goBack();
  await page.getByText('Page 4').waitFor();
  await press(page, 'button', 'Previous');
  await assertInView(link(page, KEYS[100]));
}

/** @param {Page} page */
async function aPartialListIsNotCalledEmpty(page) {
  const json = { rows: [], next: null, unanswered: [2], in_doubt: [], prepared: 0, total: 0 };
  await page.route(/read\/(?!overview)/, (route) => route.fulfill({ json }));
  for (const view of ['queues', 'topics', 'procs', 'locks', 'transactions']) {
    await visit(page, view);
    await page.getByRole('heading', { level: 1, name: view }).waitFor();
    await page.getByText('1 shard did not respond').waitFor();
    await assertNotLoaded(page);
  }
}

/** @param {Page} page */
async function assertNotLoaded(page) {
  await page.getByText('Not loaded').first().waitFor();
  for (const text of await page.locator('.empty').allTextContents()) {
    assert.match(text, /^(Not loaded|Select a)/);
  }
}

/** @param {Page} page */
async function withoutAMajorityNothingIsCalledEmpty(page) {
  const other = await page.context().newPage();
  await other.goto(page.url());
  await visit(other, 'locks?name=unused');
  await other.getByText('This name has no holder.').waitFor();
  for (const name of ['dev-2', 'dev-3']) {
    await press(page, 'button', `Stop ${name}`);
    await button(page, `Start ${name}`).waitFor();
  }
  await other.getByText('Not loaded. The page keeps trying.').nth(1).waitFor();
  await other.close();
  for (const place of ['queues', 'procs?show=behind', 'keys', 'procs']) {
    await visit(page, 'overview');
    await page.getByRole('heading', { name: 'Members' }).waitFor();
    await visit(page, place);
    await assertNotLoaded(page);
  }
}

test('the console survives mishaps', async (t) => {
  const { dev, url } = await startCluster(t);
  const browser = await launch(t);
  const puts = KEYS.flatMap((key) => ['--put', key, PROFILE]);
  await ring('kv', 'batch', '--partition', 'shop', ...puts);

  for (const steps of [
    aDoubleClickRunsOneJob, aRepeatedPressDoesNotUndoAToggle, aDoubleClickDoesNotPassThroughADialog,
    backClosesADialog, aRetriedJobMayHaveCompleted, aDraftIsNeverLostUnasked,
    aSaveWithALostReplyIsNotDenied, longNamesAndJsonAreReadable, errorsAreShownWhole,
    buttonsStayInView, aValueOpensInView, aPageStartsAtItsTopAndSurvivesAReload,
    aPartialListIsNotCalledEmpty, withoutAMajorityNothingIsCalledEmpty,
  ]) await inNewTab(t, browser, url, steps);

  await inNewTab(t, browser, url, async function aRestartLeadsToTheNewAddress(page) {
    dev.kill('SIGKILL');
    await once(dev, 'exit');
    const restarted = await serve(t, 'dev') ?? assert.fail('`ring dev` does not restart');
    await page.getByText('open the new address that it printed').waitFor();
    await page.goto(restarted.url);
    await page.getByText('Writes allowed').waitFor();
  });
});
