// @ts-check
// Celery's tasks in the console, with a real worker.

import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { PYTHON, RING, downloaded, launch, options, press, ring, startCluster } from './fixture.js';

/**
 * @import {TestContext} from 'node:test'
 * @import {Page} from 'playwright-core'
 */

const MARKUP = '<img src=x onerror=alert(1)>';
const APPLICATION = `
import os
import time

from celery import Celery, chain, chord, group

import libring.celery

app = Celery("shop", broker=os.environ["BROKER"], backend=os.environ["BROKER"])
first_protocol = Celery(broker=os.environ["BROKER"], task_protocol=1, set_as_current=False)


def report(line):
    os.write(1, f"{line}\\n".encode())


@app.task
def echo(*args, **kwargs):
    report(f"ran {args[-1]}")


@app.task
def block(name):
    report(f"started {name}")
    while not os.path.exists(name):
        time.sleep(0.02)
    report(f"ran {name}")


@app.task(acks_late=True)
def block_late(name):
    block(name)


@app.task
def fail():
    raise ValueError("no")


@app.task(bind=True)
def again(self):
    raise self.retry(countdown=3600)
`;
const env = { ...options.env, BROKER: '' };

/**
 * Evaluates expressions that send tasks, and returns the ids of their results.
 * @param {string[]} calls
 */
async function send(...calls) {
  const program = ['from shop import *', ...calls.map((call) => `print(${call}.id)`)].join('\n');
  const { stdout } = await promisify(execFile)(PYTHON, ['-c', program], { ...options, env });
  return stdout.trim().split('\n');
}

/** Starts a worker of the default queue, with one process. @param {TestContext} t */
function startWorker(t) {
  const words = ['-m', 'celery', '-A', 'shop', 'worker', '-c', '1', '--without-mingle'];
  const worker = spawn(PYTHON, words, { ...options, env, detached: true });
  t.after(async () => {
    if (worker.exitCode !== null) return;
    process.kill(-Number(worker.pid), 'SIGKILL');
    await once(worker, 'exit');
  });
  /** @type {string[]} */
  const lines = [];
  const output = createInterface(worker.stdout).on('line', (line) => lines.push(line));
  worker.stderr.pipe(process.stderr);
  return {
    lines,
    /** @param {string} line */
    async reports(line) {
      const signal = AbortSignal.timeout(60_000);
      while (!lines.includes(line)) await once(output, 'line', { signal });
    },
  };
}

/** @typedef {ReturnType<typeof startWorker>} Worker */

/** Ends the task `block`. @param {string} name */
const unblock = (name) => writeFileSync(join(options.cwd, name), '');

/** @param {Page} page @param {string} queue @param {string} text */
async function search(page, queue, text) {
  await page.evaluate((hash) => (location.hash = hash), `#/queues?queue=celery.${queue}`);
  await page.getByRole('heading', { name: `celery.${queue}`, exact: true }).waitFor();
  await page.getByLabel('Task id or job id').fill(text);
}

/** @param {Page} page */
const jobs = (page) => page.getByRole('list', { name: 'Jobs' });

/** Cancels the job that is shown. @param {Page} page */
async function cancel(page) {
  await page.getByRole('button', { name: /^Cancel job \d/ }).press('Enter');
  await page.getByRole('dialog').getByText('A task that has started runs to its end').waitFor();
  await press(page, 'button', 'Cancel job');
}

/** @param {Page} page */
async function aQueueWithoutAWorkerNeedsOneOfCelery(page) {
  await send('echo.apply_async([1], queue="<b>mail ü")');
  await search(page, ':3Cb:3Email:20:C3:BC', '');
  await page.getByText("celery -A APP worker -Q '<b>mail ü'").waitFor();
  await press(page, 'link', 'Schedules 0');
  await page.getByText('celery beat').waitFor();
  assert.equal(await page.getByText(/ring queue (work|schedule)/).count(), 0);
  assert.equal(await page.locator('main b').count(), 0);
}

