// @ts-check
// What the console shows of broken JSON, binary values, dead letters and cancelled jobs.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { RING, inNewTab, launch, options, press, ring, startCluster, visit } from './fixture.js';

/** @import {Locator, Page} from 'playwright-core' */

const BINARY = Buffer.from(`\x80\x05\0<b>ada</b>  lovelace\n${'wrote a note, '.repeat(9)}\xff`,
  'latin1');
const BINARY_AS_TEXT = `...<b>ada</b>  lovelace.${'wrote a note, '.repeat(9)}.`;

/** @param {Page} page */
async function brokenJsonIsSavedOnlyAfterAWarning(page) {
  const field = page.getByLabel('New value');
  /** @param {string} text */
  const save = async (text) => {
    await field.fill(text);
    await press(page, 'button', 'Save');
  };
  /** @param {string} text */
  const warns = (text) => page.getByRole('alert').getByText(`not valid JSON: ${text}`).waitFor();
  /** @param {string} text */
  const isStored = async (text) => {
    await page.getByRole('region', { name: 'Value' }).getByText(text, { exact: true }).waitFor();
    assert.equal(await ring('kv', 'get', 'k'), text);
    await press(page, 'button', 'Edit');
  };
  await ring('kv', 'put', 'k', 'plain');
  await visit(page, 'keys?partition=default&key=6b');
  await isStored('plain');
  await save('{name} is no JSON');
  await isStored('{name} is no JSON');

  await save('{"a":2,}');
  await warns('trailing comma at line 1 column 8');
  assert.equal(await ring('kv', 'get', 'k'), '{name} is no JSON');
  await field.fill('{"a":3,}');
  await page.getByRole('button', { name: 'Save anyway', disabled: true }).waitFor();
  await save('[1, 2]');
  await isStored('[1, 2]');

  // Only the former value shows that this one is meant as JSON.
  await save('[1,\n 2');
  await warns('EOF while parsing a list at line 2');
  await save('[1, 2,]');
  await warns('trailing comma');
  assert.equal(await ring('kv', 'get', 'k'), '[1, 2]');
  await press(page, 'button', 'Save anyway');
  await isStored('[1, 2,]');
}

/**
 * The vertical position of each byte in a column.
 * @param {Locator} column @param {number} width The number of characters for a byte.
 */
function linesOf(column, width) {
  return column.evaluate(({ firstChild: text }, width) => (
    Array.from({ length: Math.ceil(Number(text?.nodeValue?.length) / width) }, (_, at) => {
      const range = new Range();
      range.setStart(/** @type {Node} */ (text), at * width);
      range.setEnd(/** @type {Node} */ (text), at * width + 1);
      return Math.round(range.getBoundingClientRect().top);
    })), width);
}

/** @param {Page} page */
async function binaryDataHasAColumnOfText(page) {
  const [hex, text] = ['Hexadecimal', 'As text'].map((name) => page.getByRole('group', { name }));
  for (const words of [
    ['kv', 'put', '--partition', 'binary', 'b', '-'],
    ['topic', 'commit', 'binary', '--whole'], ['queue', 'add', 'binary-jobs', '--whole'],
  ]) execFileSync(RING, words, { ...options, input: BINARY });
  for (const [place, heading] of [
    ['topics?topic=binary', 'binary'], ['queues?queue=binary-jobs', 'binary-jobs'],
    ['keys?partition=binary&key=62', 'b'],
  ]) {
    await visit(page, place);
    await page.getByRole('heading', { name: heading, exact: true }).waitFor();
    assert.equal(await text.textContent(), BINARY_AS_TEXT);
    assert.equal((await hex.textContent())?.replaceAll(' ', ''), BINARY.toString('hex'));
    for (const width of [320, 390, 1024, 1280]) {
      await page.setViewportSize({ width, height: 800 });
      assert.deepEqual(await linesOf(text, 1), await linesOf(hex, 3), `${place} at ${width} px`);
      const pre = page.locator('pre', { has: hex });
      assert.ok(await pre.evaluate((it) => it.scrollWidth <= it.clientWidth), `${width} px`);
    }
  }
  await page.getByRole('cell', { name: '...<b>ada</b>' }).waitFor();
  assert.equal(await page.locator('main b').count(), 0);

  await press(page, 'button', 'Edit');
  await page.getByLabel('New value').fill('00 4F 6b');
  await page.getByRole('region', { name: 'As text' }).getByText('.Ok', { exact: true }).waitFor();
  await press(page, 'button', 'Cancel');
}

/**
 * Lets a record of the topic `PROC-source` become a dead letter.
 * @param {string} letters @param {string} proc @param {string} body
 */
async function addLetter(letters, proc, body) {
  await ring('topic', 'commit', `${proc}-source`, body);
  const claim = await ring('topic', 'claim', `${proc}-source`, proc, '--max-reclaims', '1',
    '--dead-letter', letters);
  await ring('topic', 'reclaim', claim.split('\n')[0]);
  // The letter arrives after the failure has been acknowledged.
  while (!(await ring('topic', 'range', letters).catch(() => '')).includes(body));
}

