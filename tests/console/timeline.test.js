// @ts-check
// Opens the timelines of failed simulations in headless Chromium. RING_PYTHON names a Python with
// the package and its extra `test`, and CHROMIUM the browser.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { chromium } from 'playwright-core';

/** @import {TestContext} from 'node:test' */
/** @import {Page} from 'playwright-core' */

const PYTHON =
  process.env.RING_PYTHON ?? assert.fail('set RING_PYTHON, or run `.ci/languages console`');
const MARKUP = '</script><!--<img src=x onerror=alert(1)>&amp;[';
const MARKUP_EVERYWHERE = `
import asyncio

import libring
from libring.simulation import simulate

TEXT = ${JSON.stringify(MARKUP)}


async def fail_once(job):
    if job.attempt == 1:
        raise ValueError(TEXT)


async def scenario(sim):
    async with libring.open(client=True, join=sim.cluster(1, shards=1)) as node:
        queue = node.queue("{" + TEXT + "}jobs")
        sim.note(TEXT)
        for key in ["order-1", "order-12", TEXT]:
            await node.partition("shop").put(key, TEXT)
        async with node.lock(TEXT), queue.work(fail_once):
            await queue.add(TEXT)
            await asyncio.sleep(10)
    raise ValueError(TEXT)


def test_markup():
    simulate(scenario)
`;

const args = ['--disable-gpu', '--disable-quic'];
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
after(() => browser.close());

/**
 * Runs a failing test under pytest, and opens its timeline.
 * @param {TestContext} t
 * @param {string} program
 */
async function openTimeline(t, program) {
  const cwd = mkdtempSync(join(tmpdir(), 'ring-timeline-'));
  t.after(() => rmSync(cwd, { recursive: true }));
  writeFileSync(join(cwd, 'test_shop.py'), program);
  const env = { ...process.env, TMPDIR: cwd };
  const { stdout, stderr } = spawnSync(PYTHON, ['-m', 'pytest'], { cwd, env, encoding: 'utf8' });
  const path = /timeline: (.*\.html)/.exec(stdout)?.[1] ?? assert.fail(stdout + stderr);

  const page = await browser.newPage();
  /** @type {string[]} */
  const errors = [];
  page.on('pageerror', (error) => errors.push(error.message));
  page.on('console', (message) => errors.push(message.text()));
  t.after(() => assert.deepEqual(errors, []));
  await page.goto(pathToFileURL(path).href);
  return page;
}

/** The listed events, each as "time | host | text". @param {Page} page */
const eventsOf = (page) =>
  page.$$eval('#events button', (rows) =>
    rows.map((row) => [...row.children].map((cell) => cell.textContent).join(' | ')),
  );

test("the guide's double charge shows two attempts, and the fault between them", async (t) => {
  const guide = readFileSync(new URL('../../docs/guide/testing.md', import.meta.url), 'utf8');
  const blocks = Array.from(guide.matchAll(/```python\n(.*?)```/gs), (match) => match[1]);
  const example = blocks.find((block) => block.includes('charged twice'));
  const page = await openTimeline(t, example ?? assert.fail('the guide lacks the example'));
  assert.match(await page.locator('#failure').innerText(), /a card was charged twice/);
  assert.equal(await page.locator('#axis text').first().textContent(), '0 s', 'the whole run');

  const job = page.locator('#repeated button').first();
  const name = await job.innerText();
  await job.click();
  const events = await eventsOf(page);
  const [first, second] = events.filter((event) => event.includes(`| a | ${name}, attempt`));
  assert.match(first, /attempt 1: .* → .*(cancelled|interrupted|not acked)/);
  assert.match(second, /attempt 2: .* → succeeded$/);
  const between = events.slice(events.indexOf(first), events.indexOf(second));
  assert.match(between.join('\n'), /\| fault \| a: (crash|power cut|pause)/);
  assert.equal(await page.getByRole('img', { name }).count(), 2);
  assert.ok(await page.getByRole('img', { name: /^a, .*ms: (crash|power cut|pause)/ }).count());

  assert.equal(await page.locator('rect.leader').count(), 0);
  await page.getByLabel('Raft leaders').check();
  await page.locator('rect.leader').first().waitFor();
});

test("users' text stays text, and a search finds it", async (t) => {
  const page = await openTimeline(t, MARKUP_EVERYWHERE);
  await page.getByLabel('Search').fill(MARKUP);
  const events = (await eventsOf(page)).join('\n').replaceAll(MARKUP, 'TEXT');
  assert.match(events, /scenario \| TEXT$/m);
  assert.match(events, /put in "shop": TEXT = TEXT/);
  assert.match(events, /lock "TEXT", token \d+ → released/);
  assert.match(events, /of "{TEXT}jobs", attempt 1: .*TEXT.* → failed: .*TEXT/);
  await page.locator('#events button').first().click();
  for (const part of ['#failure', '#plan', '#repeated', '#lanes', '#details']) {
    assert.ok((await page.locator(part).textContent())?.includes(MARKUP), part);
  }
  assert.equal(await page.locator('img, image').count(), 0);
  assert.equal(await page.locator('script').count(), 2);

  await page.getByLabel('Search').fill('order-1');
  assert.match((await eventsOf(page)).join('\n'), /^.*put in "shop": order-1 = .*$/);
});
