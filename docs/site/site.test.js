// @ts-check
// Reads the built site in headless Chromium. RING_SITE names its folder, and CHROMIUM the browser.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createReadStream, readdirSync } from 'node:fs';
import { createServer } from 'node:http';
import { extname, join } from 'node:path';
import { after, test } from 'node:test';
import { chromium } from 'playwright-core';

/** @import {AddressInfo} from 'node:net' */
/** @import {TestContext} from 'node:test' */

const SITE = process.env.RING_SITE ?? assert.fail('set RING_SITE, or run `.ci/run docs`');
// GitHub Pages serves a project below a path, where a link from the root would break.
const PREFIX = '/libring/';
/** @type {Record<string, string>} */
const TYPES = {
  '.css': 'text/css',
  '.html': 'text/html',
  '.js': 'text/javascript',
  '.svg': 'image/svg+xml',
};
/** Each query, and the pages of which one must be among its first results. */
const SEARCHES = {
  'leader election': ['guide/semaphores.html'],
  'distributed lock': ['guide/semaphores.html'],
  cron: ['guide/schedules.html', 'reference/cron.html'],
  rollback: ['guide/upgrading.html'],
  // A stemmer in the index would lose this word.
  election: ['guide/semaphores.html'],
};
const FIRST_RESULTS = 3;
const PHONE_WIDTH = 375;

const server = createServer((request, response) => {
  const { pathname } = new URL(request.url ?? '', 'http://site');
  response.setHeader('content-type', TYPES[extname(pathname)] ?? 'application/octet-stream');
  createReadStream(join(SITE, pathname.slice(PREFIX.length)))
    .on('error', () => response.writeHead(404).end())
    .pipe(response);
}).listen(0, '127.0.0.1');
await once(server, 'listening');
const base = `http://127.0.0.1:${/** @type {AddressInfo} */ (server.address()).port}${PREFIX}`;
const args = ['--disable-gpu', '--disable-quic'];
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
after(async () => {
  await browser.close();
  server.close();
});

/**
 * Opens a page. The test fails if a script throws, or if the page requests anything from outside
 * the site. Such a request is never sent.
 * @param {TestContext} t @param {string} path
 */
async function open(t, path, width = 1400) {
  const page = await browser.newPage({ viewport: { width, height: 800 }, reducedMotion: 'reduce' });
  page.setDefaultTimeout(120_000);
  /** @type {string[]} */
  const faults = [];
  page.on('pageerror', (error) => faults.push(`${page.url()}: ${error.message}`));
  await page.route(
    (url) => !url.href.startsWith(base),
    (route) => {
      faults.push(`${page.url()} requests ${route.request().url()}`);
      return route.abort();
    },
  );
  t.after(async () => {
    await page.close();
    assert.deepEqual(faults, []);
  });
  await page.goto(base + path);
  return page;
}

for (const [query, expected] of Object.entries(SEARCHES)) {
  test(`a search for "${query}" finds ${expected.join(' or ')}`, async (t) => {
    const page = await open(t, 'index.html');
    const field = page.getByRole('textbox', { name: 'Search' });
    // One input, so that no result belongs to a part of the query. The theme searches on `keyup`.
    await field.fill(query);
    await field.press('End');
    const results = page.locator('.md-search-result__item > a:first-child');
    await results.nth(FIRST_RESULTS - 1).waitFor();
    const links = await results.evaluateAll((all) => all.map((a) => a.getAttribute('href') ?? ''));
    const found = links.map((link) => new URL(link, base).pathname.slice(PREFIX.length));
    t.diagnostic(found.slice(0, FIRST_RESULTS).join(', '));
    assert.ok(
      found.slice(0, FIRST_RESULTS).some((path) => expected.includes(path)),
      `found ${found.join(', ')}`,
    );
  });
}

test('the choice of a language applies to every example, on later pages too', async (t) => {
  const page = await open(t, 'guide/kv.html');
  const labels = page.locator('.tabbed-labels').first().locator('label');
  assert.deepEqual(await labels.allTextContents(), ['Node.js', 'Python', 'Rust']);
  await labels.getByText('Python').click();
  const selected = page.locator('.tabbed-set > input:checked');
  for (const path of ['guide/kv.html', 'guide/queues.html']) {
    await page.goto(base + path);
    const names = await selected.evaluateAll((inputs) =>
      inputs.map((input) => /** @type {HTMLInputElement} */ (input).labels?.[0].textContent),
    );
    assert.deepEqual(new Set(names), new Set(['Python']), path);
  }
});

test('the page of each language links to its generated reference', async (t) => {
  for (const [name, title] of Object.entries({
    node: /libring for Node\.js/,
    python: /^libring - libring$/,
    rust: /libring - Rust/,
  })) {
    const page = await open(t, `reference/${name}.html`);
    await page.locator('.admonition a').click();
    await page.waitForURL(`${base}api/${name}/**`);
    assert.match(await page.title(), title);
  }
});

test('the methods that libring.sync derives have signatures and docstrings', async (t) => {
  const page = await open(t, 'api/python/libring.sync.Queue.html');
  /** @param {string} name */
  const method = (name) => page.locator(`.doc-function:has(> [id="libring.sync.Queue.${name}"])`);
  assert.match(await method('pause').innerText(), /pause\(.*timeout: .*\) -> None\s+\w+/s);
  assert.doesNotMatch(await method('pause').innerText(), /\basync\b/);
  const result = method('key').locator('.doc-signature a').last();
  assert.match((await result.getAttribute('href')) ?? '', /^libring\.sync\.QueueKey\.html/);
});

test('the table of options shows each name whole, without scrolling', async (t) => {
  const page = await open(t, 'reference/configuration.html');
  const table = page.locator('.md-typeset__scrollwrap').first();
  const names = table.locator('code');
  const broken = await names.evaluateAll((all) =>
    all.filter((it) => it.getClientRects().length > 1).map((it) => it.textContent),
  );
  assert.deepEqual(broken, []);
  assert.equal(await table.evaluate((it) => it.scrollWidth - it.clientWidth), 0);
});

test('no page is wider than a phone', async (t) => {
  // All of the manual, and one page of each generated kind.
  const manual = readdirSync(SITE, { recursive: true, encoding: 'utf8' }).filter(
    (path) => path.endsWith('.html') && !/^(api\/|repository\/|404)/.test(path),
  );
  assert.ok(manual.includes('guide/kv.html'));
  const generated = [
    'api/index.html',
    'api/node/classes/libring.Partition.html',
    'api/python/libring.html',
    'api/python/libring.Node.html',
    'api/rust/libring/struct.Node.html',
    'repository/CONTRIBUTING.md.html',
    'repository/bindings/node/examples/index.html',
    'repository/runtime/examples/service.rs.html',
  ];
  const page = await open(t, 'index.html', PHONE_WIDTH);
  const wide = [];
  for (const path of [...manual, ...generated]) {
    assert.ok((await page.goto(base + path))?.ok(), path);
    // The theme clips the document, so the content is measured too.
    const width = await page.evaluate(() =>
      Math.max(...[...document.querySelectorAll('html, .md-content')].map((it) => it.scrollWidth)),
    );
    if (width > PHONE_WIDTH) wide.push(`${path}: ${width} px`);
  }
  assert.deepEqual(wide, []);
});
