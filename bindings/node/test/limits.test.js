// @ts-check
'use strict';
// Limits by name: declared as the library lists them, checked, and effective.

const assert = require('node:assert/strict');
const fs = require('node:fs');
const { test } = require('node:test');
const { open } = require('../index.js');
const { NAMES } = require('../lib/limits.js');
const { openOne } = require('./nodes.js');

test('the declared limits are those of the library', () => {
  const declarations = fs.readFileSync(`${__dirname}/../limits.d.ts`, 'utf8');
  assert.deepEqual(declarations.match(/\w+(?=\?: number)/g), NAMES);
});

test('a wrong limit is named, with what is allowed', async () => {
  /** @type {[limits: any, message: RegExp][]} */
  const cases = [
    [5, /^limits: an object is wanted/],
    [{ history_bytes: 1 }, /^limits\.history_bytes: not known; there are .*historyBytes/],
    [{ clients: '5' }, /^limits\.clients: an integer from 1 to 1048576 is wanted, not string 5/],
    [{ responseBytes: 0 }, /^limits\.responseBytes: an integer from 1 to/],
    [{ cursorTtl: NaN }, /^limits\.cursorTtl: a number of milliseconds from 100 to 3600000/],
  ];
  for (const [limits, message] of cases)
    await assert.rejects(open({ memory: true, limits }), { code: 'RING_INVALID', message });
});

test('raised and lowered limits take effect', async (t) => {
  const limits = { valueBytes: 9 << 20, callsBytes: 10 << 20, cursorTtl: 120_000 };
  const node = await openOne(t, { limits, timeout: 60_000 });
  const [partition, value] = [node.partition('p'), Buffer.alloc(9 << 20)];
  const puts = Array.from({ length: 6 }, () => partition.put('k', value));
  const [first, ...rest] = await Promise.allSettled(puts);
  assert.equal(first.status, 'fulfilled');
  const [busy] = rest.flatMap((put) => (put.status === 'rejected' ? [put.reason] : []));
  assert.equal(busy.code, 'RING_AGAIN');
  assert.match(busy.message, /^put in "p": .*limits\.calls_bytes = 10485760/);
  await assert.rejects(partition.put('k', Buffer.alloc((9 << 20) + 1)), /limits\.value_bytes/);
  assert.match(await node.metrics(), /ring_limit\{name="cursor_ttl"\} 120000\n/);
});