/** Replays the letters of a proc from its row. @param {Page} page @param {string} proc */
async function replay(page, proc) {
  await visit(page, 'procs');
  await press(page, 'button', `Replay the dead letters of ${proc}`);
  await page.getByRole('dialog').getByText('The letters of other procs stay in').waitFor();
  await press(page, 'button', 'Replay');
  await page.getByText(/^Replayed \d/).waitFor();
  await press(page, 'button', 'Dismiss');
}

/** The label of each record of the page, with its body if it shows one. @param {Page} page */
async function labels(page) {
  const records = page.locator('.records > li');
  await records.first().waitFor();
  return records.evaluateAll((all) => all.map((record) => (
    [...record.querySelectorAll('.badge, pre')].map((part) => part.textContent).join(': '))));
}

/** @param {Page} page */
async function aReplayOfOneProcShowsWhichLettersRemain(page) {
  for (const [proc, body] of [['mail', 'mail 1'], ['pay', 'pay 1'], ['mail', 'mail 2']]) {
    await addLetter('dead', proc, body);
  }
  const passed = ['superseded', 'replayed: pay 1', 'superseded'];
  await replay(page, 'pay');
  await page.getByRole('row', { name: 'mail mail-source' }).getByRole('link', { name: '2' })
    .press('Enter');
  assert.deepEqual(await labels(page), ['not replayed: mail 2', 'not replayed: mail 1', ...passed]);
  const remaining = (await ring('topic', 'range', 'dead', '--unreplayed')).split('\n')
    .map((line) => line.split('\t'));
  assert.deepEqual(remaining.map(([, body]) => body), ['mail 1', 'mail 2']);
  for (const [id] of remaining) await page.getByText(`kept this letter as ${id}.`).waitFor();

  await press(page, 'button', 'Replay dead');
  await press(page, 'button', 'Replay');
  await page.getByText('not replayed', { exact: true }).first().waitFor({ state: 'detached' });
  assert.deepEqual(await labels(page), ['replayed: mail 2', 'replayed: mail 1', ...passed]);
  assert.equal(await ring('topic', 'range', 'dead', '--unreplayed'), '');
}

/** @param {Page} page */
async function aLetterIsNotCalledReplayedIfItsCopyIsFarAway(page) {
  await addLetter('far', 'kept', 'kept 1');
  await addLetter('far', 'moved', 'moved 1');
  await replay(page, 'moved');
  await ring('topic', 'commit', 'far', ...Array(19).fill('filler'));
  await visit(page, 'topics?topic=far');
  await press(page, 'button', 'Next');
  await page.getByText('moved 1').waitFor();
  assert.deepEqual(await labels(page), ['replayed: moved 1', 'superseded']);

  // The search for a copy now ends before the topic does.
  await ring('topic', 'commit', 'far', ...Array(2000).fill('filler'));
  await page.getByText('replayed or superseded').waitFor();
  assert.deepEqual(await labels(page), ['replayed or superseded: moved 1', 'superseded']);
}

/** @param {Page} page */
async function cancelledJobsRaiseNoAlarm(page) {
  const alarms = page.locator('main .alarm');
  for (const id of (await ring('queue', 'add', 'orders', 'a', 'b')).split('\n')) {
    await ring('queue', 'cancel', 'orders', id);
  }
  await page.getByText('0 dead jobs, 2 cancelled jobs').waitFor();
  assert.equal(await alarms.count(), 0);
  await visit(page, 'queues');
  await page.getByRole('row', { name: 'orders active 0 0 0 0 0 0 0 2' }).waitFor();
  assert.equal(await alarms.count(), 0);
  assert.doesNotMatch(await ring('status'), /orders/);

  await ring('queue', 'add', 'orders', 'c');
  await ring('queue', 'work', 'orders', '--until-done', '--', '/bin/sh', '-c', 'exit 65');
  assert.equal(await alarms.textContent(), '1');
  await press(page, 'link', 'orders');
  await press(page, 'link', 'Dead 1 + 2 cancelled');
  await page.getByRole('list', { name: 'Jobs' }).getByText('cancelled').nth(1).waitFor();
  await visit(page, 'overview');
  await alarms.getByText('1 dead job', { exact: true }).waitFor();
  assert.match(await ring('status'), /DEAD .* CANCELLED\norders +active +0 +0 +0 +0 +1 .* 2$/m);
}

test('the data in the console', async (t) => {
  const { url } = await startCluster(t);
  const browser = await launch(t);
  for (const steps of [
    brokenJsonIsSavedOnlyAfterAWarning, binaryDataHasAColumnOfText,
    aReplayOfOneProcShowsWhichLettersRemain, aLetterIsNotCalledReplayedIfItsCopyIsFarAway,
    cancelledJobsRaiseNoAlarm,
  ]) await inNewTab(t, browser, url, steps);
});
