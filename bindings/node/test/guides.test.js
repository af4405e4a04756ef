// @ts-check
'use strict';
// Runs each `js` block of the guides. A block that has no `open(` is a fragment, and runs with a
// cluster of one as `node`. Its output must equal the comments that follow `console.log(...);`.

const assert = require('node:assert/strict');
const fs = require('node:fs');
const path = require('node:path');
const { test } = require('node:test');
const { ROOT, run } = require('./manual.js');

/** The programs of these pages need more than that, so other tests run them. */
const OTHERS = ['growing.md', 'testing.md', 'web-servers.md'];

/** @param {string} block @returns {string} */
function programOf(block) {
  if (/\bopen\(/.test(block)) return block;
  const opening = "const node = await (await import('libring')).open({ memory: true });";
  return `${opening}\n${block}\nawait node.close();\n`;
}

const guides = path.join(ROOT, 'docs/guide');
for (const page of fs.readdirSync(guides, { recursive: true, encoding: 'utf8' })) {
  if (!page.endsWith('.md') || OTHERS.includes(page)) continue;
  const text = fs.readFileSync(path.join(guides, page), 'utf8');
  for (const { 1: block, index } of text.matchAll(/^```js\n(.*?)^```/gms)) {
    if (block.startsWith('// server.mjs\n')) continue; // adapters/guide.test.js runs it
    const line = text.slice(0, index).split('\n').length;
    test(`the example at ${page}:${line} prints what its comments state`, async (t) => {
      const comments = [...block.matchAll(/console\.log\(.*?; \/\/ (.*)$/gm)];
      assert.ok(comments.length > 0, 'an example must print a result');
      const expected = comments.flatMap(([, lines]) => lines.split(', then '));
      assert.deepEqual((await run(t, programOf(block))).split('\n'), [...expected, '']);
    });
  }
}
