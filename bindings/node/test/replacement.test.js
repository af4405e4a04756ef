// @ts-check
'use strict';
// The option `replaceIfDamaged`. The Rust tests cover the replacement itself.

const assert = require('node:assert/strict');
const fs = require('node:fs');
const path = require('node:path');
const { test } = require('node:test');
const { open } = require('../index.js');
const { makeFolder } = require('./nodes.js');

test('only with the option does a damaged member try to replace itself', async (t) => {
  const data = makeFolder(t);
  await (await open({ data, shards: 1 })).close();
  fs.rmSync(path.join(data, 'store', 'current'));

  await assert.rejects(open({ data, replaceIfDamaged: true }), /has not replaced itself, because/);
  await assert.rejects(open({ data, replaceIfDamaged: false }), /is gone(?!.*replaced itself)/);
});