/** @param {Page} page */
async function argumentsAreShownWholeAndAsText(page) {
  const [long, huge, pickled, old, masked] = await send(
    `echo.apply_async(["é" * 1400 + "end", 2**70], {"${MARKUP}": 1}, queue="shown")`,
    'echo.apply_async(["x" * 200_000 + "end"], queue="shown")',
    'echo.apply_async(["pickled"], queue="shown", serializer="pickle")',
    `first_protocol.send_task("${MARKUP}", ["first protocol"], queue="shown")`,
    'echo.apply_async(["password"], queue="shown", argsrepr="(masked)")');
  /** @param {string} name */
  const region = (name) => page.getByRole('region', { name, exact: true });
  await search(page, 'shown', '');
  for (const text of [masked, '(masked)', MARKUP, 'first protocol']) {
    await jobs(page).getByText(text).first().waitFor();
  }
  assert.equal(await page.getByText('password').count(), 0);

  await search(page, 'shown', long);
  await region('Arguments').getByText(`${'é'.repeat(1400)}end`).waitFor();
  await region('Arguments').getByText(String(2n ** 70n)).waitFor();
  await region('Keyword arguments').getByText(MARKUP).waitFor();
  await jobs(page).getByText('shop.echo', { exact: true }).waitFor();
  assert.equal(await page.locator('main img').count(), 0);

  await search(page, 'shown', huge);
  await region('Arguments').getByText('only the start').waitFor();
  const [[argument]] = JSON.parse(String(await downloaded(page, 'Download arguments')));
  assert.equal(argument, `${'x'.repeat(200_000)}end`);

  await search(page, 'shown', pickled);
  await region('Arguments').getByText('pickled').waitFor();
  await page.getByText('is not JSON. These arguments').waitFor();
  await search(page, 'shown', old);
  await region('Arguments').getByText('first protocol').waitFor();
  await search(page, 'shown', 'unknown');
  await page.getByText('were not searched in 1 job whose body is not JSON').waitFor();
}

/** @param {Page} page */
async function theResultOfACanvasLeadsToItsJobs(page) {
  const [chain, chord, group] = await send(
    'chain(echo.si(f"step {n}") for n in range(10)).apply_async(queue="canvas")',
    'chord([echo.si(n).set(queue="canvas") for n in range(2)], echo.si("sum")).delay()',
    'group(echo.si(n) for n in range(3)).apply_async(queue="canvas")');
  await search(page, 'canvas', ` ${chain}\u200b `);
  const steps = page.getByRole('region', { name: 'Later tasks' }).getByRole('row');
  await steps.last().getByText(chain).waitFor();
  const shown = (await steps.allTextContents()).slice(1).map((row) => /step \d/.exec(row)?.[0]);
  assert.deepEqual(shown, Array.from({ length: 9 }, (_, at) => `step ${at + 1}`));

  for (const [id, count] of /** @type {const} */ ([[chord, 2], [group, 3]])) {
    await search(page, 'canvas', id);
    await jobs(page).getByRole('listitem').nth(count - 1).waitFor();
    assert.equal(await jobs(page).getByRole('listitem').count(), count);
  }
}

/** @param {Page} page */
async function aSearchReportsWhatItHasNotSearched(page) {
  const adding = promisify(execFile)(RING, ['queue', 'add', 'celery.deep'],
    { ...options, maxBuffer: Infinity });
  adding.child.stdin?.end('x\n'.repeat(52_000));
  await adding;
  const [id] = await send('echo.apply_async(["deep"], queue="deep")');
  await search(page, 'deep', id);
  await page.getByText('Newer jobs have not been searched').waitFor();
  assert.equal(await page.getByText('may have').count(), 0);
  // A slow machine needs more steps.
  do {
    await press(page, 'button', 'Search further');
    await page.getByText('Older jobs are on the previous pages').waitFor();
  } while (await page.getByText('Newer jobs have not been searched').count());
  await jobs(page).getByText(id, { exact: true }).waitFor();
  assert.match(await ring('queue', 'jobs', 'celery.deep', '--task', id), /task=shop.echo/);
}

/** @param {Page} page */
async function aTaskWithAnEtaCannotRunNow(page) {
  const [countdown, pickled, retried] = await send(
    'echo.apply_async(["later"], countdown=3600)',
    'first_protocol.send_task("shop.echo", countdown=3600, serializer="pickle")',
    'again.delay()');
  for (const [id, text] of [[countdown, countdown], [pickled, pickled], [retried, 'retry 1']]) {
    await search(page, 'celery', id);
    await jobs(page).getByText(text, { exact: true }).waitFor();
    await page.getByText('No worker starts a task before its ETA').waitFor();
    assert.equal(await page.getByRole('button', { name: 'Run now' }).count(), 0);
  }
  await cancel(page);
  await page.getByText('is cancelled. No worker will receive its task').waitFor();
}

/** @param {Page} page @param {Worker} worker */
async function aCancelledPrefetchedTaskNeverRuns(page, worker) {
  const [started, prefetched] = await send('block.delay("long")', 'echo.delay("prefetched")');
  await worker.reports('started long');
  await search(page, 'celery', started);
  await page.getByText('So the task may be running').waitFor();

  await search(page, 'celery', prefetched);
  await jobs(page).getByText('with a worker').waitFor();
  await cancel(page);
  await page.getByText('drops it unless it has started').waitFor();
  await jobs(page).getByText('cancelled', { exact: true }).waitFor();

  unblock('long');
  await send('echo.delay("next")');
  await worker.reports('ran next');
  assert.ok(!worker.lines.includes('ran prefetched'));
}

/** @param {Page} page @param {Worker} worker */
async function aCancelledTaskThatHasStartedContinues(page, worker) {
  const [id] = await send('block_late.delay("late")');
  await worker.reports('started late');
  await search(page, 'celery', id);
  await jobs(page).getByText(id, { exact: true }).waitFor();
  await cancel(page);
  await page.getByRole('status').getByText('A task that has started runs to its end').waitFor();
  await page.getByText('does not interrupt a task that has started').waitFor();

  unblock('late');
  await worker.reports('ran late');
}

/** @param {Page} page @param {Worker} worker */
async function aTaskThatHasRaisedIsOnlyAcknowledged(page, worker) {
  await ring('queue', 'configure', 'celery.celery', '--keep-completed', '1h');
  const [id] = await send('fail.delay()', 'echo.delay("after the failure")');
  await worker.reports('ran after the failure');
  await search(page, 'celery', id);
  await jobs(page).getByText('acknowledged', { exact: true }).waitFor();
  await page.getByText('may have raised: see its result').waitFor();
  await page.getByText('count as completed when a worker acknowledges them').waitFor();
}

test('the tasks of Celery', async (t) => {
  const { url } = await startCluster(t);
  const [{ address }] = JSON.parse(await ring('--json', 'members')).members;
  env.BROKER = `libring://${address}`;
  writeFileSync(join(options.cwd, 'shop.py'), APPLICATION);
  const worker = startWorker(t);
  const page = await (await launch(t)).newPage({ reducedMotion: 'reduce' });
  /** @type {string[]} */
  const errors = [];
  page.on('pageerror', (error) => errors.push(error.message));
  page.on('console', (message) => errors.push(message.text()));
  await page.goto(url);

  for (const check of [
    aQueueWithoutAWorkerNeedsOneOfCelery, argumentsAreShownWholeAndAsText,
    theResultOfACanvasLeadsToItsJobs, aSearchReportsWhatItHasNotSearched,
    aTaskWithAnEtaCannotRunNow, aCancelledPrefetchedTaskNeverRuns,
    aCancelledTaskThatHasStartedContinues, aTaskThatHasRaisedIsOnlyAcknowledged,
  ]) {
    await t.test(check.name, () => check(page, worker));
  }
  assert.deepEqual(errors, []);
});
